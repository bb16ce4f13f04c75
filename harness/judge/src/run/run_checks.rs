//! The checks that need only a run's manifest and fault log.

use cluster::manifest::Manifest;
use cluster::words::plural;
use results::fault_log::read_fault_log;
use results::manifest::RunOutcome;
use results::scenario::Mode;
use results::{Check, CheckVerdict, FaultEvent, FaultOp, HarnessFailure, RunDir};
use serde_json::json;

use crate::JudgeError;

/// The check that no node exits unexpectedly.
pub const UNEXPECTED_EXIT: &str = "unexpected-exit";

/// The check that no node logs an alarm.
pub const LOG_ALARMS: &str = "log-alarms";

const QUOTED_MAX: usize = 3;

/// The run's fault log; empty if the run ended before it was created.
///
/// # Errors
/// A line is not a fault event.
pub fn faults(run: &RunDir) -> Result<Vec<FaultEvent>, JudgeError> {
    match run.faults().exists() {
        true => Ok(read_fault_log(&run.faults())?.records),
        false => Ok(Vec::new()),
    }
}

/// Marks the run as failed if recording failed, even if no disk space was left to update the
/// manifest.
pub fn add_unrecorded_failure(run: &RunDir, manifest: &mut Manifest) {
    if manifest.outcome == RunOutcome::Running
        && let Ok(why) = std::fs::read(run.record_failure())
    {
        let why = String::from_utf8_lossy(&why);
        let why = why.trim_matches(['\0', '\n']);
        let reason = format!("cannot record the run, nor how it ended: {why}");
        manifest.outcome = RunOutcome::Failed { reason };
    }
}

/// The failures of the harness or the host.
pub fn harness_failures(manifest: &Manifest) -> Vec<HarnessFailure> {
    let mut failures = Vec::new();
    if let RunOutcome::Failed { reason } = &manifest.outcome {
        failures.push(HarnessFailure { during: "driving the run".into(), reason: reason.clone() });
    }
    for exit in &manifest.exits {
        if let Some(excuse) = &exit.excuse {
            failures.push(HarnessFailure {
                during: format!("running node {}", exit.node),
                reason: format!("it exited ({}): {excuse}", exit.status),
            });
        }
    }
    failures
}

/// The mean time between faults; `None` if there were none.
pub fn between_faults_ms(manifest: &Manifest, faults: &[FaultEvent]) -> Option<u64> {
    let injected = faults.iter().filter(|event| event.op == FaultOp::Inject).count() as u64;
    let span = manifest.times.healed_at?.checked_sub(manifest.times.ready?)?;
    (span / 1_000_000).checked_div(injected)
}

/// A skipped check for each optional operation type that the system lacks.
pub fn untested(manifest: &Manifest) -> Vec<Check> {
    let types = manifest.untested.clone();
    let skipped = |f: &str| {
        let reason = format!("the system does not support `{f}`: it was not tested");
        Check::new(f, CheckVerdict::Skipped, reason)
    };
    types.iter().map(String::as_str).map(skipped).collect()
}

/// `node-contract`: the nodes' replies follow the protocol.
pub fn node_contract(manifest: &Manifest) -> Check {
    let Some(first) = manifest.breaches.first() else {
        let Some(reason) = unclear_outputs(manifest, true) else {
            return Check::new("node-contract", CheckVerdict::Valid, "");
        };
        return Check::new("node-contract", CheckVerdict::Unknown, reason).with_advice("If this is an error message, list it in `read.unavailable`. Otherwise the system has returned a value that nobody wrote.");
    };
    Check::new("node-contract", CheckVerdict::Unknown, first.what.clone())
        .with_evidence(json!(manifest.breaches))
}

/// Quotes the unclear outputs that came outside faults and recovery, or else the others.
pub fn unclear_outputs(manifest: &Manifest, is_calm: bool) -> Option<String> {
    let outputs = manifest.internal.unclear_outputs.iter();
    let counted = outputs
        .map(|it| (if is_calm { it.while_calm } else { it.count - it.while_calm }, &it.example));
    let mut counted = Vec::from_iter(counted.filter(|it| it.0 > 0));
    counted.sort_by_key(|it| u64::MAX - it.0);

    let reads = plural(counted.iter().map(|it| it.0).reduce(u64::saturating_add)?, "read");
    let quoted =
        Vec::from_iter(counted.iter().take(QUOTED_MAX).map(|it| format!("{:?}", it.1))).join(", ");
    let when =
        if is_calm { "outside faults and recovery" } else { "under faults or during recovery" };
    Some(format!("{when}, {reads} returned neither a value nor a known error, such as {quoted}"))
}

/// `completed`: the run went through all its phases.
pub fn completed(manifest: &Manifest) -> Check {
    if manifest.internal.storm.is_some() {
        let reason = "the run was stopped at a storm: only its beginning was judged";
        return Check::new("completed", CheckVerdict::Unknown, reason);
    }

    let mut check = extent(manifest);
    if let Some(why) = &manifest.internal.obstacle {
        check.reason += &format!("; the cluster had not served yet: {why}");
    }
    match (manifest.stopped_at_wall_limit, &manifest.internal.obstacle) {
        (Some(_), _) => check.with_advice(
            "Raise --wall-limit, or make the run cheaper (--time-limit, --rate, --nodes).",
        ),
        (None, Some(_)) => {
            check.with_advice("Remove this obstacle, unless the cluster was only slow to start.")
        }
        (None, None) => check,
    }
}

fn extent(manifest: &Manifest) -> Check {
    if manifest.has_endless_loop() {
        let reason = "the run was stopped at an endless loop, or at a very long computation without a syscall";
        let advice = "If the computation does end, shorten it, or run in real time (--mode tcp).";
        return Check::new("completed", CheckVerdict::Unknown, reason).with_advice(advice);
    }
    if let Some(limit) = manifest.stopped_at_wall_limit {
        let end_s = manifest.times.end.unwrap_or(0) as f64 / 1e9;
        let of_time =
            if manifest.scenario.mode == Mode::Lockstep { " of virtual time" } else { "" };
        let reason = format!(
            "the run was stopped because it took longer than its wall-clock limit of {limit} \
             (wall_limit), after {end_s:.3} s{of_time}: only its beginning was judged"
        );
        return Check::new("completed", CheckVerdict::Unknown, reason);
    }
    if let Some(limit) = manifest.internal.stopped_after_syscalls {
        let reason = format!(
            "the run was stopped after over {limit} syscalls, far more than the soak's other runs made: only \
             its beginning was judged"
        );
        let advice = "Run its scenario alone, or replace this limit with --wall-limit.";
        return Check::new("completed", CheckVerdict::Unknown, reason).with_advice(advice);
    }

    let is_cut_short = manifest.times.ready.is_none() && !manifest.exits.is_empty();
    let (verdict, reason) = match &manifest.outcome {
        RunOutcome::Completed if is_cut_short => {
            (CheckVerdict::Unknown, "a node exited before the faults, which ended the run")
        }
        RunOutcome::Completed => (CheckVerdict::Valid, ""),
        RunOutcome::ContractBroken => (
            CheckVerdict::Unknown,
            "a node broke the contract, which ended the run: only its beginning was judged",
        ),
        RunOutcome::Interrupted => {
            (CheckVerdict::Unknown, "the run was interrupted: only its beginning was judged")
        }
        RunOutcome::Running => (
            CheckVerdict::Unknown,
            "the record ends in the middle of the run (the harness was killed, or still runs): \
             only what was recorded was judged",
        ),
        RunOutcome::Failed { .. } | RunOutcome::NeverServed { .. } => {
            (CheckVerdict::Unknown, "the run was aborted")
        }
    };
    Check::new("completed", verdict, reason)
}

#[cfg(test)]
mod tests {
    use cluster::testing::manifest;
    use protocol::NodeId;
    use results::evidence::Evidence;
    use results::manifest::UnexpectedExit;

    use super::*;

    fn exit(excuse: Option<&str>) -> UnexpectedExit {
        UnexpectedExit {
            time: 1_500_000_000,
            node: NodeId::new("n2"),
            incarnation: 1,
            status: "exit code 101".into(),
            excuse: excuse.map(str::to_owned),
            log_tail: vec!["first".into(), "panicked".into()],
        }
    }

    #[test]
    fn a_traceback_after_a_warning_may_be_a_deliberate_stop() {
        let verdict = |error: &str| {
            let log = [
                "WARNING no goodbye",
                "Traceback (most recent call last):",
                "  File \"a.py\", line 9, in <module>",
                error,
            ];
            let mut stopped = exit(None);
            stopped.status = "exit code 1 after the stop signal".to_owned();
            stopped.log_tail = log.map(str::to_owned).into();
            let run = results::RunManifest { exits: vec![stopped], ..(*manifest()).clone() };
            super::super::exits::check(&Manifest::new(run), &[]).verdict
        };
        let expected = [CheckVerdict::Unknown, CheckVerdict::Violation];
        assert_eq!(["TimeoutError", "AssertionError"].map(verdict), expected);
    }

    #[test]
    fn an_exit_is_a_finding_unless_it_is_excused() {
        let with = |exits| Manifest::new(results::RunManifest { exits, ..(*manifest()).clone() });
        assert_eq!(super::super::exits::check(&with(vec![]), &[]).verdict, CheckVerdict::Valid);

        let excused = with(vec![exit(Some("the disk is full"))]);
        assert_eq!(super::super::exits::check(&excused, &[]).verdict, CheckVerdict::Valid);
        let failures = harness_failures(&excused);
        assert!(failures.len() == 1 && failures[0].reason.contains("the disk is full"));

        // A storage problem that excuses one exit does not excuse another.
        let both = with(vec![exit(Some("the disk is full")), exit(None)]);
        let check = super::super::exits::check(&both, &[]).store();
        assert_eq!(check.verdict, CheckVerdict::Violation);
        assert!(check.reason.contains("node n2 (after restart 1)"), "{}", check.reason);
        assert!(check.reason.contains("1.500 s") && check.reason.ends_with(": panicked"));
        assert_eq!(Evidence::of(&check).records().len(), 1);
        assert_eq!(harness_failures(&both).len(), 1);
    }

    #[test]
    fn completed_is_valid_only_for_a_completed_run() {
        let reason = String::new;
        for (outcome, verdict, failures) in [
            (RunOutcome::Completed, CheckVerdict::Valid, 0),
            (RunOutcome::Interrupted, CheckVerdict::Unknown, 0),
            (RunOutcome::ContractBroken, CheckVerdict::Unknown, 0),
            (RunOutcome::Running, CheckVerdict::Unknown, 0),
            (RunOutcome::Failed { reason: reason() }, CheckVerdict::Unknown, 1),
            (RunOutcome::NeverServed { reason: reason() }, CheckVerdict::Unknown, 0),
        ] {
            let manifest = Manifest::new(results::RunManifest { outcome, ..(*manifest()).clone() });
            assert_eq!(completed(&manifest).verdict, verdict, "{:?}", manifest.outcome);
            assert_eq!(harness_failures(&manifest).len(), failures, "{:?}", manifest.outcome);
        }
    }

    #[test]
    fn a_recording_failure_is_detected_without_the_manifest() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        let outcome = |known: RunOutcome| {
            let mut manifest =
                Manifest::new(results::RunManifest { outcome: known, ..(*manifest()).clone() });
            add_unrecorded_failure(&run, &mut manifest);
            manifest.outcome.clone()
        };
        assert_eq!(outcome(RunOutcome::Running), RunOutcome::Running);
        // The file is preallocated, and keeps its NUL padding if the harness was also killed.
        std::fs::write(run.record_failure(), "the disk is full\0\0\0").unwrap();
        let reason = "cannot record the run, nor how it ended: the disk is full".to_owned();
        assert_eq!(outcome(RunOutcome::Running), RunOutcome::Failed { reason });
        assert_eq!(outcome(RunOutcome::Interrupted), RunOutcome::Interrupted);
    }

    #[test]
    fn a_breach_of_the_contract_is_unknown() {
        let mut manifest = manifest();
        assert_eq!(node_contract(&manifest).verdict, CheckVerdict::Valid);
        let (node, what) = (NodeId::new("n1"), "n1 sent nonsense".to_owned());
        manifest.breaches.push(results::manifest::Breach { time: 0, node, what });
        let check = node_contract(&manifest);
        assert_eq!(check.verdict, CheckVerdict::Unknown);
        assert_eq!(check.reason, "n1 sent nonsense");
    }
}
