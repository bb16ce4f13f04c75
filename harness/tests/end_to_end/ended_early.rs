//! A killed or interrupted harness leaks no process, and its partial run can be judged.

use std::path::{Path, PathBuf};

use nix::sys::signal::{Signal, kill};
use results::exit_code::{HARNESS_FAILURE, UNKNOWN};

use crate::scene::{
    GUARDIAN_MODES, Outcome, Running, Scene, check, judged, read_json, report_skip,
};
use crate::support::wait_until;

/// A run whose pauses begin early and are never healed.
const PAUSED: &str = "run --nodes 3 --seed 3 --faults pause --fault-interval 200ms \
                      --fault-duration 1h --time-limit 1h --start-limit 10m --out out";

/// Waits for a fault event with this `op`, and returns the run's directory. Returns `None` if the
/// harness exits first.
fn wait_for_fault(scene: &Scene, running: &mut Running, op: &str) -> Option<PathBuf> {
    let wanted = format!("\"op\":\"{op}\"");
    let mut found = None;
    wait_until(&format!("a fault log says {op}"), || {
        found = scene.runs("out").into_iter().find(|run| {
            let log = std::fs::read_to_string(run.join("faults.jsonl"));
            log.is_ok_and(|log| log.contains(&wanted))
        });
        found.is_some() || running.has_exited()
    });
    found
}

/// Whether this machine refused the guardian mode. If so, reports the skip.
fn is_refused(done: &Outcome, mode: &str, what: &str) -> bool {
    let refused = mode == "namespace"
        && done.code == Some(HARNESS_FAILURE.into())
        && done.words().contains("in namespace mode");
    if refused {
        report_skip(&format!("{what}: this machine does not allow namespace mode"));
    }
    refused
}

fn assert_judged_incomplete(scene: &Scene, run: &Path) {
    let done = scene.whitewater(&format!("check --format json {}", run.display())).expect(UNKNOWN);
    let verdict = done.json();
    let completed = check(&verdict, "completed");
    assert_eq!(completed["verdict"], "unknown");
    assert!(completed["reason"].as_str().unwrap().contains("the harness was killed"), "{done}");
    let names = judged(&verdict);
    for name in ["linearizable valid", "unexpected-exit valid", "node-contract valid"] {
        assert!(names.contains(&name.to_owned()), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn nothing_outlives_a_harness_killed_while_nodes_are_stopped() {
    for mode in GUARDIAN_MODES {
        let scene = Scene::new(&format!("killed-{mode}")).allowing_harness_failure();
        let mut running = scene.start_with(PAUSED, &[("WHITEWATER_GUARDIAN", mode)]);
        let Some(run) = wait_for_fault(&scene, &mut running, "evidence") else {
            let done = running.finish();
            assert!(is_refused(&done, mode, "kill -9 under faults"), "{done}");
            continue;
        };
        let living = scene.living();
        assert!(living.iter().any(|process| process.state == 'T'), "{living:?}");
        kill(running.pid(), Signal::SIGKILL).unwrap();
        assert_eq!(running.finish().code, None, "a signal killed it");
        scene.wait_nothing_left();
        assert_judged_incomplete(&scene, &run);
    }
}

#[test]
#[ignore = "second tier"]
fn no_descendant_of_a_node_outlives_a_killed_harness() {
    for mode in GUARDIAN_MODES {
        for behaviour in ["forks", "hides"] {
            let scene =
                Scene::new(&format!("killed-{behaviour}-{mode}")).allowing_harness_failure();
            let system = scene.misbehaving(behaviour);
            let args = format!(
                "run --system {system} --nodes 1 --seed 1 --faults pause --fault-interval 100ms \
                 --fault-duration 1h --time-limit 1h --start-limit 10m --out out"
            );
            let mut running = scene.start_with(&args, &[("WHITEWATER_GUARDIAN", mode)]);
            let Some(run) = wait_for_fault(&scene, &mut running, "evidence") else {
                let done = running.finish();
                assert!(is_refused(&done, mode, "kill -9 of a node's family"), "{done}");
                continue;
            };
            let is_sleeper = |pid: i32| {
                let args = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
                args.split(|&byte| byte == 0).any(|word| word == b"sleeper")
            };
            let living = scene.living();
            assert!(living.iter().any(|process| is_sleeper(process.pid)), "{living:?}");
            kill(running.pid(), Signal::SIGKILL).unwrap();
            assert_eq!(running.finish().code, None, "a signal killed it");
            scene.wait_nothing_left();
            assert_judged_incomplete(&scene, &run);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_run_shuts_down_cleanly_and_is_judged() {
    for signal in [Signal::SIGINT, Signal::SIGTERM] {
        let scene = Scene::new(&format!("interrupted-{signal}"));
        let mut running = scene.start_with(PAUSED, &[]);
        let run =
            wait_for_fault(&scene, &mut running, "evidence").expect("the run is still active");
        kill(running.pid(), signal).unwrap();
        let done = running.finish().expect(UNKNOWN);
        scene.wait_nothing_left();
        let verdict = read_json(&run.join("verdict.json"));
        let completed = check(&verdict, "completed");
        assert!(completed["reason"].as_str().unwrap().contains("interrupted"), "{done}");
        assert_eq!(check(&verdict, "linearizable")["verdict"], "valid", "{done}");
        assert_eq!(check(&verdict, "unexpected-exit")["verdict"], "valid", "{done}");
        let again = scene.whitewater(&format!("check --format json {}", run.display()));
        assert_eq!(judged(&again.expect(UNKNOWN).json()), judged(&verdict));
    }
}
