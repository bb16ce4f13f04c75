//! Builds the violation of a rule for a single step.

use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::Rule;

/// An event, the node's term, and what the node does.
pub(super) type Event = (Place, u64, String);

#[derive(Debug)]
pub(super) struct WrongStep {
    pub rule: Rule,
    /// What the node did, the guard, and what can follow.
    pub why: String,
    pub step: Event,
    /// The other events that prove it wrong.
    pub proof: Vec<Event>,
    pub focus: Focus,
}

impl WrongStep {
    pub fn into_violation(self, cluster: &Cluster) -> Violation {
        let WrongStep { why, step, proof, focus, .. } = self;
        let (mut events, place) = (proof, step.0);
        let position =
            events.iter().take_while(|(at, ..)| at.node == place.node && *at < place).count();
        events.insert(position, step);

        let witness = |(place, term, what)| Witness::new(&cluster.names, place, Some(term), what);
        Violation::new(why, events.into_iter().map(witness).collect(), focus).blaming(position)
    }

    pub fn report(self, violations: &mut Violations, cluster: &Cluster) {
        let (place, term, _) = self.step;
        violations.offer(self.rule, term, place, || self.into_violation(cluster));
    }
}
