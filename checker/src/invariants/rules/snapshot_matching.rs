//! Snapshot matching: a snapshot has the state and configuration of the log prefix that it
//! replaces.
//!
//! Source: section 7 of the Raft paper, and chapter 5 of the dissertation.
//!
//! Checked:
//!
//! 1. A snapshot's last entry equals the node's own entry at that index, and every entry that any
//!    node applied there.
//! 2. A node has applied that index when it takes the snapshot.
//! 3. All snapshots of one index have the same `sm_hash`.
//! 4. A snapshot's configuration is the one in force at its last entry.
//! 5. After a restart, the log continues from the end of the snapshot.
//!
//! Allowed: `sm_hash` and `cfg` are optional. During joint consensus, `cfg` may list the old
//! voters, the new ones, or both. If the node has already compacted its own entry, the snapshot is
//! compared only with applied entries. Obsolete entries may remain below a snapshot if the log does
//! not continue from them.
//!
//! State lines: only rule 1 applies, to the term of the last entry.
//!
//! Cost: O(log n) per snapshot, and memory for the n distinct snapshots of the live log.

use std::collections::BTreeMap;

use protocol::trace::{ChainHash, Snap, Start, TraceKind};

use crate::invariants::input::gaps::{Gaps, describe_place};
use crate::invariants::outcome::finding::with_restart;
use crate::invariants::outcome::finding::{Focus, Witness, hash_clause};
use crate::invariants::outcome::judgement::Judgement;
use crate::invariants::outcome::violation::{Violation, Violations};
use crate::invariants::place::{Names, NodeIndex, Place};
use crate::invariants::rules::monitor::{AllTraces, Monitor, Traced};
use crate::invariants::state::cluster::Cluster;
use crate::invariants::state::entry_table::EntryRef;
use crate::invariants::state::node_log::live_tail;
use crate::invariants::table::{Clause, Invariant, Rule};

/// Maximum number of snapshot indexes in memory.
const SNAPSHOTS_MAX: usize = 1 << 16;

/// A snapshot that a node took, sent or installed.
#[derive(Clone, Debug)]
struct Snapshot {
    term: u64,
    ch: ChainHash,
    /// Its `sm_hash` as text, if present.
    state: Option<String>,
    /// Its voters as a bit set; 0 if absent.
    voters: u64,
    place: Place,
}

#[derive(Debug, Default)]
pub(crate) struct SnapshotMatching {
    /// The distinct snapshots of each index.
    taken: BTreeMap<u64, Vec<Snapshot>>,
    has_started_from_snapshot: bool,
    /// Whether some snapshot had `sm_hash`, and `cfg`.
    has_state: bool,
    has_voters: bool,
    violations: Violations,
    /// Violations of rule 2, which needs `apply` events.
    unapplied: Violations,
    gaps: Gaps,
}

impl Monitor for SnapshotMatching {
    const INVARIANT: Invariant = Invariant::SnapshotMatching;
    const EVENTS: &'static [&'static str] = &["apply"];

    fn before(&mut self, traced: Traced<'_>) {
        let Traced { node, event, cluster } = traced;
        let place = Place::new(node, &event.head);
        let names = &cluster.names;
        match &event.kind {
            TraceKind::Snap(snap) => {
                if let Some(fault) = contradiction(node, snap, cluster) {
                    let at = describe_place(place, names);
                    self.gaps.add_fault(&format!("{at} {fault}"));
                    return;
                }

                // A snapshot that differs from its own log would differ from all others too.
                if let Some(why) = differs_from_own(node, snap, cluster) {
                    let why = format!("{}: {why}", event.head.node);
                    self.violations.offer(Rule::UnlikeOwnLog, snap.idx, place, || {
                        violation(why, snap.idx, place, names)
                    });
                } else {
                    self.remember(snap, place, cluster);
                }

                if let Some(applied) = cluster.lags_behind(node, snap.idx)
                    && snap.op == "take"
                {
                    let why = format!(
                        "{}: it takes a snapshot of index {}, though it has applied only up to \
                         {applied}",
                        event.head.node, snap.idx
                    );
                    let idx = snap.idx;
                    self.unapplied.offer(Rule::BeyondApplied, idx, place, || {
                        violation(why, idx, place, names)
                    });
                }
            }

            TraceKind::Start(start) => {
                self.has_started_from_snapshot |= start.snap_idx > 0;
                if let Some((rule, why)) = discontinuity(start) {
                    let why =
                        format!("{}: {why}", with_restart(&event.head.node, place.incarnation));
                    let idx = start.snap_idx;
                    self.violations.offer(rule, idx, place, || violation(why, idx, place, names));
                }
            }
            _ => {}
        }
    }

    fn forget_below(&mut self, floor: u64, AllTraces { cluster, .. }: AllTraces<'_>) {
        let rest = self.taken.split_off(&floor);
        let below = std::mem::replace(&mut self.taken, rest);
        for (idx, taken) in below {
            for taken in taken {
                compare(&mut self.violations, idx, &taken, cluster);
            }
        }
    }

    fn finish(&mut self, all: AllTraces<'_>) -> Judgement {
        let AllTraces { cluster, gaps, .. } = all;
        let has_any = cluster.emitted.snapshot || self.has_started_from_snapshot;
        for (&idx, taken) in &self.taken {
            for taken in taken {
                compare(&mut self.violations, idx, taken, cluster);
            }
        }
        let mut gaps = gaps.clone();
        gaps.extend(&self.gaps);
        let unapplied = cluster.emitted.apply.then_some(&self.unapplied);
        let violations = [&self.violations].into_iter().chain(unapplied);
        let found = Vec::from_iter(violations.flat_map(|list| list.firsts(&mut gaps)));
        if found.is_empty() && !has_any && gaps.count() == 0 {
            return Judgement::skipped("no snapshot was traced");
        }
        Judgement::new(found, gaps)
    }

    fn unchecked(&self) -> Vec<Clause> {
        let clauses =
            [(Clause::SnapshotState, self.has_state), (Clause::SnapshotVoters, self.has_voters)];
        clauses.into_iter().filter(|it| !it.1).map(|it| it.0).collect()
    }
}

impl SnapshotMatching {
    fn remember(&mut self, snap: &Snap, place: Place, cluster: &Cluster) {
        let state = (!snap.sm_hash.is_null()).then(|| snap.sm_hash.to_string());
        let voters = cluster.set(&snap.cfg);
        self.has_state |= state.is_some();
        self.has_voters |= voters != 0;
        let taken = Snapshot { term: snap.snap_term, ch: snap.ch, state, voters, place };
        let count = self.taken.len();
        let known = self.taken.entry(snap.idx).or_default();

        for other in known.iter() {
            let both = (&other.state, &taken.state);
            if other.ch == taken.ch && other.term != taken.term && cluster.input.has_chain_hashes()
            {
                self.gaps.add_fault(&format!(
                    "{} gives the snapshot of index {} the term {}, but {} gives the term {} for \
                     the same chain hash",
                    describe_place(place, &cluster.names),
                    snap.idx,
                    taken.term,
                    describe_place(other.place, &cluster.names),
                    other.term
                ));
                continue;
            }

            let (rule, what) = if (other.term, other.ch) != (taken.term, taken.ch) {
                (Rule::UnlikeOtherNode, "end with different entries")
            } else if matches!(both, (Some(a), Some(b)) if a != b) {
                (Rule::SnapshotState, "hold different states")
            } else {
                continue;
            };

            let names = &cluster.names;
            let nodes = [names.name(other.place.node()), names.name(place.node())];
            let why =
                format!("snapshots of index {} on {} and {} {what}", snap.idx, nodes[0], nodes[1]);
            let events = [other, &taken].map(|it| it.witness(snap.idx, names)).to_vec();
            self.violations
                .offer(rule, snap.idx, place, || Violation::new(why, events, Focus::idx(snap.idx)));
        }

        let is_new = known.iter().all(|other| {
            (other.term, other.ch, &other.state, other.voters)
                != (taken.term, taken.ch, &taken.state, taken.voters)
        });
        if is_new && known.len() < 8 {
            known.push(taken);
        }
        if count >= SNAPSHOTS_MAX {
            self.taken.pop_first();
            self.gaps.add_limit("too many snapshots to keep in memory".to_string());
        }
    }
}

impl Snapshot {
    fn witness(&self, idx: u64, names: &Names) -> Witness {
        let state = self.state.as_ref().map_or(String::new(), |state| format!(", state {state}"));
        let what = format!(
            "its snapshot ends with index {idx} of term {}{}{state}",
            self.term,
            hash_clause(self.ch)
        );
        Witness::new(names, self.place, None, what)
    }
}

/// Compares a snapshot with the applied entries and the configuration at its last index.
fn compare(violations: &mut Violations, idx: u64, taken: &Snapshot, cluster: &Cluster) {
    let names = &cluster.names;
    for (slot, entry) in cluster.table.at(idx) {
        let differs = if !cluster.input.has_chain_hashes() {
            entry.term != taken.term
        } else {
            entry.ch != taken.ch
        };
        if differs && let Some(applied) = entry.applied {
            let (node, other) = (names.name(taken.place.node()), names.name(applied.node()));
            let why = format!(
                "the snapshot of {node} ends with another entry at index {idx} than {other} applied"
            );
            let what = format!(
                "applies index {idx}: the entry of term {} with chain hash {}",
                entry.term, entry.ch
            );
            violations.offer(Rule::UnlikeOtherNode, idx, taken.place, || {
                Violation::new(
                    why,
                    vec![taken.witness(idx, names), Witness::new(names, applied, None, what)],
                    Focus::idx(idx),
                )
            });
        }

        if (entry.term, entry.ch) != (taken.term, taken.ch) || taken.voters == 0 {
            continue;
        }

        let entry = EntryRef { idx, slot };
        let config = cluster.table.get(entry).map(|entry| entry.config);
        let in_force = config.and_then(|config| cluster.configs.in_force(config));
        let Some(configuration) = in_force else { continue };
        let old = configuration.old.map_or(0, |old| old.0);
        let allowed = [configuration.voters.0, old, configuration.all()];
        if !allowed.contains(&taken.voters) {
            let why = format!(
                "the snapshot of {} at index {idx} holds the configuration {}, but {} was in force \
                 there",
                names.name(taken.place.node()),
                crate::invariants::state::configuration::describe_set(taken.voters, names),
                configuration.describe(names)
            );
            let events = vec![taken.witness(idx, names)];
            violations.offer(Rule::SnapshotConfiguration, idx, taken.place, || {
                Violation::new(why, events, Focus::idx(idx))
            });
        }
    }
}

/// The event's tracing fault, if any.
fn contradiction(node: NodeIndex, snap: &Snap, cluster: &Cluster) -> Option<String> {
    let idx = snap.idx;
    if snap.ch == ChainHash::UNSAID && cluster.input.has_chain_hashes() {
        return Some(format!("gives no chain hash for index {idx}, the end of its snapshot"));
    }
    if let Some(unknown) = cluster.unknown_name(snap.cfg.iter()) {
        return Some(format!("lists the unknown node {unknown:?} in `cfg`"));
    }
    let log = cluster.log(node).filter(|_| snap.op == "take")?;
    if idx > log.last() {
        return Some(format!(
            "takes a snapshot of index {idx}, but its log ends at {}",
            log.last()
        ));
    }
    let own = cluster.table.get(log.at(idx)?)?;
    (own.ch == snap.ch && own.term != snap.snap_term).then(|| {
        format!(
            "gives index {idx} the term {}, but its log holds that entry with the term {}",
            snap.snap_term, own.term
        )
    })
}

/// Describes the difference between a new snapshot and the node's own log, if any.
fn differs_from_own(node: NodeIndex, snap: &Snap, cluster: &Cluster) -> Option<String> {
    if snap.op != "take" || !cluster.input.has_chain_hashes() {
        return None;
    }
    let idx = snap.idx;
    let own = cluster.table.get(cluster.log(node)?.at(idx)?)?;
    ((own.term, own.ch) != (snap.snap_term, snap.ch)).then(|| {
        format!(
            "its snapshot ends with index {idx} of term {} (chain hash {}), but its log holds term \
             {} (chain hash {}) there",
            snap.snap_term, snap.ch, own.term, own.ch
        )
    })
}

/// Describes the violation of rule 5, if any.
fn discontinuity(start: &Start) -> Option<(Rule, String)> {
    let Start { snap_idx, snap_term, .. } = start;
    let tail = live_tail(start);
    let first = tail.first()?.0;
    if *snap_idx == 0 || *snap_term == 0 {
        return None;
    }
    if first > snap_idx.saturating_add(1) {
        let why =
            format!("its snapshot covers index {snap_idx}, and its log begins only at {first}");
        return Some((Rule::SnapshotGap, why));
    }
    let there = tail.iter().find(|entry| entry.0 == *snap_idx)?;
    (there.1 != *snap_term).then(|| {
        let why = format!(
            "its snapshot ends with an entry of term {snap_term} at index {snap_idx}, but its log \
             holds one of term {} there",
            there.1
        );
        (Rule::UnlikeRecoveredLog, why)
    })
}

fn violation(why: String, idx: u64, place: Place, names: &Names) -> Violation {
    let events = vec![Witness::new(names, place, None, why.clone())];
    Violation::new(why, events, Focus::idx(idx))
}

#[cfg(test)]
mod tests {
    use crate::invariants::tests::testing::{Nodes, outcome};
    use crate::invariants::{Invariant::SnapshotMatching, Outcome};

    fn judge(nodes: &Nodes) -> Outcome {
        outcome(nodes, SnapshotMatching)
    }

    fn why(nodes: &Nodes) -> String {
        match judge(nodes) {
            Outcome::Violation { why, .. } => why,
            other => panic!("{other:?}"),
        }
    }

    /// Two nodes hold and have applied the same two entries.
    fn applied() -> Nodes {
        let mut nodes = Nodes::new(2);
        nodes.start_all();
        for node in [1, 2] {
            nodes.append(node, 1, &[1, 1]).apply_own(node, 1).apply_own(node, 2);
        }
        nodes
    }

    #[test]
    fn equal_snapshots_of_the_log_are_valid() {
        let mut nodes = applied();
        nodes.take(1, 2, "aa", &[1, 2]).take(2, 2, "aa", &[]).take(2, 1, "bb", &[1, 2]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_snapshot_with_a_different_entry_or_state_is_a_violation() {
        let mut nodes = applied();
        nodes.take(1, 2, "aa", &[]).take(2, 2, "bb", &[]);
        assert_eq!(why(&nodes), "snapshots of index 2 on n1 and n2 hold different states");
        let mut nodes = applied();
        nodes.take_raw(1, 2, 1, 99);
        assert!(why(&nodes).contains("but its log holds term 1"));
        let mut nodes = applied();
        nodes.install_raw(1, 2, 1, 99);
        assert!(why(&nodes).contains("ends with another entry at index 2 than"));
    }

    #[test]
    fn a_snapshot_beyond_the_applied_index_is_a_violation() {
        let mut nodes = Nodes::new(1);
        nodes.start_all().append(1, 1, &[1, 1]).apply_own(1, 1).take(1, 2, "aa", &[]);
        assert!(why(&nodes).contains("it has applied only up to 1"));
    }

    #[test]
    fn a_snapshot_with_a_different_configuration_is_a_violation() {
        let mut nodes = applied();
        nodes.take(1, 2, "aa", &[1]);
        assert_eq!(
            why(&nodes),
            "the snapshot of n1 at index 2 holds the configuration n1, but n1 and n2 was in force \
             there"
        );
        // A change after the snapshot's last entry is not part of it.
        let mut nodes = applied();
        nodes.configure(1, 1, &[1], &[]).take(1, 2, "aa", &[1, 2]);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn a_log_must_continue_from_its_snapshot() {
        let mut nodes = applied();
        nodes.restart_beside_snapshot(1, 2, 7);
        assert!(why(&nodes).contains("but its log holds one of term 1 there"));
        let mut nodes = applied();
        nodes.restart_beside_snapshot(1, 2, 1);
        assert_eq!(judge(&nodes), Outcome::Valid);
    }

    #[test]
    fn the_check_is_skipped_without_snapshots() {
        std::assert_matches!(judge(&applied()), Outcome::Skipped { .. });
        let mut nodes = applied();
        nodes.skip_seq(1).take(1, 9, "aa", &[]);
        std::assert_matches!(judge(&nodes), Outcome::Unknown { .. });
    }
}
