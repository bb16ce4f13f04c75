//! `replicas`: all nodes converge to the same values.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use results::evidence::{Evidence, Omitted, Repeats};
use results::{Check, CheckVerdict};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use super::liveness::{LIVENESS, WERE_ALL_RUNNING, is_settled, later_wait, why_undecided};
use crate::difference::{self, Difference, pointer};
use crate::judge::finding::{Examined, Finding, Findings};
use crate::judge::signature::{OTHER, Signature, UNANSWERED};
use crate::manifest::Manifest;
use crate::words::{plural, truncate};

/// The check's name.
pub const REPLICAS: &str = "replicas";
/// Longer values are truncated in the reason. The evidence has them in full.
const CHARS_MAX: usize = 80;
/// A reason lists this many paths.
const PATHS_MAX: usize = 4;
const SIGNATURE_CHARS: usize = 400;

/// A key that a node did not serve, as the coordinator records it.
#[derive(Deserialize)]
struct Unserved {
    node: Option<NodeId>,
    key: Json,
    problem: String,
    /// The time of the last attempt, if the client program said that the node is unavailable.
    unavailable_at: Option<u64>,
}

impl Unserved {
    /// An old run recorded only the first.
    fn all(comparison: &Json) -> Vec<Unserved> {
        let first = comparison["problem"].as_str().map(|problem| Unserved {
            node: None,
            key: comparison["unserved"].clone(),
            problem: problem.to_owned(),
            unavailable_at: comparison["unavailable_at"].as_u64(),
        });
        Vec::deserialize(&comparison["all_unserved"]).unwrap_or_else(|_| Vec::from_iter(first))
    }

    fn finding(&self) -> Finding {
        let Unserved { node, key, problem, .. } = self;
        let reason = format!("{key} is still unavailable after the recovery limit: {problem}");
        let evidence = json!({ UNANSWERED: true, "unserved": key, WERE_ALL_RUNNING: true });
        let found = Finding::new(REPLICAS, Signature::new(REPLICAS, UNANSWERED), reason, evidence);
        Finding { keys: names(key), nodes: node.iter().cloned().collect(), ..found }.with_headline(
            "Unavailable replica: a node could not read its copy after the last heal.",
        )
    }
}

/// `None` if the replicas were not compared. The `earlier` checks may explain why one is unavailable.
pub fn check(manifest: &Manifest, earlier: &[Check]) -> Option<Check> {
    let comparison = manifest.replicas.as_ref()?;
    let is_down = manifest.exits.iter().any(|it| Some(it.time) >= manifest.times.healed_at);
    let earlier = Vec::from_iter(earlier.iter().filter_map(Findings::of).flat_map(|it| it.all));

    let (mut unanswered, mut explained) = (Vec::new(), None);
    for unserved in Unserved::all(comparison) {
        if !is_settled(manifest) || !is_overdue(manifest, unserved.unavailable_at) {
            continue;
        }
        match is_down || earlier.iter().any(|it| is_outage(it, &unserved.key)) {
            true => _ = explained.get_or_insert(unserved),
            false => unanswered.push(unserved.finding()),
        }
    }

    let check = judge(comparison.clone(), is_settled(manifest), unanswered);
    match explained {
        // An implied violation needs the one that implies it, which an excused exit is not.
        Some(unserved) if check.verdict != CheckVerdict::Violation && !earlier.is_empty() => {
            Some(unserved.finding().into_check(examined(comparison)).implied())
        }
        _ => Some(check),
    }
}

/// Whether a replica was still unavailable after a wait that would decide `liveness`. Without a
/// fault, a misconfigured client is the likelier cause.
fn is_overdue(manifest: &Manifest, unavailable_at: Option<u64>) -> bool {
    let (Some(at), Some(healed), Some(recovery)) =
        (unavailable_at, manifest.times.healed_at, &manifest.recovery)
    else {
        return false;
    };

    let wait = later_wait(manifest, recovery, at.saturating_sub(healed));
    manifest.times.first_fault.is_some()
        && manifest.outside_model.is_empty()
        && wait.waited_ns >= recovery.limit_ns
        && why_undecided(manifest, &wait).is_none()
}

/// Whether a finding says that the cluster is down, or an object that this key names.
fn is_outage(finding: &Finding, key: &Json) -> bool {
    let is_of_key = finding.keys.iter().any(|it| key.to_string().contains(it));
    finding.check.name == LIVENESS
        || is_of_key && finding.signature.anomaly().starts_with("unavailable-")
}

fn judge(mut comparison: Json, is_settled: bool, unanswered: Vec<Finding>) -> Check {
    let check = |verdict, reason: String| Check::new(REPLICAS, verdict, reason);
    let mut examined = examined(&comparison);

    // A slow host can explain a difference at the end of the run, but not a difference between
    // replicas at the same version.
    if !is_settled && !differing(&comparison).iter().all(has_version) {
        let proven =
            Vec::from_iter(differing(&comparison).iter().filter(|it| has_version(it)).cloned());
        if proven.is_empty() {
            let reason = divergences(&comparison).remove(0).check.reason;
            return check(CheckVerdict::Unknown, reason).with_evidence(comparison);
        }

        comparison["differing"] = proven.into();
        let rest =
            "the differences at the end of the run, which a slow host may explain".to_owned();
        examined = examined.and(Examined::UpTo { unexamined: 0, rest });
    }

    if !unanswered.is_empty() {
        comparison[UNANSWERED] = true.into();
    }
    let all = [divergences(&comparison), unanswered].concat();
    if let Some(violated) = (Findings { all, examined }).into_check() {
        return violated;
    }

    let earlier = comparison["versioned"].as_u64().map_or(String::new(), |count| {
        format!("; {} at equal versions during the workload", plural(count, "comparison"))
    });
    match comparison["problem"].as_str() {
        Some(problem) => check(CheckVerdict::Unknown, problem.to_owned()),
        None if comparison["compared"] == 0 && comparison["versioned"].as_u64() <= Some(0) => {
            check(CheckVerdict::Skipped, "no key had replicas to compare".to_owned())
        }
        None => check(
            CheckVerdict::Valid,
            format!("{} keys are the same on all nodes{earlier}", comparison["compared"]),
        ),
    }
}

fn examined(comparison: &Json) -> Examined {
    let unserved = Unserved::all(comparison);
    let keys = plural(unserved.len() as u64, "unavailable key");
    if omitted(comparison) == Some(Omitted::Findings) {
        return Examined::Partial { rest: format!("the keys after {keys}") };
    }

    match unserved.first() {
        None => Examined::Whole,
        // Any other error than a refusal ends the comparison.
        Some(Unserved { unavailable_at: None, problem, .. }) => {
            Examined::UpTo { unexamined: 0, rest: format!("the remaining keys, after {problem}") }
        }
        Some(_) => Examined::UpTo { unexamined: 0, rest: format!("the copies of {keys}") },
    }
}

fn omitted(comparison: &Json) -> Option<Omitted> {
    Omitted::deserialize(&comparison["omitted"]).ok()
}

fn differing(comparison: &Json) -> &[Json] {
    comparison["differing"].as_array().map_or(&[], Vec::as_slice)
}

fn has_version(difference: &Json) -> bool {
    !difference["version"].is_null()
}

/// The findings in the evidence of an earlier version's verdict.
pub fn findings(evidence: &Json) -> Vec<Finding> {
    let mut all = divergences(evidence);
    if evidence[UNANSWERED] == true {
        let (key, problem) =
            (evidence["unserved"].clone(), evidence["problem"].as_str().unwrap_or_default().into());
        let mut found = Unserved { node: None, key, problem, unavailable_at: None }.finding();
        found.check.add_evidence(|it| it.implied = Evidence::from(evidence.clone()).implied);
        all.push(found);
    }
    all
}

/// A finding for each differing key. The evidence of the first is the whole comparison.
fn divergences(comparison: &Json) -> Vec<Finding> {
    let mut all = Vec::new();
    for (at, it) in differing(comparison).iter().enumerate() {
        let evidence = if at == 0 { comparison.clone() } else { json!({ "differing": [it] }) };
        let repeats = (omitted(comparison) == Some(Omitted::Repeats)).then(Repeats::default);
        all.push(Finding { repeats, ..divergence(it, evidence) });
    }
    all
}

fn divergence(own: &Json, evidence: Json) -> Finding {
    let (key, values) = (&own["key"], own["values"].as_object().cloned().unwrap_or_default());
    let keys = BTreeSet::from_iter(differing(&evidence).iter().map(|it| it["key"].to_string()));
    let others = match keys.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} other keys)"),
    };
    let when = match has_version(own) {
        true => format!("at version {}", own["version"]),
        false => "permanently".to_owned(),
    };

    let reason = format!("{key} diverges {when}{others}: {}", difference(&values));
    let mut found = Finding {
        keys: names(key),
        nodes: values.keys().map(NodeId::new).collect(),
        ..Finding::new(REPLICAS, signature(key, &values), reason, evidence)
    };
    if !has_version(own) {
        return found;
    }

    found.check.add_evidence(|it| it.seen_ns = own["time"].as_u64());
    found.with_headline(
        "Replica divergence: nodes held different values for the same version of a key.",
    )
}

/// The part of the state that a key names, and the paths that differ within it.
fn signature(key: &Json, values: &Map<String, Json>) -> Signature {
    // An empty cause would match the findings of every part.
    let part = key["part"].as_str().or(key["store"].as_str()).unwrap_or(OTHER);
    let paths = Vec::from_iter(fields(values).into_keys()).join(", ");
    let paths =
        truncate(&paths.replace(results::is_control, " ").replace('*', "#"), SIGNATURE_CHARS);
    Signature::of_anomaly(REPLICAS, part, Some(&*paths).filter(|it| !it.is_empty()))
}

/// A key, and the objects that its fields name, such as the stream of a consumer.
fn names(key: &Json) -> BTreeSet<String> {
    let fields = key.as_object().into_iter().flatten();
    let objects = fields.filter(|(name, _)| *name != "part" && *name != "store").map(|(_, it)| it);
    objects.chain([key]).map(Json::to_string).collect()
}

/// The fields in which nodes differ from the first one, by general path, each as a clause. Values
/// that differ as a whole, and elements of a list, are no fields.
fn fields(values: &Map<String, Json>) -> BTreeMap<String, String> {
    let mut all = BTreeMap::new();
    let Some((first, own)) = values.iter().next() else { return all };
    for (node, value) in values {
        let is_field = |it: &Difference<'_>| it.path.len() > usize::from(own.is_array());
        for found in difference::between(own, value).into_iter().filter(is_field) {
            all.entry(pointer(found.general_path(|_| false))).or_insert_with(|| {
                let [one, other] = found.shown();
                format!("at {}, {first} has {one} and {node} has {other}", found.pointer())
            });
        }
    }
    all
}

/// Describes a divergence: the nodes' values, and then the fields in which they differ. Known
/// failures may quote the first part.
fn difference(values: &Map<String, Json>) -> String {
    let clauses = [held(values)].into_iter().chain(fields(values).into_values().take(PATHS_MAX));
    Vec::from_iter(clauses).join("; ")
}

/// Each node's value, or for long lists the elements that nodes lack.
fn held(values: &Map<String, Json>) -> String {
    let is_long = values.values().any(|value| value.to_string().chars().count() > CHARS_MAX);
    let lacks = if is_long { lacks(values) } else { Vec::new() };
    if !lacks.is_empty() {
        return lacks.join(", ");
    }
    let shown = |value: &Json| truncate(&value.to_string(), CHARS_MAX);
    let has = values.iter().map(|(node, value)| format!("{node} has {}", shown(value)));
    has.collect::<Vec<String>>().join(", ")
}

/// A clause for each node that lacks elements that others have, or has no list. Empty without lists.
fn lacks(values: &Map<String, Json>) -> Vec<String> {
    let elements = |value: &Json| {
        let elements = value.as_array()?.iter().map(Json::to_string);
        Some(elements.collect::<BTreeSet<String>>())
    };
    let held: Vec<Option<BTreeSet<String>>> = values.values().map(elements).collect();
    let all: BTreeSet<&String> = held.iter().flatten().flatten().collect();
    if all.is_empty() {
        return Vec::new();
    }

    let lacks = |(node, held): (&String, &Option<BTreeSet<String>>)| {
        let Some(held) = held else {
            let value = truncate(&values[node].to_string(), CHARS_MAX);
            return Some(format!(
                "{node} has {value} instead of {}",
                plural(all.len() as u64, "element")
            ));
        };
        let first = all.iter().find(|element| !held.contains(**element))?;
        let (missing, all) = (all.len() - held.len(), all.len());
        Some(format!("{node} lacks {missing} of {all} elements, such as {first}"))
    };
    values.keys().zip(&held).filter_map(lacks).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn judge(comparison: Json, is_settled: bool) -> Check {
        super::judge(comparison, is_settled, Vec::new())
    }

    fn describe(values: Json) -> String {
        difference(values.as_object().unwrap())
    }

    #[test]
    fn a_slow_host_excuses_only_the_final_comparison() {
        let early = json!({ "key": { "store": "leases" }, "version": 7 });
        let late = json!({ "key": { "stream": "s3", "part": "consumers" } });
        assert_eq!(judge(json!({ "differing": [late] }), false).verdict, CheckVerdict::Unknown);
        for (is_settled, named) in
            [(false, &["leases"][..]), (true, &["leases", "consumers", "other"])]
        {
            let check = judge(json!({ "differing": [early, late, { "key": "k0" }] }), is_settled);
            assert_eq!(check.verdict, CheckVerdict::Violation);
            assert_eq!(
                Vec::from_iter(
                    Findings::of(&check).unwrap().all.iter().map(|it| it.signature.cause())
                ),
                named
            );
        }
    }

    const SECOND: u64 = 1_000_000_000;

    fn recovered(first_fault: Option<u64>) -> Manifest {
        let mut manifest = crate::testing::manifest();
        manifest.outcome = results::manifest::RunOutcome::Completed;
        manifest.scenario.mode = results::scenario::Mode::Lockstep;
        (manifest.times.first_fault, manifest.times.healed_at) = (first_fault, Some(0));
        let recovery = json!({ "waited_ns": 1, "limit_ns": 90 * SECOND, "unmet": [], "probes": 0, "late_probes": 0 });
        manifest.recovery = serde_json::from_value(recovery).unwrap();
        manifest
    }

    #[test]
    fn an_unavailable_object_explains_only_its_own_replica() {
        let unserved = ["a", "b", "c"].map(|it| {
            json!({ "node": "n2", "key": { "stream": it }, "problem": "down", "unavailable_at": 90 * SECOND })
        });
        let mut manifest = recovered(Some(0));
        manifest.replicas = Some(json!({ "problem": "down", "all_unserved": unserved }));
        let evidence =
            json!({ "anomaly": "unavailable-stream", "calls": [{ "f": "scan", "key": "\"a\"" }] });
        let outage = Finding::of_anomaly("stream", "", evidence.into()).into_check(Examined::Whole);

        let check = check(&manifest, &[outage]).unwrap();
        let keys =
            Findings::of(&check).unwrap().all.into_iter().filter_map(|mut it| it.keys.pop_first());
        assert_eq!(Vec::from_iter(keys), ["\"b\"", "\"c\""]);
        assert!(!check.is_implied());
    }

    #[test]
    fn a_replica_that_stays_unavailable_after_a_fault_is_a_finding() {
        let judged = |seconds: Option<u64>, first_fault, earlier: &[Check]| {
            let mut manifest = recovered(first_fault);
            manifest.replicas = Some(
                json!({ "problem": "no leader", "unavailable_at": seconds.map(|it| it * SECOND) }),
            );

            let check = check(&manifest, earlier).unwrap();
            (check.verdict, check.is_implied())
        };
        let stuck =
            [Finding::new(LIVENESS, LIVENESS.into(), "", Json::Null).into_check(Examined::Whole)];

        assert_eq!(judged(Some(90), Some(0), &[]), (CheckVerdict::Violation, false));
        assert_eq!(judged(Some(90), Some(0), &stuck), (CheckVerdict::Violation, true));
        for (seconds, first_fault) in [(Some(89), Some(0)), (None, Some(0)), (Some(90), None)] {
            assert_eq!(judged(seconds, first_fault, &[]), (CheckVerdict::Unknown, false));
        }
    }

    #[test]
    fn paths_refine_a_signature_and_the_part_alone_matches_them_all() {
        let state =
            |it| json!({ "about": "same ".repeat(30), "groups": [{ "read": it, "lag": it }] });
        let check =
            judge(json!({ "differing": [{ "values": { "n1": state(1), "n2": state(2) } }] }), true);
        assert!(
            check.reason.ends_with("at /groups/0/read, n1 has 1 and n2 has 2"),
            "{}",
            check.reason
        );

        let verdict = results::RunVerdict::new("run", vec![check], Vec::new());
        let matches = |cause| {
            crate::judge::signature::Signature::new(REPLICAS, cause).find(&verdict).is_some()
        };
        assert_eq!(
            ["other", "other (/groups/#/lag, /groups/#/read)", "other (/groups/#/lag)"]
                .map(matches),
            [true, true, false]
        );
    }

    #[test]
    fn short_values_are_quoted_and_long_lists_show_missing_elements() {
        assert_eq!(describe(json!({ "n1": [1, 2], "n2": null })), "n1 has [1,2], n2 has null");
        let (all, some): (Vec<u32>, Vec<u32>) = ((100..200).collect(), (102..200).collect());
        assert_eq!(
            describe(json!({ "n1": all, "n2": some, "n3": all })),
            "n2 lacks 2 of 100 elements, such as 100"
        );
        assert_eq!(
            describe(json!({ "n1": all, "n2": all, "n3": "none" })),
            "n3 has \"none\" instead of 100 elements"
        );
        // Long strings are truncated, and so are long lists that differ only in order.
        let reversed: Vec<u32> = all.iter().rev().copied().collect();
        let text = describe(json!({ "n1": all, "n2": reversed }));
        assert!(
            text.starts_with("n1 has [100,101") && text.contains("…, n2 has [199,198"),
            "{text}"
        );
        let text = describe(json!({ "n1": "ä".repeat(200), "n2": 1 }));
        assert!(text.ends_with("ä…, n2 has 1"), "{text}");
    }
}
