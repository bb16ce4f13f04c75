//! Keeps the recovery going until the kinds of operation that succeeded before succeed again.
//!
//! An answer is not enough: a node may refuse every write after a restart. The judge draws its own
//! conclusion from the history.

use std::collections::BTreeMap;

use cluster::manifest::{is_observation, operation_kind};
use workloads::{Operation, Outcome};

/// A kind of operation is frequent if it accounts for at least one in this many successes before
/// the last heal. A frequent kind is awaited even if it has not been invoked since that heal.
const FREQUENT_ONE_IN: u64 = 20;
/// After this many operations of the full workload, a kind that was not invoked is no longer awaited.
const COMPLETIONS_MAX: u64 = 200;
/// A failing register is awaited only if its latest failure is within this many operations.
const KEY_RECENCY: u64 = 50;

#[derive(Default)]
pub struct Successes {
    /// By workload and kind.
    kinds: BTreeMap<(usize, &'static str), Counts>,
    /// Operations of the full workload that were invoked after the last heal.
    completions: u64,
    /// The registers used since the last heal, each with its latest failure until it succeeds.
    keys: BTreeMap<String, Option<Failure>>,
}

struct Failure {
    /// The value of [`Successes::completions`] at the time of the failure.
    at: u64,
    workload: usize,
    operation: Operation,
}

#[derive(Default)]
struct Counts {
    succeeded_before: u64,
    has_failed: bool,
    has_succeeded: bool,
}

/// When an operation was invoked.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Period {
    BeforeHeal,
    ReadOnly,
    Healed,
}

fn is_register(operation: &Operation) -> bool {
    matches!(operation.f, "read" | "write" | "cas")
}

impl Successes {
    pub fn count(
        &mut self,
        workload: usize,
        operation: &Operation,
        outcome: &Outcome,
        period: Period,
    ) {
        let is_success = match outcome {
            Outcome::Ok(_) => true,
            Outcome::Fail(error) => is_observation(error),
            Outcome::Info(_) => false,
        };
        let kind = operation_kind(operation.f, &operation.value);
        let counts = self.kinds.entry((workload, kind)).or_default();
        self.completions += u64::from(period == Period::Healed);
        let is_tracked = period != Period::BeforeHeal && is_register(operation);
        if let Some(key) = operation.key.as_ref().filter(|_| is_tracked) {
            let (key, at) = (key.to_string(), self.completions);
            let is_failing = !is_success && !matches!(self.keys.get(&key), Some(None));
            let failure =
                is_failing.then(|| Failure { at, workload, operation: operation.clone() });
            self.keys.insert(key, failure);
        }
        match (period, is_success) {
            (Period::BeforeHeal, _) => counts.succeeded_before += u64::from(is_success),
            (_, true) => counts.has_succeeded = true,
            (_, false) => counts.has_failed = true,
        }
    }

    /// A failed operation, and its workload, for each register that has only failed since the last
    /// heal.
    pub fn failing(&self) -> impl Iterator<Item = (usize, &Operation)> {
        self.keys.values().flatten().map(|it| (it.workload, &it.operation))
    }

    /// Whether the operation's register has only failed since the last heal.
    pub fn is_failing(&self, operation: &Operation) -> bool {
        let key = operation.key.as_ref().and_then(|it| self.keys.get(&it.to_string()));
        key.is_some_and(Option::is_some)
    }

    /// Whether this operation's register has seen no completed operation since the last heal.
    pub fn is_untried(&self, operation: &Operation) -> bool {
        let key = operation.key.as_ref().filter(|_| is_register(operation));
        key.is_some_and(|it| !self.keys.contains_key(&it.to_string()))
    }

    /// Whether a kind or a register has yet to succeed again.
    pub fn are_awaited(&self) -> bool {
        let total: u64 = self.kinds.values().map(|it| it.succeeded_before).sum();
        let is_expected = |it: &Counts| {
            self.completions < COMPLETIONS_MAX && it.succeeded_before * FREQUENT_ONE_IN >= total
        };
        let mut missing =
            self.kinds.values().filter(|it| it.succeeded_before > 0 && !it.has_succeeded);
        missing.any(|it| it.has_failed || is_expected(it))
            || self.keys.values().flatten().any(|it| self.completions - it.at < KEY_RECENCY)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn frequent_and_failing_kinds_are_awaited_if_they_succeeded_before() {
        let mut successes = Successes::default();
        let mut count = |times: u64, f, is_ok: bool, period| {
            let operation = Operation { f, key: None, value: 1.into() };
            let outcome = if is_ok { Outcome::Ok(1.into()) } else { Outcome::Fail("abort".into()) };
            (0..times).for_each(|_| successes.count(0, &operation, &outcome, period));
            successes.are_awaited()
        };
        count(100, "read", true, Period::BeforeHeal);
        count(100, "write", true, Period::BeforeHeal);
        count(1, "rare", true, Period::BeforeHeal);
        assert!(count(COMPLETIONS_MAX, "read", true, Period::ReadOnly), "no write was tried");
        assert!(!count(COMPLETIONS_MAX, "read", true, Period::Healed), "writes have ceased");
        assert!(!count(1, "new", false, Period::Healed));
        assert!(count(1, "rare", false, Period::Healed));
        assert!(!count(1, "rare", true, Period::Healed));
    }
}
