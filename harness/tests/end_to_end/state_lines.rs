//! State lines on each way in, and the starts, loads and datagram faults that seeds draw.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::own_networks::allows_with;
use crate::scene::{Scene, check, read_json};

const RAFT: &str = include_str!("../../systems/raft.toml");
const PRINTS: &str = "env.STATE_LINES = '1'\n";

fn assert_five_invariants(verdict: &Json) {
    for invariant in &checker::invariants::Invariant::ALL[..5] {
        assert_eq!(check(verdict, invariant.name())["verdict"], "valid", "{verdict}");
    }
}

#[test]
#[ignore = "second tier"]
fn state_lines_decide_the_five_invariants_once_they_are_declared() {
    let scene = Scene::new("state-lines");
    let run = |system: String, flags: &str| {
        let system = scene.file("s.toml", system);
        scene.decided(&format!("run --system {system} --nodes 3 --seed 1 --out out {flags}"))
    };
    let declared = format!("{PRINTS}observer.state_lines = true\n{RAFT}");

    run(declared.clone(), "--mode lockstep --repeat 2").expect(VALID);
    assert_five_invariants(&scene.whitewater("check out/latest --format json").json());
    assert_five_invariants(
        &run(declared.clone(), "--time-limit 3s --faults kill-one --format json").json(),
    );
    let broken = run(declared, "--mode lockstep --faults kill-all --bug forget-term-and-vote");
    assert!(broken.expect(VIOLATION).words().contains("monotonicity"));

    let undeclared = format!("{PRINTS}features = ['status']\n{}", RAFT.replace("describe =", "#"));
    assert!(
        run(undeclared, "--mode lockstep").words().contains("need `observer.state_lines = true`")
    );
}

#[test]
#[ignore = "second tier"]
fn a_maelstrom_node_needs_no_declaration() {
    let scene = Scene::new("state-lines-maelstrom");
    let command = "command = ['{whitewater}', 'reference-node', '--mode', 'stdio', '--data-dir', '{data_dir}']";
    let model =
        "model = { family = 'none', durable = false, retry_safe = false, peer_delivery = 'lossy' }";
    let system = scene.file(
        "s.toml",
        format!("name = 'm'\n{command}\nmodes = ['stdio']\nmaelstrom = true\n{model}"),
    );
    let run = format!(
        "run --system {system} --nodes 3 --faults none --time-limit 2s --min-ok 5 --out out --format json"
    );

    assert_five_invariants(&scene.decided(&format!("{run} --env STATE_LINES=1")).json());
    assert_eq!(
        check(&scene.decided(&run).expect(VALID).json(), "log-matching")["verdict"],
        "skipped"
    );
    assert!(!scene.path("out/latest/observers.json").exists());
}

#[test]
#[ignore = "second tier"]
fn some_seeds_begin_under_a_fault_or_lower_a_rate_that_is_not_given() {
    let scene = Scene::new("drawn-start");
    let run = "run --mode lockstep --nodes 3 --faults partition-one --time-limit 2s --seed 1..41";
    scene.whitewater(&format!("{run} --out open")).expect(VALID);
    scene.whitewater(&format!("{run} --out given --rate 100")).expect(VALID);

    let with = |out: &str, heuristic: &str| {
        let has = |run: &std::path::PathBuf| {
            read_json(&run.join("run.json"))["scenario"].to_string().contains(heuristic)
        };
        scene.runs(out).into_iter().find(has)
    };
    let lines = |path: std::path::PathBuf| -> Vec<Json> {
        std::fs::read_to_string(path).unwrap().lines().map(|it| it.parse().unwrap()).collect()
    };

    // No node campaigns before the minimum election timeout.
    let early = with("open", "early-start").unwrap();
    assert!(lines(early.join("faults.jsonl"))[0]["time"].as_u64().unwrap() < 150_000_000);
    scene.whitewater(&format!("replay {} --out again", early.display())).expect(VALID);

    let operations = |run: std::path::PathBuf| lines(run.join("history.jsonl")).len();
    assert!(
        operations(with("open", "trickle").unwrap())
            < operations(with("given", "").unwrap()) * 2 / 3
    );
    assert_eq!(with("given", "trickle"), None);
}

#[test]
#[ignore = "second tier"]
fn a_cluster_that_never_serves_is_not_accused_after_an_early_start() {
    let scene = Scene::new("early-start");
    let scenario = scene.file(
        "s.toml",
        "timing = { election_timeout_ms_min = 50000, election_timeout_ms_max = 60000 }",
    );
    let run = format!(
        "run {scenario} --mode lockstep --faults none --heuristics early-start --recovery-limit 1s --out out"
    );
    assert!(scene.whitewater(&run).expect(UNKNOWN).words().contains("no-early-start"));
}

#[test]
#[ignore = "second tier"]
fn declared_udp_ports_get_message_faults_if_the_model_allows_them() {
    let scene = Scene::new("datagram-faults");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    scene.file("gossip.py", include_str!("../fixtures/gossip.py"));
    let system = |delivery: &str| {
        let model = format!(
            "{{ family = 'none', durable = false, retry_safe = true, peer_delivery = '{delivery}' }}"
        );
        let ports = "{ client = 8080, peer = '7000/udp' }";
        scene.file("s.toml", format!("name = 'g'\ncommand = ['python3', '{{system_dir}}/gossip.py']\nfeatures = []\nports = {ports}\nmodel = {model}"))
    };
    let run = "--nodes 2 --faults drop-all,duplicate-all,reorder-all --fault-interval 300ms --fault-duration 1s --time-limit 3s --rate 20 --min-ok 5 --seed 1 --format json";

    for mode in ["lockstep", "tcp"] {
        let verdict =
            scene.decided(&format!("run --system {} --mode {mode} {run}", system("lossy"))).json();
        let faults = verdict["faults"].as_array().unwrap();
        assert!(faults.len() == 3 && faults.iter().all(|it| it["effective"] != 0), "{verdict}");
        scene
            .whitewater(&format!("run --system {} --mode {mode} {run}", system("fifo")))
            .expect(USAGE);
    }
}
