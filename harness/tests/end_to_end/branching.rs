//! Branches of lockstep runs, and `explain` and `replay --variants`, which are built on them.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::scene::Scene;

/// The records of a file before and after a time.
fn split(scene: &Scene, out: &str, file: &str, at: u64) -> (Vec<Json>, Vec<Json>) {
    let text = std::fs::read_to_string(scene.only_run(out).join(file)).unwrap();
    let records = text.lines().map(|line| serde_json::from_str::<Json>(line).unwrap());
    records.partition(|record| record["time"].as_u64().unwrap() < at)
}

#[test]
#[ignore = "second tier"]
fn a_branch_is_identical_before_its_time_differs_after_it_and_replays() {
    let scene = Scene::new("branch");
    scene.whitewater("run --mode lockstep --nodes 3 --seed 3 --out base").expect(VALID);
    for ms in [0, 1_234, 2_500] {
        let out = format!("at-{ms}");
        scene
            .whitewater(&format!("replay base/latest --branch {ms}ms:9 --out {out}"))
            .expect(VALID);
        for file in ["history.jsonl", "faults.jsonl"] {
            let [base, branch] = ["base", &out].map(|it| split(&scene, it, file, ms * 1_000_000));
            assert_eq!(base.0, branch.0, "{file} before {ms} ms");
            let drawn = |records: &[Json]| -> Vec<Json> {
                let is_drawn = |it: &&Json| it["op"] == "inject" || it["type"] == "invoke";
                let name = |it: &Json| it.get("f").unwrap_or(&it["fault"]).clone();
                records.iter().filter(is_drawn).map(name).collect()
            };
            assert_ne!(drawn(&base.1), drawn(&branch.1), "{file} after {ms} ms");
        }
        let again = scene.whitewater(&format!("replay {out}/latest --out again --format json"));
        assert_eq!(again.expect(VALID).json()["same"], true);
    }
    scene.whitewater("replay base/latest --branch 1h:9 --out late").expect(USAGE);
    scene.whitewater("explain base/latest").expect(USAGE);
}

const STALE_READ: &str = "mode = \"lockstep\"\nnodes = 3\nseed = 25\n";
const BUG: &str = "bug = [\"lease-outlives-leadership\"]\n";

#[test]
#[ignore = "second tier"]
fn explain_finds_the_rise_between_the_fault_and_the_finding() {
    let scene = Scene::new("explain");
    let scenario = scene.file("s.toml", format!("{STALE_READ}{BUG}"));
    scene.whitewater(&format!("run {scenario} --out out")).expect(VIOLATION);
    let found =
        scene.whitewater("explain out/latest --repeat 6 --format json").expect(VALID).json();
    let first_fault = split(&scene, "out", "faults.jsonl", 0).1[0]["time"].as_u64().unwrap();
    let [from, to] = ["from", "to"].map(|end| found["rise"][end]["time"].as_u64().unwrap());
    assert!(first_fault < to && from <= found["found_at"].as_u64().unwrap(), "{found}");
    assert!(to - from < 100_000_000 && found["events"][0].is_object(), "{found}");

    let branches =
        found["probes"].as_array().unwrap().iter().map(|it| it["runs"].as_u64().unwrap());
    assert_eq!(branches.max(), Some(6), "{found}");

    scene.whitewater("explain out/latest --budget 1ms").expect(UNKNOWN);
}

#[test]
#[ignore = "second tier"]
fn variations_fail_with_the_bug_and_pass_without_it() {
    let scene = Scene::new("variants");
    let scenario = scene.file("s.toml", format!("{STALE_READ}{BUG}"));
    scene.whitewater(&format!("run {scenario} --out out")).expect(VIOLATION);
    let rate = scene.whitewater("replay out/latest --variants 8 --out out --format json");
    let tally = &rate.expect(VIOLATION).json()["variants"];
    assert_eq!(tally["by_kind"]["unchanged"]["failed"], 1, "{tally}");
    let kept = tally["examples"]["linearizable"].as_str().unwrap();
    scene.whitewater(&format!("replay {kept} --out again")).expect(VIOLATION);

    // This branch simulates a change that hides the failure without fixing it.
    let hidden = "[[branch]]\nat = \"950ms\"\nseed = 1\nkeep_faults = true\n";
    std::fs::create_dir(scene.path("corpus")).unwrap();
    for (keys, variants, code) in [(BUG, 0, VALID), (BUG, 16, VIOLATION), ("", 4, VALID)] {
        let mark = format!("mark = \"must-stay-fixed\"\nvariants = {variants}\n");
        scene.file("corpus/s.toml", format!("{STALE_READ}{keys}{mark}{hidden}"));
        scene.whitewater("run --regressions corpus").expect(code);
    }
}
