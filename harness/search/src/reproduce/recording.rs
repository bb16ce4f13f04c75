//! Extracts the operations, nemesis events, clients and nodes from a history, such as Jepsen's.
//!
//! `reproduce` translates this `Recording` into scenarios. A history can be long, so the number of
//! operations and events that it keeps is bounded.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::ops::Range;
use std::sync::Arc;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::history::{HistoryReader, HistorySource, edn_to_json, for_each_record};
use results::scenario;
use serde_json::Value as Json;

/// The maximum number of operations kept, up to the end of the counterexample.
const OPERATIONS_MAX: usize = 500_000;
/// The maximum number of nemesis events kept.
const NEMESIS_EVENTS_MAX: usize = 100_000;
/// The maximum number of clients. Further processes share them.
const CLIENTS_MAX: i64 = 100;
/// If the mean gap between timestamps is smaller, their unit is not nanoseconds.
const MEAN_GAP_NS_MIN: u64 = 2_000;
/// The assumed seconds between events without usable timestamps.
const UNTIMED_GAP: f64 = 0.05;
/// The part of `jepsen.log` that is searched for the node list.
const LOG_BYTES_MAX: u64 = 1 << 20;

/// Seconds since the first invocation.
pub type Seconds = f64;

pub struct Operation {
    pub invocation: Event,
    pub outcome: EventKind,
    /// Kept only if it is a map, is cited, or belongs to the last reads of a key.
    pub result: Option<Value>,
    pub start: Seconds,
    pub end: Seconds,
    pub client: u32,
    pub node: Option<String>,
    /// The node that replied, if the history says so.
    pub served_by: Option<String>,
    /// Whether the counterexample contains it.
    pub is_cited: bool,
}

impl Operation {
    pub fn is_read(&self) -> bool {
        is_read(&self.invocation)
    }

    /// Whether it belongs to a final phase, which each run performs itself.
    pub fn is_final(&self) -> bool {
        let Event { f, value, .. } = &self.invocation;
        match &**f {
            "read" => value.as_text().is_some_and(|node| !node.is_empty()),
            "scan" | "fetch" | "watch" => {
                ["until", "drain", "settle"].iter().any(|it| value.field(it).is_some())
            }
            f => f == "fence",
        }
    }
}

fn is_read(event: &Event) -> bool {
    let is_step = |step: &Value| step.as_list().and_then(|it| it.first()?.as_name()) == Some("r");
    &*event.f == "txn" && event.value.as_list().is_some_and(|steps| steps.iter().all(is_step))
        || ["read", "get", "r", "range"].iter().any(|it| it.eq_ignore_ascii_case(&event.f))
}

pub fn written(write: &Operation) -> &Value {
    let value = &write.invocation.value;
    value.as_list().filter(|_| &*write.invocation.f == "cas").and_then(<[_]>::last).unwrap_or(value)
}

/// The first time of a line, such as `12:30:05.25`. Loggers differ in the date, but not in that.
pub fn time_of_day(line: &str) -> Option<Seconds> {
    line.match_indices(':').find_map(|(colon, _)| {
        let mut fields = line.get(colon.checked_sub(2)?..)?.splitn(3, ':');
        let mut two_digits = || fields.next().filter(|it| it.len() == 2)?.parse::<u8>().ok();
        let (hours, minutes) = (two_digits()?, two_digits()?);

        let is_part = |it: char| it.is_ascii_digit() || it == '.' || it == ',';
        let seconds = fields.next()?.split(|it| !is_part(it)).next()?.replace(',', ".");
        let seconds: Seconds = seconds.trim_end_matches('.').parse().ok()?;
        Some(f64::from(hours) * 3600.0 + f64::from(minutes) * 60.0 + seconds)
    })
}

pub struct NemesisEvent {
    pub at: Seconds,
    pub f: String,
    pub value: Json,
    /// Whether the nemesis recorded an error, such as an exception.
    pub has_failed: bool,
}

#[derive(Default)]
pub struct Recording {
    /// In order of invocation.
    pub operations: Vec<Operation>,
    pub nemesis: Vec<NemesisEvent>,
    /// The nodes that operations name.
    pub nodes: BTreeSet<String>,
    /// The `:nodes` of `jepsen.log`, in the order in which Jepsen binds clients to them.
    pub logged_nodes: Vec<String>,
    pub is_timed: bool,
    /// The time of the first invocation in `jepsen.log`, since midnight.
    pub time_of_day: Option<Seconds>,
    /// Operations and nemesis events beyond the limits.
    pub omitted: usize,
    /// The time after which nothing can have caused the anomaly.
    pub horizon: Option<Seconds>,
}

/// An event's position among the client events, and its timestamp.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct Stamp {
    position: u64,
    time: Option<u64>,
}

/// An operation whose times are not yet converted to seconds.
struct Call {
    invocation: Event,
    start: Stamp,
    end: Stamp,
    outcome: EventKind,
    is_cited: bool,
}

impl Recording {
    /// Reads a history whose counterexample is on the lines `cited`.
    pub fn read(source: &HistorySource, cited: &BTreeSet<u64>) -> Result<Self, results::Error> {
        let never: Arc<dyn Fn() -> bool + Send + Sync> = Arc::new(|| false);
        let (mut recording, source) = (Recording::default(), &source.with_late_replies()?);
        let mut reader = HistoryReader::open_source(source, &never)?;

        let mut pending: BTreeMap<i64, (Event, Stamp)> = BTreeMap::new();
        let (mut calls, mut results) = (VecDeque::new(), Results::default());
        let (mut first, mut last, mut unseen) = (None, Stamp::default(), cited.clone());
        while let Some(event) = reader.next().transpose()? {
            last = Stamp { position: last.position + 1, time: reader.time_ns().max(last.time) };
            first = first.or(last.time);
            let is_past = unseen.is_empty();
            unseen.remove(&event.line);
            if event.kind == EventKind::Invoke {
                pending.insert(event.process, (event, last));
            } else if let Some((invocation, start)) = pending.remove(&event.process) {
                let is_cited = cited.contains(&event.line);
                let outcome = event.kind;
                results.add(
                    start.position,
                    &invocation,
                    event,
                    is_cited || cited.contains(&invocation.line),
                );
                calls.push_back(Call { invocation, start, end: last, outcome, is_cited });
                if calls.len() > OPERATIONS_MAX {
                    let removed = calls.remove(if is_past { OPERATIONS_MAX } else { 0 });
                    removed.and_then(|call| results.kept.remove(&call.start.position));
                    recording.omitted += 1;
                }
            }
        }

        calls.extend(pending.into_values().map(|(invocation, start)| Call {
            invocation,
            start,
            end: last,
            outcome: EventKind::Info,
            is_cited: false,
        }));
        calls.make_contiguous().sort_by_key(|call| call.start);

        let origin =
            first.filter(|first| last.time.unwrap_or(0) - first >= last.position * MEAN_GAP_NS_MIN);
        recording.is_timed = origin.is_some();
        let seconds = |Stamp { position, time }| match origin {
            Some(origin) => time.unwrap_or(0).saturating_sub(origin) as f64 / 1e9,
            None => position as f64 * UNTIMED_GAP,
        };
        for Call { invocation, start, end, outcome, is_cited } in calls {
            recording.operations.push(Operation {
                is_cited: is_cited || cited.contains(&invocation.line),
                invocation,
                outcome,
                start: seconds(start),
                end: seconds(end),
                result: results.kept.remove(&start.position),
                client: 0,
                node: None,
                served_by: None,
            });
        }

        let log = source.jepsen_log(LOG_BYTES_MAX).unwrap_or_default();
        let log = String::from_utf8_lossy(&log);
        let nodes = test_option(&log, "nodes").and_then(|it| serde_json::from_value(it).ok());
        recording.logged_nodes = nodes.unwrap_or_default();
        let first_call = log.lines().find(|line| line.contains(":invoke"));
        recording.time_of_day = first_call.and_then(time_of_day).filter(|_| recording.is_timed);
        let concurrency = test_option(&log, "concurrency").and_then(|it| it.as_i64());
        assign_clients(&mut recording.operations, concurrency);

        recording.read_records(source, &never, seconds)?;
        if let Some(last) = recording.operations.iter().rfind(|it| it.is_final()).map(|it| it.start)
        {
            recording.end_at(last);
        }
        Ok(recording)
    }

    /// Adds the fields that no checker reads: nodes and nemesis events.
    fn read_records(
        &mut self,
        source: &HistorySource,
        never: &results::ShouldStop,
        seconds: impl Fn(Stamp) -> Seconds,
    ) -> Result<(), results::Error> {
        let place =
            |(at, op): (usize, &Operation)| ((op.invocation.line, op.invocation.process), at);
        let places: HashMap<_, _> = self.operations.iter().enumerate().map(place).collect();
        let (mut now, mut pending) = (Stamp::default(), HashMap::new());

        for_each_record(source, never, &mut |line, record| {
            let text = |names: [&str; 2]| names.into_iter().find_map(|name| record[name].as_str());
            now.time = record["time"].as_u64().or(record["call"].as_u64()).or(now.time);
            if !text(["process", "client"]).is_some_and(|it| it.to_lowercase().contains("nemesis"))
            {
                now.position += 1;
                let Some((process, node)) = record["process"].as_i64().zip(record["node"].as_str())
                else {
                    return;
                };
                self.nodes.insert(node.to_owned());
                if let Some(&at) = places.get(&(line, process)) {
                    self.operations[at].node = Some(node.to_owned());
                    pending.insert(process, at);
                } else if let Some(at) = pending.remove(&process) {
                    self.operations[at].served_by = Some(node.to_owned());
                }
            } else if self.nemesis.len() < NEMESIS_EVENTS_MAX {
                let f = text(["f", "op"]).unwrap_or_default().trim_start_matches(':').to_owned();
                let value = record["value"].clone();
                let has_failed = record["type"] == "fail"
                    || !record["error"].is_null()
                    || !record["exception"].is_null();
                self.nemesis.push(NemesisEvent { at: seconds(now), f, value, has_failed });
            } else {
                self.omitted += 1;
            }
        })
    }

    /// The first invocation and the last completion of the counterexample, or else of the history.
    pub fn window(&self) -> Range<Seconds> {
        let has_cited = self.operations.iter().any(|op| op.is_cited);
        let cited = self.operations.iter().filter(|op| op.is_cited || !has_cited);
        let end = |op: &Operation| if op.outcome == EventKind::Info { op.start } else { op.end };
        let (first, last) =
            (cited.clone().next().map_or(0.0, |op| op.start), cited.map(end).fold(0.0, f64::max));
        self.horizon.map_or(first..last, |horizon| first.min(horizon)..last.min(horizon))
    }

    /// Sets the horizon to the last write or nemesis event before a time.
    pub fn end_at(&mut self, time: Seconds) {
        let writes =
            self.operations.iter().filter(|it| !it.is_read() && !it.is_final()).map(|it| it.start);
        self.horizon = writes
            .chain(self.nemesis.iter().map(|it| it.at))
            .filter(|it| *it <= time)
            .reduce(f64::max);
    }

    /// Whether no value is written to a key twice, so that each read names its write.
    pub fn has_unique_values(&self) -> bool {
        let mut seen = HashSet::new();
        let mut writes = self.operations.iter().filter(|op| !op.is_read());
        writes.all(|op| seen.insert((&op.invocation.key, written(op))))
    }

    pub fn has_keys(&self) -> bool {
        self.operations.iter().any(|op| op.invocation.key.is_some())
    }
}

/// The results that are worth their memory. All reads of a set would take quadratic space.
#[derive(Default)]
struct Results {
    /// By the position of the invocation.
    kept: HashMap<u64, Value>,
    /// By key.
    reads: HashMap<Option<Value>, LatestReads>,
    writes: u64,
}

/// The latest reads of a key without a write between them.
#[derive(Default)]
struct LatestReads {
    writes_before: u64,
    positions: Vec<u64>,
}

impl Results {
    fn add(&mut self, position: u64, invocation: &Event, completion: Event, is_cited: bool) {
        let is_read = is_read(invocation);
        self.writes += u64::from(!is_read);
        let has_result = is_read || matches!(completion.value, Value::Other(_));
        if completion.kind != EventKind::Ok || !has_result {
            return;
        }

        if is_read && !is_cited {
            let reads = self.reads.entry(invocation.key.clone()).or_default();
            if std::mem::replace(&mut reads.writes_before, self.writes) != self.writes {
                reads.positions.drain(..).for_each(|it| drop(self.kept.remove(&it)));
            }
            reads.positions.push(position);
        }
        self.kept.insert(position, completion.value);
    }
}

/// A top-level entry of the test map with which `jepsen.log` begins.
fn test_option(log: &str, name: &str) -> Option<Json> {
    let value = |before: &str| {
        let key = format!("{before}:{name}");
        let mut values = log.match_indices(&key).map(|(at, _)| &log[at + key.len()..]);
        edn_to_json(values.find(|it| it.starts_with(char::is_whitespace))?)
    };
    value("\n ").or_else(|| value("\n{"))
}

/// Maps Jepsen's processes to clients. Jepsen replaces a crashed process `p` by `p + concurrency`,
/// so the client is the process modulo the concurrency. If the concurrency was not logged, it is
/// taken to be the smallest modulus for which a client changes its process only after a crash.
/// Failing that, it is the smallest modulus for which a client's processes do not overlap in time.
fn assign_clients(operations: &mut [Operation], concurrency: Option<i64>) {
    let fits = |clients: i64, needs_crash: bool| {
        let mut latest: HashMap<i64, &Operation> = HashMap::new();
        operations.iter().all(|op| {
            let process = op.invocation.process;
            latest.insert(process.rem_euclid(clients), op).is_none_or(|before| {
                let may_be_replaced = !needs_crash || before.outcome == EventKind::Info;
                let is_replaced = may_be_replaced && before.invocation.process < process;
                (is_replaced || before.invocation.process == process) && before.end <= op.start
            })
        })
    };
    let smallest = |needs_crash| (1..CLIENTS_MAX).find(|it| fits(*it, needs_crash));
    let logged = concurrency.filter(|it| (1..=i64::from(scenario::CLIENTS_MAX)).contains(it));
    let clients = logged.or_else(|| smallest(true)).or_else(|| smallest(false));
    let clients = clients.unwrap_or(CLIENTS_MAX);
    for op in operations {
        op.client = op.invocation.process.rem_euclid(clients) as u32;
    }
}
