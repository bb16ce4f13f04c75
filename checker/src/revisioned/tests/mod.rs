mod defects;
mod oracle;
#[path = "../../../tests/suite/support/random.rs"]
mod random;

use std::sync::atomic::{AtomicU32, Ordering};

use serde_json::{Value as Json, json};

use super::{Judgement, Violation, WINDOW, examination};
use crate::budget::Budget;
use crate::history::{Event, EventKind, HistoryBuilder};
use crate::value::Value;
use random::Random;

#[derive(Clone)]
struct Op {
    f: &'static str,
    input: Json,
    output: Option<Json>,
    /// The times of invocation and completion.
    span: (usize, usize),
}

fn seed_count(default: u64) -> u64 {
    std::env::var("PROPTEST_CASES").map_or(default, |count| count.parse().unwrap())
}

fn judged(ops: &[Op]) -> Judgement {
    judged_with(ops, WINDOW)
}

/// Checks a history with a budget of about two million steps.
fn judged_with(ops: &[Op], window: usize) -> Judgement {
    judged_within(ops, window, 1_000)
}

fn judged_within(ops: &[Op], window: usize, polls_max: u32) -> Judgement {
    let mut events = Vec::new();
    for (process, op) in (0..).zip(ops) {
        events.push((op.span.0, EventKind::Invoke, process, op.f, &op.input));
        events.extend(op.output.iter().map(|it| (op.span.1, EventKind::Ok, process, op.f, it)));
    }
    events.sort_by_key(|event| (event.0, event.1));
    let mut builder = HistoryBuilder::new();
    for (line, (_, kind, process, f, value)) in (1..).zip(events) {
        let (f, value) = (f.into(), Value::Other(value.to_string().into()));
        builder.push(Event { line, process, kind, f, key: None, value, failure: None }).unwrap();
    }
    let polls = AtomicU32::new(0);
    let should_stop = || polls.fetch_add(1, Ordering::Relaxed) > polls_max;
    examination::judge(
        builder.finish().operations(),
        window,
        &Budget { should_stop: &should_stop, bytes_max: u64::MAX },
    )
}

fn verdict(judgement: &Judgement) -> &'static str {
    match &judgement.violation {
        Some(violation) => violation.guarantee.name(),
        None if judgement.doubt.is_some() || judgement.exhausted.is_some() => "unknown",
        None => "valid",
    }
}

fn violations(judgement: &Judgement) -> impl Iterator<Item = &Violation> {
    judgement.violation.iter().chain(&judgement.others)
}

fn signature(violation: &Violation) -> String {
    let name = violation.guarantee.name();
    violation.refinement().map_or(name.to_owned(), |it| format!("{name} ({it})"))
}

/// The result in the form of `cases.txt`.
fn summary(judgement: &Judgement) -> String {
    let mut parts = Vec::from_iter(
        violations(judgement).map(|it| format!("{} at {}", signature(it), it.revision)),
    );
    parts.extend(judgement.divergence.map(|it| format!("diverges at {it}")));
    parts.extend(judgement.is_partial.then(|| "partial".to_owned()));
    if parts.is_empty() { verdict(judgement).to_owned() } else { parts.join(", ") }
}

fn shown(ops: &[Op]) -> String {
    let line =
        |op: &Op| format!("{:?} {} {} {}", op.span, op.f, op.input, Json::from(op.output.clone()));
    ops.iter().map(line).collect::<Vec<_>>().join("\n")
}

/// Parses lines in the form of `cases.txt`.
fn sequential(lines: impl IntoIterator<Item = &'static str>) -> Vec<Op> {
    let op = |(at, line): (usize, &'static str)| {
        let words: Vec<&str> = line.split(' ').collect();
        let (input, output) = (words[1].parse().unwrap(), serde_json::from_str(words[2]).unwrap());
        let overlapped = words.get(3).map_or(0, |count| count.parse().unwrap());
        Op { f: words[0], input, output, span: (at, at + overlapped) }
    };
    lines.into_iter().enumerate().map(op).collect()
}

#[test]
fn each_case_has_exactly_its_findings() {
    let mut wrong = Vec::new();
    for case in include_str!("cases.txt").split("\n\n").skip(1) {
        let (title, ops) = (case.lines().next().unwrap(), sequential(case.lines().skip(1)));
        let found = [WINDOW, 0].map(|window| summary(&judged_with(&ops, window)));
        if found != [title.split_once(':').unwrap().0; 2] {
            wrong.push(format!("{title} => {found:?}"));
        }
    }
    assert!(wrong.is_empty(), "\n{}", wrong.join("\n"));
}

fn judged_case(title: &str) -> Judgement {
    let case = include_str!("cases.txt").split("\n\n").find(|it| it.contains(title)).unwrap();
    judged(&sequential(case.lines().skip(1)))
}

fn finding(title: &str) -> Violation {
    judged_case(title).violation.unwrap()
}

#[test]
fn the_operations_that_a_violation_withdraws_are_counted() {
    for (title, count) in [
        ("a later rollback", 1),
        ("only a repetition", 0),
        ("a faulty watch is checked", 1),
        ("a lost key is read twice", 1),
    ] {
        assert_eq!(judged_case(title).unexamined, count, "{title}");
    }
}

#[test]
fn the_watch_that_skipped_an_indeterminate_delete_is_cited() {
    let [a, b] = [r#"delete {"key":"a"} null"#, r#"delete {"key":"b"} null"#];
    let correct = r#"watch {"key":"","prefix":true,"revision":4} {"responses":[{"events":[{"type":"delete","key":"a","mod_revision":4}]}]}"#;
    let faulty = r#"watch {"key":"","prefix":true,"revision":4} {"responses":[{"progress":4}]}"#;
    let puts = [
        r#"put {"key":"a","value":1} {"revision":2}"#,
        r#"put {"key":"b","value":2} {"revision":3}"#,
    ];
    for deletes in [[a, b], [b, a]] {
        for (watches, cited) in [([correct, faulty], 5), ([faulty, correct], 4)] {
            let ops = sequential([puts, deletes, watches].concat());
            let violation = judged(&ops).violation.unwrap();
            let found = (violation.observers, violation.key);
            assert_eq!(found, (vec![cited], Some("a".to_owned())), "{}", shown(&ops));
        }
    }
}

#[test]
fn a_read_decides_which_indeterminate_write_a_watch_skipped() {
    let [put, delete] = [r#"put {"key":"b","value":2} null"#, r#"delete {"key":"a"} null"#];
    let first = [r#"put {"key":"a","value":1} {"revision":2}"#];
    let observers = [
        r#"range {"key":"","prefix":true} {"count":0,"kvs":[],"revision":3}"#,
        r#"watch {"key":"a","revision":3} {"responses":[{"progress":3}]}"#,
    ];
    for writes in [[put, delete], [delete, put]] {
        let violation = judged(&sequential([&first[..], &writes, &observers].concat())).violation;
        let super::Violation { guarantee, why, .. } = violation.unwrap();
        assert_eq!(guarantee, super::Guarantee::WatchReliable, "{why}");
    }
}

#[test]
fn small_histories_agree_with_brute_force() {
    let seeds = seed_count(1_000);
    let mut illegal = 0;
    for seed in 0..seeds {
        let random = &mut Random::new(seed);
        let watched = ["", "k0", "none", "none"][random.below(4)];
        let mut ops = oracle::generate(random, 7, 2, 35, watched);
        assert_eq!(verdict(&judged(&ops)), "valid", "seed {seed}\n{}", shown(&ops));
        let at = 1 + random.below(ops.len() - 1);
        match &mut ops[at] {
            Op { output: Some(output), .. } if random.chance(80) => oracle::corrupt(output, random),
            op => op.span = (op.span.0 + 40, op.span.1.saturating_add(40)),
        }
        let (judgement, is_legal) = (judged(&ops), oracle::is_legal(&ops));
        assert!(!judgement.is_partial, "seed {seed}\n{}\n{judgement:?}", shown(&ops));
        illegal += u64::from(!is_legal);
        // For calls that create no revision, the checker tests only necessary conditions, so it may
        // accept an illegal history.
        let is_inexact = |op: &Op| {
            // The check is also inexact for an indeterminate transaction that reads a past
            // revision.
            let reads_past = op.input.pointer("/success/1/revision").is_some();
            op.output.as_ref().map_or(reads_past, |output| {
                matches!(op.f, "compact" | "lease-revoke") || output.get("error").is_some()
            })
        };
        if is_legal || !ops.iter().any(is_inexact) {
            // A corrupted response may be undecodable. The verdict is then unknown, which counts as
            // not valid.
            let is_valid = verdict(&judgement) == "valid";
            assert_eq!(is_valid, is_legal, "seed {seed}\n{}\n{judgement:?}", shown(&ops));
            let narrow = judged_with(&ops, seed as usize % 2);
            assert_eq!(verdict(&narrow) == "valid", is_legal, "seed {seed}\n{narrow:?}");
        }
    }
    assert!(illegal > seeds / 4, "only {illegal} illegal histories");
}

#[test]
#[ignore = "second tier"]
fn the_window_changes_no_verdict() {
    let seeds = seed_count(200);
    let mut violations = 0;
    for seed in 0..seeds {
        let random = &mut Random::new(seed);
        let watched = ["", "k0", "none", "none"][random.below(4)];
        let mut ops = oracle::generate(random, 50, 8, 20, watched);
        if random.chance(25) {
            ops.drain(..20);
        }
        let at = random.below(ops.len());
        if let Some(output) = ops[at].output.as_mut().filter(|_| random.chance(50)) {
            oracle::corrupt(output, random);
        }
        let [full, narrow] = [usize::MAX, random.below(4)].map(|it| judged_with(&ops, it));
        let outcome = |it: &Judgement| (it.violation.is_some(), it.exhausted);
        assert_eq!(outcome(&narrow), outcome(&full), "seed {seed}\n{}\n{narrow:?}", shown(&ops));
        violations += u64::from(full.violation.is_some());
    }
    assert!((seeds / 5..seeds * 4 / 5).contains(&violations), "{violations} violations");
}

#[test]
fn a_valid_history_stays_valid_with_few_replies_and_fields() {
    for seed in 0..seed_count(400) {
        let random = &mut Random::new(seed);
        let mut ops = oracle::generate(random, 16, 2, 50, "none");
        ops.iter_mut().flat_map(|op| &mut op.output).for_each(|it| oracle::thin(it, random));
        let judgement = judged_with(&ops, [0, 1, WINDOW][random.below(3)]);
        assert_eq!(summary(&judgement), "valid", "seed {seed}\n{}", shown(&ops));
    }
}

#[test]
fn the_model_is_recognised_by_an_operation_and_one_of_its_fields() {
    let recognises = |f: &str, value: &str| {
        let (kind, f, value) = (EventKind::Ok, f.into(), Value::Other(value.into()));
        super::is_characteristic(&Event {
            line: 1,
            process: 0,
            kind,
            f,
            key: None,
            value,
            failure: None,
        })
    };
    assert!(recognises("range", r#"{"kvs":[],"revision":1}"#));
    assert!(!recognises("range", r#"{"kvs":[]}"#) && !recognises("read", r#"{"revision":1}"#));
}

#[test]
fn a_budget_that_ends_beside_a_violation_makes_the_findings_partial() {
    // The budget is polled once for decoding, and once for each replay.
    let ops = sequential([
        r#"put {"key":"a","value":1} {"revision":2}"#,
        r#"range {"key":"a"} {"revision":2,"kvs":[]}"#,
    ]);
    let found = [0, 1].map(|polls| summary(&judged_within(&ops, WINDOW, polls)));
    assert_eq!(found, ["unknown", "linearizable (missing key) at 2, partial"]);
}

#[test]
fn unobserved_puts_of_distinct_keys_fit_a_linear_budget() {
    // Trying every put in every gap would take over two million steps.
    let count = 2_100;
    let put = |at| Op {
        f: "put",
        input: json!({"key": format!("k{at}"), "value": 1}),
        output: None,
        span: (at, at),
    };
    let read = |at| {
        let output = Some(json!({"revision": at + 2, "kvs": []}));
        Op { f: "range", input: json!({"key": "other"}), output, span: (at, at) }
    };
    let mut ops: Vec<Op> = (0..count).flat_map(|at| [put(at), read(at)]).collect();
    assert_eq!(verdict(&judged(&ops)), "valid");
    ops.push(read(count));
    assert_eq!(verdict(&judged(&ops)), "revision-order");
}

#[test]
#[ignore = "second tier"]
fn a_valid_history_stays_valid_without_its_beginning() {
    for seed in 0..200 {
        let mut ops =
            oracle::generate(&mut Random::new(seed), 100, 3, 10, ["", "none"][seed as usize % 2]);
        let is_acknowledged_put = |op: &Op| op.f == "put" && op.output.is_some();
        let Some(at) = ops[60..].iter().position(is_acknowledged_put) else { continue };
        ops.drain(..60 + at);
        let judgement = judged(&ops);
        assert_eq!(verdict(&judgement), "valid", "seed {seed}\n{}\n{judgement:?}", shown(&ops));
    }
}

#[test]
#[ignore = "second tier"]
fn long_histories_with_many_indeterminate_requests_are_decided() {
    for (seed, watched) in (0..).zip(["", "k0", "none"]) {
        let mut ops = oracle::generate(&mut Random::new(seed), 3_000, 8, 20, watched);
        assert_eq!(verdict(&judged(&ops)), "valid", "watching {watched:?}");
        let mut outputs = ops.iter_mut().rev().filter_map(|op| op.output.as_mut());
        *outputs.find_map(|output| output.pointer_mut("/kvs/0/value")).unwrap() =
            "unwritten".into();
        assert!(judged(&ops).violation.is_some(), "watching {watched:?}");
    }
}

#[test]
fn an_unexplained_revision_cites_its_observers_and_no_guessed_writer() {
    let Violation { why, operations, line, .. } = finding("nobody deleted the key");
    let observed =
        r#"2 watches saw a delete of "lost"; the delete of line 6 returned this revision"#;
    assert!(why.ends_with(observed), "{why}");
    assert_eq!((operations, line), (vec![3, 5], 7));
}

#[test]
fn a_finding_marks_the_assumptions_that_it_depends_on() {
    for (title, assumption) in [
        ("the lease cannot have expired", Some("assuming that a lease expired here")),
        ("a watch skips an expiry", Some("assumes that the lease of line 1 expired at revision 3")),
        (
            "a put follows an indeterminate revocation",
            Some("the indeterminate lease-revoke of line 5"),
        ),
        ("a deleted key returns", Some("the indeterminate delete of line 3 created revision 3")),
        ("whichever request wrote", None),
    ] {
        let why = finding(title).why;
        assert!(assumption.map_or(!why.contains("assum"), |it| why.contains(it)), "{title}: {why}");
    }
}

#[test]
fn a_finding_has_the_line_of_the_faulty_request_and_both_sides_of_a_disagreement() {
    assert_eq!(finding("a refused transaction writes").line, 6);
    assert_eq!(finding("a gap between polls").line, 10);
    let Violation { line, observers, .. } = finding("a revision repeats");
    assert_eq!((line, observers), (4, vec![1, 0]));
}
