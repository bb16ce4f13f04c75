//! Checks that every committed message reached a consumer.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::Anomaly;
use super::client::Client;
use super::logs::Logs;
use super::request::Request;
use crate::value::Value;
use crate::workload_checkers::{CheckOutcome, HasSettled, NOT_CONVERGED};

/// An inconclusive result, or a violation.
type Finding = Result<CheckOutcome, Anomaly>;

/// Finds a message that no consumer received, although a consumer that tracks its own position
/// polled beyond that message. `timed_out` lists the keys with an indeterminate poll, which may
/// have consumed the message and committed its offset.
pub(super) fn lost_write(logs: &Logs<'_>, timed_out: &FxHashSet<&str>) -> Option<Finding> {
    let mut highest: FxHashMap<&str, (i64, &Request)> = FxHashMap::default();
    let mut consumed = FxHashSet::default();
    for poll in logs.requests.iter().filter(|req| req.batches.iter().all(|it| it.from.is_none())) {
        for (key, offset, _) in poll.polled() {
            if !poll.is_ok() {
                consumed.extend((!poll.has_failed()).then_some((key, offset)));
            } else if highest.get(key).is_none_or(|(known, _)| *known < offset) {
                highest.insert(key, (offset, poll));
            }
        }
    }
    worst(logs.unseen().filter_map(|(send, sender)| {
        let (key, message, offset) = (&*send.key, &send.message, logs.offset(send)?);
        let (beyond, poll) = *highest.get(key).filter(|(beyond, _)| *beyond > offset)?;
        let why = format!("{message} at offset {offset} was never polled, but offset {beyond} was");
        let anomaly = Anomaly::of("lost-write", key, &why, [sender, poll]);
        Some(match timed_out.contains(key) || consumed.contains(&(key, offset)) {
            true => Ok(CheckOutcome::Unknown(format!(
                "{}; an unsuccessful poll may have consumed it",
                anomaly.why
            ))),
            false => Err(anomaly),
        })
    }))
}

/// A message that a client's final poll should have returned.
pub(super) fn unseen<'a>(
    logs: &Logs<'a>,
    clients: &FxHashMap<i64, Client<'a>>,
    final_polls: &[&'a Request],
    has_settled: HasSettled<'_>,
) -> Option<Finding> {
    let mut unseen = BTreeMap::new();
    for (send, sender) in logs.unseen() {
        unseen.entry(&*send.key).or_insert((&send.message, sender));
    }

    // Only an empty poll proves a loss: a non-empty poll may have hit its size limit before it
    // reached the key.
    let is_empty = |poll: &&&Request| poll.has_recorded_poll && poll.polled().next().is_none();
    let found = worst(final_polls.iter().filter(is_empty).filter_map(|&poll| {
        let anomaly = match poll.batches.first().and_then(|batch| batch.from) {
            Some(from) => {
                let committed = |((key, at), (message, _)): (&(&'a str, i64), &(&'a Value, _))| {
                    Some((*at, *message, logs.sender((key, message)).filter(|send| send.is_ok())?))
                };
                let (at, message, witness) =
                    logs.records.range(("", from)..).find_map(committed)?;
                let why = format!(
                    "the final poll from offset {from} is empty, but offset {at} has {message}"
                );
                Anomaly::of("unseen", "", &why, [witness, poll])
            }
            None => {
                let client =
                    clients.get(&poll.operation.process).filter(|it| !it.is_subscribed())?;
                let (_, keys) = client.assignment.as_ref().filter(|(it, _)| it.precedes(poll))?;
                let key = keys.iter().filter(|key| unseen.contains_key(*key)).min()?;
                let (message, sender) = unseen[key];
                let why = format!("{message} was never polled, and the final poll is empty");
                Anomaly::of("unseen", key, &why, [sender, poll])
            }
        };

        Some(match has_settled(&poll.operation) {
            true => Err(anomaly),
            false => Ok(CheckOutcome::Unknown(format!("{}{NOT_CONVERGED}", anomaly.why))),
        })
    }));

    // Jepsen's workload ends by polling everything. Some versions of Maelstrom do not record the
    // results of those polls; the conclusion then names the messages as not covered.
    let is_unrecorded = final_polls.iter().any(|poll| poll.has_unrecorded_poll);
    found.or_else(|| {
        let (key, (message, _)) =
            unseen.iter().find(|(key, _)| !key.is_empty() && !is_unrecorded)?;
        Some(Ok(CheckOutcome::Unknown(format!(
            "{message} of key {key} was never polled, and no final poll reached the end of that log"
        ))))
    })
}

/// The first violation, or else the first result.
pub(super) fn worst(answers: impl Iterator<Item = Finding>) -> Option<Finding> {
    let mut first = None;
    for answer in answers {
        if answer.is_err() {
            return Some(answer);
        }
        first.get_or_insert(answer);
    }
    first
}
