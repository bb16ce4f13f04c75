//! Traced lockstep, with the reference Raft as an unmodified server and a client in Python.
//!
//! These tests are skipped without ptrace, namespaces and Python.

use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Command;

use nix::sys::signal::{Signal, kill, killpg};
use results::exit_code::{UNKNOWN, VALID};
use serde_json::Value as Json;

use crate::command_line::{PACE_KEYS, assert_defaults_in_help, printed_cpu_time};
use crate::own_networks::{allows_with, raft};
use crate::scene::{Scene, read_json};
use crate::search::lines;
use crate::support::{MARK, wait_until, whitewater};

const SHORT: &str =
    "--mode lockstep --nodes 3 --fault-interval 600ms --fault-duration 500ms --min-ok 20";

fn system(scene: &Scene) -> Option<String> {
    if !allows_with(scene, "traced-programs", Some("python3")) {
        return None;
    }
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/forward.py");
    let client = format!(
        "[client]\ncommand = [\"python3\", {program:?}, \"agree\"]\nfeatures = [\"status\", \"local-read\"]"
    );
    Some(raft(scene, &client))
}

#[test]
#[ignore = "second tier"]
fn the_same_seed_repeats_every_fault_and_every_answer() {
    let scene = Scene::new("unmodified");
    let Some(system) = system(&scene) else { return };
    let run = |arguments: &str| {
        let arguments =
            format!("run --system {system} {SHORT} --time-limit 4s {arguments} --format json");
        scene.whitewater(&arguments).expect(VALID).json()
    };
    let digest = |verdict: &Json| verdict["stats"]["digest"].as_str().unwrap().to_owned();
    let twice = run("--faults kill,partition,pause,clock --seed 3 --repeat 2 --out out");
    assert_eq!(digest(&twice[0]), digest(&twice[1]));
    let kinds = twice[0]["faults"].as_array().unwrap();
    assert!(kinds.iter().any(|kind| kind["effective"].as_u64() > Some(0)), "{kinds:?}");
    assert_ne!(digest(&run("--seed 4 --out other")), digest(&twice[0]));
    let saved = scene.runs("out").remove(0);
    let replayed = scene.whitewater(&format!("replay {}", saved.display())).expect(VALID);
    assert!(replayed.words().contains("identical"), "{replayed}");
    assert_eq!(read_json(&saved.join("run.json"))["digest"]["run"], digest(&twice[0]).as_str());
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_traced_run_prints_its_cpu_time_and_has_the_defaults_in_the_help() {
    let scene = Scene::new("unmodified-defaults");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    // This `init` makes the node use far more CPU time than the harness.
    let system = raft(&scene, r#"init = ["python3", "-c", "sum(range(2 * 10**8))"]"#);
    let args = format!("run --system {system} --mode lockstep --nodes 1 --faults none --out out");
    let done = scene.whitewater(&args).expect(VALID);
    let run = scene.only_run("out");
    let nodes_ms = read_json(&run.join("run.json"))["traced_cpu_ms"].as_f64().unwrap();
    assert!(printed_cpu_time(&done) * 1e3 > nodes_ms, "{nodes_ms} ms: {done}");
    assert_defaults_in_help(&scene, &run, "ptrace", &PACE_KEYS);
}

#[test]
#[ignore = "second tier"]
fn the_cpu_time_of_a_soak_includes_its_traced_nodes() {
    let scene = Scene::new("unmodified-cpu");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    // This `init` makes the nodes use far more CPU time than the harness.
    let system = raft(&scene, r#"init = ["python3", "-c", "sum(range(3 * 10**7))"]"#);
    let soak = format!("soak --system {system} {SHORT} --faults none --time-limit 2s --runs 1");
    scene.whitewater(&format!("{soak} --out out")).expect(VALID);
    let soak = scene.path("out/latest");
    let kept = lines(&soak.join("runs.jsonl")).into_iter().find(|it| it["about"] == "run").unwrap();
    let manifest = read_json(&soak.join(kept["kept"].as_str().unwrap()).join("run.json"));
    for field in ["cpu_ms", "cost_ms"] {
        assert!(kept[field].as_u64() > manifest["traced_cpu_ms"].as_u64(), "{kept} {manifest}");
    }
}

#[test]
fn nodes_that_offer_only_connections_run_in_lockstep_with_all_invariants() {
    let scene = Scene::new("unmodified-tcp-only");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    let text = format!(
        "name = \"connected\"\ncommand = [\"{{whitewater}}\", \"reference-node\", \"--mode\", \"tcp\", \"--config\", \"{{config}}\"]\n\
         [env]\n{MARK} = {:?}\n[model]\nfamily = \"raft\"\ndurable = true\nretry_safe = true\nforwards = false\n\
         peer_delivery = \"fifo\"\n",
        scene.mark()
    );
    let system = scene.file("connected.toml", text);
    let run = format!("run --system {system} {SHORT} --time-limit 4s --seed 1 --repeat 2");
    let runs = scene.whitewater(&format!("{run} --format json --out out")).expect(VALID).json();
    assert_eq!(runs[0]["stats"]["digest"], runs[1]["stats"]["digest"]);
    let checks = runs[0]["checks"].as_array().unwrap();
    let held = |name: &str| checks.iter().any(|it| it["name"] == name && it["verdict"] == "valid");
    for name in ["linearizable", "election-safety", "log-matching"] {
        assert!(held(name), "{name}: {checks:?}");
    }
}

#[test]
#[ignore = "second tier"]
fn an_unsupported_syscall_is_named_whenever_the_run_is_judged() {
    let scene = Scene::new("unmodified-caveat");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    let system = raft(
        &scene,
        r#"init = ["python3", "-c", "import ctypes; ctypes.CDLL(None).syscall(425)"]"#,
    );
    let run = format!("run --system {system} {SHORT} --faults none --time-limit 3s --out out");
    let ran = scene.whitewater(&run).expect(VALID);
    let saved = scene.only_run("out");
    let checked = scene.whitewater(&format!("check {}", saved.display())).expect(VALID);
    let caveat = "on n1, n2, n3 called io_uring_setup, which is unsupported (ENOSYS)";
    assert!(ran.words().contains(caveat) && checked.words().contains(caveat), "{ran}{checked}");
    assert!(std::fs::read_to_string(saved.join("report.html")).unwrap().contains(caveat));
    assert!(read_json(&saved.join("run.json"))["traced_cpu_ms"].as_u64() > Some(0));
}

#[test]
#[ignore = "second tier"]
fn state_outside_a_nodes_directory_is_named_unless_it_is_declared() {
    let scene = Scene::new("unmodified-outside");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    let kill =
        "faults = []\n[[fault]]\nkind = 'kill-one'\nat = '300ms'\nfor = '100ms'\ntargets = ['n2']";
    let kill = scene.file("kill.toml", kill);
    let run = |script: &str, keys: &str, code| {
        let shared = scene.path("shared");
        let _ = std::fs::remove_dir_all(&shared);
        std::fs::create_dir(&shared).unwrap();
        let command = format!("['sh', '-c', 'cd {}; {script}; exec sleep 1000']", shared.display());
        let system = raft(&scene, &format!("processes.side.command = {command}\n{keys}"));
        let flags =
            "--mode lockstep --nodes 3 --time-limit 2s --min-ok 1 --disk-model posix --seed 1";
        let ran = scene.whitewater(&format!("run {kill} --system {system} {flags} --out out"));
        (ran.expect(code).words(), scene.whitewater("check out/latest").expect(code).words())
    };
    let (own, common) = ("cat {id}; echo x >> {id}", "cat all; echo x >> all");
    for (script, code, says) in [
        (own, UNKNOWN, "shared/n2 after a power loss"),
        (common, UNKNOWN, "shared/all, which n1 wrote"),
        ("echo x >> log", VALID, "n1, n2, n3 wrote /"),
    ] {
        let (ran, checked) = run(script, "", code);
        assert!(ran.contains(says) && checked.contains(says), "{ran}{checked}");
    }
    let (ran, _) = run(own, "outside_paths = ['{system_dir}/shared/{id}']", VALID);
    assert!(!ran.contains("outside"), "{ran}");
}

#[test]
#[ignore = "second tier"]
fn nothing_outlives_a_harness_that_is_killed() {
    let scene = Scene::new("unmodified-killed");
    let Some(system) = system(&scene) else { return };
    let running =
        scene.start_with(&format!("run --system {system} {SHORT} --time-limit 1h --out out"), &[]);
    // Expect three nodes and the client program, in addition to the harness's own processes.
    wait_until("the nodes run", || scene.living().len() > 4);
    kill(running.pid(), Signal::SIGKILL).unwrap();
    running.finish();
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn sigint_to_the_process_group_stops_parallel_runs_cleanly() {
    let scene = Scene::new("unmodified-interrupted");
    let Some(system) = system(&scene) else { return };
    let arguments = format!("run --system {system} {SHORT} --time-limit 1h --seed 1..5 --out out");
    let mut command = Command::new(whitewater());
    // A shell gives each job a process group, and Ctrl-C signals the whole group.
    command.args(arguments.split_whitespace()).process_group(0);
    let mut running = scene.spawn(command, &arguments, &[]);
    wait_until("both runs have their nodes", || scene.living().len() > 9);
    killpg(running.pid(), Signal::SIGINT).unwrap();
    wait_until("the program ended", || running.has_exited());
    let done = running.finish();
    assert!(done.code.is_some() && !done.words().contains("harness-failure"), "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_process_whose_tracer_has_exited_does_not_wait_for_it() {
    let scene = Scene::new("unmodified-orphan");
    // The tracer's pid is given as 1, which is never the parent here.
    let orphan =
        scene.whitewater("__traced 1 1000 - / - 10.77.0.1 n1 /dev/null /dev/null / -- true");
    assert_eq!(orphan.code, Some(126), "{orphan}");
}
