//! A real Go server under the tracer, with and without syscall patching.

use std::path::Path;
use std::process::Command;

use results::exit_code::VIOLATION;

use crate::own_networks::allows_with;
use crate::scene::{Scene, check};

/// Returns the digest of a run, and the number of syscalls that trampolines handled.
fn run(scene: &Scene, system: &str, seed: u64, no_patching: &str, out: &str) -> (String, u64) {
    let out = format!("{out}-{seed}");
    let arguments = format!(
        "run --system {system} --mode lockstep --nodes 3 --faults kill,pause,clock-drift \
         --rate 100 --time-limit 3s --seed {seed} --format json --out {out}"
    );
    let env = [("WHITEWATER_NO_SYSCALL_PATCHING", no_patching), ("WHITEWATER_LOG", "debug")];
    let verdict = scene.start_with(&arguments, &env).finish().expect(VIOLATION).json();
    assert_eq!(check(&verdict, "linearizable")["verdict"], "violation");
    let log = std::fs::read_to_string(scene.only_run(&out).join("harness.log")).unwrap();
    let (before, _) = log.split_once(" without a ptrace stop").expect("the tracer's counters");
    let patched = before.rsplit(' ').next().unwrap().parse().unwrap();
    (verdict["stats"]["digest"].as_str().unwrap().to_owned(), patched)
}

#[test]
#[ignore = "second tier"]
fn a_violation_in_a_go_server_repeats_with_and_without_patching() {
    let scene = Scene::new("traced-go");
    if !allows_with(&scene, "traced-programs", Some("go")) {
        return;
    }
    let server = scene.path("server");
    let built = Command::new("go")
        .args(["build", "-buildmode=exe", "-buildvcs=false", "-o"])
        .arg(&server)
        .env("CGO_ENABLED", "0")
        .current_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/unreplicated"))
        .status();
    assert!(built.unwrap().success());
    let system = scene.system("unreplicated", server.to_str().unwrap(), &["{config}"]);
    let digests = [1, 2].map(|seed| {
        let (digest, patched) = run(&scene, &system, seed, "0", "patched");
        assert!(patched > 0, "seed {seed}: syscall patching was not active");
        assert_eq!(run(&scene, &system, seed, "0", "repeated").0, digest, "seed {seed}");
        for out in ["unpatched", "unpatched-repeated"] {
            assert_eq!(run(&scene, &system, seed, "1", out), (digest.clone(), 0), "seed {seed}");
        }
        digest
    });
    assert_ne!(digests[0], digests[1]);
    scene.wait_nothing_left();
}
