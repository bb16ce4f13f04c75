//! A product's soak wastes little on one run, on one failure, or on refused actions.

use std::path::Path;

use results::exit_code::{UNKNOWN, USAGE, VIOLATION};

use crate::fixes::{TEST, build, server};
use crate::own_networks::allows_with;
use crate::scene::Scene;
use crate::search::lines;

const FAULTS: &str = "--faults kill-one,pause-one --fault-interval 200ms --fault-duration 50ms";

#[test]
#[ignore = "second tier"]
fn a_storm_is_stopped_undecided_and_replays_to_the_same_point() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED -DSTORM");
    let soak = format!("soak {TEST} --faults pause-one --seed 1 --runs 4 --jobs 1 --format json");
    let summary = scene.whitewater(&format!("{soak} --out out")).expect(UNKNOWN).json();

    let mut groups = summary["undecided_groups"].as_array().unwrap().iter();
    let cut = groups.find(|it| it["first"]["reason"].to_string().contains("syscalls"));
    let kept = scene.path("out/latest").join(cut.expect("a storm")["kept"].as_str().unwrap());
    let replayed = scene.whitewater(&format!("replay {} --out again", kept.display()));
    let words = replayed.expect(UNKNOWN).words();
    assert!(words.contains("identical") && words.contains("syscalls"), "{words}");
}

#[test]
#[ignore = "second tier"]
fn later_runs_omit_the_fault_of_a_frequent_failure() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED -DRESTART");
    let soak = format!("soak {TEST} {FAULTS} --seed 1 --runs 40 --jobs 1 --out out");
    scene.whitewater(&soak).expect(VIOLATION);

    let runs = lines(&scene.path("out/latest/runs.jsonl"));
    let damped = Vec::from_iter(runs.iter().filter(|it| it["omitted"].is_object()));
    assert!(damped.iter().all(|it| it["faults"]["kill-one"].is_null()), "{damped:?}");
    assert!(damped.iter().any(|it| it["verdict"] == "valid"), "{runs:?}");

    let page = std::fs::read_to_string(scene.path("out/latest/summary.md")).unwrap();
    assert!(page.contains("left out kill") && page.contains(" of 40, suppressed |"), "{page}");
    assert!(page.contains("to repeat one of them") && page.contains("--gdb --at "), "{page}");

    // Had a damped run failed, the log would have kept its origin.
    let mut run = damped[0].clone();
    let repeat = format!("run out/latest --seed {} --out again --format json", run["seed"]);
    scene.whitewater(&repeat).expect(USAGE);
    let omitted = Vec::from_iter(damped[0]["omitted"].as_object().unwrap().values());
    run["origin"] = serde_json::json!({ "seed": run["seed"], "omitted": omitted });
    scene.file("out/latest/runs.jsonl", format!("{run}\n"));
    let again = scene.whitewater(&repeat).json();
    assert_eq!([&again["verdict"], &again["stats"]["ok"]], [&run["verdict"], &run["ok"]]);
    assert!(!again["faults"].to_string().contains("kill-one"), "{again}");
}

#[test]
#[ignore = "second tier"]
fn most_actions_wait_for_the_end_of_an_outage() {
    let scene = Scene::new("calm-actions");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let client = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/undeleting_stream.py");
    scene.file(
        "keeper.toml",
        format!(
            "name = 'keeper'\ncommand = ['sleep', '1000']\nports = {{ client = 7000 }}\n\
             client.command = ['python3', {client:?}]\naction.tidy.summary = 'tidies'\n\
             model = {{ family = 'none', durable = true, retry_safe = false, peer_delivery = 'fifo' }}\n"
        ),
    );

    let share_in_outages = |heuristic: &str| {
        scene.whitewater(&format!(
            "run --system keeper.toml --mode lockstep --nodes 3 --workload stream --rate 5 --seed 1 \
             --faults action-tidy,pause-one --fault-interval 300ms --fault-duration 600ms \
             --time-limit 60s --recovery-limit 1s --heuristics no-recover,{heuristic} --out out"
        ));
        let (mut pauses, mut actions) = (0, [0.0, 0.0]);
        for event in lines(&scene.path("out/latest/faults.jsonl")) {
            match (event["fault"].as_str().unwrap(), event["op"].as_str().unwrap()) {
                ("pause-one", "inject") => pauses += 1,
                ("pause-one", "heal") => pauses -= 1,
                ("action-tidy", "inject") => actions[usize::from(pauses > 0)] += 1.0,
                _ => {}
            }
        }
        actions[1] / (actions[0] + actions[1])
    };
    let shares = ["no-calm-actions", "calm-actions"].map(share_in_outages);
    assert!(shares[0] > 0.4 && shares[1] < 0.2, "{shares:?}");
}
