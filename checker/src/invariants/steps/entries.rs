//! The guards and effects of `HandleAppendEntriesRequest`, and of the installation of a snapshot.
//!
//! 1. Terms never fall along a log, and no entry remains after a snapshot whose last entry conflicts
//!    with the node's own (Figure 13 of the Raft paper, steps 6 and 7).
//! 2. A request has no entry of a later term than its own. Without `request_term`, the breach shows
//!    only if the leader of the follower's term makes it commit before it enters the entry's term.
//! 3. A follower removes an entry only at a conflict, and so never one of its current term.
//! 4. A follower takes no entries from a request of an earlier term than that of its last vote. This
//!    rule needs `request_term`.
//!
//! Allowed: a follower may truncate and store entries before their term, and may remove entries and
//! append them again in one step. A former leader may remove entries of its own term. After a crash,
//! a log that a snapshot replaces may remain whole until the node discards it. A state line cuts
//! such a log at the snapshot, so its suffix counts only once the node uses it. State lines do not
//! show the term of a request, and `durable_before_sent` judges their truncations, so only rule 1
//! applies to them.
//!
//! Cost: O(1) per entry, and constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::{ChainHash, Entry, Start, TraceKind};

use super::{Found, WrongStep};
use crate::invariants::anomaly;
use crate::invariants::cluster::Cluster;
use crate::invariants::entry_table::EntryRef;
use crate::invariants::finding::{Focus, Invariant};
use crate::invariants::node_log::{NodeLog, live_tail};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rule::Traced;

/// Maximum number of wrong steps that await the proof that a term exists.
const PENDING_MAX: usize = 64;

#[derive(Debug, Default)]
pub(super) struct Entries {
    nodes: BTreeMap<NodeIndex, Incarnation>,
    pending: BTreeMap<Place, Pending>,
}

/// A step that involves an entry of a later term than the node's.
#[derive(Debug)]
struct Pending {
    step: WrongStep,
    /// The step counts if some node led this term. Otherwise the event has the wrong term.
    entry_term: u64,
    /// The request's presumed term, and its sender, which must have led that term.
    request: Option<(u64, NodeIndex)>,
}

#[derive(Debug, Default)]
struct Incarnation {
    /// The snapshot, if its installation was the last change of the log.
    installed: Option<Snapshot>,
    /// A conflicting suffix in the first state line, and its first index, while the node may still
    /// discard it.
    recovered: Option<(u64, Pending)>,
    /// The last `append`, if its last entry is of a later term than the node's.
    ahead: Option<Step>,
    /// A `trunc` that removed a durable entry of the node's term, while its step may go on.
    removed: Option<Step>,
    /// Whether the last `append` since then ended in that term, so that nothing can have conflicted.
    is_refilled: bool,
    /// The last term that the node led.
    led: Option<u64>,
    /// The last granted vote, and its term.
    voted: Option<(Place, u64)>,
}

/// An event, the node's term, and the entry that it concerns.
#[derive(Clone, Copy, Debug)]
struct Step {
    place: Place,
    term: u64,
    idx: u64,
    entry_term: u64,
}

/// A snapshot that a node installs or starts with.
#[derive(Clone, Copy, Debug)]
struct Snapshot {
    /// The event, and the snapshot's last entry.
    step: Step,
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
    /// Compares a snapshot, whose last entry has the hash `ch`, with the log before its event.
    fn new(step: Step, ch: ChainHash, cluster: &Cluster) -> Snapshot {
        let conflict = || {
            // With several leaders, an index and a term do not identify an entry.
            let log = cluster.log(step.place.node()).filter(|_| !cluster.has_several_leaders)?;
            let own = cluster.table.get(log.at(step.idx)?)?;
            let next = log.at(step.idx.checked_add(1)?)?;
            // The term 0 is unknown, and one hash with two terms is a tracing fault.
            let differs = step.entry_term != 0 && own.term != step.entry_term && own.ch != ch;
            differs.then_some(Conflict { own_term: own.term, next })
        };
        Snapshot { step, conflict: conflict() }
    }
}

impl Incarnation {
    /// The recovered suffix, if this event builds on it, commits it, or leads with it.
    fn take_used_suffix(&mut self, kind: &TraceKind, term: u64) -> Option<Pending> {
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

impl Entries {
    pub fn push(&mut self, Traced { node, event, cluster }: Traced<'_>, found: &mut Found) {
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        while self.pending.len() > PENDING_MAX {
            self.pending.pop_last();
        }

        if let TraceKind::Start(start) = &event.kind {
            let recovered = self.check_recovered(start, (place, term), cluster, found);
            self.nodes.insert(node, Incarnation { recovered, ..Incarnation::default() });
            return;
        }

        let own = self.nodes.entry(node).or_default();
        let Some(log) = cluster.log(node) else { return *own = Incarnation::default() };
        let mut wrong_suffix = own.take_used_suffix(&event.kind, term);
        let shows_requests = !cluster.supply.is_observed() && !cluster.has_several_leaders;
        // The node may have truncated for the leader of a later term, before it entered that term.
        own.removed.take_if(|it| it.term < term || own.ahead.is_some());

        match &event.kind {
            TraceKind::Append(append) => {
                // Some nodes still accept entries that their snapshot covers.
                let entries =
                    &append.ents[append.ents.partition_point(|it| it.0 <= log.base().idx)..];
                let previous = entries.first().map_or(0, |it| it.0.saturating_sub(1));
                let before = term_at(log, previous, cluster).unwrap_or(0);

                let installed = own.installed.take().filter(|_| previous == log.base().idx);
                wrong_suffix = wrong_suffix
                    .or_else(|| kept_suffix(installed?, entries, (place, term), cluster))
                    .or_else(|| falling_term(entries, before, (place, term), cluster));

                if let Some((request_term, vote)) = append.request_term.zip(own.voted)
                    && let Some(&Entry(idx, entry_term, ..)) = entries.last()
                    && term_at(log, idx, cluster) != Some(entry_term)
                    && shows_requests
                {
                    let append = Step { place, term, idx, entry_term };
                    let step = stale_request(append, request_term, vote, cluster);
                    step.into_iter().for_each(|it| found.add(it, cluster));
                }

                own.is_refilled = entries.last().is_some_and(|it| it.1 == term);
                let term = append.request_term.unwrap_or(term);
                let ahead = append.ents.last().filter(|it| it.1 > term && shows_requests);
                own.ahead = ahead.map(|it| Step { place, term, idx: it.0, entry_term: it.1 });
                if let Some(ahead) = own.ahead.take_if(|_| append.request_term.is_some()) {
                    self.pending.insert(place, later_term(ahead, None, cluster));
                }
            }
            TraceKind::Snap(snap) if snap.op == "install" && snap.idx > log.base().idx => {
                let step = Step { place, term, idx: snap.idx, entry_term: snap.snap_term };
                own.installed = Some(Snapshot::new(step, snap.ch, cluster));
            }
            TraceKind::Trunc(trunc) => {
                let idx = log.durable_to();
                let is_current = term_at(log, idx, cluster) == Some(term);
                let is_follower = own.led != Some(term);
                own.is_refilled = false;
                if (1..=idx).contains(&trunc.from_idx)
                    && is_current
                    && is_follower
                    && shows_requests
                {
                    own.removed.get_or_insert(Step { place, term, idx, entry_term: term });
                }
            }
            // The `install` of the snapshot that replaces the entries may follow its commit.
            TraceKind::Commit(commit) if own.removed.is_some_and(|it| it.idx <= commit.idx) => {
                own.removed = None;
            }
            TraceKind::Synced(synced) if !own.is_refilled || synced.idx < log.last() => {}
            // These end the step or begin another, so the log is what the step has left.
            TraceKind::Synced(_)
            | TraceKind::Commit(_)
            | TraceKind::Step(_)
            | TraceKind::Vote(_)
            | TraceKind::Leader(_) => {
                if let Some(removed) = own.removed.take().filter(|it| log.last() < it.idx) {
                    found.add(needless_truncation(removed, cluster), cluster);
                }
            }
            _ => {}
        }

        match &event.kind {
            TraceKind::Leader(_) => own.led = Some(term),
            TraceKind::Vote(vote) if vote.granted && !vote.pre => own.voted = Some((place, term)),
            _ => {}
        }
        if let TraceKind::Commit(commit) = &event.kind
            && let Some(ahead) = own.ahead.take().filter(|it| it.term == term)
            && let Some(sender) = cluster.names.find(&commit.src)
        {
            let step = later_term(ahead, Some((place, commit.idx)), cluster);
            self.pending.insert(place, Pending { request: Some((term, sender)), ..step });
        }
        if let Some(wrong) = wrong_suffix {
            self.report(wrong, (place, term), cluster, found);
        }
    }

    /// Rule 1, for the log of a `start`. Returns a suffix that is wrong only if the node uses it.
    fn check_recovered(
        &mut self,
        start: &Start,
        (place, term): (Place, u64),
        cluster: &Cluster,
        found: &mut Found,
    ) -> Option<(u64, Pending)> {
        // `snapshot_matching` judges a log that still has its own entry at the snapshot's index.
        let tail = live_tail(start);
        let step = Step { place, term, idx: start.snap_idx, entry_term: start.snap_term };
        let snapshot = Snapshot::new(step, ChainHash::UNSAID, cluster);
        let mut kept = kept_suffix(snapshot, tail, (place, term), cluster);
        let undecided = kept.take_if(|_| cluster.supply.from_states);

        let after_snapshot = &tail[tail.partition_point(|it| it.0 <= start.snap_idx)..];
        if let Some(wrong) =
            kept.or_else(|| falling_term(after_snapshot, 0, (place, term), cluster))
        {
            self.report(wrong, (place, term), cluster, found);
        }
        undecided.map(|it| (start.snap_idx.saturating_add(1), it))
    }

    /// Reports a breach of rule 1. A term that the node has not reached must first prove to exist.
    fn report(
        &mut self,
        wrong: Pending,
        (place, term): (Place, u64),
        cluster: &Cluster,
        found: &mut Found,
    ) {
        if wrong.entry_term <= term {
            found.add(wrong.step, cluster);
        } else {
            self.pending.insert(place, wrong);
        }
    }

    pub fn finish(&mut self, cluster: &Cluster, found: &mut Found) {
        for Pending { step, entry_term, request } in std::mem::take(&mut self.pending).into_values()
        {
            let has_led =
                |(term, sender): (_, NodeIndex)| cluster.leaders_of(term) & 1 << sender != 0;
            if cluster.is_led(entry_term) && request.is_none_or(has_led) {
                found.add(step, cluster);
            }
        }
    }
}

fn term_at(log: &NodeLog, idx: u64, cluster: &Cluster) -> Option<u64> {
    let base = log.base();
    if idx == base.idx { base.term } else { Some(cluster.table.get(log.at(idx)?)?.term) }
}

/// Rule 1, for entries that follow one of the term `before`.
fn falling_term(
    entries: &[Entry],
    mut before: u64,
    (place, term): (Place, u64),
    cluster: &Cluster,
) -> Option<Pending> {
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
    let events = vec![(place, term, format!("holds index {idx} of term {lower}"))];
    let rule = (Invariant::LogMatching, anomaly::TERM_FALLS);
    let step = WrongStep { rule, why, events, focus: Focus::idx(idx).and_term(lower) };
    Some(Pending { step, entry_term: before, request: None })
}

/// Rule 1, for the first of the entries that a log holds after a new snapshot.
fn kept_suffix(
    snapshot: Snapshot,
    entries: &[Entry],
    (place, term): (Place, u64),
    cluster: &Cluster,
) -> Option<Pending> {
    let Snapshot { step: Step { idx: last, entry_term: last_term, .. }, conflict } = snapshot;
    let &Entry(idx, entry_term, _, ch) =
        entries.first().filter(|it| it.0.checked_sub(1) == Some(last))?;

    // By Log Matching, an entry has one predecessor, so no leader can have sent this one again.
    let is_same = |it: &Conflict| {
        cluster
            .table
            .get(it.next)
            .is_some_and(|it| it.term == entry_term && it.may_be(entry_term, ch))
    };
    let (anomaly, latest_term, proof) = if entry_term < last_term {
        (
            anomaly::KEPT_OLDER_SUFFIX,
            last_term,
            format!("index {idx} is of the earlier term {entry_term}"),
        )
    } else {
        let own_term = conflict.filter(is_same)?.own_term;
        let proof = format!("its own entry at index {last} was of term {own_term}");
        (anomaly::KEPT_SUFFIX, last_term.max(own_term), proof)
    };

    let covered = format!("a snapshot up to index {last} of term {last_term}");
    let why = format!(
        "{} installed {covered}, and kept entries that conflict with it: {proof}. It must discard them, or it can \
         apply or replicate one in place of a committed entry",
        cluster.names.name(place.node())
    );
    let kept = format!("keeps index {idx} of term {entry_term}");
    let events = match snapshot.step.place == place {
        true => vec![(place, term, format!("starts with {covered}, and {kept}"))],
        false => vec![
            (snapshot.step.place, snapshot.step.term, format!("installs {covered}")),
            (place, term, kept),
        ],
    };

    let (rule, focus) = ((Invariant::LogMatching, anomaly), Focus::idx(idx).and_term(entry_term));
    let step = WrongStep { rule, why, events, focus };
    Some(Pending { step, entry_term: latest_term, request: None })
}

/// Rule 2.
fn later_term(append: Step, commit: Option<(Place, u64)>, cluster: &Cluster) -> Pending {
    let Step { place, term, idx, entry_term } = append;
    let why = format!(
        "{} takes an entry of term {entry_term} from a request of term {term}. A request must hold only what its \
         sender knew in that term: with a later commit index, a leader of a term in between can still make the \
         node remove what it has committed",
        cluster.names.name(place.node())
    );
    let mut events = vec![(place, term, format!("appends index {idx} of term {entry_term}"))];
    events.extend(commit.map(|(place, idx)| (place, term, format!("commits index {idx}"))));
    let rule = (Invariant::CommitSafety, anomaly::LATER_TERM);
    let step = WrongStep { rule, why, events, focus: Focus::idx(idx).and_term(entry_term) };
    Pending { step, entry_term, request: None }
}

/// Rule 3.
fn needless_truncation(Step { place, term, idx, .. }: Step, cluster: &Cluster) -> WrongStep {
    let why = format!(
        "{} removes its durable entry at index {idx}, which is of its current term {term}. A follower may remove \
         entries only at a conflict: the leader may have counted this one, and commit it without a quorum",
        cluster.names.name(place.node())
    );
    let events = vec![(place, term, format!("removes index {idx}"))];
    let rule = (Invariant::DurableBeforeSent, anomaly::NO_CONFLICT);
    WrongStep { rule, why, events, focus: Focus::idx(idx).and_term(term) }
}

/// Rule 4.
fn stale_request(
    Step { place, term, idx, entry_term }: Step,
    request_term: u64,
    (vote, vote_term): (Place, u64),
    cluster: &Cluster,
) -> Option<WrongStep> {
    if request_term >= vote_term {
        return None;
    }

    let why = format!(
        "{} takes entries from a request of term {request_term}, after it has voted in term {vote_term}. A request of \
         an earlier term must be rejected: its sender can commit entries that the new leader lacks, or overwrite \
         committed ones",
        cluster.names.name(place.node())
    );
    let events = vec![
        (vote, vote_term, "grants its vote".to_owned()),
        (place, term, format!("appends index {idx} for the leader of term {request_term}")),
    ];
    let rule = (Invariant::LeaderCompleteness, anomaly::STALE_REQUEST);
    Some(WrongStep { rule, why, events, focus: Focus::idx(idx).and_term(entry_term) })
}
