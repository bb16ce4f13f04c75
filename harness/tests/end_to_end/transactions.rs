//! `whitewater check` on transactional histories and on workload-specific models.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::Scene;

/// Two transactions that each read a list to which the other then appended.
const WRITE_SKEW: &str = r#"{"type":"invoke","process":0,"value":[["r","x",null],["append","y",1]]}
{"type":"invoke","process":1,"value":[["r","y",null],["append","x",1]]}
{"type":"ok","process":0,"value":[["r","x",[]],["append","y",1]]}
{"type":"ok","process":1,"value":[["r","y",[]],["append","x",1]]}
{"type":"invoke","process":2,"value":[["r","x",null],["r","y",null]]}
{"type":"ok","process":2,"value":[["r","x",[1]],["r","y",[1]]]}
"#;

#[test]
#[ignore = "second tier"]
fn transactions_are_judged_by_the_level_that_is_asked_for() {
    let scene = Scene::new("levels");
    let file = scene.file("skew.jsonl", WRITE_SKEW);
    let done = scene.whitewater(&format!("check {file} --verify")).expect(VIOLATION);
    for said in
        ["G2-item", "T1 read \"x\" without 1", "strong-snapshot-isolation still holds", "line 1-3"]
    {
        assert!(done.words().contains(said), "`{said}`: {done}");
    }
    for (level, code) in [
        ("serializable", VIOLATION),
        ("repeatable-read", VIOLATION),
        ("snapshot-isolation", VALID),
        ("PL-2", VALID),
        ("serialisable", USAGE),
    ] {
        scene.whitewater(&format!("check {file} --consistency {level}")).expect(code);
    }
    let json = scene.whitewater(&format!("check {file} --format json")).expect(VIOLATION).json();
    let check = &json["checks"][0];
    assert_eq!(
        (&check["name"], &json["stats"]["model"]),
        (&"strict-serializable".into(), &"list-append".into())
    );
    assert_eq!(check["evidence"]["lines"][0], json!([1, 3]));
    // A history of registers is checked against an isolation level if `--consistency` names one.
    let of_registers = WRITE_SKEW.replace("append", "w").replace("[1]", "1").replace("[]", "null");
    let file = scene.file("registers.jsonl", of_registers);
    let level = |level: &str| scene.whitewater(&format!("check {file} --consistency {level}"));
    assert!(level("serializable").expect(VIOLATION).words().contains("G2-item"));
    level("snapshot-isolation").expect(VALID);
    scene
        .whitewater(&format!("check {file} --model cas-register --consistency PL-3"))
        .expect(USAGE);
    // The violation is still found if the last line is torn.
    let cut = scene.file("cut.jsonl", &WRITE_SKEW[..WRITE_SKEW.len() - 20]);
    scene.whitewater(&format!("check {cut}")).expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn duplicate_appends_are_unknown_and_register_writes_are_refused() {
    let scene = Scene::new("twice");
    let event = |kind: &str, value: Json| {
        json!({"type": kind, "process": 0, "f": "txn", "value": value}).to_string()
    };
    let append = || json!([["append", "x", 1]]);
    let events = [
        event("invoke", append()),
        event("ok", append()),
        event("invoke", append()),
        event("ok", append()),
        event("invoke", json!([["r", "x", null]])),
        event("ok", json!([["r", "x", [1]]])),
    ];
    let file = scene.file("twice.jsonl", events.join("\n") + "\n");
    let done = scene.whitewater(&format!("check {file}")).expect(UNKNOWN);
    assert!(done.words().contains("written twice"), "{done}");
    let file = scene.file("odd.jsonl", event("invoke", json!([["w", "x", 1]])) + "\n");
    let done = scene.whitewater(&format!("check {file} --model list-append")).expect(USAGE);
    assert!(done.words().contains("is not a micro-operation of a transaction on lists"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_workload_model_is_selected_by_name() {
    let scene = Scene::new("questions");
    let read = |total: u64| {
        let value = json!({"0": total, "1": 0});
        let event = |kind: &str, value: Json| {
            json!({"type": kind, "process": 0, "f": "read", "value": value}).to_string() + "\n"
        };
        event("invoke", Json::Null) + &event("ok", value)
    };
    let file = scene.file("bank.jsonl", read(100) + &read(100));
    scene.whitewater(&format!("check {file} --model bank")).expect(VALID);
    let file = scene.file("robbed.jsonl", read(100) + &read(90));
    let done = scene.whitewater(&format!("check {file} --model bank")).expect(VIOLATION);
    assert!(done.words().contains("summed to 100, and later to 90"), "{done}");
    let listed = scene.whitewater("list models").expect(VALID);
    for name in ["list-append", "long-fork", "total-queue"] {
        assert!(listed.words().contains(name), "{listed}");
    }
}

/// One transaction, invoked and completed with these values.
fn one_transaction(invoked: &str, completed: &str) -> String {
    let event = |kind: &str, value: &str| {
        format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"txn\",\"value\":{value}}}\n")
    };
    event("invoke", invoked) + &event("ok", completed)
}

#[test]
#[ignore = "second tier"]
fn a_completion_that_differs_from_its_invocation_is_never_valid() {
    let scene = Scene::new("mismatch");
    let invoked = r#"[["r",1,null],["w",2,5]]"#;
    for completed in [
        r#"[["r",1,null]]"#,
        r#"[["r",1,null],["w",2,5],["w",3,6]]"#,
        r#"[["w",2,5],["r",1,null]]"#,
        r#"[["r",1,null],["w",2,6]]"#,
        r#"[["r",3,null],["w",2,5]]"#,
        r#"[["r",1,null],["r",2,null]]"#,
    ] {
        let registers = one_transaction(invoked, completed);
        let lists = registers.replace("\"w\"", "\"append\"");
        for (history, flags, code) in [
            (&registers, "--consistency read-uncommitted", USAGE),
            (&registers, "--model multi-register", USAGE),
            (&registers, "--model long-fork", UNKNOWN),
            (&lists, "--consistency serializable", USAGE),
            // Only integer keys take the fast parser.
            (&lists.replace(",2,", ",\"b\","), "--model list-append", USAGE),
        ] {
            let file = scene.file("history.jsonl", history);
            let done = scene.whitewater(&format!("check {file} {flags}")).expect(code);
            let said = ["in the invocation, but", "the steps it was invoked with"];
            assert!(said.iter().any(|it| done.words().contains(it)), "{done}");
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_completion_may_fill_in_the_nulls_of_its_invocation() {
    let scene = Scene::new("filled-in");
    let read = one_transaction(r#"[["r",1,null]]"#, r#"[["read",1,5]]"#);
    let history = one_transaction(r#"[["w",1,null]]"#, r#"[["write",1,5]]"#) + &read;
    let file = scene.file("chosen.jsonl", history);
    for model in ["rw-register", "multi-register", "long-fork"] {
        scene.whitewater(&format!("check {file} --model {model} --verify")).expect(VALID);
    }
    let file = scene.file("null.jsonl", one_transaction("null", r#"[["w",1,5]]"#) + &read);
    scene.whitewater(&format!("check {file} --model rw-register")).expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn a_kafka_completion_must_have_the_invoked_sends() {
    let scene = Scene::new("kafka-mismatch");
    let poll = one_transaction(r#"[["poll"]]"#, r#"[["poll",{"a":[[0,7]]}]]"#);
    for (completed, code) in [
        (r#"[["send","a",[0,7]],["poll",{}]]"#, VALID),
        (r#"[["send","a",[0,7]]]"#, UNKNOWN),
        (r#"[["poll",{}],["send","a",[0,7]]]"#, UNKNOWN),
    ] {
        let history = one_transaction(r#"[["send","a",7],["poll"]]"#, completed) + &poll;
        let file = scene.file("kafka.jsonl", history);
        scene.whitewater(&format!("check {file} --model kafka")).expect(code);
    }
}

#[test]
#[ignore = "second tier"]
fn registers_with_one_initial_value_may_repeat_values() {
    let scene = Scene::new("init-repeats");
    let write = |value: u8| {
        let steps = format!(r#"[["w","x",{value}]]"#);
        one_transaction(&steps, &steps)
    };
    for (x, y, code) in [(2, 0, VALID), (1, 0, VIOLATION), (2, 1, VIOLATION)] {
        let read = format!(r#"[["r","x",{x}],["r","y",{y}]]"#);
        let read = one_transaction(r#"[["r","x",null],["r","y",null]]"#, &read);
        let history = [2, 1, 2].map(write).concat() + &read;
        let file = scene.file("repeats.jsonl", &history);
        scene.whitewater(&format!("check {file} --init 0")).expect(code);
        // Jepsen names a transaction `read` or `write` if all its micro-operations are of that
        // kind.
        let named = history
            .replace(r#""txn","value":[["w""#, r#""write","value":[["w""#)
            .replace("txn", "read");
        let file = scene.file("named.jsonl", named);
        for init in ["0", r#"{"y":0} --verify"#] {
            let args = format!("check {file} --model multi-register --init {init}");
            scene.whitewater(&args).expect(code);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn an_absent_counter_counts_as_zero() {
    let scene = Scene::new("absent-counter");
    let read = |value: &str| format!("0 :invoke :read nil\n0 :ok :read {value}\n");
    let add = "0 :invoke :add 4\n0 :ok :add 4\n";
    for (last, flags, code) in
        [("4", "", VALID), ("4", "--verify", VALID), ("nil", "--model counter --verify", VIOLATION)]
    {
        let file = scene.file("history.txt", read("nil") + add + &read(last));
        scene.whitewater(&format!("check {file} {flags}")).expect(code);
    }
}

#[test]
#[ignore = "second tier"]
fn multi_registers_under_different_keys_are_independent() {
    let scene = Scene::new("independent-stores");
    for (key, read, code) in [(2, "nil", VALID), (2, "7", VIOLATION), (1, "nil", VIOLATION)] {
        let history = format!(
            "0 :invoke :write [1 [[:w 1 7]]]\n0 :ok :write [1 [[:w 1 7]]]\n\
             0 :invoke :read [{key} [[:r 1 nil]]]\n0 :ok :read [{key} [[:r 1 {read}]]]\n"
        );
        let file = scene.file("history.txt", history);
        scene.whitewater(&format!("check {file} --model multi-register")).expect(code);
    }
}
