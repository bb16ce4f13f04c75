//! Maelstrom nodes under the tracer, and Maelstrom's command line.

use std::process::Command;

use results::exit_code::{USAGE, VALID, VIOLATION};
use results::message_log::read_message_log;

use crate::backends::python;
use crate::own_networks::allows_with;
use crate::scene::{Outcome, Scene, check, read_json};
use crate::support::{example, whitewater};

const RAFT: &str = include_str!("../../../docs/examples/maelstrom/raft.py");

fn run(scene: &Scene, node: &str, flags: &str) -> Outcome {
    let mut command = Command::new(whitewater());
    command.args(["run", "--mode", "lockstep", "--out", "out", "--node", node]);
    command.args(flags.split_whitespace());
    scene.spawn(command, flags, &[]).finish()
}

fn assert_repeats(scene: &Scene, node: &str, flags: &str, code: u8) {
    let done = run(scene, node, &format!("--seed 1 --repeat 2 {flags}")).expect(code);
    assert!(done.words().contains("every seed was deterministic"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_raft_passes_and_its_mistake_is_found_and_replayed() {
    let scene = Scene::new("maelstrom-raft");
    if !allows_with(&scene, "traced-programs", Some("python3")) {
        return;
    }
    scene.file("my raft.py", RAFT);
    let node = format!("{} 'my raft.py'", python());
    // This fault works only if the harness infers which node is the leader.
    let flags = "--faults partition-leader --time-limit 20s --jobs 1";
    run(&scene, &node, &format!("{flags} --seed 1")).expect(VALID);
    let (broken, flags) =
        (node + " minority-commit", format!("{flags} --seed 1..9 --until violation"));
    run(&scene, &broken, &flags).expect(VIOLATION);
    let done = scene.whitewater("replay out/latest --out again --format json");
    assert_eq!(done.json()["same"], true, "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn nodes_in_python_javascript_and_go_repeat() {
    let scene = Scene::new("maelstrom-languages");
    let has = |program| allows_with(&scene, "traced-programs", Some(program));
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/unique-ids/node");
    let flags = "--workload unique-ids --nodes 2 --time-limit 3s --rate 20 --faults pause-one";
    if has("python3") {
        assert_repeats(&scene, &format!("{} '{source}.py'", python()), flags, VALID);
    }
    if has("node") {
        assert_repeats(&scene, &format!("node '{source}.js'"), flags, VALID);
    }
    if has("go") {
        let mut go = Command::new("go");
        go.args(["build", "-o"]).arg(scene.path("ids")).arg(format!("{source}.go"));
        assert!(go.status().unwrap().success());
        assert_repeats(&scene, "./ids", flags, VALID);
    }
}

#[test]
fn a_rust_node_repeats_with_the_services() {
    let scene = Scene::new("maelstrom-services");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    for (service, code) in [("lin-kv", VALID), ("seq-kv", VIOLATION)] {
        let node = format!("'{}' {service}", example("maelstrom-node").display());
        assert_repeats(&scene, &node, "--faults kill-one --time-limit 3s --keys 1", code);
    }
}

#[test]
#[ignore = "second tier"]
fn the_printed_command_repeats_a_test_with_latency_and_availability() {
    let scene = Scene::new("maelstrom-command");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    std::fs::copy(example("maelstrom-node"), scene.path("kv")).unwrap();
    let test = |flags: &str| {
        scene.whitewater(&format!(
            "maelstrom test -w lin-kv --bin kv --node-count 2 --concurrency 3n --time-limit 4 \
             --mode lockstep --seed 1 {flags}"
        ))
    };
    let done = test("--latency 40 --availability 0.3 --out out lin-kv").expect(VALID);
    let first = scene.only_run("out");
    assert_eq!(read_json(&first.join("run.json"))["scenario"]["clients"], 6);
    let log = read_message_log(&first.join("messages.jsonl.zst")).unwrap().records;
    let time =
        |src: &str| log.iter().find(|it| it.src == src && it.kind == "write_ok").unwrap().time;
    assert_eq!((time("n0").min(time("n1")) - time("lin-kv")) / 10_000_000, 4);

    let printed = done.stderr.lines().find_map(|it| it.trim().strip_prefix("whitewater ")).unwrap();
    let mut shell = Command::new("sh");
    shell.args(["-c", &format!("\"$0\" {printed}")]).arg(whitewater());
    scene.spawn(shell, printed, &[]).finish().expect(VALID);
    let digest = |at: usize| read_json(&scene.runs("out")[at].join("run.json"))["digest"].clone();
    assert_eq!(digest(0), digest(1));

    // One of the two nodes refuses every request.
    test("--availability total --out refused none").expect(VIOLATION);
    let verdict = read_json(&scene.only_run("refused").join("verdict.json"));
    assert_eq!(check(&verdict, "ok-fraction")["verdict"], "violation");
}

#[test]
#[ignore = "second tier"]
fn a_recorded_shell_command_needs_trust() {
    let scene = Scene::new("maelstrom-trust");
    if !allows_with(&scene, "traced-programs", None) {
        return;
    }
    let node = format!("sh -c \"exec '{}' none\"", example("maelstrom-node").display());
    run(&scene, &node, "--faults none --time-limit 1s --seed 1").expect(VALID);
    let done = scene.whitewater("replay out/latest").expect(USAGE);
    assert!(done.words().contains("--trust-embedded"), "{done}");
    scene.whitewater("replay out/latest --trust-embedded").expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn unusable_flags_are_explained() {
    let scene = Scene::new("maelstrom-flags");
    scene.file("plain.py", "pass");
    for (command, why) in [
        ("run --bin x", "use `--node`"),
        ("run --node plain.py", "chmod +x plain.py"),
        ("run --node ./missing", "cannot find the program"),
        ("run --node 'x", "is not closed"),
        ("run --latency 5ms", "`latency` needs nodes that talk over stdio"),
        ("run --topology line", "needs --workload broadcast"),
        ("maelstrom test --bin cat --max-txn-length 9", "cannot be changed"),
        ("maelstrom test --bin cat --concurrency n", "such as `2n`"),
        ("maelstrom test --bin cat --leave-db-running", "--leave-db-running"),
        ("maelstrom test --bin cat --consistency-models repeatable-read,causal", "none implies"),
    ] {
        let done = scene.whitewater(command).expect(USAGE);
        assert!(done.words().contains(why), "{done}");
    }
}
