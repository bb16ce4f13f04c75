//! The records of a run in a time interval, for display.
//!
//! Large files are searched by bisection, which may miss lines if times are not monotonic. No
//! verdict may depend on this module.

use std::ops::RangeInclusive;

use protocol::NodeId;
use serde_json::Value as Json;

use crate::RunDir;
use crate::marks::RunTimes;
use crate::run_dir::traced_incarnations;

pub use crate::time_scan::{ALWAYS, lines};

/// The trace events in an interval, each node's in their original order. Their `t_ns` is run time.
pub fn traces_between(run: &RunDir, times: &RangeInclusive<u64>) -> Vec<Json> {
    traces(run, &RunTimes::read(run), times)
}

pub(crate) fn traces(run: &RunDir, clock: &RunTimes, times: &RangeInclusive<u64>) -> Vec<Json> {
    read_traces(run, clock, times, |node, time, line| {
        let mut event: Json = serde_json::from_slice(line).ok()?;
        event.as_object_mut()?.insert("t_ns".to_owned(), time.into());
        // A twin's trace events carry the id of its original.
        event["node"] = node.as_str().into();
        Some(event)
    })
}

/// Parses the lines of the traces with `event`, which also gets their node and their run time.
pub(crate) fn read_traces<T>(
    run: &RunDir,
    clock: &RunTimes,
    times: &RangeInclusive<u64>,
    event: impl Fn(&NodeId, u64, &[u8]) -> Option<T>,
) -> Vec<T> {
    let mut events = Vec::new();
    for (node, incarnation) in traced(run) {
        let lines = clock.trace(run, &node, incarnation, times.clone());
        events.extend(lines.filter_map(|(time, line)| event(&node, time, &line)));
    }
    events
}

/// The nodes and incarnations that have a trace, in order.
pub(crate) fn traced(run: &RunDir) -> Vec<(NodeId, u32)> {
    let mut traced = Vec::new();
    let Ok(nodes) = std::fs::read_dir(run.nodes_dir()) else { return traced };
    let mut nodes: Vec<_> =
        nodes.flatten().filter_map(|entry| entry.file_name().into_string().ok()).collect();
    nodes.sort();
    for node in nodes {
        let node = node.as_str().into();
        for incarnation in traced_incarnations(&run.trace_dir(&node)).unwrap_or_default() {
            traced.push((node.clone(), incarnation));
        }
    }
    traced
}
