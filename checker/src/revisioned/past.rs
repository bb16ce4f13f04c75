//! Transactions with ranges at explicit revisions.
//!
//! Such a range does not see the transaction's writes, so it is split off as a read of its own. If
//! the store refuses its revision, the whole transaction must have no effect.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::order::{self, Deadlines, HighWater};
use super::request::{Call, Refusal, Request, Response, Step, Txn, Watch};
use super::violation::last_line;
use super::{Guarantee, Violation, log};
use crate::history::Operation;

fn revision_of(step: &Step) -> Option<i64> {
    if let Step::Range { at, .. } = step { *at } else { None }
}

/// The revisions that the steps of either branch name.
pub(super) fn revisions(request: &Request) -> impl Iterator<Item = i64> {
    request.steps().filter_map(revision_of)
}

/// Splits each transaction that has ranges at explicit revisions. Each executed range becomes a
/// separate read, and the transaction keeps its other steps.
pub(super) fn split(calls: Vec<Call>) -> Vec<Call> {
    let mut parts = Vec::with_capacity(calls.len());
    for mut call in calls {
        let bounds = revisions(&call.request).min().zip(revisions(&call.request).max());
        let before = call.revision().map(|revision| revision - i64::from(call.wrote()));
        if let (Some((oldest, newest)), Request::Txn(txn)) = (bounds, &mut call.request) {
            match &mut call.response {
                // The response does not say which branch ran. So assume only that the store refused
                // the oldest revision (if compacted) or the newest (if in the future).
                Some(Response { refusal: Some(refusal), .. }) => {
                    let at = if *refusal == Refusal::Compacted { oldest } else { newest };
                    *txn = Txn { at: Some(at), ..Txn::default() };
                }
                Some(response) => {
                    for (index, step) in txn.branch(response.succeeded).iter().enumerate().rev() {
                        let at @ Some(_) = revision_of(step) else { continue };
                        let has_result = index < response.results.len();
                        let results =
                            Vec::from_iter(has_result.then(|| response.results.remove(index)));
                        parts.push(Call {
                            operation: call.operation,
                            invoked: call.invoked,
                            request: Request::Txn(Txn {
                                at,
                                success: vec![step.clone()],
                                ..Txn::default()
                            }),
                            response: Some(Response {
                                revision: before,
                                succeeded: true,
                                results,
                                ..*response
                            }),
                        });
                    }
                }
                None => {}
            }

            txn.success.retain(|step| revision_of(step).is_none());
            txn.failure.retain(|step| revision_of(step).is_none());
        }
        parts.push(call);
    }

    parts
}

/// Transactions that took effect although the store refused them.
pub(super) struct Leaks {
    pub violations: Vec<Violation>,
    /// The lowest revision that a refused transaction may have created. The replica that refused it
    /// may lack that write, and then numbers all later writes differently.
    pub revision: i64,
    /// The invocation of each write that was refused or is indeterminate.
    writers: Vec<u64>,
}

impl Leaks {
    /// Whether the store may have been empty, with leaks among the writes that led to revision `start`.
    pub(crate) fn may_reach(&self, start: i64, deadlines: &Deadlines) -> bool {
        let (deadline, _) = deadlines.of(start);
        start - 1 <= self.writers.iter().filter(|invoked| **invoked < deadline).count() as i64
    }
}

/// Checks that no operation observed a put whose only writer is a transaction that the store
/// refused, or must have refused because it reads an unavailable revision.
pub(super) fn check_atomicity(
    operations: &[Operation],
    calls: &[Call],
    watches: &[Watch],
) -> Option<Leaks> {
    if !calls.iter().any(|call| revisions(&call.request).next().is_some()) {
        return None;
    }

    let mut writers = FxHashMap::default();
    for call in calls {
        for branch in call.request.txn().iter().flat_map(|txn| [&txn.success, &txn.failure]) {
            for step in branch {
                if let Step::Put { key, value, .. } = step {
                    writers
                        .entry((key, value))
                        .and_modify(|it| *it = None)
                        .or_insert(Some((call, branch)));
                }
            }
        }
    }

    let mut leaks: BTreeMap<usize, Violation> = BTreeMap::new();
    let compacted = order::certain_compactions(calls);
    for (key, kv, observer) in log::observations(calls, watches) {
        let writer = kv.value.as_ref().and_then(|value| *writers.get(&(key, value))?);
        let (Some((call, branch)), Some(modified)) = (writer, kv.modified) else { continue };
        let readable = compacted.before(call.invoked).map_or(0, |it| it.0)..modified;
        let why = match branch.iter().filter_map(revision_of).find(|at| !readable.contains(at)) {
            _ if call.success().is_some() => continue,
            _ if call.response.is_some() => "was refused".to_owned(),
            Some(at) => format!("cannot have read revision {at}"),
            None => continue,
        };
        if leaks.get(&call.operation).is_none_or(|known| modified < known.revision) {
            let why = format!("observed a put of a transaction that {why}");
            let violation = Guarantee::TxnAtomic.broken(modified, why).on(key).by([observer]);
            let line = last_line(&operations[call.operation]);
            leaks.insert(call.operation, Violation { line, ..violation.by([call.operation]) });
        }
    }
    if leaks.is_empty() {
        return None;
    }

    // A store that applies one refused transaction may have applied an earlier one unobserved.
    let reached = HighWater::of_responses(calls);
    let (mut revision, mut writers) = (i64::MAX, Vec::new());
    for call in calls.iter().filter(|it| it.success().is_none() && it.request.may_write()) {
        writers.push(call.invoked);
        let oldest = compacted.before(call.invoked).map_or(0, |(revision, _)| revision);
        let next =
            reached.before(call.invoked).map_or(1, |(revision, _)| revision).saturating_add(1);
        let is_unreadable = revisions(&call.request).any(|at| !(oldest..next).contains(&at));
        if let Some(leak) = leaks.get(&call.operation) {
            revision = revision.min(leak.revision.max(next));
        } else if call.response.is_some() || is_unreadable {
            revision = revision.min(next);
        }
    }
    Some(Leaks { violations: leaks.into_values().collect(), revision, writers })
}
