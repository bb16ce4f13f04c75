//! The record of which operations, and which nodes, have answered before and after the last heal.
//!
//! A cluster may recover only in part, so the wait for progress asks three questions of it:
//!
//! - Has each function `f` been answered? A cluster may serve writes and never answer a read. Any
//!   answer counts, including a failed compare-and-set.
//! - Has each kind of operation, and each register, succeeded again? A node may answer and yet refuse
//!   every write.
//! - Has each node answered? Clients that fail over hide a node that hangs.
//!
//! An unanswered function or node is passed on to the judge. A missing success only prolongs the wait
//! and adds final reads, because the judge finds it in the history.

use std::collections::BTreeMap;

use cluster::manifest::{NodeAnswers, is_observation, operation_kind};
use protocol::NodeId;
use workloads::{Operation, Outcome};

use super::refusals::Refusals;
use crate::coordinator::event::Nanos;

/// A function is reported as unanswered after this many of its operations have ended without an answer.
const UNANSWERED_MIN: u64 = 3;
/// A kind of operation is frequent if it accounts for at least one in this many successes before
/// the last heal. A frequent kind is awaited even if it has not been invoked since that heal.
const FREQUENT_ONE_IN: u64 = 20;
/// After this many operations of the full workload, a kind that was not invoked is no longer awaited.
const COMPLETIONS_MAX: u64 = 200;
/// A failing register is awaited only if its latest failure is within this many operations.
const KEY_RECENCY: u64 = 50;

#[derive(Default)]
pub struct Answers {
    healed_at: Option<Nanos>,
    kinds: BTreeMap<Kind, Counts>,
    /// The registers that were used since the last heal.
    registers: BTreeMap<String, Register>,
    /// Completed operations of the full workload that were invoked after the last heal.
    completions: u64,
    /// The last refusal, unless an answer has followed it.
    pub refusal: Option<Refusal>,
    /// The best response of each node, if nodes have no `status` that would show it.
    pub nodes: Option<NodeAnswers>,
    pub refusals: Refusals,
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct Kind {
    workload: usize,
    f: &'static str,
    /// Like `f`, but it tells writing transactions from others.
    name: &'static str,
}

/// All fields but the first are about operations that were invoked after the last heal.
#[derive(Default)]
struct Counts {
    succeeded_before: u64,
    was_invoked: bool,
    answered: u64,
    /// Answered or not.
    completed: u64,
    has_failed: bool,
    has_succeeded: bool,
}

enum Register {
    HasSucceeded,
    /// It has only failed. `at` is the value of [`Answers::completions`] at the latest failure.
    Failing {
        at: u64,
        workload: usize,
        operation: Operation,
    },
}

/// A node's definite rejection of an attempt.
#[derive(Debug)]
pub struct Refusal {
    /// The leader that the node named, if any.
    pub leader: Option<NodeId>,
}

/// An operation that has ended.
pub struct Completion<'a> {
    pub workload: usize,
    pub operation: &'a Operation,
    pub outcome: &'a Outcome,
    pub invoked_at: Nanos,
    /// Whether the workload uses the operation's key again.
    pub is_key_reused: bool,
    /// Whether clients are restricted to reads.
    pub is_read_only: bool,
}

impl Answers {
    pub fn heal(&mut self, now: Nanos) {
        self.healed_at = Some(now);
        self.refusal = None;
    }

    fn is_after_heal(&self, invoked_at: Nanos) -> bool {
        self.healed_at.is_some_and(|healed_at| invoked_at >= healed_at)
    }

    fn counts(&mut self, workload: usize, operation: &Operation) -> &mut Counts {
        let name = operation_kind(operation.f, &operation.value);
        self.kinds.entry(Kind { workload, f: operation.f, name }).or_default()
    }

    pub fn invoked(&mut self, workload: usize, operation: &Operation) {
        if self.healed_at.is_some() {
            self.counts(workload, operation).was_invoked = true;
        }
    }

    /// Records a node's answer. [`Answers::completed`] must follow.
    pub fn answered(&mut self, workload: usize, operation: &Operation, invoked_at: Nanos) {
        if self.is_after_heal(invoked_at) {
            self.counts(workload, operation).answered += 1;
            self.refusal = None;
        }
    }

    /// Records the end of an operation, with or without an answer.
    pub fn completed(&mut self, completion: &Completion<'_>) {
        let Completion { workload, operation, .. } = *completion;
        let is_success = match completion.outcome {
            Outcome::Ok(_) => true,
            Outcome::Fail(error) => is_observation(error),
            Outcome::Info(_) => false,
        };
        if !self.is_after_heal(completion.invoked_at) {
            self.counts(workload, operation).succeeded_before += u64::from(is_success);
            return;
        }

        let counts = self.counts(workload, operation);
        counts.was_invoked = true;
        counts.completed += 1;
        counts.has_succeeded |= is_success;
        counts.has_failed |= !is_success;
        self.completions += u64::from(!completion.is_read_only);

        if completion.is_key_reused
            && let Some(key) = register_of(operation)
        {
            let has_succeeded = matches!(self.registers.get(&key), Some(Register::HasSucceeded));
            let state = if is_success || has_succeeded {
                Register::HasSucceeded
            } else {
                Register::Failing { at: self.completions, workload, operation: operation.clone() }
            };
            self.registers.insert(key, state);
        }
    }

    /// The number of operations that were invoked and answered after the last heal.
    pub fn count(&self) -> u64 {
        self.kinds.values().map(|counts| counts.answered).sum()
    }

    /// The functions that were invoked after the last heal and never answered, each with the number
    /// of its completed operations.
    fn unanswered(&self) -> BTreeMap<&'static str, u64> {
        let mut functions = BTreeMap::new();
        for (kind, counts) in &self.kinds {
            if counts.was_invoked {
                *functions.entry(kind.f).or_default() += counts.completed;
            }
        }
        for (kind, counts) in &self.kinds {
            if counts.answered > 0 {
                functions.remove(kind.f);
            }
        }
        functions
    }

    /// Whether every function that was invoked after the last heal has been answered.
    pub fn are_complete(&self) -> bool {
        self.unanswered().is_empty()
    }

    /// One unmet condition for each function that was invoked often enough and never answered.
    pub fn missing(&self) -> Vec<String> {
        let mut unmet = Vec::new();
        for (f, completed) in self.unanswered() {
            if completed >= UNANSWERED_MIN {
                unmet.push(format!(
                    "none of {completed} operations `{f}` invoked after the last heal was answered"
                ));
            }
        }
        unmet
    }

    /// Whether a kind of operation or a register has yet to succeed again.
    pub fn is_success_awaited(&self) -> bool {
        let total: u64 = self.kinds.values().map(|counts| counts.succeeded_before).sum();
        for counts in self.kinds.values() {
            let is_missing = counts.succeeded_before > 0 && !counts.has_succeeded;
            let is_frequent = counts.succeeded_before * FREQUENT_ONE_IN >= total;
            let is_expected = is_frequent && self.completions < COMPLETIONS_MAX;
            if is_missing && (counts.has_failed || is_expected) {
                return true;
            }
        }

        self.registers.values().any(|register| match register {
            Register::Failing { at, .. } => self.completions - at < KEY_RECENCY,
            Register::HasSucceeded => false,
        })
    }

    /// A failed operation, and its workload, for each register that has only failed since the last
    /// heal.
    pub fn failing(&self) -> impl Iterator<Item = (usize, &Operation)> {
        self.registers.values().filter_map(|register| match register {
            Register::Failing { workload, operation, .. } => Some((*workload, operation)),
            Register::HasSucceeded => None,
        })
    }

    /// Whether the operation's key has only failed since the last heal.
    pub fn is_failing(&self, operation: &Operation) -> bool {
        let Some(key) = &operation.key else { return false };
        matches!(self.registers.get(&key.to_string()), Some(Register::Failing { .. }))
    }

    /// Whether no operation on this one's register has completed since the last heal.
    pub fn is_untried(&self, operation: &Operation) -> bool {
        register_of(operation).is_some_and(|key| !self.registers.contains_key(&key))
    }
}

fn register_of(operation: &Operation) -> Option<String> {
    match operation.f {
        "read" | "write" | "cas" => Some(operation.key.as_ref()?.to_string()),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEAL: Nanos = 10;

    fn operation(f: &'static str) -> Operation {
        Operation { f, key: None, value: 1.into() }
    }

    fn complete(
        answers: &mut Answers,
        f: &'static str,
        is_ok: bool,
        invoked_at: Nanos,
        is_read_only: bool,
    ) {
        let outcome = if is_ok { Outcome::Ok(1.into()) } else { Outcome::Fail("abort".into()) };
        answers.completed(&Completion {
            workload: 0,
            operation: &operation(f),
            outcome: &outcome,
            invoked_at,
            is_key_reused: true,
            is_read_only,
        });
    }

    #[test]
    fn each_type_needs_one_answer_and_is_reported_after_three_failures() {
        let mut answers = Answers::default();
        answers.heal(HEAL);
        answers.invoked(0, &operation("read"));
        answers.invoked(0, &operation("write"));
        answers.answered(0, &operation("write"), HEAL);
        answers.answered(0, &operation("read"), HEAL - 1);
        assert!(!answers.are_complete(), "a read from before the heal does not count");
        for _ in 0..UNANSWERED_MIN {
            assert_eq!(answers.missing(), [""; 0]);
            complete(&mut answers, "read", false, HEAL, false);
        }
        assert!(answers.missing()[0].starts_with("none of 3 operations `read`"));

        // The workloads of a run share their functions.
        answers.answered(1, &operation("read"), HEAL);
        assert!(answers.are_complete() && answers.missing().is_empty());
    }

    #[test]
    fn frequent_and_failing_kinds_are_awaited_if_they_succeeded_before() {
        let mut answers = Answers::default();
        answers.heal(HEAL);
        let mut count = |times: u64, f, is_ok, invoked_at, is_read_only| {
            (0..times).for_each(|_| complete(&mut answers, f, is_ok, invoked_at, is_read_only));
            answers.is_success_awaited()
        };
        count(100, "read", true, 0, false);
        count(100, "write", true, 0, false);
        count(1, "rare", true, 0, false);
        assert!(count(COMPLETIONS_MAX, "read", true, HEAL, true), "no write was tried");
        assert!(!count(COMPLETIONS_MAX, "read", true, HEAL, false), "writes have ceased");
        assert!(!count(1, "new", false, HEAL, false));
        assert!(count(1, "rare", false, HEAL, false));
        assert!(!count(1, "rare", true, HEAL, false));
    }
}
