//! Workloads of Jepsen and Maelstrom, in the form in which those tools record them.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;

/// Sequential operations, separated by `;`: `PROCESS F ARGUMENT -> TYPE VALUE`, or `wait` for 10 s.
fn edn(operations: &str) -> String {
    let (mut text, mut time) = (String::new(), 0_u64);
    for operation in operations.split(';').map(str::trim) {
        let Some((invocation, completion)) = operation.split_once(" -> ") else {
            time += 10_000_000_000;
            continue;
        };
        let words: Vec<&str> = invocation.splitn(3, ' ').collect();
        let [process, f, argument] = words[..] else { panic!("{operation}") };
        let completion = completion.split_once(' ').unwrap_or((completion, argument));
        for (kind, value) in [("invoke", argument), completion] {
            text += &format!(
                "{{:time {time} :process {process} :type :{kind} :f :{f} :value {value}}}\n"
            );
        }
    }
    text
}

/// Each line of `table` is `OPERATIONS | FLAGS | VERDICT | TEXT`; `prefix` precedes the operations.
fn expect(name: &str, prefix: &str, table: &str) {
    let scene = Scene::new(name);
    for row in table.trim().lines() {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let [operations, flags, verdict, text] = cells[..] else { panic!("{row}") };
        let code = match verdict {
            "valid" => VALID,
            "violation" => VIOLATION,
            "unknown" => UNKNOWN,
            _ => USAGE,
        };
        println!("{row}");
        scene.file("h.edn", edn(&format!("{prefix}{operations}")));
        let done = scene.whitewater(&format!("check h.edn {flags}")).expect(code);
        assert!(done.words().contains(text), "{row}: {done}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_operations_select_the_model_unless_several_disagree() {
    let table = r#"
        0 echo "a" -> ok {:type "echo_ok", :echo "a"} | | valid | model echo
        0 echo "a" -> ok {:type "echo_ok", :echo "b"} | | violation |
        0 write [1 "a"] -> ok; 0 write [1 "b"] -> ok; 0 read [1 "a"] -> ok | | violation |
        0 write [1 1] -> ok; 1 read [5000000 nil] -> ok | | valid |
        0 generate nil -> ok 1; 1 generate nil -> ok 1 | | violation | twice
        0 broadcast 1 -> ok; 1 read nil -> ok []; wait; 1 read nil -> ok [1] | | valid | g-set
        0 broadcast 1 -> ok; 0 broadcast 2 -> ok; wait; 1 read nil -> ok nil | | violation | such as 1, 2
        0 add 3 -> ok; 1 read nil -> ok 0; wait; 1 read nil -> ok 3 | | unknown | --model pn-counter
        0 add 3 -> ok; 1 read nil -> ok 0; wait; 1 read nil -> info | | unknown | --model pn-counter
        0 add 3 -> ok; 1 read nil -> ok 0; wait; 1 read nil -> ok 3 | --model counter | violation |
        0 add 3 -> ok; 1 read nil -> ok 9; wait; 1 read nil -> ok 3 | | violation |
        0 add 3 -> ok; wait; 1 read nil -> ok 0 | | violation |
        0 add 3 -> ok; 1 read nil -> ok []; 1 read nil -> ok [3] | | unknown | --model g-set
        0 add 3 -> ok; 0 remove 3 -> ok; wait; 1 read nil -> ok [3] | | violation |
        0 acquire nil -> ok 5; 0 release nil -> ok; 1 acquire nil -> ok 6 | | valid | 2 checks held
        0 lock nil -> ok 5; 0 unlock nil -> ok; 1 lock nil -> ok 4 | | unknown | tokens do not increase
        0 acquire nil -> ok 5; 1 acquire nil -> ok 6 | | violation |
    "#;
    expect("inference", "", table);
}

#[test]
#[ignore = "second tier"]
fn no_observation_is_ignored_silently() {
    let table = r#"
        0 acquire nil -> ok 5 | --model mutex | valid | not covered: the values that acquire returns
        0 add 1 -> ok 7; 0 read nil -> ok 1 | | valid | not covered: the values that add returns
        0 add 1 -> ok; 0 read nil -> ok [1]; 0 read nil -> ok nil | --model set-full | violation | lacks 1
        0 add 1 -> ok; 0 read nil -> ok [1]; 0 read nil -> ok 7 | --model set-full | unknown | not a collection
        0 read nil -> ok [1]; 0 add 1 -> ok; 0 read nil -> ok [1] | | violation |
        0 add 1 -> ok; 0 read nil -> ok []; 0 read nil -> ok [1] | --model set-full | valid | 1 stale reads
        0 add 1 -> ok; 0 read nil -> ok "x"; 0 read nil -> ok 1 | --model pn-counter | unknown | not an integer
        0 acquire nil -> ok 5; 1 release nil -> info | | valid |
        0 txn [[:r 1 nil] [:w 1 1]] -> ok [[:r 1 1] [:w 1 1]] | --init unknown | valid |
        1 watch {:key "k" :revision 2} -> ok {:responses [{:progress 2}]}; 0 put {:key "j" :value 1} -> ok {:revision 2} | | violation | revision-order
        0 add 1 -> fail; 0 read nil -> ok [1] | --model set-full | violation | never added
        0 add 1 -> ok; 0 read nil -> ok [1]; 0 add 2 -> ok | --model set-full | valid | not covered: 1 elements
        0 add 1 -> ok; wait; 0 read nil -> ok "1" | --model g-set | unknown | not a collection
        0 write 1 -> ok; 0 read nil -> ok [1 2] | --model causal-reverse | violation | never written
        0 write [[:w 1 1]] -> ok; 0 read [[:r 1 nil]] -> ok [[:r 1 2]] | --model long-fork | violation | 1 and 2
    "#;
    expect("observations", "", table);
}

#[test]
#[ignore = "second tier"]
fn every_form_of_an_empty_dequeue_is_recognised() {
    let table = "
        1 dequeue nil -> ok 2; 1 dequeue nil -> ok :empty | --model total-queue | valid |
        1 dequeue nil -> ok :empty | --model total-queue | violation | lost elements: 2
        1 dequeue nil -> fail :exhausted | --model total-queue | violation |
        1 dequeue nil -> fail nil :error :empty | --model total-queue | violation |
        1 dequeue nil -> fail nil :error :empty | --model queue | valid | not covered: dequeues
        1 dequeue nil -> fail :empty | | unknown | lost elements: 2
        1 drain nil -> ok [2 3]; 0 enqueue 3 -> ok | | violation |
        1 dequeue nil -> fail nil :error :timeout | --model total-queue | unknown |
        0 enqueue 3 -> ok; 1 drain nil -> info; 2 drain nil -> ok [] | --model total-queue | unknown |
        1 drain nil -> info [2]; 2 drain nil -> ok [] | --model total-queue | valid |
        1 drain nil -> ok [1 2] | | unknown | --model total-queue
    ";
    expect("total-queue", "0 enqueue 1 -> ok; 0 enqueue 2 -> ok; 1 dequeue nil -> ok 1; ", table);
}

#[test]
#[ignore = "second tier"]
fn a_bank_has_opening_balances() {
    let table = r#"
        0 read nil -> ok {0 8}; 0 read nil -> ok {0 3, 1 5} | | valid | not covered: the total before
        0 read nil -> ok {0 3, 1 5} | --init {"0":8} | valid |
        0 read nil -> ok {0 4} | --init 4 | unknown |
        0 read nil -> ok {} | --init 4 | violation |
        0 read nil -> ok [3 5] | --init 4 | valid |
        0 read nil -> ok {0 3, 1 5} | --init {"0":9} | violation | summed to 9 in the beginning
        0 read nil -> ok nil | --init {"0":9} | violation | and later to 0
        0 read nil -> ok {0 3, 1 5} | --init 8 | unknown | balance of each account
        0 read nil -> ok {0 -1, 1 9} | --model ledger --init 4 | valid |
        0 read nil -> ok {0 -1, 1 9} | --model bank --init 4 | violation | holds -1
        0 read nil -> ok {0 -1, 1 9} | | unknown | --model ledger --init unknown
        0 read nil -> ok {0 8} | --init true | refused | neither a balance
    "#;
    expect("bank", "0 transfer {:from 0, :to 1, :amount 5} -> ok; ", table);
}

#[test]
#[ignore = "second tier"]
fn kafka_histories_show_jepsens_anomalies() {
    let prefix = "0 send [[:send 7 :a] [:send 7 :b]] -> ok [[:send 7 [0 :a]] [:send 7 [2 :b]]]; \
                  0 send [[:send 7 :c]] -> ok [[:send 7 [3 :c]]]; 1 assign [7] -> ok; ";
    let table = "
        <[0 :a] [2 :b]>; <[3 :c]> | | valid |
        <[0 :a]>; <[3 :c]> | | violation | poll-skip on key 7
        <[0 :a] [2 :b]>; <[2 :b] [3 :c]> | | violation | nonmonotonic-poll
        <[0 :a] [2 :b]>; 1 assign [7] -> ok; <[0 :a] [2 :b] [3 :c]> | | unknown | seek
        1 subscribe [7] -> ok; <[0 :a] [2 :b]>; <[2 :b] [3 :c]> | | valid | rebalance
        <[2 :b] [3 :c]> | | violation | lost-write
        2 assign [7] -> ok; 2 poll [[:poll]] -> info; <[2 :b] [3 :c]> | | unknown | may have consumed
        <[0 :b]> | | violation | inconsistent-offsets
        <[0 :a] [1 :a]> | | violation | duplicate
        0 send [[:send 7 :d]] -> fail; <[4 :d]> | | violation | G1a
        0 send [[:send 7 :d]] -> info [[:send 7 [3 :d]]]; <[0 :a] [2 :b] [3 :c]> | | valid |
        0 send [[:send 7 :d]] -> ok [[:send 7 [1 :d]]] | | violation | nonmonotonic-send
        1 txn [[:send 8 :d] [:poll]] -> ok [[:send 8 [0 :d]] [:poll {8 [[0 :d]]}]] | | violation | precommitted
        <[0 :a]>; 1 txn [[:poll]] -> fail [[:poll {7 [[2 :b]]}]]; <[2 :b] [3 :c]> | | valid |
        <[0 :a] [2 :b]>; wait; <> | | violation | unseen
        <[0 :a] [2 :b]>; <> | | unknown |
        <[0 :a] [2 :b]>; wait; 1 poll [[:poll]] -> info | | unknown | never polled
        <[0 :a] [2 :b]>; wait; 1 poll [[:poll]] -> ok | | valid | not covered: 1 messages
    ";
    // `<RECORDS>` is a successful poll by process 1.
    let table = table.replace("]>", "]]}]]").replace("<>", "<]}]]");
    expect("kafka", prefix, &table.replace('<', "1 poll [[:poll]] -> ok [[:poll {7 ["));

    let scene = Scene::new("kafka-cycle");
    let cycle = "{:process 0 :type :invoke :f :txn :value [[:send 1 :a] [:poll]]}
        {:process 1 :type :invoke :f :txn :value [[:send 2 :b] [:poll]]}
        {:process 0 :type :ok :f :txn :value [[:send 1 [0 :a]] [:poll {2 [[0 :b]]}]]}
        {:process 1 :type :ok :f :txn :value [[:send 2 [0 :b]] [:poll {1 [[0 :a]]}]]}\n";
    scene.file("h.edn", cycle);
    assert!(scene.whitewater("check h.edn").expect(VIOLATION).words().contains("G1c"));
}

#[test]
#[ignore = "second tier"]
fn a_maelstrom_store_is_judged_by_the_options_of_each_test() {
    let scene = Scene::new("maelstrom-store");
    let lagging = "0 add 3 -> ok; 1 read nil -> ok 0; wait; 1 read nil -> ok 3";
    let stale = "0 txn [[:w 1 1]] -> ok; 1 txn [[:r 1 nil]] -> ok";
    let tests = [
        ("echo", "0 echo 1 -> info", None, "unknown"),
        ("g-counter", lagging, None, "valid"),
        ("txn-rw-register", stale, Some("(:read-committed)"), "valid"),
        ("txn-rw-register", stale, Some("[:strict-serializable]"), "violation"),
        ("txn-rw-register", stale, None, "unknown"),
        (
            "txn-rw-register",
            "0 txn [[:r 1 nil]] -> ok [[:r 1 0]]",
            Some("(:read-committed)"),
            "unknown",
        ),
    ];
    for (day, (workload, operations, levels, _)) in (1..).zip(tests) {
        let folder = format!("store/{workload}/2024010{day}T000000.000Z");
        scene.file(&format!("{folder}/history.edn"), edn(operations));
        if let Some(levels) = levels {
            let log = format!(
                "Running test:\n{{:db maelstrom.db\n :workload :{workload}\n :consistency-models {levels}}}\n"
            );
            scene.file(&format!("{folder}/jepsen.log"), log);
        }
    }
    let mut tar = std::process::Command::new("tar");
    assert!(
        tar.args(["cf", "store.tar", "store"])
            .current_dir(scene.path(""))
            .status()
            .unwrap()
            .success()
    );
    for store in ["store", "store.tar"] {
        let json =
            scene.whitewater(&format!("check {store} --format json")).expect(VIOLATION).json();
        for (at, (.., verdict)) in tests.iter().enumerate() {
            assert_eq!(json[at]["verdict"], *verdict, "{}", json[at]);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_stream_loses_only_messages_that_nothing_removed() {
    let prefix =
        "0 publish {:value 7} -> ok {:sequence 1}; 0 publish {:value 8} -> ok {:sequence 3};";
    let table = r#"
        1 read {:from 1} -> ok {:messages []} | | valid | model stream
        1 read {:from 1} -> < | | violation | lost-message
        1 read {:from 1 :via "mirror"} -> < | | violation | unmirrored-message
        2 delete {:sequence 1} -> info; 1 read {:from 1} -> < | | valid |
        2 delete {:sequence 1} -> fail; 1 read {:from 1} -> < | | violation | lost-message
        1 read {:from 1} -> <; 2 purge {} -> ok | | violation | lost-message
        1 read {:from 1 :skip 1} -> < | | unknown | unknown field
        1 publish {:value 9} -> ok {:sequence 2} | | violation | nonmonotonic-sequence
        1 fence {:value 9} -> info | | unknown | time to recover
        1 fence {:value 9} -> info; wait; 2 fence {:value 10} -> fail | | unknown | time to recover
        1 fence {:value 9} -> ok {:sequence 4}; 1 scan {:until 4} -> ok {:last 0} | | unknown | time to recover
        2 purge {} -> info; 1 scan {} -> ok {:last 3} | | valid |
        2 purge {} -> info; 1 scan {} -> ok {:last 3 :messages [{:sequence 1 :value 7}]} | | violation | lost-message
        1 drop {} -> ok; 1 create {} -> ok | | unknown | reused
    "#;
    expect("stream", prefix, &table.replace('<', "ok {:messages [{:sequence 3 :value 8}]}"));
}
