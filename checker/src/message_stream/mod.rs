//! Message streams with retention rules and acknowledging consumers. See
//! `node/adapters/nats/README.md#the-model`.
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
use call::{Call, Time};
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
pub struct Violation {
    /// Its stable name, such as `lost-message`.
    pub anomaly: &'static str,
    /// What the history shows about its cause, such as `filter removed`. The name is stable.
    pub circumstance: Option<&'static str>,
    /// The anomaly, as a sentence.
    pub why: String,
    /// The operations that prove it.
    pub operations: Vec<Operation>,
    /// The key of its stream.
    pub stream: Option<Value>,
    /// The line of the history that completes the proof.
    pub line: u64,
}

/// The result of [`judge`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Judgement {
    /// For each stream, the first anomaly of each kind. The earliest comes first.
    pub violations: Vec<Violation>,
    /// The reason why a stream is undecided, if any stream is.
    pub doubt: Option<String>,
    /// The first doubt that cannot be the consequence of a violation in the same stream.
    pub unrelated_doubt: Option<String>,
    /// The number of operations after an anomaly that left the order of their stream unknown.
    pub unexamined: usize,
    /// The number of streams.
    pub streams: usize,
    /// The number of streams neither dropped nor fully scanned, in which a loss may go undetected.
    pub unscanned: usize,
    /// The number of messages with a known sequence number.
    pub messages: usize,
}

/// Why the safety check of a stream ends early.
enum Problem {
    /// The reply at this time leaves the order of the messages unknown.
    Divergence(Box<Violation>, Time),
    Doubt(String),
}

type Checked = Result<(), Problem>;

/// An anomaly of the log itself, which the reply to the last of `calls` shows.
fn violation(anomaly: &'static str, why: String, calls: &[&Call<'_>]) -> Checked {
    let time = calls.last().and_then(|it| it.end).unwrap_or(0);
    Err(Problem::Divergence(Box::new(Violation::new(anomaly, why, calls)), time))
}

impl Violation {
    fn new(anomaly: &'static str, why: String, calls: &[&Call<'_>]) -> Violation {
        let mut operations: Vec<Operation> = calls.iter().map(|it| it.operation.clone()).collect();
        operations.sort_by_key(|it| it.invoked);
        operations.dedup();
        let replies =
            calls.iter().filter(|it| it.end.is_some()).filter_map(|it| it.operation.completed);
        let line = replies
            .chain(operations.iter().map(|it| it.invoked))
            .map(|it| it.line)
            .max()
            .unwrap_or(1);
        let stream = operations.first().and_then(|it| it.key.clone());
        Violation { anomaly, circumstance: None, why, operations, stream, line }
    }
}

/// Collects the anomalies of one stream. Only the first of each kind is kept.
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
            // The circumstance may show only much later.
            let Violation { line, why, .. } = Violation::new(anomaly, why, calls);
            let calls = Vec::from_iter(calls.iter().copied().chain(found.and_then(|it| it.call)));
            self.0.push(Violation { circumstance, line, ..Violation::new(anomaly, why, &calls) });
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
        let (doubt, is_unrelated) =
            match check_stream(&operations, has_settled, &mut judgement, &mut found) {
                // An anomaly such as an endless redelivery keeps the final operations from completing.
                Ok(unfinished) => (unfinished.map(named), found.0.is_empty()),
                Err(doubt) => (Some(named(doubt)), true),
            };
        judgement.unrelated_doubt =
            judgement.unrelated_doubt.or(doubt.clone().filter(|_| is_unrelated));
        judgement.doubt = judgement.doubt.or(doubt);

        let found = found.0.into_iter().map(|it| Violation { why: named(it.why), ..it });
        judgement.violations.extend(found);
    }

    judgement.violations.sort_by_key(|it| it.line);
    judgement
}

/// Returns any doubt about the stream's progress, and fails with a doubt about its safety.
fn check_stream(
    operations: &[&Operation],
    has_settled: &dyn Fn(&Operation) -> bool,
    totals: &mut Judgement,
    found: &mut Anomalies,
) -> Result<Option<String>, String> {
    let calls = call::parse_all(operations, Time::MAX)?;
    let is_dropped = call::dropping(operations).is_some();
    totals.unscanned += usize::from(!is_dropped && !progress::is_scanned(&calls));

    // Every rule relies on the log, so after an anomaly of the log they apply only to earlier replies.
    let mut checked = check_safety(&calls, false, totals, found);
    let mut examined = calls.len();
    loop {
        match checked {
            Ok(()) => return Ok(progress::check(&calls, has_settled, found)),
            Err(Problem::Doubt(why)) => return Err(why),
            Err(Problem::Divergence(violation, time)) => {
                found.0.retain(|later| later.anomaly != violation.anomaly);
                found.0.push(*violation);

                let earlier = call::parse_all(operations, time)?;
                totals.unexamined += examined - earlier.len();
                examined = earlier.len();
                checked = check_safety(&earlier, true, totals, found);
            }
        }
    }
}

fn check_safety(
    calls: &[Call<'_>],
    has_strays: bool,
    totals: &mut Judgement,
    found: &mut Anomalies,
) -> Checked {
    let log = Log::of(calls, has_strays)?;
    log.check_order()?;
    totals.messages += log.messages.len();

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
