//! Determines the prefix of each trace that may be judged.
//!
//! One node's actions show in the traces of others, so a trace that lacks its end can cause a false
//! violation. There are three cases:
//!
//! - The trace is complete. A node that writes its own trace records an event before it sends any
//!   message that depends on it, so its trace is complete no matter how the node was killed.
//! - In lockstep, the harness writes the traces one after another. The traces of an aborted run are
//!   read up to the last checkpoint, which is a consistent cut.
//! - The end is or may be missing, which is reported as a gap.
//!
//! If the run is still in progress, a consistent cut is found by a double collect: files only grow,
//! so if two consecutive scans see the same lengths, all files had those lengths at one instant.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::NodeId;

use crate::checkpoints::Lengths;
use crate::manifest::{RunManifest, RunOutcome};
use crate::run_dir::incarnation_of;
use crate::scenario::Mode;
use crate::{RunDir, compressed};

/// Attempts at the double collect.
const SCANS_MAX: u32 = 200;

/// The limits of all traces of a run.
pub(crate) struct TraceEnds {
    /// Their lengths at the last checkpoint.
    lengths: Lengths,
    /// Everything after the last checkpoint is ignored.
    ends_at_checkpoint: bool,
    /// A snapshot of the lengths, if nodes may still be writing.
    snapshot: Option<BTreeMap<PathBuf, u64>>,
    /// Why the end of any trace may be missing.
    gap_reason: Option<String>,
}

/// The limit of one trace.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TraceEnd {
    /// The number of bytes to read; `None` for all.
    pub bytes: Option<u64>,
    /// Why events after the last byte read may be missing.
    pub gap: Option<String>,
}

impl TraceEnds {
    /// Returns limits under which every trace is read in full.
    pub fn unlimited() -> TraceEnds {
        TraceEnds {
            lengths: Lengths::default(),
            ends_at_checkpoint: false,
            snapshot: None,
            gap_reason: None,
        }
    }

    pub fn of(run: &RunDir, manifest: &RunManifest) -> TraceEnds {
        let mut ends = TraceEnds::recorded(run, manifest);
        // Observers may lag behind, so a checkpoint is not a consistent cut of their traces. These
        // traces are read in full, and their ends are reported as gaps.
        if manifest.observed && std::mem::take(&mut ends.ends_at_checkpoint) {
            ends.gap_reason = Some("its end may be missing: the harness was stopped".to_owned());
        }
        let is_real_time = manifest.scenario.mode != Mode::Lockstep;
        if manifest.outcome == RunOutcome::Running && is_real_time {
            ends.snapshot = snapshot_lengths(run, &manifest.nodes);
            if ends.snapshot.is_none() {
                let why = "its end may be missing: the run is still in progress";
                ends.gap_reason.get_or_insert(why.to_owned());
            }
        }
        ends
    }

    /// The limits that follow from the manifest and the checkpoints.
    fn recorded(run: &RunDir, manifest: &RunManifest) -> TraceEnds {
        let was_stopped =
            matches!(manifest.outcome, RunOutcome::Running | RunOutcome::Failed { .. });
        let is_lockstep = manifest.scenario.mode == Mode::Lockstep;
        let gap_reason =
            |why: &str| TraceEnds { gap_reason: Some(why.to_owned()), ..TraceEnds::unlimited() };
        let lengths = match Lengths::read(run) {
            Ok(Some(lengths)) => lengths,
            Ok(None) if manifest.checkpoints.is_none() => {
                return match was_stopped && is_lockstep {
                    true => gap_reason(
                        "its end may be missing: the harness was stopped while it wrote the \
                         traces, and kept no checkpoints",
                    ),
                    false => TraceEnds::unlimited(),
                };
            }
            Ok(None) => return gap_reason("its end may be missing: there is no checkpoints.jsonl"),
            Err(error) => return gap_reason(&format!("its end may be missing: {error}")),
        };
        if !was_stopped && !lengths.is_last {
            return gap_reason("its end may be missing: checkpoints.jsonl is truncated");
        }
        // In real time a node may keep running after a full disk has made its trace writes fail, so
        // the end of its trace may be missing.
        let why = match &manifest.outcome {
            _ if is_lockstep => None,
            RunOutcome::Failed { .. } => Some("the run failed while the node wrote it"),
            RunOutcome::Running if lengths.was_nearly_full => Some("the disk was nearly full"),
            _ => None,
        };
        TraceEnds {
            lengths,
            ends_at_checkpoint: was_stopped && is_lockstep,
            snapshot: None,
            gap_reason: why.map(|why| format!("its end may be missing: {why}")),
        }
    }

    /// The incarnations that must have a trace, according to the checkpoints.
    pub fn incarnations(&self, run: &RunDir, node: &NodeId) -> Vec<u32> {
        let files = self.lengths.within(run, &run.trace_dir(node));
        let files = files.filter(|(_, bytes)| self.ends_at_checkpoint || *bytes > 0);
        files.filter_map(|(name, _)| incarnation_of(name)).collect()
    }

    /// Whether the incarnation had started before the cut.
    pub fn has_begun(&self, run: &RunDir, node: &NodeId, incarnation: u32) -> bool {
        !self.ends_at_checkpoint
            || self.lengths.of(run, &run.node_trace(node, incarnation)).is_some()
    }

    /// The limit of a trace. `path` is its uncompressed name.
    pub fn end(&self, run: &RunDir, path: &Path) -> TraceEnd {
        let expected = self.lengths.of(run, path);
        let bytes = compressed::length(path).unwrap_or(0);
        let lost = expected.filter(|expected| bytes < *expected);
        let lost = lost.map(|expected| format!("it is truncated ({bytes} of {expected} bytes)"));
        // A trace that was created after the snapshot is read as empty.
        let then = self.snapshot.as_ref().map(|lengths| lengths.get(path).copied().unwrap_or(0));
        TraceEnd {
            bytes: expected.filter(|_| self.ends_at_checkpoint).or(then),
            gap: lost.or_else(|| self.gap_reason.clone()),
        }
    }
}

/// The lengths of all traces at one instant; `None` if they keep changing.
fn snapshot_lengths(run: &RunDir, nodes: &[NodeId]) -> Option<BTreeMap<PathBuf, u64>> {
    let mut before = lengths_now(run, nodes);
    for _ in 0..SCANS_MAX {
        let now = lengths_now(run, nodes);
        if now == before {
            return Some(now);
        }
        before = now;
    }
    None
}

fn lengths_now(run: &RunDir, nodes: &[NodeId]) -> BTreeMap<PathBuf, u64> {
    let files = nodes.iter().filter_map(|node| std::fs::read_dir(run.trace_dir(node)).ok());
    let traces = files.flatten().flatten().filter(|entry| {
        entry.file_name().to_str().is_some_and(|name| incarnation_of(name).is_some())
    });
    traces.filter_map(|trace| Some((trace.path(), trace.metadata().ok()?.len()))).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checkpoints::{CHECKPOINTS_FORMAT, CheckpointWriter, name_within};

    /// A run of one node with three traces of ten bytes each.
    struct Case {
        _temp: tempfile::TempDir,
        run: RunDir,
        manifest: RunManifest,
    }

    fn case(mode: Mode, outcome: RunOutcome, lengths: Option<(&[u64], bool)>) -> Case {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = RunManifest { outcome, ..crate::manifest::tests::sample() };
        manifest.scenario.mode = mode;
        let node = manifest.nodes[0].clone();
        run.create_node_dir(&node).unwrap();
        for incarnation in 0..3 {
            std::fs::write(run.node_trace(&node, incarnation), [b'\n'; 10]).unwrap();
        }
        if let Some((lengths, is_last)) = lengths {
            manifest.checkpoints = Some(CHECKPOINTS_FORMAT);
            let name = |incarnation| name_within(&run, &run.node_trace(&node, incarnation));
            let files = (0..).zip(lengths).map(|(incarnation, bytes)| (name(incarnation), *bytes));
            let mut writer = CheckpointWriter::create(&run.checkpoints()).unwrap();
            writer.write(files, is_last).unwrap();
        }
        Case { _temp: temp, run, manifest }
    }

    /// The limit of each incarnation's trace; `None` if it had not started.
    fn ends(case: &Case) -> Vec<Option<TraceEnd>> {
        let ends = TraceEnds::of(&case.run, &case.manifest);
        let node = &case.manifest.nodes[0];
        let end = |at| ends.end(&case.run, &case.run.node_trace(node, at));
        (0..3).map(|at| ends.has_begun(&case.run, node, at).then(|| end(at))).collect()
    }

    #[test]
    fn an_aborted_lockstep_run_ends_at_its_last_checkpoint() {
        let up_to = |bytes| Some(TraceEnd { bytes: Some(bytes), gap: None });
        for outcome in [RunOutcome::Running, RunOutcome::Failed { reason: String::new() }] {
            let cut = case(Mode::Lockstep, outcome, Some((&[10, 7], false)));
            assert_eq!(ends(&cut), [up_to(10), up_to(7), None]);
        }
        let unlimited = Some(TraceEnd::default());
        let ended = case(Mode::Lockstep, RunOutcome::Interrupted, Some((&[10, 10, 10], true)));
        assert_eq!(ends(&ended), [unlimited.clone(), unlimited.clone(), unlimited.clone()]);
        // Traces that nodes write themselves are not cut at the checkpoint.
        let killed = case(Mode::Tcp, RunOutcome::Running, Some((&[10, 7], false)));
        assert_eq!(ends(&killed), [up_to(10), up_to(10), up_to(10)]);
    }

    #[test]
    fn growing_traces_end_at_a_snapshot() {
        let live = case(Mode::Tcp, RunOutcome::Running, Some((&[10, 10, 10], false)));
        let node = &live.manifest.nodes[0];
        let ends = TraceEnds::of(&live.run, &live.manifest);
        std::fs::write(live.run.node_trace(node, 2), [b'\n'; 15]).unwrap();
        std::fs::write(live.run.node_trace(node, 3), [b'\n'; 5]).unwrap();
        let bytes = |at| ends.end(&live.run, &live.run.node_trace(node, at)).bytes;
        assert_eq!([bytes(0), bytes(2), bytes(3)], [Some(10), Some(10), Some(0)]);
    }

    #[test]
    fn a_possibly_missing_end_is_a_gap() {
        let gap = |case: &Case, at: usize| {
            ends(case)[at].clone().and_then(|end| end.gap).unwrap_or_default()
        };
        for mode in [Mode::Tcp, Mode::Stdio, Mode::Lockstep] {
            let shortened = case(mode, RunOutcome::Completed, Some((&[10, 11, 10], true)));
            assert!(gap(&shortened, 1).contains("truncated (10 of 11 bytes)"), "{mode}");
            assert_eq!(gap(&shortened, 2), "", "{mode}");
            let torn = case(mode, RunOutcome::Completed, Some((&[10, 10, 10], false)));
            assert!(gap(&torn, 0).contains("checkpoints.jsonl is truncated"), "{mode}");
            std::fs::remove_file(shortened.run.checkpoints()).unwrap();
            assert!(gap(&shortened, 0).contains("no checkpoints.jsonl"), "{mode}");
            // Runs that predate checkpoints.
            let old = case(mode, RunOutcome::Running, None);
            assert_eq!(gap(&old, 0).contains("kept no checkpoints"), mode == Mode::Lockstep);
            assert_eq!(gap(&case(mode, RunOutcome::Completed, None), 0), "");
        }
        let reason = "the disk is full".to_owned();
        let failed = case(Mode::Tcp, RunOutcome::Failed { reason }, Some((&[10, 10, 10], true)));
        assert!(gap(&failed, 0).contains("the run failed"));
        for mode in [Mode::Tcp, Mode::Lockstep] {
            let killed = case(mode, RunOutcome::Running, Some((&[10, 10, 10], false)));
            let nearly_full = "{\"v\":1,\"files\":{},\"nearly_full\":true}\n";
            std::fs::write(killed.run.checkpoints(), nearly_full).unwrap();
            let why = ends(&killed)[0].clone().and_then(|end| end.gap);
            assert_eq!(why.is_some_and(|why| why.contains("nearly full")), mode == Mode::Tcp);
        }
    }

    #[test]
    fn a_deleted_trace_is_still_expected() {
        let gone = case(Mode::Stdio, RunOutcome::Running, Some((&[10, 10, 10, 4, 0], false)));
        let ends = TraceEnds::of(&gone.run, &gone.manifest);
        // An empty trace may belong to a process that failed to start.
        assert_eq!(ends.incarnations(&gone.run, &gone.manifest.nodes[0]), [0, 1, 2, 3]);
    }
}
