//! One node's log and its durable prefix, replayed from the node's trace.

use std::collections::VecDeque;

use protocol::trace::{Append, ChainHash, Entry, Snap, Start};

use crate::invariants::place::Place;
use crate::invariants::state::configuration::{ConfigHistory, ConfigId};
use crate::invariants::state::entry_table::{
    EntryRef, EntryTable, InternError, Interned, Mismatch, Parent,
};

/// The position before a log's first entry, such as the end of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Base {
    /// 0 if nothing was compacted.
    pub idx: u64,
    /// The term of the entry at `idx`, if known.
    pub term: Option<u64>,
    /// The entry at `idx`; [`Parent::Root`] if `idx` is 0.
    pub entry: Parent,
    /// The configuration in force at `idx`.
    pub config: ConfigId,
}

/// An immutable view of a log.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogView {
    pub base: Base,
    /// The last index.
    pub last: u64,
    /// The last entry, unless the view ends at the base.
    pub tip: Option<EntryRef>,
    /// The entry after the base, even if it is beyond `last`.
    pub after_base: Option<EntryRef>,
}

/// Why an event could not be applied to the replayed log.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ReplayError {
    /// The event contradicts the node's earlier events.
    Contradiction(String),
    /// The event has no chain hash for this entry.
    MissingHash { idx: u64, term: u64 },
    /// The table has evicted the entry, or has no slot for it.
    OverCapacity(String),
}

fn contradiction<T>(what: impl Into<String>) -> Result<T, ReplayError> {
    Err(ReplayError::Contradiction(what.into()))
}

/// The entries from which a restarted node continues. Some systems keep obsolete entries after they
/// install a snapshot, so that the log ends before the snapshot or has a hole. The obsolete entries
/// are omitted.
pub(crate) fn live_tail(start: &Start) -> &[Entry] {
    let Start { snap_idx, tail, .. } = start;
    let is_old_end =
        |pair: &[Entry]| pair[0].0 <= *snap_idx && pair[0].0.saturating_add(1) < pair[1].0;
    let after_hole = tail.windows(2).rposition(is_old_end).map_or(0, |at| at + 1);
    let ends_before = tail.last().is_some_and(|last| last.0 < *snap_idx);
    if ends_before { &[] } else { &tail[after_hole..] }
}

/// Rejects entries without a chain hash, which cannot be compared across logs.
fn without_hash(entries: &[Entry]) -> Result<(), ReplayError> {
    match entries.iter().find(|entry| entry.3 == ChainHash::UNSAID) {
        Some(entry) => Err(ReplayError::MissingHash { idx: entry.0, term: entry.1 }),
        None => Ok(()),
    }
}

/// An entry that violates Log Matching, and the kind of mismatch.
pub(crate) type MismatchedEntry = (EntryRef, Mismatch);

/// The configuration change that a `cfg` event refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Configured {
    From(ConfigId),
    /// The log's snapshot covers a later change, at this index.
    Stale(u64),
    Unknown,
}

/// The shared state that log replay updates.
pub(crate) struct LogContext<'a> {
    pub table: &'a mut EntryTable,
    pub configs: &'a mut ConfigHistory,
    /// Collects violations of Log Matching.
    pub mismatches: &'a mut Vec<MismatchedEntry>,
}

impl<'a> LogContext<'a> {
    pub fn new(
        table: &'a mut EntryTable,
        configs: &'a mut ConfigHistory,
        mismatches: &'a mut Vec<MismatchedEntry>,
    ) -> Self {
        LogContext { table, configs, mismatches }
    }
}

/// A replayed log. Its entries are references into the [`EntryTable`].
#[derive(Debug)]
pub(crate) struct NodeLog {
    base: Base,
    /// The table slot of each entry after the base.
    slots: VecDeque<u16>,
    /// The durable prefix ends here, according to the node.
    durable_to: u64,
    /// Set if the last `append` only repeated existing entries, up to this index. A correct node
    /// keeps the entries after that index, but a buggy one truncates them. The last index in a
    /// later `leader` event shows whether the node truncated them.
    may_end: Option<u64>,
}

impl NodeLog {
    /// The log at a `start` event. `before` is the previous incarnation's log, if known. `initial`
    /// is the initial configuration, if the cluster was bootstrapped from a snapshot.
    pub(crate) fn from_start(
        start: &Start,
        place: Place,
        (before, initial): (Option<&NodeLog>, Option<ConfigId>),
        context: &mut LogContext<'_>,
    ) -> Result<NodeLog, ReplayError> {
        let Start { first, last, last_term, snap_idx, snap_term, .. } = start;
        let tail = live_tail(start);
        without_hash(&start.tail)?;
        let first = if tail.len() < start.tail.len() {
            tail.first().map_or(snap_idx.saturating_add(1), |entry| entry.0)
        } else {
            *first
        };
        let Some(base_idx) = first.checked_sub(1) else {
            return contradiction("`start` gives 0 as its first index; indexes begin at 1");
        };

        let is_valid_empty =
            tail.is_empty() && (*last == 0 || *last == base_idx || last <= snap_idx);
        let is_valid_tail = tail.last().is_some_and(|entry| {
            entry.0 == *last
                && entry.1 == *last_term
                && last.checked_sub(base_idx) == Some(tail.len() as u64)
        });
        if !is_valid_empty && !is_valid_tail {
            return contradiction(format!(
                "`start` gives the log range {first} to {last} (term {last_term}), but its tail \
                 has {} entries{}",
                tail.len(),
                tail.last().map_or(String::new(), |entry| format!(
                    " up to {} (term {})",
                    entry.0, entry.1
                ))
            ));
        }

        // An empty log continues after the snapshot.
        let base_idx = if tail.is_empty() { base_idx.max(*snap_idx) } else { base_idx };
        let term = (base_idx > 0 && base_idx == *snap_idx).then_some(*snap_term);
        let held = before.and_then(|log| log.at(base_idx));
        let held = held.and_then(|entry| Some((entry, context.table.get(entry)?)));
        let base = match (held, term) {
            _ if base_idx == 0 => {
                Base { idx: 0, term: None, entry: Parent::Root, config: ConfigId::ROOT }
            }
            (Some((entry, info)), Some(known)) if info.term == known => {
                Base { idx: base_idx, term, entry: Parent::Slot(entry.slot), config: info.config }
            }
            _ => {
                let config = initial.unwrap_or(ConfigId::UNKNOWN);
                Base { idx: base_idx, term, entry: Parent::Unknown, config }
            }
        };
        let mut log = NodeLog { base, slots: VecDeque::new(), durable_to: base_idx, may_end: None };

        // Entries below the table's floor were checked before their eviction.
        let settled = context.table.floor().min(start.snap_idx);
        let skipped = usize::try_from(settled.saturating_sub(base_idx).saturating_sub(1));
        let skipped = skipped.unwrap_or(usize::MAX).min(tail.len());
        if let Some(last_skipped) = skipped.checked_sub(1).and_then(|at| tail.get(at)) {
            if Some(last_skipped.0) != base_idx.checked_add(skipped as u64) {
                return contradiction(format!(
                    "its tail names index {} out of order",
                    last_skipped.0
                ));
            }
            log.base = Base {
                idx: last_skipped.0,
                term: Some(last_skipped.1),
                entry: Parent::Unknown,
                config: ConfigId::UNKNOWN,
            };
        }

        log.extend(&tail[skipped..], place, context)?;
        log.durable_to = log.last();
        Ok(log)
    }

    pub fn base(&self) -> Base {
        self.base
    }

    pub fn last(&self) -> u64 {
        self.base.idx.saturating_add(self.slots.len() as u64)
    }

    /// The end of the durable prefix.
    pub fn durable_to(&self) -> u64 {
        self.durable_to
    }

    /// Term and index of the last entry that is certainly durable; `None` if unknown.
    pub(crate) fn durable_end(&self, table: &EntryTable) -> Option<(u64, u64)> {
        let last = self.durable_to.min(self.last()).min(self.may_end.unwrap_or(u64::MAX));
        if last <= self.base.idx {
            return match self.base.idx {
                0 => Some((0, 0)),
                idx => Some((self.base.term?, idx)),
            };
        }
        Some((table.get(self.at(last)?)?.term, last))
    }

    /// Term and index of the last entry; `None` if the term is not known.
    pub fn end(&self, table: &EntryTable) -> Option<(u64, u64)> {
        let last = self.last();
        let term = match self.tip() {
            Some(tip) => table.get(tip)?.term,
            None if last == 0 => 0,
            None => self.base.term.filter(|_| last == self.base.idx)?,
        };
        Some((term, last))
    }

    /// The entry at an index, if the log has it.
    pub fn at(&self, idx: u64) -> Option<EntryRef> {
        if idx == self.base.idx && idx > 0 {
            return match self.base.entry {
                Parent::Slot(slot) => Some(EntryRef { idx, slot }),
                _ => None,
            };
        }
        let offset = idx.checked_sub(self.base.idx)?.checked_sub(1)?;
        let slot = *self.slots.get(usize::try_from(offset).ok()?)?;
        Some(EntryRef { idx, slot })
    }

    /// The last entry, if known.
    pub fn tip(&self) -> Option<EntryRef> {
        self.at(self.last())
    }

    /// The latest configuration in the log.
    pub fn config(&self, table: &EntryTable) -> ConfigId {
        if self.slots.is_empty() {
            return self.base.config;
        }
        self.tip().and_then(|tip| table.get(tip)).map_or(ConfigId::UNKNOWN, |tip| tip.config)
    }

    /// The configuration in force at an index, if the log has that index.
    pub(crate) fn config_at(&self, idx: u64, table: &EntryTable) -> Option<ConfigId> {
        if idx == self.base.idx {
            return Some(self.base.config);
        }
        Some(table.get(self.at(idx)?)?.config)
    }

    /// The known configuration changes in `from + 1..=to`, latest first.
    pub fn changes(
        &self,
        from: u64,
        to: u64,
        table: &EntryTable,
        configs: &ConfigHistory,
    ) -> Vec<ConfigId> {
        let mut changes = Vec::new();
        let mut at = to.min(self.last());
        while at > from
            && let Some(config) = self.config_at(at, table)
            && config != ConfigId::UNKNOWN
            && configs.get(config).idx > from
        {
            changes.push(config);
            at = configs.get(config).idx - 1;
        }
        changes
    }

    /// The log without its trailing entries of this term.
    pub(crate) fn before_term(&self, term: u64, table: &EntryTable) -> LogView {
        let mut last = self.last();
        while last > self.base.idx
            && let Some(entry) = self.at(last)
            && table.get(entry).is_some_and(|entry| entry.term == term)
        {
            last -= 1;
        }
        let tip = (last > self.base.idx).then(|| self.at(last)).flatten();
        let after_base = self.base.idx.checked_add(1).and_then(|idx| self.at(idx));
        LogView { base: self.base, last, tip, after_base }
    }

    /// Whether the entries `1..=to_idx` are all configuration changes.
    pub(crate) fn begins_with_changes(
        &self,
        to_idx: u64,
        table: &EntryTable,
        configs: &ConfigHistory,
    ) -> bool {
        self.base.idx == 0
            && (1..=to_idx).all(|idx| {
                self.config_at(idx, table).is_some_and(|config| configs.get(config).idx == idx)
            })
    }

    pub fn append(
        &mut self,
        append: &Append,
        place: Place,
        context: &mut LogContext<'_>,
    ) -> Result<(), ReplayError> {
        without_hash(&append.ents)?;

        // Some nodes still accept entries that their snapshot covers. These are ignored, unless one
        // conflicts with the snapshot's last entry.
        let base = self.base;
        let below =
            append.ents.iter().take_while(|entry| entry.0 <= base.idx && entry.0 > 0).count();
        let (below, after_base) = append.ents.split_at(below);
        let is_other = |entry: &Entry| base.term.is_some_and(|term| term != entry.1);
        if below.iter().any(|entry| entry.0 == base.idx && is_other(entry)) {
            return contradiction(format!(
                "the entry appended at index {} differs in its term from the end of the snapshot",
                base.idx
            ));
        }
        if after_base.is_empty() && !below.is_empty() {
            return Ok(());
        }

        let known = self.count_known(after_base, context.table);
        let Some(&Entry(first, ..)) = after_base.get(known) else {
            // Some nodes trace every entry that they receive, including duplicates.
            self.may_end = append.ents.last().map(|entry| entry.0).filter(|at| *at < self.last());
            return Ok(());
        };

        let last = self.last();
        if first <= self.base.idx || Some(first) > last.checked_add(1) {
            return contradiction(format!(
                "entries are appended from index {first}, but its log spans {} to {last}",
                self.base.idx.saturating_add(1)
            ));
        }

        // An overwrite truncates the rest of the log.
        self.remove_from(first);
        self.extend(&after_base[known..], place, context)
    }

    /// The length of the prefix of `entries` that the log already has.
    fn count_known(&self, entries: &[Entry], table: &EntryTable) -> usize {
        let first = entries.first().map_or(0, |entry| entry.0);
        let is_held = |(nth, Entry(idx, term, _, ch)): &(usize, &Entry)| {
            let held = self.at(*idx).and_then(|entry| table.get(entry));
            first.checked_add(*nth as u64) == Some(*idx)
                && held.is_some_and(|held| (held.term, held.ch) == (*term, *ch))
        };
        entries.iter().enumerate().take_while(is_held).count()
    }

    /// Resolves `may_end` at a `leader` event: if the event's last index equals `may_end`, the node
    /// did truncate its log there.
    pub(crate) fn elected_at(&mut self, last: u64) {
        if self.may_end.take() == Some(last) {
            self.remove_from(last.saturating_add(1));
        }
    }

    pub fn truncate(&mut self, from_idx: u64) -> Result<(), ReplayError> {
        if from_idx <= self.base.idx {
            return contradiction(format!(
                "its log is truncated from index {from_idx}, but it begins after {}",
                self.base.idx
            ));
        }
        self.remove_from(from_idx);
        Ok(())
    }

    pub fn synced(&mut self, idx: u64) -> Result<(), ReplayError> {
        let last = self.last();
        if idx > last {
            return contradiction(format!(
                "`synced` reports index {idx} as durable, but its log ends at {last}"
            ));
        }
        self.durable_to = self.durable_to.max(idx);
        self.may_end = self.may_end.filter(|end| idx <= *end);
        Ok(())
    }

    /// Installs a snapshot. If the log has the snapshot's last entry, the entries after that entry
    /// are retained (section 7 of the Raft paper).
    pub fn install(&mut self, snap: &Snap, entry: Option<EntryRef>, table: &EntryTable) {
        self.durable_to = self.durable_to.max(snap.idx.min(self.last()));
        let holds = |entry: EntryRef| table.get(entry).is_some_and(|it| it.term == snap.snap_term);
        if snap.idx <= self.base.idx || self.at(snap.idx).is_some_and(holds) {
            return;
        }
        self.slots.clear();
        let entry = entry.map_or(Parent::Unknown, |entry| Parent::Slot(entry.slot));
        self.base = Base {
            idx: snap.idx,
            term: Some(snap.snap_term),
            entry,
            config: match entry {
                Parent::Slot(slot) => table
                    .get(EntryRef { idx: snap.idx, slot })
                    .map_or(ConfigId::UNKNOWN, |entry| entry.config),
                _ => ConfigId::UNKNOWN,
            },
        };
        self.durable_to = snap.idx;
    }

    /// Finds the configuration change at `idx` for a `cfg` event. If the change was unknown, it is
    /// created, and the later entries inherit its configuration.
    pub fn configure(
        &mut self,
        idx: u64,
        context: &mut LogContext<'_>,
    ) -> Result<Configured, ReplayError> {
        let base = self.base;
        if idx > self.last() {
            return Ok(Configured::Unknown);
        }

        if idx <= base.idx {
            // The change was compacted away.
            let known = context.configs.get(base.config).idx;
            if base.config != ConfigId::UNKNOWN && known >= idx {
                return Ok(match known == idx {
                    true => Configured::From(base.config),
                    false => Configured::Stale(known),
                });
            }

            let config = context.configs.add(idx, base.term.unwrap_or_default());
            self.base.config = config;
            self.replace_config(base.idx.saturating_add(1), base.config, config, context.table);
            return Ok(Configured::From(config));
        }

        let Some((entry, info)) =
            self.at(idx).and_then(|entry| Some((entry, *context.table.get(entry)?)))
        else {
            return Ok(Configured::Unknown);
        };
        if info.config == ConfigId::UNKNOWN {
            let config = context.configs.add(idx, info.term);
            self.replace_config(entry.idx, info.config, config, context.table);
            return Ok(Configured::From(config));
        }

        if context.configs.get(info.config).idx != idx {
            context.configs.mark_inconsistent();
            return contradiction(format!(
                "`cfg` reports a configuration change at index {idx}, but the kind of that entry \
                 is not `cfg`"
            ));
        }
        Ok(Configured::From(info.config))
    }

    fn replace_config(&self, from: u64, old: ConfigId, new: ConfigId, table: &mut EntryTable) {
        let mut idx = from;
        while let Some(entry) = self.at(idx)
            && let Some(info) = table.get_mut(entry)
            && info.config == old
        {
            info.config = new;
            idx = idx.saturating_add(1);
        }
    }

    /// Moves the base up to `floor`. Returns false if the log ends below `floor`.
    pub(crate) fn forget_below(&mut self, floor: u64, table: &EntryTable) -> bool {
        if floor > self.last() {
            return false;
        }
        while self.base.idx < floor
            && let Some(slot) = self.slots.pop_front()
        {
            self.base.idx += 1;
            self.base.entry = Parent::Slot(slot);
        }
        if let Parent::Slot(slot) = self.base.entry
            && let Some(info) = table.get(EntryRef { idx: self.base.idx, slot })
        {
            (self.base.term, self.base.config) = (Some(info.term), info.config);
        }
        true
    }

    fn remove_from(&mut self, from_idx: u64) {
        self.may_end = None;
        let kept = from_idx.saturating_sub(self.base.idx).saturating_sub(1);
        self.slots.truncate(usize::try_from(kept).unwrap_or(usize::MAX));
        self.durable_to = self.durable_to.min(from_idx.saturating_sub(1));
    }

    fn extend(
        &mut self,
        entries: &[Entry],
        place: Place,
        context: &mut LogContext<'_>,
    ) -> Result<(), ReplayError> {
        let mut parent = match self.slots.back() {
            Some(&slot) => Parent::Slot(slot),
            None => self.base.entry,
        };
        let mut config = self.config(context.table);

        for Entry(idx, term, kind, ch) in entries {
            let last = self.last();
            if last.checked_add(1) != Some(*idx) {
                return contradiction(format!("index {idx} directly follows index {last}"));
            }

            let interned = context.table.intern(*idx, (*term, *ch), parent, Some(place), config);
            let Interned { entry, is_new, mismatch } = interned.map_err(|error| {
                ReplayError::OverCapacity(match error {
                    InternError::Evicted => format!(
                        "index {idx} was evicted from memory, which holds the entries from {}",
                        context.table.floor()
                    ),
                    InternError::TooMany => format!("too many different entries at index {idx}"),
                })
            })?;

            if let Some(info) = context.table.get_mut(entry) {
                // An entry counts as a command only if all logs agree.
                info.is_command = kind == "cmd" && (is_new || info.is_command);
            }
            if is_new
                && kind == "cfg"
                && let Some(info) = context.table.get_mut(entry)
            {
                info.config = context.configs.add(*idx, *term);
            }

            if let Some(Mismatch::After(slot)) = mismatch
                && context.table.has_duplicate_hash(EntryRef { idx: idx - 1, slot })
            {
                return contradiction(format!(
                    "the entry at index {} has the same chain hash as in another trace, but a \
                     different term",
                    idx - 1
                ));
            }

            context.mismatches.extend(mismatch.map(|mismatch| (entry, mismatch)));
            config = context.table.get(entry).map_or(ConfigId::UNKNOWN, |info| info.config);
            parent = Parent::Slot(entry.slot);
            self.slots.push_back(entry.slot);
        }

        Ok(())
    }
}
