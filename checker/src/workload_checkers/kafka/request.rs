//! Parses both notations for operations on logs into one representation.
//!
//! whitewater's workload has one `send` or `poll` per operation, with the log as the event's key
//! and an explicit start offset. Jepsen and Maelstrom list micro-operations,
//! `[:send key [offset message]]` and `[:poll {key [[offset message] …]}]`, and the consumer keeps
//! its position.

use crate::history::{Operation, Outcome};
use crate::value::Value;

/// One operation of a client.
pub(super) struct Request {
    pub operation: Operation,
    pub sends: Vec<Send>,
    /// The result of each poll for each key, in order.
    pub batches: Vec<Batch>,
    /// The keys of an `assign` or `subscribe` that did not fail.
    pub assigns: Option<Vec<String>>,
    pub has_recorded_poll: bool,
    /// Whether the request has a poll whose result is not in the history.
    pub has_unrecorded_poll: bool,
}

pub(super) struct Send {
    /// The log's key. Empty in whitewater's notation, where the event's key names the log.
    pub key: String,
    pub offset: Option<i64>,
    pub message: Value,
}

pub(super) struct Batch {
    pub key: String,
    /// The start offset that the client asked for; `None` if it polled from the consumer's
    /// position.
    pub from: Option<i64>,
    pub records: Vec<(i64, Value)>,
}

/// The micro-operations of a value in Jepsen's notation.
fn micro_operations(value: &Value) -> Option<Vec<&[Value]>> {
    let is_known =
        |step: &&[Value]| matches!(step.first().and_then(Value::as_name), Some("send" | "poll"));
    value.as_list()?.iter().map(|step| step.as_list().filter(is_known)).collect()
}

fn records(value: &Value) -> Option<Vec<(i64, Value)>> {
    let record = |record: &Value| match record.as_list()? {
        [offset, message] => Some((offset.as_int()?, message.clone())),
        _ => None,
    };
    match value {
        Value::Null => Some(Vec::new()),
        _ => value.items()?.iter().map(record).collect(),
    }
}

/// Whether a completion has the invoked micro-operations, in order.
fn completes(invoked: &[&[Value]], done: &[&[Value]]) -> bool {
    let is_same = |(invoked, done): (&&[Value], &&[Value])| {
        invoked[0].as_name() == done[0].as_name()
            && match (&invoked[1..], &done[1..]) {
                ([key, message], [done_key, sent]) => {
                    let with_offset = sent.as_list().and_then(|pair| pair.get(1));
                    key.as_label() == done_key.as_label()
                        && (sent == message || with_offset == Some(message))
                }
                _ => true,
            }
    };
    invoked.len() == done.len() && invoked.iter().zip(done).all(is_same)
}

impl Request {
    /// Parses an operation, given the value of its completion; `None` if it is malformed.
    pub fn parse(operation: Operation, result: &Value) -> Option<Request> {
        let (f, input) = (operation.f.clone(), operation.input.clone());
        let mut request = Request {
            operation,
            sends: Vec::new(),
            batches: Vec::new(),
            assigns: None,
            has_recorded_poll: false,
            has_unrecorded_poll: false,
        };

        match (&*f, micro_operations(&input)) {
            ("assign" | "subscribe", _) if !request.has_failed() => {
                let keys = if input == Value::Null { &[] } else { input.items()? };
                request.assigns = Some(keys.iter().map(Value::as_label).collect());
            }
            ("send" | "poll" | "txn", Some(invoked)) => {
                let fallback = || (!request.is_ok()).then(|| invoked.clone());
                let done =
                    micro_operations(result).filter(|it| !it.is_empty() || invoked.is_empty());
                let done = done.or_else(fallback)?;
                if request.is_ok() && !completes(&invoked, &done) {
                    return None;
                }
                for (at, step) in done.into_iter().enumerate() {
                    request.add(step, invoked.get(at).copied())?;
                }
            }
            ("send", None) => {
                let offset = if request.is_ok() { Some(result.as_int()?) } else { None };
                request.sends.push(Send { key: String::new(), offset, message: input });
            }
            ("poll", None) if request.is_ok() => {
                let (from, records) = (Some(input.as_int()?), records(result)?);
                request.batches.push(Batch { key: String::new(), from, records });
                request.has_recorded_poll = true;
            }
            ("txn", None) => return None,
            _ => {}
        }

        Some(request)
    }

    fn add(&mut self, step: &[Value], invoked: Option<&[Value]>) -> Option<()> {
        match (step[0].as_name()?, &step[1..]) {
            ("send", [key, sent]) => {
                // A message may itself be a pair. If an unsuccessful step only repeats its
                // invocation, do not parse it as `[offset message]`.
                let is_bare = invoked == Some(step) && !self.is_ok();
                let (offset, message) = match sent.as_list().filter(|_| !is_bare) {
                    Some([offset @ (Value::Int(_) | Value::Null), message]) => {
                        (offset.as_int(), message)
                    }
                    _ => (None, sent),
                };
                self.sends.push(Send { key: key.as_label(), offset, message: message.clone() });
            }
            ("poll", [] | [Value::Null]) => self.has_unrecorded_poll = true,
            ("poll", [polled]) => {
                self.has_recorded_poll = true;
                for (key, batch) in polled.entries()? {
                    self.batches.push(Batch {
                        key: key.as_label(),
                        from: None,
                        records: records(&batch)?,
                    });
                }
            }
            _ => return None,
        }
        Some(())
    }

    pub fn is_ok(&self) -> bool {
        matches!(self.operation.outcome, Outcome::Ok(_))
    }

    pub fn has_failed(&self) -> bool {
        matches!(self.operation.outcome, Outcome::Failed(_))
    }

    /// Every record that the request polled: key, offset and message.
    pub fn polled(&self) -> impl Iterator<Item = (&str, i64, &Value)> {
        self.batches.iter().flat_map(|batch| {
            batch.records.iter().map(|(offset, message)| (&*batch.key, *offset, message))
        })
    }

    /// Whether this request completed before `other` was invoked.
    pub fn precedes(&self, other: &Request) -> bool {
        self.operation.completed.is_some_and(|end| end < other.operation.invoked)
    }
}
