//! History conventions of other tools: each is interpreted correctly or refused.

use std::io::Write as _;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;

/// A sequential history in EDN. Each operation is `f`, its argument and its completion.
fn edn(operations: &[(&str, &str, &str)]) -> String {
    let mut text = String::new();
    for (process, (f, given, end)) in operations.iter().enumerate() {
        text += &format!("{{:process {process}, :type :invoke, :f :{f}, :value {given}}}\n");
        text += &format!("{{:process {process}, {end}, :f :{f}}}\n");
    }
    text
}

/// Operations, flags, exit code and expected output.
type Case = (&'static [(&'static str, &'static str, &'static str)], &'static str, u8, &'static str);

const CASES: &[Case] = &[
    // The completion of a write carries the stored value.
    (
        &[("write", "nil", ":type :ok :value 7"), ("read", "nil", ":type :ok :value 7")],
        "",
        VALID,
        "",
    ),
    (
        &[("write", "nil", ":type :ok :value 7"), ("read", "nil", ":type :ok :value 8")],
        "",
        VIOLATION,
        "",
    ),
    (
        &[("write", "3", ":type :ok :value [6 3]"), ("read", "nil", ":type :ok :value [6 3]")],
        "",
        VALID,
        "",
    ),
    (
        // Only the indeterminate write explains the value that was read.
        &[
            ("write", "3", ":type :ok :value [6 3]"),
            ("write", "4", ":type :info :value :timeout"),
            ("read", "nil", ":type :ok :value [7 4]"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("write", "3", ":type :ok :value [6 3]"),
            ("write", "4", ":type :ok :value [7 4]"),
            ("read", "nil", ":type :ok :value [6 3]"),
        ],
        "",
        VIOLATION,
        "",
    ),
    (
        // Values are `[version value]` pairs, as in Jepsen's etcd register test.
        &[
            ("write", "[nil 3]", ":type :ok :value [1 3]"),
            ("cas", "[nil [3 4]]", ":type :ok :value [2 [3 4]]"),
            ("read", "[nil nil]", ":type :ok :value [2 4]"),
        ],
        "",
        VALID,
        "",
    ),
    // Each value includes its key.
    (
        &[
            ("write", "{:key 1 :value 5}", ":type :ok :value {:key 1 :value 5}"),
            ("write", "{:key 2 :value 6}", ":type :ok"),
            ("read", "{:key 1}", ":type :ok :value {:key 1 :value 5}"),
            ("cas", "{:key 2 :old 6 :new 7}", ":type :ok"),
            ("read", "{:key 2}", ":type :ok :value 7"),
        ],
        "",
        VALID,
        "on 2 keys",
    ),
    (
        &[
            ("write", "{:key 1 :value 5}", ":type :ok"),
            ("write", "{:key 2 :value 6}", ":type :ok"),
            ("read", "{:key 1}", ":type :ok :value {:key 1 :value 6}"),
        ],
        "",
        VIOLATION,
        "",
    ),
    // If reads name no key, `:key` and `:value` are ordinary fields of a document.
    (
        &[
            ("write", "{:key 1 :value 5}", ":type :ok"),
            ("read", "nil", ":type :ok :value {:key 1 :value 5}"),
            ("write", "{:key 2 :value 6}", ":type :ok"),
            ("cas", "[{:key 2 :value 6} {:key 1 :value 7}]", ":type :ok"),
            ("read", "nil", ":type :ok :value {:value 7 :key 1}"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("write", "{:key 1 :value 5}", ":type :ok"),
            ("write", "{:key 2 :value 6}", ":type :ok"),
            ("read", "nil", ":type :ok :value {:key 1 :value 5}"),
        ],
        "",
        VIOLATION,
        "",
    ),
    // `:empty` and `:not-found` mean absence, unless they were written as values.
    (
        &[
            ("enqueue", "1", ":type :ok"),
            ("dequeue", "nil", ":type :ok :value 1"),
            ("dequeue", "nil", ":type :ok :value :empty"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[("enqueue", "1", ":type :ok"), ("dequeue", "nil", ":type :ok :value :empty")],
        "",
        VIOLATION,
        "",
    ),
    (&[("read", "nil", ":type :ok :value :not-found"), ("write", "1", ":type :ok")], "", VALID, ""),
    (
        &[("write", ":empty", ":type :ok"), ("read", "nil", ":type :ok :value :empty")],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("write", ":empty", ":type :ok"),
            ("write", "1", ":type :ok"),
            ("read", "nil", ":type :ok :value :empty"),
        ],
        "",
        VIOLATION,
        "",
    ),
    (
        &[("write", "1", ":type :ok :value 2"), ("read", "nil", ":type :ok :value 1")],
        "",
        USAGE,
        "if it stored the result",
    ),
    (
        &[("write", "1", ":type :ok :value :ok"), ("read", "nil", ":type :ok :value 1")],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("write", "1", ":type :ok"),
            ("cas", "[1 2]", ":type :ok :value false"),
            ("read", "nil", ":type :ok :value 2"),
        ],
        "",
        VIOLATION,
        "",
    ),
    (
        // A result of `false` means that the write had no effect.
        &[
            ("write", "1", ":type :ok"),
            ("write", "2", ":type :ok :value false"),
            ("read", "nil", ":type :ok :value 1"),
        ],
        "",
        VALID,
        "",
    ),
    // A failed try-lock implies that the lock was held.
    (
        &[("acquire", "nil", ":type :ok"), ("acquire", "nil", ":type :ok :value false")],
        "",
        VALID,
        "",
    ),
    (&[("acquire", "nil", ":type :ok :value false")], "", VIOLATION, ""),
    // Error 20 (key does not exist) counts as a read of nil, as a number or in a map.
    (&[("write", "1", ":type :ok"), ("read", "nil", ":type :fail :error 20")], "", VIOLATION, ""),
    (
        &[
            ("write", "1", ":type :ok"),
            ("read", "nil", ":type :fail :error {:code 20, :text \"x\"}"),
        ],
        "",
        VIOLATION,
        "",
    ),
    (
        &[("write", "1", ":type :ok"), ("read", "nil", ":type :fail :error :timeout")],
        "--min-ok 0",
        VALID,
        "",
    ),
    // These histories are not register histories, and some of them match no model.
    (
        &[
            ("write", "1", ":type :ok"),
            ("write", "2", ":type :ok"),
            ("read", "nil", ":type :ok :value #{1 2}"),
        ],
        "",
        USAGE,
        "no register",
    ),
    (
        &[("write", "[[:w 1 1] [:w 2 1]]", ":type :ok :value [[:w 1 1] [:w 2 1]]")],
        "",
        USAGE,
        "a transaction",
    ),
    (&[("add", "1", ":type :ok"), ("read", "nil", ":type :ok :value #{1}")], "", VALID, ""),
    (&[("add", "1", ":type :ok"), ("read", "nil", ":type :ok :value 1")], "", VALID, ""),
    (
        &[
            ("add", "1", ":type :ok"),
            ("remove", "1", ":type :ok :value 1"),
            ("read", "nil", ":type :ok :value #{}"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("add", "1", ":type :ok"),
            ("remove", "1", ":type :ok"),
            ("read", "nil", ":type :ok :value #{1}"),
        ],
        "",
        VIOLATION,
        "",
    ),
    // Keys.
    (
        &[
            ("write", "[{:a 1} 1]", ":type :ok :value [{:a 1} 1]"),
            ("write", "[#{1 2} 5]", ":type :ok :value [#{2 1} 5]"),
            ("read", "[{:a 1} nil]", ":type :ok :value [{:a 1} 1]"),
        ],
        "",
        VALID,
        "2 keys",
    ),
    (
        &[
            ("write", "[1 1]", ":type :ok :value [1 1]"),
            ("read", "[1 nil]", ":type :ok :value [1 1]"),
            ("read", "nil", ":type :ok :value 9"),
        ],
        "",
        USAGE,
        "has no key",
    ),
    // Queues.
    (
        &[
            ("enqueue", "1", ":type :ok"),
            ("enqueue", "2", ":type :ok"),
            ("dequeue", "nil", ":type :ok :value 2"),
        ],
        "",
        UNKNOWN,
        "--model unordered-queue",
    ),
    (&[("enqueue", "1", ":type :ok"), ("dequeue", "nil", ":type :ok :value 2")], "", VIOLATION, ""),
    (
        &[
            ("enqueue", "1", ":type :ok"),
            ("enqueue", "2", ":type :ok"),
            ("dequeue", "nil", ":type :ok :value 2"),
        ],
        "--model queue",
        VIOLATION,
        "",
    ),
    (
        &[
            ("enqueue", "1", ":type :ok"),
            ("enqueue", "2", ":type :ok"),
            ("drain", "nil", ":type :ok :value [1 2]"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("enqueue", "1", ":type :ok"),
            ("enqueue", "2", ":type :ok"),
            ("drain", "nil", ":type :ok :value [2]"),
        ],
        "--model unordered-queue",
        VIOLATION,
        "",
    ),
    (
        &[("enqueue", "1", ":type :ok"), ("drain", "nil", ":type :info :value :crashed")],
        "--min-ok 0",
        VALID,
        "",
    ),
    (
        &[("enqueue", "1", ":type :ok :value false"), ("dequeue", "nil", ":type :ok :value nil")],
        "",
        VALID,
        "",
    ),
    // An append returns a 0-based index, a 1-based index, or the appended value.
    (
        &[
            ("append", "7", ":type :ok :value 7"),
            ("append", "8", ":type :ok :value 8"),
            ("read", "nil", ":type :ok :value [7 8]"),
        ],
        "",
        VALID,
        "",
    ),
    (
        &[
            ("append", "7", ":type :ok :value 7"),
            ("append", "8", ":type :ok :value 8"),
            ("read", "nil", ":type :ok :value [8]"),
        ],
        "",
        VIOLATION,
        "",
    ),
    (
        &[("append", "7", ":type :ok :value 1"), ("append", "8", ":type :ok :value 2")],
        "--model log",
        VALID,
        "",
    ),
    (
        &[("append", "7", ":type :ok :value 1"), ("append", "8", ":type :ok :value 1")],
        "--model log",
        VIOLATION,
        "",
    ),
    (
        &[("append", "7", ":type :ok :value 1")],
        "--model log",
        USAGE,
        "a violation if they return 0-based indexes",
    ),
    (
        // Ambiguous: the indexes are 1-based, or the indeterminate append was applied and lost.
        &[
            ("append", "7", ":type :info"),
            ("append", "8", ":type :ok :value 1"),
            ("append", "9", ":type :ok :value 2"),
            ("read", "nil", ":type :ok :value [8 9]"),
        ],
        "",
        USAGE,
        "a violation if they return 0-based indexes",
    ),
    (&[("append", "7", ":type :ok :value true")], "--model log", VALID, ""),
    // Initial states.
    (
        &[("read", "[:a nil]", ":type :ok :value [:a 5]")],
        "--model cas-register --init {\"a\":5}",
        VALID,
        "",
    ),
    (
        &[("read", "[:b nil]", ":type :ok :value [:b 5]")],
        "--model cas-register --init {\"a\":5}",
        VIOLATION,
        "",
    ),
    (&[("read", "nil", ":type :ok :value 5")], "--model cas-register --init unknown", VALID, ""),
    (
        &[("read", "nil", ":type :ok :value 5"), ("read", "nil", ":type :ok :value 6")],
        "--model cas-register --init unknown",
        VIOLATION,
        "for every initial state",
    ),
    (&[("release", "nil", ":type :ok")], "--init unknown", VALID, ""),
    (
        &[("add", "1", ":type :ok")],
        "--init unknown --model set",
        USAGE,
        "give the initial state of the set",
    ),
    // Few or no successful operations.
    (&[("write", "1", ":type :info")], "", UNKNOWN, "nothing succeeded"),
    (&[("write", "1", ":type :ok")], "--min-ok 2", UNKNOWN, "1 operations succeeded"),
];

#[test]
#[ignore = "second tier"]
fn operation_conventions_are_interpreted_or_refused() {
    let scene = Scene::new("formats-operations");
    for (operations, flags, code, said) in CASES {
        scene.file("h.edn", edn(operations));
        let done = scene.whitewater(&format!("check h.edn {flags}")).expect(*code);
        assert!(done.words().contains(said), "{operations:?} {flags}: {done}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_first_non_linearizable_operation_is_reported() {
    let scene = Scene::new("formats-first");
    // The written values increase, and every read after the first hundred writes is stale.
    let mut text = String::new();
    for number in 0..3_000 {
        let seen = if number < 100 { number } else { number - 1 };
        for (kind, f, value) in [
            ("invoke", "write", number.to_string()),
            ("ok", "write", number.to_string()),
            ("invoke", "read", "null".to_owned()),
            ("ok", "read", seen.to_string()),
        ] {
            text +=
                &format!("{{\"process\":0,\"type\":\"{kind}\",\"f\":\"{f}\",\"value\":{value}}}\n");
        }
    }
    scene.file("stale.jsonl", text);
    let done = scene.whitewater("check stale.jsonl").expect(VIOLATION);
    assert!(done.stdout.contains("line 403-404: process 0 read -> 99"), "{done}");
    assert!(!done.stdout.contains("line 407-408"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn operations_with_times_and_reports_of_etcd_are_read() {
    let scene = Scene::new("formats-times");
    // The write precedes the read in time, but follows it in the file.
    let put = r#"{"client":1,"op":"put","key":"x","value":7,"start":1.5,"end":2.5}"#;
    let get = r#"{"client":0,"op":"get","key":"x","value":7,"start":3.0,"end":4.0}"#;
    scene.file("ops.jsonl", format!("{get}\n{put}\n"));
    scene.whitewater("check ops.jsonl").expect(VALID);
    let late = get.replace("3.0", "0.25").replace("4.0", "1.25");
    scene.file("ops.jsonl", format!("{late}\n{put}\n"));
    scene.whitewater("check ops.jsonl").expect(VIOLATION);
    scene.file("not-text.jepsen", "JEPSEN\0\0\0\u{1}");
    let done = scene.whitewater("check not-text.jepsen").expect(USAGE);
    assert!(done.stderr.contains("history.edn"), "{done}");
    let mut gzip = std::fs::File::create(scene.path("history.txt")).unwrap();
    gzip.write_all(b"0\t:invoke\t:read\tnil\n0\t:ok\t:read\tnil\n").unwrap();
    scene.whitewater("check history.txt --model cas-register").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn one_client_of_a_report_is_not_judged_alone() {
    let scene = Scene::new("formats-clients");
    let operation = |kind: &str, times: &str| format!("{{\"ClientId\":1,{kind},{times}}}\n");
    let put = operation(
        r#""Input":{"Type":"txn","Txn":{"OperationsOnSuccess":[{"Type":"put-operation","Put":{"Key":"k","Value":{"Value":"1"}}}]}},"Output":{"Txn":{"Results":[{}]},"Revision":2}"#,
        r#""Call":1,"Return":2"#,
    );
    let get = operation(
        r#""Input":{"Type":"range","Range":{"Start":"k"}},"Output":{"Range":{"KVs":[{"Key":"k","Value":{"Value":"1"},"ModRevision":2}],"Count":1}}"#,
        r#""Call":3,"Return":4"#,
    );
    scene.file("report/client-1/operations.json", put.clone());
    scene.file("report/client-2/operations.json", get.clone());
    let done = scene.whitewater("check report/client-2/operations.json").expect(USAGE);
    assert!(done.stderr.contains("one client out of 2"), "{done}");
    scene.file("all.json", put + &get);
    scene.whitewater("check all.json").expect(VALID);
}
