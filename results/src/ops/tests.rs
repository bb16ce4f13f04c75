use serde_json::json;

use super::*;
use crate::history::{HistoryReader, HistorySource};
use crate::time_scan::ALWAYS;

/// A write times out, its client goes on to a read, and then the write's reply arrives.
pub(crate) const LATE_REPLY: &str = r#"{"index":0,"time":10,"process":0,"type":"invoke","f":"write","key":"k1","value":101,"client":"c0","msg_ids":[1],"node":"n1"}
{"index":1,"time":15,"process":"nemesis","type":"info","f":"pause","value":{}}
{"index":2,"time":20,"process":0,"type":"info","f":"write","key":"k1","value":101,"error":"timeout","msg_ids":[1,2],"node":"n2"}
{"index":3,"time":30,"process":5,"type":"invoke","f":"read","key":"k1","value":null,"client":"c0","msg_ids":[3],"node":"n3"}
{"index":4,"time":40,"process":5,"type":"ok","f":"read","key":"k1","value":101,"msg_ids":[3],"node":"n3"}
{"index":5,"time":50,"process":"late-0","type":"ok","f":"write","key":"k1","value":101,"msg_ids":[1,2],"node":"n2"}
"#;

pub(crate) fn run_with(history: &str) -> (tempfile::TempDir, RunDir) {
    let out = tempfile::tempdir().unwrap();
    let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
    std::fs::write(run.history(), history).unwrap();
    (out, run)
}

fn sentences(ops: impl Iterator<Item = Op>) -> Vec<String> {
    ops.map(|op| format!("{} -> {}", op.request(), op.result())).collect()
}

#[test]
fn a_late_reply_is_the_completion_as_for_the_checker() {
    let (_out, run) = run_with(LATE_REPLY);

    let write = Op {
        line: 1,
        process: 0,
        client: "c0".into(),
        f: "write".into(),
        key: json!("k1"),
        argument: json!(101),
        invoked: 10,
        completed: Some(50),
        node: Some("n2".into()),
        first_node: Some("n1".into()),
        outcome: Outcome::Ok(json!(101)),
        writes: true,
        msg_ids: vec![1, 2],
        statements: Vec::new(),
        timeout: Some(Timeout { time: 20, error: "timeout".into() }),
    };
    assert_eq!(Op::all(&run).last(), Some(write));

    let source = HistorySource::path(&run.history()).with_late_replies().unwrap();
    let never: crate::ShouldStop = std::sync::Arc::new(|| false);
    let checked = HistoryReader::open_source(&source, &never).unwrap().map(Result::unwrap);
    let checked = checked.map(|it| (it.process, it.kind.name())).filter(|it| it.1 != "invoke");
    let read = Op::all(&run).map(|op| (op.process, op.outcome.name()));
    assert_eq!(Vec::from_iter(read), Vec::from_iter(checked));
}

#[test]
fn clients_do_not_see_a_late_reply() {
    let (_out, run) = run_with(LATE_REPLY);

    let expected = ["write k1 101 -> unknown outcome (timeout)", "read k1 -> 101"];
    assert_eq!(sentences(Op::as_clients_saw(&run)), expected);
}

#[test]
fn a_torn_last_line_is_skipped() {
    let (_out, run) = run_with(&LATE_REPLY[..LATE_REPLY.len() - 9]);
    let expected = ["write k1 101 -> unknown outcome (timeout)", "read k1 -> 101"];
    assert_eq!(sentences(Op::all(&run)), expected);

    let (_out, run) = run_with(&LATE_REPLY[..LATE_REPLY.find(r#""ok""#).unwrap()]);
    let read = Op::all(&run).last().unwrap();
    assert_eq!((read.line, read.completed, &*read.result()), (4, None, "unknown outcome"));
}

#[test]
fn an_interval_knows_of_the_late_reply_after_it() {
    let (_out, run) = run_with(LATE_REPLY);
    let phases = |times, look_back_ns| {
        Vec::from_iter(events(&run, &times, look_back_ns).map(|it| (it.phase, it.op.client)))
    };

    assert_eq!(phases(20..=25, 10), [(Phase::Timeout, "c0".to_owned())]);
    assert_eq!(phases(45..=50, 40), [(Phase::LateReply, "c0".to_owned())]);
    assert_eq!(phases(45..=50, 0), [(Phase::LateReply, String::new())]);
    assert_eq!(phases(ALWAYS, 0).len(), 5);
}

#[test]
fn an_operation_writes_unless_it_is_known_as_a_read() {
    for (f, argument, effect) in [
        ("read", json!(null), Effect::Read),
        ("GET", json!(null), Effect::Read),
        ("fetch-add", json!(1), Effect::Write),
        ("get-and-set", json!(1), Effect::MayWrite),
        ("read_all", json!(1), Effect::MayWrite),
        ("dequeue", json!(null), Effect::MayWrite),
        ("txn", json!([["r", 1, null]]), Effect::Read),
        ("txn", json!([["r", 1, null], ["append", 1, 2]]), Effect::Write),
        ("txn", json!({ "success": [] }), Effect::MayWrite),
    ] {
        assert_eq!(Reads::default().effect(f, &argument), effect, "{f} {argument}");
    }
}

#[test]
fn the_manifest_declares_the_reads() {
    let invoke = |(process, f)| json!({ "process": process, "type": "invoke", "f": f });
    let history = (0..).zip(["balance", "poll"]).map(|it| format!("{}\n", invoke(it)));
    let (_out, run) = run_with(&String::from_iter(history));
    let writes = || Vec::from_iter(Op::all(&run).map(|op| op.writes));

    assert_eq!(writes(), [true, false]);
    std::fs::write(run.manifest(), r#"{"reads":["balance"]}"#).unwrap();
    assert_eq!(writes(), [false, true]);
}
