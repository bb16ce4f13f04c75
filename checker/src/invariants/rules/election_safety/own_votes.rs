//! What leading a term implies about the durable vote in state lines (Figure 2 of the Raft paper).
//!
//! A leader has counted its own vote. Unless that vote is durable, or an entry of the term makes
//! every rival's log outdated, the node can restart and elect a second leader of the term.
//!
//! The other roles imply no more than the other rules check. A candidate without a vote may be
//! asking for pre-votes, and a follower may store entries before their term. A candidate that has
//! given up may vote again, because only it could have counted its own vote.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use super::ElectionSafety;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::Traced;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::Rule;

#[derive(Debug, Default)]
pub(super) struct OwnVotes {
    /// The term and event of each node's latest candidacy since its start.
    candidacies: BTreeMap<NodeIndex, (u64, Place)>,
    /// Where each node last cleared its vote.
    cleared: BTreeMap<NodeIndex, Place>,
    /// By term and node, where a candidate gave up.
    defeats: BTreeMap<(u64, NodeIndex), Place>,
    pub violations: Violations,
}

impl ElectionSafety {
    /// Notes where a candidate gives up: it becomes a follower of its term, or clears its vote.
    pub(super) fn note_defeat(&mut self, Traced { node, event, .. }: Traced<'_>) {
        let gives_up = match &event.kind {
            TraceKind::Step(step) => step.role == "follower",
            TraceKind::HardState(hard) => hard.vote.is_none(),
            _ => false,
        };
        let key = (event.head.term, node);
        if gives_up && self.votes.get(&key).is_some_and(|it| it.contains_key(&event.head.node)) {
            self.own_votes.defeats.entry(key).or_insert(Place::new(node, &event.head));
        }
    }

    /// Discards the own vote of each candidate that gave up before it voted again, and never led the term.
    pub(super) fn remove_unused_own_votes(&mut self, cluster: &Cluster) {
        for (&(term, node), defeat) in &self.own_votes.defeats {
            let name = cluster.names.name(node);
            let has_led = self.leaders.get(&term).is_some_and(|it| it.contains_key(&node));
            let Some(votes) = self.votes.get_mut(&(term, node)).filter(|it| it.len() > 1) else {
                continue;
            };
            if !has_led && votes.iter().all(|(to, place)| to == name || place > defeat) {
                votes.remove(name);
            }
        }
    }

    pub(super) fn check_own_vote(&mut self, Traced { node, event, cluster }: Traced<'_>) {
        let (name, term, place) =
            (&event.head.node, event.head.term, Place::new(node, &event.head));
        let witness =
            |place, what: &str| Witness::new(&cluster.names, place, Some(term), what.to_owned());

        let (rule, why, events) = match &event.kind {
            TraceKind::Step(step) if step.role == "candidate" => {
                self.own_votes.candidacies.insert(node, (term, place));
                return;
            }

            TraceKind::HardState(hard) if hard.vote.is_none() => {
                self.own_votes.cleared.insert(node, place);
                return;
            }

            TraceKind::Leader(leader) => {
                let Some(&(since, candidacy)) = self.own_votes.candidacies.get(&node) else {
                    return;
                };
                let is_alone = cluster.names.len() == 1
                    || cluster
                        .in_force(node, leader.last)
                        .is_some_and(|it| it.is_quorum(1 << node));
                if since != term || is_alone || self.votes.contains_key(&(term, node)) {
                    return;
                }
                let why = format!("{name} wins term {term} without a durable vote for itself");
                let events =
                    vec![witness(candidacy, "campaigns without a vote"), witness(place, "leads")];
                (Rule::OwnVoteVolatile, why, events)
            }

            TraceKind::Start(start) => {
                self.own_votes.candidacies.remove(&node);
                let Some(won) = self.leaders.get(&term).and_then(|it| it.get(&node)) else {
                    return;
                };
                // Monotonicity reports a vote that the restart itself has lost.
                let was_cleared =
                    cluster.nodes[node].hard.as_ref().is_some_and(|it| it.vote.is_none());
                let is_free = was_cleared && start.vote.is_none() && start.last_term < term;
                if !is_free || !cluster.facts.is_same_member(won.place, place) {
                    return;
                }
                let Some(&cleared) = self.own_votes.cleared.get(&node) else { return };
                let why = format!("{name} has led term {term}, but restarts free to vote in it");
                let events = vec![
                    witness(cleared, "clears its vote"),
                    witness(won.place, "leads"),
                    witness(place, "has no vote and no entry of the term"),
                ];
                (Rule::OwnVoteCleared, why, events)
            }
            _ => return,
        };

        let focus = Focus::term(term);
        self.own_votes
            .violations
            .offer(rule, term, place, || Violation::new(why, events, focus).blaming(0));
    }
}
