//! Unmodified Maelstrom nodes on stdin and stdout, in real time.

use std::path::Path;
use std::process::Command;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, VALID};

use crate::scene::{Scene, check, judged, report_skip};
use crate::support::{MARK, example, wait_until};

/// Whether `python3` exists. If not, reports that `left_out` is skipped.
pub fn has_python(left_out: &str) -> bool {
    let is_there = Command::new("python3").arg("--version").output().is_ok();
    if !is_there {
        report_skip(&format!("{left_out}: there is no python3"));
    }
    is_there
}

/// Writes a system file for an unmodified Maelstrom lin-kv node. `None` without Python.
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
#[ignore = "second tier"]
fn a_maelstrom_node_runs_unmodified_under_message_faults_and_pauses() {
    let scene = Scene::new("stdio-lin-kv");
    let Some(system) = lin_kv(&scene) else { return };
    // The run may be vacuous: in so short a run, machine load decides which faults take effect.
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
    let mut of_nodes = messages.iter().filter(|it| it.src.starts_with('n'));
    assert!(of_nodes.any(|it| ["read", "write", "cas"].contains(&&*it.kind)), "passed on: {done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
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
#[ignore = "second tier"]
fn a_node_that_prints_garbage_and_exits_does_not_hang_the_run() {
    let scene = Scene::new("stdio-garbage");
    let program = example("lockstep-node").display().to_string();
    let text = format!(
        "name = \"wrong\"\ncommand = [\"sh\", \"-c\", \"echo no json; exec {program} well\"]\n\
         modes = [\"stdio\"]\n[env]\n{MARK} = {:?}\n[model]\nfamily = \"none\"\ndurable = false\n\
         retry_safe = false\npeer_delivery = \"lossy\"\n",
        scene.mark()
    );
    let system = scene.file("wrong.toml", text);
    // The node expects lockstep steps, so it panics on `init`. The run must report the exit.
    let done = scene.whitewater(&format!("run --system {system} --mode stdio --nodes 1 --out out"));
    assert!(done.words().contains("ended (exit code 101)"), "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn nothing_outlives_a_killed_harness_on_stdio() {
    let scene = Scene::new("stdio-killed");
    let Some(system) = lin_kv(&scene) else { return };
    let args = format!("run --system {system} --mode stdio --nodes 3 --time-limit 1h --out out");
    let mut running = scene.start_with(&args, &[]);
    wait_until("all nodes run", || scene.living().len() >= 4 || running.has_exited());
    kill(running.pid(), Signal::SIGKILL).unwrap();
    assert_eq!(running.finish().code, None, "a signal killed it");
    scene.wait_nothing_left();
}
