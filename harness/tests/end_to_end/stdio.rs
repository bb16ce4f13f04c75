//! Nodes that speak Maelstrom over standard input and output, unmodified, in real time.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, VALID};

use crate::scene::{Scene, check, judged, report_skip};
use crate::support::{MARK, example, wait_until};

/// Whether there is a Python; if not, what is left out without it is said.
pub fn has_python(left_out: &str) -> bool {
    let is_there = Command::new("python3").arg("--version").output().is_ok();
    if !is_there {
        report_skip(&format!("{left_out}: there is no python3"));
    }
    is_there
}

/// Writes the system file of a Maelstrom lin-kv node in Python that knows nothing of this project;
/// nothing, said aloud, where there is no Python.
fn lin_kv(scene: &Scene) -> Option<String> {
    if !has_python("a Maelstrom node over stdio") {
        return None;
    }
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/lin-kv.py");
    let text = format!(
        "name = \"lin-kv\"\ncommand = [\"python3\", {:?}]\nmodes = [\"stdio\"]\n\
         [env]\n{MARK} = {:?}\n[model]\nfamily = \"none\"\ndurable = false\nretry_safe = false\n\
         peer_delivery = \"lossy\"\ntolerates = \"0\"\n",
        program.display().to_string(),
        scene.mark()
    );
    Some(scene.file("lin-kv.toml", text))
}

const SHORT: &str = "--mode stdio --nodes 3 --clients 4 --rate 80 --time-limit 2s --min-ok 5 \
                     --op-timeout 300ms --fault-interval 250ms --fault-duration 250ms \
                     --recovery-limit 1m --start-limit 10m --format json --out out";

#[test]
fn a_maelstrom_node_runs_unmodified_under_message_faults_and_pauses() {
    let scene = Scene::new("stdio-lin-kv");
    let Some(system) = lin_kv(&scene) else { return };
    // What must take effect in so short a run depends on the machine.
    let done = scene.whitewater(&format!("run --system {system} {SHORT} --seed 4"));
    let verdict = done.json();
    let names = judged(&verdict);
    for name in ["linearizable", "unexpected-exit", "liveness", "node-contract", "completed"] {
        assert!(names.contains(&format!("{name} valid")), "{done}");
    }
    let kinds = verdict["faults"].as_array().unwrap();
    assert!(!kinds.iter().any(|kind| kind["kind"].as_str() == Some("kill")), "{done}");
    let messages =
        results::message_log::read_message_log(&scene.only_run("out").join("messages.jsonl.zst"));
    let messages = messages.unwrap().records;
    let kind = |name: &str| messages.iter().any(|message| message.kind == name);
    assert!(kind("forward") && kind("forwarded") && kind("read_ok"), "{done}");
    assert!(
        messages.iter().any(|m| m.src.starts_with('n') && m.kind == "write"),
        "passed on: {done}"
    );
    scene.wait_nothing_left();
}

#[test]
fn a_killed_node_is_sent_init_again_and_forgetting_is_outside_its_model() {
    let scene = Scene::new("stdio-kill");
    let Some(system) = lin_kv(&scene) else { return };
    let done =
        scene.whitewater(&format!("run --system {system} {SHORT} --seed 4 --faults kill-all"));
    let verdict = done.json();
    let liveness = check(&verdict, "liveness");
    assert_eq!(liveness["verdict"], "valid", "restarted nodes serve again: {done}");
    for check in verdict["checks"].as_array().unwrap() {
        if check["verdict"] == "violation" {
            assert!(
                check["reason"].to_string().contains("outside the system's promises"),
                "{done}"
            );
        }
    }
    scene.wait_nothing_left();
}

#[test]
fn the_reference_node_speaks_stdio() {
    let scene = Scene::new("stdio-raft");
    let faults = "--faults kill,pause,partition,drop";
    let done = scene.whitewater(&format!("run {SHORT} --seed 4 {faults}"));
    assert!([VALID, UNKNOWN].map(i32::from).contains(&done.code.unwrap()), "{done}");
    let names = judged(&done.json());
    for name in ["linearizable", "election-safety", "node-contract", "completed"] {
        assert!(names.contains(&format!("{name} valid")), "{done}");
    }
}

#[test]
fn lines_that_are_no_messages_are_breaches_and_no_hang() {
    let scene = Scene::new("stdio-garbage");
    let program = example("lockstep-node").display().to_string();
    let text = format!(
        "name = \"wrong\"\ncommand = [\"sh\", \"-c\", \"echo no json; exec {program} well\"]\n\
         modes = [\"stdio\"]\n[env]\n{MARK} = {:?}\n[model]\nfamily = \"none\"\ndurable = false\n\
         retry_safe = false\npeer_delivery = \"lossy\"\n",
        scene.mark()
    );
    let system = scene.file("wrong.toml", text);
    // It waits for steps, so it fails on `init`: what it said before that is reported all the same.
    let done = scene.whitewater(&format!("run --system {system} --mode stdio --nodes 1 --out out"));
    assert!(done.words().contains("ended (exit code 101)"), "{done}");
    scene.wait_nothing_left();
}

#[test]
fn nothing_outlives_a_killed_harness_on_stdio() {
    let scene = Scene::new("stdio-killed");
    let Some(system) = lin_kv(&scene) else { return };
    let args = format!("run --system {system} --mode stdio --nodes 3 --time-limit 1h --out out");
    let mut running = scene.start_with(&args, &[]);
    wait_until("all nodes run", || scene.living().len() >= 4 || running.has_ended());
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "a signal ended it");
    scene.wait_nothing_left();
}
