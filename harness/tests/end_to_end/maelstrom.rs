//! Verdicts for plain Maelstrom nodes that have the quirks of real ones.

use results::exit_code::{UNKNOWN, USAGE, VALID, VIOLATION};

use crate::scene::{Outcome, Scene, check, read_json};
use crate::support::{MARK, example};

/// Runs three nodes with this quirk.
fn run(scene: &Scene, quirk: &str, mode: &str, flags: &str) -> Outcome {
    let program = example("maelstrom-node").display().to_string();
    let text = format!(
        "name = \"{quirk}\"\ncommand = [{program:?}, {quirk:?}, {mode:?}]\nmodes = [{mode:?}]\n\
         features = []\n[env]\n{MARK} = {:?}\n[model]\nfamily = \"raft\"\ndurable = false\n\
         retry_safe = false\npeer_delivery = \"lossy\"\n",
        scene.mark()
    );
    // On stdio, a node is a plain Maelstrom node by default. In lockstep, the system file must
    // declare that with `features = []`.
    let text = if mode == "stdio" { text.replace("features = []\n", "") } else { text };
    let system = scene.file(&format!("{quirk}.toml"), text);
    scene.whitewater(&format!(
        "run --system {system} --nodes 3 --clients 4 --seed 7 --faults none --min-ok 5 --out out {flags}"
    ))
}

const SHORT: &str = "--time-limit 1s --rate 100 --start-limit 10m --recovery-limit 10m";

#[test]
#[ignore = "second tier"]
fn harmless_quirks_are_valid() {
    for quirk in ["none", "chatty", "odd-codes", "to-itself", "lin-kv"] {
        let scene = Scene::new(&format!("maelstrom-{quirk}"));
        let done = run(&scene, quirk, "stdio", &format!("{SHORT} --format json")).expect(VALID);
        let verdict = done.json();
        for name in ["linearizable", "liveness", "node-contract", "unexpected-exit"] {
            assert_eq!(check(&verdict, name)["verdict"], "valid", "{quirk}: {done}");
        }
        scene.wait_nothing_left();
    }
}

#[test]
#[ignore = "second tier"]
fn stale_reads_from_a_weak_service_are_found_and_repeat_in_lockstep() {
    for (quirk, code) in [("lin-kv", VALID), ("seq-kv", VIOLATION), ("lww-kv", VIOLATION)] {
        let scene = Scene::new(&format!("maelstrom-lockstep-{quirk}"));
        let done = run(&scene, quirk, "lockstep", "--time-limit 2s --repeat 2").expect(code);
        assert!(!done.stderr.contains("is not deterministic: runs"), "{done}");
        let verdict = read_json(&scene.runs("out")[0].join("verdict.json"));
        assert_eq!(check(&verdict, "node-contract")["verdict"], "valid", "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_breach_of_the_contract_is_quoted() {
    let scene = Scene::new("maelstrom-banner");
    let done = run(&scene, "banner", "stdio", SHORT).expect(UNKNOWN);
    let words = done.words();
    assert!(words.contains("note: a node breaks the node contract: n"), "{done}");
    assert!(words.contains("lin-kv node, version 3"), "{done}");

    let scene = Scene::new("maelstrom-wrong-answers");
    let done = run(&scene, "wrong-answers", "stdio", "--time-limit 1h").expect(UNKNOWN);
    assert!(done.words().contains("unknown variant `done`"), "{done}");
}

#[test]
#[ignore = "second tier"]
fn a_cluster_that_never_serves_is_reported_with_its_replies() {
    let scene = Scene::new("maelstrom-refuses");
    let done = run(&scene, "refuses", "stdio", "--start-limit 1s").expect(USAGE);
    let why = "no node has served a read: n1 answers `read` with error 12 (malformed-request)";
    assert!(done.words().contains(why), "{done}");
}
