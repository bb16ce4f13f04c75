//! Checks that every committed message reached a consumer.

use std::collections::{BTreeMap, BTreeSet};

use rustc_hash::{FxHashMap, FxHashSet};

use super::client::Client;
use super::logs::Logs;
use super::request::{Request, Send};
use super::{Anomalies, Anomaly};
use crate::value::Value;
use crate::workload_checkers::{HasSettled, NOT_CONVERGED};

/// Each check reports its violations, and returns its first doubt.
pub(super) struct Delivery<'a, 'b> {
    logs: &'b Logs<'a>,
    clients: &'b FxHashMap<i64, Client<'a>>,
    /// The committed messages that no poll returned, and that no finding accounts for yet.
    outstanding: Vec<(&'a Send, &'a Request)>,
}

impl<'a, 'b> Delivery<'a, 'b> {
    pub fn new(logs: &'b Logs<'a>, clients: &'b FxHashMap<i64, Client<'a>>) -> Self {
        let place = |send: &'a Send| Some((&*send.key, logs.offset(send)?));
        let mut outstanding = Vec::from_iter(logs.unseen());

        // A message that a poll skipped is not reported again as lost.
        let mut places =
            BTreeSet::from_iter(outstanding.iter().filter_map(|(send, _)| place(send)));
        for span in clients.values().flat_map(|client| &client.faulty) {
            while let Some(&skipped) = places.range(span.clone()).next() {
                places.remove(&skipped);
            }
        }
        outstanding.retain(|(send, _)| place(send).is_none_or(|it| places.contains(&it)));
        Delivery { logs, clients, outstanding }
    }

    /// Finds messages that no consumer received, although a consumer that tracks its own position
    /// polled beyond them. `timed_out` lists the keys with an indeterminate poll, which may have
    /// consumed the message and committed its offset.
    pub(crate) fn check_lost(
        &mut self,
        timed_out: &FxHashSet<&str>,
        found: &mut Anomalies,
    ) -> Option<String> {
        let logs = self.logs;
        // By key: the polls that reached a new highest offset.
        let mut highest: FxHashMap<&str, Vec<(i64, &Request)>> = FxHashMap::default();
        let mut consumed = FxHashSet::default();
        for poll in
            logs.requests.iter().filter(|req| req.batches.iter().all(|it| it.from.is_none()))
        {
            for (key, offset, _) in poll.polled() {
                let polls = highest.entry(key).or_default();
                if !poll.is_ok() {
                    consumed.extend((!poll.has_failed()).then_some((key, offset)));
                } else if logs.is_defined(key, poll)
                    && polls.last().is_none_or(|(known, _)| *known < offset)
                {
                    polls.push((offset, poll));
                }
            }
        }

        let mut doubt = None;
        for (send, sender) in std::mem::take(&mut self.outstanding) {
            let (key, message) = (&*send.key, &send.message);
            if let Some((offset, polls)) = logs.offset(send).zip(highest.get(key))
                && let Some(&(beyond, poll)) =
                    polls.get(polls.partition_point(|(at, _)| *at <= offset))
            {
                let why = format!(
                    "{message} at offset {offset} was never polled, but offset {beyond} was"
                );
                let anomaly = Anomaly::of("lost-write", key, &why, [sender, poll]);
                if !timed_out.contains(key) && !consumed.contains(&(key, offset)) {
                    found.push(anomaly);
                    continue;
                }
                doubt.get_or_insert(anomaly.why + "; an unsuccessful poll may have consumed it");
            }
            self.outstanding.push((send, sender));
        }
        doubt
    }

    /// Finds messages that a client's final poll should have returned.
    pub(crate) fn check_unseen(
        &self,
        final_polls: &[&'a Request],
        has_settled: HasSettled<'_>,
        found: &mut Anomalies,
    ) -> Option<String> {
        let mut unseen = BTreeMap::new();
        for &(send, sender) in
            self.outstanding.iter().filter(|(it, _)| !self.logs.has_diverged(&it.key))
        {
            unseen.entry(&*send.key).or_insert((&send.message, sender));
        }

        // Only an empty poll proves a loss: a non-empty poll may have hit its size limit before it
        // reached the key.
        let is_empty = |poll: &&&Request| poll.has_recorded_poll && poll.polled().next().is_none();
        let mut doubt = None;
        for &poll in final_polls.iter().filter(is_empty) {
            let anomalies = match poll.batches.first().and_then(|batch| batch.from) {
                Some(from) => Vec::from_iter(self.beyond(poll, from)),
                None => self.assigned(poll, &unseen),
            };
            match anomalies.first() {
                Some(first) if !has_settled(&poll.operation) => {
                    doubt.get_or_insert(format!("{}{NOT_CONVERGED}", first.why));
                }
                _ => found.extend(anomalies),
            }
        }

        // Jepsen's workload ends by polling everything. Some versions of Maelstrom do not record the
        // results of those polls; the conclusion then names the messages as not covered.
        let is_unrecorded = final_polls.iter().any(|poll| poll.has_unrecorded_poll);
        doubt.or_else(|| {
            let (key, (message, _)) = unseen.iter().find(|(key, _)| !key.is_empty() && !is_unrecorded)?;
            Some(format!(
                "{message} of key {key} was never polled, and no final poll reached the end of that log"
            ))
        })
    }

    /// A committed message at or beyond the offset that an empty poll asked for.
    fn beyond(&self, poll: &'a Request, from: i64) -> Option<Anomaly> {
        let logs = self.logs;
        let committed = |((key, at), (message, _)): (&(&'a str, i64), &(&'a Value, _))| {
            Some((*at, *message, logs.sender((key, message)).filter(|send| send.is_ok())?))
        };
        let (at, message, witness) = logs.records.range(("", from)..).find_map(committed)?;
        let why =
            format!("the final poll from offset {from} is empty, but offset {at} has {message}");
        logs.is_defined("", poll).then(|| Anomaly::of("unseen", "", &why, [witness, poll]))
    }

    /// The first unseen message of each log that is assigned to the client of an empty poll.
    fn assigned(
        &self,
        poll: &'a Request,
        unseen: &BTreeMap<&str, (&Value, &'a Request)>,
    ) -> Vec<Anomaly> {
        let client = self.clients.get(&poll.operation.process).filter(|it| !it.is_subscribed());
        let assignment = client.and_then(|it| it.assignment.as_ref());
        let keys = assignment.filter(|(it, _)| it.precedes(poll)).map(|(_, keys)| keys);

        let anomaly = |key: &&str| {
            let (message, sender) = *unseen.get(key)?;
            let why = format!("{message} was never polled, and the final poll is empty");
            Some(Anomaly::of("unseen", key, &why, [sender, poll]))
        };
        BTreeSet::from_iter(keys.into_iter().flatten()).into_iter().filter_map(anomaly).collect()
    }
}
