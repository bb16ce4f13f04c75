//! The election restriction for the winner of a term, in state lines.
//!
//! A node with a newer log may store the winner as its vote, without ever having granted it. But
//! the winner then needs a quorum of other votes.

use std::collections::BTreeMap;

use protocol::trace::{HardState, Start, TraceEvent, TraceKind};

use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::place::NodeIndex;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::configuration::Configuration;

#[derive(Debug, Default)]
struct Election {
    /// The configuration in which it was won.
    voters: Option<Configuration>,
    /// By voter, the candidate of its first vote.
    votes: BTreeMap<NodeIndex, NodeIndex>,
}

/// By term.
#[derive(Debug, Default)]
pub(super) struct Winners(BTreeMap<u64, Election>);

/// Whether a winner needed the votes of certain nodes.
pub(super) enum Need {
    No,
    /// Yes, unless another node voted without printing it.
    Likely,
    Proven,
}

impl Winners {
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        match &event.kind {
            _ if self.0.len() >= RECORDS_MAX => {}
            TraceKind::Leader(leader) => {
                let election = self.0.entry(event.head.term).or_default();
                election.voters = election.voters.or(cluster.in_force(node, leader.last));
            }
            TraceKind::HardState(HardState { vote: Some(vote) })
            | TraceKind::Start(Start { vote: Some(vote), .. }) => {
                if let Some(candidate) = cluster.names.find(vote) {
                    self.0
                        .entry(event.head.term)
                        .or_default()
                        .votes
                        .entry(node)
                        .or_insert(candidate);
                }
            }
            _ => {}
        }
    }

    pub fn need(&self, term: u64, winner: NodeIndex, nodes: u64, cluster: &Cluster) -> Need {
        let Some(Election { voters: Some(voters), votes }) = self.0.get(&term) else {
            return Need::No;
        };
        let (mut granted, mut refused) = (1 << winner, nodes);
        for (voter, candidate) in votes {
            match *candidate == winner || cluster.replaced.contains_key(voter) {
                true => granted |= 1 << voter,
                false => refused |= 1 << voter,
            }
        }

        if cluster.supply.lacks_events() || cluster.can_elect(*voters, granted & !refused) {
            Need::No
        } else if cluster.can_elect(*voters, !refused) {
            Need::Likely
        } else {
            Need::Proven
        }
    }
}
