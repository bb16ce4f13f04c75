//! Probes that change a process irreversibly. Each runs in its own child.
//!
//! The child is this binary with a hidden subcommand. It prints its finding and exits with 0, or
//! prints the error and exits with 1. It is killed after a timeout.

use std::fs;
use std::io::{self, Read as _};
use std::os::fd::AsFd as _;
use std::path::Path;
use std::process::{Command, ExitCode, Stdio};
use std::time::Duration;

use nix::errno::Errno;
use nix::libc;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::{CloneFlags, unshare};
use nix::sys::prctl;
use nix::sys::signal::{Signal, kill};
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::{ForkResult, Pid, fork};

use super::PROBE_SUBCOMMAND;
use super::advice::with_remedies;
use super::clocks;
use crate::host::netns;

/// The timeout of a probe, long enough for a heavily loaded host.
const PROBE_TIMEOUT: Duration = Duration::from_secs(30);

/// One probe. See [`Capability`](super::Capability) for the meaning of the fields.
pub(super) struct Probe {
    pub(super) name: &'static str,
    pub(super) required: bool,
    pub(super) unlocks: &'static str,
    attempt: fn() -> Result<String, String>,
}

/// All probes, in the order in which they are reported.
pub(super) const PROBES: [Probe; 9] = [
    Probe {
        name: "signals",
        required: true,
        unlocks: "kill and pause faults, with evidence from the kernel",
        attempt: signals,
    },
    Probe {
        name: "subreaper",
        required: true,
        unlocks: "reaping the descendants of nodes; no node outlives the harness",
        attempt: subreaper,
    },
    Probe {
        name: "pid-namespace",
        required: false,
        unlocks: "cleanup by the kernel itself, even if harness and guardian are killed at once",
        attempt: pid_namespace,
    },
    Probe {
        name: "user-namespace",
        required: false,
        unlocks: "the other namespaces without being root",
        attempt: user_namespace,
    },
    Probe {
        name: "mount-namespace",
        required: false,
        unlocks: "private mounts for nodes",
        attempt: mount_namespace,
    },
    Probe {
        name: "network-namespace",
        required: false,
        unlocks: "unmodified binaries, each node in its own network namespace (`ports`)",
        attempt: network_namespace,
    },
    Probe {
        name: "time-namespace",
        required: false,
        unlocks: "per-node CLOCK_MONOTONIC offsets",
        attempt: time_namespace,
    },
    Probe {
        name: "clocks",
        required: false,
        unlocks: "clock faults for any program in real time (`--faults clock`)",
        attempt: clocks::clocks,
    },
    Probe {
        name: "cgroup2-freeze",
        required: false,
        unlocks: "freezing a node's process tree atomically, without signals",
        attempt: cgroup2_freeze,
    },
];

/// Runs a probe if `argv[1]` selects one. Call this before starting any thread.
pub fn run_probe_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    if args.next()? != PROBE_SUBCOMMAND {
        return None;
    }
    let name = args.next().unwrap_or_default();
    let probe = PROBES.iter().find(|probe| name == probe.name).map(|probe| probe.attempt);
    let Some(attempt) = probe.or((name == clocks::WATCHED).then_some(clocks::watch)) else {
        eprintln!("whitewater: probes are run by `whitewater doctor`, not by hand");
        return Some(ExitCode::from(2));
    };
    let (text, code) = match attempt() {
        Ok(found) => (found, ExitCode::SUCCESS),
        Err(why) => (why, ExitCode::FAILURE),
    };
    print!("{text}");
    Some(code)
}

/// Runs a probe in a child process.
pub(super) fn run(program: &Path, name: &str) -> Result<String, String> {
    #[expect(clippy::disallowed_methods, reason = "probes end before the first run starts")]
    let child = Command::new(program)
        .args([PROBE_SUBCOMMAND, name])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn();
    let mut child = child.map_err(|error| format!("cannot run {}: {error}", program.display()))?;
    let Some(mut output) = child.stdout.take() else {
        return Err("the probe has no output".to_owned());
    };
    // The pipe closes when the probe and all its descendants have exited.
    let mut fds = [PollFd::new(output.as_fd(), PollFlags::POLLIN)];
    let limit = PollTimeout::try_from(PROBE_TIMEOUT).unwrap_or(PollTimeout::MAX);
    let timed_out = poll(&mut fds, limit) == Ok(0);
    let mut text = String::new();
    let read = if timed_out {
        // The probe may have just exited.
        let _ = child.kill();
        Ok(0)
    } else {
        output.read_to_string(&mut text)
    };
    let status = child.wait().map_err(|error| error.to_string())?;
    match (timed_out, read, status.success()) {
        (true, ..) => Err(format!("no answer within {} s", PROBE_TIMEOUT.as_secs())),
        (_, Err(error), _) => Err(format!("cannot read the probe's answer: {error}")),
        (_, Ok(_), true) => Ok(text),
        (_, Ok(0), false) => Err(format!("the probe ended with {status}")),
        (_, Ok(_), false) => Err(text),
    }
}

fn refused(what: &str) -> impl Fn(Errno) -> String {
    move |errno| format!("{what} was refused: {}", errno.desc())
}

/// Runs `inside` in a forked child, and returns its result.
fn in_child(inside: impl FnOnce() -> Result<(), String>) -> Result<(), String> {
    let (mut read, write) = io::pipe().map_err(|error| format!("no pipe: {error}"))?;
    // SAFETY: a probe has a single thread.
    match unsafe { fork() }.map_err(refused("fork"))? {
        ForkResult::Child => {
            drop(read);
            let code = match inside() {
                Ok(()) => 0,
                Err(why) => {
                    // The write fails only if the parent has died.
                    let _ = io::Write::write_all(&mut &write, why.as_bytes());
                    1
                }
            };
            // SAFETY: `_exit` is always safe, and does not flush the parent's buffers again.
            unsafe { libc::_exit(code) }
        }
        ForkResult::Parent { child } => {
            drop(write);
            let mut why = String::new();
            read.read_to_string(&mut why).map_err(|error| error.to_string())?;
            match waitpid(child, None) {
                Ok(WaitStatus::Exited(_, 0)) => Ok(()),
                Ok(_) if !why.is_empty() => Err(why),
                Ok(status) => Err(format!("the attempt ended with {status:?}")),
                Err(errno) => Err(refused("waitpid")(errno)),
            }
        }
    }
}

/// Sends SIGSTOP, SIGCONT and SIGKILL to a child, and checks that waitpid reports each.
fn signals() -> Result<String, String> {
    // SAFETY: a probe has a single thread.
    let child = match unsafe { fork() }.map_err(refused("fork"))? {
        ForkResult::Child => loop {
            nix::unistd::pause();
        },
        ForkResult::Parent { child } => child,
    };
    let seen = stop_continue_kill(child);
    if seen.is_err() {
        // The child may be dead already. Report the probe's error, not this one.
        let _ = kill(child, Signal::SIGKILL);
    }
    seen.map(|()| "stopped, continued and killed a child, seen by waitpid".to_owned())
}

fn stop_continue_kill(child: Pid) -> Result<(), String> {
    let expect = |what: &str, seen: Result<WaitStatus, Errno>, expected: WaitStatus| match seen {
        Ok(status) if status == expected => Ok(()),
        Ok(status) => Err(format!("after {what}, waitpid returned {status:?}")),
        Err(errno) => Err(format!("after {what}, waitpid failed: {}", errno.desc())),
    };
    kill(child, Signal::SIGSTOP).map_err(refused("SIGSTOP"))?;
    let seen = waitpid(child, Some(WaitPidFlag::WUNTRACED));
    expect("SIGSTOP", seen, WaitStatus::Stopped(child, Signal::SIGSTOP))?;
    kill(child, Signal::SIGCONT).map_err(refused("SIGCONT"))?;
    let seen = waitpid(child, Some(WaitPidFlag::WCONTINUED));
    expect("SIGCONT", seen, WaitStatus::Continued(child))?;
    kill(child, Signal::SIGKILL).map_err(refused("SIGKILL"))?;
    expect("SIGKILL", waitpid(child, None), WaitStatus::Signaled(child, Signal::SIGKILL, false))
}

fn subreaper() -> Result<String, String> {
    prctl::set_child_subreaper(true).map_err(refused("prctl(PR_SET_CHILD_SUBREAPER)"))?;
    prctl::set_pdeathsig(Signal::SIGKILL).map_err(refused("prctl(PR_SET_PDEATHSIG)"))?;
    // An orphaned grandchild must be reparented to this process.
    in_child(|| {
        // SAFETY: a probe and its child are single-threaded.
        match unsafe { fork() }.map_err(refused("fork"))? {
            // SAFETY: as in `in_child`.
            ForkResult::Child => unsafe { libc::_exit(7) },
            ForkResult::Parent { .. } => Ok(()),
        }
    })?;
    match waitpid(None, None) {
        Ok(WaitStatus::Exited(_, 7)) => {
            Ok("reaped an orphan; the parent-death signal can be set".to_owned())
        }
        Ok(status) => Err(format!("expected an orphan, saw {status:?}")),
        Err(errno) => {
            Err(format!("an orphan was not reparented to the subreaper: {}", errno.desc()))
        }
    }
}

/// Unshares namespaces, within a new user namespace if necessary. Returns which way worked.
fn enter(flags: CloneFlags) -> Result<&'static str, String> {
    match unshare(flags) {
        Ok(()) => Ok("directly"),
        Err(direct) => match unshare(flags | CloneFlags::CLONE_NEWUSER) {
            Ok(()) => Ok("within a user namespace"),
            Err(user) => Err(with_remedies(&format!(
                "refused ({}), and within a user namespace as well ({})",
                direct.desc(),
                user.desc()
            ))),
        },
    }
}

fn private_mounts() -> Result<(), String> {
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .map_err(refused("making mounts private"))
        .map_err(|why| with_remedies(&why))
}

fn pid_namespace() -> Result<String, String> {
    let how = enter(CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS)?;
    in_child(|| {
        if std::process::id() != 1 {
            return Err(format!("expected PID 1, got {}", std::process::id()));
        }
        private_mounts()?;
        let none: Option<&str> = None;
        mount(Some("proc"), "/proc", Some("proc"), MsFlags::empty(), none)
            .map_err(refused("a fresh /proc"))
    })?;
    Ok(format!("with a fresh /proc, {how}"))
}

fn user_namespace() -> Result<String, String> {
    unshare(CloneFlags::CLONE_NEWUSER).map_err(refused("unshare(CLONE_NEWUSER)"))?;
    // Ubuntu 24.04 allows the namespace, but AppArmor denies all capabilities in it.
    unshare(CloneFlags::CLONE_NEWNS)
        .map_err(refused("CAP_SYS_ADMIN in a user namespace"))
        .map_err(|why| with_remedies(&why))?;
    Ok("created one".to_owned())
}

fn mount_namespace() -> Result<String, String> {
    let how = enter(CloneFlags::CLONE_NEWNS)?;
    private_mounts()?;
    let dir = tempfile::tempdir().map_err(|error| format!("no temporary directory: {error}"))?;
    let none: Option<&str> = None;
    mount(Some("tmpfs"), dir.path(), Some("tmpfs"), MsFlags::empty(), none)
        .map_err(refused("mounting a tmpfs"))?;
    umount2(dir.path(), MntFlags::MNT_DETACH).map_err(refused("unmounting it"))?;
    Ok(format!("with a tmpfs in it, {how}"))
}

fn network_namespace() -> Result<String, String> {
    netns::create([10, 77, 0, 1].into(), &[[10, 77, 0, 2].into()])
        .map_err(|(errno, what)| with_remedies(&format!("{what}: {}", errno.desc())))?;
    Ok("created and connected two".to_owned())
}

fn time_namespace() -> Result<String, String> {
    // nix has no constant for this flag.
    let new_time = CloneFlags::from_bits_retain(libc::CLONE_NEWTIME);
    let how = enter(new_time)?;
    in_child(|| Ok(()))?;
    Ok(format!("created one, {how}"))
}

/// Mounts cgroup2 in a private mount namespace, and freezes a child in a new cgroup.
fn cgroup2_freeze() -> Result<String, String> {
    let how = enter(CloneFlags::CLONE_NEWNS)?;
    private_mounts()?;
    let dir = tempfile::tempdir().map_err(|error| format!("no temporary directory: {error}"))?;
    let none: Option<&str> = None;
    mount(Some("cgroup2"), dir.path(), Some("cgroup2"), MsFlags::empty(), none)
        .map_err(refused("mounting cgroup2"))?;
    let group = dir.path().join(format!("whitewater-probe-{}", std::process::id()));
    let frozen = freeze_in(&group);
    // The cgroup outlives the mount namespace, so remove it even after a failure.
    let removed = match fs::remove_dir(&group) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(format!("cannot remove the cgroup: {error}"))
        }
        _ => Ok(()),
    };
    let _ = umount2(dir.path(), MntFlags::MNT_DETACH);
    frozen.and(removed)?;
    Ok(format!("froze a child, {how}"))
}

fn freeze_in(group: &Path) -> Result<(), String> {
    let failed = |what: &str, error: io::Error| format!("cannot {what}: {error}");
    fs::create_dir(group).map_err(|error| failed("make a group", error))?;
    // SAFETY: a probe has a single thread.
    let child = match unsafe { fork() }.map_err(refused("fork"))? {
        ForkResult::Child => loop {
            nix::unistd::pause();
        },
        ForkResult::Parent { child } => child,
    };
    let frozen = fs::write(group.join("cgroup.procs"), child.to_string())
        .map_err(|error| failed("move a child into a cgroup", error))
        .and_then(|()| {
            fs::write(group.join("cgroup.freeze"), "1")
                .map_err(|error| failed("freeze a group", error))
        });
    // SIGKILL works on frozen processes. The cgroup is empty once the child is reaped.
    let _ = kill(child, Signal::SIGKILL);
    let _ = waitpid(child, None);
    frozen
}
