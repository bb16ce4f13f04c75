//! Checks Kafka-style logs: offsets are consistent, and consumers receive every committed message
//! in order.
//!
//! The anomalies are those of `jepsen.tests.kafka`. Offsets may have gaps. As in Jepsen, the sends
//! of different transactions may interleave, so cycles with ww edges are allowed. O(n log n) in the
//! number of sent and polled records.
//!
//! Once an offset has two messages, the contents of that log are undefined, and later requests are
//! checked only for the origin of its messages.

mod client;
mod commits;
mod delivery;
mod logs;
mod request;

use rustc_hash::{FxHashMap, FxHashSet};

use super::final_reads::{FinalReads, Role};
use super::{Anomalies, Anomaly, Checker, Coverage, HasSettled, ok_value};
use crate::history::Operation;
use crate::value::Value;
use client::Client;
use commits::Commits;
use delivery::Delivery;
use logs::Logs;
use request::Request;

#[derive(Default)]
pub(super) struct Kafka {
    /// In the order of their completions.
    requests: Vec<Request>,
    last_polls: FinalReads,
    commits: Commits,
    /// The line of the first operation that is in neither whitewater's nor Jepsen's notation.
    malformed: Option<u64>,
}

impl Anomaly {
    fn in_log<'a>(
        name: &'static str,
        key: &str,
        why: &str,
        operations: impl IntoIterator<Item = &'a Operation>,
    ) -> Anomaly {
        let mut operations: Vec<Operation> = operations.into_iter().cloned().collect();
        operations.sort_by_key(|operation| operation.invoked);
        operations.dedup_by_key(|operation| operation.invoked);
        let place = if key.is_empty() { String::new() } else { format!(" on key {key}") };
        let key =
            (!key.is_empty()).then(|| key.parse().map_or_else(|_| Value::text(key), Value::Int));
        Anomaly { key, ..Anomaly::new(name, format!("{name}{place}: {why}"), operations) }
    }

    fn of<'a>(
        name: &'static str,
        key: &str,
        why: &str,
        requests: impl IntoIterator<Item = &'a Request>,
    ) -> Anomaly {
        Anomaly::in_log(name, key, why, requests.into_iter().map(|request| &request.operation))
    }
}

impl Kafka {
    /// Takes an operation and the value of its completion.
    fn take(&mut self, operation: Operation, result: &Value) {
        let line = operation.invoked.line;
        let parsed = if matches!(&*operation.f, "commit" | "committed") {
            self.last_polls.observe(&operation, Role::Other);
            self.commits.observe(operation)
        } else {
            Request::parse(operation, result).map(|request| {
                let role = match &*request.operation.f {
                    _ if !request.sends.is_empty() => Some(Role::Update),
                    "poll" | "txn" => Some(Role::Read),
                    _ => None,
                };
                if let Some(role) = role {
                    self.last_polls.observe(&request.operation, role);
                }
                self.requests.push(request);
            })
        };
        self.malformed = self.malformed.or(parsed.is_none().then_some(line));
    }

    fn check<'a>(
        &'a self,
        mut logs: Logs<'a>,
        has_settled: HasSettled<'_>,
        found: &mut Anomalies,
    ) -> Coverage {
        logs.place(found);
        let mut clients: FxHashMap<i64, Client<'_>> = FxHashMap::default();
        let mut timed_out = FxHashSet::default();
        for request in &self.requests {
            let client = clients.entry(request.operation.process).or_default();
            client.observe(request, &logs, found);
            if request.has_unrecorded_poll && !request.is_ok() {
                timed_out.extend(client.assignment.iter().flat_map(|(_, keys)| keys).copied());
            }
        }
        logs.check_origins(found);
        found.extend(self.commits.beyond_commits());

        let last: FxHashSet<_> = self.last_polls.finals().iter().map(|it| it.invoked).collect();
        let is_final = |request: &&Request| last.contains(&request.operation.invoked);
        let final_polls: Vec<&Request> = self.requests.iter().filter(is_final).collect();
        if logs.records.is_empty() && self.requests.iter().any(|it| it.assigns.is_some()) {
            return Err("no message was sent or polled".to_owned());
        }

        let rewound = clients.values().filter_map(|client| client.rewound).min().map(|line| {
            format!(
                "nonmonotonic-poll, unless the assign on line {line} was a seek to the beginning"
            )
        });
        let mut delivery = Delivery::new(&logs, &clients);
        let lost = delivery.check_lost(&timed_out, found);
        let unseen = delivery.check_unseen(&final_polls, has_settled, found);

        // A possible further instance of a listed anomaly is no doubt. A message that may be lost
        // is also unseen.
        let lost = lost.filter(|_| !found.has("lost-write"));
        let undelivered = lost.or(unseen).filter(|_| !found.has("unseen"));
        match undelivered.or(rewound.filter(|_| !found.has("nonmonotonic-poll"))) {
            Some(doubt) => Err(doubt),
            None => Ok(format!("{} messages, and none was skipped", logs.records.len())),
        }
    }
}

impl Checker for Kafka {
    fn observe(&mut self, operation: Operation) {
        let result = ok_value(&operation).cloned().unwrap_or(Value::Null);
        self.take(operation, &result);
    }

    fn observe_unsuccessful(&mut self, operation: Operation, recorded: Value) {
        self.take(operation, &recorded);
    }

    fn not_covered(&self) -> Vec<String> {
        let unseen = Logs::new(&self.requests).map_or(0, |logs| logs.unseen().count());
        let unseen =
            (unseen > 0).then(|| format!("{unseen} messages that no recorded poll returned"));
        let subscribes = self.requests.iter().any(|request| &*request.operation.f == "subscribe");
        let rebalances = "the order between a subscriber's polls, which a rebalance may change";
        unseen.into_iter().chain(subscribes.then(|| rebalances.to_owned())).collect()
    }

    fn finish(self: Box<Self>, has_settled: HasSettled<'_>, found: &mut Anomalies) -> Coverage {
        if let Some(line) = self.malformed {
            return Err(format!(
                "line {line}: a send must return an offset, and a poll [offset, message] pairs"
            ));
        }
        self.check(Logs::new(&self.requests)?, has_settled, found)
    }
}
