//! The situations that a soak takes from the Raft suite.

use results::exit_code::{USAGE, VALID, VIOLATION};
use results::{PartialSettings, Settings};
use search::run::{Prepared, resolve};
use serde_json::json;

use crate::raft_suite::paper_raft;
use crate::scene::{Scene, read_json};

const SOAK: &str = "soak --seed 1 --jobs 1 --fresh --shrink 0s --pack none --out soaks";

/// The situations that a search takes for a Raft with these keys in its system file and scenario.
fn open(scene: &Scene, system_keys: &str, keys: &str) -> Vec<String> {
    let model = "family = 'raft', durable = true, retry_safe = true, peer_delivery = 'lossy'";
    let system = format!(
        "name = 'x'\ncommand = ['true']\nmodes = ['lockstep']\nmodel = {{ {model} }}\n{system_keys}"
    );
    let path = scene.path(&scene.file("x.toml", system));

    let scenario: PartialSettings = toml::from_str(&format!("system = {path:?}\n{keys}")).unwrap();
    let settings: Settings = resolve(scenario.clone()).unwrap();
    Prepared::new(settings).unwrap().open_cases(&scenario.keys(), None).varied
}

#[test]
fn a_search_takes_only_situations_whose_settings_are_open() {
    const TRACED: &str = "features = ['status', 'trace']";
    const WITNESS: &str = "roles = { main = {}, witness = { count = 1, spared = true } }";
    let scene = Scene::new("open-situations");
    let probes = ["deposed-leader", "absent-follower", "large-values", "nine-nodes", "figure-8"];

    for (system_keys, keys, expected) in [
        (TRACED, "", [true, true, true, true, true]),
        ("features = ['status']", "", [true, true, true, true, false]),
        ("features = []", "", [false; 5]),
        (TRACED, "nodes = 3", [true, true, true, false, false]),
        (TRACED, "nodes = 5", [true, true, true, false, true]),
        (TRACED, "nodes = 1", [false; 5]),
        (&format!("{TRACED}\ndefaults.nodes = 3"), "", [true; 5]),
        (&format!("{TRACED}\nsizes = [3, 5]"), "", [true, true, true, false, true]),
        (&format!("{TRACED}\ndefaults.rate = 7"), "", [true; 5]),
        (TRACED, "rate = 7", [true, false, false, true, false]),
        (&format!("{TRACED}\npromises.pauses = false"), "", [false, false, true, true, false]),
        (&format!("{TRACED}\nkeys = 'integers'"), "", [true, true, false, true, false]),
        (&format!("{TRACED}\n{WITNESS}"), "", [true, true, true, false, false]),
        (TRACED, "faults = ['all', 'no-pause-one']", [false, false, true, true, false]),
        (TRACED, "time_limit = '9s'", [true, false, true, true, false]),
        (TRACED, "workload = 'set'", [true, true, false, false, false]),
        (TRACED, "faults = ['kill', 'partition']", [false; 5]),
        (TRACED, "fault_interval = '1s'", [false; 5]),
        (TRACED, "availability = true", [false; 5]),
        (TRACED, "heuristics = ['no-situations']", [false; 5]),
    ] {
        let open = open(&scene, system_keys, keys);
        let taken = probes.map(|id| open.iter().any(|it| it == id));
        assert_eq!(taken, expected, "{system_keys:?} with {keys:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_soak_finds_a_flaw_in_a_situation_whose_scenario_repeats_it() {
    let scene = Scene::new("soak-situations");
    let Some(system) = paper_raft(&scene, "") else { return };
    let flags =
        "--nodes 3 --time-limit 2s --env FLAW=values-truncated --option snapshot_entries=10";

    // Only the situation `large-values` has such values.
    let soak = format!("{SOAK} --system {system} {flags} --runs 8 --format json");
    assert_eq!(scene.whitewater(&soak).expect(VIOLATION).json()["violations"], 1);

    let folder = scene.path("soaks/latest");
    assert!(read_json(&folder.join("plan.json"))["situations"]["0"].is_array());
    let scenario = folder.join("situations/7.toml");
    scene.whitewater(&format!("run {} --out out", scenario.display())).expect(VIOLATION);
    scene.whitewater("replay out/latest --out replays").expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn a_soak_begins_with_the_suite_whatever_its_default_size_and_the_next_one_continues() {
    let scene = Scene::new("soak-suite");
    let Some(system) = paper_raft(&scene, "") else { return };
    let text = std::fs::read_to_string(&system).unwrap();
    std::fs::write(&system, text.replace("defaults = {", "defaults = { nodes = 3,")).unwrap();

    let night = |flags: &str| {
        let soak =
            format!("soak --system {system} --mode lockstep --jobs 1 --shrink 0s --pack none");
        scene.whitewater(&format!("{soak} --runs 3 --out soaks --format json {flags}"))
    };

    let first = night("--seed 1").expect(VALID).json();
    assert_eq!(first["raft_suite"]["reached"], json!(["stale-ack"]));
    assert!(first["raft_suite"]["not_run"].as_array().unwrap().contains(&json!("figure-8")));
    assert!(first["raft_suite"]["left_out"]["membership-steps"].is_string(), "{first}");

    let second = night("--seed 11").expect(VALID).json();
    assert_eq!(second["situations"], json!({ "figure-8": 1 }));

    let fixed = night("--seed 21 --nodes 3").expect(VALID).json();
    let why = fixed["raft_suite"]["left_out"]["figure-8"].as_str().unwrap();
    assert!(why.starts_with("needs 5 nodes"), "{why}");
}

#[test]
#[ignore = "second tier"]
fn a_case_has_its_own_expectation_in_any_run() {
    let scene = Scene::new("named-case");
    let Some(system) = paper_raft(&scene, "") else { return };
    let run = |id: &str, flaw: &str| {
        let file = scene.file("case.toml", format!("case = {{ id = '{id}', attempt = 0 }}"));
        let flags = format!("--mode lockstep --seed 1 --env FLAW={flaw} --out out --format json");
        scene.whitewater(&format!("run {file} --system {system} {flags}"))
    };

    run("idle-leader", "").expect(VALID);
    let verdict = run("idle-leader", "heartbeat-keeps-timer").expect(VIOLATION).json();
    assert_eq!(verdict["stats"]["signatures"], json!(["raft-suite: idle-leader"]));
    scene.whitewater("check out/latest").expect(VIOLATION);
    scene.whitewater("replay out/latest --out replays").expect(VIOLATION);
    assert!(scene.whitewater("shrink out/latest").expect(USAGE).words().contains("whole script"));
}

#[test]
#[ignore = "second tier"]
fn a_scenario_names_a_situation_that_fits_its_system() {
    let scene = Scene::new("named-situation");
    let run = |keys: &str, flags: &str| {
        let scenario = scene.file("s.toml", format!("mode = 'lockstep'\nseed = 1\n{keys}"));
        scene.whitewater(&format!("run {scenario} {flags} --out out"))
    };

    run("situation = 'deposed-leader'", "").expect(VALID);
    run("situation = 'deposed-leader'", "--bug read-without-quorum").expect(VIOLATION);
    for (keys, expected) in [
        ("situation = 'figure-9'", "there are figure-7"),
        ("situation = 'figure-8'\nworkload = 'set'", "the workload `register`"),
        ("situation = 'one-link'\navailability = true", "cannot be combined"),
    ] {
        let error = run(keys, "").expect(USAGE).errors().concat();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
#[ignore = "second tier"]
fn random_faults_include_pauses_only_while_the_system_tolerates_them() {
    let scene = Scene::new("promised-pauses");
    let option = "options.lease = { default = false }\npromises.pauses = { lease = false }";
    let Some(system) = paper_raft(&scene, option) else { return };

    for (lease, has_pauses) in [(false, true), (true, false)] {
        let flags = "--nodes 3 --faults pause,delay --heuristics no-focus --seed 1 --out out";
        scene.whitewater(&format!("run --system {system} {flags} --option lease={lease}"));
        let faults = std::fs::read_to_string(scene.path("out/latest/faults.jsonl")).unwrap();
        assert_eq!((faults.contains("delay-"), faults.contains("pause-")), (true, has_pauses));
    }
}
