//! Real-time runs of the reference node: seeded bugs are found, concurrent runs of the correct node
//! are valid, and `check` repeats their verdicts.

use results::exit_code::VALID;

use crate::scene::{Scene, judged, read_json};

/// One of the first few seeds nearly always finds the bug.
const SEEDS_MAX: u32 = 20;

/// Whether any of the seeds violates `check` with this seeded bug.
fn is_found(scene: &Scene, bug: &str, flags: &str, check: &str) -> bool {
    (1..=SEEDS_MAX).any(|seed| {
        let args = format!(
            "run --bug {bug} {flags} --nodes 3 --seed {seed} --time-limit 4s \
             --fault-interval 500ms --fault-duration 1s --min-ok 1 --start-limit 10m --out out \
             --format json"
        );
        let done = scene.whitewater(&args);
        let is_found =
            done.is_violation() && judged(&done.json()).contains(&format!("{check} violation"));
        if !is_found && seed < SEEDS_MAX {
            done.report_retry(&format!("this seed did not violate {check}"));
        }
        is_found
    })
}

#[test]
#[ignore = "second tier"]
fn a_seeded_bug_is_found_in_the_history() {
    let scene = Scene::new("canary");
    assert!(is_found(&scene, "ack-before-write", "--faults kill --no-trace", "linearizable"));
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_seeded_bug_is_found_in_the_traces() {
    let scene = Scene::new("traced-canary");
    assert!(is_found(&scene, "read-without-quorum", "--faults pause-one", "read-safety"));
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn concurrent_runs_are_valid_and_check_repeats_their_verdicts() {
    let scene = Scene::new("two");
    let start = |seed: u32| {
        let args = format!(
            "run --nodes 3 --seed {seed} --time-limit 3s --faults kill,pause --min-ok 10 \
             --fault-interval 500ms --fault-duration 700ms --recovery-limit 10m \
             --start-limit 10m --budget 10m --out out"
        );
        scene.start_with(&args, &[])
    };
    let running = [start(1), start(2)];
    for run in running {
        run.finish().expect(VALID);
    }
    let runs = scene.runs("out");
    assert_eq!(runs.len(), 2);
    let subnets: Vec<_> =
        runs.iter().map(|run| read_json(&run.join("run.json"))["subnet"].to_string()).collect();
    assert_ne!(subnets[0], subnets[1]);
    for run in &runs {
        let again = scene.whitewater(&format!("check --format json {}", run.display()));
        let again = again.expect(VALID).json();
        let first = read_json(&run.join("verdict.json"));
        assert_eq!(judged(&again), judged(&first));
        assert_eq!(again["verdict"], first["verdict"]);
        assert_eq!(again["faults"], first["faults"]);
        for name in
            ["election-safety", "log-matching", "leader-completeness", "durable-before-sent"]
        {
            assert!(judged(&first).contains(&format!("{name} valid")), "{first}");
        }
    }
    scene.wait_nothing_left();
}
