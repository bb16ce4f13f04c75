//! Histories as other tools and people write them: each is read as what it says, or refused.

use std::io::Write as _;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;

/// Operations of one process after the other, in EDN: `f`, what it is given, how it ends.
fn edn(operations: &[(&str, &str, &str)]) -> String {
    let mut text = String::new();
    for (process, (f, given, end)) in operations.iter().enumerate() {
        text += &format!("{{:process {process}, :type :invoke, :f :{f}, :value {given}}}\n");
        text += &format!("{{:process {process}, {end}, :f :{f}}}\n");
    }
    text
}

/// Operations, flags, exit code and what is said.
type Case = (&'static [(&'static str, &'static str, &'static str)], &'static str, u8, &'static str);

const CASES: &[Case] = &[
    // What the server answers is what was written.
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
        // A write of unknown outcome brought the value that nothing else explains.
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
        // Versions before what was written, as etcd's register has them.
        &[
            ("write", "[nil 3]", ":type :ok :value [1 3]"),
            ("cas", "[nil [3 4]]", ":type :ok :value [2 [3 4]]"),
            ("read", "[nil nil]", ":type :ok :value [2 4]"),
        ],
        "",
        VALID,
        "",
    ),
    // Values that name their key.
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
    // Documents that have such fields, where reads name no key.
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
    // Words for nothing, unless they were put there.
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
        // It says that it wrote nothing.
        &[
            ("write", "1", ":type :ok"),
            ("write", "2", ":type :ok :value false"),
            ("read", "nil", ":type :ok :value 1"),
        ],
        "",
        VALID,
        "",
    ),
    // A try-lock that is refused found the lock held.
    (
        &[("acquire", "nil", ":type :ok"), ("acquire", "nil", ":type :ok :value false")],
        "",
        VALID,
        "",
    ),
    (&[("acquire", "nil", ":type :ok :value false")], "", VIOLATION, ""),
    // An absent key is an observation, in whatever form.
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
    (&[("write", "1", ":type :ok"), ("read", "nil", ":type :fail :error :timeout")], "", VALID, ""),
    // No register, and no model at all.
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
        "",
        VALID,
        "",
    ),
    (
        &[("enqueue", "1", ":type :ok :value false"), ("dequeue", "nil", ":type :ok :value nil")],
        "",
        VALID,
        "",
    ),
    // Appends answer an index from 0 or 1, or repeat what was appended.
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
        // An entry that was there may be lost.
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
    // Beginnings.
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
    // Little or nothing.
    (&[("write", "1", ":type :info")], "", VALID, "nothing succeeded"),
    (&[("write", "1", ":type :ok")], "--min-ok 2", UNKNOWN, "1 operations succeeded"),
];

#[test]
fn operations_are_judged_by_what_they_say() {
    let scene = Scene::new("formats-operations");
    for (operations, flags, code, said) in CASES {
        scene.file("h.edn", edn(operations));
        let done = scene.whitewater(&format!("check h.edn {flags}")).expect(*code);
        assert!(done.words().contains(said), "{operations:?} {flags}: {done}");
    }
}

#[test]
fn the_first_operation_that_cannot_be_ordered_is_told() {
    let scene = Scene::new("formats-first");
    // Writes count up, and after the first hundred every read is stale.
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
fn operations_with_times_and_reports_of_etcd_are_read() {
    let scene = Scene::new("formats-times");
    // What one client reads another one wrote, earlier but further down.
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
