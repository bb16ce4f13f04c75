//! Runs whose harness gets SIGKILL at various points. `bench/interrupt-runs` tests hundreds more.

use std::path::PathBuf;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, VIOLATION};

use crate::scene::{Outcome, Scene};
use crate::support::wait_until;

/// Kills the harness once the history reaches `history_bytes`, and judges the run at once, while
/// nodes may still be exiting.
fn killed_and_judged(scene: &Scene, flags: &str, history_bytes: u64) -> Outcome {
    let out = format!("out-{history_bytes}");
    let args = format!("run {flags} --time-limit 1h --start-limit 10m --out {out}");
    let mut running = scene.start_with(&args, &[]);
    let history = || scene.runs(&out).pop().map(|run| run.join("history.jsonl"));
    let length = |path: PathBuf| std::fs::metadata(path).map_or(0, |file| file.len());
    wait_until("the history is long enough", || {
        running.has_exited() || history().map_or(0, length) >= history_bytes
    });
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "a signal killed it");
    let run = scene.only_run(&out).display().to_string();
    scene.whitewater(&format!("check --budget 10m {run}"))
}

#[test]
#[ignore = "second tier"]
fn a_killed_run_of_a_correct_node_has_no_violation() {
    for mode in ["tcp", "stdio", "lockstep"] {
        let scene = Scene::new(&format!("cut-{mode}"));
        for history_bytes in [1, 20_000, 70_000, 150_000] {
            let flags = format!("--mode {mode} --seed {history_bytes} --fault-interval 300ms");
            killed_and_judged(&scene, &flags, history_bytes).expect(UNKNOWN);
        }
        scene.wait_nothing_left();
    }
}

#[test]
#[ignore = "second tier"]
fn a_violation_before_the_interruption_is_still_reported() {
    let scene = Scene::new("cut-violation");
    let flags = "--mode lockstep --seed 1 --bug ack-before-write";
    // The bug causes a violation within the first seconds of virtual time.
    let done = killed_and_judged(&scene, flags, 200_000).expect(VIOLATION);
    assert!(done.stdout.contains("durable-before-sent"), "{done}");
    scene.wait_nothing_left();
}
