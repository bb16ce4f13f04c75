//! `replicas`: all nodes converge to the same values.
//!
//! Clients may never notice a diverged replica, so the coordinator reads each node's own copy of
//! the keys. This file judges the recorded comparison. A slow host can explain a difference at the
//! end of the run, but not one between copies of the same version.

use std::collections::{BTreeMap, BTreeSet};

use cluster::difference::{self, Difference, pointer};
use cluster::words::{plural, truncate};
use protocol::NodeId;
use results::evidence::{Omitted, Repeats};
use results::{Check, CheckVerdict};
use serde::Deserialize;
use serde_json::{Map, Value as Json, json};

use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::{OTHER, Signature};

/// The check's name.
pub const REPLICAS: &str = "replicas";
/// Longer values are truncated in the reason. The evidence has them in full.
const CHARS_MAX: usize = 80;
/// A reason lists this many paths.
const PATHS_MAX: usize = 4;
const SIGNATURE_CHARS: usize = 400;

/// Whether the copies that could be read agree. Without a quorum, they need not converge.
pub fn check(comparison: &Json, is_settled: bool, has_quorum: bool) -> Checked {
    let mut comparison = comparison.clone();
    if !has_quorum && let Some(all) = comparison["differing"].as_array_mut() {
        all.retain(has_version);
        if all.is_empty() {
            let reason = "the copies need not converge, because crashes had left no quorum";
            return Check::new(REPLICAS, CheckVerdict::Skipped, reason).into();
        }
    }

    let check = |verdict, reason: String| Check::new(REPLICAS, verdict, reason);
    let mut examined = Examined::Whole;

    // A slow host can explain a difference at the end of the run, but not a difference between
    // replicas at the same version.
    if !is_settled && !differing(&comparison).iter().all(has_version) {
        let proven =
            Vec::from_iter(differing(&comparison).iter().filter(|it| has_version(it)).cloned());
        if proven.is_empty() {
            let reason = divergences(&comparison).remove(0).check.reason;
            return check(CheckVerdict::Unknown, reason).with_evidence(comparison).into();
        }

        comparison["differing"] = proven.into();
        let rest =
            "the differences at the end of the run, which a slow host may explain".to_owned();
        examined = examined.and(Examined::UpTo { unexamined: 0, rest });
    }

    let all = divergences(&comparison);
    if let Some(violated) = (Findings { all, examined }).violated() {
        return violated;
    }

    let earlier = comparison["versioned"].as_u64().map_or(String::new(), |count| {
        format!("; {} at equal versions during the workload", plural(count, "comparison"))
    });
    let undiverged = match comparison["problem"].as_str() {
        Some(problem) => check(CheckVerdict::Unknown, problem.to_owned()),
        None if comparison["compared"] == 0 && comparison["versioned"].as_u64() <= Some(0) => {
            check(CheckVerdict::Skipped, "no key had replicas to compare".to_owned())
        }
        None => check(
            CheckVerdict::Valid,
            format!("{} keys are the same on all nodes{earlier}", comparison["compared"]),
        ),
    };
    undiverged.into()
}

pub(super) fn omitted(comparison: &Json) -> Option<Omitted> {
    Omitted::deserialize(&comparison["omitted"]).ok()
}

fn differing(comparison: &Json) -> &[Json] {
    comparison["differing"].as_array().map_or(&[], Vec::as_slice)
}

fn has_version(difference: &Json) -> bool {
    !difference["version"].is_null()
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
        ..Finding::of_record(REPLICAS, signature(key, &values), reason, evidence)
    };
    if !has_version(own) {
        return found;
    }

    found.evidence.seen_ns = own["time"].as_u64();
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
pub(super) fn names(key: &Json) -> BTreeSet<String> {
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
        check(&comparison, is_settled, true).store()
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

    #[test]
    fn a_lost_quorum_excuses_no_difference_at_the_same_version() {
        let verdict = |difference: Json, has_quorum| {
            check(&json!({ "differing": [difference] }), true, has_quorum).store().verdict
        };

        assert_eq!(verdict(json!({ "key": "k" }), false), CheckVerdict::Skipped);
        assert_eq!(verdict(json!({ "key": "k" }), true), CheckVerdict::Violation);
        assert_eq!(verdict(json!({ "key": "k", "version": 7 }), false), CheckVerdict::Violation);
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
        let matches =
            |cause| crate::signature::Signature::new(REPLICAS, cause).find(&verdict).is_some();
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
