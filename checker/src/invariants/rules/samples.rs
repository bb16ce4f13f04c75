//! Checks Election Safety and Monotonicity against `status` samples, for nodes without traces.
//!
//! The harness polls each node's role, term, commit index and applied index. Anything may happen
//! between samples, so samples never prove that an invariant holds. They can show two leaders of
//! one term, and a term or index that decreases within an incarnation.
//!
//! A reply may be stale, or assembled from fields that were read at different times, so one sample
//! is never a violation. A leader must report its term twice, and a regression must last for two
//! consecutive samples.
//!
//! Cost: O(log n) per sample, and memory for the leaders of all n terms.

use std::collections::BTreeMap;

use protocol::NodeId;

use crate::invariants::outcome::finding::with_restart;
use crate::invariants::outcome::finding::{Focus, Witness, list};
use crate::invariants::outcome::violation::Violation;
use crate::invariants::table::{Invariant, Rule};

/// Maximum number of terms in memory.
const TERMS_MAX: usize = 1 << 20;

/// A node's reply to `status`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sample {
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// Whether it reports that it is the leader.
    pub leads: bool,
    /// Its term.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// The last index applied.
    pub applied: u64,
}

/// A streaming checker of samples. Each node's samples must be in order.
#[derive(Debug, Default)]
pub struct Samples {
    count: u64,
    has_several_leaders: bool,
    /// By term and leader: the sample count, and the incarnation and sequence number of the first
    /// sample.
    leaders: BTreeMap<u64, BTreeMap<NodeId, (u64, u32, u64)>>,
    nodes: BTreeMap<NodeId, Node>,
    /// The first regression of each value.
    regressions: Vec<Violation>,
}

#[derive(Debug, Default)]
struct Node {
    incarnation: u32,
    /// The number of samples so far.
    number: u64,
    marks: [Watermark; 3],
}

/// The highest reported value, and the number of consecutive samples below it.
#[derive(Clone, Copy, Debug, Default)]
struct Watermark {
    highest: u64,
    below: u32,
}

impl Samples {
    /// The invariants whose violations samples can show.
    pub const JUDGED: [Invariant; 2] = [Invariant::ElectionSafety, Invariant::Monotonicity];

    /// Adds the next sample.
    pub fn push(&mut self, sample: &Sample) {
        self.count += 1;
        let node = self.nodes.entry(sample.node.clone()).or_default();
        if node.incarnation != sample.incarnation {
            node.incarnation = sample.incarnation;
            node.marks = Default::default();
        }
        let number = node.number;
        node.number += 1;
        if sample.leads
            && (self.leaders.len() < TERMS_MAX || self.leaders.contains_key(&sample.term))
        {
            let reports = self.leaders.entry(sample.term).or_default();
            let reports =
                reports.entry(sample.node.clone()).or_insert((0, sample.incarnation, number));
            reports.0 += 1;
        }
        let values = [sample.term, sample.commit, sample.applied];
        let rules = [
            (Rule::TermLowered, "term"),
            (Rule::CommitLowered, "commit index"),
            (Rule::AppliedLowered, "applied index"),
        ];
        for ((mark, value), (rule, what)) in node.marks.iter_mut().zip(values).zip(rules) {
            if value >= mark.highest {
                *mark = Watermark { highest: value, below: 0 };
                continue;
            }
            mark.below += 1;
            if mark.below == 2 && self.regressions.iter().all(|it| it.anomaly.rule != Some(rule)) {
                let why = format!(
                    "{} says that its {what} is {value}, after it had said {}",
                    with_restart(&sample.node, sample.incarnation),
                    mark.highest
                );
                let what = format!("says that its {what} is {value}");
                let events = vec![witness(sample, number, what)];
                self.regressions.push(Violation::new(why, events, Focus::default()).of(rule));
            }
        }
    }

    /// Records that a process of the node restarted within an incarnation, which resets its
    /// indexes.
    pub fn restart(&mut self, node: &NodeId) {
        if let Some(node) = self.nodes.get_mut(node) {
            node.marks = Default::default();
        }
    }

    /// Whether a term may have several leaders, as in openraft by default.
    pub fn with_several_leaders_a_term(mut self, several: bool) -> Samples {
        self.has_several_leaders = several;
        self
    }

    /// The number of samples.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// The first violation of each rule of this invariant. Samples never prove that it holds.
    pub fn violations(&self, invariant: Invariant) -> Vec<Violation> {
        match invariant {
            Invariant::ElectionSafety => Vec::from_iter(self.two_leaders()),
            Invariant::Monotonicity => self.regressions.clone(),
            _ => Vec::new(),
        }
    }

    fn two_leaders(&self) -> Option<Violation> {
        let (term, rivals) = self.leaders.iter().find_map(|(term, reports)| {
            let confirmed: Vec<_> = reports.iter().filter(|(_, (count, ..))| *count >= 2).collect();
            (confirmed.len() > 1 && !self.has_several_leaders).then_some((*term, confirmed))
        })?;

        let events = rivals.iter().map(|(node, (count, incarnation, number))| Witness {
            node: (*node).clone(),
            incarnation: *incarnation,
            seq: *number,
            term: Some(term),
            what: format!("says {count} times that it leads term {term}"),
        });
        let who = list(rivals.iter().map(|(node, _)| *node));
        let why = format!("{who} each say that they lead term {term}");
        Some(Violation::new(why, events.collect(), Focus::term(term)).of(Rule::TwoLeaders))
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
        let of = |it: Invariant| {
            judge
                .violations(it)
                .into_iter()
                .map(move |found| format!("{}: {}", it.name(), found.why))
        };
        Samples::JUDGED.into_iter().flat_map(of).collect()
    }

    #[test]
    fn two_leaders_of_a_term_need_two_samples_each() {
        let n1 = ("n1", 0, true, 3, 5, 5);
        let n2 = ("n2", 0, true, 3, 5, 5);
        assert_eq!(
            judge(&[n1, n2, n1, n2]),
            ["election-safety: n1 and n2 each say that they lead term 3"]
        );
        // These are not violations: a rival with a single sample, leaders of different terms, and
        // one node in two incarnations.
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
        assert_eq!(judge.violations(Invariant::ElectionSafety).len(), 1);
        assert!(
            judge
                .with_several_leaders_a_term(true)
                .violations(Invariant::ElectionSafety)
                .is_empty()
        );
    }

    #[test]
    fn a_regression_needs_two_consecutive_samples() {
        let at =
            |incarnation, term, commit, applied| ("n1", incarnation, false, term, commit, applied);
        assert_eq!(
            judge(&[at(0, 3, 9, 9), at(0, 3, 7, 9), at(0, 3, 8, 9)]),
            ["monotonicity: n1 says that its commit index is 8, after it had said 9"]
        );
        assert!(
            judge(&[at(0, 3, 9, 9), at(0, 2, 9, 9), at(0, 2, 9, 9)])[0].contains("its term is 2")
        );
        // Isolated low samples are not a violation. Nor is a restart, which resets the volatile
        // indexes.
        assert!(
            judge(&[at(0, 3, 9, 9), at(0, 3, 7, 9), at(0, 3, 9, 9), at(0, 3, 8, 9)]).is_empty()
        );
        assert!(judge(&[at(0, 3, 9, 9), at(1, 3, 0, 0), at(1, 3, 0, 0)]).is_empty());
    }
}
