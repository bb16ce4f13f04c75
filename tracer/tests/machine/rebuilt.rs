//! A harmless change of a program leaves its run as it was.

use std::collections::BTreeSet;
use std::process::Command;

use whitewater_tracer::Exit;

use super::run::{Cluster, SECOND};

pub const TESTS: [(&str, fn()); 2] = [
    ("a_rebuilt_program_keeps_its_races", a_rebuilt_program_keeps_its_races),
    ("the_draws_of_go_vary_and_are_independent", the_draws_of_go_vary_and_are_independent),
];

/// Compiles a file of this directory, and returns the program's quoted path.
fn compiled(compiler: &[&str], source: &str) -> Option<String> {
    let program = format!("{}/rebuilt-{}", env!("CARGO_TARGET_TMPDIR"), compiler.concat());
    let source = format!("{}/tests/machine/{source}", env!("CARGO_MANIFEST_DIR"));
    let mut command = Command::new(compiler[0]);
    let Ok(status) = command.args(&compiler[1..]).args(["-o", &program, &source]).status() else {
        eprintln!("SKIPPED rebuilt: there is no {}", compiler[0]);
        return None;
    };
    assert!(status.success());
    Some(format!("'{program}'"))
}

/// Some seeds get a drifting clock.
fn output(seed: u64, command: &str) -> String {
    let mut cluster = Cluster::new(seed, &[&["sh", &format!("exec {command}")]]);
    cluster.set_clock(0, [0, 0, 300_000_000, -300_000_000][seed as usize % 4], 0);
    cluster.run(5 * SECOND);
    assert_eq!(cluster.exits(), [(0, Exit::Code(0))], "seed {seed}: {}", cluster.printed(0));
    cluster.printed(0)
}

fn a_rebuilt_program_keeps_its_races() {
    let builds = ["-DOLD", "-DCHANGED"].map(|it| compiled(&["cc", "-pthread", it], "rebuilt.c"));
    let [Some(old), Some(new)] = builds else { return };

    let (mut outputs, mut equal) = (BTreeSet::new(), 0);
    for seed in 0..24 {
        let [old, new] = [&old, &new].map(|it| output(seed, &format!("{it} 2>log")));
        equal += usize::from(old == new);
        outputs.insert(old);
    }
    // Under drift, one more clock read may push a timeout into the next tick.
    assert!(equal >= 22, "{equal} of 24 runs are equal");
    assert_eq!(outputs.len(), 24);
    assert!(outputs.iter().any(|it| !it.ends_with("count 180\n")), "no seed loses an update");
}

fn the_draws_of_go_vary_and_are_independent() {
    let has_rand_v2 = Command::new("go").args(["list", "math/rand/v2"]).output();
    if !has_rand_v2.is_ok_and(|it| it.status.success()) {
        return eprintln!("SKIPPED rebuilt: there is no Go 1.22 or later");
    }

    for flag in ["-ldflags=-s", "-buildmode=pie"] {
        let program = compiled(&["go", "build", flag], "rebuilt.go").unwrap();
        let mut outputs = BTreeSet::new();
        for seed in 0..8 {
            let plain = output(seed, &format!("{program} 2>&1"));
            assert!(plain.ends_with("3000 ids\n") && !plain.contains("false"), "{plain}");
            assert_eq!(plain, output(seed, &format!("{program} noisy 2>&1")), "seed {seed}");
            outputs.insert(plain);
        }
        assert_eq!(outputs.len(), 8);
    }
}
