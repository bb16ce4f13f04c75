//! Tracks which operation types the healed cluster answers.
//!
//! A cluster may keep serving writes and never answer a read again, or vice versa. So liveness
//! requires one answer for each type that is invoked after the last heal. Any answer counts,
//! including a failed compare-and-set.

use std::collections::BTreeMap;

use cluster::manifest::NodeAnswers;
use protocol::NodeId;

use crate::coordinator::event::Nanos;

/// A type is reported as unanswered after this many of its operations have ended without an answer.
const UNANSWERED_MIN: u64 = 3;

/// The outcomes of the operations invoked at or after `since`.
#[derive(Debug, Default)]
pub struct AnswerTally {
    since: Nanos,
    kinds: BTreeMap<&'static str, Kind>,
    /// Operations answered.
    count: u64,
    /// The last refusal, unless an answer has followed it.
    pub refusal: Option<Refusal>,
    /// The responses of each node since the workload began, if they are needed.
    pub nodes: Option<NodeAnswers>,
}

/// A node's definite rejection of an attempt.
#[derive(Debug)]
pub struct Refusal {
    /// The leader that the node named, if any.
    pub leader: Option<NodeId>,
}

#[derive(Debug, Default)]
struct Kind {
    is_answered: bool,
    /// Completed operations, answered or not.
    ended: u64,
}

impl AnswerTally {
    /// Resets the tally, and counts operations invoked from `now` on.
    pub fn begin(&mut self, now: Nanos) {
        *self = AnswerTally { since: now, nodes: self.nodes.take(), ..AnswerTally::default() };
    }

    pub fn invoked(&mut self, f: &'static str) {
        self.kinds.entry(f).or_default();
    }

    /// Records an answer that completes an operation.
    pub fn answered(&mut self, f: &'static str, invoked_at: Nanos) {
        if invoked_at >= self.since {
            self.kinds.entry(f).or_default().is_answered = true;
            self.count += 1;
            self.refusal = None;
        }
    }

    /// Records a completion, with or without an answer.
    pub fn ended(&mut self, f: &'static str, invoked_at: Nanos) {
        if invoked_at >= self.since {
            self.kinds.entry(f).or_default().ended += 1;
        }
    }

    /// The number of answered operations.
    pub fn count(&self) -> u64 {
        self.count
    }

    /// Whether every invoked type has been answered.
    pub fn are_complete(&self) -> bool {
        self.kinds.values().all(|kind| kind.is_answered)
    }

    /// One unmet liveness condition for each type that was invoked often enough and never answered.
    pub fn missing(&self) -> Vec<String> {
        let missing =
            self.kinds.iter().filter(|(_, kind)| !kind.is_answered && kind.ended >= UNANSWERED_MIN);
        missing
            .map(|(f, Kind { ended, .. })| {
                format!("none of {ended} operations `{f}` invoked after the last heal was answered")
            })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_type_needs_one_answer_and_is_reported_after_three_failures() {
        let mut answers = AnswerTally::default();
        answers.begin(10);
        answers.invoked("read");
        answers.invoked("write");
        answers.answered("read", 9);
        assert!(!answers.are_complete(), "a read from before the heal does not count");
        answers.answered("write", 10);
        for ended in 0..UNANSWERED_MIN {
            assert_eq!(answers.missing(), [""; 0]);
            answers.ended("read", 10 + ended);
        }
        assert!(!answers.are_complete());
        assert!(answers.missing()[0].starts_with("none of 3 operations `read`"), "{answers:?}");
        answers.answered("read", 20);
        assert!(answers.are_complete() && answers.missing().is_empty());
    }
}
