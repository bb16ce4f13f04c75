//! Election Safety: a term has at most one leader.
//!
//! Source: Figure 3 and section 5.2 of the Raft paper.
//!
//! Checked: the property, and its two premises from Figure 2. A node votes for at most one
//! candidate per term, across restarts, and a leader has the votes of a quorum. In systems with
//! several leaders per term (see `leader_order.rs`), a node's votes within a term must
//! instead go to ascending candidates.
//!
//! Allowed: pre-votes are ignored, and a leader may resume its term after a restart. A leader
//! implicitly votes for itself. Its quorum is counted in the latest configuration of its log, and
//! only if that configuration is known. Without `granted_by`, `tally.rs` counts the voters' own
//! events. A vote is traced before it is sent, so a vote in `granted_by` must be in the voter's
//! trace, provided that the voter traces votes and its trace has no gap.
//!
//! State lines: every printed vote binds, but a node may replace it with the term's winner. A
//! leader's own vote must be durable, and a defeated candidate's does not bind (see `own_votes.rs`).
//!
//! Cost: O(log n) per event. All n elections and votes are kept in memory.

pub(super) mod early_victory;
mod own_votes;
mod tally;
pub(super) mod torn_votes;
pub(super) mod unelected;

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::trace::{HardState, Start, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::input::stream::Streams;
use crate::invariants::limits::RECORDS_MAX;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness, clause, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{Names, NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::configuration::Configuration;
use crate::invariants::state::leader_order::rank;
use crate::invariants::table::{Clause, Invariant, Rule};

/// Maximum number of candidates kept per voter and term. Two candidates suffice to prove a double
/// vote.
const RIVALS_MAX: usize = 4;

#[derive(Debug, Default)]
pub(crate) struct ElectionSafety {
    /// By term, the nodes that lead it.
    leaders: BTreeMap<u64, BTreeMap<NodeIndex, Election>>,
    /// By term and voter, the first granted vote for each candidate.
    votes: BTreeMap<(u64, NodeIndex), BTreeMap<NodeId, Place>>,
    /// By term and voter, the durable vote. Recorded only if a `vote` event contradicts it.
    durable: BTreeMap<(u64, NodeIndex), NodeId>,
    /// Leaders whose `granted_by` is not a quorum.
    without_quorum: Violations,
    tally: tally::Tally,
    own_votes: own_votes::OwnVotes,
    is_full: bool,
    faults: Gaps,
}

impl Monitor for ElectionSafety {
    const INVARIANT: Invariant = Invariant::ElectionSafety;
    const EVENTS: &'static [&'static str] = &["vote", "leader", "cfg"];
    const NEEDS_LOGS: bool = false;

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let term = event.head.term;
        let place = Place::new(node, &event.head);
        if cluster.input.vouches_for_storage() && cluster.supply.has("vote") {
            self.check_own_vote(traced);
        }
        if cluster.input.shows_only_stored_votes() {
            self.note_defeat(traced);
        }

        match &event.kind {
            TraceKind::Leader(leader) => {
                let in_force = cluster.in_force(node, leader.last);
                self.check_quorum(place, term, &leader.granted_by, in_force, cluster);
                self.lead(place, term, &leader.granted_by, in_force);
                if cluster.input.shows_only_stored_votes() {
                    self.vote(place, term, &event.head.node, cluster);
                }
            }
            TraceKind::HardState(HardState { vote: Some(vote) })
            | TraceKind::Start(Start { vote: Some(vote), .. }) => {
                match cluster.input.shows_only_stored_votes() {
                    true if !cluster.supply.has("vote") => {}
                    true => self.vote(place, term, vote, cluster),
                    false => self.tally.persisted(place, term, vote, cluster),
                }
            }
            TraceKind::Append(append)
                if append.ents.last().is_some_and(|it| it.1 == term)
                    && !self.votes.contains_key(&(term, node)) =>
            {
                self.tally.followed(place, term, cluster);
            }
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                self.vote(place, term, &vote.cand, cluster)
            }
            _ => {}
        }
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        if fact.ev == "leader" {
            coverage.add(Clause::OneLeader);
            if !fact.granted_by.is_empty() && !fact.voters.is_empty() {
                self.check_quorum(place, term, &fact.granted_by, observed.configuration(), cluster);
            }
            self.lead(place, term, &fact.granted_by, observed.configuration());
        } else if let Some(candidate) = fact.binding_vote() {
            coverage.add(Clause::OneVote);
            if !cluster.supply.is_early("vote") {
                coverage.add(Clause::VoteSurvives);
            }
            self.vote(place, term, candidate, cluster);
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, coverage: &mut Coverage) -> Judgement {
        for (&term, rivals) in &mut self.leaders {
            rivals.retain(|_, election| !all.cluster.may_be_undone("leader", election.place, term));
        }
        let judgement = self.finish(all);
        if self.tally.has_counted {
            coverage.add(Clause::ElectionQuorum);
        }
        judgement
    }

    fn unchecked(&self) -> Vec<Clause> {
        Vec::from_iter((!self.tally.has_counted).then_some(Clause::ElectionQuorum))
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, streams, gaps } = all;
        let mut gaps = gaps.clone();
        let has_leaders = !self.leaders.is_empty();
        let has_votes = !self.votes.is_empty();
        self.remove_suspect(cluster, &mut gaps);
        let names = &cluster.names;
        let mut found = match cluster.has_several_leaders {
            true => Vec::from_iter(self.vote_for_lower(cluster)),
            false => self.rivals(cluster),
        };

        self.count_votes(cluster, streams, &mut gaps);
        found.extend(self.without_quorum.firsts(&mut gaps));
        found.extend(self.vote_never_given(cluster, streams, &mut gaps));
        found.extend(self.own_votes.violations.firsts(&mut gaps));

        gaps.extend(&self.faults);
        if found.is_empty() && !has_leaders && cluster.supply.may_be_idle {
            return Judgement::idle("no state line shows a leader", &cluster.supply, gaps);
        }
        let expects = |event| cluster.input.shows_logs() && cluster.supply.has(event);
        if !has_leaders && expects("leader") {
            gaps.add("no `leader` event was traced".to_string());
        }
        if !has_votes && expects("vote") && names.len() > 1 {
            gaps.add("no granted `vote` was traced, so double votes are undetectable".to_string());
        }
        if self.is_full {
            gaps.add_limit(format!("more than {RECORDS_MAX} terms and votes to keep in memory"));
        }
        Judgement::new(found, gaps)
    }
}

/// A node's first `leader` event in a term.
#[derive(Debug)]
struct Election {
    place: Place,
    granted_by: Vec<NodeId>,
    in_force: Option<Configuration>,
}

impl ElectionSafety {
    fn has_room(&self) -> bool {
        self.leaders.len() + self.votes.len() < RECORDS_MAX
    }

    fn lead(
        &mut self,
        place: Place,
        term: u64,
        granted_by: &[NodeId],
        in_force: Option<Configuration>,
    ) {
        if !self.has_room() && !self.leaders.contains_key(&term) {
            self.is_full = true;
            return;
        }
        let granted_by = granted_by.iter().take(crate::invariants::limits::NODES_MAX).cloned();
        let rivals = self.leaders.entry(term).or_default();
        rivals.entry(place.node()).or_insert_with(|| Election {
            place,
            granted_by: granted_by.collect(),
            in_force,
        });
    }

    fn vote(&mut self, place: Place, term: u64, candidate: &NodeId, cluster: &Cluster) {
        let key = (term, place.node());
        if !self.has_room() && !self.votes.contains_key(&key) {
            self.is_full = true;
            return;
        }
        let hard = cluster.nodes.get(place.node()).and_then(|state| state.hard.as_ref());
        let durable = hard.filter(|hard| hard.term == term).and_then(|it| it.vote.as_ref());
        if let Some(other) = durable.filter(|other| *other != candidate) {
            self.durable.insert(key, other.clone());
        }
        let candidates = self.votes.entry(key).or_default();
        let is_proven = is_double(candidates, cluster);
        if candidates.len() < RIVALS_MAX {
            let first = candidates.entry(candidate.clone()).or_insert(place);
            if !is_proven && !binds(*first, place, cluster) {
                *first = place;
            }
        }
    }

    /// A non-empty `granted_by` must be a quorum of the leader's configuration.
    fn check_quorum(
        &mut self,
        place: Place,
        term: u64,
        granted_by: &[NodeId],
        in_force: Option<Configuration>,
        cluster: &Cluster,
    ) {
        if let Some(unknown) = cluster.unknown_name(granted_by.iter()) {
            self.faults.add_fault(&format!(
                "{} lists the unknown node {unknown:?} in `granted_by`",
                describe_place(place, &cluster.names)
            ));
            return;
        }
        let Some(configuration) = in_force else { return };
        // A leader implicitly votes for itself.
        let voters = cluster.set(granted_by) | 1 << place.node();
        self.tally.has_counted |= !granted_by.is_empty();
        if granted_by.is_empty() || configuration.is_quorum(voters) {
            return;
        }
        self.without_quorum.offer(Rule::NoQuorum, term, place, || {
            let names = &cluster.names;
            let leader = names.name(place.node());
            let why = format!(
                "{leader} leads term {term} by the votes of {}, which is not a quorum of {}",
                list(granted_by),
                configuration.describe(names)
            );
            let what = format!("leads term {term}, granted by {}", list(granted_by));
            let events = vec![Witness::new(names, place, Some(term), what)];
            Violation::new(why, events, Focus::term(term))
        });
    }

    /// Finds the first term with two leaders, and the first double vote of each kind.
    fn rivals(&self, cluster: &Cluster) -> Vec<Violation> {
        let names = &cluster.names;
        let rivals = self.leaders.iter().find(|(_, rivals)| rivals.len() > 1);
        let mut found = Vec::from_iter(rivals.map(|(&term, _)| self.two_leaders(term, names)));

        for (&(term, voter), candidates) in &self.votes {
            if !is_double(candidates, cluster) {
                continue;
            }
            let incarnations = BTreeSet::from_iter(candidates.values().map(|it| it.incarnation));
            let rule = match incarnations.len() < candidates.len() {
                true => Rule::DoubleVote,
                false => Rule::DoubleVoteAtRestart,
            };
            if found.iter().all(|it| it.anomaly.rule != Some(rule)) {
                let (name, all) = (names.name(voter), list(candidates.keys()));
                let why = format!("double vote: {name} granted its vote of term {term} to {all}");
                let events = granted(names, term, candidates).collect();
                found.push(Violation::new(why, events, Focus::term(term)).of(rule));
            }
        }

        found.sort_by_key(|it| it.focus.term);
        found
    }

    /// With several leaders per term: finds a vote that follows a vote for a higher candidate.
    fn vote_for_lower(&self, cluster: &Cluster) -> Option<Violation> {
        let names = &cluster.names;
        for (&(term, voter), candidates) in &self.votes {
            let mut given: Vec<(Place, &NodeId)> =
                candidates.iter().map(|(candidate, &place)| (place, candidate)).collect();
            given.sort();
            let falls = |pair: &&[(Place, &NodeId)]| {
                rank(pair[0].1) > rank(pair[1].1) && binds(pair[0].0, pair[1].0, cluster)
            };
            let Some([(_, greater), (_, lower)]) = given.windows(2).find(falls) else { continue };
            let why = format!(
                "double vote: {} voted in term {term} for {lower} after voting for {greater}, which \
                 has a higher leader id",
                names.name(voter)
            );
            let events = granted(names, term, candidates).collect();
            return Some(Violation::new(why, events, Focus::term(term)).of(Rule::VoteForLower));
        }
        None
    }

    /// Where leaders or votes conflict, discards the events that are probably tracing faults:
    /// distrusted events, and votes for a candidate that does not exist or never reached the term.
    fn remove_suspect(&mut self, cluster: &Cluster, gaps: &mut Gaps) {
        let names = &cluster.names;
        let mut is_distrusted = |place: Place| {
            gaps.is_distrusted(names.name(place.node()), place.incarnation, place.seq)
        };
        for rivals in self.leaders.values_mut().filter(|rivals| rivals.len() > 1) {
            rivals.retain(|_, election| !is_distrusted(election.place));
        }

        let own_votes = self.votes.iter().filter(|(key, it)| it.contains_key(names.name(key.1)));
        let candidacies = BTreeSet::from_iter(own_votes.map(|(key, _)| *key));
        self.remove_unused_own_votes(cluster);
        for (&(term, voter), candidates) in &mut self.votes {
            // Facts parsed from a product's log may name all candidates by its internal ids. Such
            // unknown names are not a tracing fault.
            let has_own_ids = cluster.input.may_rename_nodes()
                && candidates.keys().all(|it| names.find(it).is_none());
            if !is_double(candidates, cluster) || has_own_ids {
                continue;
            }

            let first = candidates.values().min().copied();
            let has_one_leader = !cluster.has_several_leaders
                && self.leaders.get(&term).is_none_or(|it| it.len() == 1);
            candidates.retain(|candidate, place| {
                let why = match names.find(candidate) {
                    None => format!("{candidate:?} is an unknown node"),
                    Some(index) if cluster.may_be_adopted(term, index) && has_one_leader => {
                        let is_later = |first| first < *place && binds(first, *place, cluster);
                        return index == voter || !first.is_some_and(is_later);
                    }
                    Some(index)
                        if cluster.input.shows_only_stored_votes()
                            && !candidacies.contains(&(term, index)) =>
                    {
                        format!("{candidate} printed no vote for itself in that term")
                    }
                    Some(index) => {
                        let state = cluster.nodes.get(index).filter(|state| state.has_started);
                        let highest = state.map_or(u64::MAX, |state| state.highest_term);
                        // A candidate persists its term before it requests votes.
                        if !cluster.emitted.hard || highest >= term {
                            return !is_distrusted(*place);
                        }
                        format!("{candidate} reached only term {highest}")
                    }
                };
                self.faults.add_fault(&format!(
                    "{} grants its vote of term {term} to {candidate}, but {why}",
                    describe_place(*place, names)
                ));
                false
            });
        }
    }

    fn two_leaders(&self, term: u64, names: &Names) -> Violation {
        let rivals = &self.leaders[&term];
        let leader = |election: &Election| {
            let what = format!("leads term {term}{}", clause(", granted by", &election.granted_by));
            Witness::new(names, election.place, Some(term), what)
        };
        let mut events: Vec<Witness> = rivals.values().map(leader).collect();
        events.sort();
        let why = format!(
            "term {term} is led by {}, but a term has at most one leader",
            list(events.iter().map(|event| &event.node))
        );
        let votes = self.votes.range((term, 0)..=(term, NodeIndex::MAX));
        let mut votes: Vec<Witness> =
            votes.flat_map(|(_, candidates)| granted(names, term, candidates)).collect();
        votes.sort();

        // The votes are context, so only the leaders are the violation's nodes.
        let mut violation = Violation::new(why, events, Focus::term(term));
        violation.events.extend(votes);
        violation.of(Rule::TwoLeaders)
    }

    /// Finds a vote in `granted_by` that is absent from the voter's complete trace.
    fn vote_never_given(
        &self,
        cluster: &Cluster,
        streams: &Streams,
        gaps: &mut Gaps,
    ) -> Option<Violation> {
        if !cluster.emitted.vote || !cluster.supply.has_in_order("vote") || self.is_full {
            return None;
        }

        let names = &cluster.names;
        for (&term, rivals) in &self.leaders {
            for (&node, election) in rivals {
                let leader = names.name(node);
                if gaps.is_distrusted(leader, election.place.incarnation, election.place.seq) {
                    continue;
                }

                for voter in election.granted_by.iter().filter(|voter| *voter != leader) {
                    let Some(index) = names.find(voter) else { continue };
                    let given = self.votes.get(&(term, index));
                    let has_given = given.is_some_and(|given| {
                        given.contains_key(leader) || given.len() >= RIVALS_MAX
                    });
                    let traces_votes =
                        cluster.emitted_by(index).ballot && streams.is_complete(index);
                    if has_given
                        || !traces_votes
                        || self.may_be_mistraced(index, term, leader, names, gaps)
                    {
                        continue;
                    }

                    if self.durable.get(&(term, index)) == Some(leader) {
                        gaps.add_fault(&format!(
                            "the durable vote of {voter} in term {term} is for {leader}, but its \
                             `vote` event has another candidate"
                        ));
                        continue;
                    }

                    let why = format!(
                        "{leader} leads term {term} by a vote of {voter}, which {voter} never gave"
                    );
                    let what =
                        format!("leads term {term}, granted by {}", list(&election.granted_by));
                    let events = vec![Witness::new(names, election.place, Some(term), what)];
                    let violation = Violation::new(why, events, Focus::term(term));
                    return Some(violation.of(Rule::VoteNotGranted).involving(voter));
                }
            }
        }

        None
    }

    /// Whether the voter's vote for this leader may have been traced with a wrong term or
    /// candidate.
    fn may_be_mistraced(
        &self,
        voter: NodeIndex,
        term: u64,
        leader: &NodeId,
        names: &Names,
        gaps: &mut Gaps,
    ) -> bool {
        // If a node traces its own votes, they show all terms in which it was a candidate.
        let was_candidate = |at: u64| {
            let own = names.find(leader).and_then(|index| self.votes.get(&(at, index)));
            own.is_some_and(|own| own.contains_key(leader))
        };
        for (&(at, _), candidates) in self.votes.iter().filter(|((_, node), _)| *node == voter) {
            for (candidate, &place) in candidates {
                let fault = if at == term && names.find(candidate).is_none() {
                    format!("{candidate:?} is an unknown node")
                } else if candidate == leader && was_candidate(term) && !was_candidate(at) {
                    format!("{leader} was a candidate in term {term}, not in term {at}")
                } else if candidate == leader
                    && gaps.is_distrusted(names.name(voter), place.incarnation, place.seq)
                {
                    return true;
                } else {
                    continue;
                };
                gaps.add_fault(&format!(
                    "{} grants its vote of term {at} to {candidate}, but {fault}",
                    describe_place(place, names)
                ));
                return true;
            }
        }
        false
    }
}

/// Whether a node was still bound by the earlier of two votes when it cast the later one. A node is
/// no longer bound if it lost its disk in between, or if it restarted while the earlier vote may
/// not have been durable.
fn binds(a: Place, b: Place, cluster: &Cluster) -> bool {
    (a.incarnation == b.incarnation || !cluster.supply.is_early("vote"))
        && cluster.facts.is_same_member(a, b)
}

fn is_double(candidates: &BTreeMap<NodeId, Place>, cluster: &Cluster) -> bool {
    candidates.values().any(|a| candidates.values().any(|b| a < b && binds(*a, *b, cluster)))
}

fn granted<'a>(
    names: &'a Names,
    term: u64,
    candidates: &'a BTreeMap<NodeId, Place>,
) -> impl Iterator<Item = Witness> + 'a {
    candidates.iter().map(move |(candidate, &place)| {
        let what = format!("grants its vote of term {term} to {candidate}");
        Witness::new(names, place, Some(term), what)
    })
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::ElectionSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, ElectionSafety)
    }

    /// n1 leads term 1 and n2 leads term 2.
    fn valid() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.vote(1, 1, 1, true).vote(3, 1, 1, true).elected(1, 1, &[1, 3]);
        nodes.vote(2, 2, 2, true).vote(3, 2, 2, true).elected(2, 2, &[2, 3]);
        nodes
    }

    #[test]
    fn one_leader_a_term_is_valid() {
        assert_eq!(judge(&valid()), Outcome::Valid);
    }

    #[test]
    fn two_leaders_of_a_term_are_named_with_their_voters() {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.vote(1, 1, 1, true).vote(3, 1, 1, true).elected(1, 1, &[1, 3]);
        nodes.restart(3).vote(3, 1, 2, true).elected(2, 1, &[2, 3]);
        let Outcome::Violation { why, events, .. } = judge(&nodes) else { panic!() };
        assert_eq!(why, "term 1 is led by n1 and n2, but a term has at most one leader");
        assert_eq!(events.len(), 5, "two leaders and three votes: {events:?}");
        assert!(events[0].what.contains("granted by"), "{events:?}");
    }

    #[test]
    fn two_votes_in_a_term_are_a_violation_over_incarnations() {
        let mut nodes = valid();
        let mut odd = nodes.clone();
        nodes.restart(3).vote(3, 2, 1, true);
        let Outcome::Violation { why, events, .. } = judge(&nodes) else { panic!() };
        assert!(why.contains("n3 granted its vote of term 2 to n1 and n2"), "{why}");
        assert_eq!(events.iter().map(|event| event.incarnation).collect::<Vec<_>>(), [1, 0]);
        // n1 never persisted term 2, so it cannot have been a candidate in it.
        odd.hard(2, 2, Some(2)).restart(3).vote(3, 2, 1, true);
        std::assert_matches!(judge(&odd), Outcome::Unknown { .. });
    }

    #[test]
    fn near_misses_are_valid() {
        let mut nodes = valid();
        // None of these is a violation: a repeated vote, a refusal, a pre-vote, a vote in another
        // term, and a repeated `leader` event.
        nodes.restart(3).vote(3, 2, 2, true).vote(3, 2, 1, false).pre_vote(3, 2, 1);
        nodes.vote(3, 3, 1, true).restart(2).leader(2, 2);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn leaders_without_any_vote_leave_double_votes_unknown() {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.leader(1, 1).leader(2, 2);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        nodes.leader(3, 2);
        std::assert_matches!(judge(&nodes), Outcome::Violation { .. });
    }

    #[test]
    fn a_gap_hides_votes_but_not_a_proven_violation() {
        let mut nodes = valid();
        nodes.skip_seq(3);
        nodes.vote(3, 3, 1, true);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        nodes.leader(1, 2);
        std::assert_matches!(judge(&nodes), Outcome::Violation { .. });
    }

    #[test]
    fn granted_by_is_a_quorum_or_empty() {
        let mut nodes = Nodes::new(5);
        nodes.start_all();
        for voter in 1..=3 {
            nodes.vote(voter, 1, 1, true);
        }
        let mut near = nodes.clone();
        assert_eq!(judge(near.elected(1, 1, &[1, 2, 3])), Outcome::Valid);
        let mut valid = nodes.clone();
        assert_eq!(judge(valid.elected(1, 1, &[])), Outcome::Valid);
        let Outcome::Violation { why, .. } = judge(nodes.elected(1, 1, &[1, 2])) else { panic!() };
        assert_eq!(
            why,
            "n1 leads term 1 by the votes of n1 and n2, which is not a quorum of n1, n2, n3, n4 and n5"
        );
    }

    #[test]
    fn a_missing_vote_is_a_violation_only_in_a_complete_trace() {
        let mut nodes = Nodes::new(3);
        nodes.start_all();
        nodes.vote(1, 1, 1, true).vote(2, 1, 1, false).elected(1, 1, &[1, 2]);
        let Outcome::Violation { why, .. } = judge(&nodes) else { panic!() };
        assert_eq!(why, "n1 leads term 1 by a vote of n2, which n2 never gave");
        nodes.skip_seq(2).vote(2, 1, 1, false);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
