//! Finds lost writes by their values alone, where replicas may disagree on revisions.
//!
//! Replicas that disagree on a refused transaction still apply the same requests in the same order.
//! They may take different branches of any later transaction, but an unconditional write takes
//! effect on all of them. A later read therefore cannot return a state that this write replaced.

use std::collections::BTreeMap;

use super::order::HighWater;
use super::request::{Call, Data, Key, Step};
use super::{Guarantee, Mistake, Violation, past};
use crate::budget::{Exhausted, Meter};

/// The writes of one key. `T` holds positions in the history.
#[derive(Default)]
struct Writes<'a, T> {
    /// The invocations of the writes that every replica applied, by completion.
    certain: T,
    /// For each value, or `None` for absence: the completions of its possible writes, by invocation.
    possible: BTreeMap<Option<&'a Data>, T>,
}

/// The reads that returned an overwritten state. The history must contain every write.
pub(super) fn check(calls: &[Call], meter: &mut Meter<'_>) -> Result<Vec<Violation>, Exhausted> {
    let writes = writes(calls, meter)?;
    let is_current = |call: &&Call| call.request.at().is_none() && !call.request.is_serializable();

    let mut found = Vec::new();
    for call in calls.iter().filter(is_current) {
        let Some(revision) = call.revision() else { continue };
        for (step, result) in call.results() {
            let Step::Range { span, limit, at: None } = step else { continue };
            if result.malformation(span, *limit).is_some() {
                continue;
            }

            for (key, writes) in span.of(&writes).take_while(|(key, _)| result.covers(key, *limit))
            {
                meter.step()?;
                let Some((replaced, write)) = writes.certain.before(call.invoked) else { continue };
                let at = result.kvs.binary_search_by(|(other, _)| other.cmp(key)).ok();
                let value = at.and_then(|at| result.kvs[at].1.value.as_ref());
                let source = writes.possible.get(&value).and_then(|it| it.before(call.completed()));
                if source.is_some_and(|(completed, _)| completed > replaced) {
                    continue;
                }

                let (mistake, why) = match (at, value) {
                    (None, _) => (
                        Mistake::MissingKey,
                        "the key exists, but the read did not return it".to_owned(),
                    ),
                    (_, Some(value)) => (
                        Mistake::WrongValue,
                        format!("observed value {value}, which is not that of the latest write"),
                    ),
                    (_, None) => continue,
                };
                let violation = Guarantee::Linearizable.broken(revision, why).through(mistake);
                meter.keep(size_of::<Violation>() as u64)?;
                found.push(violation.on(key).by([call.operation]).by([write]));
            }
        }
    }
    Ok(found)
}

fn writes<'a>(
    calls: &'a [Call],
    meter: &mut Meter<'_>,
) -> Result<BTreeMap<Key, Writes<'a, HighWater>>, Exhausted> {
    let keys = calls.iter().flat_map(|call| call.request.keys_put());
    let keys: BTreeMap<Key, ()> = keys.map(|key| (key.clone(), ())).collect();
    let signed = |position: u64| i64::try_from(position).unwrap_or(i64::MAX);

    let mut all: BTreeMap<&Key, Writes<Vec<_>>> = BTreeMap::new();
    for call @ Call { operation, invoked, request, .. } in calls {
        let Some(txn) = request.txn() else { continue };
        let is_unconditional = txn.compare.is_empty()
            && txn.failure.is_empty()
            && past::revisions(request).next().is_none();

        for step in request.steps() {
            let outcomes = match step {
                Step::Put { key, value, lease: 0 } => vec![(key, Some(value))],
                Step::Put { key, value, .. } => vec![(key, Some(value)), (key, None)],
                Step::Delete(span) => span.of(&keys).map(|(key, ())| (key, None)).collect(),
                Step::Range { .. } => continue,
            };
            for (key, value) in outcomes {
                meter.step()?;
                meter.keep(2 * size_of::<(u64, i64, usize)>() as u64)?;
                let Writes { certain, possible } = all.entry(key).or_default();
                possible.entry(value).or_default().push((
                    *invoked,
                    signed(call.completed()),
                    *operation,
                ));
                if is_unconditional {
                    certain.push((call.completed(), signed(*invoked), *operation));
                }
            }
        }
    }

    let indexed = all.into_iter().map(|(key, Writes { certain, possible })| {
        let possible = possible.into_iter().map(|(value, it)| (value, HighWater::of_marks(it)));
        (
            key.clone(),
            Writes { certain: HighWater::of_marks(certain), possible: possible.collect() },
        )
    });
    Ok(indexed.collect())
}
