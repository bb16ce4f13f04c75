//! No anomaly hides another, and the earliest leads.

use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::*;
use CheckerKind::*;

/// Sequential histories with one defect each. An operation is `F INPUT OUTPUT`.
const DEFECTS: &[(CheckerKind, &str, &str)] = &[
    (Bank, "read null [5,5]; read null [5,6]", "wrong-total"),
    (Bank, "read null [-1,5]", "wrong-balance (negative)"),
    (Bank, "read null [null,5]", "wrong-balance (nil)"),
    (Bank, "read null [5]; read null [4,1]", "unexpected-account"),
    (Ledger, "read null [-1,2]", "wrong-total"),
    (LongFork, "txn null [['r',1,1],['r',2,null]]; txn null [['r',1,null],['r',2,1]]", "fork"),
    (LongFork, "txn null [['r',3,1]]; txn null [['r',3,2]]", "two-values"),
    (CausalReverse, "write 1 1; write 2 2; read null [2]", "reversal"),
    (CausalReverse, "write 1 1; read null [7]", "unexpected-element"),
    (SetFull, "add 1 1; read null []", "lost-element"),
    (SetFull, "add 1 1; read null [1,1]", "duplicate"),
    (SetFull, "read null [7]", "unexpected-element (never written)"),
    (SetFull, "add 1 fail; read null [1]", "unexpected-element (failed write)"),
    (SetFull, "read null [1]; add 1 1", "unexpected-element (later write)"),
    (GSet, "add 1 1; read null []", "lost-element"),
    (GSet, "read null [7]", "unexpected-element (never written)"),
    (TotalQueue, "enqueue 1 1; drain null []", "lost-element"),
    (TotalQueue, "enqueue 1 fail; dequeue null 1", "unexpected-element (failed write)"),
    (UniqueIds, "generate null 1; generate null 1", ""),
    (Echo, "echo 1 2", ""),
    (Lock, "acquire null 1; acquire null 2", "two-holders"),
    (Lock, "acquire null 1; release 1 1; acquire null 1; acquire null false", "token-order"),
    (Lock, "acquire null false", "refusal"),
    (PnCounter, "add 1 1; read null 2", "out-of-bounds"),
    (PnCounter, "add 1 1; read null 0", "wrong-final-value"),
    (Watch, "append 1 1; append 2 2; watch 0 [[2,2]]; watch 2 []", "gap (forward)"),
    (Watch, "append 1 1; watch 1 [[1,1]]", "gap (backward)"),
    (Watch, "append 1 1; append 2 2; watch 0 [[1,1],[2,2],[3,1]]", "duplicate"),
    (
        Watch,
        "append 1 1; append 2 2; watch 0 [[1,1]]; watch 0 [[1,2],[2,1]]; watch 0 []",
        "divergence",
    ),
    (Watch, "append 1 1; append 2 2; watch 0 [[1,2],[2,1]]", "reordering"),
    (Watch, "append 1 1; append 2 2; watch 0 [[1,2]]", "lost-change"),
    (Watch, "append 1 fail; watch 0 [[1,1]]", "unexpected-change (failed write)"),
    (Kafka, "send 1 0; send 2 0; poll 0 []", "inconsistent-offsets"),
    (Kafka, "send 1 0; poll 0 [[1,1]]", "duplicate"),
    (Kafka, "send 1 1; send 2 0", "nonmonotonic-send"),
    (Kafka, "send 1 0; poll 1 [[0,1]]", "nonmonotonic-poll"),
    (Kafka, "send 1 0; send 2 1; poll 0 [[1,2]]", "poll-skip"),
    (Kafka, "send 1 0; poll 0 []", "unseen"),
    (Kafka, "send 1 fail; poll 0 [[0,1]]", "G1a"),
    (Kafka, "poll 0 [[0,1]]", "garbage-read"),
    (Kafka, "poll 0 [[0,1]]; send 1 0", "future-read"),
    (Kafka, "committed null 3", "uncommitted-offset"),
];

fn value(json: &serde_json::Value) -> Value {
    use serde_json::Value as Json;
    match json {
        Json::Null => Value::Null,
        Json::Bool(it) => Value::Bool(*it),
        Json::Number(it) => Value::Int(it.as_i64().unwrap()),
        Json::String(it) => Value::text(it),
        Json::Array(items) => Value::list(items.iter().map(value)),
        Json::Object(_) => Value::Other(json.to_string().into()),
    }
}

/// Checks operations, each on its key.
fn conclude<'a>(
    kind: CheckerKind,
    operations: impl IntoIterator<Item = (Option<Value>, &'a str)>,
) -> Conclusion {
    let mut checker = WorkloadChecker::new(kind);
    let parse = |text: &str| value(&serde_json::from_str(&text.replace('\'', "\"")).unwrap());
    for (line, (key, operation)) in (1..).zip(operations) {
        let [f, input, output] = Vec::from_iter(operation.split_whitespace())[..] else {
            panic!("{operation}")
        };
        let completion = match output {
            "fail" => (Fail, input),
            "info" => (Info, input),
            _ => (Done, output),
        };
        for (kind, text) in [(Invoke, input), completion] {
            let (f, key, value) = (f.into(), key.clone(), parse(text));
            checker.push(Event { line, process: 0, kind, f, key, value, failure: None }).unwrap();
        }
    }
    checker.conclude(&|_| true)
}

fn signature(anomaly: &Anomaly) -> String {
    anomaly.name.to_owned() + &anomaly.refinement.map_or(String::new(), |it| format!(" ({it})"))
}

/// The anomalies of a history without keys, followed by `?` if there is a doubt.
fn found(kind: CheckerKind, history: &str) -> String {
    let Conclusion { violations, doubt, .. } =
        conclude(kind, history.split(';').map(|it| (None, it)));
    Vec::from_iter(violations.iter().map(signature).chain(doubt.map(|_| "?".into()))).join(", ")
}

#[test]
fn interleaved_defects_on_disjoint_keys_are_all_listed_in_order() {
    assert!(CheckerKind::ALL.iter().all(|kind| DEFECTS.iter().any(|(of, ..)| of == kind)));
    let mut runner = TestRunner::deterministic();

    for first @ &(kind, ..) in DEFECTS {
        for second in DEFECTS.iter().filter(|(other, ..)| *other == kind) {
            let mut parts = [first, second].map(|(_, history, _)| history.split(';'));
            let turns = Vec::from_iter(
                [0, 1].into_iter().flat_map(|key| parts[key].clone().map(move |_| key)),
            );
            let turns = Just(turns).prop_shuffle().new_tree(&mut runner).unwrap().current();
            let next = |key: usize| (Some(Value::Int(key as i64)), parts[key].next().unwrap());
            let Conclusion { mut violations, doubt, .. } =
                conclude(kind, turns.into_iter().map(next));

            assert!(violations.is_sorted_by_key(Anomaly::onset));
            violations.sort_by_key(|it| it.key.clone());
            let expected = [first, second].map(|(.., name)| *name);
            assert_eq!(Vec::from_iter(violations.iter().map(signature)), expected, "{kind}");
            assert_eq!(doubt, None, "{kind}: {expected:?}");
        }
    }
}

#[test]
fn a_later_defect_on_the_same_key_is_listed_after_the_earlier_one() {
    for (kind, earlier, appended, later) in [
        (Bank, "wrong-balance (nil)", "read null [-1,6]", "wrong-balance (negative)"),
        (Bank, "unexpected-account", "read null [9,1]", "wrong-total"),
        (LongFork, "fork", "txn null [['r',1,2]]", "two-values"),
        (CausalReverse, "reversal", "read null [7]", "unexpected-element"),
        (CausalReverse, "unexpected-element", "write 2 2; read null [2]", "reversal"),
        (SetFull, "unexpected-element (failed write)", "read null [1,1]", "duplicate"),
        (GSet, "unexpected-element (never written)", "add 1 1; read null []", "lost-element"),
        (TotalQueue, "lost-element", "dequeue null 7", "unexpected-element (never written)"),
        (Lock, "refusal", "acquire null 1; acquire null 2", "two-holders"),
        (Lock, "two-holders", "release 1 1; release 2 2; acquire null false", "refusal"),
        (PnCounter, "out-of-bounds", "read null 0", "wrong-final-value"),
        (Watch, "reordering", "watch 0 [[1,1]]", "divergence"),
        (Watch, "lost-change", "append 3 3; watch 1 [[3,3]]", "gap (forward)"),
        (Watch, "gap (backward)", "append 2 2; watch 1 []", "lost-change"),
        (Watch, "duplicate", "watch 3 [[4,7]]", "unexpected-change (never written)"),
        (Kafka, "poll-skip", "send 3 1", "inconsistent-offsets"),
        (Kafka, "poll-skip", "poll 2 [[1,2]]", "nonmonotonic-poll"),
        (Kafka, "duplicate", "send 2 2; poll 2 []", "unseen"),
        (Kafka, "G1a", "poll 1 [[1,7]]", "garbage-read"),
        (Kafka, "inconsistent-offsets", "committed null 3", "uncommitted-offset"),
        (Bank, "wrong-total", "read null ['a']", "?"),
        (TotalQueue, "unexpected-element (failed write)", "enqueue 2 2", "?"),
    ] {
        let (_, history, _) =
            DEFECTS.iter().find(|(of, _, name)| (*of, *name) == (kind, earlier)).unwrap();
        assert_eq!(found(kind, &format!("{history}; {appended}")), format!("{earlier}, {later}"));
    }
}

/// Expands Jepsen's notation for logs: `a0` sends the message 0 to offset 0 of the log `a`, `<a01`
/// polls the offsets 0 and 1 of that log, and `<` polls nothing.
fn of_logs(history: &str) -> String {
    let expand = |operation: &str| match operation.trim().as_bytes() {
        [b'<'] => "poll [['poll']] [['poll',{}]]".to_owned(),
        [b'<', log, offsets @ ..] => {
            let records = Vec::from_iter(offsets.iter().map(|it| format!("[{0},{0}]", it - b'0')));
            format!("poll [['poll']] [['poll',{{'{}':[{}]}}]]", char::from(*log), records.join(","))
        }
        &[log, at] => format!(
            "send [['send','{0}',{1}]] [['send','{0}',[{1},{1}]]]",
            char::from(log),
            at - b'0'
        ),
        _ => operation.to_owned(),
    };
    Vec::from_iter(history.split(';').map(expand)).join(";")
}

#[test]
fn the_logs_within_micro_operations_are_judged_separately() {
    for (history, expected) in [
        ("a0; a1; <a0; <a1; <", ""),
        ("a0; a1; a2; <a0; <a2; <", "poll-skip"),
        ("a0; a1; a2; <a10; <a2; <", "nonmonotonic-poll"),
        ("a0; a1; <a1; <", "lost-write"),
        ("a0; a1; <a1; b0; <", "lost-write, unseen"),
        ("a0; a1; <a1; b0; b1; b2; <b02", "lost-write, poll-skip"),
        (
            "a0; send [['send','a',7]] [['send','a',[0,7]]]; b0; b1; <b1; <",
            "inconsistent-offsets, lost-write",
        ),
        ("a0; a1; poll [['poll']] info; <a1", "?"),
        ("a0; a1; poll [['poll']] info; <a1; <", "unseen"),
        ("a0; <a0; <a0; b0", "nonmonotonic-poll, ?"),
        ("a0; <a0; assign ['a'] null; <a0", "?"),
    ] {
        let expanded = of_logs(&format!("assign ['a','b'] null; {history}"));
        assert_eq!(found(Kafka, &expanded), expected, "{history}");
    }
}
