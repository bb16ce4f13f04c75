//! Measures what a Raft's heartbeats, writes, elections and catch-up cost, beside the reference Raft.
//!
//! Five times the heartbeats, or a round trip too many, break no rule. The figures are therefore
//! advice, and never change the result.

use std::time::Duration;

use protocol::trace::TraceKind;
use results::scenario::{Mode, TimingKeys};
use results::{PartialSettings, message_log};
use search::run::Backend;
use search::suite::record::{Period, Record};
use search::suite::script::{ALL, Script, only};
use serde::Serialize;
use serde_json::json;

use super::suite::{Attempt, Suite};
use crate::conform::{Row, Status};

/// The id with which `--case` selects the measurement.
pub const ID: &str = "costs";
pub const TITLE: &str = "the costs are measured";

/// The writes that are timed under each delay, and those that a follower misses.
const TIMED_WRITES: usize = 8;
const MISSED_WRITES: usize = 30;
/// The added delay of each link. The longer one is this fraction of the heartbeat interval, which
/// some libraries also take as the timeout of a request.
const SHORT_DELAY: Duration = Duration::from_millis(1);
const LONG_DELAY_DIVISOR: u32 = 4;
/// The seeds over which a figure is averaged, in protocol lockstep.
const SEEDS: u64 = 3;

/// The decisive steps of the script.
const IDLE: u32 = 0;
const NEAR_WRITES: u32 = 1;
const FAR_WRITES: u32 = 2;
const ELECTION: u32 = 3;
const CATCH_UP: u32 = 4;

type Measure = fn(&Suite, &Measured) -> Option<f64>;

struct Measured {
    attempt: Attempt,
    record: Record,
}

const MEASURES: [(&str, &str, Measure); 4] = [
    ("idle-messages", "idle messages per follower and heartbeat interval", idle_messages),
    ("write-round-trips", "round trips between peers for a write", write_round_trips),
    ("election-ms", "ms from the loss of the leader to an election", election_ms),
    ("catch-up-ms", "ms for a follower to catch up on 30 writes", catch_up_ms),
];

#[derive(Debug, Serialize)]
pub struct Cost {
    pub id: &'static str,
    pub title: &'static str,
    /// `None` if the messages or events that would show it are not visible.
    pub system: Option<f64>,
    pub reference: Option<f64>,
}

/// Measures the system, and the reference Raft with the same timeouts. Adds a row if a run of the
/// system has a violation.
pub fn compare(suite: &Suite, rows: &mut Vec<Row>) -> anyhow::Result<Vec<Cost>> {
    let own = runs(suite)?;
    let failures = own.iter().filter_map(|it| it.attempt.failure(ID, TITLE));
    rows.extend(failures.min_by_key(|row| row.status != Status::Fail));

    let timing = suite.terms.timing;
    let reference = PartialSettings {
        mode: Some(Mode::Lockstep),
        seed: suite.base().seed,
        timing: TimingKeys {
            election_timeout_ms_min: Some(timing.election_timeout_ms_min),
            election_timeout_ms_max: Some(timing.election_timeout_ms_max),
            heartbeat_ms: Some(timing.heartbeat_ms),
        },
        ..PartialSettings::default()
    };
    // The reference Raft refuses some timeouts, such as a range of one value.
    let reference = Suite::new(suite.request, reference).ok();
    let theirs = reference.as_ref().and_then(|it| runs(it).ok()).unwrap_or_default();

    let cost = |(id, title, measure): (_, _, Measure)| Cost {
        id,
        title,
        system: mean(own.iter().filter_map(|it| measure(suite, it))),
        reference: mean(theirs.iter().filter_map(|it| measure(suite, it))),
    };
    let costs = MEASURES.map(cost).into();
    own.iter().chain(&theirs).for_each(|it| it.attempt.discard_unless_cited(rows));
    Ok(costs)
}

fn runs(suite: &Suite) -> anyhow::Result<Vec<Measured>> {
    let seeds = if suite.prepared.backend() == Backend::ProtocolLockstep { SEEDS } else { 1 };
    let run = |seed| {
        let mut script = suite.script(0);
        steer(&mut script, long_delay(suite));
        let attempt = suite.run(script.finish(suite.base().clone()), seed)?;
        Ok(Measured { record: suite.record(&attempt.dir)?, attempt })
    };
    (0..seeds).map(run).collect()
}

fn long_delay(suite: &Suite) -> Duration {
    Duration::from_millis(suite.terms.timing.heartbeat_ms) / LONG_DELAY_DIVISOR
}

fn steer(script: &mut Script, long_delay: Duration) {
    script.establish(1);
    script.slowing(SHORT_DELAY, |script| script.hold(only(&ALL), 4.0));

    for delay in [SHORT_DELAY, long_delay] {
        script.slowing(delay, |script| {
            for _ in 0..TIMED_WRITES {
                script.write(1, 1);
                script.hold(only(&ALL), 1.1);
            }
        });
    }

    script.hold_until(only(&[2, 3, 4, 5]), 10.0, json!({ "trace": "leader" }));
    script.mark();

    script.establish(1);
    script.replicate(&[1, 2, 3, 4], MISSED_WRITES);
    script.slowing(SHORT_DELAY, |script| script.hold(only(&ALL), 10.0));
}

fn idle_messages(suite: &Suite, Measured { record, attempt }: &Measured) -> Option<f64> {
    let period = record.period_of_mark(IDLE)?;
    let is_peer = |name: &str| record.nodes.iter().any(|node| node.as_str() == name);

    let mut count = 0.0;
    let counted = message_log::each(&attempt.dir.messages(), |message| {
        if period.contains(&(message.time as i64))
            && is_peer(&message.src)
            && is_peer(&message.dest)
        {
            count += 1.0;
        }
    });

    let intervals = ms(period.end() - period.start()) / suite.terms.timing.heartbeat_ms as f64;
    (counted.is_ok() && count > 0.0).then(|| count / intervals / (ALL.len() - 1) as f64)
}

/// The difference between two delays leaves out the time of syncs, and the clients' own round trip.
fn write_round_trips(suite: &Suite, Measured { record, .. }: &Measured) -> Option<f64> {
    let near = write_ms(record, &record.period_of_mark(NEAR_WRITES)?)?;
    let far = write_ms(record, &record.period_of_mark(FAR_WRITES)?)?;

    let added = long_delay(suite).checked_sub(SHORT_DELAY).filter(|it| !it.is_zero())?;
    Some((far - near) / (2.0 * ms(added.as_nanos() as i64)))
}

/// The mean latency of the writes in a period.
fn write_ms(record: &Record, period: &Period) -> Option<f64> {
    let writes = record.served("write", period).map(|it| it.op.invoked.cast_signed()..it.time);
    mean(writes.filter(|it| period.contains(&it.start)).map(|it| ms(it.end - it.start)))
}

fn election_ms(_: &Suite, Measured { record, .. }: &Measured) -> Option<f64> {
    let lost = *record.period_of_mark(ELECTION)?.start();
    record.leading(1, lost)?;
    let elected = record.leaders().map(|it| it.t_ns).filter(|time| *time > lost).min()?;
    Some(ms(elected - lost))
}

fn catch_up_ms(_: &Suite, Measured { record, .. }: &Measured) -> Option<f64> {
    let resumed = *record.period_of_mark(CATCH_UP)?.start();
    let goal = record.at(1, resumed).commit;
    if record.at(5, resumed).commit >= goal {
        return None;
    }

    let caught_up = record.of(record.id(5)).find(|event| match &event.kind {
        TraceKind::Commit(commit) => commit.idx >= goal,
        TraceKind::Snap(snap) => snap.idx >= goal,
        _ => false,
    });
    Some(ms(caught_up?.head.t_ns - resumed))
}

fn ms(ns: i64) -> f64 {
    ns as f64 / 1e6
}

fn mean(values: impl Iterator<Item = f64>) -> Option<f64> {
    let values = Vec::from_iter(values);
    (!values.is_empty()).then(|| values.iter().sum::<f64>() / values.len() as f64)
}
