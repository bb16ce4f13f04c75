//! Recovers the findings of stored verdicts that have only a reason and evidence for each check.
//!
//! Earlier releases wrote such verdicts. Recovery lets the rest of the crate treat them like
//! current ones, which list each finding with its signature.

use checker::invariants::with_restart;
use cluster::host::crash_log;
use results::Check;
use results::evidence::{Evidence, Omitted, Record, Repeats};
use serde_json::{Value as Json, json};

use super::anomaly_name;
use crate::finding::{Examined, Finding, Findings};
use crate::run::progress::liveness::WERE_ALL_RUNNING;
use crate::run::progress::{EXPLAINED_BY, replicas};
use crate::signature::{Signature, is_built_in, text};
use crate::{ASSERTIONS, AVAILABILITY, COMMANDS, LOG_ALARMS, REPLICAS, UNEXPECTED_EXIT};

/// The findings of a violated check, of which there is at least one.
pub fn recover(check: &Check) -> Findings {
    let name = check.name.as_str();
    let whole =
        |cause| Finding::of_json(name, Signature::new(name, cause), "", check.evidence.clone());
    let mut all = match name {
        UNEXPECTED_EXIT | LOG_ALARMS | COMMANDS => of_records(check),
        ASSERTIONS => of_assertions(check),
        REPLICAS if check.evidence["anomaly"].is_null() => replicas::findings(&check.evidence),
        _ if is_built_in(name) => of_anomalies(check),
        _ => vec![whole(text::of_verdict(own_reason(check)))],
    };
    if all.is_empty() {
        all.push(whole(String::new()));
    }

    all[0].check.reason.clone_from(&check.reason);
    for finding in &mut all {
        finding.check.outside_model = check.outside_model;
        let has_repeats = omitted(&finding.evidence) == Some(Omitted::Repeats);
        finding.repeats = has_repeats.then(Repeats::default);
    }
    Findings { all, examined: examined(check) }
}

/// Such a check said only whether it had reached a limit.
pub fn examined(check: &Check) -> Examined {
    match omitted(&Evidence::of(check)) {
        Some(Omitted::Findings) => Examined::Partial { rest: "the findings beyond a limit".into() },
        _ => Examined::EachKind,
    }
}

/// Earlier versions did not record what explains a lack of progress. They blamed any earlier crash,
/// unless every node was running again.
pub fn follows_crash(finding: &Finding, exits: &[Finding]) -> bool {
    let Finding { signature, check, .. } = finding;
    let end = finding.time_ns.filter(|_| check.name == AVAILABILITY).unwrap_or(u64::MAX);
    signature.is_about_progress()
        && check.evidence.get(EXPLAINED_BY).is_none()
        && check.evidence[WERE_ALL_RUNNING] != true
        && exits.iter().any(|it| it.onset_ns <= Some(end))
}

fn omitted(evidence: &Evidence) -> Option<Omitted> {
    let records = evidence.records().iter().map(|it| it.omitted);
    let others = evidence.others.iter().flatten().map(|it| it.omitted);
    records.chain(others).fold(evidence.omitted, Ord::max)
}

/// A check's own reason. `verdict.json` stores that of a finding outside the fault model only after
/// the list of missing promises.
fn own_reason(check: &Check) -> &str {
    let parts = check.reason.split_once("): ").filter(|_| check.outside_model);
    parts.map_or(&check.reason, |(_, reason)| reason)
}

fn of_records(check: &Check) -> Vec<Finding> {
    let records = check.evidence.as_array().into_iter().flatten();
    let repeats = records.clone().flat_map(|it| {
        let Record { node, signature, more, .. } = Record::from(it.clone());
        let record = move |text| json!({ "node": node, "signature": signature, "text": text });
        more.into_iter().map(record)
    });
    records.cloned().chain(repeats).map(|it| of_record(&check.name, it)).collect()
}

fn of_record(check: &str, json: Json) -> Finding {
    let Record { node, time, status, log_tail, text, signature, message, stacks, .. } =
        json.clone().into();
    let node = node.map(|it| it.to_string()).unwrap_or_default();
    let said = crash_log::cause(&log_tail).map(|line| format!(": {line}")).unwrap_or_default();
    let ending = format!("{:.3} s into the run: {status}{said}", time.unwrap_or(0) as f64 / 1e9);
    let finding =
        |signature, reason: String| Finding::of_json(check, signature, &reason, json!([json]));

    match (check, signature.map(Signature::from)) {
        (UNEXPECTED_EXIT, Some(traced)) => {
            let reason = format!("node {node} crashed with {}, {ending}", traced.cause());
            Finding {
                aliases: vec![Signature::of_exit(&status, &log_tail)],
                ..finding(traced, reason)
            }
        }
        (UNEXPECTED_EXIT, None) => {
            let restarts = json["incarnation"].as_u64().and_then(|it| it.try_into().ok());
            let who = with_restart(&protocol::NodeId::new(&node), restarts.unwrap_or(0));
            let reason = format!("node {who} exited unexpectedly {ending}");
            finding(Signature::of_exit(&status, &log_tail), reason)
        }
        (LOG_ALARMS, signature) => {
            let reason = format!("{node} logged: {text}");
            let aliases =
                Vec::from_iter((!stacks.is_empty()).then(|| Signature::of_alarm(&stacks)));
            Finding {
                aliases,
                ..finding(signature.unwrap_or_else(|| Signature::of_alarm(&[text])), reason)
            }
        }
        _ => finding(
            Signature::new(check, format!("{message}, {status}")),
            format!("{message} failed {ending}"),
        ),
    }
}

/// The reason describes every assertion, but each has its own time.
fn of_assertions(check: &Check) -> Vec<Finding> {
    let finding = |(at, failure): (usize, &Record)| {
        let mut evidence = check.evidence.clone();
        evidence["failures"].as_array_mut().into_iter().for_each(|it| it.swap(0, at));
        let signature = Signature::new(ASSERTIONS, text::of(&failure.message));
        Finding::of_json(ASSERTIONS, signature, &check.reason, evidence)
    };
    Evidence::of(check).failures.iter().enumerate().map(finding).collect()
}

fn of_anomalies(check: &Check) -> Vec<Finding> {
    let mut first = check.clone();
    first.evidence.as_object_mut().map(|it| it.remove("others"));

    let others = Evidence::of(check).others.into_iter().flatten().map(|evidence| {
        // The anomalies of transactions had no reason of their own.
        let explained = || [&evidence.anomaly, &evidence.why].into_iter().flatten().cloned();
        let reason = evidence.reason.clone();
        let reason = reason.unwrap_or_else(|| Vec::from_iter(explained()).join(": "));
        Check::new(&check.name, check.verdict, reason).with_evidence(evidence.into())
    });

    let finding = |own: Check| {
        let refinement = Evidence::of(&own).circumstance;
        let signature =
            Signature::of_anomaly(&own.name, &anomaly_name(&own), refinement.as_deref());
        Finding::of_json(&own.name, signature, &own.reason, own.evidence)
    };
    [first].into_iter().chain(others).map(finding).collect()
}
