//! Known pitfalls of linearizability checkers, each with a minimal history. All are checked by
//! every applicable method, offline and as a stream.

use crate::support::build;
use crate::support::jsonl::value;

use checker::budget::Budget;
use checker::history::{Event, EventKind, Failure, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::verdict::{Method, Verdict};

/// Events from lines `PROCESS TYPE F VALUE [ERROR]`.
fn events(lines: &str) -> Vec<Event> {
    let event = |(line, text): (u64, &str)| {
        let words: Vec<&str> = text.split_whitespace().collect();
        let kind = match words[1] {
            "invoke" => EventKind::Invoke,
            "ok" => EventKind::Ok,
            "fail" => EventKind::Fail,
            "info" => EventKind::Info,
            other => panic!("{other}"),
        };
        let failure = match words.get(4) {
            Some(&"precondition-failed") => Some(Failure::PreconditionFailed),
            Some(&"key-does-not-exist") => Some(Failure::KeyDoesNotExist),
            _ => None,
        };
        Event {
            line,
            process: words[0].parse().unwrap(),
            kind,
            f: words[2].into(),
            key: None,
            value: value(&serde_json::from_str(words[3]).unwrap()),
            failure,
        }
    };
    (1..).zip(lines.trim().lines()).map(event).collect()
}

/// Checks with each method alone, with all, and as a stream that discards as early as possible.
#[track_caller]
fn judge_from(init: Option<i64>, lines: &str, valid: bool) {
    let spec = ModelSpec { kind: ModelKind::CasRegister, init: init.map(Into::into) };
    let events = events(lines);
    let history = build(&events);
    for methods in [&Method::ALL[..], &[Method::Search], &[Method::UniqueValues]] {
        let verdict = checker::check_with(&history, &spec, methods, &Budget::unlimited()).unwrap();
        match verdict {
            Verdict::Unknown(_) if !methods.contains(&Method::Search) => {}
            verdict => {
                let found = matches!(verdict, Verdict::Valid(_));
                assert_eq!(found, valid, "by {methods:?}: {verdict:#?}");
            }
        }
    }
    let mut stream = StreamChecker::new(spec, Budget::unlimited()).holding(1);
    for event in events {
        stream.push(event).unwrap();
    }
    let verdict = stream.finish().unwrap();
    assert_eq!(matches!(verdict, Verdict::Valid(_)), valid, "as a stream: {verdict:#?}");
}

#[track_caller]
fn valid(lines: &str) {
    judge_from(None, lines, true);
}

#[track_caller]
fn invalid(lines: &str) {
    judge_from(None, lines, false);
}

#[test]
fn a_read_of_absence_is_an_observation() {
    invalid(
        "0 invoke write 1
         0 ok write 1
         1 invoke read null
         1 ok read null",
    );
    valid(
        "0 invoke write 1
         1 invoke read null
         1 ok read null
         0 ok write 1",
    );
}

#[test]
fn an_indeterminate_write_may_take_effect() {
    // An indeterminate write may take effect late, but cannot be undone once it is observed.
    valid(
        "0 invoke write 1
         0 info write null
         1 invoke read null
         1 ok read null
         1 invoke read null
         1 ok read 1",
    );
    invalid(
        "0 invoke write 1
         0 info write null
         1 invoke read null
         1 ok read 1
         1 invoke read null
         1 ok read null",
    );
    // A missing completion is equivalent to `info`.
    valid(
        "0 invoke write 1
         1 invoke read null
         1 ok read 1",
    );
}

#[test]
fn an_indeterminate_write_need_not_take_effect() {
    valid(
        "0 invoke write 1
         0 info write null
         1 invoke read null
         1 ok read null",
    );
}

#[test]
fn reading_a_failed_write_names_that_write() {
    let history = build(&events(
        "0 invoke write 7
         0 fail write 7
         1 invoke read null
         1 ok read 7",
    ));
    let verdict =
        checker::check(&history, &ModelSpec::natural(ModelKind::CasRegister), &Budget::unlimited());
    let Ok(Verdict::Violation(violation)) = verdict else { panic!("{verdict:?}") };
    assert!(violation.why.contains("reported as a definite failure"), "{}", violation.why);
    assert_eq!(violation.failed_write.map(|it| it.invoked.line), Some(1));
}

#[test]
fn a_failed_write_has_no_effect() {
    invalid(
        "0 invoke write 1
         0 fail write 1
         1 invoke read null
         1 ok read 1",
    );
}

#[test]
fn malformed_histories_are_rejected() {
    let cases = [
        (
            "0 ok write 1
             0 invoke write 1",
            "line 1: process 0 completes write (ok) without an open invocation",
        ),
        (
            "0 invoke write 1
             0 invoke write 2",
            "line 2: process 0 invokes write while its operation of line 1 is still open",
        ),
        (
            "0 invoke write 1
             0 ok write 1
             0 info write 1",
            "line 3: process 0 completes write (info) without an open invocation",
        ),
        (
            "0 invoke write 1
             0 ok read 1",
            "line 2: process 0 completes read, but on line 1 it invoked write",
        ),
    ];
    for (lines, wanted) in cases {
        let mut builder = HistoryBuilder::new();
        let refused = events(lines).into_iter().find_map(|event| builder.push(event).err());
        let refused = refused.expect(wanted).to_string();
        assert!(refused.starts_with(wanted), "{refused}");
        let spec = ModelSpec::natural(ModelKind::CasRegister);
        let mut stream = StreamChecker::new(spec, Budget::unlimited());
        let streamed = events(lines).into_iter().find_map(|event| stream.push(event).err());
        assert_eq!(streamed.expect(wanted).to_string(), refused);
    }
}

#[test]
fn unwritten_values_are_violations() {
    invalid(
        "0 invoke write 1
         0 ok write 1
         1 invoke read null
         1 ok read 2",
    );
    invalid(
        "0 invoke cas [7,8]
         0 ok cas [7,8]",
    );
}

#[test]
fn repeated_values_are_supported() {
    // The second write of 1 explains the last read.
    valid(
        "0 invoke write 1
         0 ok write 1
         1 invoke read null
         1 ok read 1
         0 invoke write 2
         0 ok write 2
         1 invoke read null
         1 ok read 2
         0 invoke write 1
         0 ok write 1
         1 invoke read null
         1 ok read 1",
    );
    invalid(
        "0 invoke write 1
         0 ok write 1
         0 invoke write 1
         0 ok write 1
         0 invoke write 2
         0 ok write 2
         1 invoke read null
         1 ok read 1",
    );
}

#[test]
fn the_initial_value_after_a_write() {
    let lines = "0 invoke write 1
                 0 ok write 1
                 1 invoke read null
                 1 ok read 0";
    judge_from(Some(0), lines, false);
    // Writing the initial value explains the read only if that write comes last.
    let again = format!("0 invoke write 0\n0 ok write 0\n{lines}");
    judge_from(Some(0), &again, false);
    let again = "0 invoke write 1
                 0 ok write 1
                 0 invoke write 0
                 0 ok write 0
                 1 invoke read null
                 1 ok read 0";
    judge_from(Some(0), again, true);
}

#[test]
fn a_failed_cas_observes() {
    // A lost write: the value must have been 1 throughout the cas.
    invalid(
        "0 invoke write 1
         0 ok write 1
         1 invoke cas [1,2]
         1 fail cas [1,2] precondition-failed",
    );
    invalid(
        "0 invoke write 1
         0 ok write 1
         1 invoke cas [1,2]
         1 fail cas [1,2] key-does-not-exist",
    );
    valid(
        "1 invoke cas [1,2]
         0 invoke write 1
         0 ok write 1
         1 fail cas [1,2] precondition-failed",
    );
    // `key-does-not-exist` is stronger than `precondition-failed`, which would be legal here.
    invalid(
        "0 invoke write 3
         0 ok write 3
         1 invoke cas [1,2]
         1 fail cas [1,2] key-does-not-exist",
    );
}

#[test]
fn other_failures_observe_nothing() {
    valid(
        "0 invoke write 1
         0 ok write 1
         1 invoke cas [1,2]
         1 fail cas [1,2]
         2 invoke read null
         2 fail read null",
    );
}

#[test]
fn indeterminate_writes_explain_late_observations() {
    // An indeterminate write may be observed long after it timed out. Even if it is never read, it
    // may explain a failed cas.
    let mut between = String::new();
    for number in 10..40 {
        between += &format!(
            "1 invoke write {number}\n1 ok write {number}\n1 invoke read null\n1 ok read {number}\n"
        );
    }
    valid(&format!(
        "0 invoke write 1\n0 info write null\n{between}1 invoke read null\n1 ok read 1"
    ));
    valid(&format!(
        "0 invoke write 1\n0 info write null\n{between}1 invoke cas [39,2]\n\
         1 fail cas [39,2] precondition-failed"
    ));
    // An indeterminate write takes effect at most once.
    invalid(&format!(
        "0 invoke write 1\n0 info write null\n1 invoke read null\n1 ok read 1\n{between}\
         1 invoke read null\n1 ok read 1"
    ));
    // An indeterminate cas may follow an indeterminate write.
    valid(&format!(
        "0 invoke write 1\n0 info write null\n2 invoke cas [1,2]\n2 info cas null\n{between}\
         1 invoke read null\n1 ok read 2"
    ));
}

/// A completion may not name another key than its invocation, in any model, offline or streamed.
#[test]
fn a_completion_on_another_key_is_rejected() {
    for kind in ModelKind::ALL {
        let event = |line, kind, key: &str| Event {
            line,
            process: 0,
            kind,
            f: "txn".into(),
            key: Some(key.into()),
            value: checker::value::Value::list([]),
            failure: None,
        };
        let events = [event(1, EventKind::Invoke, "a"), event(2, EventKind::Ok, "b")];
        let mut builder = HistoryBuilder::new();
        let mut stream = StreamChecker::new(ModelSpec::natural(kind), Budget::unlimited());
        builder.push(events[0].clone()).unwrap();
        stream.push(events[0].clone()).unwrap();
        let refused = builder.push(events[1].clone()).unwrap_err().to_string();
        assert!(refused.contains("on key \"b\", but on line 1"), "{refused}");
        assert_eq!(stream.push(events[1].clone()).unwrap_err().to_string(), refused, "{kind}");
    }
}

/// The history is valid only if the write takes effect late: after the cas fails, but before the
/// concurrent read. The zone algorithm must find this order without a search.
#[test]
fn a_write_is_delayed_to_fit_a_failed_cas() {
    let lines = r#"
0 invoke write 1
1 invoke cas [1,9]
2 invoke read null
1 fail cas [1,9] precondition-failed
0 ok write 1
2 ok read 1
"#;
    valid(lines);
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let history = build(&events(lines));
    let by = [Method::UniqueValues];
    let verdict = checker::check_with(&history, &spec, &by, &Budget::unlimited()).unwrap();
    std::assert_matches!(verdict, Verdict::Valid(_), "{verdict:?}");
    // Here the read completes before the cas is invoked.
    invalid(
        r#"
0 invoke write 1
2 invoke read null
2 ok read 1
1 invoke cas [1,9]
1 fail cas [1,9] precondition-failed
3 invoke read null
0 ok write 1
3 ok read 1
"#,
    );
}

/// A stream must not discard a spurious cas failure along with its expected value.
#[test]
fn a_spurious_cas_failure_survives_settling() {
    invalid(
        "0 invoke cas [null,2]
         0 fail cas [null,2] precondition-failed
         1 invoke write 4
         1 ok write 4
         1 invoke write 7
         1 ok write 7
         1 invoke write 8
         1 ok write 8",
    );
}

/// Only the last read shows that the write of 3 is too late to explain the failure.
#[test]
fn an_obsolete_write_is_kept_while_it_may_explain_a_failed_cas() {
    let unrelated = "0 invoke cas [8,9]\n0 fail cas [8,9] precondition-failed\n".repeat(8);
    for expected in [1, 2] {
        valid(&format!(
            "0 invoke write 1
             1 invoke write 2
             0 ok write 1
             1 ok write 2
             2 invoke write 3
             0 invoke cas [{expected},9]
             0 fail cas [{expected},9] precondition-failed
             0 invoke write 4
             2 ok write 3
             0 ok write 4
             {unrelated}0 invoke read null
             0 ok read 3"
        ));
    }
}
