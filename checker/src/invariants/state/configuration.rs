//! Cluster configurations, their quorums, and the history of configuration changes.
//!
//! A node uses the latest configuration in its log, committed or not (section 6 of the Raft paper;
//! 4.1 of the dissertation). Each entry therefore inherits its parent's configuration, unless it is
//! a [`ConfigChange`] itself. `cfg` events supply the contents of a change. Truncating a log
//! removes its changes, even if the node keeps using them.

use protocol::NodeId;

use crate::invariants::limits::NODES_MAX;
use crate::invariants::outcome::finding::list;
use crate::invariants::place::Names;

/// Maximum number of configuration changes in memory.
const CHANGES_MAX: usize = 4096;

/// Maximum number of voters for the exponential search for disjoint quorums.
const SEARCHED_VOTERS_MAX: u32 = 16;

/// A bit set of voters.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Voters(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct Configuration {
    pub voters: Voters,
    /// The old voters during joint consensus, when a quorum needs a majority of both sets.
    pub old: Option<Voters>,
}

/// An index into the [`ConfigHistory`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(crate) struct ConfigId(u16);

/// A log entry that changes the configuration.
#[derive(Clone, Debug, Default)]
pub(crate) struct ConfigChange {
    /// The index of its entry, 0 for the configuration of the empty log.
    pub idx: u64,
    /// The term of that entry.
    pub term: u64,
    /// The contents that nodes reported; more than one if they disagree.
    pub reported: Vec<Configuration>,
    /// Whether some node kept running after it added the change to its log. If none did, no quorum
    /// can have depended on the change.
    is_used: bool,
    /// The lowest term in which a node reported the entry as committed.
    committed_in: Option<u64>,
}

/// All configuration changes in any log. The first two elements stand for [`ConfigId::UNKNOWN`] and
/// [`ConfigId::ROOT`].
#[derive(Debug)]
pub(crate) struct ConfigHistory {
    configs: Vec<ConfigChange>,
    is_full: bool,
    /// The traces do not mark changes as `cfg` entries, so no configuration is known.
    is_inconsistent: bool,
    /// Some node activated a change before it knew the change to be committed.
    activates_before_commit: bool,
    /// Some node activated a change only after its commit. Systems that activate changes on apply
    /// never count quorums in an uncommitted configuration.
    activates_after_commit: bool,
}

impl ConfigId {
    pub const UNKNOWN: ConfigId = ConfigId(0);
    /// The configuration of the empty log.
    pub const ROOT: ConfigId = ConfigId(1);
}

impl Default for ConfigHistory {
    fn default() -> Self {
        ConfigHistory {
            configs: vec![ConfigChange::default(), ConfigChange::default()],
            is_full: false,
            is_inconsistent: false,
            activates_before_commit: false,
            activates_after_commit: false,
        }
    }
}

impl ConfigHistory {
    /// Adds a change. Returns [`ConfigId::UNKNOWN`] if the history is full.
    pub fn add(&mut self, idx: u64, term: u64) -> ConfigId {
        match u16::try_from(self.configs.len()) {
            Ok(id) if self.configs.len() < CHANGES_MAX => {
                self.configs.push(ConfigChange { idx, term, ..ConfigChange::default() });
                ConfigId(id)
            }
            _ => {
                self.is_full = true;
                ConfigId::UNKNOWN
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn get(&self, id: ConfigId) -> &ConfigChange {
        &self.configs[usize::from(id.0)]
    }

    /// Records the contents of a change, as a node reported them.
    pub fn report(&mut self, id: ConfigId, configuration: Configuration) {
        const REPORTS_MAX: usize = 8;
        let reported = &mut self.configs[usize::from(id.0)].reported;
        if id != ConfigId::UNKNOWN
            && !reported.contains(&configuration)
            && reported.len() < REPORTS_MAX
        {
            reported.push(configuration);
        }
    }

    pub(crate) fn mark_used(&mut self, id: ConfigId) {
        self.configs[usize::from(id.0)].is_used = true;
    }

    /// Records that a `cfg` event referred to an entry that is not a change.
    pub(crate) fn mark_inconsistent(&mut self) {
        self.is_inconsistent = true;
    }

    /// Records that a node in this term reported the change as committed.
    pub fn commit(&mut self, id: ConfigId, term: u64) {
        let known = &mut self.configs[usize::from(id.0)].committed_in;
        *known = Some(known.map_or(term, |known| known.min(term)));
    }

    /// Records whether a node knew a change to be committed when it activated the change.
    pub(crate) fn note_activation(&mut self, is_committed: bool) {
        self.activates_after_commit |= is_committed;
        self.activates_before_commit |= !is_committed;
    }

    /// Whether this change cannot have been in force in `term`: the system activates changes on
    /// apply, and no node reported this one as committed in `term` or earlier.
    pub fn is_pending(&self, config: &ConfigChange, term: u64) -> bool {
        let is_committed = config.idx == 0 || config.committed_in.is_some_and(|it| it <= term);
        self.activates_after_commit && !self.activates_before_commit && !is_committed
    }

    /// Whether a quorum may have depended on this change, although its contents are unknown.
    pub fn is_unreported(&self, config: &ConfigChange) -> bool {
        config.reported.is_empty() && config.is_used && !self.is_pending(config, u64::MAX)
    }

    /// Discards intermediate bootstrap configurations. Some systems begin every log with one change
    /// per initial voter, before the first election, and replay these changes after a restart. Only
    /// the last of them is ever used for quorums.
    pub(crate) fn forget_bootstrap(&mut self, is_led: impl Fn(u64) -> bool) {
        let initial = self.get(ConfigId::ROOT).reported.clone();
        let is_at = |config: &ConfigChange, idx: u64| config.idx == idx && !is_led(config.term);
        let mut last = 0;
        while self.configs.iter().skip(2).any(|config| is_at(config, last + 1)) {
            last += 1;
        }
        for config in self.configs.iter_mut().skip(2) {
            if is_at(config, last) && config.reported.is_empty() {
                config.reported.clone_from(&initial);
            } else if config.idx < last && !is_led(config.term) {
                config.reported.clear();
                config.is_used = false;
            }
        }
    }

    /// The changes that were active on some node, but whose contents are unknown.
    pub fn unreported(&self) -> impl Iterator<Item = &ConfigChange> {
        let is_in_force =
            |config: &&ConfigChange| self.activates_before_commit || config.committed_in.is_some();
        self.configs.iter().skip(2).filter(|config| self.is_unreported(config)).filter(is_in_force)
    }

    /// The configuration after a change, if it is known and all reports agree.
    pub fn in_force(&self, id: ConfigId) -> Option<Configuration> {
        match self.get(id).reported.as_slice() {
            [only] if id != ConfigId::UNKNOWN && !self.is_inconsistent => Some(*only),
            _ => None,
        }
    }

    pub fn all(&self) -> impl Iterator<Item = &ConfigChange> {
        self.configs.iter()
    }
}

impl Voters {
    /// `None` if the list is empty, or exceeds [`NODES_MAX`].
    pub fn new(names: &mut Names, voters: &[NodeId]) -> Option<Voters> {
        if voters.is_empty() || voters.len() > NODES_MAX {
            return None;
        }
        let mut set = 0;
        for voter in voters {
            set |= 1 << names.index(voter)?;
        }
        Some(Voters(set))
    }

    /// Whether these nodes hold a majority.
    pub fn has_majority(self, nodes: u64) -> bool {
        (self.0 & nodes).count_ones() > self.0.count_ones() / 2
    }

    fn list(self, names: &Names) -> String {
        list((0..NODES_MAX).filter(|node| self.0 & (1 << node) != 0).map(|node| names.name(node)))
    }
}

impl Configuration {
    /// Whether these nodes are a quorum.
    pub fn is_quorum(&self, nodes: u64) -> bool {
        self.has_quorum(nodes, |_| None)
    }

    /// Like [`Self::is_quorum`], where `size` may give the quorum of a number of voters.
    pub fn has_quorum(&self, nodes: u64, size: impl Fn(u32) -> Option<u32>) -> bool {
        self.old.into_iter().chain([self.voters]).all(|voters| match size(voters.0.count_ones()) {
            Some(size) => (voters.0 & nodes).count_ones() >= size,
            None => voters.has_majority(nodes),
        })
    }

    /// Whether these nodes include every voter.
    pub(crate) fn includes_all(&self, nodes: u64) -> bool {
        self.all() & !nodes == 0
    }

    /// All voters, old and new.
    pub fn all(&self) -> u64 {
        self.voters.0 | self.old.map_or(0, |old| old.0)
    }

    /// A quorum of `self` and a disjoint quorum of `other`. `None` if no such pair exists, or if
    /// there are too many voters to try all subsets.
    pub(crate) fn disjoint_quorums(&self, other: &Configuration) -> Option<(u64, u64)> {
        if self == other {
            return None;
        }
        let nodes: Vec<u64> = (0..NODES_MAX as u64)
            .map(|node| 1 << node)
            .filter(|bit| (self.all() | other.all()) & bit != 0)
            .collect();
        if nodes.len() as u32 > SEARCHED_VOTERS_MAX {
            return None;
        }
        let all = self.all() | other.all();
        (0..1_u64 << nodes.len()).find_map(|picked| {
            let set = nodes
                .iter()
                .enumerate()
                .filter(|(at, _)| picked & (1 << at) != 0)
                .fold(0, |set, (_, bit)| set | bit);
            let rest = all & !set;
            (self.is_quorum(set) && other.is_quorum(rest)).then_some((set, rest))
        })
    }

    pub fn describe(&self, names: &Names) -> String {
        match self.old {
            None => self.voters.list(names),
            Some(old) => {
                format!("{} together with {}", old.list(names), self.voters.list(names))
            }
        }
    }
}

/// Formats a bit set of nodes.
pub(crate) fn describe_set(set: u64, names: &Names) -> String {
    Voters(set).list(names)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn simple(set: u64) -> Configuration {
        Configuration { voters: Voters(set), old: None }
    }

    fn joint(old: u64, new: u64) -> Configuration {
        Configuration { voters: Voters(new), old: Some(Voters(old)) }
    }

    #[test]
    fn a_quorum_is_a_majority_of_each_half() {
        for (configuration, nodes, is_quorum) in [
            (simple(0b111), 0b011, true),
            (simple(0b111), 0b001, false),
            (simple(0b1111), 0b0011, false),
            (simple(0b1), 0b1, true),
            // Non-voters do not count.
            (simple(0b111), 0b1111_1001, false),
            (joint(0b00111, 0b11100), 0b00110, false),
            (joint(0b00111, 0b11100), 0b01110, true),
            (joint(0b00111, 0b11100), 0b11000, false),
        ] {
            assert_eq!(configuration.is_quorum(nodes), is_quorum, "{configuration:?} {nodes:b}");
        }
    }

    #[test]
    fn one_server_at_a_time_overlaps_and_two_do_not() {
        for (from, to, overlaps) in [
            (simple(0b0111), simple(0b1111), true),
            (simple(0b1111), simple(0b0111), true),
            (simple(0b00111), simple(0b11111), false),
            (simple(0b00111), simple(0b11100), false),
            (simple(0b0011), simple(0b1001), true),
            (simple(0b0011), simple(0b1100), false),
            (simple(0b00111), joint(0b00111, 0b11100), true),
            (joint(0b00111, 0b11100), simple(0b11100), true),
            (joint(0b00111, 0b11100), simple(0b11000), true),
            (joint(0b00111, 0b11100), simple(0b110_0000), false),
        ] {
            let found = from.disjoint_quorums(&to);
            assert_eq!(found.is_none(), overlaps, "{from:?} {to:?}: {found:?}");
        }
    }

    proptest! {
        #[test]
        fn disjoint_quorums_agrees_with_brute_force(a in 1..64_u64, b in 1..64_u64, old in 0..64_u64) {
            let first = if old == 0 { simple(a) } else { joint(old, a) };
            let second = simple(b);
            let pair = (0..64_u64).any(|x| (0..64_u64).any(|y| {
                x & y == 0 && first.is_quorum(x) && second.is_quorum(y)
            }));
            prop_assert_eq!(first != second && pair, first.disjoint_quorums(&second).is_some());
        }
    }
}
