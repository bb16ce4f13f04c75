//! Machines that lack the tracer or privileges: the run is refused with a remedy.

use std::process::Command;

use results::exit_code::USAGE;

use crate::own_networks::raft;
use crate::scene::{Scene, report_skip};
use crate::support::whitewater;

const CLIENT: &str = "[client]\ncommand = [\"cat\"]";

#[test]
#[ignore = "second tier"]
#[cfg(not(target_arch = "x86_64"))]
fn tracing_is_refused_without_the_tracer() {
    let scene = Scene::new("no-tracer");
    let traced = format!("run --system {} --mode lockstep", raft(&scene, CLIENT));
    for args in [traced.as_str(), "run --faults kill,clock", "run --faults clock-drift"] {
        let done = scene.whitewater(args).expect(USAGE);
        assert!(done.words().contains("only x86-64"), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
fn a_missing_capability_is_a_configuration_error_with_a_remedy() {
    let without_net_admin = || {
        let mut command = Command::new("setpriv");
        command.args(["--bounding-set=-net_admin", "--inh-caps=-all"]);
        command
    };
    let tried = without_net_admin().args(["unshare", "--net", "true"]).output();
    if !tried.is_ok_and(|output| output.status.success()) {
        report_skip("it needs setpriv and CAP_SYS_ADMIN");
        return;
    }
    let scene = Scene::new("no-net-admin");
    let system = raft(&scene, CLIENT);
    let traced = tracer::check_architecture().ok().map(|()| "lockstep");
    for mode in traced.into_iter().chain(["tcp"]) {
        let mut command = without_net_admin();
        command.arg(whitewater()).args(["run", "--system", &system, "--mode", mode]);
        let done = scene.spawn(command, mode, &[]).finish().expect(USAGE);
        assert!(done.words().contains("--cap-add NET_ADMIN"), "{done}");
    }
}

#[test]
#[ignore = "second tier"]
#[cfg(target_arch = "x86_64")]
fn an_old_kernel_is_refused_with_the_release_that_the_tracer_needs() {
    let scene = Scene::new("old-kernel");
    if !crate::own_networks::allows_with(&scene, "traced-programs", Some("cc")) {
        return;
    }
    scene.file("without.c", include_str!("../fixtures/without.c"));
    crate::fixes::shell(&scene, "cc -o without without.c");
    let run = format!("run --system {} --mode lockstep", raft(&scene, CLIENT));

    for syscall in [nix::libc::SYS_openat2, nix::libc::SYS_pidfd_getfd] {
        for (args, code) in
            [("doctor --format json", 0), (run.as_str(), USAGE), ("exec true", USAGE)]
        {
            let mut command = Command::new(scene.path("without"));
            command.arg(syscall.to_string()).arg(whitewater()).args(args.split(' '));
            let done = scene.spawn(command, args, &[]).finish().expect(code);
            assert!(done.words().contains("use Linux 5.6 or later"), "{done}");
        }
    }
}
