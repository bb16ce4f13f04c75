//! Kinds of operations that never succeeded in a run: a system that refuses all of them shows nothing of them.
//!
//! Registers are left out: systems without compare-and-set are tested with their reads and writes.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{BufRead as _, BufReader};

use results::manifest::{Manifest, UNTESTED};
use results::{Check, CheckVerdict, RunDir};
use serde::Deserialize;
use serde_json::Value as Json;

use super::parts;
use crate::coordinator::REJECTIONS;
use crate::judge::signature::text;

/// A kind counts only if it was asked for so often.
const ASKED_MIN: u64 = 20;

/// Errors that are answers about the state.
const OBSERVATIONS: [&str; 2] = ["precondition-failed", "key-does-not-exist"];

/// Distinct errors that a violation of liveness quotes.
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

#[derive(Default)]
struct Kind {
    asked: u64,
    answered: u64,
    /// How the first one failed.
    error: String,
}

/// A sentence for each kind of operation of which none succeeded. That a comparison did not hold, or that a key was
/// absent, counts as success here: the system looked.
pub fn kinds(run: &RunDir, manifest: &Manifest) -> Vec<String> {
    let clients = i64::from(manifest.scenario.clients.max(1));
    let parts = parts::of(manifest);
    let is_judged = |at: usize| parts[at].model != REGISTER;
    let Some(history) = File::open(run.history()).ok().filter(|_| (0..parts.len()).any(is_judged))
    else {
        return Vec::new();
    };
    let mut kinds: BTreeMap<(usize, String), Kind> = BTreeMap::new();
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
        let kind = kinds.entry((part, name)).or_default();
        kind.asked += 1;
        let error = error.unwrap_or_default();
        let is_observed = OBSERVATIONS.contains(&error.as_str());
        kind.answered += u64::from(r#type == "ok" || is_observed);
        if kind.error.is_empty() {
            kind.error = error;
        }
    }
    let is_unserved = |kind: &Kind| kind.answered == 0 && kind.asked >= ASKED_MIN;
    let unserved = kinds.into_iter().filter(|(_, kind)| is_unserved(kind));
    unserved
        .map(|((_, name), Kind { asked, error, .. })| {
            format!("none of {asked} operations `{name}` succeeded: {error}")
        })
        .collect()
}

/// A skipped check for each optional operation type that the system lacks.
pub fn untested(manifest: &Manifest) -> Vec<Check> {
    let types = manifest.get(UNTESTED).unwrap_or_default();
    let skipped = |f: &str| {
        let reason = format!("the system does not support `{f}`: it was not tested");
        Check::new(f, CheckVerdict::Skipped, reason)
    };
    types.iter().map(String::as_str).map(skipped).collect()
}

/// Adds to a violation of liveness the errors that clients got most often after the last heal. They
/// tell one stall from another.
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

/// A system cannot make progress on a workload that it does not implement. `kinds` is the result
/// of [`kinds`].
pub fn excuse_liveness(kinds: &[String], liveness: Check) -> Check {
    match kinds.iter().find(|kind| REJECTIONS.iter().any(|error| kind.ends_with(error))) {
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
    fn kinds_that_were_always_refused_are_named() {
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
        add(ASKED_MIN, "fail", "enqueue", "1", "not-supported");
        add(ASKED_MIN, "fail", "cas", "[1,2]", "precondition-failed");
        add(ASKED_MIN - 1, "info", "rare", "1", "timeout");
        add(ASKED_MIN, "ok", "txn", r#"[["r","x",null]]"#, "");
        add(ASKED_MIN, "fail", "txn", r#"[["w","x",1]]"#, "abort");
        history.push_str("{\"process\":\"nemesis\",\"type\":\"info\",\"f\":\"kill-one\",\"value\":null}\n{\"torn");
        std::fs::write(run.history(), history).unwrap();
        let mut manifest = manifest();
        assert!(kinds(&run, &manifest).is_empty(), "a register may lack an operation");
        manifest.model.name = "queue".to_owned();
        let sentences = kinds(&run, &manifest);
        assert_eq!(sentences.len(), 2, "{sentences:?}");
        assert_eq!(sentences[0], "none of 20 operations `enqueue` succeeded: not-supported");
        assert!(sentences[1].contains("`txn that writes` succeeded: abort"));
        let stuck = || Check::new("liveness", CheckVerdict::Violation, "");
        assert_eq!(excuse_liveness(&sentences, stuck()).verdict, CheckVerdict::Unknown);
        assert_eq!(excuse_liveness(&sentences[1..], stuck()).verdict, CheckVerdict::Violation);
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
