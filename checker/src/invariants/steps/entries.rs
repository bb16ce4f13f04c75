//! The guards and effects of `HandleAppendEntriesRequest`, and of the installation of a snapshot.
//!
//! 1. Terms never fall along a log.
//! 2. A request has no entry of a later term than its own. Without `request_term`, the breach shows
//!    only if the leader of the follower's term makes it commit before it enters the entry's term.
//! 3. A follower removes an entry only at a conflict, and so never one of its current term.
//! 4. A follower takes no entries from a request of an earlier term than that of its last vote. This
//!    rule needs `request_term`.
//!
//! Allowed: a follower may truncate and store entries before their term, and may remove entries and
//! append them again in one step. A former leader may remove entries of its own term. After a crash,
//! a log that a snapshot replaces may remain whole until the node discards it. State lines do not
//! show the term of a request, and `durable_before_sent` judges their truncations, so only rule 1
//! applies to them.
//!
//! Cost: O(1) per entry, and constant memory per node.

use std::collections::BTreeMap;

use protocol::trace::{Entry, TraceKind};

use super::{Found, WrongStep};
use crate::invariants::anomaly;
use crate::invariants::cluster::Cluster;
use crate::invariants::finding::{Focus, Invariant};
use crate::invariants::node_log::NodeLog;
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
    /// The `snap` event and its term, if an installation was the last change of the log.
    installed: Option<(Place, u64)>,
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

impl Entries {
    pub fn push(&mut self, Traced { node, event, cluster }: Traced<'_>, found: &mut Found) {
        let (term, place) = (event.head.term, Place::new(node, &event.head));
        if let TraceKind::Start(start) = &event.kind
            && start.tail.first().is_some_and(|it| it.0.checked_sub(1) == Some(start.snap_idx))
        {
            // A state line's log is cut at the snapshot, even if it is still whole.
            let before = if cluster.supply.from_states { 0 } else { start.snap_term };
            let fall = falling_term(&start.tail, before, (place, term), None, cluster);
            self.pending.extend(fall.map(|it| (place, it)));
        }

        let own = self.nodes.entry(node).or_default();
        let Some(log) = cluster.log(node).filter(|_| !matches!(event.kind, TraceKind::Start(_)))
        else {
            return *own = Incarnation::default();
        };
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
                match falling_term(entries, before, (place, term), installed, cluster) {
                    Some(fall) if fall.entry_term <= term => found.add(fall.step, cluster),
                    fall => self.pending.extend(fall.map(|it| (place, it))),
                }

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
            TraceKind::Snap(snap) if snap.op == "install" => own.installed = Some((place, term)),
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
        if self.pending.len() > PENDING_MAX {
            self.pending.pop_last();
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

/// Rule 1, for entries that follow one of the term `before`, which may end a snapshot that was just
/// `installed`.
fn falling_term(
    entries: &[Entry],
    mut before: u64,
    (place, term): (Place, u64),
    installed: Option<(Place, u64)>,
    cluster: &Cluster,
) -> Option<Pending> {
    let at = entries.iter().position(|it| {
        before = before.max(it.1);
        it.1 < before
    })?;
    let Entry(idx, lower, ..) = entries[at];

    let name = cluster.names.name(place.node());
    let snapshot = installed.filter(|_| at == 0);
    let step = match snapshot {
        Some(_) => format!(
            "installed a snapshot of term {before}, and kept entries of term {lower} after it"
        ),
        None => format!("has an entry of term {lower} at index {idx}, after one of term {before}"),
    };
    let why = format!(
        "{name} {step}. Terms never fall along a log, because the entries after a conflict must be discarded. \
         Otherwise the node can apply or replicate an entry in place of a committed one"
    );

    let covered =
        format!("installs a snapshot up to index {} of term {before}", idx.saturating_sub(1));
    let mut events = Vec::from_iter(snapshot.map(|(place, term)| (place, term, covered)));
    events.push((place, term, format!("holds index {idx} of term {lower}")));
    let rule = (Invariant::LogMatching, anomaly::TERM_FALLS);
    let step = WrongStep { rule, why, events, focus: Focus::idx(idx).and_term(lower) };
    Some(Pending { step, entry_term: before, request: None })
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
