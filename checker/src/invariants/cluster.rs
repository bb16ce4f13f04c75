//! What the traces say of every node so far: its log, its term, its role, what is durable.
//!
//! The invariants share this reading of the traces. Each sees the state before an event and, where
//! it asks for it, what the event changed. Only the order of one node's own events is used; what
//! nodes share is the [`Grid`] of entries, which is the same in whatever order they come.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{Apply, ChainHash, Leader, TraceEvent, TraceKind};

use super::configuration::{Configuration, PointId, Points, Voters};
use super::durable_marks::{lost, mark_durable, mark_stored};
use super::facts::Facts;
use super::gaps::{Gaps, describe_place};
use super::grid::{EntryRef, Grid, Parent, Refused};
use super::node_log::{Configured, Ledger, NodeLog, Unfollowed};
use super::place::{Names, NodeIndex, Place};
use super::supply::Supply;

pub(super) use super::node_state::{
    AppliedIndex, Hard, KnownLog, Leading, NodeState, Offered, Update,
};

/// Most entries in a row of which it is looked up whether they are commands.
pub(super) const PASSED_OVER_MAX: u64 = 1024;

/// Most terms that are remembered as led.
const LED_MAX: usize = 1 << 20;

/// How many events without a chain hash a report names at most.
const WITHOUT_HASH_MAX: usize = 8;

/// Most configurations that are remembered of those that a node went by before.
const LEFT_MAX: usize = 16;

/// All nodes.
#[derive(Debug, Default)]
pub(super) struct Cluster {
    pub names: Names,
    pub grid: Grid,
    pub points: Points,
    pub nodes: Vec<NodeState>,
    pub offered: Offered,
    pub supply: Supply,
    pub facts: Facts,
    /// For each node that rejoined with an empty disk, the highest term of its earlier identities.
    pub replaced: BTreeMap<NodeIndex, u64>,
    /// A term may have several leaders, ordered by their names.
    pub has_several_leaders: bool,
    /// The system promises that a request delivered twice is applied once.
    pub promises_exactly_once: bool,
    offered_by: Vec<Offered>,
    /// Traces of logs that could not be followed.
    pub contradictions: Gaps,
    /// The terms that a node led.
    led: BTreeSet<u64>,
    /// Entries that an event named without a chain hash.
    without_hash: Vec<(Place, u64, u64)>,
    /// The nodes that this is about, a bit each.
    lost_track_of: u64,
}

impl Cluster {
    pub fn node(&mut self, node: NodeIndex) -> &mut NodeState {
        if self.nodes.len() <= node {
            self.nodes.resize_with(node + 1, NodeState::default);
        }
        &mut self.nodes[node]
    }

    /// What was known of the node's state up to here no longer holds.
    pub fn break_off(&mut self, node: NodeIndex) {
        self.go_on(node);
        let state = self.node(node);
        state.log = None;
        state.leading = None;
        state.hard = None;
        state.applied = None;
    }

    /// The node rejoins with an empty disk, under a new identity.
    pub fn replace(&mut self, place: Place) {
        self.break_off(place.node());
        self.facts.note_fresh(place);
        let state = self.node(place.node());
        state.bootstrapped_to = 0;
        let term = state.highest_term;
        self.replaced.insert(place.node(), term);
    }

    /// Whether a crash of a sole voter may have undone this event of a partial trace.
    pub fn may_be_undone(&self, event: &str, place: Place, term: u64) -> bool {
        self.supply.is_early(event) && self.facts.may_be_undone(place, term)
    }

    /// The node does something more with what its log holds.
    fn go_on(&mut self, node: NodeIndex) {
        for point in std::mem::take(&mut self.node(node).fresh) {
            self.points.matters(point);
        }
    }

    /// A node's log, if its trace tells it: one that never traces `append` shows its log at its start
    /// and no more.
    pub fn log(&self, node: NodeIndex) -> Option<&NodeLog> {
        let log = self.nodes.get(node)?.log.as_ref()?;
        (log.base().idx == log.last() || self.offered_by(node).append).then_some(log)
    }

    /// The configuration in force on a node whose log reaches up to `idx` at least: the latest in
    /// that log. Known only if the node itself has traced it: some systems put a change in force when
    /// they apply it; and if it has traced its log that far.
    pub fn in_force(&self, node: NodeIndex, idx: u64) -> Option<Configuration> {
        let state = self.nodes.get(node)?;
        let point = self.log(node).filter(|log| idx <= log.last())?.point(&self.grid);
        let is_told = point == PointId::ROOT || state.told.contains(&point);
        if !is_told && self.points.get(point).idx <= state.bootstrapped_to {
            return state.goes_by;
        }
        self.points.in_force(point).filter(|_| is_told)
    }

    /// The configuration in force on a node, as [`Cluster::in_force`] has it, and those that were when
    /// its commit index had come to `idx` already.
    pub fn in_force_since(&self, node: NodeIndex, idx: u64) -> impl Iterator<Item = Configuration> {
        let left = self.nodes.get(node).into_iter().flat_map(|state| &state.left);
        let left = left.filter(move |(commit, _)| *commit >= idx).map(|(_, left)| *left);
        self.in_force(node, idx).into_iter().chain(left)
    }

    /// Nodes as bits.
    pub fn set<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> u64 {
        nodes.into_iter().filter_map(|node| self.names.find(node)).fold(0, |set, at| set | 1 << at)
    }

    /// Takes the event in.
    pub fn observe(&mut self, node: NodeIndex, event: &TraceEvent) -> Update {
        let mut update = Update::default();
        if !matches!(event.kind, TraceKind::Start(_)) {
            self.go_on(node);
        }
        self.node(node);
        let place = Place::new(node, &event.head);
        match self.follow(node, event, &mut update) {
            Ok(()) if changes_log(&event.kind) => self.nodes[node].log_changed_at = Some(place),
            Ok(()) => {}
            Err(unfollowed) => {
                let at = describe_place(place, &self.names);
                match unfollowed {
                    Unfollowed::WithoutHash { idx, term } => {
                        self.note_without_hash(place, idx, term);
                    }
                    Unfollowed::Contradiction(_) if !self.offered_by(node).append => {
                        let name = self.names.name(node);
                        self.contradictions.add(format!("{name}: its log is told by no `append`"));
                    }
                    Unfollowed::Contradiction(what) => {
                        let before = self.nodes[node].log_changed_at.filter(|at| *at != place);
                        let before = before.map_or(String::new(), |before| {
                            format!("; {} had changed it last", describe_place(before, &self.names))
                        });
                        self.contradictions.add_fault(&format!("{at}: {what}{before}"));
                    }
                    Unfollowed::NotRemembered(what) => {
                        self.contradictions.add(format!("{at}: {what}"));
                    }
                }
                self.lost_track_of |= 1 << node;
                self.nodes[node].log = None;
                update.is_contradiction = true;
            }
        }
        let entries = match &event.kind {
            TraceKind::Start(start) => &start.tail[..],
            TraceKind::Append(append) => &append.ents,
            _ => &[],
        };
        if let Some(log) = &self.nodes[node].log {
            let changes = entries.iter().filter(|entry| entry.2 == "cfg");
            let points = changes.filter_map(|entry| Some(self.grid.get(log.at(entry.0)?)?.point));
            self.nodes[node].fresh = points.collect();
        }
        update
    }

    /// Notes which kind of event it is. To be called before any rule looks at the event.
    pub fn note_kind(&mut self, node: NodeIndex, kind: &TraceKind) {
        if self.offered_by.len() <= node {
            self.offered_by.resize_with(node + 1, Offered::default);
        }
        self.offered_by[node].note(kind);
        self.offered.note(kind);
    }

    /// What a node has traced so far.
    pub fn offered_by(&self, node: NodeIndex) -> Offered {
        self.offered_by.get(node).copied().unwrap_or_default()
    }

    /// Up to where the node's state machine had not come, if it had not come to `idx`. Entries
    /// that are no commands need not reach it: some systems keep no-ops and changes of the
    /// configuration to themselves.
    pub fn lags_behind(&self, node: NodeIndex, idx: u64) -> Option<u64> {
        let state = self.nodes.get(node)?;
        let applied = state.applied.filter(|applied| *applied < idx)?;
        let log = self.log(node).filter(|_| self.offered_by(node).append)?;
        let is_passed_over = |idx: u64| {
            let entry = log.at(idx).and_then(|entry| self.grid.get(entry));
            entry.is_none_or(|entry| !entry.is_command)
        };
        let looked_at = idx.min(applied.saturating_add(PASSED_OVER_MAX));
        let is_behind = idx > log.last() || !(applied + 1..=looked_at).all(is_passed_over);
        is_behind.then_some(applied)
    }

    fn follow(
        &mut self,
        node: NodeIndex,
        event: &TraceEvent,
        update: &mut Update,
    ) -> Result<(), Unfollowed> {
        let place = Place::new(node, &event.head);
        let term = event.head.term;
        let tells_log = self.log(node).is_some();
        let applied = match &event.kind {
            TraceKind::Apply(apply) => self.applied_index(node, apply),
            _ => None,
        };
        let state = &mut self.nodes[node];
        let mut ledger = Ledger {
            grid: &mut self.grid,
            points: &mut self.points,
            mismatches: &mut update.mismatches,
        };
        if state.incarnation != event.head.inc && !matches!(event.kind, TraceKind::Start(_)) {
            // Its `start` is missing: only what lies in stable storage is still there.
            *state = NodeState {
                has_started: state.has_started,
                snapshot: state.snapshot,
                snapshot_ever: state.snapshot_ever,
                highest_term: state.highest_term,
                bootstrapped_to: state.bootstrapped_to,
                ..NodeState::default()
            };
        }
        state.highest_term = state.highest_term.max(term);
        state.incarnation = event.head.inc;
        // Another thread of the node may tell late what it did.
        let is_late = term < state.term && is_told_late(&event.kind);
        state.term = if is_late { state.term } else { term };
        if !is_late && state.leading.is_some_and(|leading| leading.term != term) {
            state.leading = None;
        }
        match &event.kind {
            TraceKind::Start(start) => {
                let (before, is_first) = (state.log.take(), !state.has_started);
                let snapshot_ever = state.snapshot_ever.max(start.snap_idx);
                *state = NodeState {
                    has_started: true,
                    incarnation: event.head.inc,
                    term,
                    hard: Some(Hard { term, vote: start.vote.clone() }),
                    commit: start.commit,
                    found: start.last.max(start.snap_idx),
                    found_commit: start.commit,
                    applied: Some(start.applied.max(start.snap_idx)),
                    snapshot: start.snap_idx,
                    snapshot_ever,
                    highest_term: state.highest_term,
                    bootstrapped_to: state.bootstrapped_to,
                    ..NodeState::default()
                };
                // Without a snapshot or a change in the log, this is how the cluster began. It may
                // also have begun with a snapshot that all nodes were given.
                let has_changes = start.tail.iter().any(|entry| entry.2 == "cfg");
                let has_snapshot = start.first != 1 || start.snap_idx != 0;
                let is_founding = !has_changes
                    && !self.replaced.contains_key(&node)
                    && (!has_snapshot || is_first && event.head.inc == 0);
                if is_founding && let Some(voters) = Voters::new(&mut self.names, &start.cfg) {
                    ledger.points.say(PointId::ROOT, Configuration { voters, old: None });
                }
                let founding = (is_founding && has_snapshot).then_some(PointId::ROOT);
                let log =
                    NodeLog::from_start(start, place, (before.as_ref(), founding), &mut ledger)?;
                update.lost = before.and_then(|before| lost(&before, &log));
                mark_stored(&log, node, ledger.grid);
                let point = log.point(ledger.grid);
                let voters = Voters::new(&mut self.names, &start.cfg);
                let known = ledger.points.in_force(point).map(|known| known.voters);
                state.told.extend((known.is_some() && known == voters).then_some(point));
                state.goes_by = voters.map(|voters| Configuration { voters, old: None });
                state.log = Some(log);
                Ok(())
            }
            TraceKind::HardState(hard) => {
                state.hard = Some(Hard { term, vote: hard.vote.clone() });
                Ok(())
            }
            TraceKind::Append(append) => {
                state.bootstrapped_to = state.bootstrapped_by(append, event);
                if let Some(entry) = append.ents.iter().find(|entry| entry.1 > term) {
                    return Err(Unfollowed::Contradiction(format!(
                        "the entry at index {} is of term {}, but the node is in term {term}",
                        entry.0, entry.1
                    )));
                }
                match &mut state.log {
                    Some(log) => log.append(append, place, &mut ledger),
                    None => Ok(()),
                }
            }
            TraceKind::Trunc(trunc) => match &mut state.log {
                Some(log) => log.truncate(trunc.from_idx),
                None => Ok(()),
            },
            TraceKind::Synced(synced) => {
                let Some(log) = &mut state.log else { return Ok(()) };
                log.synced(synced.idx)?;
                mark_stored(log, node, ledger.grid);
                if tells_log && !is_late {
                    update.durable = mark_durable(log, synced.idx, term, node, ledger.grid);
                }
                Ok(())
            }
            TraceKind::Commit(commit) => {
                if let Some(log) = &state.log {
                    let changes = log.changes(state.commit, commit.idx, ledger.grid, ledger.points);
                    changes.into_iter().for_each(|point| ledger.points.commit(point, term));
                }
                state.commit = state.commit.max(commit.idx);
                Ok(())
            }
            TraceKind::Apply(_) => {
                state.applied = applied;
                Ok(())
            }
            TraceKind::Snap(snap) if snap.op == "take" || snap.op == "install" => {
                state.snapshot = state.snapshot.max(snap.idx);
                state.snapshot_ever = state.snapshot_ever.max(snap.idx);
                if snap.op == "take" {
                    return Ok(());
                }
                state.applied = state.applied.map(|applied| applied.max(snap.idx));
                let entry = known_entry(ledger.grid, snap.idx, snap.snap_term, snap.ch);
                if let Some(log) = &mut state.log {
                    log.install(snap, entry, ledger.grid);
                }
                Ok(())
            }
            TraceKind::Cfg(cfg) => {
                let voters = Voters::new(&mut self.names, &cfg.voters);
                let old = Voters::new(&mut self.names, &cfg.voters_old);
                let (Some(voters), Some(log)) = (voters, &mut state.log) else { return Ok(()) };
                if old.is_none() && !cfg.voters_old.is_empty() {
                    return Ok(());
                }
                let configuration = Configuration { voters, old };
                let in_force = log.point(ledger.grid);
                match log.configure(cfg.idx, &mut ledger)? {
                    Configured::From(point) => {
                        // After a restart some systems go through all changes in their log again.
                        let is_again =
                            cfg.idx <= state.found && ledger.points.get(in_force).idx > cfg.idx;
                        if let Some(is_committed) = state.was_committed_first(cfg.idx) {
                            ledger.points.come_in_force(is_committed);
                        }
                        // No `commit` event covers a change that is known only from a snapshot.
                        if cfg.idx <= state.snapshot {
                            ledger.points.commit(point, term);
                        }
                        ledger.points.say(point, configuration);
                        state.told.insert(point);
                        if !is_again {
                            let left = state.goes_by.replace(configuration);
                            state.left.extend(left.map(|left| (state.commit, left)));
                            if state.left.len() > LEFT_MAX {
                                state.left.pop_front();
                            }
                        } else if cfg.idx > state.bootstrapped_to {
                            // The voters of its `start` equalled the latest ones by chance.
                            state.told.remove(&in_force);
                            state.goes_by = Some(configuration);
                        }
                        update.configured = Some(configuration);
                    }
                    Configured::Stale(known) => update.stale = Some(known),
                    Configured::Unknown => {}
                }
                Ok(())
            }
            TraceKind::Leader(leader) => {
                if self.led.len() < LED_MAX {
                    self.led.insert(term);
                }
                if let Some(log) = &mut state.log {
                    log.elected_at(leader.last);
                }
                let log = match elected(leader, term, state.log.as_ref(), ledger.grid) {
                    // It may have grown since the start without a word.
                    KnownLog::Contradicted if !tells_log => KnownLog::Hidden,
                    log => log,
                };
                update.elected = Some(log);
                // Its own entries of the term may be there already.
                let first_idx = match log {
                    KnownLog::Is(view) => Some(view.last.saturating_add(1)),
                    KnownLog::Hidden => Some(leader.last.saturating_add(1)),
                    KnownLog::Contradicted => None,
                };
                state.leading = Some(Leading { term, first_idx });
                if let (KnownLog::Contradicted, Some(own)) = (log, &state.log) {
                    let at = describe_place(place, &self.names);
                    self.contradictions.add_fault(&format!(
                        "{at} leads with a log that ends at index {} (term {}), but its log ends at \
                         {}",
                        leader.last,
                        leader.last_term,
                        own.last()
                    ));
                }
                Ok(())
            }
            TraceKind::Step(step) => {
                if step.role != "leader" {
                    state.leading = None;
                }
                Ok(())
            }
            TraceKind::Vote(_) | TraceKind::Read(_) | TraceKind::Snap(_) => Ok(()),
            TraceKind::Other(_) => Ok(()),
        }
    }

    /// An event names an entry without its chain hash.
    pub fn note_without_hash(&mut self, place: Place, idx: u64, term: u64) {
        if self.without_hash.len() < WITHOUT_HASH_MAX {
            self.without_hash.push((place, idx, term));
        }
    }

    /// Whether a node led this term.
    pub fn is_led(&self, term: u64) -> bool {
        self.led.contains(&term)
    }

    /// All events came: what only all of them show.
    pub fn finish(&mut self) {
        let led = &self.led;
        self.points.forget_bootstrap(|term| led.contains(&term));
        for (place, idx, term) in std::mem::take(&mut self.without_hash) {
            let at = describe_place(place, &self.names);
            let mut others = self.grid.at(idx).filter(|(_, entry)| entry.term == term);
            let other =
                others.find_map(|(_, entry)| Some((entry.ch, entry.logged.or(entry.applied)?)));
            let other = other.map_or(String::new(), |(ch, other)| {
                format!("; {} gives {ch}", describe_place(other, &self.names))
            });
            self.contradictions.add_fault(&format!(
                "{at} gives no chain hash for index {idx} of term {term}{other}"
            ));
        }
    }

    /// Which index the event is about. The node's own log decides where that contradicts the event.
    pub fn which_applied(&self, node: NodeIndex, apply: &Apply) -> AppliedIndex {
        let named = AppliedIndex::Named(apply.idx);
        let Some(log) = self.log(node).filter(|_| self.offered_by(node).append) else {
            return named;
        };
        let held = |idx: u64| log.at(idx).and_then(|entry| self.grid.get(entry));
        let is_it = |idx: u64| held(idx).is_some_and(|entry| entry.ch == apply.ch);
        if is_it(apply.idx) {
            return named;
        }
        let applied =
            self.nodes[node].applied.filter(|applied| applied.checked_add(1) != Some(apply.idx));
        if let Some(applied) = applied {
            // What is no command may have been passed over.
            let may_be_next = |idx: &u64| held(idx - 1).is_none_or(|entry| !entry.is_command);
            let first = applied.saturating_add(1);
            let next = (first..first.saturating_add(PASSED_OVER_MAX))
                .take_while(|idx| *idx <= log.last() && (*idx == first || may_be_next(idx)))
                .find(|idx| is_it(*idx));
            if let Some(next) = next {
                return AppliedIndex::Misnamed(next);
            }
        }
        if apply.idx > log.last() { AppliedIndex::BeyondLog(log.last()) } else { named }
    }

    /// The index that a node applied, if the event can be believed.
    pub fn applied_index(&self, node: NodeIndex, apply: &Apply) -> Option<u64> {
        match self.which_applied(node, apply) {
            AppliedIndex::Named(idx) | AppliedIndex::Misnamed(idx) => Some(idx),
            AppliedIndex::BeyondLog(_) => None,
        }
    }

    /// The first of these names that belongs to no node: it has no trace, and no configuration lists it.
    pub fn unknown_name<'a>(
        &self,
        mut nodes: impl Iterator<Item = &'a NodeId>,
    ) -> Option<&'a NodeId> {
        nodes.find(|node| self.names.find(node).is_none())
    }

    /// Notes that an entry was applied; where another one with its index and hash is not known,
    /// it is new.
    pub fn apply(
        &mut self,
        (idx, term, ch): (u64, u64, ChainHash),
        place: Place,
    ) -> Result<EntryRef, Refused> {
        let interned =
            self.grid.intern(idx, (term, ch), Parent::Unknown, None, PointId::UNKNOWN)?;
        if let Some(variant) = self.grid.get_mut(interned.entry) {
            variant.applied = variant.applied.or(Some(place));
        }
        Ok(interned.entry)
    }

    /// Up to where every node that may still go on is covered by a snapshot of its own.
    pub fn settled_to(&self, expected: impl Iterator<Item = NodeIndex>) -> u64 {
        let floor = |node: NodeIndex| match self.nodes.get(node) {
            Some(state) if state.has_ended => u64::MAX,
            Some(state) => state.snapshot,
            None => 0,
        };
        match expected.map(floor).min() {
            // All have ended: nothing more will come.
            None | Some(u64::MAX) => 0,
            Some(floor) => floor,
        }
    }

    /// Logs forget what lies below the grid's floor.
    pub fn forget_below(&mut self, floor: u64) {
        for (node, state) in self.nodes.iter_mut().enumerate() {
            if let Some(log) = &mut state.log
                && !log.forget_below(floor, &self.grid)
            {
                self.contradictions.add(format!(
                    "{}: its log, which ends at {}, lies too far behind to be remembered",
                    self.names.name(node),
                    log.last()
                ));
                state.log = None;
                self.lost_track_of |= 1 << node;
            }
        }
    }

    /// Whether the node's log could be followed wherever its trace has no gap.
    pub fn has_followed(&self, node: NodeIndex) -> bool {
        self.lost_track_of & (1 << node) == 0
    }
}

fn changes_log(kind: &TraceKind) -> bool {
    match kind {
        TraceKind::Start(_) | TraceKind::Append(_) | TraceKind::Trunc(_) => true,
        TraceKind::Snap(snap) => snap.op == "install",
        _ => false,
    }
}

/// Whether an event tells of work that a node may leave to another thread, which may not know yet
/// that the term is another.
pub(super) fn is_told_late(kind: &TraceKind) -> bool {
    matches!(
        kind,
        TraceKind::HardState(_)
            | TraceKind::Vote(_)
            | TraceKind::Synced(_)
            | TraceKind::Apply(_)
            | TraceKind::Cfg(_)
            | TraceKind::Snap(_)
            | TraceKind::Read(_)
    )
}

/// The entry of this index, term and hash, if any trace has shown it.
pub(super) fn known_entry(grid: &Grid, idx: u64, term: u64, ch: ChainHash) -> Option<EntryRef> {
    let slot = grid.at(idx).find(|(_, entry)| entry.term == term && entry.ch == ch)?.0;
    Some(EntryRef { idx, slot })
}

fn elected(leader: &Leader, term: u64, log: Option<&NodeLog>, grid: &Grid) -> KnownLog {
    let Some(log) = log else { return KnownLog::Hidden };
    // The event is about the log before entries of the new term; they may be there already.
    let view = log.before_term(term, grid);
    let last_term = match view.tip.and_then(|tip| grid.get(tip)) {
        Some(tip) => Some(tip.term),
        None if view.base.idx == 0 => Some(0),
        None => view.base.term,
    };
    let agrees =
        leader.last == view.last && last_term.is_none_or(|known| leader.last_term == known);
    let agrees_with_own =
        log.last() > view.last && leader.last == log.last() && leader.last_term == term;
    if agrees || agrees_with_own { KnownLog::Is(view) } else { KnownLog::Contradicted }
}
