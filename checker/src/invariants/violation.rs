//! A violation, and the bounded list in which a check collects them.

use protocol::NodeId;

use super::anomaly::Anomaly;
use super::finding::{Focus, Outcome, Witness};
use super::gaps::Gaps;
use super::place::Place;

/// Maximum number of violations of one rule in a list. Only one is reported; the others are
/// fallbacks in case its evidence turns out to be a tracing fault.
const CANDIDATES_MAX: usize = 8;

/// A violation of one rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The rule.
    pub anomaly: Anomaly,
    /// A description of the violation.
    pub why: String,
    /// The events that prove it.
    pub events: Vec<Witness>,
    /// The nodes of those events, and any node that contradicts them without a cited event.
    pub nodes: Vec<NodeId>,
    /// Where to look in the traces.
    pub focus: Focus,
}

impl Violation {
    /// A violation whose rule [`Violation::of`] or [`Violations::offer`] will name.
    pub(crate) fn new(why: String, events: Vec<Witness>, focus: Focus) -> Violation {
        let cited = Vec::from_iter(events.iter().map(|event| event.node.clone()));
        let violation = Violation { anomaly: Anomaly::SOLE, why, events, nodes: Vec::new(), focus };
        cited.iter().fold(violation, Violation::involving)
    }

    pub(crate) fn of(self, anomaly: Anomaly) -> Violation {
        Violation { anomaly, ..self }
    }

    pub(super) fn involving(mut self, node: &NodeId) -> Violation {
        if !self.nodes.contains(node) {
            self.nodes.push(node.clone());
        }
        self
    }

    /// The outcome of a check with this violation.
    pub fn outcome(&self) -> Outcome {
        Outcome::Violation { why: self.why.clone(), events: self.events.clone(), focus: self.focus }
    }
}

/// The earliest violations of each rule, ordered by index or term and then by place. This order is
/// independent of the interleaving of traces.
#[derive(Debug, Default)]
pub(super) struct Violations(Vec<((u64, Place), Violation)>);

impl Violations {
    pub fn offer(
        &mut self,
        anomaly: Anomaly,
        at: u64,
        place: Place,
        make: impl FnOnce() -> Violation,
    ) {
        let key = (at, place);
        let position = self.0.partition_point(|(known, _)| *known <= key);
        let mut earlier = self.0[..position].iter().filter(|(_, it)| it.anomaly == anomaly);
        if earlier.clone().count() >= CANDIDATES_MAX || earlier.any(|(known, _)| *known == key) {
            return;
        }

        self.0.insert(position, (key, make().of(anomaly)));
        let mut of_rule = self.0.iter().enumerate().filter(|(_, (_, it))| it.anomaly == anomaly);
        if let Some((surplus, _)) = of_rule.nth(CANDIDATES_MAX) {
            self.0.remove(surplus);
        }
    }

    pub fn extend(&mut self, other: &Violations) {
        for ((at, place), violation) in &other.0 {
            self.offer(violation.anomaly, *at, *place, || violation.clone());
        }
    }

    /// The index or term of the first violation, and its place.
    pub fn onset(&self) -> Option<(u64, Place)> {
        self.0.first().map(|(key, _)| *key)
    }

    /// The first violation of each rule that has no distrusted witness. For each violation that is
    /// skipped, the tracing fault of its distrusted witness is added to `gaps`.
    pub fn firsts(&self, gaps: &mut Gaps) -> Vec<Violation> {
        let mut firsts: Vec<Violation> = Vec::new();
        for (_, violation) in &self.0 {
            let is_listed = firsts.iter().any(|it| it.anomaly == violation.anomaly);
            let mut events = violation.events.iter();
            if !is_listed && !events.any(|it| gaps.is_distrusted(&it.node, it.incarnation, it.seq))
            {
                firsts.push(violation.clone());
            }
        }
        firsts
    }
}
