//! Message streams with retention rules and acknowledging consumers. See
//! `docs/reference/models.md#stream`.
//!
//! Publishes are linearizable, and reads may be arbitrarily stale. Sequence numbers give the order,
//! so there is no search: each rule compares an observation with what is certain at its time. A
//! message counts as lost only if no operation invoked so far can have removed it.

mod call;
mod circumstance;
mod consumers;
mod log;
mod progress;
mod reads;
mod retention;

use std::collections::BTreeMap;

use crate::history::{History, Operation};
use crate::value::Value;
use call::Call;
use circumstance::{Circumstance, Sightings};
use consumers::Consumers;
use log::Log;
use retention::Retention;

/// The value of `--model`, and the name of the check.
pub const NAME: &str = "stream";

/// The names of the model's operations.
pub const OPERATIONS: [&str; 13] = [
    "create",
    "drop",
    "publish",
    "fence",
    "delete",
    "purge",
    "read",
    "scan",
    "subscribe",
    "unsubscribe",
    "fetch",
    "ack",
    "nak",
];

/// An anomaly of one stream.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Violation {
    /// Its stable name, such as `lost-message`.
    pub anomaly: &'static str,
    /// What the history shows about its cause, such as `filter removed`. The name is stable.
    pub circumstance: Option<&'static str>,
    /// The anomaly, as a sentence.
    pub why: String,
    /// The operations that prove it.
    pub operations: Vec<Operation>,
}

/// The result of [`judge`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct Judgement {
    /// For each stream, the first anomaly of each kind.
    pub violations: Vec<Violation>,
    /// The reason why a stream is undecided, if any stream is.
    pub doubt: Option<String>,
    /// The number of streams.
    pub streams: usize,
    /// The number of streams neither dropped nor fully scanned, in which a loss may go undetected.
    pub unscanned: usize,
    /// The number of messages with a known sequence number.
    pub messages: usize,
}

/// Why the check of a stream ends early.
enum Problem {
    Violation(Violation),
    Doubt(String),
}

type Checked = Result<(), Problem>;

/// An anomaly that ends a check.
fn violation(anomaly: &'static str, why: String, calls: &[&Call<'_>]) -> Checked {
    Err(Problem::Violation(Violation::new(anomaly, why, calls)))
}

impl Violation {
    fn new(anomaly: &'static str, why: String, calls: &[&Call<'_>]) -> Violation {
        let mut operations: Vec<Operation> = calls.iter().map(|it| it.operation.clone()).collect();
        operations.sort_by_key(|it| it.invoked);
        operations.dedup();
        Violation { anomaly, circumstance: None, why, operations }
    }
}

/// Collects the anomalies of one stream that do not end its check. Only the first of each kind is
/// kept.
#[derive(Default)]
struct Anomalies(Vec<Violation>);

impl Anomalies {
    fn add(&mut self, anomaly: &'static str, why: String, calls: &[&Call<'_>]) {
        self.add_with(anomaly, why, calls, None);
    }

    /// Each circumstance counts as a kind of its own, so that a known defect hides no other.
    fn add_with(
        &mut self,
        anomaly: &'static str,
        why: String,
        calls: &[&Call<'_>],
        found: Option<Circumstance<'_>>,
    ) {
        let circumstance = found.as_ref().map(|it| it.name);
        if self.0.iter().all(|it| (it.anomaly, it.circumstance) != (anomaly, circumstance)) {
            let why = why + found.as_ref().map_or("", |it| &it.clause);
            let calls = Vec::from_iter(calls.iter().copied().chain(found.and_then(|it| it.call)));
            self.0.push(Violation { circumstance, ..Violation::new(anomaly, why, &calls) });
        }
    }
}

/// Checks a history in which each key is a stream.
///
/// `has_settled` returns whether the system had time to recover before an operation. If the system
/// had no such time, a final operation that makes no progress leaves its stream undecided.
pub fn judge(history: &History, has_settled: &dyn Fn(&Operation) -> bool) -> Judgement {
    let mut streams: BTreeMap<&Option<Value>, Vec<&Operation>> = BTreeMap::new();
    history.operations().iter().for_each(|it| streams.entry(&it.key).or_default().push(it));
    let mut judgement = Judgement { streams: streams.len(), ..Judgement::default() };
    for (key, operations) in streams {
        let named = |why: String| match key {
            Some(key) => format!("stream {key}: {why}"),
            None => format!("the stream: {why}"),
        };
        let mut found = Anomalies::default();
        let results = match call::parse_all(&operations) {
            Ok(calls) => {
                let is_dropped = call::dropping(&operations).is_some();
                judgement.unscanned += usize::from(!is_dropped && !progress::is_scanned(&calls));
                match check_safety(&calls, &mut judgement, &mut found) {
                    doubt @ Err(Problem::Doubt(_)) => vec![doubt],
                    safety => vec![safety, progress::check(&calls, has_settled)],
                }
            }
            Err(why) => vec![Err(Problem::Doubt(why))],
        };
        for problem in results.into_iter().filter_map(Result::err) {
            match problem {
                Problem::Doubt(why) => drop(judgement.doubt.get_or_insert(named(why))),
                Problem::Violation(it) => found.0.push(it),
            }
        }
        let found = found.0.into_iter().map(|it| Violation { why: named(it.why), ..it });
        judgement.violations.extend(found);
    }
    judgement
}

/// An anomaly of the log itself ends the check, because every other rule relies on the log.
fn check_safety(calls: &[Call<'_>], totals: &mut Judgement, found: &mut Anomalies) -> Checked {
    let log = Log::of(calls)?;
    totals.messages += log.messages.len();
    log.check_order()?;
    let consumers = Consumers::of(calls)?;
    let retention = Retention::of(calls, &log, &consumers)?;
    retention.check_publishes(found);
    let sightings = Sightings::of(calls);
    let lost = reads::check(calls, &log, &retention, &sightings, found);
    // A message that the stream lost is already reported, so do not also blame a consumer for
    // skipping it.
    let may_be_gone = |message: &log::Message<'_>, time| {
        retention.may_remove(message, time, None) || lost.contains(&message.sequence)
    };
    consumers.check(calls, &log, &may_be_gone, &sightings, found);
    Ok(())
}
