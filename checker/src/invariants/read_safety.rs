//! Read safety: a read is released by a leader that a quorum confirmed, at an index that it has
//! committed in its term and applied.
//!
//! Source: Ongaro's dissertation, "Consensus: Bridging Theory and Practice" (2014), 6.4, steps 1 to 4 of
//! reads without log entries; section 8 of the paper. Judged from what the releasing node says of
//! itself:
//!
//! 1. it has committed an entry of its own term, or at least all that it held when it was elected, so
//!    its read index covers that (step 1);
//! 2. in mode `index`, those in `acks` are a quorum of a configuration that was in force on it at some
//!    time since it had committed the read index (step 2);
//! 3. its state machine has applied the read index (step 3).
//!
//! **Not judged**: whether the round was over before the read was asked for, since only the node
//! knows; what depends on clocks (leases). What clients saw decides those.
//!
//! False alarms: a node that is not known to lead may serve reads that a leader confirmed for it.
//! A leader that has committed all that it held at its election misses nothing from before its
//! term, no-op or not. An empty `acks` does not name the voters that confirmed. What is no command need not reach the
//! state machine.

use std::collections::BTreeMap;

use protocol::trace::{Read, TraceKind};

use super::cluster::{Cluster, Offered};
use super::coverage::{Clause, Coverage};
use super::facts::Stated;
use super::finding::{Earliest, Focus, Invariant, Outcome, Witness, list};
use super::gaps::{Gaps, describe_place};
use super::place::{NodeIndex, Place};
use super::rule::{AllTraces, Rule, Traced};

#[derive(Debug, Default)]
pub(super) struct ReadSafety {
    found: Earliest,
    faults: Gaps,
    /// Rule 3, which rests on `apply`.
    beyond_state: Earliest,
    /// In partial traces, the lowest read index of each term.
    lowest: BTreeMap<u64, (u64, Place)>,
}

impl Rule for ReadSafety {
    const INVARIANT: Invariant = Invariant::ReadSafety;
    const EVENTS: &'static [&'static str] = &["leader", "apply", "read"];

    fn needs(offered: &Offered) -> Vec<(&'static str, bool)> {
        vec![("`read`", offered.read)]
    }

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let TraceKind::Read(read) = &event.kind else { return };
        let place = Place::new(node, &event.head);
        let term = event.head.term;
        if let Some(fault) = contradiction(node, read, cluster) {
            let at = describe_place(place, &cluster.names);
            self.faults.add_fault(&format!("{at} {fault}"));
            return;
        }
        let behind = cluster.lags_behind(node, read.idx);
        let (found, broken) = match (behind, broken(node, read, term, cluster)) {
            (_, Some(broken)) => (&mut self.found, broken),
            (Some(applied), None) => {
                let idx = read.idx;
                let how = format!("at index {idx}, though it has applied only up to {applied}");
                (&mut self.beyond_state, how)
            }
            _ => return,
        };
        found.offer(term, place, || {
            let what = format!(
                "releases a read (mode {}) at index {}, confirmed by {}",
                read.mode,
                read.idx,
                list(&read.acks)
            );
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            let why = format!("{} releases a read {broken}", event.head.node);
            Outcome::Violation { why, events, focus: Focus::idx(read.idx).and_term(term) }
        });
    }

    fn fact(&mut self, stated: Stated<'_>, coverage: &mut Coverage) {
        let Stated { place, term, fact, cluster } = stated;
        if fact.ev != "read" {
            return;
        }
        let mode = fact.mode.as_deref().unwrap_or("index");
        if let ("index" | "lease", Some(idx)) = (mode, fact.idx) {
            let lowest = self.lowest.entry(term).or_insert((idx, place));
            *lowest = (*lowest).min((idx, place));
        }
        let counted = stated.configuration().filter(|_| mode == "index" && !fact.acks.is_empty());
        let Some(configuration) = counted else { return };
        coverage.add(Clause::ReadQuorum);
        if !configuration.is_quorum(cluster.set(&fact.acks) | 1 << place.node()) {
            self.found.offer(term, place, || {
                stated.violation(format!(
                    "{} releases a read in term {term} that {} confirmed, which is no quorum of {}",
                    stated.name(),
                    list(&fact.acks),
                    configuration.describe(&cluster.names)
                ))
            });
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, coverage: &mut Coverage) -> Outcome {
        let Cluster { facts, names, .. } = all.cluster;
        if facts.has_commits() && !self.lowest.is_empty() {
            coverage.add(Clause::ReadIndex);
        }
        for (&term, &(idx, place)) in &self.lowest {
            let commit = facts.committed_before(term).map(|it| it.highest);
            let Some(commit) = commit.filter(|commit| commit.idx > idx) else { continue };
            self.found.offer(term, place, || {
                let what = format!("releases a read at index {idx}");
                let why = format!(
                    "{} {what} in term {term}, though index {} was committed by term {}",
                    names.name(place.node()),
                    commit.idx,
                    commit.term
                );
                let events =
                    vec![Witness::new(names, place, Some(term), what), commit.witness(names)];
                Outcome::Violation { why, events, focus: Focus::idx(commit.idx).and_term(term) }
            });
        }
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Outcome {
        let AllTraces { cluster, gaps, .. } = all;
        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        if let Some(found) = self.found.found(&mut gaps) {
            return found;
        }
        match cluster.offered.apply {
            true => self.beyond_state.outcome(&gaps),
            false => gaps.into_outcome(),
        }
    }
}

/// How the event contradicts what is known of the cluster, whatever its nodes do.
fn contradiction(node: NodeIndex, read: &Read, cluster: &Cluster) -> Option<String> {
    if let Some(unknown) = cluster.unknown_name(read.acks.iter()) {
        return Some(format!("names {unknown:?} in `acks`, which is no node"));
    }
    let leads = cluster.nodes.get(node)?.leading.is_some();
    let last = cluster.log(node)?.last();
    (leads && read.idx > last).then(|| {
        format!("releases a read at index {}, but the leader's own log ends at {last}", read.idx)
    })
}

/// How the read breaks the rules, if it does.
fn broken(node: NodeIndex, read: &Read, term: u64, cluster: &Cluster) -> Option<String> {
    let state = cluster.nodes.get(node)?;
    let leading = state.leading.filter(|leading| leading.term == term)?;
    if read.mode != "index" && read.mode != "lease" {
        return None;
    }
    if let Some(first_idx) = leading.first_idx
        && read.idx.saturating_add(1) < first_idx
    {
        return Some(format!(
            "at index {}, before it has committed an entry of its term {term}, which begins at \
             index {first_idx}",
            read.idx
        ));
    }
    let configuration = cluster.in_force(node, read.idx)?;
    // That the leader itself is among them goes without saying.
    let acks = cluster.set(&read.acks) | 1 << node;
    let is_confirmed = cluster.in_force_since(node, read.idx).any(|it| it.is_quorum(acks));
    (read.mode == "index" && !read.acks.is_empty() && !is_confirmed).then(|| {
        format!(
            "that {} confirmed, which is no quorum of {}, in term {term}",
            list(&read.acks),
            configuration.describe(&cluster.names)
        )
    })
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::ReadSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, ReadSafety)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    /// n1 leads term 2 with one entry of term 1 and one of its own, both applied.
    fn leading() -> Nodes {
        let mut nodes = Nodes::new(3);
        nodes.start_all().append(1, 1, &[1]).leader(1, 2).append(1, 2, &[2]).synced(1, 2);
        nodes.commit(1, 2, 2, &[]).apply(1, 1, 5).apply(1, 2, 6);
        nodes
    }

    #[test]
    fn a_confirmed_read_of_the_own_term_is_valid() {
        assert_eq!(judge(leading().read(1, "index", 2, &[1, 3])), Outcome::Valid);
    }

    #[test]
    fn a_read_that_no_quorum_confirmed_is_not() {
        assert_eq!(
            why(leading().read(1, "index", 2, &[1])),
            "n1 releases a read that n1 confirmed, which is no quorum of n1, n2 and n3"
        );
    }

    #[test]
    fn those_who_confirmed_may_have_left_before_the_read_is_released() {
        // n1 and n2 confirmed while there were three; the change itself had to be applied first.
        let read = |idx: u64| {
            let mut nodes = leading();
            nodes.append_kind(1, 2, "cfg").synced(1, 2).commit(1, 2, 3, &[]).apply(1, 3, 7);
            nodes.told(1, 2, 3, &[1, 3, 4, 5], &[]);
            nodes.append(1, 2, &[2]).synced(1, 2).commit(1, 2, 4, &[]).apply(1, 4, 8);
            nodes.read(1, "index", idx, &[1, 2]).clone()
        };
        assert_eq!(judge(&read(3)), Outcome::Valid);
        assert!(why(&read(4)).contains("no quorum of n1, n3, n4 and n5"));
    }

    #[test]
    fn a_read_below_the_own_term_or_beyond_the_state_is_not() {
        let elected = || {
            let mut nodes = Nodes::new(3);
            nodes.start_all().append(1, 1, &[1, 1]).leader(1, 2).apply_own(1, 1).apply_own(1, 2);
            nodes
        };
        for (mode, acks) in [("index", &[1, 2][..]), ("lease", &[])] {
            assert!(why(elected().read(1, mode, 1, acks)).contains("before it has committed"));
            // All that it was elected with is as good as an entry of its own.
            assert_eq!(judge(elected().read(1, mode, 2, acks)), Outcome::Valid);
        }
        assert!(
            why(leading().append(1, 2, &[2]).read(1, "index", 3, &[1, 2]))
                .contains("applied only up to 2")
        );
    }

    #[test]
    fn near_misses_are_silent() {
        // By the log; by a lease; without saying who confirmed; on a follower.
        let mut nodes = leading();
        nodes.read(1, "log", 1, &[]).read(1, "lease", 2, &[1]).read(1, "index", 2, &[]);
        nodes.read(2, "index", 0, &[1, 2]).step(1, 2, "follower").read(1, "index", 1, &[1]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn without_reads_there_is_nothing_to_judge() {
        assert!(matches!(judge(&leading()), Outcome::Skipped { .. }));
        let mut nodes = leading();
        nodes.skip_seq(1).read(1, "index", 2, &[1]);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }
}
