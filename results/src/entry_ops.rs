//! Maps log entries to the client operations that they carry, and detects duplicates in the log.
//!
//! An `apply` event names the entry's request. The history maps requests to operations: a client's
//! message ids increase, and the attempts of one operation have consecutive ids.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::ops::RangeInclusive;

use serde_json::Value as Json;

use crate::message_log::{self, Fate};
use crate::ops::Op;
use crate::{RunDir, window};

/// Only the last part of an interval, of at most this length, is read. Otherwise reading a long run
/// would dominate the time to render its report.
const LOOK_BACK_NS: u64 = 10_000_000_000;

#[derive(Clone, Debug, PartialEq, Eq)]
struct Operation {
    /// The operation's label, such as `write k0 7`.
    name: String,
    /// The completion time in nanoseconds, if it completed.
    ended: Option<u64>,
}

/// The client operation of each applied log entry.
#[derive(Clone, Debug, Default)]
pub struct EntryOps {
    /// By chain hash, as JSON text.
    by_hash: HashMap<String, String>,
}

impl EntryOps {
    /// Reads the entries that were applied in an interval, or in its last ten seconds.
    pub fn of_run(run: &RunDir, times: &RangeInclusive<u64>) -> EntryOps {
        let from = (*times.start()).max(times.end().saturating_sub(LOOK_BACK_NS));
        let times = from..=*times.end();
        let history = Op::within(run, &times);
        let traces = window::traces_between(run, &times);
        EntryOps::of(history, &traces, &|client| is_duplicated(run, client, *times.end()))
    }

    /// Joins operations and trace events. `is_duplicated` returns whether the network duplicated a
    /// message of a client, if that is known.
    pub(crate) fn of(
        history: impl IntoIterator<Item = Op>,
        traces: &[Json],
        is_duplicated: &dyn Fn(&str) -> Option<bool>,
    ) -> EntryOps {
        let operations = operations(history);
        let mut appended_at: HashMap<String, u64> = HashMap::new();
        for event in traces.iter().filter(|event| event["ev"] == "append") {
            for entry in event["ents"].as_array().into_iter().flatten() {
                let first = appended_at.entry(entry[3].to_string()).or_insert(u64::MAX);
                *first = (*first).min(number(event, "t_ns"));
            }
        }

        let mut applied = BTreeMap::new();
        for event in traces.iter().filter(|event| event["ev"] == "apply") {
            let position = (number(event, "idx"), number(event, "entry_term"));
            applied.entry((position, event["ch"].to_string())).or_insert(&event["req"]);
        }

        let mut entry_ops = EntryOps::default();
        // The log index and message id of each operation's first entry.
        let mut first: HashMap<(&str, u64), (u64, u64)> = HashMap::new();
        for ((position, hash), request) in applied {
            let (client, id) = (text(request, "client"), number(request, "msg_id"));
            let Some((began, operation)) =
                operations.get(client).and_then(|of_client| of_client.range(..=id).next_back())
            else {
                continue;
            };

            let (index, first_id) = *first.entry((client, *began)).or_insert((position.0, id));
            let is_late = operation
                .ended
                .zip(appended_at.get(&hash))
                .is_some_and(|(ended, appended_at)| *appended_at > ended);
            let prefix = match index == position.0 {
                true => "",
                false if is_late => "a late duplicate of ",
                false if first_id != id => "a retry of ",
                false => match is_duplicated(client) {
                    Some(false) => "a retry of ",
                    Some(true) => "a duplicate of ",
                    None => "a second copy of ",
                },
            };

            entry_ops.by_hash.insert(hash, format!("{prefix}{}", operation.name));
        }
        entry_ops
    }

    /// The operation of the entry with this chain hash.
    pub fn by_hash(&self, hash: &Json) -> Option<&str> {
        self.by_hash.get(&hash.to_string()).map(String::as_str)
    }
}

/// The operations of each client, by first message id.
fn operations(history: impl IntoIterator<Item = Op>) -> HashMap<String, BTreeMap<u64, Operation>> {
    let mut operations: HashMap<String, BTreeMap<u64, Operation>> = HashMap::new();
    for op in history {
        let Some(&first) = op.msg_ids.first() else { continue };
        let operation = Operation { name: op.request(), ended: op.completed };
        operations.entry(op.client).or_default().insert(first, operation);
    }
    operations
}

/// Whether a message of this client was duplicated by time `until`; `None` if none of its messages
/// were recorded.
fn is_duplicated(run: &RunDir, client: &str, until: u64) -> Option<bool> {
    let mut fates = BTreeSet::new();
    message_log::each(&run.messages(), |message| {
        if message.src == client && message.time <= until {
            fates.insert(matches!(message.fate, Fate::Duplicated | Fate::Replayed));
        }
    })
    .ok()?;
    (!fates.is_empty()).then(|| fates.contains(&true))
}

pub(crate) fn text<'a>(of: &'a Json, field: &str) -> &'a str {
    of[field].as_str().unwrap_or_default()
}

pub(crate) fn number(of: &Json, field: &str) -> u64 {
    of[field].as_u64().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// Client `c0` writes 7 with request 1, and the write completes at `ended`. Two log entries
    /// carry the message ids in `requests`, and the second entry is appended at time 50.
    fn second_entry(requests: [u64; 2], ended: Option<u64>, duplicated: Option<bool>) -> EntryOps {
        let history = [Op {
            client: "c0".into(),
            f: "write".into(),
            key: json!("k0"),
            argument: json!(7),
            msg_ids: vec![1],
            completed: ended,
            ..Op::default()
        }];
        let apply = |idx: usize| {
            let request = json!({"client": "c0", "msg_id": requests[idx - 3]});
            json!({"ev": "apply", "idx": idx, "entry_term": 2, "ch": format!("hash {idx}"), "req": request})
        };
        let append =
            json!({"ev": "append", "t_ns": 50, "ents": [[4, 2, "cmd", "hash 4"]], "src": "n1"});
        EntryOps::of(history, &[apply(3), append, apply(4)], &|_| duplicated)
    }

    #[test]
    fn a_duplicate_entry_is_labelled_by_its_proven_cause() {
        for (requests, ended, duplicated, expected) in [
            ([1, 2], None, None, "a retry of write k0 7"),
            ([1, 1], Some(60), Some(false), "a retry of write k0 7"),
            ([1, 1], Some(60), Some(true), "a duplicate of write k0 7"),
            ([1, 1], Some(60), None, "a second copy of write k0 7"),
            ([1, 1], Some(40), Some(true), "a late duplicate of write k0 7"),
        ] {
            let entry_ops = second_entry(requests, ended, duplicated);
            assert_eq!(entry_ops.by_hash(&json!("hash 3")), Some("write k0 7"), "{expected}");
            assert_eq!(entry_ops.by_hash(&json!("hash 4")), Some(expected));
        }
    }
}
