//! Commit rule: a leader commits an entry by counting replicas only if the entry is of its own term
//! and a quorum holds it.
//!
//! Source: Figure 2 of the Raft paper ("if there exists an N such that N > commitIndex, a majority
//! of matchIndex\[i\] >= N, and log\[N\].term == currentTerm: set commitIndex = N"), and section
//! 5.4.2 with Figure 8. Leader Completeness depends on this rule. This check detects the bug before
//! any data is lost.
//!
//! Checked: each `commit` of a leader, against its own `match`, log and traced configuration.
//!
//! Allowed: an older entry that *every* voter holds is committed in any term (dissertation, 3.6.2).
//! Once a quorum holds an entry of the leader's term, the commit index may approach it in steps.
//! A commit index inherited from before the election is not checked. A leader that omits itself
//! from `match` still counts as a replica. Each part of the rule is skipped if the log,
//! configuration or `match` that it needs is unknown.
//!
//! State lines: the voters' own lines can also refute a commit (see `holders.rs`).
//!
//! Cost: O(nodes) per commit, and at most one record per term and configuration.

mod holders;
pub(super) mod later_terms;
pub(super) mod uncommitted;

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::TraceKind;

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, Emitted};
use crate::invariants::state::configuration::{Configuration, describe_set};
use crate::invariants::table::{Clause, Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct CommitSafety {
    violations: Violations,
    holders: holders::Holders,
    faults: Gaps,
    /// For partial traces: each term's highest commit that appears to break a rule. It is not a
    /// violation if the leader inherited that commit index from an earlier term.
    suspects: BTreeMap<(u64, Rule), (u64, Place, Violation)>,
    /// Whether some commit had a `match`, in a known configuration.
    has_counted: bool,
}

impl Monitor for CommitSafety {
    const INVARIANT: Invariant = Invariant::CommitSafety;
    const EVENTS: &'static [&'static str] = &["leader", "commit"];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![
            ("`leader`", emitted.leader),
            ("`append`", emitted.append),
            ("`commit`", emitted.commit),
        ]
    }

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let TraceKind::Commit(commit) = &event.kind else { return };
        let Some(state) = cluster.nodes.get(node) else { return };
        let term = event.head.term;
        let leads = state.leading.is_some_and(|leading| leading.term == term);
        if !leads || commit.src != event.head.node || commit.idx <= state.commit {
            return;
        }
        let place = Place::new(node, &event.head);
        if let Some(unknown) = cluster.unknown_name(commit.matched.keys()) {
            self.faults.add_fault(&format!(
                "{} lists the unknown node {unknown:?} in `match`",
                describe_place(place, &cluster.names)
            ));
            return;
        }

        let entry = cluster.log(node).and_then(|log| cluster.table.get(log.at(commit.idx)?));
        let entry = (commit.idx, entry.map(|entry| entry.term));
        let in_force = cluster.in_force(node, commit.idx);
        self.has_counted |= in_force.is_some() && !commit.matched.is_empty();
        let check = |entry| rule_violation(node, term, entry, &commit.matched, in_force, cluster);
        let own = state.leading.and_then(|it| it.first_idx).filter(|first| *first > commit.idx);
        let own = own.filter(|first| cluster.log(node).is_some_and(|log| *first <= log.last()));
        let is_on_its_way = own.is_some_and(|first| check((first, Some(term))).is_none());
        let Some((rule, why)) = check(entry).filter(|_| !is_on_its_way) else {
            // The leader's own count is in order, but the voters' lines may still refute it.
            if cluster.input.shows_log_after_steps() && entry.1 == Some(term) {
                self.holders.push(place, term, commit.idx, cluster);
            }
            return;
        };

        self.violations.offer(rule, commit.idx, place, || {
            let matched: Vec<String> =
                commit.matched.iter().map(|(voter, idx)| format!("{voter} {idx}")).collect();
            let matched = if matched.is_empty() {
                String::new()
            } else {
                format!("; matched: {}", list(matched))
            };
            let what = format!("commits index {}{matched}", commit.idx);
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            let focus = Focus::idx(commit.idx).and_term(term);
            Violation::new(why, events, focus)
        });
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        let ("commit", Some(idx @ 1..)) = (fact.ev.as_str(), fact.idx) else { return };
        if fact.matched.is_empty() || fact.voters.is_empty() {
            return;
        }
        coverage.add(Clause::CommitQuorum);
        if fact.entry_term.is_some() {
            coverage.add(Clause::CommitTerm);
        }
        let (entry, voters) = ((idx, fact.entry_term), observed.configuration());
        let check =
            |entry| rule_violation(place.node(), term, entry, &fact.matched, voters, cluster);
        // A later entry on a quorum may be of the leader's term, and then commits this one.
        let may_be_covered = voters.is_some() && check((idx.saturating_add(1), None)).is_none();
        let Some((rule, why)) = check(entry).filter(|_| !may_be_covered) else { return };
        let violation = || observed.violation(why);
        if fact.entry_term == Some(term) {
            self.violations.offer(rule, idx, place, violation);
        } else if self.suspects.get(&(term, rule)).is_none_or(|known| known.0 < idx) {
            self.suspects.insert((term, rule), (idx, place, violation()));
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Judgement {
        for ((term, rule), (idx, place, violation)) in std::mem::take(&mut self.suspects) {
            let earlier = all.cluster.facts.committed_before(term);
            // Report the violation only if there are no gaps: a gap may hide a commit of an earlier
            // term, from which the leader inherited this index.
            if all.gaps.count() == 0 && earlier.is_none_or(|it| it.highest.idx < idx) {
                self.violations.offer(rule, idx, place, || violation);
            }
        }
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        self.holders.judge(cluster, &mut self.violations);

        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        Judgement::of([&self.violations], gaps)
    }

    fn unchecked(&self) -> Vec<Clause> {
        if self.has_counted { Vec::new() } else { vec![Clause::CommitQuorum, Clause::CommitTerm] }
    }
}

/// Describes the commit's violation of the rule, if any.
fn rule_violation(
    node: NodeIndex,
    term: u64,
    (idx, entry_term): (u64, Option<u64>),
    matched: &BTreeMap<NodeId, u64>,
    configuration: Option<Configuration>,
    cluster: &Cluster,
) -> Option<(Rule, String)> {
    let leader = cluster.names.name(node);
    let mut holders =
        cluster.set(matched.iter().filter(|(_, at)| **at >= idx).map(|(voter, _)| voter));
    if !matched.contains_key(leader) {
        holders |= 1 << node;
    }
    let counted = configuration.filter(|_| !matched.is_empty());
    if let Some(configuration) = counted
        && !holders::PendingChange::of(node, cluster).can_commit(configuration, holders, cluster)
    {
        let why = format!(
            "{leader}, leader of term {term}, commits index {idx} with {}, which is not a quorum \
             of {}",
            describe_set(holders, &cluster.names),
            configuration.describe(&cluster.names)
        );
        return Some((Rule::TooFewCounted, why));
    }
    let entry_term = entry_term?;
    let is_everywhere = counted.is_none_or(|configuration| configuration.includes_all(holders));
    (entry_term != term && !is_everywhere).then(|| {
        let why = format!(
            "commit of an older term's entry: {leader}, leader of term {term}, commits index \
             {idx}, an entry of term {entry_term}, by counting replicas"
        );
        (Rule::OlderTerm, why)
    })
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::CommitSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, CommitSafety)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    fn leading() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().leader(1, 1).append(1, 1, &[1, 1]).synced(1, 1);
        nodes
    }

    #[test]
    fn a_quorum_commits() {
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[(1, 2), (2, 1), (3, 0)]).commit_from(2, 1, 1, 1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_commit_without_a_quorum_is_a_violation() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 1), (3, 0)]);
        assert_eq!(
            why(&nodes),
            "n1, leader of term 1, commits index 2 with n1, which is not a quorum of n1, n2 and n3"
        );
    }

    #[test]
    fn an_old_terms_entry_is_not_committed_by_counting() {
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).commit(1, 3, 2, &[(1, 2), (2, 2), (3, 0)]);
        assert!(why(&nodes).contains("commits index 2, an entry of term 1, by counting"));
        // The old entry is committed indirectly, by an entry of the leader's term.
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).append(1, 3, &[3]);
        nodes.commit(1, 3, 3, &[(1, 3), (2, 3), (3, 0)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn near_misses_are_valid() {
        // Every voter holds the entry.
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).commit(1, 3, 2, &[(1, 2), (2, 2), (3, 2)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // The leader inherited the commit index.
        let mut nodes = leading();
        nodes.step(1, 1, "follower").commit_from(1, 2, 2, 2).leader(1, 3);
        nodes.commit(1, 3, 2, &[(1, 2)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // `match` is empty, or omits the leader.
        let mut nodes = leading();
        nodes.commit(1, 1, 1, &[]).commit(1, 1, 2, &[(2, 2), (3, 0)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn in_joint_consensus_both_halves_count() {
        let mut nodes = Nodes::new(5);
        nodes.voters(&[1, 2, 3]).start_all().leader(1, 1);
        nodes.configure(1, 1, &[3, 4, 5], &[1, 2, 3]);
        let mut near = nodes.clone();
        near.commit(1, 1, 1, &[(1, 1), (2, 1), (3, 0), (4, 1), (5, 1)]);
        assert_eq!(judge(&near), Outcome::Valid);
        // Three of the five nodes hold the entry, but only one of the new voters does.
        nodes.commit(1, 1, 1, &[(1, 1), (2, 1), (3, 0), (4, 1), (5, 0)]);
        assert!(why(&nodes).contains("not a quorum of n1, n2 and n3 together with n3, n4 and n5"));
    }

    #[test]
    fn a_gap_hides_the_log() {
        let mut nodes = leading();
        nodes.skip_seq(1).commit(1, 1, 2, &[(1, 2)]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
