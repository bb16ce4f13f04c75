//! Election restriction: a node votes only for candidates whose log is at least as up-to-date as
//! its own.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), 5.4.1 and
//! Figure 2 (RequestVote, receiver implementation, 2): of two logs the one whose last entry has the
//! later term is more up-to-date, and if those are equal the longer one. Leader Completeness rests
//! on it, so a breach counts as one of that, and is seen here before anything is lost.
//!
//! False alarms: what a voter holds is only what it has durable, since it has vouched for nothing
//! else. Other threads may tell of a vote late, when more has come from a leader of the same term,
//! and several steps may be traced as one. So a candidate is compared with the least that its voter
//! had at any moment of the term, and what was traced after the term was over is not judged. Nodes
//! that name no end of any other candidate's log, but 0, do not know it. Where the candidate itself
//! traces where its log ended, in its vote for itself, its `leader` event or its log, and the voter
//! says something else, one of the two traces is wrong: a tracing fault, not a violation.

use std::collections::BTreeMap;

use protocol::trace::{TraceEvent, TraceKind, Vote};

use super::NODES_MAX;
use super::cluster::Cluster;
use super::coverage::{Clause, Coverage};
use super::facts::Stated;
use super::finding::{Earliest, Focus, Outcome, Witness};
use super::gaps::{Gaps, describe_place};
use super::place::{NodeIndex, Place};

/// The end of a log: term and index of its last entry. The greater one is more up-to-date.
type End = (u64, u64);

/// Most candidacies that are remembered.
const CANDIDACIES_MAX: usize = 1 << 20;

/// What traces say of the end of a candidate's log.
#[derive(Debug, Default)]
struct Candidacy {
    /// The candidate itself, in up to three ways.
    own: Vec<(End, Place)>,
    /// Its voters.
    told: Vec<(End, Place)>,
}

#[derive(Debug, Default)]
pub(super) struct ElectionRestriction {
    /// By term and candidate.
    candidacies: BTreeMap<(u64, NodeIndex), Candidacy>,
    found: Earliest,
    /// By voter, what is found if it knows where candidates' logs end.
    unsaid: BTreeMap<NodeIndex, Earliest>,
    /// Voters that do, as bits.
    say: u64,
    /// By node, its latest term and the least durable log that it had in it, if that is known.
    least: Vec<(u64, Option<End>)>,
}

impl ElectionRestriction {
    /// `cluster` is as it was before the event.
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        let term = event.head.term;
        self.note_end(node, event, cluster);
        if self.least.len() <= node {
            self.least.resize(node + 1, (0, None));
        }
        let (known_term, least) = &mut self.least[node];
        let changes_nothing =
            matches!(event.kind, TraceKind::Apply(_) | TraceKind::Commit(_) | TraceKind::Read(_));
        if term < *known_term || term == *known_term && changes_nothing {
            return;
        }
        let held = cluster.log(node).and_then(|log| log.durable_end(&cluster.grid));
        // A snapshot of a later term than the node's is a tracing fault, and proves nothing.
        let held = held.filter(|(last_term, _)| *last_term <= term);
        if term > *known_term {
            (*known_term, *least) = (term, held);
        }
        // Entries of the term itself came behind what the node had when it began.
        if held.is_none_or(|(last_term, _)| last_term < term) {
            *least = (*least).min(held);
        }
        let (TraceKind::Vote(vote), Some(least)) = (&event.kind, *least) else { return };
        if vote.cand == event.head.node {
            return;
        }
        let end = (vote.cand_last_term, vote.cand_last_idx);
        if end != (0, 0) {
            self.say |= 1 << node;
        }
        if !vote.granted || vote.pre || end >= least {
            return;
        }
        let place = Place::new(node, &event.head);
        let found = match end {
            (0, 0) => self.unsaid.entry(node).or_default(),
            _ => &mut self.found,
        };
        found.offer(term, place, || violation(vote, least, term, place, cluster));
    }

    /// In a partial trace, the vote itself states both log ends.
    pub fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        let Stated { place, term, fact, .. } = stated;
        let Some(candidate) = fact.binding_vote().filter(|it| *it != stated.name()) else { return };
        let Some(end) = fact.cand_last_term.zip(fact.cand_last_idx) else { return };
        let Some(held) = fact.last_term.zip(fact.last).filter(|held| held.0 < term) else { return };
        coverage.add(Clause::Restriction);
        if end < held {
            self.found.offer(term, place, || {
                stated.violation(format!(
                    "{} grants its vote of term {term} to {candidate}, whose log ends at index {} \
                     (term {}), though its own reaches index {} (term {})",
                    stated.name(),
                    end.1,
                    end.0,
                    held.1,
                    held.0
                ))
            });
        }
    }

    /// The node's earlier log no longer binds it.
    pub fn forget(&mut self, node: NodeIndex) {
        if let Some(least) = self.least.get_mut(node) {
            *least = (0, None);
        }
    }

    /// Notes where a candidate's log ends, as it says itself or as a voter heard it.
    fn note_end(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        let (term, own_name) = (event.head.term, &event.head.node);
        let (candidate, end) = match &event.kind {
            // A refusal may answer a request of an earlier term.
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                let Some(candidate) = cluster.names.find(&vote.cand) else { return };
                (candidate, (vote.cand_last_term, vote.cand_last_idx))
            }
            // Its own entries of the term may be there already.
            TraceKind::Leader(leader) if leader.last_term < term => {
                (node, (leader.last_term, leader.last))
            }
            TraceKind::HardState(hard) if hard.vote.as_ref() == Some(own_name) => {
                let log = cluster.log(node).filter(|_| cluster.offered_by(node).append);
                let Some(end) = log.and_then(|log| log.end(&cluster.grid)) else { return };
                (node, end)
            }
            _ => return,
        };
        let key = (term, candidate);
        if self.candidacies.len() >= CANDIDACIES_MAX && !self.candidacies.contains_key(&key) {
            return;
        }
        let candidacy = self.candidacies.entry(key).or_default();
        let ends = if candidate == node { &mut candidacy.own } else { &mut candidacy.told };
        if ends.len() < NODES_MAX && ends.iter().all(|(known, _)| *known != end) {
            ends.push((end, Place::new(node, &event.head)));
        }
    }

    /// Votes that contradict what the candidate says of its own log are not believed.
    pub fn doubt_votes(&self, cluster: &Cluster, gaps: &mut Gaps) {
        for (&(term, candidate), Candidacy { own, told }) in &self.candidacies {
            // A node that always says 0 of others does not know where their logs end.
            let is_known = |end: End, place: Place| {
                end != (0, 0) || place.node() == candidate || self.say & (1 << place.node()) != 0
            };
            // Nor does a candidate that says it of itself, when others know more.
            let Some(&(own_end, own_place)) = own.iter().filter(|own| own.0 != (0, 0)).max() else {
                continue;
            };
            for &(end, place) in told {
                if is_known(end, place) && own.iter().all(|(own, _)| *own != end) {
                    let fault = format!(
                        "{} says that the log of {}, candidate in term {term}, ends at index {} \
                         (term {}); {} says that it ends at index {} (term {})",
                        describe_place(place, &cluster.names),
                        cluster.names.name(candidate),
                        end.1,
                        end.0,
                        describe_place(own_place, &cluster.names),
                        own_end.1,
                        own_end.0
                    );
                    gaps.add_fault(&fault);
                    gaps.doubt(place, &cluster.names, fault);
                }
            }
        }
    }

    /// The first breach, if there is one.
    pub fn found(&self, gaps: &mut Gaps) -> Option<Outcome> {
        let said = self.unsaid.iter().filter(|(node, _)| self.say & (1 << **node) != 0);
        let found = [&self.found].into_iter().chain(said.map(|(_, found)| found));
        found.filter_map(|found| found.found(gaps)).next()
    }
}

fn violation(vote: &Vote, held: End, term: u64, place: Place, cluster: &Cluster) -> Outcome {
    let voter = cluster.names.name(place.node());
    let Vote { cand, cand_last_term, cand_last_idx, .. } = vote;
    let why = format!(
        "{voter} grants its vote of term {term} to {cand}, whose log ends at index {cand_last_idx} \
         (term {cand_last_term}), though its own is durable up to index {} (term {})",
        held.1, held.0
    );
    let what = format!("grants its vote of term {term} to {cand}");
    let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
    Outcome::Violation { why, events, focus: Focus::idx(held.1).and_term(term) }
}

#[cfg(test)]
mod tests {
    use protocol::trace::Vote;

    use super::super::testing::{Nodes, name, outcome};
    use super::super::{Invariant::LeaderCompleteness, Outcome};

    /// How the restriction is breached, if it is.
    fn breach(nodes: &Nodes) -> Option<String> {
        match outcome(nodes, LeaderCompleteness) {
            Outcome::Violation { why, .. } => Some(why),
            _ => None,
        }
    }

    /// n2 has entries of terms 1 and 2 durable, and one of term 2 that is not.
    fn voter() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().append(2, 2, &[1, 2]).synced(2, 2).append(2, 2, &[2]);
        nodes
    }

    /// n2 grants its vote to n1, whose log ends there.
    fn grant(nodes: &mut Nodes, term: u64, (cand_last_term, cand_last_idx): (u64, u64)) {
        let vote = Vote { cand: name(1), granted: true, pre: false, cand_last_term, cand_last_idx };
        nodes.event(2, term, vote);
    }

    fn is_breached_by(end: (u64, u64)) -> bool {
        let mut nodes = voter();
        grant(&mut nodes, 3, end);
        breach(&nodes).is_some()
    }

    #[test]
    fn logs_are_compared_by_their_last_term_and_then_by_their_length() {
        assert!(is_breached_by((2, 1)));
        assert!(is_breached_by((1, 9)));
        assert!(!is_breached_by((2, 2)), "n2 has vouched for no more than that");
        assert!(!is_breached_by((3, 1)));
    }

    #[test]
    fn a_finding_names_both_logs() {
        let mut nodes = voter();
        grant(&mut nodes, 3, (1, 4));
        assert_eq!(
            breach(&nodes).unwrap(),
            "n2 grants its vote of term 3 to n1, whose log ends at index 4 (term 1), though its own \
             is durable up to index 2 (term 2)"
        );
    }

    #[test]
    fn what_was_cut_or_is_told_late_counts_for_nothing() {
        // A leader of term 3 replaces the end of its log, and more comes in before the vote is traced.
        let mut nodes = voter();
        nodes.overwrite(2, 3, 2, &[1, 1, 3]).synced(2, 3);
        grant(&mut nodes, 3, (1, 1));
        assert_eq!(breach(&nodes), None);
        // Or it is traced when the term is over.
        let mut nodes = voter();
        nodes.step(2, 4, "follower");
        grant(&mut nodes, 3, (1, 1));
        assert_eq!(breach(&nodes), None);
    }

    #[test]
    fn who_never_knows_where_logs_end_is_not_judged() {
        let mut nodes = voter();
        grant(&mut nodes, 3, (0, 0));
        assert_eq!(breach(&nodes), None);
        // Everybody knows where its own log ends.
        let own =
            Vote { cand: name(2), granted: true, pre: false, cand_last_term: 2, cand_last_idx: 3 };
        nodes.event(2, 4, own);
        assert_eq!(breach(&nodes), None);
        grant(&mut nodes, 5, (2, 2));
        assert!(breach(&nodes).is_some(), "it does, so the log was empty");
    }
}
