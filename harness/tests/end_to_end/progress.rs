//! One node's failure explains that of another only if it must, so accepting it accepts no other.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::hangs::{API, REGISTER, SYSTEM, run, shelf};
use crate::scene::{Outcome, Scene, read_json};

/// A crash, a hang, a lag, a refusal and a lost write.
const FLAWS: [&str; 5] = ["crash", "deadlock", "never-applies", "refuses-writes", "loses-writes"];
const SOAK: &str = "soak --mode lockstep --faults none --seed 1 --rate 40 --min-ok 10 \
    --op-timeout 1s --recovery-limit 5s --runs 1 --jobs 1 --fresh --shrink 0s --pack none --out night";

/// Writes a system file whose nodes have these traits, such as `n2=crash,n3=deadlock`.
fn system(scene: &Scene, name: &str, workload: &str, traits: &str) -> String {
    let text = SYSTEM.replace("{options.trait}", traits).replace("{options.victim}", "none");
    // The rounds of `api` wait for a crashed node, and a soak accepts no run that mostly waits.
    let seconds = if workload == "api" { 1 } else { 8 };
    scene.file(
        name,
        format!("defaults.workload = '{workload}'\ndefaults.time_limit = '{seconds}s'\n{text}"),
    )
}

fn soak(scene: &Scene, workload: &str, traits: &str, flags: &str) -> Outcome {
    let system = system(scene, "new.toml", workload, traits);
    scene.whitewater(&format!("{SOAK} --system {system} {flags}"))
}

/// Accepts the failures of these traits with the file that their soak writes.
fn accept(scene: &Scene, workload: &str, traits: &str) {
    soak(scene, workload, traits, "").expect(VIOLATION);
    std::fs::copy(scene.path("night/latest/known.toml"), scene.path("known.toml")).unwrap();
    soak(scene, workload, traits, "--known known.toml").expect(VALID);
}

/// Only the leader n1 can refuse the writes of all.
fn at(follower: &str, flaw: &str) -> String {
    format!("{}={flaw}", if flaw == "refuses-writes" { "n1" } else { follower })
}

#[test]
#[ignore = "second tier"]
fn accepting_the_failure_of_one_node_never_passes_that_of_another() {
    let Some(scene) = shelf("pairs") else { return };
    // The workload `api` has no model, so it cannot see a write that all nodes lack.
    for (workload, flaws) in [("read-write", &FLAWS[..]), ("api", &FLAWS[..4])] {
        for accepted in flaws {
            let old = at("n2", accepted);
            accept(&scene, workload, &old);
            let base = format!("--base {}", system(&scene, "old.toml", workload, &old));
            soak(&scene, workload, &old, &base).expect(VALID);

            for new in flaws.iter().filter(|it| *it != accepted) {
                let both = format!("{old},{}", at("n3", new));
                soak(&scene, workload, &both, "--known known.toml").expect(VIOLATION);
                assert!(has_suspicion(&scene, workload, &both), "{workload}: {both}");
            }
        }
    }
}

/// Whether the base `old.toml` lacks a finding. The soak is stopped before its trials.
fn has_suspicion(scene: &Scene, workload: &str, traits: &str) -> bool {
    let system = system(scene, "new.toml", workload, traits);
    let line = format!("{SOAK} --system {system} --base old.toml --allow-doubts");
    std::fs::remove_dir_all(scene.path("night")).unwrap();

    let running = scene.start_with(&line, &[]);
    crate::support::wait_until("the first run", || {
        let log = std::fs::read_to_string(scene.path("night/latest/runs.jsonl"));
        log.is_ok_and(|it| it.contains(r#""about":"run""#))
    });
    let _ = nix::sys::signal::kill(running.pid(), nix::sys::signal::Signal::SIGTERM);
    [VIOLATION, UNKNOWN].map(i32::from).map(Some).contains(&running.finish().code)
}

#[test]
#[ignore = "second tier"]
fn a_hang_without_a_stack_neither_borrows_one_nor_accepts_one() {
    let Some(scene) = shelf("stackless") else { return };
    for (old, both) in [("n3=deadlock", "n2=mute,n3=deadlock"), ("n2=mute", "n3=deadlock")] {
        accept(&scene, "read-write", old);
        soak(&scene, "read-write", both, "--known known.toml").expect(VIOLATION);
    }

    // An entry of an earlier version has no refinement.
    let entry =
        "[[failure]]\nsignature = 'liveness: unresponsive-node'\nreason = 'r'\nuntil = 2999-01-01";
    scene.file("known.toml", entry);
    soak(&scene, "read-write", "n2=mute,n3=deadlock", "--known known.toml").expect(VALID);
}

fn signatures(scene: &Scene, flags: &str, traits: &str) -> Json {
    run(scene, &format!("{flags} --option victim=none"), traits, VIOLATION)["stats"]["signatures"]
        .clone()
}

#[test]
#[ignore = "second tier"]
fn a_crash_does_not_explain_that_another_node_lags() {
    let Some(scene) = shelf("lag") else { return };
    for crash in ["crash", "crash-loop"] {
        let found = signatures(&scene, API, &format!("n2={crash},n3=never-applies"));
        assert_eq!(found[1], "replicas: lagging (no stack)", "{found}");
    }
}

#[test]
#[ignore = "second tier"]
fn an_outage_does_not_hide_a_second_hung_node() {
    let Some(scene) = shelf("outage") else { return };
    let found = signatures(&scene, API, "n1=deadlock-later,n3=mute");
    assert_eq!(found.as_array().unwrap().len(), 2, "{found}");
    assert!(found.to_string().contains("unresponsive-node (no stack)"), "{found}");
}

#[test]
#[ignore = "second tier"]
fn a_run_without_a_quorum_ends_early_and_still_checks_the_survivor() {
    let Some(scene) = shelf("quorum") else { return };
    let flags = format!("{REGISTER} --recovery-limit 60s");
    let found = signatures(&scene, &flags, "n2=crash-loop,n3=crash-loop");
    assert_eq!(found.as_array().unwrap().len(), 1, "{found}");
    let end_ns = read_json(&scene.path("out/latest/run.json"))["times"]["end"].as_u64().unwrap();
    assert!(end_ns < 20_000_000_000, "{end_ns}");

    let found = signatures(
        &scene,
        &format!("{flags} --nodes 4"),
        "n2=crash-loop,n3=crash-loop,n4=deadlock",
    );
    assert_eq!(found[1], json!("liveness: unresponsive-node (in lock_again)"), "{found}");
}

#[test]
#[ignore = "second tier"]
fn launch_scripts_that_start_one_installed_server_compare_nothing() {
    let Some(scene) = shelf("installed") else { return };
    let compare = |server: &str| {
        for build in ["old", "new"] {
            let launch = format!(
                "mkdir -p {build}; cp shelf {build}; printf '#!/bin/sh\\nexec {server} \"$@\"' > {build}/launch; chmod +x {build}/launch"
            );
            crate::fixes::shell(&scene, &launch);
            scene.file(&format!("{build}/shelf.toml"), SYSTEM.replace("}/shelf'", "}/launch'"));
        }
        scene.whitewater(&format!(
            "{SOAK} --time-limit 8s --workload read-write --system new/shelf.toml --base old/shelf.toml --allow-doubts"
        ))
    };

    compare("\"${0%%/*}/shelf\"").expect(VALID);
    let done = compare(&scene.path("shelf").display().to_string()).expect(UNKNOWN);
    assert!(done.words().contains("the same installed server"), "{done}");
}
