//! Approximate marks for runs that recorded none.

use std::collections::BTreeSet;
use std::fs::File;
use std::os::unix::fs::FileExt;

use super::{Line, Mark};
use crate::checkpoints::{Checkpoint, name_within};
use crate::fault_log::read_fault_log;
use crate::json_log::read_json_log;
use crate::window::time_of;
use crate::{FaultOp, Manifest, RunDir};

pub(super) fn marks(run: &RunDir, manifest: &Manifest) -> Vec<Line> {
    let mut marks = log_lengths(run, manifest);
    marks.extend(lifetimes(run, manifest));
    marks.sort_by_key(|(time, ..)| *time);
    marks
}

/// Exits from the fault log and the manifest, for nodes whose restarts they all explain.
fn lifetimes(run: &RunDir, manifest: &Manifest) -> Vec<Line> {
    let faults = read_fault_log(&run.faults()).map(|log| log.records).unwrap_or_default();
    let mut marks = Vec::new();
    for (node, incarnations) in &manifest.incarnations {
        let caused = faults.iter().filter(|event| {
            let names = |key: &&str| event.evidence[*key] == node.as_str();
            event.op == FaultOp::Evidence
                && event.evidence.get("exit").is_some()
                && ["node", "terminated", "refused_by"].iter().any(names)
        });
        let mut exits: BTreeSet<u64> = caused.map(|event| event.time).collect();
        exits.extend(manifest.exits.iter().filter(|it| it.node == *node).map(|it| it.time));
        if exits.len() + 1 == incarnations.len() {
            for (number, time) in (0..).zip(exits) {
                let restart = [Mark::Exit(number), Mark::Start(number + 1)];
                marks.extend(restart.map(|mark| (time, node.clone(), mark)));
            }
        }
    }
    marks
}

/// A checkpoint precedes the next record of the history and of the status log.
fn log_lengths(run: &RunDir, manifest: &Manifest) -> Vec<Line> {
    let Ok(log) = read_json_log::<Checkpoint>(&run.checkpoints(), "a checkpoint") else {
        return Vec::new();
    };
    let mut clocks = [run.history(), run.statuses()]
        .map(|path| (name_within(run, &path), File::open(path).ok(), None));
    let mut marks = Vec::new();
    for Checkpoint { files, .. } in log.records {
        for (name, file, next) in &mut clocks {
            if let (Some(offset), Some(file)) = (files.get(name), file) {
                let mut head = [0; 80];
                *next = file.read_at(&mut head, *offset).ok().and_then(|_| time_of(&head, "time"));
            }
        }
        let next = clocks.iter().filter_map(|(.., next)| *next).min();
        let Some(time) = next.or(manifest.times.end) else { break };
        for node in &manifest.nodes {
            let length = files.get(&name_within(run, &run.node_log(node)));
            marks.extend(length.map(|length| (time, node.clone(), Mark::Log(*length))));
        }
    }
    marks
}
