//! Runs the core under random schedules: drops, duplicates, delays, partitions, pauses, crashes
//! between any two effects, snapshots, membership changes, transfers and retries.

use std::collections::{BTreeMap, BTreeSet};
use std::thread;
use std::time::Duration;

use checker::invariants::Invariant;
use rand::rngs::ChaCha8Rng;
use rand::{Rng, SeedableRng};
use whitewater_raft::bugs::{Bug, Bugs};
use whitewater_raft::core::Compaction;

use super::cluster::{Cluster, FaultRates, Features};
use super::oracle::Property;
use super::traces::Judged;

/// The number of schedules run on the correct core. `SIMULATION_SCHEDULES` overrides it.
const SCHEDULES: u64 = 1_000;
/// The schedules that [`find_bugs`] searches per bug.
const SCHEDULES_PER_BUG: u64 = 1_000;

/// Maps a seed to a cluster size, a configuration and fault rates.
pub fn draw(seed: u64) -> (usize, Features, FaultRates) {
    let nodes = [3, 5, 3, 2, 5, 1, 3, 4][seed as usize % 8];
    let rates = match seed / 8 % 8 {
        0 => FaultRates { drop: 100, duplicate: 100, slow: 50, ..FaultRates::NONE },
        1 => FaultRates { partition: 300, heal: 300, slow: 20, ..FaultRates::NONE },
        2 => FaultRates { crash: 300, crash_all: 30, crash_in_step: 2, ..FaultRates::NONE },
        3 => FaultRates { pause: 300, partition: 200, heal: 200, slow: 20, ..FaultRates::NONE },
        4 => FaultRates { change_members: 400, partition: 150, heal: 300, ..FaultRates::NONE },
        5 => FaultRates { transfer: 300, slow: 30, duplicate: 50, ..FaultRates::NONE },
        6 => FaultRates {
            change_members: 300,
            transfer: 50,
            crash: 150,
            crash_in_step: 1,
            partition: 100,
            heal: 300,
            ..FaultRates::NONE
        },
        _ => FaultRates {
            drop: 50,
            duplicate: 50,
            slow: 50,
            partition: 200,
            heal: 300,
            crash: 150,
            crash_all: 20,
            pause: 100,
            transfer: 50,
            change_members: 100,
            crash_in_step: 1,
        },
    };
    let compaction = match seed / 64 % 3 {
        0 => Compaction::default(),
        1 => Compaction { entries: 20, growth: 0, keep: 5, chunk_bytes_max: 100 },
        _ => Compaction { entries: 5, growth: 0, keep: 0, chunk_bytes_max: 40 },
    };
    let lease_drift_permille = [None, Some(10), None, Some(100)][(seed / 192 % 4) as usize];
    (nodes, Features { compaction, lease_drift_permille }, rates)
}

/// The result of one schedule.
#[derive(Debug, PartialEq)]
struct RunResult {
    /// The oracle's violations.
    broken: BTreeMap<Property, String>,
    /// The checker's findings on the traces.
    judged: Judged,
    /// The checker's findings on correct nodes' traces after events were removed at random. Any
    /// such finding is a false positive.
    damaged: BTreeMap<Invariant, String>,
    /// How many requests were answered with a result.
    answered: usize,
}

impl RunResult {
    /// The harness checks that this run violates. Linearizability and liveness are not visible in
    /// traces, and come from the oracle.
    fn checks(&self) -> BTreeSet<&'static str> {
        let traced = self.judged.broken.keys().map(|invariant| invariant.name());
        let seen = self.broken.keys().filter_map(|property| match property {
            Property::Linearizable => Some("linearizable"),
            Property::Liveness => Some("liveness"),
            _ => None,
        });
        traced.chain(seen).collect()
    }

    fn is_clean(&self) -> bool {
        self.broken.is_empty() && self.judged == Judged::default() && self.damaged.is_empty()
    }
}

fn run(seed: u64, bugs: Bugs) -> RunResult {
    let (nodes, features, rates) = draw(seed);
    let mut cluster = Cluster::new(nodes, features, bugs, rates, seed);
    cluster.is_verbose =
        std::env::var("SIMULATION_LOUD").is_ok_and(|loud| loud == seed.to_string());
    cluster.run(Duration::from_secs(3));
    cluster.heal_and_check_liveness();
    let answered = cluster.oracle.answered_reads + cluster.oracle.answered_changes;
    let judged = cluster.traces.judge();
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let mut draw = |bound: u64| rng.next_u64() % bound;
    let damaged = match bugs == Bugs::NONE {
        true => {
            let mut broken = cluster.traces.judge_damaged(&mut draw).broken;
            (0..4).for_each(|_| broken.extend(cluster.traces.judge_states(&mut draw).broken));
            broken
        }
        false => BTreeMap::new(),
    };
    RunResult { broken: cluster.oracle.broken, judged, damaged, answered }
}

#[test]
#[ignore = "second tier"]
fn the_correct_core_violates_no_property() {
    let number = |name: &str, default| {
        std::env::var(name).map_or(default, |count| count.parse().expect("a number"))
    };
    let schedules = number("SIMULATION_SCHEDULES", SCHEDULES);
    let from = number("SIMULATION_FROM", 0);
    let threads = 2;
    let part = |first: u64| {
        let (mut failures, mut answered) = (BTreeMap::new(), 0);
        for seed in (from + first..from + schedules).step_by(threads) {
            let result = run(seed, Bugs::NONE);
            answered += result.answered;
            if !result.is_clean() && failures.len() < 5 {
                failures.insert(seed, result);
            }
        }
        (failures, answered)
    };
    let (mut failures, mut answered) = (BTreeMap::new(), 0);
    thread::scope(|scope| {
        let parts: Vec<_> =
            (0..threads as u64).map(|first| scope.spawn(move || part(first))).collect();
        for result in parts.into_iter().map(|part| part.join().expect("a schedule panicked")) {
            failures.extend(result.0);
            answered += result.1;
        }
    });
    assert!(failures.is_empty(), "by seed: {failures:#?}");
    // Require progress, because a cluster that serves nothing is vacuously safe.
    assert!(answered as u64 > schedules * 15, "only {answered} requests were answered");
}

/// For each bug, a seed on which the bug violates its registered check. The simulation rarely or
/// never finds the bugs that are not listed, so scripts reproduce them.
#[rustfmt::skip]
const BUG_SEEDS: &[(Bug, u64)] = &[
    (Bug::VoteByLastIndex, 136),
    (Bug::VoteWithoutLogCheck, 16),
    (Bug::ForgetTermAndVote, 17),
    (Bug::LateAnswerBumpsTerm, 34),
    (Bug::LeaseNeverEnds, 8),
    (Bug::QuorumOneShort, 12),
    (Bug::TruncateOnEveryAppend, 10),
    (Bug::ApplyOnAppend, 20),
    (Bug::CommitOlderTerm, 31),
    (Bug::CommitBeyondVerified, 8),
    (Bug::CommitGoesBack, 0),
    (Bug::AckBeforeWrite, 16),
    (Bug::AckBeforeSync, 181),
    (Bug::SingleAnswersBeforeSync, 181),
    (Bug::BootDemandsCommit, 22),
    (Bug::CommitAheadOfLog, 22),
    (Bug::PurgedPrevIsConflict, 176),
    (Bug::SessionsNotInSnapshot, 181),
    (Bug::MembershipWhenApplied, 32),
    (Bug::JointOneTally, 242),
    (Bug::LearnerRefusesVote, 32),
    (Bug::OneStepMembership, 100),
    (Bug::LearnersCount, 32),
    (Bug::ReadWithoutQuorum, 19),
    (Bug::LeaseOutlivesLeadership, 74),
    (Bug::ReadAnswerLost, 2),
    (Bug::RetryAppliedTwice, 0),
];

#[test]
fn bugs_break_their_property_and_the_correct_core_does_not() {
    let mut hidden = Vec::new();
    for &(bug, seed) in BUG_SEEDS {
        if !run(seed, Bugs::only(bug)).checks().contains(bug.property()) {
            hidden.push(bug);
        }
        let result = run(seed, Bugs::NONE);
        assert!(result.is_clean(), "seed {seed} without {}: {result:#?}", bug.name());
    }
    assert!(hidden.is_empty(), "these seeds do not show their bugs any more: {hidden:?}");
}

/// Regenerates the rows of [`BUG_SEEDS`], with the number of schedules that violate each check.
/// `SIMULATION_FIND_BUGS` is a comma-separated list of bugs, or `all`.
#[test]
fn find_bugs() {
    let Ok(names) = std::env::var("SIMULATION_FIND_BUGS") else { return };
    let is_wanted = |bug: &&Bug| names == "all" || names.split(',').any(|name| name == bug.name());
    for &bug in Bug::ALL.iter().filter(is_wanted) {
        let (mut first, mut counts) = (None, BTreeMap::new());
        for seed in 0..SCHEDULES_PER_BUG {
            let checks = run(seed, Bugs::only(bug)).checks();
            if checks.contains(bug.property()) {
                first.get_or_insert(seed);
            }
            checks.into_iter().for_each(|check| *counts.entry(check).or_insert(0) += 1);
        }
        println!("    (Bug::{bug:?}, {first:?}), // {}: {counts:?}", bug.property());
    }
}

/// A panic would mask the violation that a bug is meant to cause, so neither buggy nodes nor their
/// correct peers may panic.
#[test]
#[ignore = "second tier"]
fn no_bug_makes_a_node_panic() {
    for seed in [2, 14, 19, 37, 52, 63, 87, 115, 180, 191] {
        let (nodes, features, rates) = draw(seed);
        for &bug in Bug::ALL {
            for buggy in [vec![], vec!["n1".into(), "n2".into()]] {
                let bugs = Bugs::only(bug);
                let mut cluster = Cluster::with_buggy(nodes, features, bugs, buggy, rates, seed);
                cluster.run(Duration::from_secs(3));
                cluster.heal_and_check_liveness();
            }
        }
    }
}

#[test]
fn a_schedule_follows_from_its_seed() {
    for seed in [4, 12] {
        assert_eq!(run(seed, Bugs::NONE), run(seed, Bugs::NONE));
    }
}
