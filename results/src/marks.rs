//! `marks.jsonl`: when nodes wrote their output, and when each incarnation started and exited.
//! Times are in *run time*: nanoseconds since the run began, by the harness's clock.
//!
//! Timestamps in logs and traces come from the node's clock, which faults skew. The harness
//! therefore records when these files grew. [`RunTimes`] maps their lines to run time, for display
//! only.

mod estimate;

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::time_scan::{self, ALWAYS, time_of};
use crate::{RunDir, RunManifest};

/// The time of log lines that no mark covers. It sorts last.
pub(crate) const UNKNOWN: u64 = u64::MAX;

/// One line of `marks.jsonl`: run time, node and observation.
pub type Line = (u64, NodeId, Mark);

/// An observation of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Mark {
    /// This incarnation starts.
    Start(u32),
    /// This incarnation has exited.
    Exit(u32),
    /// The log has grown to this length.
    Log(u64),
    /// The current trace file grew. The fields are its old length, its new length, and the window
    /// in nanoseconds before the mark within which it grew.
    Trace(u64, u64, u64),
    /// One of the current [`crate::assertions::output_files`], by index, has grown to this length.
    Sdk(usize, u64),
}

#[derive(Debug, Default)]
struct Incarnation {
    start: u64,
    exit: Option<u64>,
    /// Byte ranges of the trace, and bounds on the time at which they were written.
    written: Vec<([u64; 2], [u64; 2])>,
    /// The lengths of each file of SDK output, with their times.
    sdk: BTreeMap<usize, Vec<(u64, u64)>>,
}

impl Incarnation {
    fn time(&self, offset: u64, own: u64) -> u64 {
        let at = self.written.partition_point(|([_, to], _)| *to <= offset);
        let time = match self.written.get(at) {
            Some(&([from, _], [since, until])) if from <= offset => own.clamp(since, until),
            _ => own,
        };
        time.max(self.start).min(self.exit.unwrap_or(u64::MAX))
    }
}

#[derive(Debug, Default)]
struct Node {
    incarnations: BTreeMap<u32, Incarnation>,
    /// Lengths of the log, each with the time by which the log had reached that length.
    log: Vec<(u64, u64)>,
}

/// The marks of a run. Takes at most 32 bytes per mark.
#[derive(Debug, Default)]
pub struct RunTimes {
    nodes: BTreeMap<NodeId, Node>,
    is_estimated: bool,
}

impl RunTimes {
    /// Reads the marks, skipping malformed ones. If the run has no marks, they are estimated from
    /// its other records.
    pub fn read(run: &RunDir) -> RunTimes {
        let manifest = RunManifest::read(&run.manifest()).ok();
        // Trace marks are ignored in an observed run: the harness timestamps observed events
        // itself, and writes them with a delay.
        let is_observed = manifest.as_ref().is_some_and(|it| it.observed);
        let mut this = RunTimes::default();
        time_scan::scan(&run.marks(), ALWAYS, |_, _| Some(0))
            .filter_map(|(_, line)| serde_json::from_slice::<Line>(&line).ok())
            .filter(|(.., mark)| !(is_observed && matches!(mark, Mark::Trace(..))))
            .for_each(|line| this.add(line));
        this.is_estimated = this.nodes.is_empty();
        if let Some(manifest) = manifest.filter(|_| this.is_estimated) {
            estimate::marks(run, &manifest).into_iter().for_each(|line| this.add(line));
        }
        this
    }

    fn add(&mut self, (time, node, mark): Line) {
        let node = self.nodes.entry(node).or_default();
        match (mark, node.incarnations.values_mut().next_back()) {
            (Mark::Start(number), previous) => {
                // Among simultaneous events, an exit sorts last. Move the previous exit to at least
                // 1 ns before this restart, so that the exit sorts before the restart.
                if let Some(exit) = previous.and_then(|it| it.exit.as_mut()) {
                    *exit = time.saturating_sub(1).min(*exit);
                    let late = node.log.iter_mut().rev().take_while(|(_, at)| *at > *exit);
                    late.for_each(|(_, at)| *at = *exit);
                }
                node.incarnations.entry(number).or_default().start = time;
            }
            (Mark::Exit(number), latest) => {
                let start = latest.map_or(0, |it| it.start);
                let unseen = Incarnation { start, ..Incarnation::default() };
                node.incarnations.entry(number).or_insert(unseen).exit.get_or_insert(time);
            }
            (Mark::Log(length), current) => {
                node.log.push((length, current.and_then(|it| it.exit).unwrap_or(time)));
            }
            (Mark::Trace(from, to, within), Some(current)) => {
                current.written.push(([from, to], [time.saturating_sub(within), time]));
            }
            (Mark::Sdk(file, length), Some(current)) => {
                current.sdk.entry(file).or_default().push((length, time))
            }
            (Mark::Trace(..) | Mark::Sdk(..), None) => {}
        }
    }

    /// Whether the run has no marks, so that times are approximate or unknown.
    pub fn is_estimated(&self) -> bool {
        self.is_estimated
    }

    /// Each incarnation of a node with the times of its start and exit.
    pub fn lifetimes(&self, node: &NodeId) -> impl Iterator<Item = (u32, u64, Option<u64>)> {
        let incarnations = self.nodes.get(node).into_iter().flat_map(|it| &it.incarnations);
        incarnations.map(|(number, it)| (*number, it.start, it.exit))
    }

    /// Whether the node had exited before this time, and not restarted.
    pub fn is_down(&self, node: &NodeId, time: u64) -> bool {
        let latest = self.lifetimes(node).take_while(|(_, start, _)| *start <= time).last();
        latest.is_some_and(|(.., exit)| exit.is_some_and(|exit| exit < time))
    }

    /// The node's first exit in an interval.
    pub fn exit_in(&self, node: &NodeId, times: &RangeInclusive<u64>) -> Option<u64> {
        self.lifetimes(node).filter_map(|(.., exit)| exit).find(|exit| times.contains(exit))
    }

    /// Streams the lines of a trace in an interval, with their run times.
    pub fn trace<'a>(
        &'a self,
        run: &RunDir,
        node: &NodeId,
        incarnation: u32,
        times: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (u64, Vec<u8>)> + use<'a> {
        let known = self.nodes.get(node).and_then(|it| it.incarnations.get(&incarnation));
        let is_outside = known.is_some_and(|it| {
            it.start > *times.end() || it.exit.is_some_and(|exit| exit < *times.start())
        });
        let time = move |offset, line: &[u8]| {
            // A clock that was set back may give a negative timestamp, which counts as 0.
            let own = time_of(line, "t_ns").unwrap_or(0);
            Some(known.map_or(own, |it| it.time(offset, own)))
        };
        let path = run.node_trace(node, incarnation);
        (!is_outside).then(|| time_scan::scan(&path, times, time)).into_iter().flatten()
    }

    /// Streams the lines of a node's log in an interval, with their run times.
    pub fn log<'a>(
        &'a self,
        run: &RunDir,
        node: &'a NodeId,
        times: RangeInclusive<u64>,
    ) -> impl Iterator<Item = (u64, Vec<u8>)> + use<'a> {
        time_scan::scan(&run.node_log(node), times, move |offset, _| {
            Some(self.of_log(node, offset).unwrap_or(UNKNOWN))
        })
    }

    /// The run time of the log line at an offset.
    pub fn of_log(&self, node: &NodeId, offset: u64) -> Option<u64> {
        written_at(&self.nodes.get(node)?.log, offset)
    }

    /// The run time of the trace event at an offset, which has this timestamp.
    pub(crate) fn of_trace(&self, node: &NodeId, incarnation: u32, offset: u64, own: u64) -> u64 {
        let marks = self.nodes.get(node).and_then(|it| it.incarnations.get(&incarnation));
        marks.map_or(own, |it| it.time(offset, own))
    }

    /// The run time of the SDK's record at an offset of one of its files.
    pub(crate) fn of_sdk(
        &self,
        node: &NodeId,
        incarnation: u32,
        file: usize,
        offset: u64,
    ) -> Option<u64> {
        written_at(self.nodes.get(node)?.incarnations.get(&incarnation)?.sdk.get(&file)?, offset)
    }
}

/// When a file with these lengths and times had the byte at an offset.
fn written_at(lengths: &[(u64, u64)], offset: u64) -> Option<u64> {
    let (_, time) = lengths.get(lengths.partition_point(|(length, _)| *length <= offset))?;
    Some(*time).filter(|it| *it != UNKNOWN)
}
