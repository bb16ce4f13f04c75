//! Shrinking in real time, its timeline, and its interruption.

use std::path::Path;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, VALID, VIOLATION};

use crate::hangs::{REGISTER, run, shelf};
use crate::scene::Scene;
use crate::support::wait_until;

/// Records a run of a node that sometimes returns wrong values, and returns its directory.
fn lying_run(scene: &Scene) -> String {
    let system = scene.misbehaving("lies:5");
    let flags = "--nodes 1 --seed 7 --time-limit 4s --min-ok 5 --keys 1 --clients 2 --out out \
                 --start-limit 10m --recovery-limit 1m \
                 --faults pause --fault-interval 300ms --fault-duration 200ms";
    scene.whitewater(&format!("run --system {system} {flags}")).expect(VIOLATION);
    scene.only_run("out").display().to_string()
}

#[test]
#[ignore = "second tier"]
fn a_real_time_run_is_truncated_at_its_finding_and_shrunk() {
    let scene = Scene::new("shrink-real-time");
    let run = lying_run(&scene);
    let done = scene.whitewater(&format!("shrink {run} --format json")).expect(VALID);
    for said in ["into the workload", "attempts of", "reproduced in"] {
        assert!(done.words().contains(said), "`{said}`: {done}");
    }
    let found = done.json();
    assert_eq!((&found["violated"], &found["fault_events"]), (&"linearizable".into(), &0.into()));
    assert!(found["failed"].as_u64().unwrap() > 0, "{done}");
    let least = Path::new(&run).join("shrunk.toml");
    // In real time, the shrunk scenario does not fail in every run.
    let again = format!("run {} --out again", least.display());
    let mut done = scene.whitewater(&again);
    for _ in 1..20 {
        if done.is_violation() {
            break;
        }
        done.report_retry("the shrunk scenario did not fail");
        done = scene.whitewater(&again);
    }
    done.expect(VIOLATION);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_real_time_shrink_leaves_its_best_scenario() {
    let scene = Scene::new("shrink-ended");
    let run = lying_run(&scene);
    for (signal, code) in [(Signal::SIGKILL, None), (Signal::SIGINT, Some(VALID.into()))] {
        // The directory of the output file does not exist yet.
        let best = scene.path(&format!("{signal}/best.toml"));
        let mut running = scene.start_with(&format!("shrink {run} --out {}", best.display()), &[]);
        wait_until("a scenario is saved", || best.exists() || running.has_exited());
        kill(running.pid(), signal).unwrap();
        let done = running.finish();
        assert_eq!(done.code, code, "{done}");
        let text = std::fs::read_to_string(&best).unwrap();
        assert!(text.contains("violation = \"linearizable\""), "{text}");
        scene.wait_nothing_left();
    }
}

#[test]
#[ignore = "second tier"]
fn a_failure_that_does_not_reproduce_is_reported_and_not_shrunk() {
    let scene = Scene::new("shrink-in-vain");
    let run = lying_run(&scene);
    // The system keeps its name, but its node is now correct.
    let system = scene.misbehaving("well");
    let done =
        scene.whitewater(&format!("shrink {run} --system {system} --budget 6s")).expect(UNKNOWN);
    assert!(done.words().contains("violated again in 0 of"), "{done}");
    assert!(!Path::new(&run).join("shrunk.toml").exists());
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_shrink_confirms_first_and_its_story_has_the_final_read() {
    let Some(scene) = shelf("shrunk-timeline") else { return };
    let steps = "op = [{ client = 0, at = '0s', f = 'write', key = 'k', value = 7 }]
        fault = [{ kind = 'kill-all', at = '100ms', for = '100ms' }]";
    scene.file("lost.toml", steps);
    run(
        &scene,
        &format!("lost.toml {REGISTER} --nodes 1 --option victim=all"),
        "forgets",
        VIOLATION,
    );

    let done = scene.whitewater("shrink out/latest --out small.toml --budget 20s").expect(VALID);
    assert!(done.stdout.contains("n1 answers read k with null"), "{done}");
    let (_, later) = done.stderr.split_once("confirming the result").unwrap();
    assert!(later.contains("fails under more seeds"), "{done}");
}
