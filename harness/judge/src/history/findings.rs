//! Converts the linearizability checker's verdicts to checks, the entries of `verdict.json`.

use std::collections::BTreeMap;

use checker::budget::Exhausted;
use checker::history::Operation;
use checker::verdict::{Stats, Undecided, Unknown, Verdict, Violation};
use results::evidence::Evidence;
use results::{Check, CheckVerdict};
use serde_json::{Map, Value as Json};

use crate::finding::Finding;
use crate::watch::Ended;

/// Name of the check.
const CHECK: &str = "linearizable";

/// Descriptions of operations' log entries, by the line of the invocation.
pub type Entries = BTreeMap<u64, String>;

/// How far a history was read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Extent {
    /// To its end.
    Whole,
    /// Up to the line at which the budget ran out.
    UpTo {
        /// The line of the last event.
        line: u64,
    },
}

/// The check of a history that is valid as far as it was read. `ended` is the reason why checking
/// stopped early, if it did.
pub fn of_valid(stats: &Stats, extent: Extent, ended: Option<Ended>) -> Check {
    match extent {
        Extent::Whole => Check::new(CHECK, CheckVerdict::Valid, decided(stats)),
        Extent::UpTo { line } => {
            let reason =
                format!("after line {line}: the prefix up to there is valid: {}", decided(stats));
            ended.unwrap_or(Ended::Time).explain(of_open_question(&reason))
        }
    }
}

/// The check when the budget ran out before any verdict.
pub fn of_no_verdict(ended: Option<Ended>, while_doing: &str) -> Check {
    ended.unwrap_or(Ended::Time).explain(of_open_question(&format!("while {while_doing}")))
}

/// The check for a history in which no operation has an integer process.
pub fn of_other_processes(invocations: u64) -> Check {
    let reason = format!(
        "nothing was judged: none of the operations ({invocations}) has an integer `process`, \
         which marks a client"
    );
    let to_do = "Give each client an integer `process`. Names are for the nemesis.";
    Check::new(CHECK, CheckVerdict::Unknown, reason).with_advice(to_do)
}

/// An `unknown` check with this reason.
pub fn of_open_question(reason: &str) -> Check {
    Check::new(CHECK, CheckVerdict::Unknown, reason)
}

/// The check when two checkers disagree, so that neither verdict can be trusted.
pub fn of_contradiction() -> Check {
    let reason = "the checker contradicts itself: see the harness failure";
    Check::new(CHECK, CheckVerdict::Unknown, reason)
}

/// The number of keys, and the methods that decided them, for a verdict's `stats`.
pub fn stats(verdict: &Verdict) -> Map<String, Json> {
    let stats = match verdict {
        Verdict::Valid(stats) => stats,
        Verdict::Violation(violation) => &violation.stats,
        Verdict::Unknown(unknown) => &unknown.decided,
    };
    let undecided = match verdict {
        Verdict::Unknown(unknown) => unknown.undecided_keys,
        _ => 0,
    };
    let methods: Map<String, Json> =
        stats.methods.iter().map(|(method, keys)| (method.to_string(), (*keys).into())).collect();
    Map::from_iter([
        ("keys".to_owned(), (stats.keys + undecided).into()),
        ("methods".to_owned(), methods.into()),
    ])
}

fn decided(stats: &Stats) -> String {
    let methods: Vec<String> =
        stats.methods.iter().map(|(method, keys)| format!("{keys} by {method}")).collect();
    let keys = if stats.keys == 1 { "key" } else { "keys" };
    let how = if methods.is_empty() { "none decided".to_owned() } else { methods.join(", ") };
    let operations = if stats.operations == 1 { "operation" } else { "operations" };
    format!("{} {operations} on {} {keys} ({how})", stats.operations, stats.keys)
}

/// The lines of an operation's events.
pub fn lines(operation: &Operation) -> Vec<u64> {
    let ends = operation.completed.map(|completed| completed.line);
    [operation.invoked.line].into_iter().chain(ends).collect()
}

/// The positions of an operation's events. Line numbers do not order events that share a line, or
/// that were sorted by time.
fn places(operation: &Operation) -> Vec<u64> {
    let end = operation.completed.map(|completed| completed.position);
    [operation.invoked.position].into_iter().chain(end).collect()
}

pub fn of_violation(violation: &Violation, anomaly: &str, entries: &Entries) -> Finding {
    let key = violation.key.as_ref().map_or_default(|key| format!("key {key}: "));
    let reason = format!("{key}{}", violation.why);
    let mut operations = Vec::from_iter(violation.operations.iter().chain(&violation.failed_write));
    operations.sort_by_key(|it| it.invoked);
    let operations = || operations.iter().copied();

    let mut evidence = Evidence::of_operations(operations());
    evidence.add_notes(operations().map(|it| entries.get(&it.invoked.line)));
    evidence.key = violation.key.as_ref().map(ToString::to_string);
    evidence.why = Some(violation.why.clone());
    evidence.implies = Some(violation.implies.clone());
    evidence.method = Some(violation.method.name().to_owned());
    evidence.order = Some(operations().map(places).collect());
    // The operation that completes at `cut`, the end of the counterexample, is the one that cannot
    // be linearized.
    let ends_there = |operation: &Operation| operation.completed == Some(violation.cut);
    evidence.marked = operations().position(ends_there);
    evidence.anomaly = Some(anomaly.to_owned());
    Finding { onset_line: Some(violation.cut.line), ..Finding::of_anomaly(CHECK, reason, evidence) }
}

pub fn of_unknown(unknown: &Unknown, extent: Extent, ended: Option<Ended>) -> Check {
    let place = match extent {
        Extent::Whole => String::new(),
        Extent::UpTo { line } => format!("after line {line} "),
    };
    let keys = if unknown.undecided_keys == 1 { "key" } else { "keys" };
    let name = |undecided: &Undecided| {
        undecided.key.as_ref().map_or("(no key)".to_owned(), ToString::to_string)
    };
    // The hardest key best explains why the budget ran out.
    let hardest = unknown.undecided.iter().max_by_key(|key| (key.unknown, key.operations));
    let hardest = hardest.map_or(String::new(), |key| {
        let (operations, unknown) = (key.operations, key.unknown);
        let name = key.key.as_ref().map_or(String::new(), |_| format!("{}: ", name(key)));
        format!(" ({name}{operations} operations, {unknown} of unknown outcome)")
    });
    let reason = format!(
        "{place}with {} {keys} undecided{hardest}; decided: {}",
        unknown.undecided_keys,
        decided(&unknown.decided)
    );
    let undecided: Vec<String> = unknown.undecided.iter().map(name).collect();
    let check = |cause: &str| {
        let mut check = of_open_question(&format!("{cause}{reason}"));
        check.add_evidence(|it| it.undecided_keys = Some(undecided));
        check
    };
    match unknown.exhausted {
        Exhausted::Stopped => ended.unwrap_or(Ended::Time).explain(check("")),
        Exhausted::Bytes => Ended::Memory.explain(check("")),
        Exhausted::Forgotten => {
            check("the streaming check had discarded operations that it needs ")
        }
        Exhausted::Methods => check("no enabled method applies "),
    }
}
