//! Configurations: which nodes vote, what a quorum is, and which configuration is in force in a log.
//!
//! A node uses the latest configuration in its log, committed or not (section 6 of the paper; 4.1 of
//! Ongaro's dissertation), so the configuration belongs to the entry at the log's end and is
//! inherited along the log. Each entry of a change is a [`Point`]; `cfg` events say what it holds. A
//! cut of the log takes its points with it, whatever the node goes on to believe.

use protocol::NodeId;

use super::NODES_MAX;
use super::finding::list;
use super::place::Names;

/// Most changes of the configuration that are remembered.
const POINTS_MAX: usize = 4096;

/// Most voters of two configurations for which every pair of quorums is tried.
const TRIED_VOTERS_MAX: u32 = 16;

/// Voters as bits, one for each node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Voters(pub u64);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct Configuration {
    pub voters: Voters,
    /// In joint consensus, the old voters: a quorum is one of both.
    pub old: Option<Voters>,
}

/// A point of the log from which a configuration is in force.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub(super) struct PointId(u16);

/// What is known of a point.
#[derive(Clone, Debug, Default)]
pub(super) struct Point {
    /// The index of its entry, 0 for the configuration of the empty log.
    pub idx: u64,
    /// The term of that entry.
    pub term: u64,
    /// What nodes said of it; more than one if they contradict each other.
    pub said: Vec<Configuration>,
    /// A node did something with it in its log. If none did, nothing was counted by it.
    has_mattered: bool,
    /// The lowest term in which a node called its entry committed.
    committed_in: Option<u64>,
}

/// Every point.
#[derive(Debug)]
pub(super) struct Points {
    points: Vec<Point>,
    is_full: bool,
    /// Traces do not say which entries are changes: nothing is known of any configuration.
    are_distrusted: bool,
    /// A configuration came into force somewhere before its entry was known to be committed,
    in_force_early: bool,
    /// or only then: some systems put one in force when they apply it, and never count by a change that
    /// is not committed.
    in_force_late: bool,
}

impl PointId {
    /// Not known.
    pub const UNKNOWN: PointId = PointId(0);
    /// The configuration of the empty log.
    pub const ROOT: PointId = PointId(1);
}

impl Default for Points {
    fn default() -> Self {
        Points {
            points: vec![Point::default(), Point::default()],
            is_full: false,
            are_distrusted: false,
            in_force_early: false,
            in_force_late: false,
        }
    }
}

impl Points {
    /// A new point; unknown if there are too many.
    pub fn add(&mut self, idx: u64, term: u64) -> PointId {
        match u16::try_from(self.points.len()) {
            Ok(id) if self.points.len() < POINTS_MAX => {
                self.points.push(Point { idx, term, ..Point::default() });
                PointId(id)
            }
            _ => {
                self.is_full = true;
                PointId::UNKNOWN
            }
        }
    }

    pub fn is_full(&self) -> bool {
        self.is_full
    }

    pub fn get(&self, id: PointId) -> &Point {
        &self.points[usize::from(id.0)]
    }

    /// A node says what is in force from this point.
    pub fn say(&mut self, id: PointId, configuration: Configuration) {
        const SAID_MAX: usize = 8;
        let said = &mut self.points[usize::from(id.0)].said;
        if id != PointId::UNKNOWN && !said.contains(&configuration) && said.len() < SAID_MAX {
            said.push(configuration);
        }
    }

    /// A node goes on with this point in its log.
    pub fn matters(&mut self, id: PointId) {
        self.points[usize::from(id.0)].has_mattered = true;
    }

    /// A change is said to be where no log has one.
    pub fn distrust(&mut self) {
        self.are_distrusted = true;
    }

    /// A node in this term called a point's entry committed.
    pub fn commit(&mut self, id: PointId, term: u64) {
        let known = &mut self.points[usize::from(id.0)].committed_in;
        *known = Some(known.map_or(term, |known| known.min(term)));
    }

    /// A node has put a configuration in force, before it knew it to be committed or only then.
    pub fn come_in_force(&mut self, is_committed: bool) {
        self.in_force_late |= is_committed;
        self.in_force_early |= !is_committed;
    }

    /// Whether changes take effect when they are applied, and this one was not committed up to `term`.
    pub fn is_pending(&self, point: &Point, term: u64) -> bool {
        let is_committed = point.idx == 0 || point.committed_in.is_some_and(|it| it <= term);
        self.in_force_late && !self.in_force_early && !is_committed
    }

    /// Whether something may have been counted by a point whose content is unknown.
    pub fn is_unsaid(&self, point: &Point) -> bool {
        point.said.is_empty() && point.has_mattered && !self.is_pending(point, u64::MAX)
    }

    /// Some systems begin every log with a change for each voter that the cluster was founded with,
    /// before there is a leader, and apply these changes again when they restart. The configurations in
    /// between are never used for quorums.
    pub fn forget_bootstrap(&mut self, is_led: impl Fn(u64) -> bool) {
        let founded_with = self.get(PointId::ROOT).said.clone();
        let is_at = |point: &Point, idx: u64| point.idx == idx && !is_led(point.term);
        let mut last = 0;
        while self.points.iter().skip(2).any(|point| is_at(point, last + 1)) {
            last += 1;
        }
        for point in self.points.iter_mut().skip(2) {
            if is_at(point, last) && point.said.is_empty() {
                point.said.clone_from(&founded_with);
            } else if point.idx < last && !is_led(point.term) {
                point.said.clear();
                point.has_mattered = false;
            }
        }
    }

    /// Points that were in force somewhere, and whose content is unknown.
    pub fn untold(&self) -> impl Iterator<Item = &Point> {
        let is_in_force = |point: &&Point| self.in_force_early || point.committed_in.is_some();
        self.points.iter().skip(2).filter(|point| self.is_unsaid(point)).filter(is_in_force)
    }

    /// The configuration in force from a point, if it is known and not contradicted.
    pub fn in_force(&self, id: PointId) -> Option<Configuration> {
        match self.get(id).said.as_slice() {
            [only] if id != PointId::UNKNOWN && !self.are_distrusted => Some(*only),
            _ => None,
        }
    }

    /// Everything that was ever said of configurations.
    pub fn all(&self) -> impl Iterator<Item = &Point> {
        self.points.iter()
    }
}

impl Voters {
    /// `None` if there are none, or too many to tell apart.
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
        self.voters.has_majority(nodes) && self.old.is_none_or(|old| old.has_majority(nodes))
    }

    /// Whether these nodes are all voters.
    pub fn is_everybody(&self, nodes: u64) -> bool {
        self.all() & !nodes == 0
    }

    /// All voters, old and new.
    pub fn all(&self) -> u64 {
        self.voters.0 | self.old.map_or(0, |old| old.0)
    }

    /// Two quorums, one of each, that share no node; `None` if there are none, or if there are too
    /// many voters to try.
    pub fn disjoint_quorums(&self, other: &Configuration) -> Option<(u64, u64)> {
        if self == other {
            return None;
        }
        let nodes: Vec<u64> = (0..NODES_MAX as u64)
            .map(|node| 1 << node)
            .filter(|bit| (self.all() | other.all()) & bit != 0)
            .collect();
        if nodes.len() as u32 > TRIED_VOTERS_MAX {
            return None;
        }
        let everybody = self.all() | other.all();
        (0..1_u64 << nodes.len()).find_map(|picked| {
            let set = nodes
                .iter()
                .enumerate()
                .filter(|(at, _)| picked & (1 << at) != 0)
                .fold(0, |set, (_, bit)| set | bit);
            let rest = everybody & !set;
            (self.is_quorum(set) && other.is_quorum(rest)).then_some((set, rest))
        })
    }

    /// In words.
    pub fn describe(&self, names: &Names) -> String {
        match self.old {
            None => self.voters.list(names),
            Some(old) => {
                format!("{} together with {}", old.list(names), self.voters.list(names))
            }
        }
    }
}

/// Nodes as bits, in words.
pub(super) fn describe_set(set: u64, names: &Names) -> String {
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
            // Nodes that are no voters do not count.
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
        fn overlap_is_what_trying_all_pairs_says(a in 1..64_u64, b in 1..64_u64, old in 0..64_u64) {
            let first = if old == 0 { simple(a) } else { joint(old, a) };
            let second = simple(b);
            let pair = (0..64_u64).any(|x| (0..64_u64).any(|y| {
                x & y == 0 && first.is_quorum(x) && second.is_quorum(y)
            }));
            prop_assert_eq!(first != second && pair, first.disjoint_quorums(&second).is_some());
        }
    }
}
