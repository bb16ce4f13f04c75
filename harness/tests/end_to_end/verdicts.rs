//! The verdict and the message for each behaviour of `misbehaving-node`.

use cluster::host::guardian::SUBCOMMAND;
use nix::sys::signal::{Signal, kill};
use results::exit_code::{HARNESS_FAILURE, UNKNOWN, USAGE, VALID, VIOLATION};
use serde_json::Value as Json;

use crate::scene::{Running, Scene, check, read_json};
use crate::support::wait_until;

/// A short run whose verdict does not depend on machine speed. With one key and two clients, a
/// wrong value is certain to be observed.
const SHORT: [(&str, &str); 9] = [
    ("--nodes", "1"),
    ("--seed", "7"),
    ("--time-limit", "1s"),
    ("--min-ok", "5"),
    ("--keys", "1"),
    ("--clients", "2"),
    ("--recovery-limit", "3s"),
    ("--start-limit", "10m"),
    ("--out", "out"),
];

/// The arguments of a run: `flags`, with [`SHORT`] as defaults.
fn short_run(system: &str, flags: &str) -> String {
    let mut args = format!("run --system {system} {flags}");
    for (flag, value) in SHORT {
        if !flags.split_whitespace().any(|given| given == flag) {
            args.push_str(&format!(" {flag} {value}"));
        }
    }
    args
}

struct Row {
    behaviour: &'static str,
    /// Flags that override [`SHORT`].
    flags: &'static str,
    /// Accepted exit codes; two if the result depends on machine load.
    codes: &'static [u8],
    /// Expected checks and their verdicts; empty if the run never starts.
    checks: &'static [(&'static str, &'static str)],
    /// Expected substrings of the output.
    says: &'static [&'static str],
}

const fn row(
    behaviour: &'static str,
    flags: &'static str,
    codes: &'static [u8],
    checks: &'static [(&'static str, &'static str)],
    says: &'static [&'static str],
) -> Row {
    Row { behaviour, flags, codes, checks, says }
}

const LONG_RECOVERY: &str = "--recovery-limit 10m";

#[rustfmt::skip]
const TABLE: &[Row] = &[
    row("well", LONG_RECOVERY, &[VALID],
        &[("linearizable", "valid"), ("liveness", "valid"), ("node-contract", "valid"),
          ("unexpected-exit", "valid"), ("completed", "valid"), ("vacuity", "valid"),
          ("election-safety", "skipped")],
        &["valid "]),
    // Partitions need more than one node, so all are skipped and the run is vacuous.
    row("well", "--recovery-limit 10m --faults partition --fault-interval 100ms --verbose", &[UNKNOWN],
        &[("vacuity", "unknown")], &["faults skipped as not applicable: partition-bridge"]),
    row("forks", LONG_RECOVERY, &[VALID], &[("unexpected-exit", "valid")], &[]),
    row("daemonizes", LONG_RECOVERY, &[VALID], &[("unexpected-exit", "valid")], &[]),
    row("hides", LONG_RECOVERY, &[VALID], &[("unexpected-exit", "valid")], &[]),
    // Ignoring SIGTERM is not a violation.
    row("ignores-sigterm", LONG_RECOVERY, &[VALID], &[("unexpected-exit", "valid")], &[]),
    row("exits-at-once", "", &[USAGE], &[],
        &["node n1 ended (exit code 7) before it ever served", "exiting at once, as asked"]),
    row("never-listens", "--start-limit 1s", &[USAGE], &[],
        &["did not serve within 1s", "no answer from n1: n1 takes no connection at 127.",
          "Connection refused", "n1 must listen on 127.", "it printed nothing"]),
    row("hangs", "--start-limit 4s", &[USAGE], &[],
        &["did not serve within 4s", "n1 takes connections and does not answer"]),
    // The node is declared not durable, so it must not be restarted and then reported for losing
    // its state.
    row("exits-later:6", "", &[VIOLATION],
        &[("unexpected-exit", "violation"), ("linearizable", "valid")],
        &["n1 exited unexpectedly", "exit code 3",
          "exiting after 6 requests, as asked"]),
    row("panics:6", "", &[VIOLATION],
        &[("unexpected-exit", "violation"), ("linearizable", "valid")],
        &["exit code 101", "panicking after 6 requests, as asked"]),
    row("lies:2", "--recovery-limit 10m --time-limit 2s", &[VIOLATION],
        &[("linearizable", "violation"), ("unexpected-exit", "valid")], &["violation linearizable "]),
    row("forgets:2", "--recovery-limit 10m --time-limit 2s", &[VIOLATION],
        &[("linearizable", "violation"), ("unexpected-exit", "valid")], &["violation linearizable "]),
    // The node's replies are malformed, so the run aborts long before its time limit.
    row("garbles", "--time-limit 1h", &[UNKNOWN],
        &[("node-contract", "unknown"), ("linearizable", "valid"), ("liveness", "skipped"),
          ("completed", "unknown"), ("vacuity", "unknown")],
        &["n1 answered `hello` with a line that is no reply", "not json at all"]),
    row("refuses", "", &[VIOLATION, UNKNOWN],
        &[("linearizable", "valid"), ("vacuity", "unknown"), ("node-contract", "valid")],
        &["no progress within"]),
    row("closes", "", &[VIOLATION, UNKNOWN],
        &[("linearizable", "valid"), ("vacuity", "unknown"), ("node-contract", "valid")],
        &["no progress within"]),
];

#[test]
#[ignore = "second tier"]
fn each_misbehaviour_gets_its_verdict_and_message() {
    for (number, row) in TABLE.iter().enumerate() {
        let scene = Scene::new(&format!("table{number}"));
        let system = scene.misbehaving(row.behaviour);
        let done = scene.whitewater(&short_run(&system, row.flags));
        let code = done.code.expect("no signal killed it");
        assert!(
            row.codes.iter().any(|&right| i32::from(right) == code),
            "{}: {done}",
            row.behaviour
        );
        for words in row.says {
            let said = done.words().contains(words);
            assert!(said, "{}: the output lacks `{words}`: {done}", row.behaviour);
        }
        let run = scene.only_run("out");
        for (name, expected) in row.checks {
            let verdict = read_json(&run.join("verdict.json"));
            let found = check(&verdict, name);
            assert_eq!(found["verdict"], *expected, "{}: {found}: {done}", row.behaviour);
        }
        if row.checks.is_empty() {
            assert!(!run.join("verdict.json").exists(), "{}: judged", row.behaviour);
        }
        scene.wait_nothing_left();
    }
}

/// Waits until operations are recorded, and sends SIGKILL to the process that has the argument
/// `arg`.
fn kill_in_the_middle(scene: &Scene, running: &mut Running, arg: &str) {
    wait_until("operations are recorded", || {
        assert!(!running.has_exited(), "the run ended before anything was recorded");
        scene.runs("out").first().is_some_and(|run| {
            let size = std::fs::metadata(run.join("history.jsonl")).map(|file| file.len());
            size.is_ok_and(|bytes| bytes > 10_000)
        })
    });
    let living = scene.living();
    let victim = living.iter().find(|process| {
        let args = std::fs::read(format!("/proc/{}/cmdline", process.pid)).unwrap_or_default();
        args.split(|&byte| byte == 0).any(|word| word == arg.as_bytes())
    });
    let victim = victim.unwrap_or_else(|| panic!("no process with `{arg}` among {living:?}"));
    assert!(victim.signal(rustix::process::Signal::KILL).unwrap());
}

#[test]
#[ignore = "second tier"]
fn an_external_sigkill_is_a_harness_failure() {
    let scene = Scene::new("foreign-kill").allowing_harness_failure();
    let system = scene.misbehaving("well");
    let args = short_run(&system, "--rate 500 --faults none --time-limit 10m");
    let mut running = scene.start_with(&args, &[]);
    kill_in_the_middle(&scene, &mut running, "well");
    wait_until("the exit is run_records", || {
        let manifest = read_json(&scene.only_run("out").join("run.json"));
        manifest["exits"].as_array().is_some_and(|exits| !exits.is_empty())
    });
    kill(running.pid(), Signal::SIGINT).unwrap();
    let done = running.finish().expect(HARNESS_FAILURE);
    assert!(done.words().contains("SIGKILL that the harness did not send"), "{done}");
    let verdict = read_json(&scene.only_run("out").join("verdict.json"));
    let violations = verdict["checks"].as_array().unwrap().iter();
    let violations: Vec<&Json> = violations.filter(|c| c["verdict"] == "violation").collect();
    assert!(violations.is_empty(), "{violations:?}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_killed_guardian_is_a_failure_of_the_harness() {
    let scene = Scene::new("guardian-kill").allowing_harness_failure();
    let system = scene.misbehaving("well");
    let args = short_run(&system, "--rate 500 --faults none --time-limit 10m");
    let mut running = scene.start_with(&args, &[]);
    kill_in_the_middle(&scene, &mut running, SUBCOMMAND);
    let done = running.finish().expect(HARNESS_FAILURE);
    assert!(done.words().contains("the guardian ended"), "{done}");
    scene.wait_nothing_left();
}
