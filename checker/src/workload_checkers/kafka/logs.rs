//! Reconstructs the logs from sends and polls, and finds anomalies in their contents.

use std::collections::BTreeMap;

use rustc_hash::{FxHashMap, FxHashSet};

use super::request::{Request, Send};
use super::{Anomalies, Anomaly};
use crate::history::Point;
use crate::value::Value;

/// A message, with the key of its log.
type Message<'a> = (&'a str, &'a Value);

pub(super) struct Logs<'a> {
    pub requests: &'a [Request],
    /// The index of the request that sent each message.
    senders: FxHashMap<Message<'a>, usize>,
    /// Messages that successful polls returned.
    polled: FxHashSet<Message<'a>>,
    /// The message at each known key and offset, and the first request that shows it.
    pub records: BTreeMap<(&'a str, i64), (&'a Value, &'a Request)>,
    offsets: FxHashMap<Message<'a>, i64>,
    /// Messages that appear at several offsets.
    duplicates: FxHashSet<Message<'a>>,
    /// By log: the completion of the first request that contradicts one of its records.
    diverged: FxHashMap<&'a str, Option<Point>>,
}

impl<'a> Logs<'a> {
    /// Indexes the messages.
    ///
    /// # Errors
    /// The reason for an unknown result, if the messages are not unique.
    pub fn new(requests: &'a [Request]) -> Result<Logs<'a>, String> {
        let mut senders = FxHashMap::default();
        for (at, request) in requests.iter().enumerate() {
            for Send { key, message, .. } in &request.sends {
                if let Some(other) = senders.insert((&**key, message), at) {
                    let line = requests[other].operation.invoked.line;
                    return Err(format!(
                        "{message} was sent more than once (line {line}): messages must be unique"
                    ));
                }
            }
        }
        let polled = requests.iter().filter(|it| it.is_ok()).flat_map(Request::polled);
        let polled = polled.map(|(key, _, message)| (key, message)).collect();
        Ok(Logs {
            requests,
            senders,
            polled,
            records: BTreeMap::new(),
            offsets: FxHashMap::default(),
            duplicates: FxHashSet::default(),
            diverged: FxHashMap::default(),
        })
    }

    /// The sends of a request, if it certainly committed: it succeeded, or its outcome is unknown
    /// and one of its messages was polled.
    pub fn committed(&self, request: &'a Request) -> &'a [Send] {
        let is_polled = || request.sends.iter().any(|send| self.is_polled(send));
        if request.is_ok() || !request.has_failed() && is_polled() { &request.sends } else { &[] }
    }

    /// The request that sent a message.
    pub fn sender(&self, message: Message<'a>) -> Option<&'a Request> {
        self.senders.get(&message).map(|at| &self.requests[*at])
    }

    fn is_polled(&self, send: &'a Send) -> bool {
        self.polled.contains(&(&*send.key, &send.message))
    }

    /// Committed messages that no successful poll returned.
    pub fn unseen(&self) -> impl Iterator<Item = (&'a Send, &'a Request)> {
        let sends = |request| self.committed(request).iter().map(move |send| (send, request));
        self.requests.iter().flat_map(sends).filter(|(send, _)| !self.is_polled(send))
    }

    /// The offset of a message, as its send or a poll reported it.
    pub fn offset(&self, send: &'a Send) -> Option<i64> {
        self.offsets.get(&(&*send.key, &send.message)).copied()
    }

    pub fn is_duplicate(&self, message: Message<'a>) -> bool {
        self.duplicates.contains(&message)
    }

    pub fn has_diverged(&self, key: &str) -> bool {
        self.diverged.contains_key(key)
    }

    /// Whether a request completed while all requests agreed on the records of a log.
    pub fn is_defined(&self, key: &str, request: &Request) -> bool {
        let completed = request.operation.completed;
        self.diverged.get(key).is_none_or(|since| completed.is_some() && completed < *since)
    }

    /// Places every message at its offset. Polls in aborted transactions count too, because a
    /// consumer must never see a wrong record.
    pub fn place(&mut self, found: &mut Anomalies) {
        for request in self.requests {
            let sent = self.committed(request).iter();
            let sent = sent.filter_map(|send| Some((&*send.key, send.offset?, &send.message)));
            for (key, offset, message) in sent.chain(request.polled()) {
                if self.has_diverged(key) {
                    continue;
                }

                let (other, first) =
                    *self.records.entry((key, offset)).or_insert((message, request));
                if other != message {
                    let why = format!("offset {offset} has two messages, {other} and {message}");
                    found.push(Anomaly::of("inconsistent-offsets", key, &why, [first, request]));
                    found.has_diverged = true;
                    self.diverged.insert(key, request.operation.completed);
                    continue;
                }

                let other = *self.offsets.entry((key, message)).or_insert(offset);
                if other != offset && self.duplicates.insert((key, message)) {
                    let why = format!(
                        "{message} appears twice: at offset {other} and at offset {offset}"
                    );
                    let (_, first) = self.records[&(key, other)];
                    found.push(Anomaly::of("duplicate", key, &why, [first, request]));
                }
            }
        }
    }

    /// Checks that every polled message was committed earlier by another transaction, and that wr
    /// edges form no cycle (G1c).
    pub(crate) fn check_origins(&self, found: &mut Anomalies) {
        let mut read_from = vec![Vec::new(); self.requests.len()];
        for (at, poll) in self.requests.iter().enumerate() {
            for (key, _, message) in poll.polled() {
                let Some(&sender) = self.senders.get(&(key, message)) else {
                    let why = format!("{message} was polled, but was never sent");
                    found.push(Anomaly::of("garbage-read", key, &why, [poll]));
                    continue;
                };
                let send = &self.requests[sender];
                let (name, how) = match () {
                    () if !poll.is_ok() => continue,
                    () if send.has_failed() => ("G1a", "although its send failed"),
                    () if poll.precedes(send) => ("future-read", "before it was sent"),
                    () if sender == at => ("precommitted-read", "before its transaction committed"),
                    () => {
                        read_from[at].push(sender);
                        continue;
                    }
                };
                found.push(Anomaly::of(
                    name,
                    key,
                    &format!("{message} was polled {how}"),
                    [send, poll],
                ));
            }
        }
        let Some(cycle) = cycle(read_from) else { return };
        let why = "each of these transactions polled a message that another of them sent";
        found.push(Anomaly::of("G1c", "", why, cycle.into_iter().map(|at| &self.requests[at])));
    }
}

/// A cycle in a graph of adjacency lists, by a depth-first search that consumes the edges.
fn cycle(mut edges: Vec<Vec<usize>>) -> Option<Vec<usize>> {
    let mut depths = vec![None; edges.len()];
    let mut path = Vec::new();
    for root in 0..edges.len() {
        path.push(root);
        while let Some(&node) = path.last() {
            depths[node] = Some(path.len() - 1);
            match edges[node].pop() {
                Some(next) => match depths[next] {
                    Some(depth) => return Some(path.split_off(depth)),
                    None => path.push(next),
                },
                None => {
                    depths[node] = None;
                    path.pop();
                }
            }
        }
    }
    None
}
