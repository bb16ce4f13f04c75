//! The check `liveness`: after the last heal, the system served again.
//!
//! It has three sources. The coordinator records the conditions that it awaited in vain, such as a
//! leader. Its failure detector records the requests that a node left unanswered. And [`Shortfall`]
//! compares what succeeded before the heal with what succeeded after it. Each becomes a symptom, which
//! is a violation only if neither the host, the test nor the system's design can be the cause.

use cluster::manifest::LivenessFailure::{self, UnresponsiveNode};
use cluster::manifest::{Manifest, Silence, UnfinishedStep, Unmet};
use protocol::NodeId;
use results::evidence::{Evidence, Wording};
use results::manifest::Recovery;
use results::scenario::Mode;
use results::scenario::heuristics::Heuristic;
use results::{Check, CheckVerdict};
use serde_json::json;

pub use super::shortfall::Shortfall;
use super::wait::{later_wait, why_undecided};
use super::{QUOTED_MAX, Report, Scope, Symptom};
use crate::finding::Finding;
use crate::run::activity::Activity;

/// The check that a healed cluster makes progress.
pub const LIVENESS: &str = "liveness";

/// A field of the check's evidence, set if the only symptom is a recovery after the limit.
pub const IS_LATE: &str = "is_late";

/// The symptoms after the last heal.
pub fn report(manifest: &Manifest, activity: &Activity, shortfall: &Shortfall) -> Report {
    let mut symptoms = Vec::from_iter(unfinished_step(manifest));
    let Some(recovery) = &manifest.recovery else {
        let reason = "the run ended before the recovery phase";
        return Report { symptoms, ..Check::new(LIVENESS, CheckVerdict::Skipped, reason).into() };
    };
    let waited_s = recovery.waited_ns as f64 / 1e9;

    symptoms.extend(unmet(manifest, activity, recovery));
    for (node, conditions) in &shortfall.blamed {
        symptoms.push(stuck(manifest, activity, recovery, node.as_ref(), conditions));
    }
    symptoms.extend(manifest.silences().filter_map(|it| silent(manifest, recovery, it)));

    // Such an outage would explain every timeout, and nothing else may show that a node hangs.
    let down = Vec::from_iter(&manifest.internal.service.down);
    let is_lost = manifest.internal.quorum.iter().any(|it| it.is_lost(&down));
    if !recovery.unmet.is_empty() && (is_lost || manifest.is_refusing()) {
        for node in manifest.deadlocked().filter(|it| !manifest.refusing().contains(it)) {
            let reason = format!("{node} may hang");
            let symptom = Symptom::unproven(manifest, Scope::Node(node.clone()), LIVENESS, reason);
            symptoms.push(Symptom { needs_quorum: false, ..symptom });
        }
    }

    for (node, conditions) in &shortfall.undecided {
        let reason = format!("{}; the wait lasted {waited_s:.1} s", conditions.join("; "));
        let scope = node.clone().map_or(Scope::Unknown, Scope::Node);
        let mut symptom = Symptom::unproven(manifest, scope, LIVENESS, reason);
        if shortfall.is_only_late {
            symptom.found = symptom.found.with_details(json!({ IS_LATE: true }));
        }
        symptoms.push(symptom.with_advice(
            "`whitewater logs` has the output of the nodes and the commands. Raise --recovery-limit \
             for a slow system. A backup must answer requests, if only with an error. With test \
             commands, a node that fails `commands.ready` is a violation.",
        ));
    }

    let is_only_ready =
        manifest.internal.commands.is_some() && manifest.internal.service.served_again.is_empty();
    let what = if is_only_ready { "all nodes were ready" } else { "progress" };
    let reason = format!("{what} {waited_s:.2} s after the workload and any faults had ended");
    Report { symptoms, ..Check::new(LIVENESS, CheckVerdict::Valid, reason).into() }
}

/// The conditions that the coordinator awaited in vain. Those of single nodes come last.
fn unmet(manifest: &Manifest, activity: &Activity, recovery: &Recovery) -> Vec<Symptom> {
    let all = manifest.unmet();
    let count = |kind| all.iter().filter(|it| it.kind == Some(kind)).count();
    let is_cluster_stuck = all.iter().any(|it| it.node.is_none());
    let mut symptoms = Vec::new();
    if is_cluster_stuck {
        symptoms.push(stuck(manifest, activity, recovery, None, &all));
    }

    // Some systems answer `status` only with a quorum, but then no node does.
    let does_any_answer = manifest.internal.commands.is_none()
        && count(UnresponsiveNode) + manifest.internal.service.down.len() < manifest.nodes.len();

    for condition in &all {
        let Some(node) = &condition.node else { continue };
        let own = std::slice::from_ref(condition);
        let mut symptom = stuck(manifest, activity, recovery, Some(node), own);
        let is_own_fault = match condition.kind {
            Some(UnresponsiveNode) => does_any_answer,
            // A leader that refuses requests still replicates.
            _ => manifest.is_refusing() && count(LivenessFailure::NoLeader) == 0,
        };
        symptom.needs_quorum = !(is_own_fault && symptom.is_proven);

        if manifest.internal.commands.is_none() {
            symptom.found.check.reason.insert_str(0, &format!("{node} made "));
            if symptom.is_proven && !is_cluster_stuck {
                symptom.found = symptom.found.with_headline(&format!(
                    "Lagging replica: after the last heal the cluster served clients, but by \
                     `status` {node} did not catch up."
                ));
            }
        }
        symptoms.push(symptom);
    }
    symptoms
}

/// Requests that a node left unanswered until the end, if they were awaited for long enough.
fn silent(manifest: &Manifest, recovery: &Recovery, silence: &Silence) -> Option<Symptom> {
    let scope = Scope::Node(silence.node.clone());
    // A single kind of request may block by design, so its silence decides nothing.
    if let Some(kind) = &silence.kind {
        silence.overdue_ns?;
        return Some(Symptom::unproven(manifest, scope, LIVENESS, silence.to_string()).with_advice(
            &format!("If the operation blocks by design, set `model.blocking = [{kind:?}]`. If it is only slow, raise --op-timeout."),
        ));
    }

    // An outage does not explain why a node ignores local reads, or is silent while a quorum answers.
    let is_own_fault = silence.local_ns.is_some() || manifest.does_quorum_answer();
    // No request is repeated after a failed recovery, so its wait is all that there is.
    let is_cut_short = !recovery.unmet.is_empty() && is_own_fault && silence.proven_ns.is_some();
    let waited_ns = silence.overdue_ns.or(is_cut_short.then_some(recovery.waited_ns))?;
    let reason = format!(
        "{silence}, although it was asked for {:.0} s after the last heal",
        waited_ns as f64 / 1e9
    );

    let undecided = if Some(waited_ns / 2) < manifest.times.ready {
        Some("that is less than twice the first startup time".to_owned())
    } else {
        why_undecided(manifest, &later_wait(manifest, recovery, waited_ns))
    };
    if let Some(why) = undecided {
        let reason = format!("{reason}; but {why}");
        let symptom = Symptom::unproven(manifest, scope, LIVENESS, reason);
        return Some(Symptom { needs_quorum: !is_own_fault, ..symptom });
    }

    let found = hung(&silence.node, reason);
    Some(Symptom { needs_quorum: !is_own_fault, ..Symptom::new(manifest, scope, found) })
}

fn unfinished_step(manifest: &Manifest) -> Option<Symptom> {
    let UnfinishedStep { node, step, time, .. } =
        manifest.internal.unfinished_step.as_ref().filter(|it| it.is_repeated)?;
    let reason = format!(
        "{node} did not finish its step {step}, at {:.3} s, in either of two runs of this seed",
        *time as f64 / 1e9
    );

    let found = hung(node, reason).at(Some(node), Some(*time));
    let symptom = Symptom::new(manifest, Scope::Node(node.clone()), found);
    Some(Symptom { period: *time..=u64::MAX, needs_quorum: false, ..symptom })
}

fn hung(node: &NodeId, reason: String) -> Finding {
    let anomaly = LivenessFailure::anomaly(&[UnresponsiveNode]);
    let evidence = Evidence { anomaly, nodes: vec![node.clone()], ..Evidence::default() };
    Finding::of_anomaly(LIVENESS, reason, evidence)
        .with_headline("Hung node: a node that answered before no longer does.")
}

/// The unmet conditions of a node, or of the cluster. They are one symptom, because each usually
/// follows from those before it.
fn stuck(
    manifest: &Manifest,
    activity: &Activity,
    recovery: &Recovery,
    node: Option<&NodeId>,
    conditions: &[Unmet],
) -> Symptom {
    let failures = Vec::from_iter(conditions.iter().filter_map(|it| it.kind));
    let unmet = conditions.iter().map(|it| it.sentence.clone()).collect();
    let recovery = &Recovery { unmet, ..recovery.clone() };

    let (unmet, waited_s) = (recovery.unmet.join("; "), recovery.waited_ns as f64 / 1e9);
    let timeouts = waited_s / (manifest.election_timeout_ms_max() as f64 / 1e3);
    let what = format!(
        "no progress within {waited_s:.1} s ({timeouts:.0} election timeouts) of the last heal"
    );

    // Nothing shows that such a cluster would have served without the faults.
    let never_served = activity.kinds.iter().all(|it| it.succeeded() == 0)
        && manifest.internal.heuristics.has(Heuristic::EarlyStart);
    let mut stacks =
        manifest.internal.stacks.iter().filter(|it| node.is_none_or(|node| it.node == *node));
    let has_deadlock = stacks.any(cluster::manifest::Stack::is_in_cycle);
    let undecided = if has_deadlock {
        // No longer wait, and no faster host, would end it.
        None
    } else if never_served {
        let why = "the cluster never served, and faults preceded its first election \
                   (--heuristics no-early-start prevents that)";
        Some(why.to_owned())
    } else {
        why_undecided(manifest, recovery)
    };
    let is_proven = undecided.is_none();

    let probes = match manifest.scenario.mode {
        Mode::Lockstep => "in virtual time".to_owned(),
        _ if has_deadlock => "a thread dump shows a deadlock".to_owned(),
        _ => format!("{} probes of the host were on time", recovery.probes),
    };
    let reason = match &undecided {
        None => format!("{what}: {unmet} ({probes}){}", errors(activity)),
        Some(why) => format!("{what}, but {why}: {unmet}"),
    };

    let evidence = Evidence {
        anomaly: LivenessFailure::anomaly(&failures).filter(|_| is_proven),
        nodes: Vec::from_iter(node.cloned()),
        to_do: advice(manifest, is_proven),
        ..Evidence::default()
    };

    let summary = match node {
        Some(node) => format!("No recovery: {node} made {what}"),
        None => format!("No recovery: the cluster made {what}"),
    };
    // If too few operations were served, that covers each type of them.
    let is_covered = |it: &&Unmet| {
        failures.contains(&LivenessFailure::NoProgress)
            && matches!(
                it.kind,
                Some(LivenessFailure::UnansweredOperation | LivenessFailure::RefusedOperation)
            )
    };
    let distinct = conditions.iter().filter(|it| !is_covered(it)).map(|it| it.sentence.as_str());
    let detail = Vec::from_iter(distinct).join("; ") + &errors(activity);
    let wording = Some(Wording { detail, ..Wording::new(summary) });

    let scope = node.cloned().map_or(Scope::Cluster, Scope::Node);
    let found = Finding::of_anomaly(LIVENESS, reason, evidence).with_details(json!(recovery));
    let found = Finding { wording, ..found };
    let healed_at = manifest.times.healed_at.unwrap_or(0);
    Symptom {
        period: healed_at..=healed_at.saturating_add(recovery.waited_ns),
        is_proven,
        ..Symptom::new(manifest, scope, found)
    }
}

fn advice(manifest: &Manifest, is_proven: bool) -> Option<String> {
    if manifest.byzantine_leader.is_some() {
        return Some(
            "Let correct nodes answer clients themselves, or name other nodes with --byzantine."
                .into(),
        );
    }

    // A system with traces implements a protocol that recovers by itself.
    let time = manifest.internal.majority_lost_at.filter(|_| is_proven && !manifest.traces)?;
    Some(format!(
        "The faults left no majority after {:.1} s. If the system then needs an operator by design, set `model.needs_majority = true`.",
        time as f64 / 1e9
    ))
}

/// A clause with the most frequent errors after the last heal, which help to tell causes apart.
fn errors(activity: &Activity) -> String {
    let mut counts = Vec::from_iter(&activity.errors_after_heal);
    counts.sort_by_key(|(_, count)| u64::MAX - *count);
    let quoted = counts.iter().take(QUOTED_MAX).map(|(error, count)| format!("{error} ({count})"));
    match quoted.collect::<Vec<_>>().join(", ") {
        quoted if quoted.is_empty() => quoted,
        quoted => format!("; clients' errors: {quoted}"),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster::manifest::LivenessFailure::{LaggingReplica, NoLeader};
    use cluster::manifest::{BlindSpot, Outcomes, Service};
    use cluster::testing::manifest;
    use results::manifest::UnexpectedExit;

    use super::*;
    use crate::run::activity::Kind;

    fn liveness(manifest: &Manifest) -> Check {
        check(manifest, &Activity::default(), &Shortfall::default())
    }

    fn check(manifest: &Manifest, activity: &Activity, shortfall: &Shortfall) -> Check {
        super::super::conclude(report(manifest, activity, shortfall)).store()
    }

    fn exit(excuse: Option<&str>) -> UnexpectedExit {
        let (node, excuse) = (NodeId::new("n2"), excuse.map(str::to_owned));
        UnexpectedExit {
            time: 1,
            node,
            incarnation: 1,
            status: String::new(),
            excuse,
            log_tail: Vec::new(),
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
            let manifest = Manifest::new(results::RunManifest {
                recovery: Some(recovery.clone()),
                ..(*manifest()).clone()
            });
            let check = liveness(&manifest);
            assert_eq!(check.verdict, verdict, "{recovery:?}");
            assert!(check.reason.contains(why), "{}", check.reason);
        }
    }

    #[test]
    fn a_lagging_replica_is_distinguished_from_an_outage() {
        let check = |unmet: &[LivenessFailure], lagging: &[&str]| {
            let mut manifest = manifest();
            manifest.recovery = Some(recovery(&vec!["why"; unmet.len()], 30, 600, 0));
            manifest.internal.service.unmet = unmet.to_vec();
            manifest.internal.service.lagging = lagging.iter().map(NodeId::new).collect();
            liveness(&manifest)
        };
        let one = check(&[LaggingReplica], &["n3"]);
        assert!(one.headline().unwrap().contains("n3 did not catch up"), "{one:?}");
        assert!(one.detail().starts_with("n3 made no progress within"), "{one:?}");
        let two = check(&[UnresponsiveNode, LaggingReplica], &["n2", "n3"]);
        let nodes = two.findings().into_iter().flat_map(|it| Evidence::of(&it).nodes);
        assert_eq!(Vec::from_iter(nodes), ["n2", "n3"].map(NodeId::new));
        let all = check(&[NoLeader, LaggingReplica], &["n3"]);
        assert_eq!(Evidence::of(&all).anomaly.unwrap(), "no-leader");
        assert!(all.reason.starts_with("no progress within"), "{all:?}");
    }

    #[test]
    fn the_minimum_wait_uses_the_actual_election_timeout() {
        let recovery = Some(recovery(&["no node reports being the leader"], 30, 600, 0));
        let mut manifest =
            Manifest::new(results::RunManifest { recovery, ..(*manifest()).clone() });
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
        let manifest = Manifest::new(results::RunManifest {
            recovery,
            exits: excused,
            ..(*manifest()).clone()
        });
        assert_eq!(liveness(&manifest).verdict, CheckVerdict::Unknown);
        let manifest =
            Manifest::new(results::RunManifest { exits: vec![exit(None)], ..(*manifest).clone() });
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

    /// The verdict if the kind `write` succeeded before the last heal, and then failed this often.
    fn after_failures(manifest: &Manifest, failed: u64) -> CheckVerdict {
        let [before_heal, after_heal] =
            [(9, 0), (0, failed)].map(|(ok, failed)| Outcomes { ok, observed: 0, failed });
        let kind = Kind { name: "write".into(), before_heal, after_heal, ..Kind::default() };
        let activity = Activity { kinds: vec![kind], ..Activity::default() };
        check(manifest, &activity, &Shortfall::of(manifest, &activity, true)).verdict
    }

    #[test]
    fn refusals_blame_the_system_only_if_they_are_many_and_the_workload_is_built_in() {
        use CheckVerdict::{Unknown, Valid, Violation};
        let mut manifest = Manifest::new(results::RunManifest {
            recovery: Some(recovery(&[], 30, 600, 0)),
            ..(*manifest()).clone()
        });
        assert_eq!([2, 3, 20].map(|it| after_failures(&manifest, it)), [Valid, Unknown, Violation]);
        manifest.scenario.workload = "tickets.toml".into();
        assert_eq!(after_failures(&manifest, 20), Unknown);
    }

    #[test]
    fn commands_need_a_reply_after_the_last_heal_unless_replies_were_not_recorded() {
        let mut manifest = manifest();
        manifest.recovery = Some(recovery(&[], 30, 600, 0));
        manifest.internal.commands.get_or_insert_default().worked = 1;
        assert_eq!(after_failures(&manifest, 0), CheckVerdict::Unknown);
        manifest.internal.service.blind_spots.insert(BlindSpot::Unrecorded);
        assert_eq!(after_failures(&manifest, 0), CheckVerdict::Valid);
    }

    #[test]
    fn failing_commands_blame_only_ports_that_stay_closed_for_longer_than_a_start() {
        use CheckVerdict::{Unknown, Valid, Violation};
        let verdict = |start_s: u64, change: fn(&mut Service)| {
            let mut manifest = Manifest::new(results::RunManifest {
                recovery: Some(recovery(&[], 30, 600, 0)),
                ..(*manifest()).clone()
            });
            let mut service = Service { repeatable: ["write".into()].into(), ..Service::default() };
            change(&mut service);
            manifest.times.ready = Some(start_s * 1_000_000_000);
            (manifest.internal.service, manifest.internal.commands) =
                (service, Some(Default::default()));
            after_failures(&manifest, 5)
        };
        fn served(service: &mut Service) -> &mut Service {
            service.served_again.insert("write".into());
            service
        }
        assert_eq!(verdict(1, |it| _ = served(it)), Valid);
        assert_eq!(verdict(1, |_| {}), Unknown);
        assert_eq!(
            [1, 16].map(|start_s| verdict(start_s, |it| it.closed.push("n1".into()))),
            [Violation, Unknown]
        );
        assert_eq!(verdict(1, |it| it.is_unanswered = true), Unknown);
        assert_eq!(verdict(1, |it| served(it).closed.push("n1".into())), Unknown);
        assert_eq!(verdict(1, |it| served(it).is_late = true), Unknown);
    }
}
