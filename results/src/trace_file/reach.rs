//! Detects traces that end before their nodes do, by comparing them with `status`.
//!
//! Sequence numbers show a hole in a trace, but not a missing end. A reply to `status` may precede
//! the event for the same state, and a kill may come in between. One sample beyond a trace
//! therefore proves nothing: the node must stay ahead of it.

use std::collections::{BTreeMap, BTreeSet};

use checker::invariants::Supply;
use protocol::NodeId;
use protocol::trace::{Entry, Head, TraceEvent, TraceKind};

use crate::RunDir;
use crate::manifest::{RunManifest, RunOutcome};
use crate::status_log::{StatusRecord, read_status_log};

/// A node may be ahead of its trace for this long.
const GRACE_NS: u64 = 500_000_000;
/// An incarnation that a fault ended may have been blocked in an fsync. It must have reported this
/// many different states beyond its trace.
const STATES_MIN: usize = 3;

/// How far each trace gets, over all Raft groups.
#[derive(Default)]
pub(super) struct Reach {
    nodes: BTreeMap<NodeId, NodeReach>,
    /// Whether there is a `hard` event, which every change of the term requires.
    traces_terms: bool,
    traces_commits: bool,
    /// The terms of the `leader` events.
    led: BTreeSet<u64>,
}

#[derive(Default)]
struct NodeReach {
    incarnations: BTreeMap<u32, Extent>,
    /// The terms of all its events.
    terms: BTreeSet<u64>,
    last_event_ns: i64,
}

#[derive(Clone, Copy, Default)]
struct Extent {
    term: u64,
    commit: u64,
    /// The highest index in the log.
    last: u64,
}

/// A trace that lacks its end.
pub(super) struct Lag {
    pub node: NodeId,
    pub incarnation: u32,
    pub what: String,
}

impl Reach {
    pub fn push(&mut self, TraceEvent { head, kind }: &TraceEvent) {
        self.traces_terms |= kind.name() == "hard";
        self.traces_commits |= matches!(kind.name(), "append" | "commit");
        self.led.extend((kind.name() == "leader").then_some(head.term));
        let (commit, last) = match kind {
            TraceKind::Start(start) => (start.commit.max(start.snap_idx), start.last),
            TraceKind::Commit(commit) => (commit.idx, 0),
            TraceKind::Snap(snapshot) => (snapshot.idx, 0),
            TraceKind::Append(append) => (0, append.ents.last().map_or(0, |Entry(idx, ..)| *idx)),
            _ => (0, 0),
        };

        let Head { node, inc, term, t_ns, .. } = head;
        let node = self.nodes.entry(node.clone()).or_default();
        node.terms.insert(*term);
        node.last_event_ns = *t_ns;

        let extent = node.incarnations.entry(*inc).or_default();
        extent.term = extent.term.max(*term);
        extent.commit = extent.commit.max(commit);
        extent.last = extent.last.max(last).max(commit);
    }

    /// The time of each node's last event.
    pub fn last_events(&self) -> impl Iterator<Item = (NodeId, i64)> {
        self.nodes.iter().map(|(id, node)| (id.clone(), node.last_event_ns))
    }

    /// The first trace that lacks a state which `status` shows. `raft` is the supply of Raft's
    /// events, unless the traces are of another family.
    pub fn lag(&self, run: &RunDir, manifest: &RunManifest, raft: Option<&Supply>) -> Option<Lag> {
        // The harness reports an interrupted run, and samples that it cannot read.
        let is_completed = manifest.outcome == RunOutcome::Completed;
        let samples = read_status_log(&run.statuses()).ok().filter(|_| is_completed)?;

        // A product's `status` may count something other than the terms of its trace.
        let is_traced = |sample: &StatusRecord| {
            let node = self.nodes.get(&sample.node);
            sample.term > 0 && node.is_some_and(|it| it.terms.contains(&sample.term))
        };
        let shares_terms = !manifest.status_is_a_hint || raft.is_some_and(|it| it.from_states);
        if !shares_terms && !samples.iter().any(is_traced) {
            return None;
        }

        let mut by_incarnation: BTreeMap<_, Vec<&StatusRecord>> = BTreeMap::new();
        let correct = manifest.correct_nodes();
        for sample in samples.iter().filter(|it| correct.contains(&it.node)) {
            by_incarnation.entry((&sample.node, sample.incarnation)).or_default().push(sample);
        }

        // A single node leads without a message.
        let has_elections = manifest.nodes.len() > 1;
        by_incarnation.into_iter().find_map(|((node, incarnation), samples)| {
            let started = manifest.incarnations.get(node).map_or(0, Vec::len);
            let is_last = incarnation as usize + 1 >= started;
            let samples =
                Samples { all: samples, states_min: if is_last { 1 } else { STATES_MIN } };

            // An observer cannot follow a node through its corrupt files.
            let is_obscured = manifest.observed
                && manifest
                    .suppressed_output
                    .iter()
                    .any(|it| (&it.node, it.incarnation) == (node, incarnation))
                && raft.is_none_or(|it| !it.from_states);
            let complete = raft.filter(|it| !it.is_partial() && !is_obscured);

            let extent = self.nodes.get(node).and_then(|it| it.incarnations.get(&incarnation));
            let of_states = complete
                .zip(extent)
                .and_then(|(supply, extent)| self.missing_state(&samples, *extent, supply));
            let reports_leaders =
                raft.is_none_or(|it| it.has("leader")) && has_elections && !is_obscured;
            let what = of_states
                .or_else(|| self.missing_term(&samples, extent).filter(|_| reports_leaders))?;
            Some(Lag { node: node.clone(), incarnation, what })
        })
    }

    /// A complete trace has each term of its node, and each entry that the node commits.
    fn missing_state(
        &self,
        samples: &Samples<'_>,
        extent: Extent,
        supply: &Supply,
    ) -> Option<String> {
        let (has_terms, has_commits, index) = match supply.from_states {
            true => (true, true, extent.commit),
            // The events may omit the commits of followers.
            false => (self.traces_terms, self.traces_commits, extent.last),
        };

        let term = samples.beyond("term", extent.term, |it| it.term).filter(|_| has_terms);
        term.or_else(|| {
            samples.beyond("commit index", index, |it| it.commit).filter(|_| has_commits)
        })
    }

    /// Even a partial trace has each term that its node leads. A deposed leader may report its old
    /// role with its successor's term.
    fn missing_term(&self, samples: &Samples<'_>, extent: Option<&Extent>) -> Option<String> {
        let traced = extent.map_or(0, |it| it.term);
        let leading = samples
            .all
            .iter()
            .copied()
            .filter(|it| it.role == "leader" && !self.led.contains(&it.term));
        Samples { all: leading.collect(), states_min: 1 }.beyond("term", traced, |it| it.term)
    }
}

/// The samples of one incarnation.
struct Samples<'a> {
    all: Vec<&'a StatusRecord>,
    states_min: usize,
}

impl Samples<'_> {
    /// Describes the samples in which a field exceeds `traced`, if they are evidence.
    fn beyond(&self, name: &str, traced: u64, field: fn(&StatusRecord) -> u64) -> Option<String> {
        let ahead = Vec::from_iter(self.all.iter().filter(|it| field(it) > traced));
        let states = BTreeSet::from_iter(ahead.iter().map(|it| field(it)));
        let (first, last) = (ahead.first()?, ahead.last()?);

        let is_evidence =
            last.time.saturating_sub(first.time) >= GRACE_NS && states.len() >= self.states_min;
        is_evidence.then(|| {
            let (shown, seconds) = (field(last), last.time as f64 / 1e9);
            format!(
                "its trace ends at {name} {traced}, but `status` shows {shown} at {seconds:.3} s"
            )
        })
    }
}
