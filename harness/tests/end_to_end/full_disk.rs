//! A disk that fills up while a run is recorded.

use std::process::Command;

use results::exit_code::{HARNESS_FAILURE, VIOLATION};

use crate::scene::{Scene, report_skip};
use crate::support::whitewater;

/// This size fills up in seconds, but leaves enough space for a run to start.
const DISK_BYTES: u64 = 768 << 10;

/// A command that runs `body` in a new mount namespace, with a small tmpfs at `mount_point`.
pub fn with_a_tiny_disk(mount_point: &str, bytes: u64, body: &str) -> Command {
    let mut command = Command::new("unshare");
    let script = format!(
        "mkdir -p {mount_point} && mount -t tmpfs -o size={bytes} none {mount_point} || exit 99\n{body}"
    );
    command.args(["--mount", "--propagation", "private", "sh", "-c", &script]);
    command
}

pub fn can_mount(scene: &Scene) -> bool {
    let probe = with_a_tiny_disk("disk", DISK_BYTES, "exit 0").current_dir(scene.path("")).output();
    let can_mount = probe.is_ok_and(|done| done.status.success());
    if !can_mount {
        report_skip("this machine does not allow a tmpfs in a mount namespace");
    }
    can_mount
}

#[test]
#[ignore = "second tier"]
fn a_full_dev_shm_in_lockstep_is_a_harness_failure() {
    let scene = Scene::new("full-memory").allowing_harness_failure();
    if !can_mount(&scene) {
        return;
    }
    let program = whitewater().display();
    let body = format!(
        "'{program}' run --mode lockstep --seed 1 --time-limit 1h --rate 1000 --out out; echo run $?"
    );
    // The harness does not use a file system with less than 1 MiB free.
    let command = with_a_tiny_disk("/dev/shm", (1 << 20) + (16 << 10), &body);
    let done = scene.spawn(command, "run, with a tiny /dev/shm", &[]).finish();
    assert!(done.stdout.contains(&format!("run {HARNESS_FAILURE}\n")), "{done}");
    assert!(done.words().contains("the disk under /dev/shm"), "{done}");
    assert!(!done.stdout.contains("violation"), "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn rlimit_fsize_aborts_the_run_and_the_range() {
    let scene = Scene::new("size-limit").allowing_harness_failure();
    let system = scene.misbehaving("well");
    let program = whitewater().display();
    let mut command = Command::new("sh");
    // The unit of `ulimit -f` is 512 bytes, or 1024 in some shells.
    let script = format!(
        "ulimit -f 512; '{program}' run --system '{system}' --nodes 1 --seed 1..4 --faults none \
         --time-limit 1h --start-limit 10m --out out"
    );
    command.args(["-c", &script]);
    let done = scene.spawn(command, "run, with ulimit -f", &[]).finish().expect(HARNESS_FAILURE);
    assert!(done.words().contains("ulimit -f"), "{done}");
    let run = scene.only_run("out").display().to_string();
    scene.whitewater(&format!("check {run}")).expect(HARNESS_FAILURE);
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn a_full_disk_is_a_harness_failure_and_the_run_stays_readable() {
    let scene = Scene::new("full-disk").allowing_harness_failure();
    if !can_mount(&scene) {
        return;
    }
    let system = scene.misbehaving("well");
    let program = whitewater().display();
    let body = format!(
        "'{program}' run --system '{system}' --nodes 1 --seed 1 --faults none --time-limit 1h \
         --start-limit 10m --out disk; echo run $?\n\
         '{program}' check disk/latest; echo check $?"
    );
    let done = scene
        .spawn(with_a_tiny_disk("disk", DISK_BYTES, &body), "run, on a tiny disk", &[])
        .finish();
    assert!(done.stdout.contains(&format!("run {HARNESS_FAILURE}\n")), "{done}");
    assert!(done.stdout.contains(&format!("check {HARNESS_FAILURE}\n")), "{done}");
    let words = done.words();
    let failure = words.split("harness failure while").nth(1);
    assert!(failure.is_some_and(|text| text.contains("No space left on device")), "{done}");
    assert!(!done.stdout.contains("violation"), "{done}");
    assert!(!done.stderr.contains("panicked"), "{done}");
    scene.wait_nothing_left();
}

#[test]
#[ignore = "second tier"]
fn commands_that_make_runs_name_a_full_disk() {
    let scene = Scene::new("full-disk-commands").allowing_harness_failure();
    if !can_mount(&scene) {
        return;
    }
    let run = "run --mode lockstep --nodes 3 --bug ack-before-write --faults kill --time-limit 2s";
    scene.whitewater(&format!("{run} --seed 1..9 --until violation --out out")).expect(VIOLATION);
    let program = whitewater().display();
    // The disks of a few KiB are too small from the start; the others fill up during the replay.
    for (mount_point, bytes, command) in [
        ("/dev/shm", 8 << 10, "explain out/latest"),
        ("/dev/shm", (1 << 20) + (16 << 10), "explain out/latest"),
        ("/dev/shm", (1 << 20) + (16 << 10), "shrink out/latest"),
        ("disk", 8 << 10, "replay out/latest --out disk/again"),
        ("disk", 4 << 10, "conform raft --mode tcp --rule E5"),
    ] {
        let body = format!("TMPDIR={mount_point} exec '{program}' {command}");
        let done = scene.spawn(with_a_tiny_disk(mount_point, bytes, &body), command, &[]).finish();
        let done = done.expect(HARNESS_FAILURE);
        assert!(done.words().contains("the disk under"), "{done}");
    }
}
