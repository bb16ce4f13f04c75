//! Terms never fall along a log, and no entry remains after a snapshot whose last entry conflicts
//! with the node's own.
//!
//! Allowed: after a crash, a log that a snapshot replaces may remain whole until the node discards
//! it. A state line cuts such a log at the snapshot, so its suffix counts only once the node uses it.
//!
//! Cost: O(1) per entry, and constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::{ChainHash, Entry, Start, TraceKind};

use crate::invariants::outcome::finding::Focus;
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::Violations;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::rules::wrong_step::WrongStep;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::entry_table::EntryRef;
use crate::invariants::state::node_log::live_tail;
use crate::invariants::table::{Invariant, Rule};

/// Maximum number of wrong steps that await the proof that a term exists.
const SUSPECTS_MAX: usize = 64;

const KEPT_SUFFIX_ADVICE: &str = "When a node installs a snapshot, it may keep the later entries only if its \
    own entry at the snapshot's last index has the snapshot's term.";

#[derive(Debug, Default)]
pub(crate) struct Suffixes {
    nodes: BTreeMap<NodeIndex, Incarnation>,
    /// The steps that involve an entry of a later term than the node's.
    suspects: BTreeMap<Place, Suspect>,
    violations: Violations,
}

#[derive(Debug)]
struct Suspect {
    step: WrongStep,
    /// The step counts if this term exists. Otherwise an event has the wrong term.
    entry_term: u64,
}

#[derive(Debug, Default)]
struct Incarnation {
    /// The snapshot, if its installation was the last change of the log.
    installed: Option<Snapshot>,
    /// A conflicting suffix that the node started with and may still discard, and its first index.
    recovered: Option<(u64, Suspect)>,
}

/// A snapshot that a node installs or starts with.
#[derive(Clone, Copy, Debug)]
struct Snapshot {
    place: Place,
    /// The node's term.
    term: u64,
    last: u64,
    last_term: u64,
    conflict: Option<Conflict>,
}

/// The part of a node's earlier log that a snapshot contradicts.
#[derive(Clone, Copy, Debug)]
struct Conflict {
    /// The term of its entry at the snapshot's index.
    own_term: u64,
    /// The entry after that one.
    next: EntryRef,
}

impl Snapshot {
    /// Compares a snapshot, given by its last entry, with the log before its event.
    fn new((last, last_term, ch): (u64, u64, ChainHash), traced: Traced<'_>) -> Snapshot {
        let Traced { node, event, cluster } = traced;
        let conflict = || {
            // With several leaders, an index and a term do not identify an entry.
            let log = cluster.log(node).filter(|_| !cluster.has_several_leaders)?;
            let own = cluster.table.get(log.at(last)?)?;
            let next = log.at(last.checked_add(1)?)?;
            // The term 0 is unknown, and one hash with two terms is a tracing fault.
            let differs = last_term != 0 && own.term != last_term && own.ch != ch;
            differs.then_some(Conflict { own_term: own.term, next })
        };
        Snapshot {
            place: traced.place(),
            term: event.head.term,
            last,
            last_term,
            conflict: conflict(),
        }
    }
}

impl Incarnation {
    /// The recovered suffix, if this event builds on it, commits it, or leads with it.
    fn take_used_suffix(&mut self, kind: &TraceKind, term: u64) -> Option<Suspect> {
        let (first, _) = self.recovered.as_ref()?;
        let (is_used, is_discarded) = match kind {
            // Entries of earlier terms may be the unsynced rest of the same suffix.
            TraceKind::Append(append) => (append.ents.last().is_some_and(|it| it.1 == term), false),
            TraceKind::Commit(commit) => (commit.idx >= *first, false),
            TraceKind::Leader(_) => (true, false),
            TraceKind::Trunc(trunc) => (false, trunc.from_idx <= *first),
            TraceKind::Snap(snap) => (false, snap.op == "install"),
            _ => (false, false),
        };
        let (_, suffix) = self.recovered.take_if(|_| is_used || is_discarded)?;
        is_used.then_some(suffix)
    }
}

impl Monitor for Suffixes {
    const INVARIANT: Invariant = Invariant::LogMatching;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let (term, place) = (event.head.term, traced.place());
        if let TraceKind::Start(start) = &event.kind {
            let recovered = self.check_recovered(start, traced);
            self.nodes.insert(node, Incarnation { recovered, installed: None });
            return;
        }

        let own = self.nodes.entry(node).or_default();
        let Some(log) = cluster.log(node) else { return *own = Incarnation::default() };
        let mut wrong = own.take_used_suffix(&event.kind, term);
        match &event.kind {
            TraceKind::Append(append) => {
                // Some nodes still accept entries that their snapshot covers.
                let entries =
                    &append.ents[append.ents.partition_point(|it| it.0 <= log.base().idx)..];
                let previous = entries.first().map_or(0, |it| it.0.saturating_sub(1));
                let before = cluster.term_at(log, previous).unwrap_or(0);

                let installed = own.installed.take().filter(|_| previous == log.base().idx);
                wrong = wrong
                    .or_else(|| kept_suffix(installed?, entries, (place, term), cluster))
                    .or_else(|| falling_term(entries, before, (place, term), cluster));
            }
            TraceKind::Snap(snap) if snap.op == "install" && snap.idx > log.base().idx => {
                own.installed = Some(Snapshot::new((snap.idx, snap.snap_term, snap.ch), traced));
            }
            _ => {}
        }
        if let Some(wrong) = wrong {
            self.suspect(wrong, traced);
        }
    }

    fn finish(&mut self, AllTraces { cluster, gaps, .. }: AllTraces<'_>) -> Judgement {
        let suspects = std::mem::take(&mut self.suspects).into_values();
        for Suspect { step, .. } in suspects.filter(|it| cluster.is_led(it.entry_term)) {
            step.report(&mut self.violations, cluster);
        }

        let mut judgement = Judgement::of_steps(&self.violations, gaps);
        judgement.revise(|it| {
            it.advice = (it.anomaly.rule != Some(Rule::TermFalls)).then_some(KEPT_SUFFIX_ADVICE);
        });
        judgement
    }
}

impl Suffixes {
    /// Checks the log of a `start`. Returns a suffix that is wrong only if the node uses it.
    fn check_recovered(&mut self, start: &Start, traced: Traced<'_>) -> Option<(u64, Suspect)> {
        let (at, cluster) = ((traced.place(), traced.event.head.term), traced.cluster);
        // `snapshot_matching` judges a log that still has its own entry at the snapshot's index.
        let tail = live_tail(start);
        let snapshot = Snapshot::new((start.snap_idx, start.snap_term, ChainHash::UNSAID), traced);
        let mut kept = kept_suffix(snapshot, tail, at, cluster);
        let undecided = kept.take_if(|_| cluster.input.shows_log_after_steps());

        let after_snapshot = &tail[tail.partition_point(|it| it.0 <= start.snap_idx)..];
        if let Some(wrong) = kept.or_else(|| falling_term(after_snapshot, 0, at, cluster)) {
            self.suspect(wrong, traced);
        }
        undecided.map(|it| (start.snap_idx.saturating_add(1), it))
    }

    /// Reports a step. A term that the node has not reached must first prove to exist.
    fn suspect(&mut self, wrong: Suspect, traced: Traced<'_>) {
        if wrong.entry_term <= traced.event.head.term {
            return wrong.step.report(&mut self.violations, traced.cluster);
        }
        self.suspects.insert(traced.place(), wrong);
        if self.suspects.len() > SUSPECTS_MAX {
            self.suspects.pop_last();
        }
    }
}

/// Checks entries that follow one of the term `before`.
fn falling_term(
    entries: &[Entry],
    mut before: u64,
    (place, term): (Place, u64),
    cluster: &Cluster,
) -> Option<Suspect> {
    let &Entry(idx, lower, ..) = entries.iter().find(|it| {
        before = before.max(it.1);
        it.1 < before
    })?;

    let why = format!(
        "{} has an entry of term {lower} at index {idx}, after one of term {before}. Terms never fall along a log, \
         because the entries after a conflict must be discarded. Otherwise the node can apply or replicate an entry \
         in place of a committed one",
        cluster.names.name(place.node())
    );
    let step = (place, term, format!("holds index {idx} of term {lower}"));
    let focus = Focus::idx(idx).and_term(lower);
    let step = WrongStep { rule: Rule::TermFalls, why, step, proof: Vec::new(), focus };
    Some(Suspect { step, entry_term: before })
}

/// Checks the first of the entries that a log holds after a new snapshot.
fn kept_suffix(
    snapshot: Snapshot,
    entries: &[Entry],
    (place, term): (Place, u64),
    cluster: &Cluster,
) -> Option<Suspect> {
    let Snapshot { last, last_term, conflict, .. } = snapshot;
    let &Entry(idx, entry_term, _, ch) =
        entries.first().filter(|it| it.0.checked_sub(1) == Some(last))?;

    // By Log Matching, an entry has one predecessor, so no leader can have sent this one again.
    let is_same = |it: &Conflict| {
        cluster
            .table
            .get(it.next)
            .is_some_and(|it| it.term == entry_term && it.may_be(entry_term, ch))
    };
    let (rule, latest_term, proof) = if entry_term < last_term {
        (
            Rule::KeptOlderSuffix,
            last_term,
            format!("index {idx} is of the earlier term {entry_term}"),
        )
    } else {
        let own_term = conflict.filter(is_same)?.own_term;
        let proof = format!("its own entry at index {last} was of term {own_term}");
        (Rule::KeptSuffix, last_term.max(own_term), proof)
    };

    let covered = format!("a snapshot up to index {last} of term {last_term}");
    let why = format!(
        "{} installed {covered}, and kept entries that conflict with it: {proof}. It must discard them, or it can \
         apply or replicate one in place of a committed entry",
        cluster.names.name(place.node())
    );
    let kept = format!("keeps index {idx} of term {entry_term}");
    let (step, proof) = match snapshot.place == place {
        true => ((place, term, format!("starts with {covered}, and {kept}")), Vec::new()),
        false => (
            (snapshot.place, snapshot.term, format!("installs {covered}")),
            vec![(place, term, kept)],
        ),
    };
    let step = WrongStep { rule, why, step, proof, focus: Focus::idx(idx).and_term(entry_term) };
    Some(Suspect { step, entry_term: latest_term })
}
