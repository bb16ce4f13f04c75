//! Counterexamples on both sides of the verifier's rules that random histories rarely reach.

use crate::support::jsonl::value;
use crate::support::{build, oracle};

use checker::history::{Event, EventKind, Operation, Point};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Method, Stats, Violation};
use checker::verify::{Verification, verify_violation};

/// The events of operations `FROM TO F VALUE`, of which `info` marks the indeterminate ones.
fn events(operations: &[&str]) -> Vec<Event> {
    let mut events = Vec::new();
    for (process, text) in (0..).zip(operations) {
        let words = Vec::from_iter(text.split(' '));
        let [from, to, f, json, ..] = words[..] else { panic!("{text}") };
        let result = value(&serde_json::from_str(json).unwrap());
        let asks = matches!(f, "read" | "get" | "dequeue");
        let input = if asks { Value::Null } else { result.clone() };
        let end = if words.contains(&"info") { EventKind::Info } else { EventKind::Ok };

        for (line, kind, value) in [(from, EventKind::Invoke, input), (to, end, result)] {
            let (line, f) = (line.parse().unwrap(), f.into());
            events.push(Event { line, process, kind, f, key: None, value, failure: None });
        }
    }
    events.sort_by_key(|event| event.line);
    events
}

/// Whether the verifier confirms the operations that are not marked `omitted`, from the `anchor` to
/// the last completion.
fn confirms(spec: &ModelSpec, script: &str) -> bool {
    let texts = Vec::from_iter(script.split("; "));
    let history = build(&events(&texts));
    let is_marked = |operation: &Operation, mark| texts[operation.process as usize].contains(mark);
    let shown = history.operations().iter().filter(|it| !is_marked(it, "omitted"));
    let cut: Point = shown.clone().filter_map(|it| it.completed).max().unwrap();

    let violation = Violation {
        key: None,
        since: shown.clone().find(|it| is_marked(it, "anchor")).map(|it| it.invoked),
        operations: shown.cloned().collect(),
        cut,
        why: String::new(),
        implies: String::new(),
        method: Method::Search,
        forgotten: false,
        failed_write: None,
        stats: Stats { operations: 0, keys: 0, methods: Default::default() },
    };
    let is_confirmed = verify_violation(&history, spec, &violation) == Ok(Verification::Confirmed);
    if is_confirmed && texts.len() < 10 {
        assert!(!oracle::linearizable(history.operations(), spec), "{script}");
    }
    is_confirmed
}

#[test]
fn one_edit_makes_a_counterexample_unsound() {
    use ModelKind::*;

    for (kind, init, sound, old, new) in [
        // An indeterminate write may take effect after the anchor, and after later operations.
        (
            CasRegister,
            "null",
            "1 2 write 1; 3 4 write 2 anchor; 5 6 read 1",
            "write 1",
            "write 1 info",
        ),
        (CasRegister, "null", "1 2 write 1; 3 4 write 2; 5 6 read 1", "write 1", "write 1 info"),
        // An operation that overlaps the anchor may precede it.
        (CasRegister, "null", "1 8 write 1 anchor; 9 10 write 2; 11 12 read 1", "9 10", "7 10"),
        (Mutex, r#""held""#, "1 2 acquire null", "acquire", "release"),
        (KvAppend, "null", r#"1 2 append "a"; 3 4 get null"#, "1 2", "1 5"),
        (Counter, "null", "1 2 add 1; 3 4 read 0", "add 1", "add 1 info"),
        (Counter, "null", "1 2 add 1; 3 4 read 0; 5 6 read 1", "add 1", "add 1 info"),
        (Counter, "null", "1 2 read 1 anchor; 3 5 add 1; 6 7 read 1", "1 2", "1 4"),
        (Counter, "null", "1 9 add 1; 2 3 read 1; 4 5 read 0", "2 3", "2 6"),
        // An omitted dequeue may have removed any value that the counterexample does not dequeue.
        (Queue, "[1]", "1 2 enqueue 2; 3 4 dequeue 2; 5 6 dequeue null info omitted", "5 6", "0 6"),
        (
            Queue,
            "[1,2]",
            "1 2 dequeue null info omitted; 3 4 dequeue 2; 5 6 dequeue 1",
            "6 dequeue 1",
            "6 dequeue null",
        ),
        (
            Queue,
            "null",
            "0 9 dequeue null info omitted; 1 2 enqueue 1; 3 4 enqueue 2; 5 6 dequeue 2; 7 8 dequeue 1",
            "; 7 8 dequeue 1",
            "",
        ),
    ] {
        let init = Some(value(&serde_json::from_str(init).unwrap()));
        let spec = ModelSpec { kind, init: init.filter(|it| *it != Value::Null) };
        assert!(confirms(&spec, sound), "{sound}");
        assert!(!confirms(&spec, &sound.replace(old, new)), "{sound}: {new}");
    }
}

#[test]
fn a_counter_is_confirmed_by_its_bounds_however_many_adds_are_concurrent() {
    let adds = String::from_iter((1..=30).map(|at| format!("{at} {} add 1; ", 100 + at)));
    for script in [
        "41 42 read 9; 43 44 add 50; 45 46 read 58",
        "41 42 add 50; 43 44 read 49",
        "41 42 read 31; 43 44 add 50",
        "41 42 add -5; 43 44 read 9; 45 46 add 50; 47 48 read 58",
    ] {
        assert!(
            confirms(&ModelSpec::natural(ModelKind::Counter), &format!("{adds}{script}")),
            "{script}"
        );
    }
}
