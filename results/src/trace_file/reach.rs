//! Detects traces that end before their nodes do, by comparing them with `status`.
//!
//! Sequence numbers show a hole in a trace, but not a missing end. A reply to `status` may precede
//! the event for the same state, and a kill may come in between. One sample beyond a trace
//! therefore proves nothing: the node must stay ahead of it.
//!
//! `status` does not say which Raft group it describes, so any group's trace may account for a
//! sample. The exception is a group that stays ahead of the samples, and so cannot be their subject.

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

/// The index of a Raft group; `None` for ungrouped traces.
type Group = Option<usize>;

/// How far each trace gets.
#[derive(Default)]
pub(super) struct Reach {
    nodes: BTreeMap<NodeId, NodeReach>,
    /// Whether there is a `hard` event, which every change of the term requires.
    traces_terms: bool,
    traces_commits: bool,
    /// By term, the groups with a `leader` event.
    led: BTreeMap<u64, BTreeSet<Group>>,
}

#[derive(Default)]
struct NodeReach {
    incarnations: BTreeMap<u32, BTreeMap<Group, Progress>>,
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

impl Extent {
    fn union(self, other: Extent) -> Extent {
        Extent {
            term: self.term.max(other.term),
            commit: self.commit.max(other.commit),
            last: self.last.max(other.last),
        }
    }
}

/// The trace of one group in one incarnation.
#[derive(Default)]
struct Progress {
    end: Extent,
    /// Its extent after each interval of [`GRACE_NS`] with an event. Only observers write groups,
    /// and they share the clock of the samples.
    by_interval: BTreeMap<u64, Extent>,
}

impl Progress {
    /// Whether the trace had passed the sample's state before the sample was taken.
    fn is_ahead_of(&self, sample: &StatusRecord, compares_commits: bool) -> bool {
        let Some((_, traced)) = self.by_interval.range(..sample.time / GRACE_NS).next_back() else {
            return false;
        };
        // 0 means unknown, and `status` may count its indexes from 0.
        let has_later_commit = (1..traced.commit.saturating_sub(1)).contains(&sample.commit);
        (1..traced.term).contains(&sample.term) || compares_commits && has_later_commit
    }
}

/// A trace that lacks its end.
pub(super) struct Lag {
    pub node: NodeId,
    pub incarnation: u32,
    pub what: String,
}

impl Reach {
    pub fn push(&mut self, group: Group, TraceEvent { head, kind }: &TraceEvent) {
        self.traces_terms |= kind.name() == "hard";
        self.traces_commits |= matches!(kind.name(), "append" | "commit");
        if kind.name() == "leader" {
            self.led.entry(head.term).or_default().insert(group);
        }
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
        // The groups are read one after another.
        node.last_event_ns = if group.is_some() { node.last_event_ns.max(*t_ns) } else { *t_ns };

        let progress = node.incarnations.entry(*inc).or_default().entry(group).or_default();
        progress.end = progress.end.union(Extent { term: *term, commit, last: last.max(commit) });
        if group.is_some() {
            progress.by_interval.insert(t_ns.unsigned_abs() / GRACE_NS, progress.end);
        }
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

            let groups = self.nodes.get(node).and_then(|it| it.incarnations.get(&incarnation));
            let subjects = groups.map_or_default(|it| samples.subjects(it, shares_terms));
            let extent = subjects.values().copied().reduce(Extent::union);
            let of_states = complete
                .zip(extent)
                .and_then(|(supply, extent)| self.missing_state(&samples, extent, supply));
            let reports_leaders =
                raft.is_none_or(|it| it.has("leader")) && has_elections && !is_obscured;
            let what = of_states
                .or_else(|| self.missing_term(&samples, &subjects).filter(|_| reports_leaders))?;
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
    fn missing_term(
        &self,
        samples: &Samples<'_>,
        subjects: &BTreeMap<Group, Extent>,
    ) -> Option<String> {
        let traced = subjects.values().map(|it| it.term).max().unwrap_or(0);
        let is_led = |term| {
            let mut groups = self.led.get(&term).into_iter().flatten();
            groups.any(|group| group.is_none() || subjects.contains_key(group))
        };
        let leading =
            samples.all.iter().copied().filter(|it| it.role == "leader" && !is_led(it.term));
        Samples { all: leading.collect(), states_min: 1 }.beyond("term", traced, |it| it.term)
    }
}

/// The samples of one incarnation.
struct Samples<'a> {
    all: Vec<&'a StatusRecord>,
    states_min: usize,
}

impl Samples<'_> {
    /// The groups that the samples may describe, and the ends of their traces.
    fn subjects(
        &self,
        groups: &BTreeMap<Group, Progress>,
        compares_commits: bool,
    ) -> BTreeMap<Group, Extent> {
        let mut subjects = BTreeMap::new();
        for (group, progress) in groups {
            if !self.stay_behind(progress, compares_commits) {
                subjects.insert(*group, progress.end);
            }
        }

        // If no active group remains, the samples are merely stale.
        if subjects.values().all(|it| it.term == 0) {
            subjects.extend(groups.iter().map(|(group, progress)| (*group, progress.end)));
        }
        subjects
    }

    /// Whether the samples of the last [`GRACE_NS`] are all behind this trace.
    fn stay_behind(&self, progress: &Progress, compares_commits: bool) -> bool {
        let end = self.all.last().map_or(0, |it| it.time);
        let latest = self.all.iter().rev();
        let mut behind = latest.take_while(|it| progress.is_ahead_of(it, compares_commits));
        behind.any(|it| end.saturating_sub(it.time) >= GRACE_NS)
    }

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
