//! Membership safety: the configuration changes one step at a time, and the quorums of consecutive
//! configurations overlap.
//!
//! Source: section 6 of the Raft paper (joint consensus); sections 4.1 to 4.3 of the dissertation,
//! and its correction for single-server changes (raft-dev, 2015).
//!
//! Checked, at each `cfg` event:
//!
//! 1. Consecutive configurations in a log have no disjoint quorums.
//! 2. A leader changes the voters only after it has committed the previous change.
//! 3. A leader makes a single-server change only after it has committed an entry of its own term.
//!    Joint consensus is exempt, because its quorums include a majority of the old voters.
//! 4. A node does not use a configuration older than the latest one in its snapshot.
//!
//! Election Safety, Commit Safety and Read Safety check that quorums use the right configuration.
//!
//! Allowed: learners and the order of voters are ignored. Rules 2 and 3 use the leader's own commit
//! index, and need `commit` events. Bootstrap entries from before the first election are exempt:
//! they restate the initial configuration, and are never used for quorums, even if a restart
//! replays them. A change is not checked if the previous configuration is unknown, as after some
//! snapshots.
//!
//! In partial traces, rules 1 to 3 are checked at each `cfg` fact that carries their inputs.
//!
//! Cost: O(2^v) per change for v voters. Rule 1 is not checked for more than 16 voters.

pub(super) mod outdated_campaigns;

use std::collections::BTreeMap;

use protocol::trace::TraceKind;

use crate::invariants::citation::MEMBERSHIP;
use crate::invariants::outcome::coverage::Coverage;
use crate::invariants::outcome::finding::{Focus, Witness};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{Names, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, ObservedFact, Traced};
use crate::invariants::state::cluster::{Cluster, Update};
use crate::invariants::state::configuration::{ConfigId, Configuration, Voters, describe_set};
use crate::invariants::state::node_log::NodeLog;
use crate::invariants::table::{Clause, Invariant, Rule};

#[derive(Debug, Default)]
pub(crate) struct MembershipSafety {
    overlap: Violations,
    /// By term, violations of rule 1 among the changes at the start of a log. They count only if
    /// the term had a leader; otherwise they are bootstrap entries.
    at_log_start: BTreeMap<u64, Violations>,
    /// Violations of rules 2 and 3, which need `commit` events.
    order: Violations,
    /// Whether a fact of a partial trace was checked.
    has_changes: bool,
}

/// A change of the configuration, as one node traced it.
struct Change<'a> {
    place: Place,
    term: u64,
    idx: u64,
    old: Configuration,
    new: Configuration,
    names: &'a Names,
}

impl Change<'_> {
    fn violation(&self, why: String) -> Violation {
        let Change { place, term, idx, old, new, names } = *self;
        let what = format!(
            "changes its configuration at index {idx} to {} (previously {})",
            new.describe(names),
            old.describe(names)
        );
        let events = vec![Witness::new(names, place, Some(term), what)];
        Violation::new(why, events, Focus::idx(idx))
    }

    /// Rule 1.
    fn disjoint_quorums(&self) -> Option<Violation> {
        let Change { idx, old, new, names, .. } = *self;
        let (first, second) = old.disjoint_quorums(&new)?;
        Some(self.violation(format!(
            "disjoint quorums: at index {idx} the configuration changes from {} to {}, which \
             allows the quorums [{}] and [{}]",
            old.describe(names),
            new.describe(names),
            describe_set(first, names),
            describe_set(second & new.all(), names)
        )))
    }

    /// Rules 2 and 3, given the indexes of the leader's commit, of the previous change, and of the
    /// first entry of the term.
    fn check_order(&self, commit: u64, previous: u64, first_idx: u64, found: &mut Violations) {
        let Change { place, term, idx, old, new, names } = *self;
        let name = names.name(place.node());
        if commit < previous {
            found.offer(Rule::OverlappingChanges, idx, place, || {
                let violation = self.violation(format!(
                    "{name} changes the configuration at index {idx} before the change at index \
                     {previous} is committed (its commit index is {commit})"
                ));
                if is_single(&old, &new) { violation } else { violation.citing(MEMBERSHIP) }
            });
        } else if is_single(&old, &new) && commit < first_idx {
            found.offer(Rule::ChangeBeforeCommit, idx, place, || {
                self.violation(format!(
                    "{name} makes a single-server change at index {idx} before it has committed an \
                     entry of its term {term} (its commit index is {commit})"
                ))
            });
        }
    }
}

impl Monitor for MembershipSafety {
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
        let before = log.config_at(cfg.idx.saturating_sub(1), &cluster.table);
        let before = before.unwrap_or(ConfigId::UNKNOWN);
        let Some(old) = cluster.configs.in_force(before) else { return };
        if old == new {
            return;
        }
        let (place, term) = (Place::new(node, &event.head), event.head.term);
        let change = Change { place, term, idx: cfg.idx, old, new, names: &cluster.names };
        if let Some(violation) = change.disjoint_quorums() {
            let begins = log.begins_with_changes(cfg.idx, &cluster.table, &cluster.configs);
            let term = log.at(cfg.idx).and_then(|entry| cluster.table.get(entry)).map(|it| it.term);
            let overlap = match term.filter(|_| begins) {
                Some(term) => self.at_log_start.entry(term).or_default(),
                None => &mut self.overlap,
            };
            overlap.offer(Rule::DisjointQuorums, cfg.idx, place, || violation);
        }
        // Rules 2 and 3 apply only to the leader that made the change.
        let Some(leading) = state.leading.filter(|it| it.term == term) else { return };
        let Some(first_idx) = leading.first_idx.filter(|first| cfg.idx >= *first) else { return };
        let previous = last_change_of_voters(log, before, &old, cluster);
        // A snapshot covers only committed entries, and needs no `commit` event.
        let commit = state.commit.max(state.snapshot);
        change.check_order(commit, previous, first_idx, &mut self.order);
    }

    fn fact(&mut self, observed: ObservedFact<'_>, coverage: &mut Coverage) {
        let ObservedFact { place, term, fact, cluster } = observed;
        let ("cfg", Some(idx), Some(new)) = (fact.ev.as_str(), fact.idx, observed.configuration())
        else {
            return;
        };
        let named = fact.prev_voters.iter().chain(&fact.voters).chain(&fact.voters_old);
        if fact.prev_voters.is_empty() || cluster.unknown_name(named).is_some() {
            return;
        }
        let old = Configuration { voters: Voters(cluster.set(&fact.prev_voters)), old: None };
        if old == new {
            return;
        }
        let change = Change { place, term, idx, old, new, names: &cluster.names };
        self.has_changes = true;
        coverage.add(Clause::QuorumsOverlap);
        if let Some(violation) = change.disjoint_quorums() {
            self.overlap.offer(Rule::DisjointQuorums, idx, place, || violation);
        }
        if let (Some(commit), Some(first_idx)) = (fact.leader_commit, fact.term_first_idx) {
            coverage.add(Clause::ChangeOrder);
            change.check_order(commit, fact.prev_cfg_idx.unwrap_or(0), first_idx, &mut self.order);
        }
    }

    fn finish_facts(&mut self, all: AllTraces<'_>, _: &mut Coverage) -> Judgement {
        if !self.has_changes {
            let why = "no change was observed together with the voters that it replaces";
            return Judgement::skipped(why);
        }
        Judgement::of([&self.overlap, &self.order], all.gaps.clone())
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        if !cluster.supply.has("cfg") {
            return Judgement::skipped(cluster.input.without_configurations());
        }
        let mut gaps = gaps.clone();
        let at_log_start = self.at_log_start.iter().filter(|(term, _)| cluster.is_led(**term));
        let violations = at_log_start.map(|(_, overlap)| overlap).chain([&self.overlap]);
        let violations = violations.chain(cluster.emitted.commit.then_some(&self.order));
        let found = Vec::from_iter(violations.flat_map(|list| list.firsts(&mut gaps)));

        if found.is_empty() && cluster.configs.all().all(|config| config.reported.is_empty()) {
            return Judgement::idle("no event names the voters", &cluster.supply, gaps);
        }
        for config in cluster.configs.all().skip(1) {
            if config.reported.len() > 1 {
                gaps.add(format!("nodes disagree on the configuration of index {}", config.idx));
            }
        }
        // A state line shows only the last of several changes.
        for config in cluster.configs.unreported().filter(|_| !cluster.input.skips_states()) {
            gaps.add(format!(
                "the configuration of index {} (term {}) has no `cfg` event",
                config.idx, config.term
            ));
        }
        if cluster.configs.is_full() {
            gaps.add_limit("too many configuration changes to keep in memory".to_string());
        }
        Judgement::new(found, gaps)
    }
}

impl MembershipSafety {
    /// Rule 4.
    fn stale(&mut self, place: Place, idx: u64, known: u64, cluster: &Cluster) {
        self.overlap.offer(Rule::StaleConfiguration, known, place, || {
            let names = &cluster.names;
            let why = format!(
                "{} uses the stale configuration of index {idx}, though its snapshot covers the \
                 change at index {known}",
                names.name(place.node())
            );
            let what = format!("has the configuration of index {idx} in force");
            let events = vec![Witness::new(names, place, None, what)];
            Violation::new(why, events, Focus::idx(known))
        });
    }
}

/// The index of the change that introduced these voters. Later changes affected only learners.
fn last_change_of_voters(
    log: &NodeLog,
    config: ConfigId,
    voters: &Configuration,
    cluster: &Cluster,
) -> u64 {
    let mut idx = cluster.configs.get(config).idx;
    while let Some(before) =
        idx.checked_sub(1).and_then(|before| log.config_at(before, &cluster.table))
        && cluster.configs.in_force(before) == Some(*voters)
        && cluster.configs.get(before).idx < idx
    {
        idx = cluster.configs.get(before).idx;
    }
    idx
}

fn is_single(old: &Configuration, new: &Configuration) -> bool {
    old.old.is_none() && new.old.is_none() && old.voters != new.voters
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::MembershipSafety, Outcome};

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
    fn adding_two_voters_at_once_is_a_violation() {
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4, 5], &[]);
        assert!(
            why(&nodes).starts_with(
                "disjoint quorums: at index 2 the configuration changes from n1, n2 and n3 to n1, \
                 n2, n3, n4 and n5"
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
    fn a_single_server_change_waits_for_a_commit_in_the_leaders_term() {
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
    fn near_misses_are_valid() {
        // A follower receives two changes at once, and then truncates the second.
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).commit(1, 1, 2, &[]);
        nodes.append(2, 1, &[1]).append_kind(2, 1, "cfg").append_kind(2, 1, "cfg");
        nodes.cfg(2, 1, 2, &[1, 2, 3, 4], &[]).cfg(2, 1, 3, &[2, 3, 4], &[]);
        nodes.trunc(2, 2, 3).cfg(2, 2, 2, &[1, 2, 3, 4], &[]);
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
        nodes.cfg(2, 1, 2, &[2, 3, 4], &[1, 2, 3]).leader(2, 2).append(2, 2, &[2]);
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
        assert_eq!(judge(near.cfg(2, 1, 2, &[1, 2, 3, 4], &[])), Outcome::Valid);
        assert_eq!(
            why(nodes.cfg(2, 1, 0, &[1, 2, 3], &[])),
            "n2 uses the stale configuration of index 0, though its snapshot covers the change at \
             index 2"
        );
    }

    #[test]
    fn a_missing_or_contradictory_cfg_is_unknown() {
        let mut nodes = leading();
        nodes.append_kind(1, 1, "cfg");
        assert_eq!(judge(&nodes), Outcome::Valid, "n1 stopped before it could trace `cfg`");
        nodes.synced(1, 1).commit(1, 1, 2, &[]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        let mut nodes = leading();
        nodes.configure(1, 1, &[1, 2, 3, 4], &[]).append(2, 1, &[1]).append_kind(2, 1, "cfg");
        nodes.cfg(2, 1, 2, &[1, 2], &[]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
        let mut nodes = Nodes::new(1);
        nodes.without_voters().start_all();
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
