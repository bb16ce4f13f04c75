//! Up to where each trace of a run counts.
//!
//! What one node did shows in the traces of others, so a trace that lacks its end looks like that
//! of a node that lies. Three things can be said of a trace:
//!
//! - It is as long as its node made it. Nodes that write their own traces put an event there before
//!   any message that depends on it, so this holds whenever and however they were killed.
//! - In lockstep the harness writes the traces, one after the other. Of a run that was cut short they
//!   count up to the last checkpoint, where they belong to one moment.
//! - Its end is missing, or may be: that is a gap.
//!
//! Nodes may still write while a run is judged that has not ended. Traces are then read up to the
//! lengths that they had at one moment: files only grow, so if none has changed between two looks at
//! all of them, these were their lengths all the time in between.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use protocol::NodeId;

use crate::checkpoints::Lengths;
use crate::manifest::{CHECKPOINTS, Manifest, OBSERVED, RunOutcome};
use crate::run_dir::incarnation_of;
use crate::scenario::Mode;
use crate::{RunDir, compressed};

/// Looks at all traces to find a moment at which none grows.
const LOOKS_MAX: u32 = 200;

/// Up to where the traces of a run count.
pub(crate) struct TraceEnds {
    /// Their lengths at the last checkpoint.
    lengths: Lengths,
    /// What follows the last checkpoint does not count.
    is_cut: bool,
    /// The lengths of the traces at one moment, if nodes may still write them.
    growing: Option<BTreeMap<PathBuf, u64>>,
    /// Why the end of any trace may be missing.
    doubt: Option<String>,
}

/// Up to where one trace counts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct TraceEnd {
    /// Only so many bytes of it; `None`: all.
    pub bytes: Option<u64>,
    /// What is missing behind them, in words.
    pub gap: Option<String>,
}

impl TraceEnds {
    /// Every trace counts as it is.
    pub fn whole() -> TraceEnds {
        TraceEnds { lengths: Lengths::default(), is_cut: false, growing: None, doubt: None }
    }

    pub fn of(run: &RunDir, manifest: &Manifest) -> TraceEnds {
        let mut ends = TraceEnds::recorded(run, manifest);
        // Observers may lag behind a checkpoint, so their traces are read as prefixes instead.
        if manifest.has(OBSERVED) && std::mem::take(&mut ends.is_cut) {
            ends.doubt = Some("its end may be missing: the harness was stopped".to_owned());
        }
        let is_real_time = manifest.scenario.mode != Mode::Lockstep;
        if manifest.outcome == RunOutcome::Running && is_real_time {
            ends.growing = lengths_at_one_moment(run, &manifest.nodes);
            if ends.growing.is_none() {
                let why = "its end may be missing: the run still goes on";
                ends.doubt.get_or_insert(why.to_owned());
            }
        }
        ends
    }

    /// What the records of a run say about its traces.
    fn recorded(run: &RunDir, manifest: &Manifest) -> TraceEnds {
        let was_stopped =
            matches!(manifest.outcome, RunOutcome::Running | RunOutcome::Failed { .. });
        let is_lockstep = manifest.scenario.mode == Mode::Lockstep;
        let doubt = |why: &str| TraceEnds { doubt: Some(why.to_owned()), ..TraceEnds::whole() };
        let lengths = match Lengths::read(run) {
            Ok(Some(lengths)) => lengths,
            Ok(None) if !manifest.has(CHECKPOINTS) => {
                return match was_stopped && is_lockstep {
                    true => doubt(
                        "its end may be missing: the harness was stopped while it wrote the \
                         traces, and kept no checkpoints",
                    ),
                    false => TraceEnds::whole(),
                };
            }
            Ok(None) => return doubt("its end may be missing: there is no checkpoints.jsonl"),
            Err(error) => return doubt(&format!("its end may be missing: {error}")),
        };
        if !was_stopped && !lengths.is_last {
            return doubt("its end may be missing: checkpoints.jsonl is truncated");
        }
        // A node whose disk is full may go on without its trace.
        let why = match &manifest.outcome {
            _ if is_lockstep => None,
            RunOutcome::Failed { .. } => Some("the run failed while the node wrote it"),
            RunOutcome::Running if lengths.was_nearly_full => Some("the disk was nearly full"),
            _ => None,
        };
        TraceEnds {
            lengths,
            is_cut: was_stopped && is_lockstep,
            growing: None,
            doubt: why.map(|why| format!("its end may be missing: {why}")),
        }
    }

    /// Incarnations whose traces should be there.
    pub fn incarnations(&self, run: &RunDir, node: &NodeId) -> Vec<u32> {
        let files = self.lengths.within(run, &run.trace_dir(node));
        let files = files.filter(|(_, bytes)| self.is_cut || *bytes > 0);
        files.filter_map(|(name, _)| incarnation_of(name)).collect()
    }

    /// Whether the incarnation had begun when the traces ended.
    pub fn has_begun(&self, run: &RunDir, node: &NodeId, incarnation: u32) -> bool {
        !self.is_cut || self.lengths.of(run, &run.node_trace(node, incarnation)).is_some()
    }

    /// Up to where the trace with this plain path counts.
    pub fn end(&self, run: &RunDir, path: &Path) -> TraceEnd {
        let expected = self.lengths.of(run, path);
        let bytes = compressed::length(path).unwrap_or(0);
        let lost = expected.filter(|expected| bytes < *expected);
        let lost = lost.map(|expected| format!("it is truncated ({bytes} of {expected} bytes)"));
        // A trace that was begun after that moment has no event before it.
        let then = self.growing.as_ref().map(|lengths| lengths.get(path).copied().unwrap_or(0));
        TraceEnd {
            bytes: expected.filter(|_| self.is_cut).or(then),
            gap: lost.or_else(|| self.doubt.clone()),
        }
    }
}

/// The lengths of all traces at one moment; `None` if they never stand still.
fn lengths_at_one_moment(run: &RunDir, nodes: &[NodeId]) -> Option<BTreeMap<PathBuf, u64>> {
    let mut before = lengths_now(run, nodes);
    for _ in 0..LOOKS_MAX {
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

    /// A run of one node whose traces are so long, with these lengths at the last checkpoint.
    struct Case {
        _temp: tempfile::TempDir,
        run: RunDir,
        manifest: Manifest,
    }

    fn case(mode: Mode, outcome: RunOutcome, lengths: Option<(&[u64], bool)>) -> Case {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = Manifest { outcome, ..crate::manifest::tests::sample() };
        manifest.scenario.mode = mode;
        let node = manifest.nodes[0].clone();
        run.create_node_dir(&node).unwrap();
        for incarnation in 0..3 {
            std::fs::write(run.node_trace(&node, incarnation), [b'\n'; 10]).unwrap();
        }
        if let Some((lengths, is_last)) = lengths {
            manifest.set(CHECKPOINTS, CHECKPOINTS_FORMAT);
            let name = |incarnation| name_within(&run, &run.node_trace(&node, incarnation));
            let files = (0..).zip(lengths).map(|(incarnation, bytes)| (name(incarnation), *bytes));
            let mut writer = CheckpointWriter::create(&run.checkpoints()).unwrap();
            writer.write(files, is_last).unwrap();
        }
        Case { _temp: temp, run, manifest }
    }

    /// Up to where the trace of each incarnation counts; `None`: it had not begun.
    fn ends(case: &Case) -> Vec<Option<TraceEnd>> {
        let ends = TraceEnds::of(&case.run, &case.manifest);
        let node = &case.manifest.nodes[0];
        let end = |at| ends.end(&case.run, &case.run.node_trace(node, at));
        (0..3).map(|at| ends.has_begun(&case.run, node, at).then(|| end(at))).collect()
    }

    #[test]
    fn in_lockstep_a_run_that_was_cut_short_ends_at_its_last_checkpoint() {
        let up_to = |bytes| Some(TraceEnd { bytes: Some(bytes), gap: None });
        for outcome in [RunOutcome::Running, RunOutcome::Failed { reason: String::new() }] {
            let cut = case(Mode::Lockstep, outcome, Some((&[10, 7], false)));
            assert_eq!(ends(&cut), [up_to(10), up_to(7), None]);
        }
        let whole = Some(TraceEnd::default());
        let ended = case(Mode::Lockstep, RunOutcome::Interrupted, Some((&[10, 10, 10], true)));
        assert_eq!(ends(&ended), [whole.clone(), whole.clone(), whole.clone()]);
        // Nodes that write their traces themselves leave them as they should be.
        let killed = case(Mode::Tcp, RunOutcome::Running, Some((&[10, 7], false)));
        assert_eq!(ends(&killed), [up_to(10), up_to(10), up_to(10)]);
    }

    #[test]
    fn traces_that_still_grow_end_at_one_moment() {
        let live = case(Mode::Tcp, RunOutcome::Running, Some((&[10, 10, 10], false)));
        let node = &live.manifest.nodes[0];
        let ends = TraceEnds::of(&live.run, &live.manifest);
        std::fs::write(live.run.node_trace(node, 2), [b'\n'; 15]).unwrap();
        std::fs::write(live.run.node_trace(node, 3), [b'\n'; 5]).unwrap();
        let bytes = |at| ends.end(&live.run, &live.run.node_trace(node, at)).bytes;
        assert_eq!([bytes(0), bytes(2), bytes(3)], [Some(10), Some(10), Some(0)]);
    }

    #[test]
    fn what_may_be_missing_is_a_gap() {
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
            // Runs from before there were checkpoints.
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
    fn a_trace_that_is_gone_is_missed() {
        let gone = case(Mode::Stdio, RunOutcome::Running, Some((&[10, 10, 10, 4, 0], false)));
        let ends = TraceEnds::of(&gone.run, &gone.manifest);
        // One that never had a byte may belong to a process that could not be started.
        assert_eq!(ends.incarnations(&gone.run, &gone.manifest.nodes[0]), [0, 1, 2, 3]);
    }
}
