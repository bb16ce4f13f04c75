//! Decides whether the nodes whose log lines are attributed to one Raft group are really in one
//! cluster.
//!
//! Different clusters have unrelated terms, so two leaders in one term would be no violation. The
//! reason to suspect several clusters is called a *doubt*.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;

use super::{Line, Says};
use crate::system::observer::Library;

/// Different nodes may give these hosts as their own.
const SHARED_HOSTS: [&str; 6] = [":", "[::]:", "[::1]:", "0.0.0.0:", "127.0.0.1:", "localhost:"];

impl Line {
    /// The id of its replica, unless that is an address which any node may have.
    pub fn unique_id(&self) -> Option<&NodeId> {
        self.own.as_ref().filter(|id| !SHARED_HOSTS.iter().any(|it| id.as_str().starts_with(it)))
    }
}

#[derive(Default)]
struct Member {
    /// Its own ids, and those that it names.
    named: BTreeSet<NodeId>,
    has_voters: bool,
}

pub struct Membership {
    library: Library,
    members: BTreeMap<NodeId, Member>,
    loggers: BTreeSet<&'static str>,
    /// The members that gave each id as their own, and those that won each term.
    owners: BTreeMap<NodeId, BTreeSet<NodeId>>,
    winners: BTreeMap<u64, BTreeSet<NodeId>>,
}

impl Membership {
    pub fn new(library: Library) -> Membership {
        Membership {
            library,
            members: BTreeMap::new(),
            loggers: BTreeSet::new(),
            owners: BTreeMap::new(),
            winners: BTreeMap::new(),
        }
    }

    pub fn add(&mut self, writer: &NodeId, line: &Line) {
        let member = self.members.entry(writer.clone()).or_default();
        member.named.extend(line.unique_id().into_iter().chain(&line.peers).cloned());
        member.has_voters |=
            matches!(line.says, Says::Configures | Says::Starts { .. }) && !line.peers.is_empty();
        self.loggers.extend(line.logger);

        if let Some(id) = line.unique_id() {
            self.owners.entry(id.clone()).or_default().insert(writer.clone());
        }
        if let (Says::Wins, Some(term)) = (&line.says, line.term) {
            self.winners.entry(term).or_default().insert(writer.clone());
        }
    }

    /// Why the writers may be in different clusters.
    pub fn doubt(&self) -> Option<String> {
        if self.loggers.len() > 1 {
            let loggers = Vec::from_iter(self.loggers.iter().copied()).join(" and ");
            return Some(format!("{loggers} are different clusters"));
        }
        for (id, owners) in &self.owners {
            if let [one, other, ..] = Vec::from_iter(owners)[..] {
                return Some(format!(
                    "both {one} and {other} have the id {id}, as if they were in different clusters"
                ));
            }
        }

        let mut components = Components::default();
        for Member { named, has_voters } in self.members.values() {
            components.add(named.iter().collect(), *has_voters);
        }
        let firsts = Vec::from_iter(components.0.iter().filter_map(|it| it.first().copied()));
        if let [one, other, ..] = firsts[..] {
            return Some(unconnected(one, other));
        }

        // etcd's raft and raft-rs log the voters of even a cluster of one. If no line names any, the
        // user has selected the lines, and so asserts that they belong together.
        if components.0.is_empty() && self.library != Library::HashicorpRaft {
            return None;
        }

        // Lines may be missing, so a stranger is harmless until it would be accused.
        let is_stranger = |writer: &&NodeId| {
            let mut named = self.members[*writer].named.iter();
            !named.any(|id| components.0.iter().any(|component| component.contains(id)))
        };
        for winners in self.winners.values() {
            if let Some(stranger) = winners.iter().find(is_stranger)
                && let Some(rival) = winners.iter().find(|it| *it != stranger)
            {
                return Some(unconnected(stranger, rival));
            }
        }
        None
    }
}

fn unconnected(one: &NodeId, other: &NodeId) -> String {
    format!("no line connects {one} with {other}, as if they were in different clusters")
}

/// The sets of nodes that name each other.
#[derive(Default)]
pub struct Components<'a>(pub Vec<BTreeSet<&'a NodeId>>);

impl<'a> Components<'a> {
    /// Adds a node with those that it names. By itself, it is a component only if its voters are known.
    pub fn add(&mut self, mut named: BTreeSet<&'a NodeId>, has_voters: bool) {
        let joined = Vec::from_iter(self.0.extract_if(.., |it| !it.is_disjoint(&named)));
        named.extend(joined.into_iter().flatten());
        self.0.extend((named.len() > 1 || has_voters).then_some(named));
    }
}
