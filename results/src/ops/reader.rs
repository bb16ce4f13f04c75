//! Pairs the invocations of a history with their completions and late replies.
//!
//! It holds only the pending operations, and those whose late reply is still to come. To know the
//! latter, the first timeout makes it scan the file for late replies, without parsing it.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead as _, Read as _};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};

use serde_json::Value as Json;

use super::record::{Kind, Record};
use super::{Effect, Op, Reads, Timeout};
use crate::history::late_process_of;
use crate::time_scan::{self, ALWAYS, time_of};
use crate::{LINE_BYTES_MAX, RunDir, compressed};

/// A reader of an interval looks this far beyond its end for late replies.
const LOOK_AHEAD_NS: u64 = 30_000_000_000;

/// Replaces its argument by the next line. Returns `false` at the end.
type Lines = Box<dyn FnMut(&mut Vec<u8>) -> bool>;

/// An event of a client.
pub(crate) struct Event {
    pub time: u64,
    pub phase: Phase,
    /// The operation as of this event.
    pub op: Op,
    line: Vec<u8>,
}

/// The part that an event has in its operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Invocation,
    Completion,
    /// An `info` completion that a late reply will replace.
    Timeout,
    LateReply,
}

impl Event {
    /// Its line of the history.
    pub fn record(&self) -> Json {
        serde_json::from_slice(&self.line).unwrap_or_default()
    }
}

/// The events in an interval. The history is read from `look_back_ns` earlier, for their
/// invocations. An operation that was invoked before that has no client.
pub(crate) fn events(
    run: &RunDir,
    times: &RangeInclusive<u64>,
    look_back_ns: u64,
) -> impl Iterator<Item = Event> + use<> {
    let start = *times.start();
    let read = start.saturating_sub(look_back_ns)..=*times.end();
    let mut reader = Reader::interval(run, read).with_late_replies();
    std::iter::from_fn(move || {
        let Step { time, phase, op } =
            std::iter::from_fn(|| reader.step()).find(|step| step.time >= start)?;
        let op = match op {
            Paired::Open(process) => reader.open.get(&process)?.clone(),
            Paired::Ended(op) | Paired::Unmatched(op) => op,
        };
        Some(Event { time, phase, op: *op, line: reader.line.clone() })
    })
}

/// The result of reading one event.
struct Step {
    time: u64,
    phase: Phase,
    op: Paired,
}

enum Paired {
    /// The operation of this process awaits another event.
    Open(i64),
    Ended(Box<Op>),
    /// Its invocation was not read.
    Unmatched(Box<Op>),
}

pub(super) struct Reader {
    path: PathBuf,
    times: RangeInclusive<u64>,
    lines: Lines,
    /// The latest line, and its number.
    line: Vec<u8>,
    number: u64,
    reads: Reads,
    /// By process. They are boxed, because the map moves its values.
    open: BTreeMap<i64, Box<Op>>,
    /// The processes that get a late reply; `None` until they are needed.
    late: Option<BTreeSet<i64>>,
}

impl Reader {
    pub fn whole(run: &RunDir) -> Reader {
        Reader::interval(run, ALWAYS)
    }

    /// A reader that ignores late replies.
    pub fn interval(run: &RunDir, times: RangeInclusive<u64>) -> Reader {
        let path = run.history();
        Reader {
            lines: lines(&path, times.clone()),
            path,
            times,
            line: Vec::new(),
            number: 0,
            reads: Reads::of_run(run),
            open: BTreeMap::new(),
            late: Some(BTreeSet::new()),
        }
    }

    pub fn with_late_replies(self) -> Reader {
        Reader { late: None, ..self }
    }

    /// The operations in the order of their completions, followed by the pending ones.
    pub fn ops(mut self) -> impl Iterator<Item = Op> {
        std::iter::from_fn(move || {
            while let Some(step) = self.step() {
                if let Paired::Ended(op) = step.op {
                    return Some(*op);
                }
            }
            self.open.pop_first().map(|(_, op)| *op)
        })
    }

    fn step(&mut self) -> Option<Step> {
        // The record borrows the line while the reader changes.
        let mut line = std::mem::take(&mut self.line);
        let mut step = None;
        while step.is_none() && (self.lines)(&mut line) {
            self.number += 1;
            step = Record::parse(&line).map(|record| self.pair(record));
        }
        self.line = line;
        step
    }

    fn pair(&mut self, record: Record<'_>) -> Step {
        let (time, process, kind) = (record.time, record.process.number, record.kind);
        if kind == Kind::Invoke {
            let mut op = Box::new(record.invocation());
            op.line = self.number;
            op.writes = self.reads.effect(&op.f, &op.argument) != Effect::Read;
            self.open.insert(process, op);
            return Step { time, phase: Phase::Invocation, op: Paired::Open(process) };
        }

        let phase = match kind {
            _ if record.process.is_late => Phase::LateReply,
            Kind::Info if self.gets_late_reply(process) => Phase::Timeout,
            _ => Phase::Completion,
        };
        let Some(mut op) = self.open.remove(&process) else {
            return Step { time, phase, op: Paired::Unmatched(record.without_invocation().into()) };
        };
        op.timeout = op.completed.map(|time| Timeout { time, error: op.error().to_owned() });
        record.complete(&mut op);

        if phase == Phase::Timeout {
            self.open.insert(process, op);
            return Step { time, phase, op: Paired::Open(process) };
        }
        Step { time, phase, op: Paired::Ended(op) }
    }

    fn gets_late_reply(&mut self, process: i64) -> bool {
        let late = self.late.get_or_insert_with(|| {
            let times = *self.times.start()..=self.times.end().saturating_add(LOOK_AHEAD_NS);
            let (mut next, mut line) = (lines(&self.path, times), Vec::new());
            let mut late = BTreeSet::new();
            while next(&mut line) {
                late.extend(late_process_of(&line));
            }
            late
        });
        late.contains(&process)
    }
}

/// The lines of an interval. Verdicts depend on the whole history, so that is read without regard
/// to its times.
fn lines(path: &Path, times: RangeInclusive<u64>) -> Lines {
    if times != ALWAYS {
        let mut lines = time_scan::scan(path, times, |_, line| time_of(line, "time"));
        return Box::new(move |line| lines.next().map(|(_, next)| *line = next).is_some());
    }

    let Ok(mut file) = crate::lines::open(&compressed::find(path)) else {
        return Box::new(|_| false);
    };
    Box::new(move |line| {
        line.clear();
        let read = (&mut file.source).take(LINE_BYTES_MAX as u64).read_until(b'\n', line);
        // The rest of an overlong line must not count as further lines.
        let is_aligned = line.ends_with(b"\n") || file.source.skip_until(b'\n').is_ok();
        is_aligned && read.is_ok_and(|bytes| bytes > 0)
    })
}
