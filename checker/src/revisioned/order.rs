//! Checks revisions and compactions against the real-time order of calls.

use std::collections::BTreeMap;

use super::request::{Call, Refusal, Request};
use super::{Guarantee, Violation};

/// The running maximum of a revision over time, as `(time, revision, operation)`.
pub(super) struct HighWater(Vec<(u64, i64, usize)>);

impl HighWater {
    fn new(calls: &[Call], mark: impl Fn(&Call) -> Option<(u64, i64)>) -> HighWater {
        let entry = |call| mark(call).map(|(time, revision)| (time, revision, call.operation));
        HighWater::of_marks(calls.iter().filter_map(entry).collect())
    }

    fn of_marks(mut marks: Vec<(u64, i64, usize)>) -> HighWater {
        marks.sort_unstable();
        marks.dedup_by(|later, earlier| later.1 <= earlier.1);
        HighWater(marks)
    }

    fn of_responses(calls: &[Call]) -> HighWater {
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

/// Checks that no call returns an older revision than a call or watch that completed before the
/// call was invoked. `watched` has the completion position, last revision and operation of each
/// poll of a watch.
pub(super) fn revisions(calls: &[Call], watched: Vec<(u64, i64, usize)>) -> Result<(), Violation> {
    let reached = HighWater::of_marks([HighWater::of_responses(calls).0, watched].concat());
    for call in calls {
        let earlier = reached.before(call.invoked).filter(|_| !call.request.is_serializable());
        let floor = earlier.map_or(1, |(revision, _)| revision.max(1));
        let refusal = call.response.as_ref().and_then(|response| response.refusal);
        let violation = match (call.revision(), call.request.at()) {
            (Some(revision), _) if revision < floor => Guarantee::RevisionOrder
                .broken(revision, format!("the revision fell from {floor} to {revision}")),
            (Some(revision), _) if revision == floor && call.wrote() => Guarantee::RevisionOrder
                .broken(revision, "a write returned a revision that existed before its invocation"),
            (Some(revision), Some(at)) if at > revision => Guarantee::ReadAtRevision.broken(
                at,
                format!("the read succeeded while the store was at revision {revision}"),
            ),
            (_, Some(at)) if at <= floor && refusal == Some(Refusal::FutureRevision) => {
                let why = format!("refused as a future revision after the store reached {floor}");
                Guarantee::RevisionOrder.broken(at, why)
            }
            _ => continue,
        };
        let key = call.request.steps().next().map(|step| step.key().to_string());
        return Err(Violation { key, ..violation }.by([call.operation]).by(earlier.map(|it| it.1)));
    }
    Ok(())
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

/// Checks that after a compaction at revision `c`, the store refuses reads below `c` and
/// compactions up to `c`. If `are_all_recorded`, also checks that a recorded compaction explains
/// each such refusal.
pub(super) fn compactions(calls: &[Call], are_all_recorded: bool) -> Result<(), Violation> {
    let certain = certain_compactions(calls);
    let possible = HighWater::new(calls, |call| {
        let may_apply =
            is_compaction(call) && (call.response.is_none() || call.success().is_some());
        may_apply.then_some((call.invoked, call.request.at()?))
    });
    let mut applied = BTreeMap::new();
    for call in calls {
        let (Some(response), Some(at), Some(threshold)) =
            (&call.response, call.request.at(), threshold(call))
        else {
            continue;
        };
        let broken = |why: &str| Guarantee::Compaction.broken(at, why).by([call.operation]);
        let refuses = |(revision, _): &(i64, usize)| *revision >= threshold;
        if response.refusal.is_none() && !call.request.is_serializable() {
            if let Some((revision, other)) = certain.before(call.invoked).filter(refuses) {
                let why =
                    format!("the request succeeded after a compaction at revision {revision}");
                return Err(broken(&why).by([other]));
            }
            if is_compaction(call)
                && let Some(other) = applied.insert(at, call.operation)
            {
                return Err(broken("two compactions at one revision succeeded").by([other]));
            }
        } else if response.refusal == Some(Refusal::Compacted)
            && are_all_recorded
            && threshold > 0
            && possible.before(response.completed).filter(refuses).is_none()
        {
            return Err(broken("refused as compacted, but no such compaction was requested"));
        }
    }
    Ok(())
}
