//! `conform --raft` on the reference node, and on a small Raft that breaks one rule at a time.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::json;

use crate::scene::{Scene, read_json, report_skip};

const SUITE: &str = "conform raft --raft --out out --format json";

/// Writes the Raft of the paper as `s.toml`, with further keys. `None` without Python.
pub fn paper_raft(scene: &Scene, keys: &str) -> Option<String> {
    if std::process::Command::new("python3").arg("--version").output().is_err() {
        report_skip("there is no python3");
        return None;
    }
    scene.file("paper_raft.py", include_str!("../fixtures/paper_raft.py"));
    Some(scene.file("s.toml", format!("{}{keys}", include_str!("../fixtures/paper_raft.toml"))))
}

#[test]
#[ignore = "second tier"]
fn the_reference_node_passes_every_scenario_that_it_can_reach() {
    let scene = Scene::new("raft-suite");
    let report = scene.whitewater(SUITE).expect(VALID).json();
    let rows = report["rows"].as_array().unwrap();
    assert_eq!(rows.len(), 43);
    // Its leader pipelines entries, so it never sends a snapshot of a follower's prefix.
    // Its system file promises nothing under partial partitions and disk faults.
    let unoffered = [
        "snapshot-prefix",
        "leader-sends-only",
        "follower-sends-only",
        "one-link",
        "disk-error",
        "blocked-disk",
    ];
    let expected = |id: &serde_json::Value| {
        if unoffered.iter().any(|it| id == it) { "not-offered" } else { "pass" }
    };
    assert!(rows.iter().all(|row| row["status"] == expected(&row["id"])), "{report}");
    assert_eq!(report["options"]["snapshot_entries"]["missed"], json!([]));
    assert_eq!(report["options"]["lease_drift_permille"]["missed"], json!([10]));

    let run = rows[1]["run_dir"].as_str().unwrap();
    scene.whitewater(&format!("replay {run} --out out")).expect(VALID);
    scene.whitewater("conform raft --raft --case figure-9").expect(USAGE);
}

#[test]
#[ignore = "second tier"]
fn only_a_declaration_excuses_a_situation_that_never_occurs() {
    let scene = Scene::new("raft-suite-impossible");
    let raft = include_str!("../../systems/raft.toml");
    let suite = |declared: &str, flags: &str| {
        let system = scene.file("s.toml", format!("{declared}\n{raft}"));
        scene.whitewater(&format!("conform {system} --raft --out out {flags}"))
    };

    let unreached = "--option snapshot_entries=100000 --case idle-leader,late-snapshot";
    suite("", unreached).expect(UNKNOWN);
    let skipped = suite("impossible_cases.late-snapshot = 'no snapshots'", unreached).expect(VALID);
    assert!(skipped.words().contains("declared impossible: no snapshots"), "{skipped}");

    let failing = "--case split-vote --bug quorum-one-short";
    suite("impossible_cases.split-vote = 'untrue'", failing).expect(VIOLATION);
    suite("impossible_cases.figure-9 = 'unknown'", unreached).expect(USAGE);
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
fn a_failure_is_named_by_its_signature_and_can_be_known() {
    let scene = Scene::new("raft-suite-known");
    let suite = |flags: &str| {
        scene.whitewater(&format!("conform raft --raft --bug quorum-one-short --out out {flags}"))
    };
    for (case, cites_rule) in [("split-vote", true), ("idle-leader", false)] {
        let words = suite(&format!("--case {case}")).words();
        assert_eq!(words.contains("breaks this rule"), cites_rule, "{words}");
    }

    let words = suite("--case split-vote").expect(VIOLATION).words();
    assert!(words.contains("`election-safety: no-quorum`: baseline, split-vote"), "{words}");

    let entry = |check: &str| {
        format!("[[failure]]\nsignature = '{check}'\nreason = 'open'\nuntil = 2999-01-01\n")
    };
    scene.file("other.toml", entry("read-safety"));
    suite("--case split-vote --known other.toml").expect(VIOLATION);
    let checks = "election-safety commit-safety leader-completeness log-matching read-safety monotonicity state-machine-safety";
    scene.file("known.toml", checks.split(' ').map(entry).collect::<String>());
    assert!(suite("--case split-vote --known known.toml").expect(VALID).words().contains("known"));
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
fn the_reference_node_makes_progress_under_partial_partitions() {
    let scene = Scene::new("raft-suite-progress");
    let raft = include_str!("../../systems/raft.toml");
    let promises = "[promises]\npartial_partitions = true\nreplies = true\nadmin_requests = true";
    let system = scene.file("s.toml", raft.replace("[promises]", promises));

    let cases = "leader-sends-only,follower-sends-only,one-link,removed-node,first-read,transfers,membership-steps,idle-link";
    let suite = format!("conform {system} --raft --case {cases} --out out");
    assert!(scene.whitewater(&suite).expect(VALID).words().contains("8 pass"));
}

#[test]
#[ignore = "second tier"]
fn progress_is_demanded_only_if_promised() {
    let scene = Scene::new("raft-suite-promise");

    // The Raft of the paper has no CheckQuorum.
    for (promise, case, failure) in [
        ("partial_partitions", "leader-sends-only", "violation (availability)"),
        ("replies", "stable-leader --env FLAW=requests-ignored", "got no reply"),
    ] {
        let suite = format!("conform s.toml --raft --case {case} --option snapshot_entries=10");
        let Some(_) = paper_raft(&scene, "") else { return };
        let advice = scene.whitewater(&suite).expect(UNKNOWN).words();
        assert!(advice.contains(&format!("`promises.{promise}` would")), "{advice}");

        paper_raft(&scene, &format!("promises.{promise} = true"));
        let output = scene.whitewater(&suite).expect(VIOLATION).words();
        assert!(output.contains(failure), "{output}");
    }

    // Only the case's own expectation has failed, and its signature accepts that.
    let entry = "signature = 'raft-suite: stable-leader'\nreason = 'open'\nuntil = 2999-01-01";
    scene.file("known.toml", format!("[[failure]]\n{entry}"));
    let flags = "--env FLAW=requests-ignored --option snapshot_entries=10 --known known.toml";
    scene.whitewater(&format!("conform s.toml --raft --case stable-leader {flags}")).expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn a_node_that_is_stuck_after_a_disk_error_breaks_only_a_promise() {
    let scene = Scene::new("raft-suite-disk-error");
    let suite = |keys: &str, flaw: &str| {
        let system = paper_raft(&scene, keys)?;
        let text = std::fs::read_to_string(scene.path(&system)).unwrap();
        // A node that is stuck counts as such only after a long wait.
        let text = text.replace("recovery_limit = \"10s\"", "recovery_limit = \"60s\"");
        scene.file(&system, text.replace("\"status\"", "\"status\", \"disk-errors\""));
        let flags = format!("--case disk-error --option snapshot_entries=100 --env FLAW={flaw}");
        Some(scene.whitewater(&format!("conform {system} --raft {flags}")))
    };
    let (promise, flaw) = ("promises.disk_errors = true", "stuck-after-disk-error");

    let Some(stops) = suite(promise, "none") else { return };
    assert!(stops.expect(VALID).words().contains("stopped on a disk error"));
    let restarted = suite("", flaw).unwrap().expect(UNKNOWN).words();
    assert!(restarted.contains("`promises.disk_errors` would"), "{restarted}");
    let stuck = suite(promise, flaw).unwrap().expect(VIOLATION).words();
    assert!(stuck.contains("violation (liveness)"), "{stuck}");
}

#[test]
#[ignore = "second tier"]
fn the_reference_node_serves_while_a_disk_blocks() {
    let scene = Scene::new("raft-suite-blocked-disk");
    let raft = include_str!("../../systems/raft.toml");
    let system = scene.file("s.toml", raft.replace("[promises]", "[promises]\ndisk_stalls = true"));

    let suite = format!("conform {system} --raft --case blocked-disk --out out");
    let output = scene.whitewater(&suite).expect(VALID).words();
    assert!(output.contains("while the disk of the leader"), "{output}");
}

#[test]
#[ignore = "second tier"]
fn a_case_is_repeated_with_the_drawn_values_of_an_option_unless_the_user_fixes_it() {
    let scene = Scene::new("raft-suite-options");
    let option = "options.flaw = { default = 'none', draw = ['none', 'no-heartbeats'] }";
    let Some(system) = paper_raft(&scene, option) else { return };
    let suite = format!("conform {system} --raft --case idle-leader --out out");

    let failure = scene.whitewater(&suite).expect(VIOLATION).words();
    assert!(failure.contains("flaw = \"no-heartbeats\""), "{failure}");
    let pass = scene.whitewater(&format!("{suite} --option flaw=none")).expect(VALID).words();
    assert!(pass.contains("flaw: \"none\" (not covered: \"no-heartbeats\")"), "{pass}");
}

#[test]
#[ignore = "second tier"]
fn costs_are_measured_in_virtual_time_and_decide_nothing() {
    let scene = Scene::new("raft-suite-costs");
    let Some(system) = paper_raft(&scene, "") else { return };
    let suite = format!("conform {system} --raft --case costs --out out --format json");
    let report = scene.whitewater(&suite).expect(UNKNOWN).json();

    // A heartbeat has one reply, and a write takes one round trip.
    let ranges = [1.8..2.2, 0.7..1.3, 100.0..1000.0, 1.0..300.0];
    for (cost, range) in report["costs"].as_array().unwrap().iter().zip(ranges) {
        for side in ["system", "reference"] {
            assert!(range.contains(&cost[side].as_f64().unwrap()), "{cost}");
        }
    }
    assert_eq!(report["costs"].as_array().unwrap().len(), 4);
}

/// Each case passes without a flaw, and fails with the selected flaws of its line.
fn assert_revealed(select: for<'a> fn(&'a [&'a str]) -> &'a [&'a str]) {
    let scene = Scene::new("raft-suite-paper");
    let Some(system) = paper_raft(&scene, "") else { return };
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
    for case in ["deposed-read", "restart-roles", "idle-leader", "late-copies"] {
        scene.whitewater(&format!("conform {system} --raft --case {case} --out out")).expect(VALID);
    }

    // These cases compare logs. They are skipped, and not tried in vain.
    for case in ["stale-append", "removed-node"] {
        let done = scene.whitewater(&format!("conform {system} --raft --case {case} --out out"));
        assert!(done.words().contains("or the trace event `append`"), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn the_logs_open_at_the_snapshot_that_removed_an_entry() {
    let scene = Scene::new("raft-suite-wrong-step");
    let Some(system) = paper_raft(&scene, "") else { return };
    let flags = "--case snapshot-prefix --env FLAW=snapshot-drops-log --out out --format json";
    let report = scene.whitewater(&format!("conform {system} --raft {flags}")).expect(VIOLATION);
    let report = report.json();
    let run = report["rows"][0]["run_dir"].as_str().unwrap();

    let screen = scene.whitewater(&format!("check {run}")).expect(VIOLATION).words();
    assert!(screen.contains("Figure 13") && !screen.contains("AppendEntries"), "{screen}");
    let logs = scene.whitewater(&format!("logs {run} --around finding --window 1ms"));
    assert!(logs.words().contains(" trunc "), "{logs}");
}

#[test]
fn a_case_ends_once_all_nodes_have_committed_and_else_at_its_limit() {
    let scene = Scene::new("case-end");
    let stage = "[[fault]]\nkind = 'delay-all'\nat = '0ms'\nfor = '5s'\ntargets = ['n1', 'n2', 'n3']\n\
                 params = { effect = 'delay', min = '1ms', max = '1ms', agree = 'idx', stage = { trace = 'commit' } }";
    let script = format!(
        "mode = 'lockstep'\nnodes = 3\nclients = 12\nfaults = []\ntime_limit = '5s'\nmin_ok = 1\n{stage}\n\
         [[op]]\nclient = 0\nat = '0ms'\nf = 'write'\nkey = 'k0'\nvalue = 1\n"
    );
    let pause = "[[fault]]\nkind = 'pause-one'\nat = '0ms'\nfor = '5s'\ntargets = ['n3']\n";

    // In virtual milliseconds: the length of the stage, and of the rest of the run.
    let lengths = |script: String| {
        let file = scene.file("script.toml", script);
        let done = scene.whitewater(&format!("run {file} --seed 1 --out out"));
        assert!(!done.is_violation(), "{done}");
        let times = &read_json(&scene.path("out/latest/run.json"))["times"];
        let [ready, healed, end] =
            ["ready", "healed_at", "end"].map(|it| times[it].as_u64().unwrap());
        [healed - ready, end - healed].map(|it| it / 1_000_000)
    };
    let (agreed, waited) = (lengths(script.clone()), lengths(script + pause));
    assert!(agreed[0] < 500 && agreed[1] < 500, "{agreed:?}");
    assert!(waited[0] >= 5_000 && waited[1] > 500, "{waited:?}");

    scene.whitewater("conform raft --raft --case split-vote --out case").expect(VALID);
    let times = &read_json(&scene.runs("case")[0].join("run.json"))["times"];
    assert!(
        times["end"].as_u64() < times["healed_at"].as_u64().map(|it| it + 500_000_000),
        "{times}"
    );
}

#[test]
fn a_soak_tells_the_time_of_the_nodes_from_that_of_their_starts() {
    let scene = Scene::new("cpu-shares");
    let Some(system) = paper_raft(&scene, "") else { return };
    let flags = "--search random --nodes 3 --time-limit 2s --runs 1 --seed 1 --out out";
    let done = scene.whitewater(&format!("soak --system {system} {flags}"));
    assert!(done.words().contains("their starts"), "{done}");

    let shares = &read_json(&scene.path("out/latest/summary.json"))["cpu_shares"];
    let parts = ["nodes", "starts", "whitewater"].map(|it| shares[it].as_u64().unwrap());
    assert!(!parts.contains(&0) && parts.iter().sum::<u64>() == 100, "{shares}");
}
