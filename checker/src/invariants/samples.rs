//! What can be judged of nodes that do not trace: what they say of themselves when they are asked.
//!
//! A node that offers `status` is asked again and again for role, term, commit index and applied
//! index. Between two samples anything may have happened, so samples never show that a property
//! held; but some breaches show in them: two nodes that lead one term, and a term or an index that
//! goes back within an incarnation.
//!
//! False alarms: an answer may be out of date, and a node may put it together from parts of
//! different moments. So one odd answer is no violation: leading a term counts once a node has said
//! it twice, and going back counts once two samples in a row lie below an earlier one.

use std::collections::BTreeMap;

use protocol::NodeId;

use super::finding::{Finding, Focus, Invariant, Outcome, Witness, list};

/// Most terms that are remembered.
const TERMS_MAX: usize = 1 << 20;

/// What a node said of itself.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// Whether it says that it leads.
    pub leads: bool,
    /// Its term.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// The last index applied.
    pub applied: u64,
}

/// Judges samples while they come in, in order for each node.
#[derive(Debug, Default)]
pub struct Samples {
    count: u64,
    has_several_leaders: bool,
    /// By term and node: how often it said that it leads, and where first.
    leaders: BTreeMap<u64, BTreeMap<NodeId, (u64, u32, u64)>>,
    nodes: BTreeMap<NodeId, Node>,
    /// The first that went back, by what it went back to.
    back: Option<(u64, Outcome)>,
}

#[derive(Debug, Default)]
struct Node {
    incarnation: u32,
    /// How many samples came.
    number: u64,
    measures: [Measure; 3],
}

/// The highest value said of one thing, and how many samples in a row lie below it.
#[derive(Clone, Copy, Debug, Default)]
struct Measure {
    highest: u64,
    below: u32,
}

impl Samples {
    /// The invariants that samples can show to be broken.
    pub const JUDGED: [Invariant; 2] = [Invariant::ElectionSafety, Invariant::Monotonicity];

    /// Takes the next sample.
    pub fn push(&mut self, sample: &Sample) {
        self.count += 1;
        let node = self.nodes.entry(sample.node.clone()).or_default();
        if node.incarnation != sample.incarnation {
            node.incarnation = sample.incarnation;
            node.measures = Default::default();
        }
        let number = node.number;
        node.number += 1;
        if sample.leads
            && (self.leaders.len() < TERMS_MAX || self.leaders.contains_key(&sample.term))
        {
            let said = self.leaders.entry(sample.term).or_default();
            let said = said.entry(sample.node.clone()).or_insert((0, sample.incarnation, number));
            said.0 += 1;
        }
        let values = [sample.term, sample.commit, sample.applied];
        let names = ["term", "commit index", "applied index"];
        for ((measure, value), what) in node.measures.iter_mut().zip(values).zip(names) {
            if value >= measure.highest {
                *measure = Measure { highest: value, below: 0 };
                continue;
            }
            measure.below += 1;
            if measure.below == 2 && self.back.as_ref().is_none_or(|(known, _)| value < *known) {
                let why = format!(
                    "{} (incarnation {}) says that its {what} is {value}, after it had said {}",
                    sample.node, sample.incarnation, measure.highest
                );
                let what = format!("says that its {what} is {value}");
                let events = vec![witness(sample, number, what)];
                let outcome = Outcome::Violation { why, events, focus: Focus::default() };
                self.back = Some((value, outcome));
            }
        }
    }

    /// A process of the node restarted within an incarnation, so its indexes may go back.
    pub fn restart(&mut self, node: &NodeId) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.measures = Default::default();
        }
    }

    /// Whether a term may have several leaders, as in openraft by default.
    pub fn with_several_leaders_a_term(mut self, several: bool) -> Samples {
        self.has_several_leaders = several;
        self
    }

    /// How many samples came.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// What the samples break, if anything. They never show that anything held.
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        let rivals = self.leaders.iter().find_map(|(term, said)| {
            let sure: Vec<_> = said.iter().filter(|(_, (count, ..))| *count >= 2).collect();
            (sure.len() > 1 && !self.has_several_leaders).then_some((*term, sure))
        });
        if let Some((term, rivals)) = rivals {
            let events = rivals.iter().map(|(node, (count, incarnation, number))| Witness {
                node: (*node).clone(),
                incarnation: *incarnation,
                seq: *number,
                term: Some(term),
                what: format!("says {count} times that it leads term {term}"),
            });
            let who = list(rivals.iter().map(|(node, _)| *node));
            findings.push(Finding {
                invariant: Invariant::ElectionSafety,
                outcome: Outcome::Violation {
                    why: format!("{who} each say that they lead term {term}"),
                    events: events.collect(),
                    focus: Focus::term(term),
                },
            });
        }
        if let Some((_, outcome)) = &self.back {
            let (invariant, outcome) = (Invariant::Monotonicity, outcome.clone());
            findings.push(Finding { invariant, outcome });
        }
        findings
    }
}

fn witness(sample: &Sample, number: u64, what: String) -> Witness {
    Witness {
        node: sample.node.clone(),
        incarnation: sample.incarnation,
        seq: number,
        term: Some(sample.term),
        what,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(samples: &[(&str, u32, bool, u64, u64, u64)]) -> Vec<String> {
        let mut judge = Samples::default();
        for &(node, incarnation, leads, term, commit, applied) in samples {
            let node = node.into();
            judge.push(&Sample { node, incarnation, leads, term, commit, applied });
        }
        let why = |finding: Finding| match finding.outcome {
            Outcome::Violation { why, .. } => format!("{}: {why}", finding.invariant.name()),
            other => panic!("{other:?}"),
        };
        judge.findings().into_iter().map(why).collect()
    }

    #[test]
    fn two_leaders_of_a_term_show_once_each_has_said_it_twice() {
        let n1 = ("n1", 0, true, 3, 5, 5);
        let n2 = ("n2", 0, true, 3, 5, 5);
        assert_eq!(
            judge(&[n1, n2, n1, n2]),
            ["election-safety: n1 and n2 each say that they lead term 3"]
        );
        // One odd answer, another term, the same node again.
        assert!(judge(&[n1, n1, n2]).is_empty());
        assert!(judge(&[n1, n1, ("n2", 0, true, 4, 5, 5), ("n2", 0, true, 4, 5, 5)]).is_empty());
        assert!(judge(&[n1, n1, ("n1", 1, true, 3, 5, 5), ("n1", 1, true, 3, 5, 5)]).is_empty());
    }

    #[test]
    fn a_term_may_have_several_leaders() {
        let mut judge = Samples::default();
        for node in ["n1", "n3", "n1", "n3"] {
            let (node, incarnation, leads) = (node.into(), 0, true);
            judge.push(&Sample { node, incarnation, leads, term: 1, commit: 0, applied: 0 });
        }
        assert_eq!(judge.findings().len(), 1);
        assert!(judge.with_several_leaders_a_term(true).findings().is_empty());
    }

    #[test]
    fn going_back_shows_once_it_lasts() {
        let at =
            |incarnation, term, commit, applied| ("n1", incarnation, false, term, commit, applied);
        assert_eq!(
            judge(&[at(0, 3, 9, 9), at(0, 3, 7, 9), at(0, 3, 8, 9)]),
            [
                "monotonicity: n1 (incarnation 0) says that its commit index is 8, after it had said 9"
            ]
        );
        assert!(
            judge(&[at(0, 3, 9, 9), at(0, 2, 9, 9), at(0, 2, 9, 9)])[0].contains("its term is 2")
        );
        // One odd answer; a new incarnation, whose indexes are volatile.
        assert!(
            judge(&[at(0, 3, 9, 9), at(0, 3, 7, 9), at(0, 3, 9, 9), at(0, 3, 8, 9)]).is_empty()
        );
        assert!(judge(&[at(0, 3, 9, 9), at(1, 3, 0, 0), at(1, 3, 0, 0)]).is_empty());
    }
}
