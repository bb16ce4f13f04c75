//! Commit rule: a leader counts an entry as committed only if it is of its own term and a quorum
//! holds it.
//!
//! Source: "In Search of an Understandable Consensus Algorithm" (extended version, 2014), Figure 2
//! ("if there exists an N such that N > commitIndex, a majority of matchIndex\[i\] >= N, and
//! log\[N\].term == currentTerm: set commitIndex = N") and section 5.4.2 with Figure 8. It is what Leader
//! Completeness rests on, and a breach of it shows before anything is lost.
//!
//! Judged from what a leader says of itself: its `commit` events with `match`, its log, and the
//! latest configuration in it that it has traced.
//!
//! False alarms: an older entry that *every* voter holds is committed whatever its term
//! (dissertation, 3.6.2). A commit index that the node had known before it led is no new claim. A
//! leader that is missing from its own `match` is taken to hold its log. Where the log, the
//! configuration or `match` is not known, nothing is said.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::trace::TraceKind;

use super::cluster::{Cluster, Offered};
use super::configuration::{Configuration, describe_set};
use super::coverage::{Clause, Coverage};
use super::facts::Stated;
use super::finding::{Earliest, Focus, Invariant, Outcome, Witness, list};
use super::gaps::{Gaps, describe_place};
use super::place::{NodeIndex, Place};
use super::rule::{AllTraces, Rule, Traced};

#[derive(Debug, Default)]
pub(super) struct CommitSafety {
    found: Earliest,
    faults: Gaps,
    /// In partial traces, by term, the highest commit that breaks the rule unless it was inherited.
    suspects: BTreeMap<u64, (u64, Place, Outcome)>,
}

impl Rule for CommitSafety {
    const INVARIANT: Invariant = Invariant::CommitSafety;
    const EVENTS: &'static [&'static str] = &["leader", "commit"];

    fn needs(offered: &Offered) -> Vec<(&'static str, bool)> {
        vec![
            ("`leader`", offered.leader),
            ("`append`", offered.append),
            ("`commit`", offered.commit),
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
                "{} names {unknown:?} in `match`, which is no node",
                describe_place(place, &cluster.names)
            ));
            return;
        }
        let entry = cluster.log(node).and_then(|log| cluster.grid.get(log.at(commit.idx)?));
        let entry = (commit.idx, entry.map(|entry| entry.term));
        let in_force = cluster.in_force(node, commit.idx);
        let Some(why) = broken(node, term, entry, &commit.matched, in_force, cluster) else {
            return;
        };
        self.found.offer(commit.idx, place, || {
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
            Outcome::Violation { why: format!("{}, {why}", event.head.node), events, focus }
        });
    }

    fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        let Stated { place, term, fact, cluster } = stated;
        let ("commit", Some(idx @ 1..)) = (fact.ev.as_str(), fact.idx) else { return };
        if fact.matched.is_empty() || fact.voters.is_empty() {
            return;
        }
        coverage.add(Clause::CommitQuorum);
        if fact.entry_term.is_some() {
            coverage.add(Clause::CommitTerm);
        }
        let (entry, voters) = ((idx, fact.entry_term), stated.configuration());
        let Some(why) = broken(place.node(), term, entry, &fact.matched, voters, cluster) else {
            return;
        };
        let violation = || stated.violation(format!("{}, {why}", stated.name()));
        if fact.entry_term == Some(term) {
            self.found.offer(idx, place, violation);
        } else if self.suspects.get(&term).is_none_or(|known| known.0 < idx) {
            self.suspects.insert(term, (idx, place, violation()));
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Outcome {
        for (term, (idx, place, violation)) in std::mem::take(&mut self.suspects) {
            let earlier = all.cluster.facts.committed_before(term);
            // A gap may hide the earlier commit.
            if all.gaps.found() == 0 && earlier.is_none_or(|it| it.highest.idx < idx) {
                self.found.offer(idx, place, || violation);
            }
        }
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Outcome {
        let AllTraces { gaps, .. } = all;
        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        self.found.outcome(&gaps)
    }
}

/// How the commit breaks the rule, if it does.
fn broken(
    node: NodeIndex,
    term: u64,
    (idx, entry_term): (u64, Option<u64>),
    matched: &BTreeMap<NodeId, u64>,
    configuration: Option<Configuration>,
    cluster: &Cluster,
) -> Option<String> {
    let mut holders =
        cluster.set(matched.iter().filter(|(_, at)| **at >= idx).map(|(voter, _)| voter));
    if !matched.contains_key(cluster.names.name(node)) {
        holders |= 1 << node;
    }
    let counted = configuration.filter(|_| !matched.is_empty());
    if let Some(configuration) = counted
        && !configuration.is_quorum(holders)
    {
        return Some(format!(
            "leader of term {term}, commits index {idx} with {}, which is no quorum of {}",
            describe_set(holders, &cluster.names),
            configuration.describe(&cluster.names)
        ));
    }
    let entry_term = entry_term?;
    let is_everywhere = counted.is_none_or(|configuration| configuration.is_everybody(holders));
    (entry_term != term && !is_everywhere).then(|| {
        format!(
            "leader of term {term}, commits index {idx}, an entry of term {entry_term}, by counting \
             who holds it; only an entry of its own term is committed so"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::CommitSafety, Outcome};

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
    fn less_than_a_quorum_does_not() {
        let mut nodes = leading();
        nodes.commit(1, 1, 2, &[(1, 2), (2, 1), (3, 0)]);
        assert_eq!(
            why(&nodes),
            "n1, leader of term 1, commits index 2 with n1, which is no quorum of n1, n2 and n3"
        );
    }

    #[test]
    fn an_old_terms_entry_is_not_committed_by_counting() {
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).commit(1, 3, 2, &[(1, 2), (2, 2), (3, 0)]);
        assert!(why(&nodes).contains("commits index 2, an entry of term 1, by counting"));
        // With an entry of its own term it goes along.
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).append(1, 3, &[3]);
        nodes.commit(1, 3, 3, &[(1, 3), (2, 3), (3, 0)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn near_misses_are_silent() {
        // Everybody holds it.
        let mut nodes = leading();
        nodes.restart(1).leader(1, 3).commit(1, 3, 2, &[(1, 2), (2, 2), (3, 2)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // It had known that before it led.
        let mut nodes = leading();
        nodes.step(1, 1, "follower").commit_from(1, 2, 2, 2).leader(1, 3);
        nodes.commit(1, 3, 2, &[(1, 2)]);
        assert_eq!(judge(&nodes), Outcome::Valid);
        // It does not say what is matched, or does not list itself.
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
        // Three of five, but only one of the new ones.
        nodes.commit(1, 1, 1, &[(1, 1), (2, 1), (3, 0), (4, 1), (5, 0)]);
        assert!(why(&nodes).contains("no quorum of n1, n2 and n3 together with n3, n4 and n5"));
    }

    #[test]
    fn a_gap_hides_the_log() {
        let mut nodes = leading();
        nodes.skip_seq(1).commit(1, 1, 2, &[(1, 2)]);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }
}
