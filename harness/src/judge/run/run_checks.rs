//! The checks that need only a run's manifest and fault log.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use results::fault_group::Group;
use results::fault_log::read_fault_log;
use results::manifest::{Recovery, RunOutcome};
use results::scenario::Mode;
use results::vacuity::{self, Activity};
use results::{
    Check, CheckVerdict, FaultCount, FaultEvent, FaultOp, HarnessFailure, RunDir, Settings,
};
use serde_json::json;

use super::under_faults;
use super::unserved::TypeCounts;
use crate::coordinator::event::{IS_SILENT, LAGS};
use crate::host::{crash_log, stalls};
use crate::judge::JudgeError;
use crate::judge::history::findings::Extent;
use crate::judge::history::tally::Tally;
use crate::manifest::Manifest;
use crate::nemesis::Skip;

/// With a higher percentage of late probes, the host was too busy to prove a lack of progress.
pub(super) const LATE_PERCENT_MAX: u64 = 5;
/// If the harness stalled for longer after the last heal, its final observations may be incomplete.
const STANDSTILL_MAX_NS: u64 = 1_000_000_000;

/// The fewest probes that show whether the host was responsive.
const PROBES_MIN: u64 = 20;

/// A lack of progress is a violation only if the wait was at least this many election timeouts
/// long.
pub const ELECTIONS_MIN: u32 = 20;

/// The wait must also span this many operation timeouts, because requests from before the heal may
/// block clients for that long.
pub const OP_TIMEOUTS_MIN: u32 = 2;

/// The check that a healed cluster makes progress.
pub const LIVENESS: &str = "liveness";

/// The check that no node exits unexpectedly.
pub const UNEXPECTED_EXIT: &str = "unexpected-exit";

/// The check that no node logs an alarm.
pub const LOG_ALARMS: &str = "log-alarms";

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

/// `vacuity`: the run exercised the system. `unserved` has the operation types that never
/// succeeded. `are_silent` is set if the system has no protocol family, and its nodes sent each
/// other no messages.
pub fn vacuity(
    manifest: &Manifest,
    faults: &[FaultEvent],
    tally: &Tally,
    extent: Extent,
    unserved: &[TypeCounts],
    are_silent: bool,
) -> Check {
    if let Extent::UpTo { line } = extent {
        let reason = format!("the history was read only up to line {line}: the budget ended");
        return Check::new("vacuity", CheckVerdict::Unknown, reason);
    }
    let refused = refused_faults(&manifest.scenario.faults, faults);
    // If nothing succeeded after the first effect, `vacuity::check` reports that instead.
    let starved = under_faults::starved(manifest, faults, tally.ok_under_faults)
        .filter(|_| tally.ok_invoked_after_first_effect > 0);
    let scripted: BTreeSet<u64> = under_faults::scripted_ids(&manifest.scenario).collect();
    // The rival of a drawn stall may be the only fault of its group, and nobody asked for it.
    let is_rival = |it: &FaultEvent| {
        crate::nemesis::stall::is_rival(&it.trigger) && !scripted.contains(&it.id)
    };
    let preempted = &preempted_by_recovery(faults) - &scripted;
    let counts = |it: &&FaultEvent| !is_rival(it) && !preempted.contains(&it.id);
    let mut faults = vacuity::count_faults(faults.iter().filter(counts));
    if are_silent {
        // These faults had no message to affect.
        let acts_on_peers = |fault: &FaultCount| {
            Group::of_fault(&fault.fault).is_some_and(Group::acts_on_peer_messages)
        };
        faults.retain(|fault| !acts_on_peers(fault));
    }
    let activity = Activity {
        ok: tally.ok,
        ok_invoked_after_first_effect: tally.ok_invoked_after_first_effect,
        faults,
    };
    let mut check = vacuity::check(&activity, manifest.scenario.min_ok);
    let mut triggers = manifest.unsupported_triggers.clone();
    triggers.retain(|it| !refused.contains(it));
    if starved.is_some() {
        let to_do = "Give the system time to recover between faults: raise --fault-interval, lower \
                     --fault-duration, or select fewer --faults.";
        check = check.with_advice(to_do);
    }
    if !refused.is_empty() {
        let to_do = "Give the fault what it needs, or remove it from --faults.";
        check = check.with_advice(to_do);
    }
    if !triggers.is_empty() && refused.is_empty() {
        let to_do = "Give the trigger what it needs, or remove what waits for it. Triggers are armed \
                     after the start; `whitewater list sites` finds the names of sites.";
        check = check.with_advice(to_do);
    }
    if !unserved.is_empty() || !triggers.is_empty() || !refused.is_empty() || starved.is_some() {
        check.verdict = CheckVerdict::Unknown;
        let reason = Some(check.reason).filter(|reason| !reason.is_empty());
        check.reason = unserved
            .iter()
            .map(ToString::to_string)
            .chain(triggers)
            .chain(refused)
            .chain(starved)
            .chain(reason)
            .collect::<Vec<_>>()
            .join("; ");
    }
    check
}

/// The faults without an effect that overlap a disaster recovery, which holds most nodes down.
fn preempted_by_recovery(faults: &[FaultEvent]) -> BTreeSet<u64> {
    let events = |id| faults.iter().filter(move |it| it.id == id);
    let end = |id| events(id).next_back().map_or(0, |it| it.time);
    let recoveries = faults.iter().filter(|it| it.evidence.get("survivor").is_some());
    let spans = Vec::from_iter(recoveries.map(|it| (it.time, end(it.id))));
    let overlaps =
        |it: &&FaultEvent| spans.iter().any(|&(from, to)| it.time <= to && from <= end(it.id));
    let ids = faults.iter().filter(|it| it.op == FaultOp::Inject).filter(overlaps).map(|it| it.id);
    ids.filter(|id| !events(*id).any(FaultEvent::shows_effect)).collect()
}

/// A reason for each fault that was requested by name and always skipped. If another active fault
/// or the time limit may have caused a skip, that skip counts only if the run injected no fault at
/// all.
fn refused_faults(requested: &[String], faults: &[FaultEvent]) -> Vec<String> {
    let injections = faults.iter().filter(|it| it.op == FaultOp::Inject);
    let injected: BTreeSet<&String> = injections.map(|it| &it.fault).collect();
    let (mut active, mut refused) = (BTreeSet::new(), BTreeMap::new());
    for event in faults {
        match event.op {
            FaultOp::Inject => _ = active.insert(event.id),
            FaultOp::Heal => _ = active.remove(&event.id),
            FaultOp::Skip
                if requested.contains(&event.fault) && !injected.contains(&event.fault) =>
            {
                let reason = event.evidence["reason"].as_str().unwrap_or_default();
                if injected.is_empty() || (active.is_empty() && reason != Skip::TOO_LATE) {
                    refused.entry(&event.fault).or_insert(reason);
                }
            }
            FaultOp::Skip | FaultOp::Evidence => {}
        }
    }
    refused.iter().map(|(name, why)| format!("fault {name} was never injected: {why}")).collect()
}

/// A reason for each scripted fault that was skipped.
pub fn skipped_faults(scenario: &Settings, faults: &[FaultEvent]) -> Vec<String> {
    let skips: BTreeMap<u64, &FaultEvent> =
        faults.iter().filter(|it| it.op == results::FaultOp::Skip).map(|it| (it.id, it)).collect();
    let scripts = under_faults::scripted_ids(scenario).zip(&scenario.fault);
    let skipped = (1..).zip(scripts).filter_map(|(place, (id, script))| {
        let reason = skips.get(&id)?.evidence["reason"].as_str().unwrap_or_default();
        Some(format!("scripted fault {place} ({}) was not injected: {reason}", script.kind))
    });
    skipped.collect()
}

/// A warning if every drawn fault was skipped.
pub fn all_faults_skipped(scenario: &Settings, faults: &[FaultEvent]) -> Option<String> {
    let is_idle = scenario.fault.is_empty() && faults.iter().all(|it| it.op == FaultOp::Skip);
    let first = faults.first().filter(|_| is_idle)?;
    let reason = first.evidence["reason"].as_str().unwrap_or_default();
    Some(format!("no fault was injected; {} was skipped: {reason}", first.fault))
}

/// The mean time between faults; `None` if there were none.
pub fn between_faults_ms(manifest: &Manifest, faults: &[FaultEvent]) -> Option<u64> {
    let injected = faults.iter().filter(|event| event.op == FaultOp::Inject).count() as u64;
    let span = manifest.times.healed_at?.checked_sub(manifest.times.ready?)?;
    (span / 1_000_000).checked_div(injected)
}

/// `unexpected-exit`: nodes exit only when a fault stops them.
pub fn unexpected_exits(manifest: &Manifest) -> Check {
    let exits: Vec<_> = manifest.exits.iter().filter(|exit| exit.excuse.is_none()).collect();
    let Some(first) = exits.first() else {
        return Check::new(UNEXPECTED_EXIT, CheckVerdict::Valid, "");
    };
    let tail =
        crash_log::cause(&first.log_tail).map(|line| format!(": {line}")).unwrap_or_default();
    let reason = format!(
        "node {} (incarnation {}) exited unexpectedly {:.3} s into the run: {}{tail}",
        first.node,
        first.incarnation,
        first.time as f64 / 1e9,
        first.status,
    );
    Check::new(UNEXPECTED_EXIT, CheckVerdict::Violation, reason).with_evidence(json!(exits))
}

/// `liveness`: after the last heal the cluster made progress.
pub fn liveness(manifest: &Manifest) -> Check {
    let Some(recovery) = &manifest.recovery else {
        let reason = "the run ended before the recovery phase";
        return Check::new(LIVENESS, CheckVerdict::Skipped, reason);
    };
    let waited_s = recovery.waited_ns as f64 / 1e9;
    if recovery.unmet.is_empty() {
        let what =
            if manifest.internal.commands.is_some() { "all nodes were ready" } else { "progress" };
        let reason = format!("{what} {waited_s:.2} s after the last heal");
        return Check::new(LIVENESS, CheckVerdict::Valid, reason);
    }
    let unmet = recovery.unmet.join("; ");
    let timeout_s = manifest.election_timeout_ms_max() as f64 / 1e3;
    let timeouts = waited_s / timeout_s;
    let laggards = laggards(recovery);
    let who = laggards.as_ref().map_or(String::new(), |it| format!("{} made ", it.join(" and ")));
    let what = format!(
        "{who}no progress within {waited_s:.1} s ({timeouts:.0} election timeouts) of the last heal"
    );
    let (verdict, reason) = match why_undecided(manifest, recovery) {
        None => {
            let probes = match manifest.scenario.mode {
                Mode::Lockstep => "in virtual time".to_owned(),
                _ => format!("{} probes of the host were on time", recovery.probes),
            };
            (CheckVerdict::Violation, format!("{what}: {unmet} ({probes})"))
        }
        Some(why) => (CheckVerdict::Unknown, format!("{what}, but {why}: {unmet}")),
    };
    let mut check = Check::new(LIVENESS, verdict, reason).with_evidence(json!(recovery));
    if manifest.byzantine_leader.is_some() {
        check = check.with_advice(
            "Let correct nodes answer clients themselves, or name other nodes with --byzantine.",
        );
    }
    let Some(nodes) = laggards.filter(|_| verdict == CheckVerdict::Violation) else { return check };
    check.add_evidence(|it| it.nodes = nodes.iter().map(|&node| node.into()).collect());
    check.with_headline(&format!(
        "Lagging replica: after the last heal the cluster served clients, but by `status` {} did \
         not catch up.",
        nodes.join(" and ")
    ))
}

/// The nodes that did not catch up, if every other condition of recovery held.
fn laggards(recovery: &Recovery) -> Option<Vec<&str>> {
    let all = recovery.unmet.iter();
    all.map(|it| it.split_once(LAGS).map(|(node, _)| node).or(it.strip_suffix(IS_SILENT))).collect()
}

/// Whether the run completed its recovery phase on a responsive host.
pub fn is_settled(manifest: &Manifest) -> bool {
    let is_responsive = |recovery: &Recovery| {
        manifest.scenario.mode == Mode::Lockstep || !has_late_probes(recovery)
    };
    manifest.outcome == RunOutcome::Completed
        && manifest.recovery.as_ref().is_none_or(is_responsive)
        && stalls::of(manifest).healed_ns <= STANDSTILL_MAX_NS
}

fn has_late_probes(recovery: &Recovery) -> bool {
    recovery.late_probes.saturating_mul(100) > recovery.probes.saturating_mul(LATE_PERCENT_MAX)
}

/// The reason, if any, why a lack of progress may not be the system's fault.
fn why_undecided(manifest: &Manifest, recovery: &Recovery) -> Option<String> {
    if let Some(exit) = manifest.exits.iter().find(|exit| exit.excuse.is_some()) {
        return Some(format!("node {} was down because of the harness or the host", exit.node));
    }
    if let Some(breach) = manifest.breaches.first() {
        return Some(format!(
            "replies of node {} could not be parsed: see node-contract",
            breach.node
        ));
    }
    if let Some(leader) = manifest.byzantine_leader.clone() {
        return Some(format!(
            "correct nodes leave clients to the leader {leader}, which is Byzantine, and whose \
             replies clients do not trust"
        ));
    }
    let scenario = &manifest.scenario;
    let timeout = Duration::from_millis(manifest.election_timeout_ms_max());
    let least = timeout
        .saturating_mul(ELECTIONS_MIN)
        .max(scenario.op_timeout.0.saturating_mul(OP_TIMEOUTS_MIN));
    if Duration::from_nanos(recovery.waited_ns) < least {
        return Some(format!(
            "a wait of less than {:.1} s ({ELECTIONS_MIN} election timeouts, {OP_TIMEOUTS_MIN} \
             operation timeouts) is inconclusive",
            least.as_secs_f64()
        ));
    }
    let stalled_ns = stalls::of(manifest).healed_ns;
    if stalled_ns.saturating_mul(100) > recovery.waited_ns.saturating_mul(LATE_PERCENT_MAX) {
        let stalled_s = stalled_ns as f64 / 1e9;
        return Some(format!("the harness or the machine stalled for {stalled_s:.1} s"));
    }
    let is_responsive = recovery.probes >= PROBES_MIN && !has_late_probes(recovery);
    // Virtual time does not depend on the machine's speed.
    let is_responsive = is_responsive || scenario.mode == Mode::Lockstep;
    (!is_responsive).then(|| {
        format!(
            "the machine may have been too busy ({} of {} probes were late; at least \
             {PROBES_MIN} probes are needed)",
            recovery.late_probes, recovery.probes
        )
    })
}

/// `node-contract`: the nodes' replies follow the protocol.
pub fn node_contract(manifest: &Manifest) -> Check {
    let Some(first) = manifest.breaches.first() else {
        return Check::new("node-contract", CheckVerdict::Valid, "");
    };
    Check::new("node-contract", CheckVerdict::Unknown, first.what.clone())
        .with_evidence(json!(manifest.breaches))
}

/// `completed`: the run went through all its phases.
pub fn completed(manifest: &Manifest) -> Check {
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
    let (verdict, reason) = match &manifest.outcome {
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
    use protocol::NodeId;
    use results::evidence::Evidence;
    use results::manifest::UnexpectedExit;

    use super::*;
    use crate::testing::manifest;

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

    fn recovery(unmet: &[&str], waited_s: u64, probes: u64, late_probes: u64) -> Recovery {
        let unmet = unmet.iter().map(|&why| why.to_owned()).collect();
        let limit_ns = 30_000_000_000;
        let waited_ns = waited_s * 1_000_000_000;
        Recovery { waited_ns, limit_ns, unmet, probes, late_probes }
    }

    #[test]
    fn a_lack_of_progress_is_a_violation_only_on_a_responsive_host() {
        use CheckVerdict::{Skipped, Unknown, Valid, Violation};
        assert_eq!(liveness(&manifest()).verdict, Skipped);
        let stuck: &[&str] = &["no node reports being the leader"];
        for (recovery, verdict, why) in [
            (recovery(&[], 2, 0, 0), Valid, "progress 2.00 s"),
            (recovery(stuck, 30, 600, 0), Violation, "no node reports"),
            // Up to 5% of the probes may be late.
            (recovery(stuck, 30, 600, 30), Violation, "no node reports"),
            (recovery(stuck, 30, 600, 31), Unknown, "31 of 600 probes"),
            (recovery(stuck, 30, 19, 0), Unknown, "0 of 19 probes"),
            (recovery(stuck, 30, 0, 0), Unknown, "0 of 0 probes"),
            // Twenty maximum election timeouts are 12 s.
            (recovery(stuck, 12, 600, 0), Violation, "no node reports"),
            (recovery(stuck, 11, 600, 0), Unknown, "12.0 s"),
        ] {
            let manifest = update!(Manifest { recovery: Some(recovery.clone()), ..manifest() });
            let check = liveness(&manifest);
            assert_eq!(check.verdict, verdict, "{recovery:?}");
            assert!(check.reason.contains(why), "{}", check.reason);
        }
    }

    #[test]
    fn a_lagging_replica_is_distinguished_from_a_stalled_cluster() {
        let check = |unmet: &[&str]| {
            liveness(&update!(Manifest {
                recovery: Some(recovery(unmet, 30, 600, 0)),
                ..manifest()
            }))
        };
        let lags = "n3 has applied up to 39, but 40 was committed before the last heal";
        let one = check(&[lags]);
        assert!(one.headline().unwrap().contains("n3 did not catch up"), "{one:?}");
        assert!(one.detail().starts_with("n3 made no progress within"), "{one:?}");
        let two = check(&["n2 does not answer `status`", lags]);
        assert_eq!(Evidence::of(&two).nodes, ["n2", "n3"].map(NodeId::new));
        let all = check(&["no node reports being the leader", lags]);
        assert!(all.reason.starts_with("no progress within"), "{all:?}");
    }

    #[test]
    fn the_minimum_wait_uses_the_actual_election_timeout() {
        let recovery = Some(recovery(&["no node reports being the leader"], 30, 600, 0));
        let mut manifest = update!(Manifest { recovery, ..manifest() });
        manifest.real_election_timeout_ms_max = Some(2_000);
        let check = liveness(&manifest);
        assert_eq!(check.verdict, CheckVerdict::Unknown);
        assert!(check.reason.contains("40.0 s"), "{}", check.reason);
        manifest.real_election_timeout_ms_max = Some(1_500);
        assert_eq!(liveness(&manifest).verdict, CheckVerdict::Violation);
    }

    #[test]
    fn an_excused_exit_leaves_liveness_undecided() {
        let recovery = Some(recovery(&["nothing was served"], 30, 600, 0));
        let excused = vec![exit(Some("out of memory"))];
        let manifest = update!(Manifest { recovery, exits: excused, ..manifest() });
        assert_eq!(liveness(&manifest).verdict, CheckVerdict::Unknown);
        let manifest = update!(Manifest { exits: vec![exit(None)], ..manifest });
        assert_eq!(liveness(&manifest).verdict, CheckVerdict::Violation);
    }

    #[test]
    fn a_byzantine_leader_leaves_liveness_undecided() {
        let mut manifest = manifest();
        manifest.recovery = Some(recovery(&["nothing was served"], 30, 600, 0));
        manifest.byzantine_leader = Some(NodeId::new("n2"));
        let check = liveness(&manifest);
        assert_eq!(check.verdict, CheckVerdict::Unknown);
        assert!(check.reason.contains("the leader n2"), "{}", check.reason);
    }

    #[test]
    fn a_long_operation_timeout_leaves_liveness_undecided() {
        let mut manifest = manifest();
        manifest.recovery = Some(recovery(&["nothing was served"], 30, 600, 0));
        manifest.scenario.op_timeout.0 = Duration::from_secs(20);
        assert_eq!(liveness(&manifest).verdict, CheckVerdict::Unknown);
    }

    #[test]
    fn an_exit_is_a_finding_unless_it_is_excused() {
        let with = |exits| update!(Manifest { exits, ..manifest() });
        assert_eq!(unexpected_exits(&with(vec![])).verdict, CheckVerdict::Valid);

        let excused = with(vec![exit(Some("the disk is full"))]);
        assert_eq!(unexpected_exits(&excused).verdict, CheckVerdict::Valid);
        let failures = harness_failures(&excused);
        assert!(failures.len() == 1 && failures[0].reason.contains("the disk is full"));

        // One node's excuse does not cover another.
        let both = with(vec![exit(Some("the disk is full")), exit(None)]);
        let check = unexpected_exits(&both);
        assert_eq!(check.verdict, CheckVerdict::Violation);
        assert!(check.reason.contains("node n2 (incarnation 1)"), "{}", check.reason);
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
            let manifest = update!(Manifest { outcome, ..manifest() });
            assert_eq!(completed(&manifest).verdict, verdict, "{:?}", manifest.outcome);
            assert_eq!(harness_failures(&manifest).len(), failures, "{:?}", manifest.outcome);
        }
    }

    #[test]
    fn a_recording_failure_is_detected_without_the_manifest() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        let outcome = |known: RunOutcome| {
            let mut manifest = update!(Manifest { outcome: known, ..manifest() });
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

    #[test]
    fn a_rival_without_effect_is_vacuous_only_in_a_script() {
        let verdict = |id: u32| {
            let script = serde_json::from_value(serde_json::json!({ "kind": "transfer-leader" }));
            let mut manifest = manifest();
            (manifest.scenario.fault, manifest.scenario.min_ok) = (vec![script.unwrap()], 0);
            let mut rival = FaultEvent::new(id.into(), 0, FaultOp::Inject, "transfer-leader");
            rival.trigger = serde_json::json!({ "when": { "site": "f", "after": "1ms" } });
            vacuity(&manifest, &[rival], &Tally::default(), Extent::Whole, &[], false).verdict
        };
        let ids = [7, results::script::SCRIPT_IDS];
        assert_eq!(ids.map(verdict), [CheckVerdict::Valid, CheckVerdict::Unknown]);
    }

    #[test]
    fn a_named_fault_that_is_always_skipped_is_reported() {
        let event = |op, name: &str| FaultEvent::new(0, 0, op, name);
        let skip = || event(FaultOp::Skip, "restart-empty");
        let kill = |op| event(op, "kill-one");
        let count = |name: &str, log: &[FaultEvent]| refused_faults(&[name.to_owned()], log).len();
        assert_eq!(count("restart-empty", &[skip(), skip()]), 1);
        assert_eq!(count("all", &[skip()]), 0);
        assert_eq!(count("restart-empty", &[skip(), event(FaultOp::Inject, "restart-empty")]), 0);
        assert_eq!(count("restart-empty", &[kill(FaultOp::Inject), skip()]), 0);
        assert_eq!(
            count("restart-empty", &[kill(FaultOp::Inject), kill(FaultOp::Heal), skip()]),
            1
        );
    }
}
