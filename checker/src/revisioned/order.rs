//! Checks revisions and compactions against the real-time order of calls.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::request::{Call, Refusal, Request};
use super::{Guarantee, Mistake, Violation};

/// The running maximum of a revision over time, as `(time, revision, operation)`.
pub(super) struct HighWater(Vec<(u64, i64, usize)>);

impl HighWater {
    fn new(calls: &[Call], mark: impl Fn(&Call) -> Option<(u64, i64)>) -> HighWater {
        let entry = |call| mark(call).map(|(time, revision)| (time, revision, call.operation));
        HighWater::of_marks(calls.iter().filter_map(entry).collect())
    }

    pub(crate) fn of_marks(mut marks: Vec<(u64, i64, usize)>) -> HighWater {
        marks.sort_unstable();
        marks.dedup_by(|later, earlier| later.1 <= earlier.1);
        HighWater(marks)
    }

    pub(crate) fn of_responses(calls: &[Call]) -> HighWater {
        HighWater::new(calls, |call| Some((call.success()?.completed, call.reached()?)))
    }

    pub fn before(&self, time: u64) -> Option<(i64, usize)> {
        let count = self.0.partition_point(|mark| mark.0 < time);
        self.0[..count].last().map(|mark| (mark.1, mark.2))
    }
}

/// For each revision, the first completion that proves its existence.
pub(super) struct Deadlines(HighWater);

impl Deadlines {
    pub fn new(calls: &[Call]) -> Deadlines {
        Deadlines(HighWater::of_responses(calls))
    }

    /// The history position and the operation of the first completion that proves that `revision`
    /// exists.
    pub fn of(&self, revision: i64) -> (u64, Option<usize>) {
        let marks = &self.0.0;
        let first = marks.get(marks.partition_point(|mark| mark.1 < revision));
        first.map_or((u64::MAX, None), |mark| (mark.0, Some(mark.2)))
    }
}

/// Infers the missing revision of each read that no write overlaps. Returns the first read whose
/// revision cannot be inferred.
pub(super) fn place_reads(calls: &mut [Call], is_complete: bool) -> Option<usize> {
    let lower = HighWater::of_responses(calls);
    let upper = HighWater::new(calls, |call| {
        Some((call.invoked, call.revision().or(call.may_fill_gap().then_some(i64::MAX))?))
    });
    let mut unplaced = None;
    for call in calls {
        let (Request::Txn(txn), Some(response)) = (&call.request, &mut call.response) else {
            continue;
        };
        if response.revision.is_some() || txn.at.is_some() {
            continue;
        }
        match (lower.before(call.invoked), upper.before(response.completed)) {
            (Some((low, _)), Some((high, _)))
                if low == high && is_complete && !txn.is_serializable =>
            {
                response.revision = Some(low);
            }
            _ => unplaced = unplaced.or(Some(call.operation)),
        }
    }
    unplaced
}

/// Checks that no read succeeded beyond the revision of its own response. Removes those that did.
pub(super) fn future_reads(calls: &mut Vec<Call>, found: &mut Vec<Violation>) {
    withdraw(calls, found, |call| {
        let (at, revision) = (call.request.at()?, call.revision()?);
        (at > revision).then(|| {
            let why = format!("the read succeeded while the store was at revision {revision}");
            of_call(
                Guarantee::ReadAtRevision.broken(at, why).through(Mistake::FutureRevision),
                call,
            )
        })
    });
}

/// The revisions that the store is known to have reached over time. `watched` has the completion
/// position, last revision and operation of each poll of a watch.
pub(super) fn reached(calls: &[Call], watched: Vec<(u64, i64, usize)>) -> HighWater {
    HighWater::of_marks([HighWater::of_responses(calls).0, watched].concat())
}

/// The first reply to a write whose revision already existed, with its position.
pub(super) fn reused_revision(calls: &[Call], reached: &HighWater) -> Option<(Violation, u64)> {
    let mut writes = Vec::from_iter(calls.iter().filter(|call| call.wrote()));
    writes.sort_by_key(|call| call.completed());

    let mut writers = FxHashMap::default();
    writes.into_iter().find_map(|call| {
        let revision = call.revision()?;
        let violation = regression(call, reached).or_else(|| {
            let other = writers.insert(revision, call.operation)?;
            let why = "two writes returned the same revision";
            Some(Guarantee::RevisionOrder.broken(revision, why).by([call.operation, other]))
        })?;
        Some((violation.through(Mistake::ReusedRevision), call.completed()))
    })
}

/// Checks that no reply is older than a reply that preceded its request, and withdraws those that
/// are. No write may have a [`reused_revision`].
pub(super) fn stale_revisions(
    calls: &mut Vec<Call>,
    reached: &HighWater,
    found: &mut Vec<Violation>,
) {
    withdraw(calls, found, |call| match call.wrote() {
        true => None,
        false => Some(regression(call, reached)?.through(Mistake::StaleRevision)),
    });
}

fn regression(call: &Call, reached: &HighWater) -> Option<Violation> {
    let refusal = call.response.as_ref()?.refusal;
    let earlier = reached.before(call.invoked).filter(|_| !call.request.is_serializable());
    let floor = earlier.map_or(1, |(revision, _)| revision.max(1));
    let (revision, why) = match (call.revision(), call.request.at()) {
        (Some(revision), _) if revision < floor => {
            (revision, format!("the revision fell from {floor} to {revision}"))
        }
        (Some(revision), _) if revision == floor && call.wrote() => {
            (revision, "a write returned a revision that existed before its invocation".to_owned())
        }
        (_, Some(at)) if at <= floor && refusal == Some(Refusal::FutureRevision) => {
            (at, format!("refused as a future revision after the store reached {floor}"))
        }
        _ => return None,
    };

    // Either reply may be the wrong one, so both are observers.
    let violation = of_call(Guarantee::RevisionOrder.broken(revision, why), call);
    let violation = violation.by(earlier.map(|(_, operation)| operation));
    Some(Violation { reached: floor, observers: violation.operations.clone(), ..violation })
}

fn of_call(violation: Violation, call: &Call) -> Violation {
    let key = call.request.steps().next().map(|step| step.key().to_string());
    Violation { key, ..violation }.by([call.operation])
}

/// Withdraws each reply that `check` finds wrong, so that no later check relies on it. None of them
/// may be the reply to a write.
fn withdraw(
    calls: &mut Vec<Call>,
    found: &mut Vec<Violation>,
    mut check: impl FnMut(&Call) -> Option<Violation>,
) {
    calls.retain_mut(|call| {
        let Some(violation) = check(call) else { return true };
        found.push(violation);
        let may_have_effect = call.success().is_some() && call.request.txn().is_none();
        call.response = None;
        may_have_effect
    });
}

fn is_compaction(call: &Call) -> bool {
    matches!(call.request, Request::Compact(_))
}

/// The lowest compaction revision after which the store must refuse the call.
fn threshold(call: &Call) -> Option<i64> {
    Some(call.request.at()?.saturating_add(i64::from(!is_compaction(call))))
}

/// The revision up to which responses prove the store to be compacted.
pub(super) fn certain_compactions(calls: &[Call]) -> HighWater {
    HighWater::new(calls, |call| {
        let response = call.response.as_ref()?;
        let proves = response.refusal.map_or(is_compaction(call), |it| it == Refusal::Compacted);
        proves.then_some((response.completed, threshold(call)?))
    })
}

/// Checks that a recorded compaction explains each refusal as compacted.
pub(super) fn wrong_refusals(calls: &mut Vec<Call>, found: &mut Vec<Violation>) {
    let possible = HighWater::new(calls, |call| {
        let may_apply =
            is_compaction(call) && (call.response.is_none() || call.success().is_some());
        may_apply.then_some((call.invoked, call.request.at()?))
    });

    withdraw(calls, found, |call| {
        let response =
            call.response.as_ref().filter(|it| it.refusal == Some(Refusal::Compacted))?;
        let compacted = possible.before(response.completed).map_or(0, |(revision, _)| revision);
        if threshold(call)? <= compacted.max(0) {
            return None;
        }
        let why = "refused as compacted, but no such compaction was requested";
        let violation = Guarantee::Compaction.broken(call.request.at()?, why);
        Some(violation.through(Mistake::WronglyRefused).by([call.operation]))
    });
}

/// Checks that after a compaction at revision `c`, the store refuses reads below `c` and
/// compactions up to `c`.
pub(super) fn missing_refusals(calls: &mut Vec<Call>, found: &mut Vec<Violation>) {
    let certain = certain_compactions(calls);
    let mut applied = BTreeMap::new();
    withdraw(calls, found, |call| {
        let (at, threshold) = (call.request.at()?, threshold(call)?);
        call.success().filter(|_| !call.request.is_serializable())?;

        let (why, other) = match certain.before(call.invoked) {
            Some((revision, other)) if revision >= threshold => {
                (format!("the request succeeded after a compaction at revision {revision}"), other)
            }
            _ if is_compaction(call) => {
                let other = applied.insert(at, call.operation)?;
                ("two compactions at one revision succeeded".to_owned(), other)
            }
            _ => return None,
        };
        let violation = Guarantee::Compaction.broken(at, why).through(Mistake::NotRefused);
        Some(violation.by([call.operation]).by([other]))
    });
}
