//! No command replaces a file whose name it derives, unless it wrote that file.

use results::exit_code::{USAGE, VALID, VIOLATION};

use crate::fixes::shell;
use crate::scene::Scene;

const FAILING: &str = "--mode lockstep --bug lease-outlives-leadership --seed 1..101 --jobs 1";

#[test]
#[ignore = "second tier"]
fn the_files_of_the_user_survive() {
    let scene = Scene::new("foreign-files");
    let plant = |names: &str| {
        shell(&scene, &format!("for it in {names}; do mkdir -p ${{it%/*}}; echo mine >$it; done"));
        names.to_owned()
    };

    scene.whitewater(&format!("run {FAILING} --until violation --out out")).expect(VIOLATION);
    let planted = [
        plant("./a.issue.md ./a-shrunk.toml out/latest/report.html"),
        plant("runs/latest soaks/latest merged/junit.xml"),
    ];
    for (command, code) in [
        ("shrink out/latest --budget 2s --jobs 1 --out a.toml", VALID),
        ("shrink a.toml --budget 2s --jobs 1", VALID),
        ("report out/latest", VALID),
        ("report out/latest", VALID),
        ("run --mode lockstep --faults none --time-limit 1s --out runs", VALID),
        (
            "soak --mode lockstep --faults none --time-limit 1s --runs 1 --out soaks --known absent.toml",
            VALID,
        ),
        ("soak merge soaks --out merged", USAGE),
        ("soak merge soaks --out fresh", VALID),
        ("soak merge soaks --out fresh", VALID),
    ] {
        scene.whitewater(command).expect(code);
    }

    for name in planted.join(" ").split(' ') {
        assert_eq!(std::fs::read_to_string(scene.path(name)).unwrap(), "mine\n", "{name}");
    }
    for name in ["a.issue.2.md", "a-shrunk.2.toml", "out/latest/report.2.html"] {
        assert!(scene.path(name).exists(), "{name}");
    }
    assert!(!scene.path("out/latest/report.3.html").exists());
}
