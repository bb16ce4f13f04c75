//! Quorum arithmetic. A quorum is a majority of the voters (section 5.2), or, in joint consensus,
//! separate majorities of the old and the new voters (section 6).

use std::collections::BTreeSet;

use protocol::NodeId;

use crate::bugs::{Bug, Bugs};

use super::configuration::Configuration;

/// A configuration's quorum rule: a majority of each of `sets`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Quorum<'a> {
    sets: Vec<Vec<&'a NodeId>>,
    bugs: Bugs,
}

impl<'a> Quorum<'a> {
    pub fn of(configuration: &'a Configuration, bugs: Bugs) -> Quorum<'a> {
        let Configuration { voters, voters_old, learners } = configuration;
        if bugs.has(Bug::JointOneTally) {
            let all: BTreeSet<&NodeId> = voters.iter().chain(voters_old).collect();
            return Quorum { sets: vec![all.into_iter().collect()], bugs };
        }
        if bugs.has(Bug::LearnersCount) {
            return Quorum { sets: vec![voters.iter().chain(learners).collect()], bugs };
        }
        let sets = [voters, voters_old].into_iter().filter(|set| !set.is_empty());
        Quorum { sets: sets.map(|set| set.iter().collect()).collect(), bugs }
    }

    /// The quorum size for a set of `voters` nodes.
    fn size(&self, voters: usize) -> usize {
        let majority = voters / 2 + 1;
        match self.bugs.has(Bug::QuorumOneShort) {
            true => (majority - 1).max(1),
            false => majority,
        }
    }

    /// Whether the voters that satisfy `holds` form a quorum.
    pub fn is_reached(&self, holds: impl Fn(&NodeId) -> bool) -> bool {
        self.sets
            .iter()
            .all(|set| set.iter().filter(|voter| holds(voter)).count() >= self.size(set.len()))
    }

    /// The highest N such that `number(voter) >= N` for a quorum (Figure 2, leaders: "a majority of
    /// `matchIndex[i]` >= N").
    pub fn highest_shared(&self, number: impl Fn(&NodeId) -> u64) -> u64 {
        let shared_by = |set: &Vec<&NodeId>| {
            let mut numbers: Vec<u64> = set.iter().map(|voter| number(voter)).collect();
            numbers.sort_unstable_by(|a, b| b.cmp(a));
            numbers.get(self.size(set.len()) - 1).copied().unwrap_or(0)
        };
        self.sets.iter().map(shared_by).min().unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use proptest::prelude::*;

    use super::*;

    fn ids(bits: u8) -> Vec<NodeId> {
        (0..6)
            .filter(|bit| bits & (1 << bit) != 0)
            .map(|bit| NodeId::new(format!("n{bit}")))
            .collect()
    }

    fn configuration(voters: u8, voters_old: u8) -> Configuration {
        Configuration { voters: ids(voters), voters_old: ids(voters_old), learners: Vec::new() }
    }

    /// A naive reference implementation.
    fn is_quorum(configuration: &Configuration, of: &[NodeId]) -> bool {
        let majority =
            |set: &[NodeId]| 2 * set.iter().filter(|id| of.contains(id)).count() > set.len();
        majority(&configuration.voters)
            && (configuration.voters_old.is_empty() || majority(&configuration.voters_old))
    }

    proptest! {
        #[test]
        fn is_reached_matches_a_naive_model(voters in 1u8..64, old in 0u8..64, holders in 0u8..64) {
            let (configuration, holders) = (configuration(voters, old), ids(holders));
            let quorum = Quorum::of(&configuration, Bugs::NONE);
            prop_assert_eq!(
                quorum.is_reached(|id| holders.contains(id)),
                is_quorum(&configuration, &holders)
            );
        }

        #[test]
        fn highest_shared_matches_a_naive_model(
            voters in 1u8..64,
            old in 0u8..64,
            numbers in prop::collection::vec(0u64..20, 6),
        ) {
            let configuration = configuration(voters, old);
            let of: BTreeMap<NodeId, u64> = ids(63).into_iter().zip(numbers).collect();
            let naive = (0..20).rev().find(|&number| {
                let holders: Vec<NodeId> =
                    of.iter().filter(|(_, has)| **has >= number).map(|(id, _)| id.clone()).collect();
                is_quorum(&configuration, &holders)
            });
            let fast = Quorum::of(&configuration, Bugs::NONE).highest_shared(|id| of[id]);
            prop_assert_eq!(fast, naive.unwrap_or(0));
        }

        /// Section 6: a joint quorum intersects every quorum of C_old, C_new and C_old,new.
        #[test]
        fn quorums_intersect(voters in 1u8..64, old in 1u8..64, some in 0u8..64) {
            let joint = configuration(voters, old);
            let rest: Vec<NodeId> = ids(!some & 63);
            for side in [configuration(voters, 0), configuration(old, 0), joint.clone()] {
                let one = Quorum::of(&joint, Bugs::NONE).is_reached(|id| ids(some).contains(id));
                let other = Quorum::of(&side, Bugs::NONE).is_reached(|id| rest.contains(id));
                prop_assert!(!(one && other));
            }
        }
    }

    #[test]
    fn quorum_bugs_accept_too_few_voters() {
        let joint = configuration(0b000_111, 0b111_000);
        let has = |bits: u8| move |id: &NodeId| ids(bits).contains(id);
        assert!(!Quorum::of(&joint, Bugs::NONE).is_reached(has(0b001_111)));
        assert!(Quorum::of(&joint, Bugs::only(Bug::JointOneTally)).is_reached(has(0b001_111)));
        let five = configuration(0b011_111, 0);
        assert!(!Quorum::of(&five, Bugs::NONE).is_reached(has(0b11)));
        assert!(Quorum::of(&five, Bugs::only(Bug::QuorumOneShort)).is_reached(has(0b11)));
    }
}
