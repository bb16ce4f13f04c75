//! Spawns a node's process, and diagnoses exec failures.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd, RawFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::{UnixDatagram, UnixStream};
use std::os::unix::process::CommandExt as _;
use std::process::Stdio;

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpid, getppid, setsid};
use tracer::real_time::{Clocks, filter, filter_users};

use super::fds;
use super::isolation::Isolation;
use super::message::StartNode;
use super::reaper::{self, Report};
use super::{MODE_VARIABLE, NODE_VARIABLE};
use crate::host::environment;

/// The processes of a node that has executed its program.
pub(super) struct Spawned {
    pub(super) reaper: i32,
    /// The non-blocking socket for the reaper's further [`Report`]s.
    pub(super) reports: UnixDatagram,
    pub(super) pid: i32,
    pub(super) host_pid: Option<i32>,
    /// With `sets_clocks` or `switches_users`, the handle to its intercepted calls.
    pub(super) clocks: Option<Clocks>,
}

/// Spawns a reaper, and below it a node as the leader of a new session, in the namespace `network`,
/// with `pipes` as stdin and stdout. `tag` is the value of [`NODE_VARIABLE`], which its descendants
/// inherit. `host_proc` is the harness's `/proc`, in namespace mode.
///
/// # Errors
/// A diagnosis for the user.
pub(super) fn spawn(
    start: &StartNode,
    tag: &str,
    pipes: Option<(OwnedFd, OwnedFd)>,
    network: Option<OwnedFd>,
    scratch: &[std::path::PathBuf],
    host_proc: Option<RawFd>,
) -> Result<Spawned, String> {
    let log = OpenOptions::new().append(true).create(true).open(&start.log_path);
    let log = log.map_err(|error| {
        format!("cannot open the node's log {}: {error}", start.log_path.display())
    })?;
    let err = log.try_clone().map_err(|error| format!("cannot duplicate a descriptor: {error}"))?;
    let (input, output) = match pipes {
        Some((input, output)) => (Stdio::from(input), Stdio::from(output)),
        None => {
            let null = File::open("/dev/null");
            let null = null.map_err(|error| format!("cannot open /dev/null: {error}"))?;
            (Stdio::from(null), Stdio::from(log))
        }
    };

    let mut command = environment::command(&start.program);
    command
        .args(&start.args)
        .env_remove(MODE_VARIABLE)
        .envs(&start.env)
        .env(NODE_VARIABLE, tag)
        .current_dir(&start.cwd)
        .stdin(input)
        .stdout(output)
        .stderr(Stdio::from(err));

    let no_socket = |error| format!("cannot create a socket: {error}");
    let (reports, to_guardian) = UnixDatagram::pair().map_err(no_socket)?;
    reports.set_nonblocking(true).map_err(no_socket)?;
    let sets_clocks = start.sets_clocks;
    let for_listener = (sets_clocks || start.switches_users).then(UnixStream::pair);
    let (ours, theirs) = for_listener.transpose().map_err(no_socket)?.unzip();

    let guardian = getpid();
    let isolation = Isolation::new(start, network, scratch);
    // SAFETY: the closure runs in the forked child of a single-threaded process, so no lock is
    // held. It starts no thread.
    unsafe {
        command.pre_exec(move || {
            let reaper = reaper::fork_main(guardian, &to_guardian, host_proc)?;
            isolation.enter()?;
            prepare(reaper)?;
            theirs.as_ref().map_or(Ok(()), |socket| send_listener(socket, sets_clocks))
        });
    }
    #[expect(clippy::disallowed_methods, reason = "the guardian process has no traced runs")]
    let spawned = command.spawn();

    let calls = ours.map(|ours| receive_listener(&ours)).transpose()?.flatten();
    let clocks = calls.map(if sets_clocks { Clocks::new } else { Clocks::for_users });
    // Dropping a std child neither waits for it nor kills it; the supervisor does both.
    let reaper = spawned.map_err(|error| explain(start, &error))?.id().cast_signed();
    let Some(Report::Forked { pid, host_pid }) = Report::receive(&reports) else {
        return Err("its parent process was killed".to_owned());
    };
    Ok(Spawned { reaper, reports, pid, host_pid, clocks })
}

/// Runs in the node's main process, between fork and exec.
fn prepare(reaper: Pid) -> io::Result<()> {
    setsid()?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // If the reaper died before the prctl, the signal would never be sent.
    if getppid() != reaper {
        return Err(io::Error::from(Errno::ESRCH));
    }
    // Clear the reaper's signal mask, which would survive exec.
    SigSet::empty().thread_set_mask()?;
    Ok(())
}

/// Installs the seccomp filter, and sends its listener to the guardian. This must
/// be the last step before exec: the filtered calls block until the guardian answers them, and the
/// guardian is blocked in `spawn` until the exec.
fn send_listener(socket: &UnixStream, sets_clocks: bool) -> io::Result<()> {
    let calls = if sets_clocks { filter() } else { filter_users() };
    let sent = calls.and_then(|calls| fds::send(socket.as_fd(), b"clocks", &[calls]).map(drop));
    if let Err(error) = &sent {
        (&*socket).write_all(error.to_string().as_bytes())?;
    }
    sent
}

/// Receives the seccomp listener from the child. `None` if the child failed before sending it.
fn receive_listener(socket: &UnixStream) -> Result<Option<OwnedFd>, String> {
    let (mut message, mut descriptors) = ([0; 256], VecDeque::new());
    let received = socket
        .set_nonblocking(true)
        .and_then(|()| fds::receive(socket.as_fd(), &mut message, &mut descriptors));
    match (received, descriptors.pop_front()) {
        (_, Some(calls)) => Ok(Some(calls)),
        (Ok(length @ 1..), None) => {
            let why = String::from_utf8_lossy(&message[..length]);
            Err(format!("cannot intercept its syscalls: {why}"))
        }
        _ => Ok(None),
    }
}

/// Diagnoses a failed exec. The errno is not enough: `ENOENT` can mean a missing program, working
/// directory or interpreter.
fn explain(start: &StartNode, error: &io::Error) -> String {
    let program = start.program.display();
    if !start.cwd.is_dir() {
        return format!("its working directory {} does not exist", start.cwd.display());
    }

    let is_path = start.program.components().count() > 1;
    let metadata = std::fs::metadata(&start.program);
    let is_refused = error.raw_os_error() == Some(nix::libc::EPERM);
    match (error.kind(), &metadata) {
        // A program without execute permission gives EACCES, so EPERM comes from the namespace.
        _ if is_refused && start.network.is_some() => {
            "cannot enter its network namespace: that requires root, or a guardian in namespace \
             mode"
                .to_owned()
        }
        (io::ErrorKind::NotFound, _) if !is_path => format!("no program `{program}` in PATH"),
        (io::ErrorKind::NotFound, Err(_)) => format!("no such file: {program}"),
        (io::ErrorKind::NotFound, Ok(_)) => format!(
            "{program} exists but its interpreter does not (the one named after `#!`, or the \
             dynamic loader of another system)"
        ),
        (io::ErrorKind::PermissionDenied, Ok(found)) if found.is_dir() => {
            format!("{program} is a directory, not a program")
        }
        (io::ErrorKind::PermissionDenied, Ok(found)) if found.permissions().mode() & 0o111 == 0 => {
            format!("{program} is not executable (chmod +x would make it so)")
        }
        (io::ErrorKind::PermissionDenied, _) => format!(
            "may not execute {program}: permission denied (no search permission on a parent \
             directory, or a noexec mount)"
        ),
        (io::ErrorKind::ExecutableFileBusy, _) => {
            format!("{program} is open for writing (still being built or copied)")
        }
        _ if error.raw_os_error() == Some(nix::libc::ENOEXEC) => format!(
            "{program} is not a program for this machine (built for another architecture, or a \
             script without a `#!` line)"
        ),
        _ => format!("cannot start {program}: {error}"),
    }
}
