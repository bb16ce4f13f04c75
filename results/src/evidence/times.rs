//! Looks up the times of cited operations and trace events in a run's files.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::{BufRead, BufReader};

use checker::invariants::Witness;
use protocol::NodeId;

use super::fields::{EventPlace, Evidence, WrongStep, place};
use crate::RunDir;
use crate::marks::RunTimes;
use crate::time_scan::{ALWAYS, time_of};

impl Evidence {
    /// `run`, restricted to the traces of the Raft group that has the cited events, if there is
    /// such a group.
    pub fn traces_in(&self, run: &RunDir) -> RunDir {
        self.group_index.map_or_else(|| run.clone(), |group| run.of_group(group))
    }

    /// The times of all cited invocations, completions, trace events and records, in nanoseconds of
    /// the run.
    pub fn times(&self, run: &RunDir) -> Vec<u64> {
        self.times_with(run, &line_times(run, &self.lines.iter().flatten().copied().collect()))
    }

    /// The same, given the times of the history's lines.
    pub(crate) fn times_with(&self, run: &RunDir, lines: &BTreeMap<u64, u64>) -> Vec<u64> {
        let cited = BTreeSet::from_iter(self.lines.iter().flatten());
        let mut times = Vec::from_iter(cited.into_iter().filter_map(|it| lines.get(it).copied()));
        times.extend(event_times(&self.traces_in(run), &self.places).into_values());
        times.extend(self.records().iter().filter_map(|record| record.time));
        times.extend(self.failures.first().and_then(|record| record.time));
        times.extend(self.seen_ns);
        times
    }

    /// The latest of [`Evidence::times`], at which the evidence was complete.
    pub fn last_time(&self, run: &RunDir) -> Option<u64> {
        self.times(run).into_iter().max()
    }

    /// Makes the latest of these events the wrong step.
    pub fn blame(&mut self, run: &RunDir, events: &[Witness]) {
        let times = event_times(&self.traces_in(run), &Vec::from_iter(events.iter().map(place)));
        let latest = times.into_iter().max_by_key(|(_, time)| *time);
        self.wrong_step = latest.map(|(place, time_ns)| WrongStep { node: place.node, time_ns });
    }

    /// When the evidence first proved a failure.
    pub fn time(&self, run: &RunDir) -> Option<u64> {
        self.first_record_time().or_else(|| self.last_time(run))
    }

    /// The earliest time in [`Evidence::records`]. Each record is a failure by itself, like each
    /// exit of a crash loop, so the earliest record marks the failure.
    pub fn first_record_time(&self) -> Option<u64> {
        self.records().iter().filter_map(|record| record.time).min()
    }
}

/// The times of these lines of the history.
pub(crate) fn line_times(run: &RunDir, cited: &BTreeSet<u64>) -> BTreeMap<u64, u64> {
    let (Some(last), Ok(file)) = (cited.last(), File::open(run.history())) else {
        return BTreeMap::new();
    };
    let (mut file, mut line, mut times) = (BufReader::new(file), Vec::new(), BTreeMap::new());
    for at in 1..=*last {
        line.clear();
        if !file.read_until(b'\n', &mut line).is_ok_and(|read| read > 0) {
            break;
        }
        if cited.contains(&at) {
            times.extend(time_of(&line, "time").map(|time| (at, time)));
        }
    }
    times
}

/// The times of trace events, in nanoseconds of the run. Events that the traces lack are omitted.
pub fn event_times(run: &RunDir, places: &[EventPlace]) -> BTreeMap<EventPlace, u64> {
    cited_events(run, places).into_iter().map(|(place, (time, _))| (place, time)).collect()
}

/// The same, each with its line of the trace.
pub fn cited_events(run: &RunDir, places: &[EventPlace]) -> BTreeMap<EventPlace, (u64, Vec<u8>)> {
    let mut cited: BTreeMap<(&NodeId, u32), BTreeSet<u64>> = BTreeMap::new();
    for EventPlace { node, incarnation, seq } in places {
        cited.entry((node, *incarnation)).or_default().insert(*seq);
    }
    let mut found = BTreeMap::new();
    let clock = std::cell::LazyCell::new(|| RunTimes::read(run));
    for ((node, incarnation), events) in cited {
        // Events are numbered from 0 without gaps, one per line.
        let numbers = 0..=events.last().copied().unwrap_or(0);
        let lines = numbers.zip(clock.trace(run, node, incarnation, ALWAYS));
        for (seq, timed) in lines.filter(|(seq, _)| events.contains(seq)) {
            found.insert(EventPlace { node: node.clone(), incarnation, seq }, timed);
        }
    }
    found
}
