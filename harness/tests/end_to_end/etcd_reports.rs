//! `whitewater check` on etcd robustness reports, and on `revisioned-kv` histories.

use std::process::Command;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::Scene;

const OPERATIONS: &str = "report/client-1/operations.json";
const WATCHES: &str = "report/client-2/watch.json";

fn put(value: &str, revision: i64) -> Json {
    let step = json!({"Type": "put-operation", "Put": {"Key": "k", "Value": {"Value": value}}});
    json!({
        "Input": {"Type": "txn", "Txn": {"OperationsOnSuccess": [step]}},
        "Output": {"Txn": {"Results": [{}]}, "Revision": revision},
    })
}

fn get_at_2(value: Json, revision: i64) -> Json {
    let kv = json!({"Key": "k", "Value": value, "ModRevision": 2});
    json!({
        "Input": {"Type": "range", "Range": {"Start": "k", "Revision": 2}},
        "Output": {"Range": {"KVs": [kv], "Count": 1}, "Revision": revision},
    })
}

fn sequence(records: Vec<Json>) -> String {
    let line = |(at, mut record): (i64, Json)| {
        (record["Call"], record["Return"]) = ((2 * at).into(), (2 * at + 1).into());
        format!("{record:#}\n")
    };
    (1..).zip(records).map(line).collect()
}

fn watch(revisions: &[i64]) -> String {
    let event =
        |at| json!({"Type": "put-operation", "Key": "k", "Value": {"Value": "a"}, "Revision": at});
    let responses: Json = revisions.iter().map(|at| json!({"Events": [event(at)]})).collect();
    format!("{:#}\n", json!({"Request": {"Key": "k", "Revision": 2}, "Responses": responses}))
}

#[test]
#[ignore = "second tier"]
fn requests_are_judged_with_their_revisions() {
    let scene = Scene::new("etcd-requests");
    let with = |part: &str, field: &str, value: Json| {
        let mut record = put("a", 2);
        record[part][field] = value;
        record
    };
    let flat = json!({
        "Input": {"Type": "txn", "Txn": {"Ops": [{"Type": "put", "Key": "k", "Value": {"Value": "a"}}]}},
        "Output": {"Err": {}},
    });
    let long = put("abcdefghijklmnopqrstuvwxyz", 2);
    for (records, code, said) in [
        (vec![put("a", 2), put("b", 3), put("c", 2)], VIOLATION, "fell from 3 to 2"),
        (
            vec![put("a", 2), put("b", 3), get_at_2(json!({"Value": "b"}), 3)],
            VIOLATION,
            r#"read-at-revision violated at revision 2, key "k""#,
        ),
        (vec![flat, get_at_2(json!({"Value": "a"}), 2)], VALID, "up to revision 2"),
        (vec![long, get_at_2(json!({"Hash": 0xb0bc_0c82_u32}), 2)], VALID, "up to revision 2"),
        (vec![put("a", 29)], VALID, "revisions up to 28"),
        (vec![with("Output", "Term", 4.into())], VALID, "response field `Term`"),
        (vec![with("Input", "Sort", 1.into())], UNKNOWN, "unknown request field `Sort`"),
        (vec![with("Input", "Type", "move".into())], UNKNOWN, "etcd:move"),
    ] {
        scene.file("operations.json", sequence(records));
        let done = scene.whitewater("check operations.json --verbose").expect(code);
        assert!(done.words().contains(said), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn watches_are_judged_and_wals_are_named() {
    let scene = Scene::new("etcd-watches");
    scene.file(OPERATIONS, sequence(vec![put("a", 2), put("a", 3)]));
    scene.file("report/server-n1/member/wal/0.wal", "");
    for (revisions, code, said) in [
        (&[2, 3][..], VALID, "WALs"),
        (&[2, 3, 3], VIOLATION, "watch-unique"),
        (&[3], VIOLATION, "client-2/watch.json:1:"),
    ] {
        scene.file(WATCHES, watch(revisions));
        scene.whitewater("check report --report page.html").expect(code);
        let page = std::fs::read_to_string(scene.path("page.html")).unwrap();
        assert!(page.contains("header revisions of watch responses"));
        let mut tar = Command::new("tar");
        tar.args(["cf", "report.tar", "report"]).current_dir(scene.path(""));
        assert!(tar.status().unwrap().success());
        for subject in ["report", "report.tar"] {
            let done = scene.whitewater(&format!("check {subject} --format json")).expect(code);
            assert!(done.stdout.contains(said), "{done}");
        }
    }
    scene.whitewater(&format!("check {OPERATIONS}")).expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn a_report_is_recognised_in_a_pipe() {
    let scene = Scene::new("etcd-pipe");
    let file = scene.file("all.json", sequence(vec![put("a", 2)]) + &watch(&[2, 2]));
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"cat "$1" | "$0" check -"#, env!("CARGO_BIN_EXE_whitewater"), &file]);
    scene.spawn(shell, "", &[]).finish().expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn ordinary_events_are_recognised() {
    let scene = Scene::new("etcd-events");
    let page = include_str!("../../../docs/reference/models.md");
    let jsonl = page.split_once("```json\n").unwrap().1.split_once("```").unwrap().0;
    let edn = r#"{:process 0 :type :invoke :f :put :value {:key "k" :value "a"}}
{:process 0 :type :ok :f :put :value {:revision 2}}
{:process 0 :type :invoke :f :range :value {:key "k"}}
{:process 0 :type :ok :f :range :value {:revision 2 :kvs [{:key "k" :value "a"}]}}
"#;
    for history in [jsonl, edn] {
        scene.file("history", history);
        scene.whitewater("check history").expect(VALID);
        scene.file("history", history.replacen(r#""a""#, r#""b""#, 1));
        scene.whitewater("check history --model revisioned-kv").expect(VIOLATION);
    }
}

#[test]
#[ignore = "second tier"]
fn reproduce_translates_the_requests_of_a_report() {
    let Some(scene) = crate::reproducing::amnesiac("etcd-reproduce") else { return };
    scene.file(OPERATIONS, sequence(vec![put("a", 2), put("b", 3), put("c", 2)]));

    let flags = "--system s.toml --env WORKLOAD=revisioned-kv --runs 1 --jobs 1 --budget 10m";
    let found =
        scene.whitewater(&format!("reproduce report {flags} --shrink 0s --format json")).json();
    assert!(found["workload"] == "revisioned-kv" && found["operations"] == 3, "{found}");
    assert_eq!(found["untranslated"], json!({}));
}
