//! Runs with lost files, unsupported workloads and crashed nodes; the products' client programs.

use std::path::Path;
use std::process::Command;

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::{Outcome, Scene, check};
use crate::stdio::has_python;
use crate::support::MARK;

/// Runs `fixtures/partial-store.py` with this argument; `None` without Python.
fn run(scene: &Scene, argument: &str, flags: &str) -> Option<Outcome> {
    if !has_python("runs of a partial store") {
        return None;
    }
    let program = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/partial-store.py");
    let system = format!(
        "name = \"store\"\ncommand = [\"python3\", {program:?}, {argument:?}]\nmodes = [\"stdio\"]\n\
         alarms = [\"ALARM\"]\n[env]\n{MARK} = {:?}\n[model]\nfamily = \"none\"\ndurable = false\n\
         retry_safe = false\npeer_delivery = \"lossy\"\n",
        scene.mark()
    );
    let system = scene.file("store.toml", system);
    let scenario = "nodes = 1\nfaults = []\nrate = 200.0\ntime_limit = \"1s\"\nmin_ok = 1\n\
                    start_limit = \"10m\"\nseed = 1\n";
    let scenario = scene.file("short.toml", scenario);
    Some(
        scene.whitewater(&format!(
            "run {scenario} --system {system} --format json --out out {flags}"
        )),
    )
}

/// Deletes, empties and truncates a file of the run in turn, and asserts each time that the check
/// `name` has the verdict `unknown`.
fn assert_needs(scene: &Scene, file: &str, name: &str) {
    let path = scene.only_run("out").join(file);
    let whole = std::fs::read(&path).unwrap();
    let lines: Vec<&[u8]> = whole.split_inclusive(|byte| *byte == b'\n').collect();
    let (head, tail) = lines.split_at(lines.len() / 2);
    let mut damages = vec![None, Some(Vec::new()), Some(head.concat()), Some(whole[..3].to_vec())];
    if file == "history.jsonl" {
        damages.push(Some(tail.concat()));
    }
    for content in damages {
        match content {
            Some(content) => std::fs::write(&path, content).unwrap(),
            None => std::fs::remove_file(&path).unwrap(),
        }
        let done = scene.whitewater("check out/latest --format json").expect(UNKNOWN);
        assert_eq!(check(&done.json(), name)["verdict"], "unknown", "{file}: {done}");
        assert!(done.stdout.contains(file), "{done}");
    }
    std::fs::write(&path, whole).unwrap();
}

#[test]
#[ignore = "second tier"]
fn losing_a_log_does_not_turn_an_alarm_into_a_pass() {
    let scene = Scene::new("lost-log");
    let Some(done) = run(&scene, "alarm", "") else { return };
    done.expect(VIOLATION);
    assert_needs(&scene, "nodes/n1/log", "log-alarms");
    scene.whitewater("check out/latest").expect(VIOLATION);
}

#[test]
#[ignore = "second tier"]
fn no_check_passes_on_lost_evidence() {
    let scene = Scene::new("lost-evidence");
    scene.whitewater("run --mode lockstep --seed 1 --no-trace --out out").expect(VALID);
    assert_needs(&scene, "history.jsonl", "linearizable");
    assert_needs(&scene, "faults.jsonl", "vacuity");
    assert_needs(&scene, "status.jsonl", "election-safety");
    assert_needs(&scene, "checkpoints.jsonl", "linearizable");
    scene.whitewater("check out/latest").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn an_unsupported_workload_is_a_configuration_error() {
    for workloads in ["set", "queue", "register,lock", "register,watch", "register,list-append"] {
        let scene = Scene::new("unsupported");
        let Some(done) = run(&scene, "", &format!("--workload {workloads}")) else { return };
        let done = done.expect(USAGE);
        let name = workloads.trim_start_matches("register,");
        assert!(
            done.words().contains(&format!("does not support the workload `{name}`")),
            "{done}"
        );
        scene.whitewater("check out/latest").expect(USAGE);
        if workloads == "set" {
            scene
                .whitewater("soak short.toml --system store.toml --workload set --runs 1")
                .expect(USAGE);
        }
    }
}

#[test]
#[ignore = "second tier"]
fn a_register_without_cas_passes_and_names_it_as_untested() {
    let scene = Scene::new("without-cas");
    let Some(done) = run(&scene, "", "") else { return };
    assert_eq!(check(&done.expect(VALID).json(), "cas")["verdict"], "skipped");
}

#[test]
#[ignore = "second tier"]
fn a_crash_finding_quotes_the_panic() {
    let scene = Scene::new("crash-quote");
    let Some(done) = run(&scene, "crash", "--recovery-limit 1s") else { return };
    let verdict = done.expect(VIOLATION).json();
    let reason = check(&verdict, "unexpected-exit")["reason"].as_str().unwrap();
    assert!(reason.ends_with(": panic: log has a gap"), "{reason}");
}

#[test]
#[ignore = "second tier"]
fn zookeepers_decoder_passes_its_tests() {
    if !has_python("ZooKeeper's decoder") {
        return;
    }
    let adapters = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/adapters");
    let tests = adapters.join("zookeeper/test_decoder.py");
    let output = Command::new("python3").arg("-B").arg(tests).output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
#[ignore = "second tier"]
fn the_client_programs_of_products_pass_their_tests() {
    if !has_python("the client programs of products") {
        return;
    }
    for tests in ["test_clients.py", "cometbft/test_decoder.py", "btcd/test_btcd.py"] {
        let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("../node/adapters").join(tests);
        let output = Command::new("python3").arg("-B").arg(tests).output().unwrap();
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }
}
