//! Marks the applied entries in the entry table, and notices where the nodes' entries differ.

use protocol::trace::{Apply, ChainHash, TraceEvent, TraceKind};

use super::{Cluster, SKIPPED_MAX};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::state::configuration::ConfigId;
use crate::invariants::state::entry_table::{EntryInfo, Parent};
use crate::invariants::state::node_state::{Applied, AppliedIndex, Unmarked};

impl Cluster {
    /// Whether commits stand in for the applications that the input does not show.
    pub fn compares_commits(&self) -> bool {
        !self.supply.has("apply") || self.input.skips_states()
    }

    /// The node's applied index, if its state machine provably has not reached `idx`. Only commands
    /// count: some systems do not pass no-ops and configuration changes to the state machine.
    pub(crate) fn lags_behind(&self, node: NodeIndex, idx: u64) -> Option<u64> {
        let state = self.nodes.get(node)?;
        let applied = state.applied.filter(|it| *it < idx && !self.input.skips_states())?;
        let log = self.log(node).filter(|_| self.emitted_by(node).append)?;
        let may_be_skipped = |idx: u64| {
            let entry = log.at(idx).and_then(|entry| self.table.get(entry));
            entry.is_none_or(|entry| !entry.is_command)
        };
        let scanned_to = idx.min(applied.saturating_add(SKIPPED_MAX));
        let is_behind = idx > log.last() || !(applied + 1..=scanned_to).all(may_be_skipped);
        is_behind.then_some(applied)
    }

    /// The index that an `apply` refers to. If the event contradicts the node's log, the log takes
    /// precedence.
    pub(crate) fn which_applied(&self, node: NodeIndex, apply: &Apply) -> AppliedIndex {
        let named = AppliedIndex::Named(apply.idx);
        let Some(log) = self.log(node).filter(|_| self.emitted_by(node).append) else {
            return named;
        };
        let held = |idx: u64| log.at(idx).and_then(|entry| self.table.get(entry));
        let matches = |idx: u64| held(idx).is_some_and(|entry| entry.ch == apply.ch);
        if self.input.skips_states() || matches(apply.idx) {
            return named;
        }
        let applied =
            self.nodes[node].applied.filter(|applied| applied.checked_add(1) != Some(apply.idx));
        if let Some(applied) = applied {
            // Entries other than commands may have been skipped.
            let may_be_next = |idx: &u64| held(idx - 1).is_none_or(|entry| !entry.is_command);
            let first = applied.saturating_add(1);
            let next = (first..first.saturating_add(SKIPPED_MAX))
                .take_while(|idx| *idx <= log.last() && (*idx == first || may_be_next(idx)))
                .find(|idx| matches(*idx));
            if let Some(next) = next {
                return AppliedIndex::Misnamed(next);
            }
        }
        if apply.idx > log.last() { AppliedIndex::BeyondLog(log.last()) } else { named }
    }

    /// The index that the node applied; `None` if the index is beyond the node's log.
    pub(crate) fn applied_index(&self, node: NodeIndex, apply: &Apply) -> Option<u64> {
        match self.which_applied(node, apply) {
            AppliedIndex::Named(idx) | AppliedIndex::Misnamed(idx) => Some(idx),
            AppliedIndex::BeyondLog(_) => None,
        }
    }

    /// Marks the entries that an event applies. Returns those that could not be marked, by index.
    pub(super) fn mark_applied(
        &mut self,
        place: Place,
        event: &TraceEvent,
    ) -> Vec<(u64, Unmarked)> {
        let (node, term) = (place.node(), Some(event.head.term));
        match &event.kind {
            TraceKind::Apply(apply)
                if apply.ch != ChainHash::UNSAID
                    && self.which_applied(node, apply) == AppliedIndex::Named(apply.idx) =>
            {
                let applied = Applied { ch: apply.ch, entry_term: apply.entry_term, place, term };
                Vec::from_iter(self.mark(apply.idx, applied).err().map(|it| (apply.idx, it)))
            }
            TraceKind::Commit(commit) if self.compares_commits() => {
                let Some((first, last)) = self.newly_committed(node, commit.idx) else {
                    return Vec::new();
                };
                let mark = |idx| {
                    let entry = self.table.get(self.log(node)?.at(idx)?)?;
                    let applied = Applied { ch: entry.ch, entry_term: entry.term, place, term };
                    Some((idx, self.mark(idx, applied).err()?))
                };
                (first..=last).filter_map(mark).collect()
            }
            _ => Vec::new(),
        }
    }

    /// The first and the last index that a commit adds, and that no crash can undo.
    fn newly_committed(&self, node: NodeIndex, idx: u64) -> Option<(u64, u64)> {
        let log = self.log(node).filter(|log| idx <= log.last())?;

        // A sole voter may trace a commit before its fsync. So may a node whose voters are hidden.
        let in_force = self.in_force(node, idx);
        let is_alone = self.names.len() == 1
            || in_force.map_or(self.input.skips_states(), |it| self.can_commit(it, 1 << node));
        let may_be_early = !self.input.shows_each_fsync() || self.supply.is_early("commit");
        let last = if is_alone && may_be_early { idx.min(log.durable_to()) } else { idx };
        Some((self.nodes[node].commit.max(log.base().idx).min(last), last))
    }

    /// Marks an entry as applied, and adds it to the table if it is new.
    fn mark(&mut self, idx: u64, applied: Applied) -> Result<(), Unmarked> {
        let Applied { ch, entry_term, place, .. } = applied;
        let rival = |(_, info): (u16, &EntryInfo)| {
            let place = info.applied.filter(|_| !info.may_be(entry_term, ch))?;
            Some(Applied { ch: info.ch, entry_term: info.term, place, term: None })
        };
        if let Some(earlier) = self.table.at(idx).find_map(rival) {
            return Err(Unmarked::Differs { earlier, applied });
        }

        let interned =
            self.table.intern(idx, (entry_term, ch), Parent::Unknown, None, ConfigId::UNKNOWN);
        let entry = interned.map_err(Unmarked::NotInterned)?.entry;
        if let Some(info) = self.table.get_mut(entry) {
            info.applied = info.applied.or(Some(place));
        }
        Ok(())
    }
}
