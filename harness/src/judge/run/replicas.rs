//! `replicas`: all nodes converge to the same values.

use std::collections::{BTreeMap, BTreeSet};

use results::evidence::Evidence;
use results::manifest::Recovery;
use results::{Check, CheckVerdict};
use serde_json::{Map, Value as Json};

use super::liveness::{LIVENESS, WERE_ALL_RUNNING, is_settled, why_undecided};
use crate::difference::{self, Difference, pointer};
use crate::manifest::Manifest;
use crate::words::{plural, truncate};

/// The check's name.
pub const REPLICAS: &str = "replicas";
/// The anomaly of a replica that stays unavailable.
pub const UNANSWERED: &str = "unanswered";
/// Longer values are truncated in the reason. The evidence has them in full.
const CHARS_MAX: usize = 80;
/// A reason lists this many paths.
const PATHS_MAX: usize = 4;
const SIGNATURE_CHARS: usize = 400;

/// `None` if the replicas were not compared. The `earlier` checks may explain why one is unavailable.
pub fn check(manifest: &Manifest, earlier: &[Check]) -> Option<Check> {
    let mut comparison = manifest.replicas.clone()?;
    let is_down = manifest.exits.iter().any(|it| Some(it.time) >= manifest.times.healed_at);
    let is_explained = is_down || earlier.iter().any(|it| is_outage(it, &comparison["unserved"]));
    let is_late = is_settled(manifest) && is_overdue(manifest, &comparison);
    if is_late && !is_explained {
        comparison[UNANSWERED] = true.into();
    }

    let mut check = judge(comparison.clone(), is_settled(manifest));
    // An implied violation needs the one that implies it, which an excused exit is not.
    let has_cause = !is_explained || earlier.iter().any(|it| it.verdict == CheckVerdict::Violation);
    if is_late && has_cause && check.verdict != CheckVerdict::Violation {
        check = unanswered(&comparison);
        check.add_evidence(|it| it.implied = is_explained);
    }
    Some(check)
}

/// Whether a replica was still unavailable after a wait that would decide `liveness`. Without a
/// fault, a misconfigured client is the likelier cause.
fn is_overdue(manifest: &Manifest, comparison: &Json) -> bool {
    let (Some(at), Some(healed), Some(recovery)) =
        (comparison["unavailable_at"].as_u64(), manifest.times.healed_at, &manifest.recovery)
    else {
        return false;
    };

    let wait = update!(Recovery { waited_ns: at.saturating_sub(healed), ..recovery.clone() });
    manifest.times.first_fault.is_some()
        && manifest.outside_model.is_empty()
        && wait.waited_ns >= recovery.limit_ns
        && why_undecided(manifest, &wait).is_none()
}

/// Whether a check already reports that the cluster is down, or an object that this key names.
fn is_outage(check: &Check, key: &Json) -> bool {
    let (first, key) = (Evidence::of(check), key.to_string());
    let is_of_key = |it: &Evidence| {
        it.anomaly.as_ref().is_some_and(|it| it.starts_with("unavailable-"))
            && it.calls.iter().flat_map(|it| &it.key).any(|it| key.contains(it))
    };
    check.verdict == CheckVerdict::Violation
        && (check.name == LIVENESS || first.others.iter().flatten().chain([&first]).any(is_of_key))
}

fn unanswered(comparison: &Json) -> Check {
    let (key, problem) =
        (&comparison["unserved"], comparison["problem"].as_str().unwrap_or_default());
    let reason = format!("{key} is still unavailable after the recovery limit: {problem}");
    let evidence = serde_json::json!({ UNANSWERED: true, "unserved": key, WERE_ALL_RUNNING: true });
    let mut check = Check::new(REPLICAS, CheckVerdict::Violation, reason).with_evidence(evidence);
    check.add_evidence(|it| it.omitted = Evidence::from(comparison.clone()).omitted);
    check.with_headline("Unavailable replica: a node could not read its copy after the last heal.")
}

fn judge(mut comparison: Json, is_settled: bool) -> Check {
    // A slow host can explain a difference at the end of the run, but not a difference between
    // replicas at the same version.
    let has_version = |it: &Json| !it["version"].is_null();
    if let Some(differing) = comparison.get_mut("differing").and_then(Json::as_array_mut)
        && !is_settled
        && differing.iter().any(has_version)
    {
        differing.retain(has_version);
    }

    let differing = differing(&comparison);
    let check = |verdict, reason: String| Check::new(REPLICAS, verdict, reason);
    let Some(first) = differing.first() else {
        let earlier = comparison["versioned"].as_u64().map_or(String::new(), |count| {
            format!("; {} at equal versions during the workload", plural(count, "comparison"))
        });
        return match comparison["problem"].as_str() {
            Some(problem) => check(CheckVerdict::Unknown, problem.to_owned()),
            None if comparison["compared"] == 0 && comparison["versioned"].as_u64() <= Some(0) => {
                check(CheckVerdict::Skipped, "no key had replicas to compare".to_owned())
            }
            None => check(
                CheckVerdict::Valid,
                format!("{} keys are the same on all nodes{earlier}", comparison["compared"]),
            ),
        };
    };

    let keys: BTreeSet<String> = differing.iter().map(|it| it["key"].to_string()).collect();
    let others = match keys.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} other keys)"),
    };
    let held = first["values"].as_object().map(difference).unwrap_or_default();

    if has_version(first) {
        let seen_ns = first["time"].as_u64();
        let reason =
            format!("{} diverges at version {}{others}: {held}", first["key"], first["version"]);
        let mut check = check(CheckVerdict::Violation, reason).with_evidence(comparison);
        check.add_evidence(|it| it.seen_ns = seen_ns);
        return check.with_headline(
            "Replica divergence: nodes held different values for the same version of a key.",
        );
    }

    let reason = format!("{} diverges permanently{others}: {held}", first["key"]);
    let verdict = if is_settled { CheckVerdict::Violation } else { CheckVerdict::Unknown };
    check(verdict, reason).with_evidence(comparison)
}

fn differing(comparison: &Json) -> &[Json] {
    comparison["differing"].as_array().map_or(&[], Vec::as_slice)
}

/// A check for each differing key. The cause in its signature is the part of the state that the key
/// names, and the paths that differ within it.
pub fn parts(check: &Check) -> Vec<(String, Check)> {
    let keys = differing(&check.evidence).iter().map(|it| {
        // An empty cause would match the findings of every part.
        let part = it["key"]["part"].as_str().or(it["key"]["store"].as_str()).unwrap_or("other");
        let paths = it["values"].as_object().map(fields).unwrap_or_default();
        let cause = match Vec::from_iter(paths.into_keys()).join(", ") {
            paths if paths.is_empty() => part.to_owned(),
            paths => format!(
                "{part} ({})",
                truncate(
                    &paths.replace(results::is_control, " ").replace('*', "#"),
                    SIGNATURE_CHARS
                )
            ),
        };
        (
            cause,
            judge(
                serde_json::json!({ "differing": [it], "omitted": check.evidence["omitted"] }),
                true,
            ),
        )
    });

    let is_unanswered = check.evidence[UNANSWERED] == true;
    keys.chain(is_unanswered.then(|| (UNANSWERED.to_owned(), unanswered(&check.evidence))))
        .collect()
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
    use serde_json::json;

    use super::*;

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
            assert_eq!(Vec::from_iter(parts(&check).into_iter().map(|it| it.0)), named);
        }
    }

    #[test]
    fn a_replica_that_stays_unavailable_after_a_fault_is_a_finding() {
        const SECOND: u64 = 1_000_000_000;
        let judged = |seconds: Option<u64>, first_fault, earlier: &[Check]| {
            let mut manifest = crate::testing::manifest();
            manifest.outcome = results::manifest::RunOutcome::Completed;
            manifest.scenario.mode = results::scenario::Mode::Lockstep;
            (manifest.times.first_fault, manifest.times.healed_at) = (first_fault, Some(0));
            let recovery = json!({ "waited_ns": 1, "limit_ns": 90 * SECOND, "unmet": [], "probes": 0, "late_probes": 0 });
            manifest.recovery = serde_json::from_value(recovery).unwrap();
            manifest.replicas = Some(
                json!({ "problem": "no leader", "unavailable_at": seconds.map(|it| it * SECOND) }),
            );

            let check = check(&manifest, earlier).unwrap();
            (check.verdict, check.is_implied())
        };
        let stuck = [Check::new(LIVENESS, CheckVerdict::Violation, "")];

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
