//! Simulated runs: no seed and no malfunction may lead to a wrong record.

use cluster::host::guardian::ExitStatus;

use super::simulator::{MS, RunResult, SimOptions, Simulator};
use crate::coordinator::event::Ending;
use crate::coordinator::limits;

const SECOND: u64 = 1_000 * MS;

fn plain(seed: u64) -> RunResult {
    Simulator::run(seed, 6, SimOptions::default())
}

fn logged(seed: u64) -> Vec<String> {
    Simulator::run(seed, 6, SimOptions { keep_log: true, ..SimOptions::default() }).log
}

#[test]
#[ignore = "second tier"]
fn a_correct_cluster_causes_no_false_alarm() {
    let mut seen = std::collections::BTreeMap::new();
    let mut ok = 0;
    for seed in 0..60 {
        let result = plain(seed);
        assert_eq!(result.ending, Ending::Completed, "seed {seed}");
        let recovery = result.auditor.recovery.as_ref().expect("the run reached recovery");
        assert!(recovery.unmet.is_empty(), "seed {seed}: {recovery:?}");
        assert!(result.auditor.exits.is_empty(), "seed {seed}: {:?}", result.auditor.exits);
        ok += result.auditor.totals["ok"];
        for (kind, count) in &result.auditor.effective {
            *seen.entry(kind.clone()).or_insert(0) += count;
        }
    }
    assert!(ok > 10_000, "{ok}");
    for kind in super::simulator::plan(0, 1, None).faults.kinds {
        assert!(seen.contains_key(kind.name), "{} never took effect: {seen:?}", kind.name);
    }
}

#[test]
fn only_families_with_a_stable_leader_wait_for_one() {
    let run = |family| {
        Simulator::run(1, 0, SimOptions { leaderless: Some(family), ..SimOptions::default() })
    };
    let rotating = run("hotstuff");
    assert_eq!(rotating.ending, Ending::Completed);
    assert_eq!(rotating.auditor.recovery.unwrap().unmet, [""; 0]);
    assert_ne!(run("zab").ending, Ending::Completed);
}

#[test]
#[ignore = "second tier"]
fn the_same_seed_gives_the_same_actions() {
    for seed in 0..5 {
        assert!(logged(seed) == logged(seed), "seed {seed}");
    }
    assert!(logged(0) != logged(1));
}

#[test]
#[ignore = "second tier"]
fn an_interrupt_ends_every_phase_at_once() {
    for step in 0..60 {
        let at = step * 150 * MS;
        let result =
            Simulator::run(step, 4, SimOptions { interrupt_at: Some(at), ..SimOptions::default() });
        if result.ending != Ending::Completed {
            assert_eq!(result.ending, Ending::Interrupted);
            assert!(result.at <= at + 3 * SECOND, "{step}: {}", result.at - at);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_harness_failure_is_reported_from_every_phase() {
    for step in 0..40 {
        let at = step * 220 * MS;
        let options = SimOptions { harness_fails_at: Some(at), ..SimOptions::default() };
        let result = Simulator::run(step, 4, options);
        assert!(
            matches!(&result.ending, Ending::HarnessFailed(why) if why == "a test")
                || result.ending == Ending::Completed && result.at <= at,
            "{step}: {:?}",
            result.ending
        );
    }
}

#[test]
#[ignore = "second tier"]
fn a_missing_confirmation_is_a_harness_failure() {
    for seed in 0..4 {
        let at = Some(1_500 * MS + seed * 400 * MS);
        let none = SimOptions::default();
        for options in [
            SimOptions { client_wedged_at: at, ..none },
            SimOptions { starts_lost_at: at, ..none },
            SimOptions { immortal_at: at, ..none },
            SimOptions { continue_lost_at: at, ..none },
        ] {
            let result = Simulator::run(seed, 5, options);
            let unharmed = result.ending == Ending::Completed && options.client_wedged_at.is_none();
            assert!(
                unharmed || matches!(result.ending, Ending::HarnessFailed(_)),
                "{seed} {options:?}: {:?}",
                result.ending
            );
            let waits = limits::SETTLE_TIMEOUT + limits::ABANDON_TIMEOUT + 2 * limits::KILL_TIMEOUT;
            let recovery = 20 * SECOND * limits::CATCH_UP_FACTOR;
            // 65 s is the start limit plus the length of the run.
            let limit = 65 * SECOND + waits.as_nanos() as u64 + recovery;
            assert!(result.at < limit, "{seed} {options:?}: {}", result.at);
            // A harness failure must not become a liveness violation.
            assert!(result.auditor.recovery.is_none_or(|r| r.unmet.is_empty()), "{options:?}");
        }
    }
}

#[test]
fn lost_start_and_exit_events_fail_the_run_before_any_operation() {
    let options =
        SimOptions { starts_lost_at: Some(0), immortal_at: Some(0), ..SimOptions::default() };
    let result = Simulator::run(1, 5, options);
    std::assert_matches!(result.ending, Ending::HarnessFailed(_), "{:?}", result.ending);
    assert_eq!(result.auditor.invoked, 0);
}

#[test]
#[ignore = "second tier"]
fn an_unexpected_exit_is_noted_once() {
    let mut noted = 0;
    for seed in 0..30 {
        let options = SimOptions { node_exits_at: Some(2 * SECOND), ..SimOptions::default() };
        let result = Simulator::run(seed, 5, options);
        assert_eq!(result.ending, Ending::Completed);
        assert!(result.auditor.exits.len() <= 1);
        assert!(
            result.auditor.exits.iter().all(|(node, why)| node.as_str() == "n2" && why.is_none())
        );
        noted += result.auditor.exits.len();
    }
    assert!(noted > 10, "{noted}");
}

#[test]
#[ignore = "second tier"]
fn a_storage_fault_excuses_no_memory_fault() {
    use nix::libc::{SIGABRT, SIGBUS, SIGSEGV};
    for (signal, is_crash) in [(SIGSEGV, true), (SIGBUS, false), (SIGABRT, false)] {
        let exit_on_damage = Some(ExitStatus::Signal { signal, core: false });
        let options = SimOptions { exit_on_damage, ..SimOptions::default() };
        let is_noted = |seed| !Simulator::run(seed, 6, options).auditor.exits.is_empty();
        assert_eq!((0..20).any(is_noted), is_crash, "signal {signal}");
    }
}

#[test]
fn a_cluster_that_never_recovers_is_reported() {
    let mut reported = 0;
    for seed in 0..10 {
        let options = SimOptions { never_recovers: true, ..SimOptions::default() };
        let result = Simulator::run(seed, 5, options);
        assert_eq!(result.ending, Ending::Completed);
        let recovery = result.auditor.recovery.as_ref().unwrap();
        reported += usize::from(!recovery.unmet.is_empty());
        assert!(recovery.unmet.is_empty() || recovery.probes > 100);
    }
    assert!(reported > 5, "{reported}");
}

#[test]
fn a_rate_limit_is_kept_and_does_not_hide_recovery() {
    for seed in 0..10 {
        let result =
            Simulator::run(seed, 10, SimOptions { rate: Some(20.0), ..SimOptions::default() });
        let begin = result.auditor.invokes_at[0];
        let under_faults = |at: &&u64| **at >= begin && **at < begin + 10 * SECOND;
        let count = result.auditor.invokes_at.iter().filter(under_faults).count();
        assert!((100..=204).contains(&count), "{count}");
        let slow =
            Simulator::run(seed, 5, SimOptions { rate: Some(0.05), ..SimOptions::default() });
        assert!(slow.auditor.recovery.unwrap().unmet.is_empty(), "seed {seed}");
    }
}
