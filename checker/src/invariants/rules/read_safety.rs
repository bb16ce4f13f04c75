//! Read safety: a leader releases a read only after a quorum has confirmed its leadership, and at a
//! read index that is up to date and applied.
//!
//! Source: ReadIndex, section 6.4 of the dissertation; section 8 of the Raft paper.
//!
//! Checked, at each `read`, against the node's own trace:
//!
//! 1. The read index covers the leader's whole log at its election. A no-op is therefore optional
//!    if the leader has committed all of that log.
//! 2. In mode `index`, `acks` is a quorum of some configuration that the leader has used since it
//!    committed the read index. An empty `acks` is not checked.
//! 3. The state machine has applied all commands up to the read index.
//!
//! Only rule 3 applies to a node that is not known to lead, since followers may serve reads that a
//! leader confirmed. This invariant checks neither lease timing nor whether the heartbeat round
//! began after the request arrived. The check of the client history covers both.
//!
//! Cost: O(nodes) per read, plus a bounded scan of unapplied entries. Constant memory, or one
//! record per term for partial traces.

use std::collections::BTreeMap;

use protocol::trace::{Read, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness, clause, list};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, Emitted};
use crate::invariants::state::node_state::Leading;
use crate::invariants::table::{Clause, Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct ReadSafety {
    violations: Violations,
    faults: Gaps,
    /// Violations of rule 3, which needs `apply` events.
    unapplied: Violations,
    /// In partial traces, the lowest read index of each term.
    lowest: BTreeMap<u64, (u64, Place)>,
    /// Whether some read in mode `index` had `acks`; `None` without such reads.
    has_acks: Option<bool>,
}

impl Monitor for ReadSafety {
    const INVARIANT: Invariant = Invariant::ReadSafety;
    const EVENTS: &'static [&'static str] = &["leader", "apply", "read"];

    fn needs(emitted: &Emitted) -> Vec<(&'static str, bool)> {
        vec![("`read`", emitted.read)]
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
        if read.mode == "index" {
            *self.has_acks.get_or_insert(false) |= !read.acks.is_empty();
        }

        let violation = |broken: String| {
            let what = format!(
                "releases a read (mode {}) at index {}{}",
                read.mode,
                read.idx,
                clause(", confirmed by", &read.acks)
            );
            let events = vec![Witness::new(&cluster.names, place, Some(term), what)];
            let mut why = format!("{} releases a read {broken}", event.head.node);
            if cluster.input.declares_events() {
                why += &format!(" (term {term}, index {})", read.idx);
            }
            Violation::new(why, events, Focus::idx(read.idx).and_term(term))
        };

        let leading = cluster.nodes.get(node).and_then(|state| state.leading);
        if let Some(leading) = leading.filter(|leading| leading.term == term) {
            if let Some(how) = stale_index(read, leading) {
                self.violations.offer(Rule::StaleIndex, term, place, || violation(how));
            }
            if let Some(how) = unconfirmed(node, read, cluster) {
                self.violations.offer(Rule::UnconfirmedRead, term, place, || violation(how));
            }
        }
        if let Some(applied) = cluster.lags_behind(node, read.idx) {
            let how = format!("at index {}, though it has applied only up to {applied}", read.idx);
            self.unapplied.offer(Rule::UnappliedRead, term, place, || violation(how));
        }
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        if fact.ev != "read" {
            return;
        }
        let mode = fact.mode.as_deref().unwrap_or("index");
        if let ("index" | "lease", Some(idx)) = (mode, fact.idx) {
            let lowest = self.lowest.entry(term).or_insert((idx, place));
            *lowest = (*lowest).min((idx, place));
        }
        let counted = observed.configuration().filter(|_| mode == "index" && !fact.acks.is_empty());
        let Some(configuration) = counted else { return };
        coverage.add(Clause::ReadQuorum);
        if !configuration.is_quorum(cluster.set(&fact.acks) | 1 << place.node()) {
            self.violations.offer(Rule::UnconfirmedRead, term, place, || {
                observed.violation(format!(
                    "{} releases a read in term {term} that {} confirmed, which is not a quorum of \
                     {}",
                    observed.name(),
                    list(&fact.acks),
                    configuration.describe(&cluster.names)
                ))
            });
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, coverage: &mut Coverage) -> Judgement {
        let Cluster { facts, names, .. } = all.cluster;
        if facts.has_commits() && !self.lowest.is_empty() {
            coverage.add(Clause::ReadIndex);
        }
        for (&term, &(idx, place)) in &self.lowest {
            let commit = facts.committed_before(term).map(|it| it.highest);
            let Some(commit) = commit.filter(|commit| commit.idx > idx) else { continue };
            self.violations.offer(Rule::StaleIndex, term, place, || {
                let what = format!("releases a read at index {idx}");
                let why = format!(
                    "{} {what} in term {term}, though index {} was committed by term {}; {} \
                     reports the commit",
                    names.name(place.node()),
                    commit.idx,
                    commit.term,
                    names.name(commit.place.node())
                );
                let events =
                    vec![Witness::new(names, place, Some(term), what), commit.witness(names)];
                Violation::new(why, events, Focus::idx(commit.idx).and_term(term)).blaming(0)
            });
        }
        self.finish(all)
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        let mut gaps = gaps.clone();
        gaps.extend(&self.faults);
        let unapplied = cluster.emitted.apply.then_some(&self.unapplied);
        Judgement::of([&self.violations].into_iter().chain(unapplied), gaps)
    }

    fn unchecked(&self) -> Vec<Clause> {
        Vec::from_iter((self.has_acks == Some(false)).then_some(Clause::ReadQuorum))
    }
}

/// The event's tracing fault, if any.
fn contradiction(node: NodeIndex, read: &Read, cluster: &Cluster) -> Option<String> {
    if let Some(unknown) = cluster.unknown_name(read.acks.iter()) {
        return Some(format!("lists the unknown node {unknown:?} in `acks`"));
    }
    let leads = cluster.nodes.get(node)?.leading.is_some();
    let last = cluster.log(node)?.last();
    (leads && read.idx > last).then(|| {
        format!("releases a read at index {}, but the leader's own log ends at {last}", read.idx)
    })
}

/// Describes the violation of rule 1 by a leader's read, if any.
fn stale_index(read: &Read, Leading { term, first_idx }: Leading) -> Option<String> {
    let first_idx = first_idx.filter(|first| read.idx.saturating_add(1) < *first)?;
    matches!(read.mode.as_str(), "index" | "lease").then(|| {
        format!(
            "at index {}, before it has committed an entry of its term {term}, which begins at \
             index {first_idx}",
            read.idx
        )
    })
}

/// Describes the violation of rule 2 by a leader's read, if any.
fn unconfirmed(node: NodeIndex, read: &Read, cluster: &Cluster) -> Option<String> {
    let configuration = cluster.in_force(node, read.idx)?;
    // The leader implicitly confirms itself.
    let acks = cluster.set(&read.acks) | 1 << node;
    let is_confirmed = cluster.in_force_since(node, read.idx).any(|it| it.is_quorum(acks));
    (read.mode == "index" && !read.acks.is_empty() && !is_confirmed).then(|| {
        format!(
            "that {} confirmed, which is not a quorum of {}",
            list(&read.acks),
            configuration.describe(&cluster.names)
        )
    })
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::ReadSafety, Outcome};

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
    fn a_confirmed_read_in_the_leaders_term_is_valid() {
        assert_eq!(judge(leading().read(1, "index", 2, &[1, 3])), Outcome::Valid);
    }

    #[test]
    fn a_read_without_a_quorum_is_a_violation() {
        assert_eq!(
            why(leading().read(1, "index", 2, &[1])),
            "n1 releases a read that n1 confirmed, which is not a quorum of n1, n2 and n3"
        );
    }

    #[test]
    fn the_quorum_may_be_of_an_earlier_configuration() {
        // n1 and n2 confirmed the read while they were two of three voters. The read then waited
        // for the change to be applied.
        let read = |idx: u64| {
            let mut nodes = leading();
            nodes.append_kind(1, 2, "cfg").synced(1, 2).commit(1, 2, 3, &[]).apply(1, 3, 7);
            nodes.cfg(1, 2, 3, &[1, 3, 4, 5], &[]);
            nodes.append(1, 2, &[2]).synced(1, 2).commit(1, 2, 4, &[]).apply(1, 4, 8);
            nodes.read(1, "index", idx, &[1, 2]).clone()
        };
        assert_eq!(judge(&read(3)), Outcome::Valid);
        assert!(why(&read(4)).contains("not a quorum of n1, n3, n4 and n5"));
    }

    #[test]
    fn a_stale_or_unapplied_read_index_is_a_violation() {
        let elected = || {
            let mut nodes = Nodes::new(3);
            nodes.start_all().append(1, 1, &[1, 1]).leader(1, 2).apply_own(1, 1).apply_own(1, 2);
            nodes
        };
        for (mode, acks) in [("index", &[1, 2][..]), ("lease", &[])] {
            assert!(why(elected().read(1, mode, 1, acks)).contains("before it has committed"));
            // A no-op is not required if the read index covers the leader's whole log at its
            // election.
            assert_eq!(judge(elected().read(1, mode, 2, acks)), Outcome::Valid);
        }
        assert!(
            why(leading().append(1, 2, &[2]).read(1, "index", 3, &[1, 2]))
                .contains("applied only up to 2")
        );
    }

    #[test]
    fn near_misses_are_valid() {
        // These are allowed: a read through the log, a lease read, an empty `acks`, and reads on
        // followers.
        let mut nodes = leading();
        nodes.read(1, "log", 1, &[]).read(1, "lease", 2, &[1]).read(1, "index", 2, &[]);
        nodes.read(2, "index", 0, &[1, 2]).step(1, 2, "follower").read(1, "index", 1, &[1]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn the_check_is_skipped_without_reads() {
        std::assert_matches!(judge(&leading()), Outcome::Skipped { .. });
        let mut nodes = leading();
        nodes.skip_seq(1).read(1, "index", 2, &[1]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
