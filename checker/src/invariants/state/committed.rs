//! Derives the committed entries from `synced` events, without trusting any commit index.
//!
//! An entry of term T is committed, with all its predecessors, once a quorum has persisted it while
//! in term T (section 5.4.2 of the Raft paper). These nodes must be a quorum in every configuration
//! that the leader of T may have used: the configuration in force at the entry, and each
//! configuration of term T at a higher index in any node's log. If the configuration at the entry
//! is unknown, they must be a quorum in every reported configuration.
//!
//! Some systems activate a configuration only when they apply its entry. In such systems, that
//! entry and later entries count as committed only if a node reported the configuration as
//! committed in term T or earlier.
//!
//! These rules may miss a violation near a configuration change, but never report a false one.
//!
//! Cost: one pass over the entry table.

use std::collections::{BTreeMap, BTreeSet};

use crate::invariants::state::configuration::{ConfigChange, ConfigHistory, ConfigId};
use crate::invariants::state::entry_table::{EntryInfo, EntryRef, EntryTable};

/// The committed entries.
#[derive(Debug, Default)]
pub(crate) struct Committed {
    /// The heads of each term. A *head* is a committed entry without a committed descendant in its
    /// term. There is one head per term, unless the term had two leaders.
    heads: BTreeMap<u64, Vec<EntryRef>>,
    /// Heads whose log holds all committed entries of earlier terms.
    complete: BTreeSet<EntryRef>,
}

impl Committed {
    pub fn new(table: &EntryTable, configs: &ConfigHistory) -> Committed {
        let quorums = QuorumTest::new(configs);
        let mut heads: BTreeMap<u64, Vec<EntryRef>> = BTreeMap::new();
        for idx in table.indexes() {
            for (slot, info) in table.at(idx) {
                if info.durable == 0 || !quorums.is_committed(idx, info) {
                    continue;
                }
                let entry = EntryRef { idx, slot };
                let term_heads = heads.entry(info.term).or_default();
                // Entries are visited in index order, so this entry replaces any head that is its
                // ancestor.
                term_heads.retain(|head| table.ancestor(entry, head.idx) != Some(*head));
                term_heads.push(entry);
            }
        }
        Committed::of_heads(heads, table)
    }

    /// The entries up to these heads, each keyed by a term in which it was committed.
    pub(crate) fn of_heads(heads: BTreeMap<u64, Vec<EntryRef>>, table: &EntryTable) -> Committed {
        let mut complete = BTreeSet::new();
        let mut before: Option<&Vec<EntryRef>> = None;
        for term_heads in heads.values() {
            if let [head] = term_heads.as_slice() {
                let reaches = |last: &EntryRef| {
                    complete.contains(last)
                        && last.idx <= head.idx
                        && table.ancestor(*head, last.idx) == Some(*last)
                };
                if before.is_none_or(|before| matches!(before.as_slice(), [last] if reaches(last)))
                {
                    complete.insert(*head);
                }
            }
            before = Some(term_heads);
        }
        Committed { heads, complete }
    }

    /// Marks the committed entries and their ancestors in the table.
    pub fn mark(&self, table: &mut EntryTable) {
        for &head in self.heads.values().flatten() {
            let mut at = Some(head);
            while let Some(entry) = at
                && let Some(info) = table.get_mut(entry)
                && !info.is_committed
            {
                info.is_committed = true;
                at = table.before(entry);
            }
        }
    }

    /// The last committed entries of each term.
    pub fn heads(&self) -> impl Iterator<Item = (u64, &[EntryRef])> {
        self.heads.iter().map(|(term, heads)| (*term, heads.as_slice()))
    }

    /// The heads of all terms before this one, latest first.
    pub(crate) fn heads_before(&self, term: u64) -> impl Iterator<Item = EntryRef> {
        self.heads.range(..term).rev().flat_map(|(_, heads)| heads.iter().copied())
    }

    /// Whether a log with this head also has all committed entries of earlier terms.
    pub(crate) fn reaches_all_before(&self, head: EntryRef) -> bool {
        self.complete.contains(&head)
    }
}

/// Tests an entry against every configuration in which it may have been committed.
struct QuorumTest<'a> {
    configs: &'a ConfigHistory,
    /// The configuration changes, by the term of their entry.
    by_term: BTreeMap<u64, Vec<&'a ConfigChange>>,
    /// Whether the contents of some configuration change are unknown.
    has_unreported: bool,
}

impl QuorumTest<'_> {
    fn new(configs: &ConfigHistory) -> QuorumTest<'_> {
        let mut by_term: BTreeMap<u64, Vec<&ConfigChange>> = BTreeMap::new();
        for config in configs.all().skip(2) {
            by_term.entry(config.term).or_default().push(config);
        }
        let has_unreported = configs.all().skip(2).any(|config| configs.is_unreported(config));
        QuorumTest { configs, by_term, has_unreported }
    }

    fn is_committed(&self, idx: u64, info: &EntryInfo) -> bool {
        let later = self.by_term.get(&info.term).map_or(&[][..], Vec::as_slice);
        let later = || later.iter().filter(|config| config.idx > idx);
        if later().any(|config| self.configs.is_unreported(config)) {
            return false;
        }
        let is_quorum = |config: &ConfigChange| {
            config.reported.iter().all(|reported| reported.is_quorum(info.durable))
        };
        let config = self.configs.get(info.config);
        let in_force = if info.config != ConfigId::UNKNOWN && !config.reported.is_empty() {
            is_quorum(config) && !self.configs.is_pending(config, info.term)
        } else {
            let mut reported = self.configs.all().flat_map(|config| &config.reported).peekable();
            !self.has_unreported
                && reported.peek().is_some()
                && reported.all(|reported| reported.is_quorum(info.durable))
        };
        in_force && later().all(|config| is_quorum(config))
    }
}
