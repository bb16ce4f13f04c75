//! Cluster configurations: voters, learners and joint consensus (section 6; dissertation 4.3).
//!
//! Changing the voters takes two entries: C_old,new, which requires majorities of both the old and
//! the new voters, then C_new. Changing the learners affects no quorum and takes one. A node uses
//! the latest configuration in its log, committed or not, so configurations form a stack that log
//! truncation pops.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use super::types::Index;

/// The members of a cluster. Each list is sorted and has no duplicates.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configuration {
    /// The voters, or the new voters in joint consensus.
    pub voters: Vec<NodeId>,
    /// The old voters in joint consensus; otherwise empty.
    pub voters_old: Vec<NodeId>,
    /// Non-voting members, which receive the log.
    pub learners: Vec<NodeId>,
}

/// An invalid target configuration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ChangeError {
    #[error("a cluster needs a voter")]
    NoVoter,
    #[error("{0} cannot be voter and learner at once")]
    Both(NodeId),
}

impl Configuration {
    /// A configuration of voters only.
    pub fn of_voters(voters: impl IntoIterator<Item = NodeId>) -> Configuration {
        Configuration { voters: sorted(voters), ..Configuration::default() }
    }

    /// Validates the target configuration of a membership change.
    ///
    /// # Errors
    /// There is no voter, or a node is both voter and learner.
    pub fn wanted(
        voters: impl IntoIterator<Item = NodeId>,
        learners: impl IntoIterator<Item = NodeId>,
    ) -> Result<Configuration, ChangeError> {
        let (voters, learners) = (sorted(voters), sorted(learners));
        if voters.is_empty() {
            return Err(ChangeError::NoVoter);
        }
        if let Some(both) = voters.iter().find(|id| learners.contains(id)) {
            return Err(ChangeError::Both(both.clone()));
        }
        Ok(Configuration { voters, voters_old: Vec::new(), learners })
    }

    /// Whether this is C_old,new.
    pub fn is_joint(&self) -> bool {
        !self.voters_old.is_empty()
    }

    /// Whether `id` is an old or a new voter.
    pub fn is_voter(&self, id: &NodeId) -> bool {
        self.voters.contains(id) || self.voters_old.contains(id)
    }

    /// All voters and learners, sorted.
    pub fn members(&self) -> Vec<NodeId> {
        sorted(self.voters.iter().chain(&self.voters_old).chain(&self.learners).cloned())
    }

    /// The old and new voters, sorted.
    pub fn all_voters(&self) -> Vec<NodeId> {
        sorted(self.voters.iter().chain(&self.voters_old).cloned())
    }

    /// The next configuration on the way to `wanted`. `self` must not be joint.
    pub fn towards(&self, wanted: &Configuration) -> Configuration {
        match self.voters == wanted.voters {
            true => wanted.clone(),
            false => Configuration { voters_old: self.voters.clone(), ..wanted.clone() },
        }
    }

    /// Leaves joint consensus: the C_new of this C_old,new.
    pub fn left(&self) -> Configuration {
        Configuration { voters_old: Vec::new(), ..self.clone() }
    }

    /// Adds each of `nodes` that is not yet a member as a learner.
    pub fn with_learners<'a>(&self, nodes: impl IntoIterator<Item = &'a NodeId>) -> Configuration {
        let members = self.members();
        let new = nodes.into_iter().filter(|id| !members.contains(id)).cloned();
        Configuration { learners: sorted(self.learners.iter().cloned().chain(new)), ..self.clone() }
    }
}

impl fmt::Display for Configuration {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let list = |ids: &[NodeId]| ids.iter().map(NodeId::as_str).collect::<Vec<_>>().join(" ");
        write!(f, "{}", list(&self.voters))?;
        if self.is_joint() {
            write!(f, " + old {}", list(&self.voters_old))?;
        }
        if !self.learners.is_empty() {
            write!(f, ", learners {}", list(&self.learners))?;
        }
        Ok(())
    }
}

fn sorted(ids: impl IntoIterator<Item = NodeId>) -> Vec<NodeId> {
    ids.into_iter().collect::<BTreeSet<_>>().into_iter().collect()
}

/// The configurations of a log, by the index of their entries.
#[derive(Clone, Debug)]
pub struct Configurations {
    /// Starts with the initial configuration or the snapshot's. Never empty.
    stack: Vec<(Index, Arc<Configuration>)>,
}

impl Configurations {
    pub fn new(index: Index, first: Arc<Configuration>) -> Configurations {
        Configurations { stack: vec![(index, first)] }
    }

    /// The latest configuration in the log, committed or not.
    pub fn latest(&self) -> &Arc<Configuration> {
        &self.stack[self.stack.len() - 1].1
    }

    /// The index of the latest configuration's entry.
    pub fn latest_index(&self) -> Index {
        self.stack[self.stack.len() - 1].0
    }

    /// The configuration as of `index`, and the index of its entry.
    pub fn at(&self, index: Index) -> (Index, &Arc<Configuration>) {
        let found = self.stack.iter().rev().find(|(from, _)| *from <= index);
        let (from, configuration) = found.unwrap_or(&self.stack[0]);
        (*from, configuration)
    }

    pub fn push(&mut self, index: Index, configuration: Arc<Configuration>) {
        self.stack.push((index, configuration));
    }

    /// Drops the configurations at or after `from`. Returns whether any were dropped.
    pub fn truncate(&mut self, from: Index) -> bool {
        let before = self.stack.len();
        let first = self.stack[0].clone();
        self.stack.retain(|(index, _)| *index < from);
        if self.stack.is_empty() {
            self.stack.push(first);
        }
        self.stack.len() < before
    }

    /// Drops the configurations that are superseded as of `to`.
    pub fn compact(&mut self, to: Index) {
        let superseded = self.stack.iter().rposition(|(index, _)| *index <= to).unwrap_or(0);
        self.stack.drain(..superseded);
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(voters: &[&str], learners: &[&str]) -> Configuration {
        let ids = |ids: &[&str]| ids.iter().map(|&id| id.into()).collect::<Vec<_>>();
        Configuration::wanted(ids(voters), ids(learners)).unwrap()
    }

    #[test]
    fn voters_change_in_two_steps_and_learners_in_one() {
        let old = of(&["a", "b", "c"], &[]);
        let new = of(&["b", "c", "d"], &["e"]);
        let joint = old.towards(&new);
        assert_eq!(joint.to_string(), "b c d + old a b c, learners e");
        assert!(joint.is_voter(&"a".into()) && joint.is_joint());
        assert_eq!(joint.left(), new);
        let learning = old.with_learners([&"d".into(), &"a".into()]);
        assert_eq!(learning, of(&["a", "b", "c"], &["d"]));
        assert_eq!(old.towards(&learning), learning);
    }

    #[test]
    fn invalid_configurations_are_rejected() {
        assert_eq!(Configuration::wanted([], ["a".into()]), Err(ChangeError::NoVoter));
        let both = Configuration::wanted(["a".into()], ["a".into()]);
        assert_eq!(both, Err(ChangeError::Both("a".into())));
    }

    proptest! {
        #[test]
        fn the_stack_matches_a_scan_of_the_log(steps in prop::collection::vec((0u8..4, 0u64..12), 0..40)) {
            let mut log: Vec<Option<u64>> = Vec::new();
            let root = Arc::new(Configuration::of_voters(["root".into()]));
            let mut stack = Configurations::new(Index(0), root);
            let name = |value: u64| Arc::new(Configuration::of_voters([NodeId::new(value.to_string())]));
            let mut compacted = 0;
            for (nth, (what, at)) in steps.into_iter().enumerate() {
                match what {
                    0 => log.push(None),
                    1 => {
                        log.push(Some(nth as u64));
                        stack.push(Index(log.len() as u64), name(nth as u64));
                    }
                    2 if at >= compacted && at < log.len() as u64 => {
                        log.truncate(at as usize);
                        stack.truncate(Index(at + 1));
                    }
                    3 if at <= log.len() as u64 => {
                        compacted = compacted.max(at);
                        stack.compact(Index(compacted));
                    }
                    _ => {}
                }
                for index in compacted..=log.len() as u64 {
                    let scanned = log[..index as usize].iter().rev().find_map(|entry| *entry);
                    let scanned = scanned.map_or("root".into(), |value| value.to_string());
                    let stacked = &stack.at(Index(index)).1.voters[0];
                    prop_assert_eq!(stacked.as_str(), &scanned);
                }
                let latest = stack.at(Index(log.len() as u64)).1;
                prop_assert_eq!(latest, stack.latest());
            }
        }
    }
}
