//! Neither one run nor one failure takes most of a product's soak.

use results::exit_code::{UNKNOWN, VIOLATION};

use crate::fixes::{TEST, build, server};
use crate::search::lines;

const FAULTS: &str = "--faults kill-one,pause-one --fault-interval 200ms --fault-duration 50ms";

#[test]
#[ignore = "second tier"]
fn a_storm_is_stopped_undecided_and_replays_to_the_same_point() {
    let Some(scene) = server() else { return };
    build(&scene, "-DFIXED -DSTORM");
    let soak = format!("soak {TEST} --faults pause-one --seed 1 --runs 8 --jobs 1 --format json");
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
    let soak = format!("soak {TEST} {FAULTS} --seed 1 --runs 60 --jobs 1 --out out");
    scene.whitewater(&soak).expect(VIOLATION);

    let runs = lines(&scene.path("out/latest/runs.jsonl"));
    let damped = Vec::from_iter(runs.iter().filter(|it| it["omitted"].is_object()));
    assert!(damped.iter().all(|it| it["faults"]["kill-one"].is_null()), "{damped:?}");
    assert!(damped.iter().any(|it| it["verdict"] == "valid"), "{runs:?}");

    let page = std::fs::read_to_string(scene.path("out/latest/summary.md")).unwrap();
    let note = format!("; {} omitted kill-one to avoid it", damped.len());
    assert!(page.contains(&note) && page.contains(" of 60, damped |"), "{page}");
}
