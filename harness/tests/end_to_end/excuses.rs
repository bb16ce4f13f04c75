//! What a run has seen is a finding, unless evidence or a declaration excuses it.

use results::exit_code::{UNKNOWN, VALID, VIOLATION};
use serde_json::json;

use crate::fixes::shell;
use crate::hangs::{REGISTER, SYSTEM, run, shelf};
use crate::own_networks::allows_with;
use crate::scene::check;

const RESTART: &str = "restart.toml --workload read-write --time-limit 3s";
const SOAK: &str = "soak --system shelf.toml --mode lockstep --seed 1 --rate 30 --min-ok 10 --runs 1 \
    --jobs 1 --fresh --shrink 0s --pack none --out night";

/// A language's tool, its source file, the commands that build and run it, and the name of its error.
/// With an argument, the program catches and logs the error of its thread.
const THREADS: [[&str; 6]; 3] = [
    [
        "rustc",
        "thread.rs",
        r#"fn main() {
            let is_caught = std::env::args().count() > 1;
            let read = || "x".parse::<u8>();
            let _ = std::thread::spawn(move || if is_caught { eprintln!("{:?}", read()) } else { read().unwrap(); }).join();
        }"#,
        "rustc thread.rs",
        "./thread",
        "ParseIntError",
    ],
    [
        "python3",
        "thread.py",
        "import logging, sys, threading\ndef apply():\n    try:\n        {}[7]\n    except KeyError:\n        \
         if len(sys.argv) < 2:\n            raise\n        logging.exception('a request failed')\n\
         threading.Thread(target=apply).start()",
        "true",
        "python3 ./thread.py",
        "KeyError",
    ],
    [
        "javac",
        "Dying.java",
        r#"public class Dying { public static void main(String[] words) { new Thread(() -> {
            try { ((String) null).length(); } catch (RuntimeException error) {
                if (words.length == 0) throw error;
                error.printStackTrace();
            }
        }).start(); } }"#,
        "javac Dying.java",
        "java -cp . Dying",
        "NullPointerException",
    ],
];

#[test]
#[ignore = "second tier"]
fn a_thread_that_dies_fails_the_run_and_a_caught_exception_does_not() {
    let Some(scene) = shelf("threads") else { return };
    let system = SYSTEM.replace(
        "command = [",
        "command = ['sh', '-c', 'cat \"$0\"; exec \"$@\"', '{system_dir}/said', ",
    );
    for [tool, file, source, build, command, error] in THREADS {
        if !allows_with(&scene, "traced-programs", Some(tool)) {
            continue;
        }
        scene.file(file, source);
        shell(&scene, build);

        let allowed = format!("allow_uncaught = ['{error}']");
        for (argument, keys, code) in
            [("", "", VIOLATION), ("", &allowed, VALID), ("caught", "", VALID)]
        {
            shell(&scene, &format!("{command} {argument} 2>said"));
            scene.file("shelf.toml", format!("{keys}\n{system}"));
            let verdict =
                run(&scene, "--workload read-write --faults none --time-limit 1s", "none", code);
            if code == VIOLATION {
                assert!(
                    check(&verdict, "log-alarms")["reason"].to_string().contains(error),
                    "{verdict}"
                );
            }
        }
    }
}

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
            "{SOAK} {REGISTER} --recovery-limit 20s --option trait={traits} {flags}"
        ))
    };
    soak("n1=refuses-writes", "").expect(VIOLATION);
    std::fs::copy(scene.path("night/latest/known.toml"), scene.path("known.toml")).unwrap();
    soak("n1=refuses-writes", "--known known.toml").expect(VALID);
    soak("n1=refuses-writes,n2=mute", "--known known.toml").expect(VIOLATION);
}
