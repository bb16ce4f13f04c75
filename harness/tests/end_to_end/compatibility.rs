//! The data that earlier versions stored still opens whole.
//!
//! Never regenerate the fixtures: add new ones for a new format. `format-1.tar.gz` has runs and a
//! sharded soak of the first releases. `released/` has later ones, without their machine paths and
//! without the files that these tests do not read.

use std::collections::BTreeSet;
use std::path::Path;
use std::process::Command;

use results::exit_code::{VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, check, judged, read_json};

const RELEASED: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/released");

fn unpacked(name: &str) -> Scene {
    let scene = Scene::new(name);
    let archive = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/format-1.tar.gz");
    let tar = Command::new("tar").args(["xzf", archive]).current_dir(scene.path("")).status();
    assert!(tar.unwrap().success());
    scene
}

/// A scene with a copy of `fixtures/released`, because some commands write beside their input.
fn released(name: &str) -> Scene {
    let scene = Scene::new(name);
    let copy =
        Command::new("cp").arg("-R").arg(format!("{RELEASED}/.")).arg(scene.path("")).status();
    assert!(copy.unwrap().success());
    scene
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Asserts that each saved check keeps its verdict, and that the report renders.
fn assert_judged_as_saved(scene: &Scene, run: &str, code: u8) -> Json {
    let saved = read_json(&scene.path(&format!("runs/{run}/verdict.json")));
    let verdict = scene.whitewater(&format!("check runs/{run} --format json")).expect(code).json();
    let now = judged(&verdict);
    for check in judged(&saved) {
        assert!(now.contains(&check), "{run}: {check} is not in {now:?}");
    }
    scene.whitewater(&format!("report runs/{run} --out {run}.html")).expect(VALID);
    verdict
}

#[test]
#[ignore = "second tier"]
fn saved_runs_keep_the_verdict_of_every_check() {
    let scene = unpacked("saved-runs");
    for (run, code) in [
        ("stdio-valid", VALID),
        ("product-valid", VALID),
        ("list-append-violation", VIOLATION),
        ("product-alarm-violation", VIOLATION),
    ] {
        assert_judged_as_saved(&scene, run, code);
    }
}

#[test]
#[ignore = "second tier"]
fn saved_runs_with_observers_assertions_and_test_commands_keep_their_findings() {
    let scene = released("saved-observers");
    let valid = assert_judged_as_saved(&scene, "observed-valid", VALID);
    for name in ["observers", "election-safety", "assertions"] {
        assert_eq!(check(&valid, name)["verdict"], "valid", "{name}");
    }
    let template = ["assertions: the queue is fair", "commands: finally_end, exit code 4"];
    for (run, signatures) in [
        ("two-leaders-violation", json!(["election-safety: two-leaders"])),
        ("stall-violation", json!(["unique-ids"])),
        ("template-violation", json!(template)),
    ] {
        let verdict = assert_judged_as_saved(&scene, run, VIOLATION);
        assert_eq!(verdict["stats"]["signatures"], signatures, "{run}");
    }
}

#[test]
fn saved_histories_keep_their_verdicts() {
    let scene = released("saved-histories");
    for (args, code, expected) in [
        ("stale.jsonl", VIOLATION, "linearizable"),
        ("stream-valid.jsonl --model stream --min-ok 1", VALID, "stream"),
        ("stream-lost.jsonl --model stream", VIOLATION, "lost-message"),
    ] {
        let done = scene.whitewater(&format!("check histories/{args} --format json")).expect(code);
        assert!(done.json()["checks"].to_string().contains(expected), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_saved_soak_merges() {
    let scene = unpacked("saved-soak");
    let merged = scene.whitewater("soak merge soak --out merged --format json").expect(VIOLATION);
    let merged = merged.json();
    assert_eq!((&merged["runs"], &merged["violations"]), (&4.into(), &2.into()));
}

#[test]
#[ignore = "second tier"]
fn saved_code_coverage_is_exported_and_merged() {
    let scene = released("saved-coverage");
    let lcov = scene.whitewater("export runs/stall-violation --format lcov").expect(VALID).stdout;
    assert!(lcov.contains("FNDA:1,next_ticket\nFNDA:1,answer\nFNDA:0,stop\n"), "{lcov}");

    let merged = scene.whitewater("soak merge soaks/coverage --out merged --format json");
    let merged = merged.expect(VIOLATION).json();
    let saved = read_json(&scene.path("soaks/coverage/summary.json"));
    for field in ["name", "runs", "functions", "reached"] {
        let [now, then] = [&merged, &saved].map(|it| &it["code_coverage"]["binaries"][0][field]);
        assert!(now == then && !now.is_null(), "{field} is {now}, and was {then}");
    }
    let lcov = |soak: &str| read(&scene.path(soak).join("coverage.lcov"));
    assert_eq!(lcov("merged"), lcov("soaks/coverage"));
}

#[test]
#[ignore = "second tier"]
fn saved_known_failures_accept_the_same_findings() {
    let scene = released("saved-known");
    let known = |flags: &str, code| {
        let merge = format!("soak merge soaks/coverage {flags} --out merged --format json");
        let merged = scene.whitewater(&merge).expect(code).json();
        let groups = merged["groups"].as_array().unwrap().iter();
        let known = groups.filter(|it| it["is_known"] == true);
        BTreeSet::from_iter(known.map(|it| it["signature"].as_str().unwrap().to_owned()))
    };
    // The soak's plan has a `[[known_bug]]` for the crash.
    let crash = "crash: ticket # is out of range";
    assert_eq!(Vec::from_iter(known("", VIOLATION)), [crash]);
    let by_signature = known("--no-known-bugs --known known/by-signature.toml", VALID);
    assert_eq!(Vec::from_iter(by_signature), [crash, "unique-ids"]);

    let by_check = format!("{RELEASED}/known/by-check.toml");
    let scene = unpacked("saved-known-checks");
    std::fs::copy(by_check, scene.path("known.toml")).unwrap();
    scene.whitewater("soak merge soak --known known.toml --out merged").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn an_entry_that_quotes_another_wording_is_named() {
    let scene = released("saved-wording");
    let entry = "[[failure]]\nsignature = 'unique-ids'\nreason = 'bug 7'\nuntil = 2999-01-31\n";
    scene.file("known.toml", format!("{entry}contains = 'was given twice'"));

    for command in ["check runs/stall-violation", "soak merge soaks/coverage --out merged"] {
        let outcome = scene.whitewater(&format!("{command} --known known.toml")).expect(VIOLATION);
        let notes = Vec::from_iter(outcome.stderr.split_whitespace()).join(" ");
        assert!(notes.contains("\"bug 7\" does not accept `unique-ids`"), "{notes}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_soak_with_forks_merges_and_its_states_are_declined() {
    let scene = released("saved-corpus");
    let merged = scene.whitewater("soak merge soaks/guided --out merged --format json");
    let merged = merged.expect(VIOLATION).json();
    let counts = json!([merged["runs"], merged["violations"]]);
    assert_eq!(counts, json!([24, 3]));

    let flags = "--seed 2 --runs 1 --jobs 1 --shrink 0s --search guided --corpus soaks/guided";
    let done = scene.whitewater(&format!("soak scenarios/guided.toml {flags} --out next"));
    assert!(done.words().contains("does not use the corpus of states"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_score_directory_keeps_its_seed_and_its_trials() {
    let scene = released("saved-score");
    let log = scene.path("score/trials.1-of-1.jsonl");
    let saved = read(&log);
    let score = "score score/bugs.toml --search random --repeat 1 --cpu 5m --jobs 1 --out score";
    let done = scene.whitewater(&format!("{score} --format json")).expect(VALID);
    // The saved trials are parsed and then ignored, because they belong to another bug and build.
    assert!(done.words().contains("ignoring 2 trials"), "{done}");
    assert_eq!(done.json()["seed"].to_string(), read(&scene.path("score/seed")).trim());
    assert_eq!(done.json()["searches"][0]["found"], 1, "{done}");
    assert!(read(&log).starts_with(&saved));
}

#[test]
#[ignore = "second tier"]
fn saved_scenarios_still_run() {
    let scene = released("saved-scenarios");
    let run = |args: &str, code| {
        scene.whitewater(&format!("run {args} --out out --format json")).expect(code).json()
    };
    // Two of its scripted faults are skipped, which its random faults excuse.
    run("scenarios/scripted.toml", VALID);

    // A scenario may not name the removed heuristics, as the upgrade notes say.
    let refused = scene.whitewater("run scenarios/branched.toml").expect(results::exit_code::USAGE);
    assert!(refused.words().contains("no heuristic called `feedback`"), "{refused}");
    let text = read(&scene.path("scenarios/branched.toml"));
    let removed = ["feedback", "strikes", "states", "logs", "messages", "crash-points"];
    let without = |text: String, name| text.replace(&format!("no-{name}"), "no-aim");
    scene.file("scenarios/branched.toml", removed.into_iter().fold(text, without));
    run("scenarios/branched.toml --seed 2", VALID);
    let scenario = &read_json(&scene.path("out/latest/run.json"))["scenario"];
    assert_eq!(scenario["options"]["@branch"][0]["seed"], 7, "{scenario}");
}
