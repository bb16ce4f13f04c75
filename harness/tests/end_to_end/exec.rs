//! `whitewater exec`. These tests are skipped without the tracer.

use std::process::Command;

use nix::sys::signal::{Signal, kill};
use results::exit_code::{UNKNOWN, USAGE, VALID};

use crate::own_networks::allows_with;
use crate::scene::{Running, Scene};
use crate::support::{wait_until, whitewater};

const HUNG: u8 = 124;
const TEST_FAILED: u8 = 101;

fn scene(program: Option<&str>) -> Option<Scene> {
    Some(Scene::new("exec")).filter(|scene| allows_with(scene, "traced-programs", program))
}

/// Starts a shell command, with `whitewater` in `PATH`.
pub fn shell(scene: &Scene, line: &str) -> Running {
    let folder = whitewater().parent().unwrap().display();
    let path = format!("{folder}:{}", std::env::var("PATH").unwrap());
    let mut command = Command::new("sh");
    command.args(["-c", line]);
    scene.spawn(command, line, &[("PATH", &path)])
}

#[test]
#[ignore = "second tier"]
fn a_command_keeps_its_streams_environment_directory_and_exit_code() {
    let Some(scene) = scene(None) else { return };
    scene.file(
        "script",
        "echo $WORD; echo err >&2; wc -l; ls $TMPDIR; touch $TMPDIR/left; sleep 999 &
         sleep 60; date -u +%FT%H:%M; exit 7",
    );
    let line = "unset WHITEWATER_PASS_ENV; seq 50000 | WORD=out whitewater exec --seed 1..3 --date 2030-01-02 -- sh script";
    let done = shell(&scene, line).finish().expect(7);
    assert_eq!(done.stdout, "out\n50000\n2030-01-02T22:14\n".repeat(2));
    assert!(
        done.stderr.contains("repeat: whitewater exec --seed 1 --date 2030-01-02 -- sh script")
    );
    let merged = shell(&scene, &format!("{line} 2>&1")).finish();
    assert!(merged.stdout.starts_with("out\nerr\n50000\n"), "{merged}");
    shell(&scene, "echo in >in; whitewater exec --seed 1 sh -c 'cat <&7 >&3' 3>log 7<in").finish();
    assert_eq!(std::fs::read_to_string(scene.path("log")).unwrap(), "in\n");
    // This stdin never reaches EOF.
    shell(&scene, "mkfifo fifo; whitewater exec --seed 1 true <>fifo").finish().expect(VALID);
    shell(&scene, "whitewater exec --seed 1 sh -c 'kill $$'").finish().expect(143);
    scene.whitewater("exec --seed 1 --time-limit 1s sleep 2").expect(HUNG);
    assert!(scene.whitewater("exec ./absent").expect(USAGE).words().contains("No such file"));
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn seeds_repeat_unless_the_command_changes_its_input() {
    let Some(scene) = scene(None) else { return };
    let random = |flags: &str| {
        let line = format!("exec --seed 1..3 {flags} od -An -N8 /dev/urandom");
        scene.whitewater(&line).expect(VALID).stdout
    };
    let bytes = random("--repeat 2");
    assert_eq!(bytes, random("--jobs 2"));
    assert_ne!(bytes.lines().next(), bytes.lines().nth(1));
    scene.file("state", "x");
    let line = "whitewater exec --seed 1 --repeat 2 sh -c 'cat state; echo x >>state'";
    let words = shell(&scene, line).finish().expect(UNKNOWN).words();
    assert!(words.contains("files that it read") && words.contains("does not repeat"), "{words}");
}

#[test]
#[ignore = "second tier"]
fn an_interrupted_command_does_not_pass_and_leaves_no_process() {
    let Some(scene) = scene(None) else { return };
    scene.file("script", "echo started; while sleep 0.001; do :; done");
    for (signal, code) in [(Signal::SIGINT, Some(UNKNOWN.into())), (Signal::SIGKILL, None)] {
        let running = scene.start_with("exec --seed 1 sh script", &[]);
        wait_until("the command has started", || !running.printed().is_empty());
        kill(running.pid(), signal).unwrap();
        assert_eq!(running.finish().code, code);
        scene.wait_nothing_left();
    }
}

#[test]
#[ignore = "second tier"]
fn a_stall_exposes_a_race_that_repeats_and_stops_in_gdb() {
    let Some(scene) = scene(Some("rustc")) else { return };
    let source = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/fixtures/exec/flaky.rs");
    let mut rustc = Command::new("rustc");
    rustc.args(["--edition=2024", "-g", "--test", source, "-o"]).arg(scene.path("flaky"));
    assert!(rustc.status().unwrap().success());
    let exec = |rest: &str| shell(&scene, &format!("whitewater exec {rest}")).finish();

    let found = exec("--seed 1..500 --until failure -q --jobs 2 ./flaky racy").expect(TEST_FAILED);
    assert!(found.stdout.contains("lost update"), "{found}");
    assert!(found.stderr.contains("flaky::successor (flaky.rs:"), "{found}");
    let advice = found.stderr.lines().find_map(|it| it.strip_prefix("repeat: whitewater exec "));
    let again = advice.unwrap();
    assert_eq!(exec(again).expect(TEST_FAILED).stdout, found.stdout);
    exec(&format!("--max-stall 0s {again}")).expect(VALID);
    exec(&again.replace("racy", "atomic loopback")).expect(VALID);
    assert!(exec("--seed 1 ./flaky deadlock").expect(HUNG).stderr.contains("seed 1: deadlock"));

    if allows_with(&scene, "traced-programs", Some("gdb")) {
        let stack = exec(&format!("--site rust_panic --ex bt {again}")).expect(VALID);
        assert!(stack.stdout.contains("in flaky::count_twice"), "{stack}");
        let stacks = exec("--seed 1 --ex 'thread apply all bt' ./flaky deadlock").expect(HUNG);
        assert!(stacks.stdout.contains("in flaky::deadlock"), "{stacks}");
        exec("--seed 1 --site absent true").expect(UNKNOWN);
    }
}

#[test]
#[ignore = "second tier"]
fn a_wall_limit_is_no_failure_and_discarded_files_are_named() {
    let Some(scene) = scene(None) else { return };
    scene.file("script", "while sleep 0.001; do :; done");
    let stopped = scene.whitewater("exec --seed 1 --wall-limit 1ms sh script").expect(UNKNOWN);
    assert!(stopped.words().contains("stopped by --wall-limit"), "{stopped}");
    let touched = scene.whitewater("exec --seed 1 mkdir /tmp/whitewater-discarded").expect(VALID);
    assert!(
        touched.words().contains("change to \"/tmp/whitewater-discarded\" is discarded"),
        "{touched}"
    );
}

#[test]
#[ignore = "second tier"]
fn either_word_of_until_stops_at_the_first_failing_seed() {
    let Some(scene) = scene(None) else { return };
    scene.file("script", "echo ran; exit 7");

    for word in ["failure", "violation"] {
        let done = scene.whitewater(&format!("exec --seed 1..4 --jobs 1 --until {word} sh script"));
        assert_eq!(done.expect(7).stdout, "ran\n", "{word}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_command_does_not_inherit_ignored_signals() {
    let Some(scene) = scene(None) else { return };

    // whitewater has no handler for SIGUSR1, so execve alone would leave it ignored.
    let line = "trap '' USR1; whitewater exec --seed 1 sh -c 'kill -USR1 $$'";
    shell(&scene, line).finish().expect(128 + Signal::SIGUSR1 as u8);
}
