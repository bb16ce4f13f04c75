//! `conform --raft` on the reference node.

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::scene::Scene;

const SUITE: &str = "conform raft --raft --out out --format json";

#[test]
fn the_reference_node_reaches_and_passes_every_scenario() {
    let scene = Scene::new("raft-suite");
    let report = scene.whitewater(SUITE).expect(VALID).json();
    let rows = report["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 8);
    assert!(rows.iter().all(|row| row["status"] == "pass"), "{report}");
    let run = rows[1]["run_dir"].as_str().unwrap();
    scene.whitewater(&format!("replay {run} --out out")).expect(VALID);
    scene.whitewater("conform raft --raft --case figure-9").expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn each_scenario_catches_its_seeded_bug() {
    let scene = Scene::new("raft-suite-bugs");
    for (case, bug, expected) in [
        ("figure-7", "vote-by-last-index", "leader-completeness"),
        ("figure-8", "commit-older-term", "state-machine-safety"),
        ("split-vote", "quorum-one-short", "election-safety"),
        ("vote-restart", "vote-after-term", "election-safety"),
        ("deposed-read", "read-without-quorum", "linearizable"),
        ("snapshot-conflict", "snapshot-keeps-conflicting-tail", "liveness"),
        ("membership-overlap", "one-step-membership", "leader-completeness"),
        ("membership-overlap", "membership-before-own-commit", "membership-safety"),
        ("disruptive-rejoin", "late-answer-bumps-term", "led without an election"),
    ] {
        let outcome = scene.whitewater(&format!("{SUITE} --case {case} --bug {bug}"));
        let report = outcome.expect(VIOLATION).json();
        let row = report["rows"].as_array().unwrap().last().unwrap();
        assert!(row["id"] == case && row["status"] == "fail", "{bug}: {row}");
        assert!(row["detail"].as_str().unwrap().contains(expected), "{bug}: {row}");
    }
}
