//! Applies each kind of trace event to the [`Cluster`].

use protocol::trace::{Append, Cfg, Leader, Snap, Start, TraceEvent, TraceKind};

use super::Cluster;
use crate::invariants::input::gaps::describe_place;
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::configuration::{ConfigId, Configuration, Voters};
use crate::invariants::state::durable_marks::{
    first_of_term, lost, mark_dropped, mark_durable, mark_overtaken, mark_stored,
};
use crate::invariants::state::entry_table::{EntryRef, EntryTable};
use crate::invariants::state::node_log::{Configured, LogContext, NodeLog, ReplayError};
use crate::invariants::state::node_state::{
    DurableVote, ElectedLog, Leading, NodeState, Truncation, Update,
};

/// Maximum number of terms that are recorded as having had a leader.
const LED_MAX: usize = 1 << 20;

/// Maximum number of terms whose entries a node appended before it had entered the term.
const AHEAD_MAX: usize = 1 << 16;

/// Maximum number of reported events without a chain hash.
const WITHOUT_HASH_MAX: usize = 8;

/// Maximum number of past configurations per node.
const PAST_CONFIGS_MAX: usize = 16;

impl Cluster {
    /// Applies an event. After a replay error, the node's log is unknown until its next `start`.
    pub fn observe(&mut self, node: NodeIndex, event: &TraceEvent) -> Update {
        let place = Place::new(node, &event.head);
        let mut update = Update { unmarked: self.mark_applied(place, event), ..Update::default() };
        if !matches!(event.kind, TraceKind::Start(_)) {
            self.mark_changes_used(node);
        }
        let enters_term = self.node(node).term != event.head.term;
        self.snapshot_effects.push(place, &event.kind, &self.nodes[node], self.input);
        if !self.has_several_leaders {
            self.campaigns.push(place, event, &self.names, self.input);
        }

        match self.replay(place, event, &mut update) {
            Ok(()) if changes_log(&event.kind) => {
                self.nodes[node].log_changed_at = Some(place);
                self.nodes[node].was_truncated = matches!(event.kind, TraceKind::Trunc(_));
            }
            Ok(()) => {}
            Err(error) => {
                let suspect = self.refuted_trunc(place, &event.kind);
                update.refuted = suspect.zip(self.report_error(place, error));
                self.replay_failed |= 1 << node;
                self.discard_log(node);
                update.is_contradiction = true;
            }
        }
        if enters_term && self.input.shows_log_after_steps() {
            self.nodes[node].entered_term_at = Some(place);
        }

        let entries = match &event.kind {
            TraceKind::Start(start) => &start.tail[..],
            TraceKind::Append(append) => &append.ents,
            _ => &[],
        };
        if self.input.skips_states() && self.written.len() < LED_MAX {
            self.written.extend(entries.chunk_by(|a, b| a.1 == b.1).map(|run| run[0].1));
        }
        if let Some(log) = &self.nodes[node].log {
            let changes = entries.iter().filter(|entry| entry.2 == "cfg");
            let configs =
                changes.filter_map(|entry| Some(self.table.get(log.at(entry.0)?)?.config));
            self.nodes[node].new_changes = configs.collect();
        }
        self.note_commits(place, event, &update);
        update
    }

    /// The `trunc` that an impossible event refutes: the event itself if it removes index 0, or the
    /// `trunc` before an `append` that leaves a hole.
    fn refuted_trunc(&self, place: Place, kind: &TraceKind) -> Option<Place> {
        let state = &self.nodes[place.node()];
        match kind {
            TraceKind::Trunc(trunc) => (trunc.from_idx == 0).then_some(place),
            TraceKind::Append(append) if state.was_truncated => {
                let leaves_hole =
                    append.ents.first()?.0.saturating_sub(1) > state.log.as_ref()?.last();
                state.log_changed_at.filter(|_| leaves_hole)
            }
            _ => None,
        }
    }

    /// Records an error, and returns its text if it is a contradiction between events.
    fn report_error(&mut self, place: Place, error: ReplayError) -> Option<String> {
        let (node, at) = (place.node(), describe_place(place, &self.names));
        match error {
            ReplayError::MissingHash { idx, term } => {
                if self.without_hash.len() < WITHOUT_HASH_MAX {
                    self.without_hash.push((place, idx, term));
                }
            }
            ReplayError::Contradiction(_) if !self.emitted_by(node).append => {
                let name = self.names.name(node);
                self.contradictions.add(format!("{name}: its log is unknown without `append`"));
            }
            ReplayError::Contradiction(what) => {
                let before = self.nodes[node].log_changed_at.filter(|at| *at != place);
                let before = before.map_or(String::new(), |before| {
                    format!("; the log last changed at {}", describe_place(before, &self.names))
                });
                let fault = format!("{at}: {what}{before}");
                self.contradictions.add_fault(&fault);
                return Some(fault);
            }
            ReplayError::OverCapacity(what) => {
                self.contradictions.add_limit(format!("{at}: {what}"))
            }
        }
        None
    }

    fn replay(
        &mut self,
        place: Place,
        event: &TraceEvent,
        update: &mut Update,
    ) -> Result<(), ReplayError> {
        let (node, term) = (place.node(), event.head.term);
        // Compute `has_log` and `applied` before the event changes the node's state.
        let has_log = self.log(node).is_some();
        let applied = match &event.kind {
            TraceKind::Apply(apply) => self.applied_index(node, apply),
            _ => None,
        };

        let state = &mut self.nodes[node];
        let is_delayed = state.advance(event);
        match &event.kind {
            TraceKind::Start(start) => self.on_start(place, term, start, update)?,
            TraceKind::HardState(hard) => {
                state.hard = Some(DurableVote { term, vote: hard.vote.clone() })
            }
            TraceKind::Append(append) => {
                // A node may truncate for a later leader before it enters that term.
                if let Some((it, entry)) = state.overtaking.last_mut().zip(append.ents.first())
                    && entry.0 == *it.removed.start()
                {
                    it.term = it.term.max(entry.1);
                }
                self.on_append(place, event, append, update)?;
            }
            TraceKind::Trunc(trunc) => {
                if let Some(log) = &mut state.log {
                    // A node's own trace may truncate entries and append them again in one step.
                    if self.input.shows_log_after_steps() && state.leading.is_none() {
                        update.lost = first_of_term(log, trunc.from_idx, term, &self.table);
                    }

                    state.overtaking.push(Truncation::of(log, trunc.from_idx, term));
                    log.truncate(trunc.from_idx)?;
                }
            }
            TraceKind::Synced(synced) => {
                let Some(log) = &mut state.log else { return Ok(()) };
                // Syncs complete in order, so those of earlier terms are no longer pending.
                state.overtaking.retain(|it| it.term > term);
                let kept = mark_overtaken(&state.overtaking, synced.idx, node, &mut self.table);
                log.synced(kept)?;
                mark_stored(log, node, &mut self.table);
                if has_log && !is_delayed {
                    update.durable = mark_durable(log, synced.idx, term, node, &mut self.table);
                }
            }
            TraceKind::Commit(commit) => self.on_commit(node, term, commit.idx),
            TraceKind::Apply(_) => state.applied = applied,
            TraceKind::Snap(snap) if snap.op == "take" || snap.op == "install" => {
                self.on_snapshot(node, term, snap);
            }
            TraceKind::Cfg(cfg) => self.on_cfg(node, term, cfg, update)?,
            TraceKind::Leader(leader) => {
                update.elected = Some(self.on_leader(place, term, leader, has_log));
            }
            TraceKind::Step(step) if step.role != "leader" => {
                state.leading = None;
                if step.role == "candidate" {
                    state.campaign = Some((term, place));
                }
            }
            TraceKind::Step(_)
            | TraceKind::Vote(_)
            | TraceKind::Read(_)
            | TraceKind::Snap(_)
            | TraceKind::Other(_) => {}
        }

        Ok(())
    }

    fn on_start(
        &mut self,
        place: Place,
        term: u64,
        start: &Start,
        update: &mut Update,
    ) -> Result<(), ReplayError> {
        let node = place.node();
        let state = &mut self.nodes[node];
        let (before, is_first) = (state.log.take(), !state.has_started);
        if let Some(before) = &before {
            mark_dropped(before, start.snap_idx, &mut self.table);
        }

        *state = NodeState {
            has_started: true,
            incarnation: place.incarnation,
            term,
            hard: Some(DurableVote { term, vote: start.vote.clone() }),
            commit: start.commit,
            start_last: start.last.max(start.snap_idx),
            start_commit: start.commit,
            applied: Some(start.applied.max(start.snap_idx)),
            snapshot: start.snap_idx,
            snapshot_ever: state.snapshot_ever.max(start.snap_idx),
            highest_term: state.highest_term,
            bootstrapped_to: state.bootstrapped_to,
            ..NodeState::default()
        };

        // The event's `cfg` field is the initial configuration, unless the log or a snapshot may
        // contain a change. A snapshot at the first start is taken to be the bootstrap snapshot,
        // which has no change. One of several groups may begin in a later incarnation.
        let has_changes = start.tail.iter().any(|entry| entry.2 == "cfg");
        let has_snapshot = start.first != 1 || start.snap_idx != 0;
        let is_named =
            !self.input.skips_states() || self.supply.has("cfg") && !start.cfg.is_empty();
        let is_initial = is_named
            && !has_changes
            && !self.replaced.contains_key(&node)
            && (!has_snapshot || is_first && (place.incarnation == 0 || self.supply.may_be_idle));
        if is_initial && let Some(voters) = Voters::new(&mut self.names, &start.cfg) {
            self.configs.report(ConfigId::ROOT, Configuration { voters, old: None });
        }

        let initial = (is_initial && has_snapshot).then_some(ConfigId::ROOT);
        let mut context =
            LogContext::new(&mut self.table, &mut self.configs, &mut update.mismatches);
        let log = NodeLog::from_start(start, place, (before.as_ref(), initial), &mut context)?;
        // A snapshot that the node has not vouched for may have been lost in the crash.
        let snapshot = before.as_ref().and_then(|it| it.at(it.base().idx));
        let lost_snapshot =
            snapshot.filter(|it| self.input.vouches_for_storage() && it.idx > log.last());
        update.lost = lost_snapshot.or_else(|| lost(&before?, &log));
        mark_stored(&log, node, &mut self.table);

        let config = log.config(&self.table);
        let voters = Voters::new(&mut self.names, &start.cfg);
        let known = self.configs.in_force(config).map(|known| known.voters);
        state.traced_configs.extend((known.is_some() && known == voters).then_some(config));
        state.active_config = voters.map(|voters| Configuration { voters, old: None });
        state.log = Some(log);
        Ok(())
    }

    fn on_append(
        &mut self,
        place: Place,
        event: &TraceEvent,
        append: &Append,
        update: &mut Update,
    ) -> Result<(), ReplayError> {
        let (state, term) = (&mut self.nodes[place.node()], event.head.term);
        state.bootstrapped_to = state.bootstrapped_by(append, event);
        if let Some(entry) = append.ents.iter().find(|entry| entry.1 > term) {
            let what = format!(
                "the entry at index {} is of term {}, but the node is in term {term}",
                entry.0, entry.1
            );
            // A follower may store entries before their term, or get them in an older request.
            if append.src == event.head.node || self.ahead.len() >= AHEAD_MAX {
                return Err(ReplayError::Contradiction(what));
            }
            self.ahead.entry(entry.1).or_insert((place, what));
        }
        let mut context =
            LogContext::new(&mut self.table, &mut self.configs, &mut update.mismatches);
        state.log.as_mut().map_or(Ok(()), |log| log.append(append, place, &mut context))
    }

    fn on_commit(&mut self, node: NodeIndex, term: u64, idx: u64) {
        let state = &mut self.nodes[node];
        if let Some(log) = &state.log {
            for config in log.changes(state.commit, idx, &self.table, &self.configs) {
                self.configs.commit(config, term);
            }
        }
        state.commit = state.commit.max(idx);
    }

    fn on_snapshot(&mut self, node: NodeIndex, term: u64, snap: &Snap) {
        let state = &mut self.nodes[node];
        state.snapshot = state.snapshot.max(snap.idx);
        state.snapshot_ever = state.snapshot_ever.max(snap.idx);
        if snap.op == "take" {
            return;
        }
        state.applied = state.applied.map(|applied| applied.max(snap.idx));
        let mut of_term = self.table.at(snap.idx).filter(|(_, it)| it.term == snap.snap_term);
        let known = of_term
            .find(|(_, it)| it.ch == snap.ch || !self.input.has_chain_hashes() && !it.is_undone());
        if let Some(log) = &mut state.log {
            let suffix = Truncation::of(log, snap.idx.saturating_add(1), term);
            log.install(snap, known.map(|(slot, _)| EntryRef { idx: snap.idx, slot }), &self.table);
            if log.last() < *suffix.removed.end() {
                state.overtaking.push(suffix);
            }
        }
    }

    fn on_cfg(
        &mut self,
        node: NodeIndex,
        term: u64,
        cfg: &Cfg,
        update: &mut Update,
    ) -> Result<(), ReplayError> {
        let state = &mut self.nodes[node];
        let voters = Voters::new(&mut self.names, &cfg.voters);
        let old = Voters::new(&mut self.names, &cfg.voters_old);
        let (Some(voters), Some(log)) = (voters, &mut state.log) else { return Ok(()) };
        if old.is_none() && !cfg.voters_old.is_empty() {
            return Ok(());
        }

        let configuration = Configuration { voters, old };
        let latest = log.config(&self.table);
        let mut context =
            LogContext::new(&mut self.table, &mut self.configs, &mut update.mismatches);
        let config = match log.configure(cfg.idx, &mut context)? {
            Configured::From(config) => config,
            Configured::Stale(known) => {
                update.stale = Some(known);
                return Ok(());
            }
            Configured::Unknown => return Ok(()),
        };

        // After a restart, some systems apply all changes in their log again.
        let is_reapplied = cfg.idx <= state.start_last && self.configs.get(latest).idx > cfg.idx;
        if let Some(is_committed) = state.was_committed_first(cfg.idx) {
            self.configs.note_activation(is_committed);
        }
        // No `commit` event covers a change that is known only from a snapshot.
        if cfg.idx <= state.snapshot {
            self.configs.commit(config, term);
        }

        self.configs.report(config, configuration);
        state.traced_configs.insert(config);
        if !is_reapplied {
            let past = state.active_config.replace(configuration);
            state.past_configs.extend(past.map(|past| (state.commit, past)));
            if state.past_configs.len() > PAST_CONFIGS_MAX {
                state.past_configs.pop_front();
            }
        } else if cfg.idx > state.bootstrapped_to {
            // The node is reapplying old changes, so its latest one is not in force yet, even if
            // `start` listed the same voters.
            state.traced_configs.remove(&latest);
            state.active_config = Some(configuration);
        }

        update.configured = Some(configuration);
        Ok(())
    }

    fn on_leader(&mut self, place: Place, term: u64, leader: &Leader, has_log: bool) -> ElectedLog {
        if self.led.len() < LED_MAX {
            *self.led.entry(term).or_default() |= 1 << place.node();
        }
        let state = &mut self.nodes[place.node()];
        if let Some(log) = &mut state.log {
            log.elected_at(leader.last);
        }
        let log = match elected(leader, term, state.log.as_ref(), &self.table) {
            // Without `append` events, the log may have grown since `start`.
            ElectedLog::Contradicted if !has_log => ElectedLog::Unknown,
            log => log,
        };
        let first_idx = match log {
            ElectedLog::Replayed(view) => Some(view.last.saturating_add(1)),
            ElectedLog::Unknown => Some(leader.last.saturating_add(1)),
            ElectedLog::Contradicted => None,
        };
        state.leading = Some(Leading { term, first_idx });
        if let (ElectedLog::Contradicted, Some(own)) = (log, &state.log) {
            self.contradictions.add_fault(&format!(
                "{} leads with a log that ends at index {} (term {}), but its log ends at {}",
                describe_place(place, &self.names),
                leader.last,
                leader.last_term,
                own.last()
            ));
        }
        log
    }
}

fn changes_log(kind: &TraceKind) -> bool {
    match kind {
        TraceKind::Start(_) | TraceKind::Append(_) | TraceKind::Trunc(_) => true,
        TraceKind::Snap(snap) => snap.op == "install",
        _ => false,
    }
}

/// Compares a `leader` event with the replayed log.
fn elected(leader: &Leader, term: u64, log: Option<&NodeLog>, table: &EntryTable) -> ElectedLog {
    let Some(log) = log else { return ElectedLog::Unknown };
    // The node may have appended entries of the new term before it traced the event.
    let view = log.before_term(term, table);
    let last_term = match view.tip.and_then(|tip| table.get(tip)) {
        Some(tip) => Some(tip.term),
        None if view.base.idx == 0 => Some(0),
        None => view.base.term,
    };
    let agrees =
        leader.last == view.last && last_term.is_none_or(|known| leader.last_term == known);
    let agrees_with_own =
        log.last() > view.last && leader.last == log.last() && leader.last_term == term;
    if agrees || agrees_with_own { ElectedLog::Replayed(view) } else { ElectedLog::Contradicted }
}
