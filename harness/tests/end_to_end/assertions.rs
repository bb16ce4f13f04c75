//! SDK assertions, `--binary` and `--env`, with a wrapper around the reference node.

use std::os::unix::fs::PermissionsExt as _;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::json;

use crate::own_networks::{allows_with, raft};
use crate::scene::{Scene, check};
use crate::support::whitewater;

const FLAGS: &str =
    "--system ./s.toml --binary own --mode lockstep --nodes 3 --time-limit 1s --min-ok 1";

/// A system whose build fails, and a script `own` that reports the conditions `$SAFE` and `$RARE`.
fn scene(name: &str, modes: &str) -> Scene {
    let scene = Scene::new(name);
    let system = format!(
        r#"name = "s"
command = ["/no/such/node", "reference-node", "--mode", "{{mode}}", "--config", "{{config}}"]
build = ["false"]
modes = ["{modes}"]
antithesis = true
env = {{ SAFE = "true", RARE = "false" }}
model = {{ family = "raft", durable = true, retry_safe = true, peer_delivery = "lossy" }}"#
    );
    scene.file("s.toml", system);
    let script = r#"#!/bin/sh
say() {
  printf '{"antithesis_assert":{"assert_type":"%s","message":"%s","condition":%s,"hit":true,' "$@"
  echo '"location":{"file":"a.go","begin_line":7},"details":{"term":3}}}'
}
say always safe "$SAFE" >"$ANTITHESIS_SDK_LOCAL_OUTPUT"
{ say sometimes rare "$RARE"; say sometimes '<never>' false; printf '{"torn'; } >"$ANTITHESIS_OUTPUT_DIR/sdk.jsonl"
"#;
    scene.file("own", format!("{script}exec '{}' \"$@\"\n", whitewater().display()));
    std::fs::set_permissions(scene.path("own"), std::fs::Permissions::from_mode(0o755)).unwrap();
    scene
}

#[test]
#[ignore = "second tier"]
fn a_failed_assertion_of_an_own_binary_is_replayed_and_shrunk() {
    let scene = scene("assertions-run", "lockstep");
    let run = format!("run {FLAGS} --faults none --seed 1 --out out --format json");
    let verdict = scene.whitewater(&format!("{run} --env SAFE=false")).expect(VIOLATION).json();
    let found = check(&verdict, "assertions");
    let headline = "Assertion failure: the assertion \"safe\" of n1 failed.";
    assert_eq!(found["reason"], format!("{headline} n1 failed always \"safe\" at a.go:7"));
    assert_eq!(found["evidence"]["failures"][0]["details"], json!({ "term": 3 }));
    assert_eq!(found["evidence"]["failures"][0]["time"], 0);
    scene.whitewater("replay out/latest --out again").expect(VIOLATION);
    let fixed = scene.whitewater("replay out/latest --out again --env SAFE=true").expect(UNKNOWN);
    assert!(
        fixed.words().starts_with("replay diverged") && fixed.stdout.contains("\nvalid"),
        "{fixed}"
    );
    assert!(fixed.words().contains("--env changes: \"SAFE\""), "{fixed}");
    scene.whitewater("shrink out/latest --out small.toml --env MORE={id}").expect(VALID);
    let small = std::fs::read_to_string(scene.path("small.toml")).unwrap();
    assert!(small.contains("[env]\nMORE = \"{id}\"\nSAFE = \"false\""), "{small}");
    scene.whitewater("run small.toml --out again").expect(VIOLATION);

    std::fs::write(scene.path("out/latest/nodes/n1/antithesis/0/local.jsonl"), "").unwrap();
    scene.whitewater("check out/latest").expect(VIOLATION);
    scene.whitewater(&format!("{run} --env SAFE=maybe")).expect(UNKNOWN);
    scene.whitewater(&format!("{run} --env =1")).expect(USAGE);
    scene.whitewater(&run).expect(VALID);
    scene.file("out/latest/nodes/n1/antithesis/0/local.jsonl", "");
    let verdict = scene.whitewater("check out/latest --format json").json();
    assert_eq!(check(&verdict, "assertions")["verdict"], "unknown");
}

#[test]
#[ignore = "second tier"]
fn merged_shards_list_only_assertions_that_neither_exercised() {
    let scene = scene("assertions-soak", "lockstep");
    for (shard, lacks_rare) in [(1, true), (2, false)] {
        let soak = format!(
            "soak {FLAGS} --faults none --seed 1 --runs 2 --vary env.RARE=false,true --shard {shard}/2 --out all/{shard}"
        );
        let done = scene.whitewater(&soak).expect(VALID);
        assert_eq!(done.words().contains("sometimes \"rare\""), lacks_rare, "{done}");
    }
    let page = std::fs::read_to_string(scene.path("all/1/latest/summary.md")).unwrap();
    assert!(page.contains("sometimes \"&lt;never>\""), "{page}");
    let merged = scene.whitewater("soak merge all --out merged --format json").expect(VALID).json();
    let exercised = &merged["exercised"];
    assert_eq!(exercised["sometimes_never"], json!(["<never>"]));
    assert_eq!(exercised["counts"]["elections"], 2);
    assert_eq!(exercised["counts"]["membership_changes"], 0);
}

#[cfg(target_arch = "x86_64")]
#[test]
#[ignore = "second tier"]
fn power_loss_does_not_erase_assertions() {
    let scene = scene("assertions-power-loss", "tcp");
    let script = scene.file(
        "kill.toml",
        "faults = []\n[[fault]]\nkind = \"kill-one\"\nat = \"100ms\"\nfor = \"100ms\"\ntargets = [\"n1\"]\n",
    );
    let run = format!(
        "run {script} {FLAGS} --no-trace --disk forget-unsynced --env SAFE=false --seed 1 --out out --format json"
    );
    let verdict = scene.whitewater(&run).expect(VIOLATION).json();
    let first = &check(&verdict, "assertions")["evidence"]["failures"][0];
    assert_eq!((&first["node"], &first["incarnation"]), (&json!("n1"), &json!(0)));
    assert!(scene.path("out/latest/nodes/n1/antithesis/1").exists());
}

#[test]
#[ignore = "second tier"]
fn a_client_program_is_built_and_its_assertions_are_judged() {
    let scene = Scene::new("assertions-client");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let record = json!({ "antithesis_assert": {
        "assert_type": "always", "message": "restored", "condition": false, "hit": true,
    } });
    let forward = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/forward.py");
    let report = format!("echo '{record}' >>\"$ANTITHESIS_OUTPUT_DIR/sdk.jsonl\"");
    scene.file("source", format!("{report}\nexec python3 '{forward}'\n"));
    let client = r#"[client]
build = ["cp", "{system_dir}/source", "{system_dir}/client"]
command = ["sh", "{system_dir}/client"]"#;
    let system = raft(&scene, client);
    for mode in ["tcp", "lockstep"] {
        let run = format!(
            "run --system {system} --mode {mode} --nodes 1 --faults none --time-limit 1s --rate 20 \
             --min-ok 1 --no-trace --out {mode} --format json"
        );
        let verdict = scene.whitewater(&run).expect(VIOLATION).json();
        let reason = &check(&verdict, "assertions")["reason"];
        assert!(reason.as_str().unwrap().ends_with("client program failed always \"restored\""));
        std::fs::remove_dir_all(scene.path(mode).join("latest/antithesis")).unwrap();
        scene.whitewater(&format!("check {mode}/latest")).expect(UNKNOWN);
    }
}
