//! What a run has seen is a finding, unless evidence or a declaration excuses it.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use serde_json::json;

use crate::hangs::{REGISTER, SYSTEM, run, shelf};
use crate::own_networks::allows_with;
use crate::scene::check;

const RESTART: &str = "restart.toml --workload read-write --time-limit 3s";
const SOAK: &str = "soak --system shelf.toml --mode lockstep --seed 1 --rate 30 --min-ok 10 --runs 1 \
    --jobs 1 --fresh --shrink 0s --pack none --out night";

#[test]
#[ignore = "second tier"]
fn the_stop_signal_excuses_an_exit_but_no_crash() {
    let Some(scene) = shelf("stop") else { return };
    run(&scene, RESTART, "fails-at-stop", VALID);
    for (flaw, signal) in [("faults-at-stop", "SIGSEGV"), ("aborts-at-stop", "SIGABRT")] {
        let verdict = run(&scene, RESTART, flaw, VIOLATION);
        assert_eq!(verdict["stats"]["signatures"], json!([format!("crash: {signal} in stop")]));
    }

    // In real time, a shell dies of the signal before its server crashes.
    if allows_with(&scene, "network-namespace", None) {
        scene.file(
            "shelf.toml",
            SYSTEM.replace("command = [", "command = ['sh', '-c', '\"$@\"; exit', 'sh', "),
        );
        let flags =
            "--workload read-write --faults none --time-limit 1s --option trait=faults-at-stop";
        let done =
            scene.whitewater(&format!("run --system shelf.toml --mode tcp {flags} --out out"));
        assert!(done.expect(VIOLATION).words().contains("SIGSEGV"));
    }
}

#[test]
#[ignore = "second tier"]
fn a_node_that_never_serves_again_needs_a_known_failure() {
    let Some(scene) = shelf("gives-up") else { return };
    let verdict = run(&scene, REGISTER, "gives-up", UNKNOWN);
    assert!(check(&verdict, "liveness")["reason"].to_string().contains("n3 served reads before"));

    let soak = format!("{SOAK} {REGISTER} --option trait=gives-up --max-undecided 100");
    assert!(scene.whitewater(&soak).expect(UNKNOWN).words().contains("may have shown a bug"));
    std::fs::copy(scene.path("night/latest/known.toml"), scene.path("known.toml")).unwrap();
    scene.whitewater(&format!("{soak} --known known.toml")).expect(VALID);
}

#[test]
#[ignore = "second tier"]
fn an_accepted_refusal_does_not_explain_a_node_that_answers_nothing() {
    let Some(scene) = shelf("mute") else { return };
    let lines = SYSTEM.lines().filter(|it| !it.contains("local_read"));
    scene.file("shelf.toml", Vec::from_iter(lines).join("\n"));

    let soak = |traits: &str, flags: &str| {
        scene.whitewater(&format!(
            "{SOAK} {REGISTER} --recovery-limit 5s --option trait={traits} {flags}"
        ))
    };
    soak("n1=refuses-writes", "").expect(VIOLATION);
    std::fs::copy(scene.path("night/latest/known.toml"), scene.path("known.toml")).unwrap();
    soak("n1=refuses-writes", "--known known.toml").expect(VALID);
    soak("n1=refuses-writes,n2=mute", "--known known.toml").expect(VIOLATION);
}
