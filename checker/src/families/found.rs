//! Collects the earliest violation of each rule of a property.
//!
//! Timestamps only choose among violations, so a skewed clock cannot change a verdict.

use super::event::Event;
use crate::invariants::Anomaly;

/// A certificate has fewer signers than a quorum.
pub(super) const NO_QUORUM: &str = "no quorum";
/// A certificate names a signer who cast no such vote.
pub(super) const VOTE_NOT_CAST: &str = "vote not cast";

/// A violation of a [`Property`](super::Property).
#[derive(Debug)]
pub struct Violation<'a> {
    /// A description, as a clause with nodes, slots and values.
    pub why: String,
    /// The events that prove it. The report also shows other events with the first event's `slot`,
    /// or with its `term` if it has no slot (see [`Traces::story`](super::Traces::story)).
    pub events: Vec<&'a Event>,
    pub(super) anomaly: Anomaly,
}

impl<'a> Violation<'a> {
    pub(super) fn new(why: String, events: impl IntoIterator<Item = &'a Event>) -> Violation<'a> {
        Violation { why, events: events.into_iter().collect(), anomaly: Anomaly::SOLE }
    }

    /// Names the rule, in a property that has several. Users' files contain these names.
    pub(super) fn of(self, rule: &'static str) -> Violation<'a> {
        Violation { anomaly: Anomaly::refined("", rule), ..self }
    }

    fn time(&self) -> Option<i64> {
        self.events.iter().map(|event| event.head.t_ns).max()
    }
}

/// Separates forgetting an event in a restart from ignoring it.
pub(super) fn restart_rule(earlier: &Event, later: &Event) -> &'static str {
    if earlier.head.inc == later.head.inc { "while running" } else { "after a restart" }
}

/// The earliest violation of each rule, the earliest first.
#[derive(Default)]
pub(super) struct Found<'a>(pub Vec<Violation<'a>>);

impl<'a> Found<'a> {
    pub fn add(&mut self, violation: Violation<'a>) {
        let position = self.0.partition_point(|known| known.time() <= violation.time());
        if self.0[..position].iter().all(|earlier| earlier.anomaly != violation.anomaly) {
            self.0.retain(|later| later.anomaly != violation.anomaly);
            self.0.insert(position, violation);
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::families::by_name;
    use crate::families::testing::{cluster, traces};
    use crate::invariants::Extent;

    #[test]
    fn each_broken_rule_is_listed_once_and_a_gap_makes_the_list_partial() {
        let reverts = "n1 decide slot=1 value=a; n1 revert slot=1; n1 decide slot=1 value=b";
        let changes =
            "n2 decide slot=1 value=a; n2 decide slot=1 value=b; n2 decide slot=1 value=c";
        let ignores = "n1 promise term=5; n1 accept term=3 slot=1 value=a";
        let forgets = "n1 start; n1 recover term=0; n1 accept term=4 slot=2 value=a";

        let paxos = by_name("paxos").unwrap();
        for (name, first, second, rules) in [
            ("finality", reverts, changes, ["reverted", "changed"]),
            ("promises-kept", ignores, forgets, ["while running", "after a restart"]),
        ] {
            let property = paxos.properties().find(|it| it.name == name).unwrap();
            for (rest, rules, extent) in [
                ("", &rules[..1], Extent::Whole),
                (second, &rules, Extent::Whole),
                ("n3 GAP", &rules[..1], Extent::Partial),
            ] {
                let judged =
                    property.examine(&traces(paxos, cluster(3), &format!("{first}; {rest}")));
                let listed = judged.violations.iter().filter_map(|it| it.anomaly.refinement);
                assert_eq!((&Vec::from_iter(listed)[..], judged.extent), (rules, extent));
            }
        }
    }
}
