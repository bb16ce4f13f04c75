//! `replicas`: all nodes converge to the same values.

use std::collections::BTreeSet;

use results::{Check, CheckVerdict};
use serde_json::{Map, Value as Json};

use super::run_checks::is_settled;
use crate::manifest::Manifest;

/// Longer values are truncated in the reason. The evidence has them in full.
const CHARS_MAX: usize = 80;

/// `None` if the replicas were not compared.
pub fn check(manifest: &Manifest) -> Option<Check> {
    let comparison = manifest.replicas.clone()?;
    let differing = comparison["differing"].as_array().map_or(&[][..], Vec::as_slice);
    let check = |verdict, reason: String| Some(Check::new("replicas", verdict, reason));
    let Some(first) = differing.first() else {
        return match comparison["problem"].as_str() {
            Some(problem) => check(CheckVerdict::Unknown, problem.to_owned()),
            None => check(
                CheckVerdict::Valid,
                format!("{} keys are the same on all nodes", comparison["compared"]),
            ),
        };
    };
    let others = match differing.len() - 1 {
        0 => String::new(),
        others => format!(" (and {others} other keys)"),
    };
    let held = first["values"].as_object().map(difference).unwrap_or_default();
    let reason = format!("{} diverges permanently{others}: {held}", first["key"]);
    let verdict =
        if is_settled(manifest) { CheckVerdict::Violation } else { CheckVerdict::Unknown };
    Some(Check::new("replicas", verdict, reason).with_evidence(comparison))
}

/// Describes a divergence: each node's value, or for long lists the elements that nodes lack.
fn difference(values: &Map<String, Json>) -> String {
    let is_long = values.values().any(|value| value.to_string().chars().count() > CHARS_MAX);
    let lacks = if is_long { lacks(values) } else { Vec::new() };
    if !lacks.is_empty() {
        return lacks.join(", ");
    }
    let shown = |value: &Json| {
        let text = value.to_string();
        match text.char_indices().nth(CHARS_MAX) {
            Some((end, _)) => format!("{}…", &text[..end]),
            None => text,
        }
    };
    let has = values.iter().map(|(node, value)| format!("{node} has {}", shown(value)));
    has.collect::<Vec<String>>().join(", ")
}

/// A clause for each node that lacks elements that others have. Empty unless all values are lists.
fn lacks(values: &Map<String, Json>) -> Vec<String> {
    let elements = |value: &Json| {
        let elements = value.as_array()?.iter().map(Json::to_string);
        Some(elements.collect::<BTreeSet<String>>())
    };
    let held: Option<Vec<BTreeSet<String>>> = values.values().map(elements).collect();
    let Some(held) = held else { return Vec::new() };
    let all: BTreeSet<&String> = held.iter().flatten().collect();
    let lacks = |(node, held): (&String, &BTreeSet<String>)| {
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
    fn short_values_are_quoted_and_long_lists_show_missing_elements() {
        assert_eq!(describe(json!({ "n1": [1, 2], "n2": null })), "n1 has [1,2], n2 has null");
        let (all, some): (Vec<u32>, Vec<u32>) = ((100..200).collect(), (102..200).collect());
        assert_eq!(
            describe(json!({ "n1": all, "n2": some, "n3": all })),
            "n2 lacks 2 of 100 elements, such as 100"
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
