//! Operation types that never succeeded in a run, and are therefore untested.
//!
//! Registers are exempt, so that a system without compare-and-set can be tested by its reads and
//! writes.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

use results::{Check, CheckVerdict, RunDir};
use serde::Deserialize;
use serde_json::Value as Json;

use super::parts;
use crate::coordinator::REJECTIONS;
use crate::judge::signature::text;
use crate::manifest::Manifest;

/// A type with fewer completions is not reported.
const COMPLETED_MIN: u64 = 20;

/// Errors that are valid results, because they observe the state.
const OBSERVATIONS: [&str; 2] = ["precondition-failed", "key-does-not-exist"];

/// The maximum number of distinct errors that a liveness violation quotes.
const QUOTED_MAX: usize = 3;

/// The model of the workloads `register` and `read-write`.
const REGISTER: &str = "cas-register";

#[derive(Deserialize)]
struct Line {
    process: Json,
    r#type: String,
    f: String,
    #[serde(default)]
    error: Option<String>,
    #[serde(default)]
    time: u64,
}

/// The outcomes of one operation type.
#[derive(Default)]
pub struct TypeCounts {
    name: String,
    completed: u64,
    succeeded: u64,
    /// The first error.
    error: String,
}

/// The reason for a type that never succeeded.
impl fmt::Display for TypeCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let TypeCounts { name, completed, error, .. } = self;
        write!(f, "none of {completed} operations `{name}` succeeded: {error}")
    }
}

/// The operation types that never succeeded. [`OBSERVATIONS`] count as successes.
pub fn types(run: &RunDir, manifest: &Manifest) -> Vec<TypeCounts> {
    let clients = i64::from(manifest.scenario.clients.max(1));
    let parts = parts::of(manifest);
    let is_judged = |at: usize| parts[at].model != REGISTER;
    let Some(history) = File::open(run.history()).ok().filter(|_| (0..parts.len()).any(is_judged))
    else {
        return Vec::new();
    };
    let mut types: BTreeMap<(usize, String), TypeCounts> = BTreeMap::new();
    for line in BufReader::new(history).lines().map_while(Result::ok) {
        let Ok(Line { process, r#type, f, error, .. }) = serde_json::from_str(&line) else {
            continue;
        };
        let Some(process) = process.as_i64() else { continue };
        if r#type == "invoke" {
            continue;
        }
        let writes = ["[\"w\"", "[\"append\"", "[\"add\""].iter().any(|step| line.contains(step));
        let part = parts::owner(process, clients, parts.len());
        if !is_judged(part) {
            continue;
        }
        let name = if f == "txn" && writes { "txn that writes".to_owned() } else { f };
        let kind = types.entry((part, name)).or_default();
        kind.completed += 1;
        let error = error.unwrap_or_default();
        let is_observed = OBSERVATIONS.contains(&error.as_str());
        kind.succeeded += u64::from(r#type == "ok" || is_observed);
        if kind.error.is_empty() {
            kind.error = error;
        }
    }
    let is_unserved = |kind: &TypeCounts| kind.succeeded == 0 && kind.completed >= COMPLETED_MIN;
    let unserved = types.into_iter().filter(|(_, kind)| is_unserved(kind));
    unserved.map(|((_, name), kind)| TypeCounts { name, ..kind }).collect()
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

/// Adds to a liveness violation the errors that clients got most often after the last heal. They
/// help to tell different causes of a stall apart.
pub fn quote_errors(run: &RunDir, manifest: &Manifest, mut liveness: Check) -> Check {
    let healed_at =
        manifest.times.healed_at.filter(|_| liveness.verdict == CheckVerdict::Violation);
    let Some(healed_at) = healed_at else { return liveness };
    let Ok(history) = File::open(run.history()) else { return liveness };
    let mut counts: BTreeMap<String, u64> = BTreeMap::new();
    for line in BufReader::new(history).lines().map_while(Result::ok) {
        if let Ok(Line { error: Some(error), time, .. }) = serde_json::from_str(&line)
            && time > healed_at
            && !OBSERVATIONS.contains(&error.as_str())
        {
            *counts.entry(text::of(&error)).or_default() += 1;
        }
    }
    let mut counts = Vec::from_iter(counts);
    counts.sort_by_key(|(_, count)| u64::MAX - count);
    let quoted = counts.iter().take(QUOTED_MAX).map(|(error, count)| format!("{error} ({count})"));
    if !counts.is_empty() {
        liveness.reason += &format!("; clients' errors: {}", quoted.collect::<Vec<_>>().join(", "));
    }
    liveness
}

/// Makes a liveness violation `unknown` if the system does not implement the workload.
pub fn excuse_liveness(types: &[TypeCounts], liveness: Check) -> Check {
    match types.iter().find(|kind| REJECTIONS.iter().any(|error| kind.error.ends_with(error))) {
        Some(kind) if liveness.verdict == CheckVerdict::Violation => {
            let reason = format!("the system does not support the workload: {kind}");
            Check::new(&liveness.name, CheckVerdict::Unknown, reason)
        }
        _ => liveness,
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;
    use crate::testing::manifest;

    #[test]
    fn types_that_always_failed_are_reported() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut history = String::new();
        let mut add = |count: u64, kind: &str, f: &str, value: &str, error: &str| {
            for _ in 0..count {
                writeln!(
                    history,
                    r#"{{"process":1,"type":"{kind}","f":"{f}","value":{value},"error":"{error}"}}"#
                )
                .unwrap();
            }
        };
        add(COMPLETED_MIN, "fail", "enqueue", "1", "not-supported");
        add(COMPLETED_MIN, "fail", "cas", "[1,2]", "precondition-failed");
        add(COMPLETED_MIN - 1, "info", "rare", "1", "timeout");
        add(COMPLETED_MIN, "ok", "txn", r#"[["r","x",null]]"#, "");
        add(COMPLETED_MIN, "fail", "txn", r#"[["w","x",1]]"#, "abort");
        history.push_str("{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"kill-one\",\"value\":null}\n{\"torn");
        std::fs::write(run.history(), history).unwrap();
        let mut manifest = manifest();
        assert!(types(&run, &manifest).is_empty(), "a register may lack an operation");
        manifest.model.name = "queue".to_owned();
        let unserved = types(&run, &manifest);
        assert_eq!(unserved.len(), 2);
        assert_eq!(
            unserved[0].to_string(),
            "none of 20 operations `enqueue` succeeded: not-supported"
        );
        assert!(unserved[1].to_string().contains("`txn that writes` succeeded: abort"));
        let stuck = || Check::new("liveness", CheckVerdict::Violation, "");
        assert_eq!(excuse_liveness(&unserved, stuck()).verdict, CheckVerdict::Unknown);
        assert_eq!(excuse_liveness(&unserved[1..], stuck()).verdict, CheckVerdict::Violation);
    }

    #[test]
    fn a_stall_quotes_the_errors_after_the_last_heal() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let mut manifest = crate::testing::manifest();
        manifest.times.healed_at = Some(5);
        let line = |(time, error)| {
            format!(r#"{{"time":{time},"process":0,"type":"fail","f":"cas","error":"{error}"}}"#)
        };
        let errors =
            [(1, "down"), (6, "busy"), (7, "term 3"), (8, "term 4"), (9, "precondition-failed")];
        std::fs::write(run.history(), errors.map(line).join("\n")).unwrap();
        let reason =
            |verdict| quote_errors(&run, &manifest, Check::new("liveness", verdict, "")).reason;
        assert_eq!(reason(CheckVerdict::Violation), "; clients' errors: term # (2), busy (1)");
        assert_eq!(reason(CheckVerdict::Valid), "");
    }
}
