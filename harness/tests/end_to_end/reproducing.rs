//! `reproduce`, and its old form `replay HISTORY`.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::Scene;

/// Jepsen's `history.txt` of a test in which the isolated node `a` serves a stale read.
fn stale_read() -> String {
    let mut text = ":nemesis\t:info\t:bitflip\tnil\n".to_owned();
    for value in 0..10 {
        text += &format!("1\t:invoke\t:write\t{value}\n1\t:ok\t:write\t{value}\n");
        let read = if value == 9 { 0 } else { value };
        text += &format!("0\t:invoke\t:read\tnil\n0\t:ok\t:read\t{read}\n");
        if value == 0 {
            text += ":nemesis\t:info\t:start\t[:isolated {:a #{:b :c}, :b #{:a}, :c #{:a}}]\n";
        }
    }
    text
}

#[test]
fn a_jepsen_history_becomes_a_run_that_replays_and_exports_its_faults() {
    let scene = Scene::new("reproduce");
    scene.file("history.txt", stale_read());
    let args =
        "reproduce history.txt --bug read-without-quorum --budget 10m --out out --format json";
    let found = scene.whitewater(args).expect(VIOLATION).json();
    assert!(found["same_kind"] == true && found["nodes"] == 3 && found["faults"] == 1, "{found}");
    assert!(found["untranslated"].to_string().contains("bitflip"), "{found}");
    let run = scene.only_run("out");
    let again = scene.whitewater("replay out/latest --out again --format json");
    assert_eq!(again.expect(VIOLATION).json()["same"], true);
    let refused = scene.whitewater("replay out/latest --nodes 5").expect(USAGE);
    assert!(refused.words().contains("`whitewater reproduce`"), "{refused}");
    let refused = scene.whitewater("reproduce out/latest").expect(USAGE);
    assert!(refused.words().contains("`whitewater replay`"), "{refused}");
    scene.whitewater("reproduce nowhere").expect(USAGE);

    scene.whitewater("export out/latest --format edn --out history.edn").expect(VALID);
    let correct = scene.whitewater("replay history.edn --times 2 --out none --format json");
    let correct = correct.expect(UNKNOWN).json();
    let faults = std::fs::read_to_string(run.join("faults.jsonl")).unwrap();
    assert_eq!(correct["faults"], faults.matches(r#""op":"inject""#).count(), "{correct}");
    assert_eq!(correct["runs"], 2);
    assert!(scene.runs("none").is_empty());
}

#[test]
fn the_old_form_does_the_same_search() {
    let scene = Scene::new("reproduce-old-form");
    scene.file("history.txt", stale_read());
    let [new, old] = ["reproduce", "replay"].map(|command| {
        let flags = "--nodes 4 --model cas-register --seed 3 --budget 10m --times 1 --format json";
        let done = scene.whitewater(&format!("{command} history.txt {flags}"));
        let mut result = done.expect(UNKNOWN).json();
        result["seconds"].take();
        result
    });
    assert!(new == old && new["nodes"] == 4 && new["runs"] == 1, "{new} {old}");
}

#[test]
fn faults_outside_the_model_are_listed_and_not_injected() {
    let scene = Scene::new("reproduce-model");
    scene.file("history.txt", stale_read() + ":nemesis\t:info\t:bump\t{:a 900000}\n");
    let args = "reproduce history.txt --option lease_drift_permille=10 --runs 1 --out out";
    let words = scene.whitewater(args).expect(UNKNOWN).words();
    assert!(words.contains("outside the fault model"), "{words}");
    assert!(words.contains("not reproduced in 1 run"), "{words}");
}

#[test]
fn a_valid_history_has_nothing_to_reproduce() {
    let scene = Scene::new("reproduce-valid");
    scene.file("history.txt", "0\t:invoke\t:write\t1\n0\t:ok\t:write\t1\n");
    let refused = scene.whitewater("reproduce history.txt").expect(USAGE);
    assert!(refused.stderr.contains("nothing to reproduce"), "{}", refused.stderr);
    for flag in ["--trust-embedded", "--variants 2", "--branch 1s:2"] {
        let refused = scene.whitewater(&format!("replay history.txt {flag}")).expect(USAGE);
        assert!(refused.stderr.contains("a run directory"), "{}", refused.stderr);
    }
}
