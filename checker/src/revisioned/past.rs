//! Transactions with ranges at explicit revisions.
//!
//! Such a range does not see the transaction's writes, so it is split off as a read of its own. If
//! the store refuses its revision, the whole transaction must have no effect.

use rustc_hash::FxHashMap;

use super::request::{Call, Refusal, Request, Response, Step, Txn, Watch};
use super::{Guarantee, Violation, log, order};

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

/// Checks that no operation observed a put whose only writer is a transaction that the store
/// refused, or must have refused because it reads an unavailable revision.
pub(super) fn check_atomicity(calls: &[Call], watches: &[Watch]) -> Result<(), Violation> {
    if !calls.iter().any(|call| revisions(&call.request).next().is_some()) {
        return Ok(());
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
        let why = format!("observed a put of a transaction that {why}");
        return Err(Guarantee::TxnAtomic
            .broken(modified, why)
            .on(key)
            .by([observer])
            .by([call.operation]));
    }
    Ok(())
}
