//! Election restriction: a node votes only for a candidate whose log is at least as up-to-date as
//! its own.
//!
//! Source: section 5.4.1 of the Raft paper, and Figure 2 (RequestVote, receiver rule 2). Logs are
//! compared by last term, then by last index. Leader Completeness depends on the restriction, so
//! violations are reported under that invariant. This check detects the bug before any data is
//! lost.
//!
//! Checked: each granted vote, against the least up-to-date durable log that the voter had during
//! the term. Only durable entries count, because the voter has acknowledged only those entries. The
//! minimum is needed because another thread may trace the vote late, after the new leader has
//! changed the log, and because one event may cover several steps.
//!
//! Allowed: votes traced after their term are ignored. A voter that reports (0, 0) as the end of
//! the candidate's log may not know it, so the candidate's own report is used. If the two report
//! different ends, that is a tracing fault. With state lines, a vote for the term's winner
//! counts only if the winner needed it (see `winners.rs`).
//!
//! Cost: O(log n) per vote, and memory for each of the n candidacies.

mod winners;

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::{TraceEvent, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::limits::NODES_MAX;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::ObservedFact;
use crate::invariants::state::cluster::Cluster;
use crate::invariants::table::{Clause, Rule};
use winners::{Need, Winners};

/// The end of a log: term and index of its last entry. The greater one is more up-to-date.
type End = (u64, u64);

/// Maximum number of candidacies in memory.
const CANDIDACIES_MAX: usize = 1 << 20;

/// The reported ends of a candidate's log in one term.
#[derive(Debug, Default)]
struct Candidacy {
    /// From the candidate's own `vote`, `leader` and `hard` events.
    own: Vec<(End, Place)>,
    /// From the `vote` events of other nodes.
    by_voters: Vec<(End, Place)>,
    /// The greatest end in the candidate's `vote` and `leader` events.
    advertised: Option<End>,
    /// The log end of each voter that reported (0, 0) for the candidate, with its vote and the time.
    blind: BTreeMap<NodeIndex, (End, Place, i64)>,
}

#[derive(Debug, Default)]
pub(super) struct ElectionRestriction {
    /// By term and candidate.
    candidacies: BTreeMap<(u64, NodeIndex), Candidacy>,
    /// With state lines, the term in which each node is still a candidate. It may ask again with a longer log.
    campaigns: BTreeMap<NodeIndex, Option<u64>>,
    winners: Winners,
    violations: Violations,
    /// By voter, the violations in which the candidate's log end was reported as (0, 0). They count
    /// only if the voter is in `reports_ends`.
    with_zero_end: BTreeMap<NodeIndex, Violations>,
    /// The voters that have reported a non-zero log end of another candidate, as a bit set.
    reports_ends: u64,
    /// By node, its latest term and the minimum of its durable log end during that term, if known.
    least: Vec<(u64, Option<End>)>,
    /// There were votes, but none of them showed the end of the candidate's log.
    pub is_unchecked: bool,
}

impl ElectionRestriction {
    /// Checks an event against the state of `cluster` before it.
    pub fn push(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        let term = event.head.term;
        self.note_end(node, event, cluster);
        if cluster.input.shows_only_stored_votes() {
            self.winners.push(node, event, cluster);
        }
        if self.least.len() <= node {
            self.least.resize(node + 1, (0, None));
        }

        let (known_term, least) = &mut self.least[node];
        let changes_nothing =
            matches!(event.kind, TraceKind::Apply(_) | TraceKind::Commit(_) | TraceKind::Read(_));
        if term < *known_term || term == *known_term && changes_nothing {
            return;
        }

        let held = cluster.log(node).and_then(|log| log.durable_end(&cluster.table));
        // A snapshot of a later term than the node's is a tracing fault, and proves nothing.
        let held = held.filter(|(last_term, _)| *last_term <= term);
        if term > *known_term {
            (*known_term, *least) = (term, held);
        }
        // Ignore a log that ends in the current term, because entries of that term were appended
        // after the election.
        if held.is_none_or(|(last_term, _)| last_term < term) {
            *least = (*least).min(held);
        }

        let (TraceKind::Vote(vote), Some(least)) = (&event.kind, *least) else { return };
        if vote.cand == event.head.node {
            return;
        }
        let end = (vote.cand_last_term, vote.cand_last_idx);
        if end != (0, 0) {
            self.reports_ends |= 1 << node;
        }

        if !vote.granted || vote.pre || end >= least {
            return;
        }
        let place = Place::new(node, &event.head);
        let candidate = cluster.names.find(&vote.cand).filter(|_| end == (0, 0));
        if let Some(candidacy) = candidate.and_then(|it| self.candidacies.get_mut(&(term, it))) {
            // `least` only falls within a term, so a repeated vote proves nothing more.
            candidacy.blind.entry(node).or_insert((least, place, event.head.t_ns));
        }
        let violations = match end {
            (0, 0) => self.with_zero_end.entry(node).or_default(),
            _ => &mut self.violations,
        };
        violations.offer(Rule::VoteForStaleLog, term, place, || {
            violation((&vote.cand, end), least, term, place, cluster)
        });
    }

    /// In a partial trace, the vote itself states both log ends.
    pub fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, .. } = observed;
        let Some(candidate) = fact.binding_vote().filter(|it| *it != observed.name()) else {
            return;
        };
        let Some(end) = fact.cand_last_term.zip(fact.cand_last_idx) else { return };
        let Some(held) = fact.last_term.zip(fact.last).filter(|held| held.0 < term) else { return };
        coverage.add(Clause::Restriction);
        if end < held {
            self.violations.offer(Rule::VoteForStaleLog, term, place, || {
                observed.violation(format!(
                    "{} grants its vote of term {term} to {candidate}, whose log ends at index {} \
                     (term {}), though its own reaches index {} (term {})",
                    observed.name(),
                    end.1,
                    end.0,
                    held.1,
                    held.0
)).involving(candidate)
            });
        }
    }

    /// Discards the log end of a node that was replaced.
    pub fn forget(&mut self, node: NodeIndex) {
        if let Some(least) = self.least.get_mut(node) {
            *least = (0, None);
        }
    }

    /// Records the end of a candidate's log, as the candidate or a voter reports it.
    fn note_end(&mut self, node: NodeIndex, event: &TraceEvent, cluster: &Cluster) {
        let (term, own_name) = (event.head.term, &event.head.node);
        if let TraceKind::Step(step) = &event.kind {
            let is_candidate = cluster.input.shows_log_after_steps() && step.role == "candidate";
            self.campaigns.insert(node, is_candidate.then_some(term));
        }
        let is_open = self.campaigns.get(&node) == Some(&Some(term));

        let (candidate, end) = match &event.kind {
            TraceKind::Synced(_) if is_open => {
                let Some(end) = cluster.log(node).and_then(|log| log.end(&cluster.table)) else {
                    return;
                };
                (node, end)
            }
            // A refusal may answer a request of an earlier term.
            TraceKind::Vote(vote) if vote.granted && !vote.pre => {
                let Some(candidate) = cluster.names.find(&vote.cand) else { return };
                (candidate, (vote.cand_last_term, vote.cand_last_idx))
            }
            // Skip a `leader` event whose log ends in this term: it already includes entries that
            // were appended after the election.
            TraceKind::Leader(leader) if leader.last_term < term => {
                (node, (leader.last_term, leader.last))
            }
            TraceKind::HardState(hard) if hard.vote.as_ref() == Some(own_name) => {
                let log = cluster.log(node).filter(|_| cluster.emitted_by(node).append);
                let Some(end) = log.and_then(|log| log.end(&cluster.table)) else { return };
                (node, end)
            }
            _ => return,
        };

        let key = (term, candidate);
        if self.candidacies.len() >= CANDIDACIES_MAX && !self.candidacies.contains_key(&key) {
            return;
        }
        let candidacy = self.candidacies.entry(key).or_default();
        let is_known = end != (0, 0) || cluster.input.shows_log_after_steps();
        if candidate == node && is_known && !matches!(event.kind, TraceKind::HardState(_)) {
            candidacy.advertised = candidacy.advertised.max(Some(end));
        }
        let ends = if candidate == node { &mut candidacy.own } else { &mut candidacy.by_voters };
        if ends.len() < NODES_MAX && ends.iter().all(|(known, _)| *known != end) {
            ends.push((end, Place::new(node, &event.head)));
        }
    }

    /// Distrusts the votes that contradict the candidate's own report of its log.
    pub(crate) fn distrust_votes(&self, cluster: &Cluster, gaps: &mut Gaps) {
        for (&(term, candidate), Candidacy { own, by_voters, .. }) in &self.candidacies {
            // A voter that always reports (0, 0) does not know the candidates' logs.
            let is_known = |end: End, place: Place| {
                end != (0, 0)
                    || place.node() == candidate
                    || self.reports_ends & (1 << place.node()) != 0
            };
            // Ignore a candidate's own report of (0, 0) too, since it may mean that the log end is
            // unknown.
            let Some(&(own_end, own_place)) = own.iter().filter(|own| own.0 != (0, 0)).max() else {
                continue;
            };
            for &(end, place) in by_voters {
                if is_known(end, place) && own.iter().all(|(own, _)| *own != end) {
                    let fault = format!(
                        "{} reports that the log of {}, candidate in term {term}, ends at index {} \
                         (term {}); {} reports index {} (term {})",
                        describe_place(place, &cluster.names),
                        cluster.names.name(candidate),
                        end.1,
                        end.0,
                        describe_place(own_place, &cluster.names),
                        own_end.1,
                        own_end.0
                    );
                    gaps.add_fault(&fault);
                    gaps.distrust(place, &cluster.names, fault);
                }
            }
        }
    }

    /// Checks the votes without the candidate's log end against the end that it advertised.
    pub(crate) fn judge_blind_votes(&mut self, cluster: &Cluster, gaps: &mut Gaps) {
        let mut has_judged = None;
        for (&(term, candidate), candidacy) in &self.candidacies {
            if candidacy.blind.is_empty() {
                continue;
            }
            let advertised = candidacy.advertised.filter(|_| !cluster.supply.is_early("vote"));
            *has_judged.get_or_insert(self.reports_ends != 0) |= advertised.is_some();

            let Some(end) = advertised.filter(|_| !cluster.has_several_leaders) else { continue };
            let newer = candidacy.blind.iter().filter(|(_, (own, ..))| end < *own);
            // A later vote may only record the winner.
            let first = newer.clone().map(|(_, it)| *it).min_by_key(|&(.., time)| time);
            let Some((held, place, _)) = first else { continue };
            let newer = newer.fold(0, |set, (voter, _)| set | 1 << voter);
            let need = match cluster.may_be_adopted(term, candidate) {
                true => self.winners.need(term, candidate, newer, cluster),
                false => Need::Proven,
            };

            let found = violation((cluster.names.name(candidate), end), held, term, place, cluster);
            match need {
                Need::Proven => self.violations.offer(Rule::VoteForStaleLog, term, place, || found),
                Need::Likely => {
                    let why = found.why;
                    gaps.add(format!(
                        "{why}: a violation, unless another node voted without printing it"
                    ));
                }
                Need::No => {}
            }
        }
        self.is_unchecked = has_judged == Some(false);
    }

    /// The violations that count.
    pub fn violations(&self) -> Violations {
        let confirmed =
            self.with_zero_end.iter().filter(|(node, _)| self.reports_ends & (1 << **node) != 0);
        let mut all = Violations::default();
        all.extend(&self.violations);
        confirmed.for_each(|(_, list)| all.extend(list));
        all
    }
}

fn violation(
    candidate: (&NodeId, End),
    held: End,
    term: u64,
    place: Place,
    cluster: &Cluster,
) -> Violation {
    let voter = cluster.names.name(place.node());
    let (cand, (cand_last_term, cand_last_idx)) = candidate;
    let why = format!(
        "{voter} grants its vote of term {term} to {cand}, whose log ends at index {cand_last_idx} \
         (term {cand_last_term}), though its own is durable up to index {} (term {})",
        held.1, held.0
    );
    let what = format!("grants its vote of term {term} to {cand}");
    let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
    Violation::new(why, events, Focus::idx(held.1).and_term(term)).involving(cand)
}

#[cfg(test)]
mod tests {
    use protocol::trace::Vote;

    use crate::invariants::tests::testing::{Nodes, name, outcome};
    use crate::invariants::{Invariant::LeaderCompleteness, Outcome};

    /// The reason of the violation, if any.
    fn reason(nodes: &Nodes) -> Option<String> {
        match outcome(nodes, LeaderCompleteness) {
            Outcome::Violation { why, .. } => Some(why),
            _ => None,
        }
    }

    /// n2 has persisted entries of terms 1 and 2, and has one more of term 2 that is not durable.
    fn voter() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().append(2, 2, &[1, 2]).synced(2, 2).append(2, 2, &[2]);
        nodes
    }

    /// n2 votes for n1, whose log has this last term and index.
    fn grant(nodes: &mut Nodes, term: u64, (cand_last_term, cand_last_idx): (u64, u64)) {
        let vote = Vote { cand: name(1), granted: true, pre: false, cand_last_term, cand_last_idx };
        nodes.event(2, term, vote);
    }

    fn is_violated_by(end: (u64, u64)) -> bool {
        let mut nodes = voter();
        grant(&mut nodes, 3, end);
        reason(&nodes).is_some()
    }

    #[test]
    fn logs_are_compared_by_their_last_term_and_then_by_their_length() {
        assert!(is_violated_by((2, 1)));
        assert!(is_violated_by((1, 9)));
        assert!(!is_violated_by((2, 2)), "only n2's durable entries count");
        assert!(!is_violated_by((3, 1)));
    }

    #[test]
    fn a_finding_names_both_logs() {
        let mut nodes = voter();
        grant(&mut nodes, 3, (1, 4));
        assert_eq!(
            reason(&nodes).unwrap(),
            "n2 grants its vote of term 3 to n1, whose log ends at index 4 (term 1), though its own \
             is durable up to index 2 (term 2)"
        );
    }

    #[test]
    fn truncated_entries_and_delayed_votes_are_ignored() {
        // The leader of term 3 overwrites the log's end before the vote is traced.
        let mut nodes = voter();
        nodes.overwrite(2, 3, 2, &[1, 1, 3]).synced(2, 3);
        grant(&mut nodes, 3, (1, 1));
        assert_eq!(reason(&nodes), None);
        // The vote is traced after its term.
        let mut nodes = voter();
        nodes.step(2, 4, "follower");
        grant(&mut nodes, 3, (1, 1));
        assert_eq!(reason(&nodes), None);
    }

    #[test]
    fn a_voter_that_reports_no_log_ends_is_not_checked() {
        let mut nodes = voter();
        grant(&mut nodes, 3, (0, 0));
        assert_eq!(reason(&nodes), None);
        // A vote for itself, with its own log end, does not show that n2 knows other candidates'
        // log ends.
        let own =
            Vote { cand: name(2), granted: true, pre: false, cand_last_term: 2, cand_last_idx: 3 };
        nodes.event(2, 4, own);
        assert_eq!(reason(&nodes), None);
        grant(&mut nodes, 5, (2, 2));
        assert!(reason(&nodes).is_some(), "n2 reports log ends, so (0, 0) was an empty log");
    }
}
