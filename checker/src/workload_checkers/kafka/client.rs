//! Per-client order: sends get increasing offsets, and polls skip no record.

use std::ops::RangeInclusive;

use rustc_hash::{FxHashMap, FxHashSet};

use super::logs::Logs;
use super::request::{Batch, Request};
use super::{Anomalies, Anomaly};

/// The last offset for each key, and the request that reported it.
type Positions<'a> = FxHashMap<&'a str, (i64, &'a Request)>;

#[derive(Default)]
pub(super) struct Client<'a> {
    sent: Positions<'a>,
    polled: Positions<'a>,
    /// The keys and offsets that its faulty polls spanned.
    pub faulty: Vec<RangeInclusive<(&'a str, i64)>>,
    /// The line of an `assign` after which the consumer restarted at the first offset.
    pub rewound: Option<u64>,
    /// The last `assign` or `subscribe`, and its keys.
    pub assignment: Option<(&'a Request, FxHashSet<&'a str>)>,
}

impl<'a> Client<'a> {
    /// Checks the client's next request.
    pub fn observe(&mut self, request: &'a Request, logs: &Logs<'a>, found: &mut Anomalies) {
        if let Some(keys) = &request.assigns {
            let keys: FxHashSet<&str> = keys.iter().map(String::as_str).collect();
            if self.is_subscribed() {
                self.polled.clear();
            }
            // As in Jepsen, forget the send and poll positions of the keys that the new assignment
            // lacks.
            self.sent.retain(|key, _| keys.contains(key));
            self.polled.retain(|key, _| keys.contains(key));
            self.assignment = Some((request, keys));
        }
        self.check_sends(request, logs, found);
        if request.has_unrecorded_poll && !request.is_ok() {
            // The poll may have advanced the consumer before it failed.
            self.polled.clear();
        }
        let mut own = Positions::default();
        for batch in request.batches.iter().filter(|it| logs.is_defined(&it.key, request)) {
            let Some((last, _)) = batch.records.last() else { continue };
            let before = own.get(&*batch.key).or(self.polled.get(&*batch.key)).copied();
            let before = before.filter(|(_, earlier)| self.continues(earlier, batch, logs));
            let Some(anomaly) = check_batch(request, batch, before, logs) else {
                own.insert(&batch.key, (*last, request));
                continue;
            };

            // The consumer's position is unknown after a faulty poll.
            let key = &*batch.key;
            own.remove(key);
            self.polled.remove(key);
            self.faulty.push((key, start(batch, before).min(*last))..=(key, *last));
            found.push(anomaly);
        }
        if request.is_ok() {
            self.polled.extend(own);
        } else if &*request.operation.f != "txn" {
            // The consumer's position is now unknown: only an aborted transaction is known to
            // rewind it.
            self.polled.retain(|key, _| !own.contains_key(key));
        }
    }

    pub(crate) fn is_subscribed(&self) -> bool {
        self.assignment.as_ref().is_some_and(|(request, _)| &*request.operation.f == "subscribe")
    }

    /// Whether a batch has to start where an earlier one ended. A rebalance may move a subscriber
    /// anywhere, and an `assign` may seek to the beginning.
    fn continues(&mut self, earlier: &Request, batch: &'a Batch, logs: &Logs<'a>) -> bool {
        let key = &*batch.key;
        let is_reassigned =
            self.assignment.as_ref().is_some_and(|(assign, _)| earlier.precedes(assign));
        let is_rewound =
            || logs.records.range((key, i64::MIN)..(key, batch.records[0].0)).next().is_none();
        let keeps_position = batch.from.is_none() && !self.is_subscribed();
        if keeps_position && is_reassigned && is_rewound() {
            self.rewound = self.assignment.as_ref().map(|(it, _)| it.operation.invoked.line);
            return false;
        }
        keeps_position
    }

    fn check_sends(&mut self, request: &'a Request, logs: &Logs<'a>, found: &mut Anomalies) {
        for send in logs.committed(request).iter().filter(|it| logs.is_defined(&it.key, request)) {
            let Some(offset) = send.offset.or_else(|| logs.offset(send)) else { continue };
            if let Some((before, earlier)) = self.sent.insert(&send.key, (offset, request))
                && before >= offset
            {
                let why = format!(
                    "a client sent a message to offset {before}, and the next to offset {offset}"
                );
                found.push(Anomaly::of("nonmonotonic-send", &send.key, &why, [earlier, request]));
            }
        }
        if !request.is_ok() && !request.has_failed() {
            // An indeterminate send may take effect after the client's later sends.
            self.sent.clear();
        }
    }
}

/// The offset from which a non-empty batch has to be complete.
fn start(batch: &Batch, before: Option<(i64, &Request)>) -> i64 {
    let (first, _) = batch.records[0];
    batch.from.or(before.map(|(offset, _)| offset.saturating_add(1))).unwrap_or(first)
}

/// Checks that a non-empty batch contains every known record from its start to its last offset.
fn check_batch<'a>(
    poll: &'a Request,
    batch: &'a Batch,
    before: Option<(i64, &'a Request)>,
    logs: &Logs<'a>,
) -> Option<Anomaly> {
    let (key, records) = (&*batch.key, &batch.records);
    let (first, last) = (records[0].0, records[records.len() - 1].0);
    let from = start(batch, before);
    let polls = before.map(|(_, earlier)| earlier).into_iter().chain([poll]);
    if first < from || !records.is_sorted_by(|one, next| one.0 < next.0) {
        let why = format!(
            "a poll from offset {from} returned an earlier offset, or offsets out of order"
        );
        return Some(Anomaly::of("nonmonotonic-poll", key, &why, polls));
    }
    // Both sequences are sorted, and every polled record is in `logs.records`.
    // A duplicate has its own finding, and need not be at both offsets for every consumer.
    let mut given = records.iter().map(|(offset, _)| offset).peekable();
    let mut known = logs.records.range((key, from)..=(key, last));
    let ((_, offset), (message, witness)) = known.find(|((_, at), (message, _))| {
        given.next_if_eq(&at).is_none() && !logs.is_duplicate((key, message))
    })?;
    let why =
        format!("a poll from offset {from} to {last} skipped offset {offset}, which has {message}");
    Some(Anomaly::of("poll-skip", key, &why, polls.chain([*witness])))
}
