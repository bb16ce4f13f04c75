//! `conform --raft` on the reference node, and on a small Raft that breaks one rule at a time.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::{Scene, report_skip};

const SUITE: &str = "conform raft --raft --out out --format json";

#[test]
#[ignore = "second tier"]
fn the_reference_node_passes_every_scenario_that_it_can_reach() {
    let scene = Scene::new("raft-suite");
    let report = scene.whitewater(SUITE).expect(VALID).json();
    let rows = report["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 31);
    // Its leader pipelines entries, so it never sends a snapshot of a follower's prefix.
    // Its system file promises nothing under partial partitions.
    let unoffered = ["snapshot-prefix", "leader-sends-only", "follower-sends-only", "one-link"];
    let expected = |id: &serde_json::Value| {
        if unoffered.iter().any(|it| id == it) { "not-offered" } else { "pass" }
    };
    assert!(rows.iter().all(|row| row["status"] == expected(&row["id"])), "{report}");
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
        ("first-read", "read-before-own-commit", "linearizable"),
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

#[test]
#[ignore = "second tier"]
fn state_lines_reveal_a_broken_rule_of_the_paper_in_each_case() {
    assert_revealed(|flaws| &flaws[..1]);
}

#[test]
#[ignore = "second tier"]
fn state_lines_reveal_each_further_broken_rule_of_the_paper() {
    if std::env::var_os("WHITEWATER_ALL_DEFECTS").is_none() {
        return report_skip("it takes minutes; set WHITEWATER_ALL_DEFECTS=1");
    }
    assert_revealed(|flaws| &flaws[1..]);
}

#[test]
#[ignore = "second tier"]
fn progress_under_a_partial_partition_is_demanded_only_if_promised() {
    const PROMISE: &str = "partial_partitions = true";
    let scene = Scene::new("raft-suite-promise");
    let suite = |system: String| {
        let system = scene.file("s.toml", system);
        scene.whitewater(&format!("conform {system} --raft --case leader-sends-only --out out"))
    };

    let raft = include_str!("../../systems/raft.toml");
    suite(raft.replace("[promises]", &format!("[promises]\n{PROMISE}"))).expect(VALID);
    if std::process::Command::new("python3").arg("--version").output().is_err() {
        return report_skip("there is no python3");
    }

    // The Raft of the paper has no CheckQuorum.
    scene.file("paper_raft.py", include_str!("../fixtures/paper_raft.py"));
    let paper = include_str!("../fixtures/paper_raft.toml");
    let advice = suite(paper.to_owned()).expect(UNKNOWN).words();
    assert!(advice.contains("`promises.partial_partitions` would demand"), "{advice}");
    let failure = suite(format!("{paper}promises.{PROMISE}")).expect(VIOLATION).words();
    assert!(failure.contains("violation (availability)"), "{failure}");
}

/// Each case passes without a flaw, and fails with the selected flaws of its line.
fn assert_revealed(select: for<'a> fn(&'a [&'a str]) -> &'a [&'a str]) {
    if std::process::Command::new("python3").arg("--version").output().is_err() {
        return report_skip("there is no python3");
    }
    let scene = Scene::new("raft-suite-paper");
    scene.file("paper_raft.py", include_str!("../fixtures/paper_raft.py"));
    let system = scene.file("s.toml", include_str!("../fixtures/paper_raft.toml"));
    let mut correct = std::collections::BTreeSet::new();

    for line in include_str!("../fixtures/paper_raft.flaws").lines() {
        let (case, flaws) = line.split_once(' ').unwrap();
        let suite = format!("conform {system} --raft --case {case} --out out");
        if correct.insert(case) {
            scene.whitewater(&suite).expect(VALID);
        }
        for flaw in select(&Vec::from_iter(flaws.split(' '))) {
            scene.whitewater(&format!("{suite} --env FLAW={flaw}")).expect(VIOLATION);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_leader_event_with_only_its_term_suffices_for_some_cases() {
    let scene = Scene::new("raft-suite-pattern");
    let pattern = r"observer.log = [{ event = 'leader', regex = 'is leader .*term=(?<term>\d+)' }]";
    let raft = include_str!("../../systems/raft.toml").replace("describe =", "#");
    let system = scene.file("s.toml", format!("features = ['status']\n{pattern}\n{raft}"));
    for case in ["deposed-read", "restart-roles", "idle-leader", "stale-append", "late-copies"] {
        scene.whitewater(&format!("conform {system} --raft --case {case} --out out")).expect(VALID);
    }
}
