//! Approximate marks for runs that recorded none.

use std::collections::BTreeMap;
use std::fs::File;
use std::os::unix::fs::FileExt;

use super::{Line, Mark};
use crate::checkpoints::{Checkpoint, name_within};
use crate::fault_group::Group;
use crate::fault_log::FaultEvidence::{Killed, Terminated};
use crate::fault_log::read_fault_log;
use crate::json_log::read_json_log;
use crate::time_scan::time_of;
use crate::{FaultOp, RunDir, RunManifest};

pub(super) fn marks(run: &RunDir, manifest: &RunManifest) -> Vec<Line> {
    let mut marks = log_lengths(run, manifest);
    marks.extend(lifetimes(run, manifest));
    marks.sort_by_key(|(time, ..)| *time);
    marks
}

/// Pairs the kills in the fault log with the killed incarnations. A node is skipped if its numbers
/// of kills and of killed incarnations disagree.
fn lifetimes(run: &RunDir, manifest: &RunManifest) -> Vec<Line> {
    let faults = read_fault_log(&run.faults()).map_or_default(|log| log.records);
    let heals = faults
        .iter()
        .filter(|it| it.op == FaultOp::Heal && Group::of_fault(&it.fault) == Some(Group::Kill));
    let heals: BTreeMap<u64, u64> = heals.map(|event| (event.id, event.time)).collect();
    let mut marks = Vec::new();
    for (node, incarnations) in &manifest.incarnations {
        let caused = faults.iter().filter(|event| {
            matches!(event.observed(), Killed { node: it, .. } | Terminated { terminated: it, .. } if it == *node)
        });
        let kills: BTreeMap<u64, u64> = caused.map(|event| (event.time, event.id)).collect();
        let killed = (0..).zip(incarnations).filter(|(_, it)| it.killed == Some(true));
        // Allows one extra killed incarnation, because the harness usually kills the last one when
        // the run ends.
        if !(kills.len()..=kills.len() + 1).contains(&killed.clone().count()) {
            continue;
        }
        for ((number, _), (time, fault)) in killed.zip(kills) {
            let restart = heals.get(&fault).map_or(time, |heal| time.max(*heal));
            marks.push((time, node.clone(), Mark::Exit(number)));
            marks.push((restart, node.clone(), Mark::Start(number + 1)));
        }
    }
    marks
}

/// Estimates when the logs reached the lengths in each checkpoint: at the time of the first history
/// or status record after that checkpoint.
fn log_lengths(run: &RunDir, manifest: &RunManifest) -> Vec<Line> {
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
