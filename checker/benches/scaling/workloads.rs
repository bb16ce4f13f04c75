//! Histories for the workload checkers and for `stream`.

use checker::history::Event;
use checker::value::Value;
use checker::workload_checkers::{CheckOutcome, CheckerKind as Kind, WorkloadChecker};
use serde_json::json;

use super::clients::{CLIENTS, Call, Turn, append, concurrent, object};
use super::compare;
use crate::build;

fn list(items: &[i64]) -> Value {
    Value::list(items.iter().copied().map(Value::Int))
}

/// A service whose state is the log of the updates that took effect.
struct Service {
    kind: Kind,
    length: usize,
    log: Vec<i64>,
    sum: i64,
    /// The number of entries that were consumed.
    consumed: usize,
}

impl Service {
    fn update(&mut self, turn: Turn) -> Call {
        let (id, offset) = (turn.number as i64, self.log.len() as i64);
        let amount = id % 11 - 5;
        if turn.takes_effect {
            self.log.push(id);
            self.sum += amount;
        }
        let (f, input) = match self.kind {
            Kind::Bank | Kind::Ledger => {
                let from = i64::from(amount < 0);
                ("transfer", object(&json!({"from": from, "to": 1 - from, "amount": amount.abs()})))
            }
            Kind::LongFork => {
                ("txn", Value::list([Value::list(["w".into(), id.into(), 1.into()])]))
            }
            Kind::CausalReverse | Kind::SetFull | Kind::GSet => ("add", id.into()),
            Kind::PnCounter => ("add", amount.into()),
            Kind::TotalQueue => ("enqueue", id.into()),
            Kind::Watch => ("append", id.into()),
            Kind::Echo => ("echo", id.into()),
            Kind::Kafka => return ("send", id.into(), offset.into()),
            Kind::UniqueIds => return ("generate", Value::Null, id.into()),
            // One client holds the lock for a round, in which the others are refused. In the next
            // round, every client sends the release for that acquisition.
            Kind::Lock => match turn.number % (2 * CLIENTS) {
                0 => return ("acquire", Value::Null, id.into()),
                1..CLIENTS => return ("acquire", Value::Null, false.into()),
                since => ("release", (id - since as i64).into()),
            },
        };
        (f, input.clone(), input)
    }

    /// An observation of the state, which is wrong unless `error` is 0.
    fn observe(&mut self, error: i64) -> Call {
        let last = self.log.last().copied().unwrap_or(0);
        let from = self.log.len().saturating_sub(8);
        let entries = |first: usize| {
            let numbered = (first as i64..).zip(&self.log[from..]);
            Value::list(numbered.map(|(number, id)| list(&[number, id + error])))
        };

        match self.kind {
            Kind::Bank | Kind::Ledger => {
                let opening = if self.kind == Kind::Bank { 5 * self.length as i64 } else { 0 };
                let balances = json!({"0": opening - self.sum, "1": opening + self.sum + error});
                ("read", Value::Null, object(&balances))
            }
            Kind::LongFork => {
                let [input, output] = [false, true].map(|has_results| {
                    Value::list((last & !3..=last | 3).map(|key| {
                        let exists = has_results && self.log[from..].contains(&key);
                        let value = if exists { (1 + error).into() } else { Value::Null };
                        Value::list(["r".into(), key.into(), value])
                    }))
                });
                ("txn", input, output)
            }
            Kind::CausalReverse | Kind::SetFull | Kind::GSet => {
                ("read", Value::Null, list(&self.log[if error == 0 { 0 } else { CLIENTS }..]))
            }
            Kind::PnCounter => ("read", Value::Null, (self.sum + error).into()),
            Kind::TotalQueue => {
                // Delivery is at least once, so an indeterminate drain loses nothing.
                let from = std::mem::replace(&mut self.consumed, self.log.len().saturating_sub(8));
                (
                    "drain",
                    Value::Null,
                    Value::list(self.log[from..].iter().map(|id| (id + error).into())),
                )
            }
            Kind::Watch => ("watch", (from as i64).into(), entries(from + 1)),
            Kind::Kafka => ("poll", (from as i64).into(), entries(from)),
            Kind::Echo => ("echo", 0.into(), error.into()),
            Kind::UniqueIds => ("generate", Value::Null, if error == 0 { -1 } else { 0 }.into()),
            Kind::Lock => ("acquire", Value::Null, (self.length as i64 - error).into()),
        }
    }
}

fn workload(kind: Kind, length: usize, is_valid: bool) -> Vec<Event> {
    let mut service = Service { kind, length, log: Vec::new(), sum: 0, consumed: 0 };
    let period = match kind {
        // A fixed number of reads of a growing collection keeps the history's size linear.
        Kind::CausalReverse | Kind::SetFull | Kind::GSet => length / 20,
        Kind::UniqueIds | Kind::Lock => usize::MAX,
        _ => 3,
    };
    let mut events = concurrent(length, |turn, _| match turn.number % period == period / 2 {
        true => service.observe(0),
        false => service.update(turn),
    });
    append(&mut events, [service.observe(if is_valid { 0 } else { length as i64 })]);
    events
}

/// Generates a history of publishes, reads, and one consumer that acknowledges messages. Unless
/// `is_valid` is set, the final scan has a gap.
fn stream(length: usize, is_valid: bool) -> Vec<Event> {
    let (mut log, mut fetched, mut acknowledged) = (Vec::new(), 0, 0);
    let mut events = Vec::new();
    append(&mut events, [("subscribe", object(&json!({"consumer": "c"})), Value::Null)]);

    events.extend(concurrent(length, |turn, random| {
        let (f, input, output) = match random.below(6) {
            0 => {
                let from = log.len().saturating_sub(3);
                ("read", json!({"from": from + 1}), json!({"messages": log[from..]}))
            }
            1 => {
                let from = std::mem::replace(&mut fetched, log.len());
                ("fetch", json!({"consumer": "c"}), json!({"messages": log[from..]}))
            }
            2 => {
                let from = std::mem::replace(&mut acknowledged, fetched);
                let sequences = Vec::from_iter(from + 1..=fetched);
                ("ack", json!({"consumer": "c", "sequences": sequences}), json!({}))
            }
            subject => {
                let (subject, value, sequence) =
                    (format!("s{subject}"), turn.number, log.len() + 1);
                if turn.takes_effect {
                    log.push(json!({"sequence": sequence, "subject": subject, "value": value}));
                }
                (
                    "publish",
                    json!({"subject": subject, "value": value}),
                    json!({"sequence": sequence}),
                )
            }
        };
        (f, object(&input), object(&output))
    }));

    let last = log.len();
    if !is_valid {
        log.drain(last - CLIENTS..last - 1);
    }
    let scanned = object(&json!({"messages": log, "last": last}));
    append(&mut events, [("scan", object(&json!({"node": "n1"})), scanned)]);
    events
}

pub fn run() {
    for kind in Kind::ALL {
        let generate = |length, is_valid| workload(kind, length, is_valid);
        compare(&format!("workload/{kind}"), &generate, &|events, _| {
            let mut checker = WorkloadChecker::new(kind);
            events.iter().for_each(|it| checker.push(it.clone()).expect("the events pair up"));
            match checker.finish() {
                CheckOutcome::Holds(_) => Some(true),
                CheckOutcome::Violated { .. } => Some(false),
                CheckOutcome::Unknown(_) => None,
            }
        });
    }
    compare("workload/stream", &stream, &|events, _| {
        let found = checker::message_stream::judge(&build(events), &|_| true);
        assert_eq!(found.doubt, None);
        Some(found.violations.is_empty())
    });
}
