//! Checks that votes survive restarts, in partial traces that show no fsync.
//!
//! A node persists a vote before it sends it (Figure 2 of the Raft paper). A vote is therefore
//! durable once its candidate has received it, and so is a leader's vote for itself. No `current`
//! event of a later incarnation may have a lower term, or another vote in that term.
//!
//! Allowed: if several incarnations cast the same vote, only the last may have sent it. A request
//! for votes proves nothing, because a candidate may send it during its own fsync.

use std::collections::BTreeMap;

use protocol::NodeId;

use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::Place;
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Clause, Rule};

const NO_VOTE: &str = "0";

#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Vote {
    term: u64,
    voter: NodeId,
    candidate: NodeId,
}

#[derive(Debug)]
struct State {
    place: Place,
    term: u64,
    vote: Option<NodeId>,
}

#[derive(Debug, Default)]
pub(super) struct Promises {
    /// The last event that casts each vote.
    cast: BTreeMap<Vote, Place>,
    /// The candidate's event that counts it.
    counted: BTreeMap<Vote, Place>,
    states: Vec<State>,
}

impl Promises {
    pub fn push(&mut self, observed: ObservedFact<'_>) {
        let (ObservedFact { place, term, fact, .. }, own) = (observed, observed.name());
        let vote = |voter: &NodeId, candidate: &NodeId| Vote {
            term,
            voter: voter.clone(),
            candidate: candidate.clone(),
        };

        if let Some(candidate) = fact.binding_vote().filter(|it| *it != own) {
            self.cast.insert(vote(own, candidate), place);
        }
        match (fact.ev.as_str(), &fact.voter) {
            ("ballot", Some(voter)) if voter != own => {
                _ = self.counted.insert(vote(voter, own), place)
            }
            ("leader", _) => {
                self.cast.entry(vote(own, own)).or_insert(place);
                self.counted.entry(vote(own, own)).or_insert(place);
            }
            ("current", _) => self.states.push(State { place, term, vote: fact.vote.clone() }),
            _ => {}
        }
    }

    pub fn judge(&self, cluster: &Cluster, coverage: &mut Coverage, violations: &mut Violations) {
        let mut durable = BTreeMap::new();
        for (vote, &place) in &self.cast {
            let is_undone =
                vote.voter == vote.candidate && cluster.may_be_undone("leader", place, vote.term);
            if self.counted.contains_key(vote) && !is_undone {
                durable.insert(place, vote);
            }
        }

        for state in &self.states {
            // The last durable vote of the member's earlier incarnations.
            let mut start = state.place;
            start.seq = 0;
            let Some((&cast, vote)) = durable.range(..start).next_back() else { continue };
            if cast.node() != start.node() || !cluster.facts.is_same_member(cast, state.place) {
                continue;
            }

            coverage.add(Clause::TermSurvives);
            let Vote { term, voter, candidate } = vote;
            // An unknown name may be another name of the candidate.
            let held = state
                .vote
                .as_ref()
                .filter(|it| it.as_str() == NO_VOTE || cluster.names.find(it).is_some());
            let (rule, loss) = if state.term < *term {
                (Rule::TermLost, format!("is back in term {}", state.term))
            } else if state.term == *term && held.is_some_and(|it| it != candidate) {
                (Rule::VoteLost, "no longer has that vote".to_owned())
            } else {
                continue;
            };

            violations.offer(rule, *term, state.place, || {
                let witness = |place, term, what| Witness::new(&cluster.names, place, Some(term), what);
                let mut events = Vec::from_iter((voter != candidate).then(|| witness(cast, *term, format!("votes for {candidate}"))));
                events.push(witness(self.counted[vote], *term, format!("counts the vote of {voter}")));
                let why = match voter == candidate {
true => format!("node {voter} won term {term} with its own vote, but after a restart it {loss}"),
false => format!("node {candidate} counted the vote of node {voter} in term {term}, but after a restart that voter {loss}"),
};
                events.push(witness(state.place, state.term, loss));
                Violation::new(why, events, Focus::term(*term))
            });
        }
    }
}
