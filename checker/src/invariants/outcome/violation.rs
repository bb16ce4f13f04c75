//! A violation, and the bounded list in which a check collects them.

use std::ops::Range;

use protocol::NodeId;

use crate::invariants::input::gaps::Gaps;
use crate::invariants::outcome::anomaly::Anomaly;
use crate::invariants::outcome::finding::{Focus, Outcome, Witness};
use crate::invariants::place::Place;
use crate::invariants::table::Rule;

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
    /// Where the broken rule is published, if it is one of Raft's.
    pub citation: Option<&'static str>,
    /// What a correct node does instead, if `why` and the citation leave that unclear.
    pub advice: Option<&'static str>,
    /// The events that prove it.
    pub events: Vec<Witness>,
    /// The latest of these events is the wrong step. There are several if nodes contradict each
    /// other, because only a clock tells which of them came second.
    pub step: Range<usize>,
    /// The nodes of those events, and any node that contradicts them without a cited event.
    pub nodes: Vec<NodeId>,
    /// Where to look in the traces.
    pub focus: Focus,
}

impl Violation {
    /// A violation whose rule [`Violation::of`] or [`Violations::offer`] will name.
    pub(crate) fn new(why: String, events: Vec<Witness>, focus: Focus) -> Violation {
        let cited = Vec::from_iter(events.iter().map(|event| event.node.clone()));
        let violation = Violation {
            anomaly: Anomaly::SOLE,
            why,
            citation: None,
            advice: None,
            step: 0..events.len(),
            events,
            nodes: Vec::new(),
            focus,
        };
        cited.iter().fold(violation, Violation::involving)
    }

    pub(crate) fn of(self, anomaly: impl Into<Anomaly>) -> Violation {
        let anomaly = anomaly.into();
        let citation = self.citation.or(anomaly.rule.map(Rule::citation));
        Violation { anomaly, citation, ..self }
    }

    /// Declares one event to be the wrong step. The others only confirm it, perhaps much later.
    pub(crate) fn blaming(self, event: usize) -> Violation {
        Violation { step: event..event + 1, ..self }
    }

    /// Replaces the rule's usual citation.
    pub(crate) fn citing(self, citation: &'static str) -> Violation {
        Violation { citation: Some(citation), ..self }
    }

    /// The events of which the latest is the wrong step.
    pub fn step_events(&self) -> &[Witness] {
        &self.events[self.step.clone()]
    }

    /// Whether it is only the consequence of some wrong step.
    pub fn is_damage(&self) -> bool {
        self.anomaly.rule.is_some_and(Rule::is_damage)
    }

    pub(crate) fn involving(mut self, node: &NodeId) -> Violation {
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
pub(crate) struct Violations(Vec<((u64, Place), Violation)>);

impl Violations {
    pub fn offer(&mut self, rule: Rule, at: u64, place: Place, make: impl FnOnce() -> Violation) {
        self.insert(rule.into(), at, place, make);
    }

    fn insert(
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
            self.insert(violation.anomaly, *at, *place, || violation.clone());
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
