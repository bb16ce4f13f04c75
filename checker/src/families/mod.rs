//! Protocol families, which `model.family` of a system file selects.
//!
//! A [`Family`] is a table: its quorum size, trace events, triggers, checks and notion of progress.
//! Each family has a directory, whose `mod.rs` cites its paper, and a line in [`ALL`]. All families
//! share the checks of [`SHARED`], which are stated over the events `propose`, `decide` and
//! `revert`.
//!
//! A violation must follow from traced events of correct nodes. A check that relies on the absence
//! of an event must first test [`Traces::is_complete`].

mod casper_ffg;
mod event;
mod found;
mod hotstuff;
mod nakamoto;
mod paxos;
mod pbft;
mod property;
pub mod raft;
mod shared;
mod tendermint;
#[cfg(test)]
mod testing;
mod traces;
mod trigger;
mod zab;

pub use event::{Event, EventKind, Malformed};
use found::Found;
pub use found::Violation;
pub use nakamoto::Confirmation;
pub use property::Property;
pub use shared::SHARED;
pub use traces::{EVENTS_MAX, Setting, Traces};
pub use trigger::{Moment, When};

/// All families.
pub const ALL: &[&Family] = &[
    &raft::FAMILY,
    &paxos::FAMILY,
    &zab::FAMILY,
    &tendermint::FAMILY,
    &pbft::FAMILY,
    &hotstuff::FAMILY,
    &casper_ffg::FAMILY,
    &nakamoto::FAMILY,
];

/// A family of consensus protocols.
#[derive(Debug)]
pub struct Family {
    /// The value of `model.family`.
    pub name: &'static str,
    /// One line for `whitewater list families`.
    pub summary: &'static str,
    /// The failures that it tolerates.
    pub failures: Failures,
    /// The smallest quorum, given the number of nodes or the total voting power.
    pub quorum: fn(u64) -> u64,
    /// The family's name for an event's `term`: `view`, `ballot`, `epoch`.
    pub round: &'static str,
    /// The progress that a healed cluster must make.
    pub progress: Progress,
    /// Its events, in addition to the shared ones.
    pub events: &'static [EventKind],
    /// Its checks, in addition to the shared ones. Raft's checks are in [`crate::invariants`].
    pub checks: &'static [Property],
    /// Its named triggers. Families that use the same name must define the trigger identically.
    pub moments: &'static [Moment],
    /// The types of the messages that complete a decision, which an adversarial scheduler delays.
    pub deciding: &'static [&'static str],
}

/// A failure model.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Failures {
    /// Nodes stop, and may recover.
    Crash,
    /// Some nodes also deviate from the protocol.
    Byzantine,
}

/// The progress that `liveness` requires after the last heal, besides replies to clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Progress {
    /// A stable leader, and every node applies all committed entries.
    Leader,
    /// Every node applies all decisions. Leaders rotate, or there is none.
    Decisions,
    /// Nodes converge on one chain. The family has its own check for this.
    Convergence,
}

/// The family with this name.
pub fn by_name(name: &str) -> Option<&'static Family> {
    ALL.iter().copied().find(|family| family.name == name)
}

/// The smallest majority.
pub const fn majority(total: u64) -> u64 {
    total / 2 + 1
}

/// The number of Byzantine nodes that `total` nodes tolerate: the largest f with 3f < n.
pub(crate) const fn byzantine_max(total: u64) -> u64 {
    total.saturating_sub(1) / 3
}

/// The smallest quorum size q for which any two quorums share a correct node: 2q - n > f. This
/// equals 2f+1 only if n = 3f+1.
pub const fn byzantine_quorum(total: u64) -> u64 {
    total.midpoint(byzantine_max(total)) + 1
}

/// The smallest integer above two thirds of `total`.
pub const fn supermajority(total: u64) -> u64 {
    (total as u128 * 2 / 3) as u64 + 1
}

impl Family {
    /// The shared checks, followed by the family's own.
    pub fn properties(&self) -> impl Iterator<Item = &'static Property> + use<> {
        SHARED.iter().chain(self.checks)
    }

    /// The shared events, followed by the family's own.
    pub fn event_kinds(&self) -> impl Iterator<Item = &'static EventKind> + use<> {
        shared::EVENTS.iter().chain(self.events)
    }

    /// Describes the event in a phrase that follows the node's name, such as
    /// `decides ab12 for slot 7`.
    pub fn narrate(&self, event: &Event) -> String {
        match self.event_kinds().find(|kind| kind.name == event.name()) {
            Some(kind) => kind.narrate(event),
            None => format!("traces `{}`", event.name().escape_debug()),
        }
    }
}

impl PartialEq for Family {
    fn eq(&self, other: &Family) -> bool {
        self.name == other.name
    }
}

impl Eq for Family {}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    #[test]
    fn quorums_intersect_in_a_correct_node_and_correct_nodes_form_one() {
        for family in ALL.iter().filter(|it| it.progress != Progress::Convergence) {
            for n in 1..100 {
                let (quorum, faulty) = ((family.quorum)(n), byzantine_max(n));
                let shared = if family.failures == Failures::Byzantine { faulty } else { 0 };
                assert!(2 * quorum > n + shared, "{} of {n}", family.name);
                assert!(quorum <= n - faulty, "{} of {n}", family.name);
            }
        }
        assert_eq!([4, 5, 6, 7].map(byzantine_quorum), [3, 4, 4, 5]);
        assert_eq!([3, 4, 6, u64::MAX].map(supermajority), [3, 3, 5, u64::MAX / 3 * 2 + 1]);
    }

    #[test]
    fn the_tables_are_consistent() {
        let mut moments = BTreeMap::new();
        for family in ALL {
            for moment in family.moments {
                assert_eq!(*moments.entry(moment.name).or_insert(moment), moment);
            }
            let is_event = |name: &&str| family.event_kinds().any(|kind| kind.name == *name);
            for property in family.properties() {
                assert!(property.needs.iter().all(is_event), "{}", property.name);
            }
        }
    }
}
