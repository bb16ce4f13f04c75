//! Membership safety: one change of the configuration at a time, and all quorums of configurations
//! that follow each other overlap.
//!
//! Source: section 6 of "In Search of an Understandable Consensus Algorithm" (extended version,
//! 2014), joint consensus; Ongaro's dissertation (2014), 4.1 to 4.3, and its correction of single-server
//! changes (raft-dev, 2015: a leader makes one only once it has committed an entry of its own term).
//!
//! 1. Two configurations that follow each other in a log have no quorums without a common node.
//!    Small clusters are tried exhaustively.
//! 2. A leader begins a change of the voters only when it has committed the one before.
//! 3. A leader makes a single-server change only when it has committed an entry of its term. Joint
//!    consensus does not need that: its quorums hold a majority of the old voters in any case.
//! 4. A node does not go by an older configuration than the latest that its snapshot covers.
//!
//! That elections, commits and reads are counted by the configuration in force is for Election
//! Safety, Commit Safety and Read Safety.
//!
//! False alarms: learners and the order of voters do not matter; the commit index is what the
//! leader itself said, and where it says nothing of it rules 2 and 3 are not judged. Changes that a log
//! begins with, from before there was a leader, repeat what the cluster was founded with, and some systems
//! apply them again after a restart: they are never used for quorums. A change that
//! the log before does not explain (its base is a snapshot whose configuration is not known) is
//! compared with nothing.

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use super::cluster::{Cluster, Update};
use super::configuration::{Configuration, PointId, describe_set};
use super::finding::{Earliest, Focus, Invariant, Outcome, Witness};
use super::node_log::NodeLog;
use super::place::Place;
use super::rule::{AllTraces, Rule, Traced};

#[derive(Debug, Default)]
pub(super) struct MembershipSafety {
    overlap: Earliest,
    /// The same, by term, for changes that the log begins with. They count only if the term
    /// had a leader: otherwise they repeat what the cluster was founded with.
    at_founding: BTreeMap<u64, Earliest>,
    /// Rules 2 and 3, which rest on `commit`.
    order: Earliest,
}

impl Rule for MembershipSafety {
    const INVARIANT: Invariant = Invariant::MembershipSafety;
    const EVENTS: &'static [&'static str] = &["leader", "commit"];

    fn after(&mut self, traced: Traced<'_>, update: &Update) {
        let Traced { node, event, cluster } = traced;
        let TraceKind::Cfg(cfg) = &event.kind else { return };
        if let Some(known) = update.stale {
            self.stale(Place::new(node, &event.head), cfg.idx, known, cluster);
        }
        let Some(new) = update.configured else { return };
        let state = &cluster.nodes[node];
        let Some(log) = cluster.log(node) else { return };
        let before = log.point_at(cfg.idx.saturating_sub(1), &cluster.grid);
        let before = before.unwrap_or(PointId::UNKNOWN);
        let Some(old) = cluster.points.in_force(before) else { return };
        if old == new {
            return;
        }
        let place = Place::new(node, &event.head);
        let (name, names) = (&event.head.node, &cluster.names);
        let violation = |why: String| {
            let what = format!(
                "at index {} the configuration becomes {} (before it: {})",
                cfg.idx,
                new.describe(names),
                old.describe(names)
            );
            let events = vec![Witness::new(names, place, Some(event.head.term), what)];
            Outcome::Violation { why, events, focus: Focus::idx(cfg.idx) }
        };
        if let Some((first, second)) = old.disjoint_quorums(&new) {
            let begins = log.begins_with_changes(cfg.idx, &cluster.grid, &cluster.points);
            let term = log.at(cfg.idx).and_then(|entry| cluster.grid.get(entry)).map(|it| it.term);
            let overlap = match term.filter(|_| begins) {
                Some(term) => self.at_founding.entry(term).or_default(),
                None => &mut self.overlap,
            };
            overlap.offer(cfg.idx, place, || {
                violation(format!(
                    "at index {} the configuration changes from {} to {}, of which {} and {} are \
                     quorums without a common node",
                    cfg.idx,
                    old.describe(names),
                    new.describe(names),
                    describe_set(first, names),
                    describe_set(second & new.all(), names)
                ))
            });
        }
        // What follows is asked of the leader that made the change.
        let Some(leading) = state.leading.filter(|it| it.term == event.head.term) else { return };
        let Some(first_idx) = leading.first_idx.filter(|first| cfg.idx >= *first) else { return };
        let previous = last_change_of_voters(log, before, &old, cluster);
        // A snapshot covers only committed entries, and needs no `commit` event.
        let commit = state.commit.max(state.snapshot);
        if commit < previous {
            self.order.offer(cfg.idx, place, || {
                violation(format!(
                    "{name} changes the configuration at index {} before the change at index \
                     {previous} is committed (its commit index is {commit})",
                    cfg.idx
                ))
            });
        }
        if is_single(&old, &new) && commit < first_idx {
            self.order.offer(cfg.idx, place, || {
                violation(format!(
                    "{name} changes the configuration at index {} by single servers before it has \
                     committed an entry of its term {} (its commit index is {commit})",
                    cfg.idx, leading.term
                ))
            });
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Outcome {
        let AllTraces { cluster, gaps, .. } = all;
        if !cluster.supply.has("cfg") {
            return Outcome::Skipped { why: "no observer supplies `cfg`".to_owned() };
        }
        let mut gaps = gaps.clone();
        let at_founding = self.at_founding.iter().filter(|(term, _)| cluster.is_led(**term));
        let found = at_founding.map(|(_, overlap)| overlap).chain([&self.overlap]);
        let found = found.chain(cluster.offered.commit.then_some(&self.order));
        if let Some(found) = found.filter_map(|found| found.found(&mut gaps)).next() {
            return found;
        }
        if cluster.points.all().all(|point| point.said.is_empty()) {
            gaps.add("no event names the voters".to_string());
        }
        for point in cluster.points.all().skip(1) {
            if point.said.len() > 1 {
                gaps.add(format!(
                    "nodes contradict each other on the configuration of index {}",
                    point.idx
                ));
            }
        }
        for point in cluster.points.untold() {
            gaps.add(format!(
                "the configuration of index {} (term {}) is told by no `cfg` event",
                point.idx, point.term
            ));
        }
        if cluster.points.is_full() {
            gaps.add("there are too many changes of the configuration to remember".to_string());
        }
        gaps.into_outcome()
    }
}

impl MembershipSafety {
    /// Rule 4.
    fn stale(&mut self, place: Place, idx: u64, known: u64, cluster: &Cluster) {
        self.overlap.offer(known, place, || {
            let names = &cluster.names;
            let why = format!(
                "{} goes by the configuration of index {idx}, though its snapshot covers the change \
                 at index {known}",
                names.name(place.node())
            );
            let what = format!("has the configuration of index {idx} in force");
            let events = vec![Witness::new(names, place, None, what)];
            Outcome::Violation { why, events, focus: Focus::idx(known) }
        });
    }
}

/// The index from which these voters were in force; later changes may have been of learners, which
/// touch no quorum.
fn last_change_of_voters(
    log: &NodeLog,
    point: PointId,
    voters: &Configuration,
    cluster: &Cluster,
) -> u64 {
    let mut idx = cluster.points.get(point).idx;
    while let Some(before) =
        idx.checked_sub(1).and_then(|before| log.point_at(before, &cluster.grid))
        && cluster.points.in_force(before) == Some(*voters)
        && cluster.points.get(before).idx < idx
    {
        idx = cluster.points.get(before).idx;
    }
    idx
}

fn is_single(old: &Configuration, new: &Configuration) -> bool {
    old.old.is_none() && new.old.is_none() && old.voters != new.voters
}

#[cfg(test)]
mod tests {
    use super::super::testing::{Nodes, outcome};
    use super::super::{Invariant::MembershipSafety, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, MembershipSafety)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    /// n1 of three voters leads and has committed its first entry; two more may join.
    fn leading() -> Nodes {
        let mut nodes = Nodes::new(5);
        nodes.voters(&[1, 2, 3]).start_all().leader(1, 1).append(1, 1, &[1]);
        nodes.commit(1, 1, 1, &[]);
        nodes
    }

    #[test]
    fn a_configuration_that_stays_or_changes_by_one_is_valid() {
        let mut nodes = leading();
        assert_eq!(judge(&nodes), Outcome::Valid);
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).commit(1, 1, 2, &[]);
        nodes.configure(1, 1, &[2, 3, 4], &[]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn joint_consensus_may_change_everything() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[3, 4, 5], &[1, 2, 3]).commit(1, 1, 2, &[]);
        nodes.configure(1, 1, &[3, 4, 5], &[]).commit(1, 1, 3, &[]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn two_at_once_are_a_violation() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4, 5], &[]);
        assert!(
            why(&nodes).starts_with(
                "at index 2 the configuration changes from n1, n2 and n3 to n1, n2, n3, n4 and n5"
            ),
            "{}",
            why(&nodes)
        );
    }

    #[test]
    fn a_change_before_the_last_is_committed_is_a_violation() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).configure(1, 1, &[1, 2, 3, 4, 5], &[]);
        assert_eq!(
            why(&nodes),
            "n1 changes the configuration at index 3 before the change at index 2 is committed \
             (its commit index is 1)"
        );
        let mut nodes = leading();
        nodes.configure(1, 1, &[3, 4, 5], &[1, 2, 3]).configure(1, 1, &[3, 4, 5], &[]);
        assert!(why(&nodes).contains("before the change at index 2 is committed"));
    }

    #[test]
    fn a_single_change_waits_for_an_entry_of_the_own_term() {
        let mut nodes = leading();
        nodes.step(1, 2, "follower").leader(1, 3).append(1, 3, &[3]);
        let mut joint = nodes.clone();
        assert!(
            why(nodes.configure(1, 3, &[1, 2, 3, 4], &[]))
                .contains("before it has committed an entry of its term 3")
        );
        joint.configure(1, 3, &[3, 4, 5], &[1, 2, 3]);
        assert_eq!(judge(&joint), Outcome::Valid);
    }

    #[test]
    fn near_misses_are_silent() {
        // A follower learns of two changes at once; learners do not count; a cut takes back.
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).commit(1, 1, 2, &[]);
        nodes.append(2, 1, &[1]).append_kind(2, 1, "cfg").append_kind(2, 1, "cfg");
        nodes.told(2, 1, 2, &[1, 2, 3, 4], &[]).told(2, 1, 3, &[2, 3, 4], &[]);
        nodes.trunc(2, 2, 3).told(2, 2, 2, &[1, 2, 3, 4], &[]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_change_within_an_installed_snapshot_is_committed() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[2, 3, 4], &[1, 2, 3]).commit(1, 1, 2, &[]);
        let ch = nodes.nodes[0].log[1].1.0;
        nodes.event(2, 1, protocol::trace::TraceKind::Other("x".into()));
        nodes.install_raw(2, 2, 1, ch);
        nodes.nodes[1].log = nodes.nodes[0].log.clone();
        nodes.told(2, 1, 2, &[2, 3, 4], &[1, 2, 3]).leader(2, 2).append(2, 2, &[2]);
        assert_eq!(judge(nodes.configure(2, 2, &[2, 3, 4], &[])), Outcome::Valid);
    }

    #[test]
    fn a_configuration_from_before_the_snapshot_is_a_violation() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).commit(1, 1, 2, &[]);
        let ch = nodes.nodes[0].log[1].1.0;
        nodes.event(2, 1, protocol::trace::TraceKind::Other("x".into()));
        nodes.install_raw(2, 2, 1, ch);
        let mut near = nodes.clone();
        assert_eq!(judge(near.told(2, 1, 2, &[1, 2, 3, 4], &[])), Outcome::Valid);
        assert_eq!(
            why(nodes.told(2, 1, 0, &[1, 2, 3], &[])),
            "n2 goes by the configuration of index 0, though its snapshot covers the change at \
             index 2"
        );
    }

    #[test]
    fn what_no_event_tells_or_nodes_contradict_is_unknown() {
        let mut nodes = leading();
        nodes.append_kind(1, 1, "cfg");
        assert_eq!(judge(&nodes), Outcome::Valid, "n1 ended before it could tell");
        nodes.synced(1, 1).commit(1, 1, 2, &[]);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).append(2, 1, &[1]).append_kind(2, 1, "cfg");
        nodes.told(2, 1, 2, &[1, 2], &[]);
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
        let mut nodes = Nodes::new(1);
        nodes.without_voters().start_all();
        assert!(matches!(judge(&nodes), Outcome::Unknown { .. }));
    }
}
