//! Nodes in their own network namespaces, and client programs.
//!
//! These tests are skipped without network namespaces, and some without Python.

use std::path::Path;

use results::exit_code::{USAGE, VALID, VIOLATION};
use serde_json::{Value as Json, json};

use crate::scene::{Scene, check, report_skip};
use crate::support::MARK;

/// [`allows_with`] for network namespaces.
fn allows(scene: &Scene, program: Option<&str>) -> bool {
    allows_with(scene, "network-namespace", program)
}

/// Whether `doctor` finds `capability` on this machine, and `program` is installed. If not, reports
/// the skip.
pub fn allows_with(scene: &Scene, capability: &str, program: Option<&str>) -> bool {
    static FOUND: std::sync::OnceLock<serde_json::Value> = std::sync::OnceLock::new();
    let found = FOUND.get_or_init(|| scene.whitewater("doctor --format json").json());
    let all = found.as_array().or(found["capabilities"].as_array()).expect("a list").clone();
    let network = all.iter().find(|one| one["name"] == capability).expect("it is tried");
    let has = |name: &str| std::process::Command::new(name).arg("--version").output().is_ok();
    let missing = match program {
        _ if network["available"] != true => network["detail"].to_string(),
        Some(program) if !has(program) => format!("there is no {program}"),
        _ => return true,
    };
    report_skip(&missing);
    false
}

/// Writes a system file for the reference Raft on fixed ports.
pub fn raft(scene: &Scene, more: &str) -> String {
    let text = format!(
        "name = \"own\"\ncommand = [\"{{whitewater}}\", \"reference-node\", \"--mode\", \"{{mode}}\", \"--config\", \"{{config}}\"]\n\
         peer_framing = \"lines\"\n{more}\n[ports]\nclient = 7001\npeer = 7002\n[env]\n{MARK} = {:?}\n\
         [model]\nfamily = \"raft\"\ndurable = true\nretry_safe = true\nforwards = false\npeer_delivery = \"lossy\"\n",
        scene.mark()
    );
    scene.file("own.toml", text)
}

fn faults(run: &Path) -> Vec<Json> {
    let log = std::fs::read_to_string(run.join("faults.jsonl")).unwrap();
    log.lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

/// The fault groups that have evidence of an effect.
fn effective(run: &Path) -> Vec<String> {
    let of = |event: &Json| {
        let group = event["fault"].as_str().unwrap().split('-').next().unwrap().to_owned();
        (event["evidence"]["effective"] == true).then_some(group)
    };
    let mut groups: Vec<String> = faults(run).iter().filter_map(of).collect();
    groups.sort();
    groups.dedup();
    groups
}

#[test]
#[ignore = "second tier"]
fn nodes_at_the_same_ports_are_reached_through_proxies_alone() {
    let scene = Scene::new("own-networks");
    if !allows(&scene, None) {
        return;
    }
    let system = raft(&scene, "");
    let done = scene.decided(&format!(
        "run --system {system} --nodes 3 --faults kill,partition,drop,pause --fault-interval 400ms \
         --fault-duration 500ms --time-limit 5s --rate 100 --min-ok 20 --seed 3 --out out --format json"
    ));
    done.expect(VALID);
    let run = scene.runs("out").last().unwrap().clone();
    let run = run.as_path();
    let effective = effective(run);
    for group in ["kill", "partition"] {
        assert!(effective.iter().any(|it| it == group), "{group}: {effective:?}");
    }
    let node: Json =
        serde_json::from_slice(&std::fs::read(run.join("nodes/n2/node.json")).unwrap()).unwrap();
    assert_eq!(
        (&node["client_addr"], &node["peers"]["n3"]),
        (&json!("10.77.0.2:7001"), &json!("10.77.0.3:7002"))
    );
    let manifest: Json =
        serde_json::from_slice(&std::fs::read(run.join("run.json")).unwrap()).unwrap();
    assert_eq!(manifest["incarnations"].as_object().unwrap().len(), 3);
    // The processes that held the namespaces have exited.
    assert!(scene.living().is_empty());
}

#[test]
#[ignore = "second tier"]
fn a_client_program_forwards_operations_and_reads_replicas() {
    let scene = Scene::new("client-program");
    if !allows(&scene, Some("python3")) {
        return;
    }
    let program = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/forward.py");
    for (mode, code) in [("agree", VALID), ("differ", VIOLATION)] {
        let more = format!(
            "alarms = [\"no such line\"]\n[action.tidy]\nsummary = \"nodes tidy up\"\n\
             [client]\ncommand = [\"python3\", {program:?}, {mode:?}]\nfeatures = [\"status\", \"local-read\"]"
        );
        let system = raft(&scene, &more);
        let done = scene.decided(&format!(
            "run --system {system} --nodes 3 --faults action --fault-interval 300ms --time-limit 2s --rate 50 \
             --min-ok 20 --out {mode} --format json"
        ));
        let verdict = done.expect(code).json();
        assert_eq!(check(&verdict, "log-alarms")["verdict"], "valid");
        let replicas = check(&verdict, "replicas");
        if code == VIOLATION {
            let reason = replicas["reason"].as_str().unwrap();
            assert!(reason.contains("n1 has \"the same\", n2 has \"n2\""), "{reason}");
        }
        assert_eq!(effective(scene.runs(mode).last().unwrap()), ["action"]);
    }
}

#[test]
#[ignore = "second tier"]
fn the_example_of_the_documentation_runs() {
    let scene = Scene::new("example-redis");
    if !allows(&scene, Some("redis-server")) || !allows(&scene, Some("python3")) {
        return;
    }
    let system = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/examples/redis/redis.toml");
    let args = "--faults kill --time-limit 4s --rate 100 --min-ok 20 --seed 1 --out out";
    scene.decided(&format!("run --system {} {args}", system.display())).expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn a_system_file_that_cannot_work_is_refused() {
    let scene = Scene::new("own-networks-wrong");
    let model = "[model]\nfamily = \"none\"\ndurable = true\nretry_safe = false\npeer_delivery = \"fifo\"\n";
    for (more, expected) in [
        ("[client]\ncommand = [\"x\"]", "`client` needs `ports`"),
        ("[ports]\npeer = 1", "`ports` has none called `client`"),
        ("[ports]\nclient = \"seven\"", "a port is a number"),
    ] {
        let text = format!("name = \"x\"\ncommand = [\"x\"]\n{more}\n{model}");
        let system = scene.file("wrong.toml", text);
        let done = scene.whitewater(&format!("run --system {system}")).expect(USAGE);
        assert!(done.words().contains(expected), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_dropped_syn_is_evidence_of_a_partition() {
    let scene = Scene::new("own-networks-syn");
    if !allows(&scene, None) {
        return;
    }
    // The restarted node has no open connections, so the partition can only block its new dials.
    let scenario = scene.file(
        "scenario.toml",
        r#"faults = []
        fault = [
            { kind = "kill-one", targets = ["n1"], at = "0s", for = "200ms" },
            { kind = "partition-one", at = "100ms", params = { effect = "block", links = ["n1->n2"] } },
        ]"#,
    );
    let args = "--nodes 3 --time-limit 3s --rate 30 --min-ok 5 --seed 1 --out out";
    scene.decided(&format!("run {scenario} --system {} {args}", raft(&scene, ""))).expect(VALID);
    let events = faults(&scene.only_run("out"));
    assert!(events.iter().any(|it| it["evidence"]["dials_held"].as_u64() > Some(0)), "{events:?}");
}

#[test]
#[ignore = "second tier"]
fn a_port_that_the_system_file_omits_is_reached() {
    let scene = Scene::new("own-undeclared");
    if !allows(&scene, Some("python3")) {
        return;
    }
    // Each node's `init` connects to port 81 of the other node, and accepts a connection on its own
    // port 81.
    let meet = scene.file(
        "meet.py",
        "import socket, sys, time\n\
         own = socket.create_server(('', 81))\n\
         while socket.socket().connect_ex(('n2' if sys.argv[1] == 'n1' else 'n1', 81)): time.sleep(0.05)\n\
         own.accept()\n",
    );
    let system = raft(&scene, &format!("init = ['python3', '-S', '{meet}', '{{id}}']"));
    let flags = "--nodes 2 --faults none --time-limit 1s --rate 50 --min-ok 1 --start-limit 30s";
    scene.decided(&format!("run --system {system} {flags} --out out")).expect(VALID);
    scene.wait_nothing_left();
}
