//! `whitewater debug` on the reference node, in protocol and traced lockstep.

use std::process::Command;

use cluster::host::guardian::Process;
use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::{allows_with, raft};
use crate::scene::{Running, Scene};
use crate::support::{wait_until, whitewater};

const RUN: &str = "run --mode lockstep --nodes 3 --time-limit 3s --rate 50 --min-ok 1 --seed 1";
const DEBUG: &str = "debug results/runs/latest";

/// Starts the program with arguments in shell syntax.
fn start(scene: &Scene, arguments: &str) -> Running {
    let mut shell = Command::new("sh");
    shell.arg("-c").arg(format!("exec \"$0\" {arguments}")).arg(whitewater());
    scene.spawn(shell, arguments, &[("SHELL", "sh")])
}

fn use_each_tool(scene: &Scene) {
    let mut output = String::new();
    for flags in [
        "--syscalls 2.13s..2.82s",
        "--at 2.13s --before '.wal>' --ex bt",
        "--at 2.2s --core n3.core --exec 'ls -l data'",
    ] {
        let outcome = start(scene, &format!("{DEBUG} --node n3 {flags}")).finish().expect(VALID);
        assert!(outcome.stderr.contains("matches the recording"), "{outcome:?}");
        output += &outcome.stdout;
    }
    for expected in ["[pid ", ") = ", "#1 ", "node/raft/src/", "-rw"] {
        assert!(output.contains(expected), "no {expected:?} in {output}");
    }
}

/// Asserts that the node is stopped, and that SIGKILL to the harness leaks no process.
fn kill_while_frozen(scene: &Scene) {
    let running =
        start(scene, &format!("{DEBUG} --at 1s --exec 'sleep 600 & echo $NODE_PID; wait'"));
    wait_until("the cluster is frozen", || running.printed().ends_with('\n'));
    let pid = running.printed().trim().parse().unwrap();
    assert_eq!(Process::read(pid).unwrap().state, 'T');
    kill(running.pid(), Signal::SIGKILL).unwrap();
    running.finish();
    wait_until("the node is gone", || Process::read(pid).is_none_or(|it| !it.is_alive()));
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn the_tools_work_in_both_kinds_of_lockstep() {
    let scene = Scene::new("debug-how-to");
    if !["gdb", "python3"].iter().all(|it| allows_with(&scene, "traced-programs", Some(it))) {
        return;
    }
    let client = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/forward.py");
    let traced = raft(&scene, &format!("[client]\ncommand = [\"python3\", {client:?}, \"agree\"]"));
    for system in ["raft", &traced] {
        scene.whitewater(&format!("{RUN} --faults none --system {system}")).expect(VALID);
        use_each_tool(&scene);
        let continued = scene.whitewater(&format!("{DEBUG} --at 2s --ex c"));
        continued.expect(if system == "raft" { USAGE } else { VALID });
        kill_while_frozen(&scene);
    }
}

#[test]
#[ignore = "second tier"]
fn a_crashed_node_has_files_and_a_divergence_is_reported() {
    let scene = Scene::new("debug-down");
    scene.whitewater(&format!("{RUN} --faults kill-one")).expect(VALID);
    let path = scene.path("results/runs/latest/faults.jsonl");
    let faults = std::fs::read_to_string(&path).unwrap();
    let exit: Json = faults.lines().find(|it| it.contains("SIGKILL")).unwrap().parse().unwrap();
    let (node, time) = (&exit["evidence"]["node"], exit["time"].as_f64().unwrap());
    let debug = |more: &str| {
        start(&scene, &format!("{DEBUG} --node {node} --at {} {more}", (time + 1.0) / 1e9)).finish()
    };
    let report = debug("--exec 'ls -l data; exit 7' --format json").expect(7).json();
    assert!(report["pid"].is_null() && report["same"] == true, "{report}");
    assert!(report["command"]["output"].as_str().unwrap().contains("-rw"), "{report}");
    debug("--pid").expect(USAGE);
    for bad in ["", "--at 1h", "--at 1s --node n9", "--syscalls 2..1", "--syscalls 1..2 --at 1"] {
        scene.whitewater(&format!("{DEBUG} {bad}")).expect(USAGE);
    }
    std::fs::write(&path, faults.replace("SIGKILL", "SIGTERM")).unwrap();
    assert_eq!(debug("--format json").expect(UNKNOWN).json()["difference"]["of"], "faults");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_failing_run_is_explained_and_freezes_before_its_finding() {
    let scene = Scene::new("debug-finding");
    scene.whitewater("run --mode lockstep --nodes 3 --bug ack-before-write --time-limit 3s --seed 1..200 --until violation").expect(VIOLATION);
    let explained =
        scene.whitewater("explain results/runs/latest --repeat 4 --jobs 1 --format json");
    assert!(explained.json().is_object(), "{explained:?}");
    let outcome = scene.whitewater(&format!("{DEBUG} --format json")).expect(VALID);
    assert!(outcome.stderr.contains("first finding"), "{outcome:?}");
    let report = outcome.json();
    assert!(report["same"] == true && report["at"].as_u64() > Some(0), "{report}");
}
