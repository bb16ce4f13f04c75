//! The guards of Raft's single steps.
//!
//! The other modules mostly check the properties that Raft guarantees, and a wrong step breaks one
//! of those only after several further accidents. These rules report the step itself. Each belongs
//! to the invariant that it protects, and is here only because its breach can lose or contradict
//! committed entries. Each submodule lists its guards. The scripts of
//! `node/raft/tests/core/scripts` with a `step:` header take one wrong step, and go on until a
//! committed entry is lost or contradicted.
//!
//! Source: the actions of Raft's TLA+ specification (appendix B of the dissertation), and chapters
//! 4 and 5 of the dissertation.
//!
//! Pre-votes and leadership transfers have no rules: apart from leases, safety depends on neither.
//!
//! The rules need complete traces. They add violations, and never make an outcome unknown.

mod campaigns;
mod entries;
mod leaders;

use super::anomaly::Anomaly;
use super::cluster::Cluster;
use super::finding::{Focus, Invariant, Witness};
use super::place::Place;
use super::rule::{AllTraces, Traced};
use super::violation::{Violation, Violations};

#[derive(Debug, Default)]
pub(super) struct Steps {
    campaigns: campaigns::Campaigns,
    entries: entries::Entries,
    leaders: leaders::Leaders,
    found: Found,
}

/// The wrong steps, by the invariant that each belongs to.
#[derive(Debug, Default)]
struct Found([Violations; Invariant::ALL.len()]);

/// A step that breaks a guard.
#[derive(Debug)]
struct WrongStep {
    rule: (Invariant, Anomaly),
    /// What the node did, the guard, and what can follow.
    why: String,
    /// Each event with its term and description. The last is the step itself.
    events: Vec<(Place, u64, String)>,
    focus: Focus,
}

impl Found {
    fn add(&mut self, step: WrongStep, cluster: &Cluster) {
        let WrongStep { rule: (invariant, anomaly), why, events, focus } = step;
        let Some(&(place, term, _)) = events.last() else { return };

        let witness = |(place, term, what)| Witness::new(&cluster.names, place, Some(term), what);
        let make = || Violation::new(why, events.into_iter().map(witness).collect(), focus);
        self.0[invariant as usize].offer(anomaly, term, place, make);
    }
}

impl Steps {
    /// Checks an event against the state of the cluster before it.
    pub fn push(&mut self, traced: Traced<'_>) {
        self.campaigns.push(traced);
        self.entries.push(traced, &mut self.found);
        self.leaders.push(traced);
    }

    /// Judges the steps that need the traces of several nodes.
    pub fn finish(&mut self, all: AllTraces<'_>) {
        self.campaigns.finish(all, &mut self.found);
        self.entries.finish(all.cluster, &mut self.found);
        self.leaders.finish(all, &mut self.found);
    }

    pub fn violations(&self, invariant: Invariant, all: AllTraces<'_>) -> Vec<Violation> {
        self.found.0[invariant as usize].firsts(&mut all.gaps.clone())
    }
}
