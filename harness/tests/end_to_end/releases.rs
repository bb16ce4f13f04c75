//! A release names itself, and its schedule changes only with its version.

use cluster::host::release::{SCHEDULE, VERSION};
use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::{Scene, read_json};

/// A version of the schedule, and the hashes of its runs in protocol lockstep, under the tracer, and
/// with traced TCP. Change a hash only together with that version.
const HASHES: (u32, [&str; 3]) = (20, ["5ff590779466d270", "c7ca7a30da5d96e7", "db9beed401053068"]);

fn assert_unchanged(column: usize, record: &str) {
    let hash = format!("{:.16}", blake3::hash(record.as_bytes()).to_hex().as_str());
    let (schedule, hashes) = HASHES;
    assert_eq!(
        (SCHEDULE, &*hash),
        (schedule, hashes[column]),
        "seeds give other runs: raise `SCHEDULE`"
    );
}

#[test]
#[ignore = "second tier"]
fn the_schedule_of_protocol_lockstep_is_that_of_its_version() {
    let scene = Scene::new("schedule");
    for flags in ["--seed 1..5", "--seed 5..7 --heuristics all --workload list-append"] {
        scene.whitewater(&format!("run --mode lockstep --nodes 3 {flags} --jobs 1 --out out"));
    }
    let runs = scene.runs("out").into_iter().map(|it| read_json(&it.join("run.json")));
    assert_unchanged(0, &String::from_iter(runs.map(|it| it["digest"].to_string())));
}

#[test]
#[ignore = "second tier"]
#[cfg(target_arch = "x86_64")]
fn the_schedule_of_the_tracer_is_that_of_its_version() {
    let scene = Scene::new("traced-schedule");
    if !crate::own_networks::allows_with(&scene, "traced-programs", Some("cc")) {
        return;
    }
    scene.file("bare.c", include_str!("../fixtures/bare.c"));
    let mut cc = std::process::Command::new("cc");
    cc.args("-static -nostdlib -fno-stack-protector -o bare bare.c".split(' '));
    scene.spawn(cc, "cc", &[]).finish().expect(0);

    // Stalls depend on the compiler's code.
    let done = scene.whitewater("exec --seed 1..9 --max-stall 0s ./bare").expect(VALID);
    assert_unchanged(1, &done.stdout);
}

#[test]
#[ignore = "second tier"]
#[cfg(target_arch = "x86_64")]
fn the_schedule_of_traced_tcp_is_that_of_its_version() {
    const SYSTEM: &str = r#"
        name = "bare"
        command = ["{system_dir}/bare"]
        features = []
        ports = { client = 7000, peer = 7001 }
        defaults = { mode = "lockstep", nodes = 2, time_limit = "1s", recovery_limit = "1s", faults = [] }
        model = { family = "none", durable = true, retry_safe = false, peer_delivery = "fifo" }
    "#;

    let scene = Scene::new("tcp-schedule");
    if !crate::own_networks::allows_with(&scene, "traced-programs", Some("cc")) {
        return;
    }
    scene.file("s.toml", SYSTEM);
    scene.file("bare.c", include_str!("../fixtures/bare_tcp.c"));
    crate::fixes::shell(&scene, "cc -static -nostdlib -fno-stack-protector -o bare bare.c");

    // The nodes answer no client, so each run ends at its start limit.
    let mut logs = String::new();
    for seed in 1..=3 {
        scene.whitewater(&format!("run --system s.toml --start-limit 1s --seed {seed} --out out"));
        logs += &crate::fixes::shell(&scene, "cat out/latest/nodes/*/log");
    }
    assert_unchanged(2, &logs);
}

#[test]
#[ignore = "second tier"]
fn a_run_names_its_release_and_a_replay_warns_of_another() {
    let scene = Scene::new("release");
    scene.whitewater("run --mode lockstep --nodes 3 --seed 1 --out out").expect(VALID);
    let mut run = read_json(&scene.path("out/latest/run.json"));
    let commit = run["commit"].as_str().map_or_default(|it| format!(" ({it})"));
    assert_eq!(scene.whitewater("--version").stdout, format!("whitewater {VERSION}{commit}\n"));
    assert_eq!(run["schedule"], SCHEDULE);

    let warns = || scene.whitewater("replay out/latest --out new").words().contains("recorded by");
    assert!(!warns());
    run["versions"]["whitewater"] = "0.1.0".into();
    scene.file("out/latest/run.json", run.to_string());
    assert!(warns());
}

#[test]
#[ignore = "second tier"]
fn a_run_of_another_schedule_is_never_taken_for_its_replay() {
    let scene = Scene::new("other-schedule");
    let run = "run --mode lockstep --nodes 3 --bug ack-before-write --seed 1..20 --until failure";
    scene.whitewater(&format!("{run} --jobs 1 --out out")).expect(VIOLATION);

    // To this version, the seed of another schedule is like another seed. The bug has been fixed.
    let mut run = read_json(&scene.path("out/latest/run.json"));
    run["versions"]["whitewater"] = "0.1.0".into();
    (run["schedule"], run["seed"]) = (1.into(), 99.into());
    run["scenario"]["bug"] = serde_json::json!([]);
    scene.file("out/latest/run.json", run.to_string());

    for (command, code) in [
        ("replay out/latest --out new", UNKNOWN),
        ("replay out/latest --variants 25 --out new", UNKNOWN),
        ("explain out/latest", USAGE),
    ] {
        let words = scene.whitewater(command).expect(code).words();
        assert!(
            words.contains("version 0.1.0") && words.contains("whose schedule differs"),
            "{words}"
        );
    }
}
