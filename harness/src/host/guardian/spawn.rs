//! Spawns a node's process, and diagnoses exec failures.

use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::path::Path;
use std::process::Stdio;

use nix::errno::Errno;
use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{Pid, getpid, getppid, setsid};
use tracer::real_time::{Clocks, filter, filter_users};

use super::fds;
use super::isolation::Isolation;
use super::message::StartNode;
use super::{MODE_VARIABLE, NODE_VARIABLE};
use crate::host::environment;

/// Spawns a node as the leader of a new session, in the namespace `network`, with `pipes` as stdin
/// and stdout. `tag` is the value of [`NODE_VARIABLE`], which its descendants inherit. Returns the
/// pid and, with `sets_clocks` or `switches_users`, the handle to its intercepted calls.
///
/// # Errors
/// A diagnosis for the user.
pub(super) fn spawn(
    start: &StartNode,
    tag: &str,
    pipes: Option<(OwnedFd, OwnedFd)>,
    network: Option<OwnedFd>,
    scratch: &[std::path::PathBuf],
) -> Result<(i32, Option<Clocks>), String> {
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
    let guardian = getpid();
    let isolation = Isolation::new(start, network, scratch);
    let sets_clocks = start.sets_clocks;
    let (ours, theirs) =
        match (sets_clocks || start.switches_users).then(UnixStream::pair).transpose() {
            Ok(pair) => pair.unzip(),
            Err(error) => return Err(format!("cannot create a socket: {error}")),
        };
    // SAFETY: the closure runs in the forked child of a single-threaded process, so no lock is
    // held. It starts no thread.
    unsafe {
        command.pre_exec(move || {
            isolation.enter()?;
            prepare(guardian)?;
            theirs.as_ref().map_or(Ok(()), |socket| send_listener(socket, sets_clocks))
        });
    }
    #[expect(clippy::disallowed_methods, reason = "the guardian process has no traced runs")]
    let spawned = command.spawn();
    match spawned {
        // Dropping a std child neither waits for it nor kills it; the supervisor does both.
        Ok(child) => {
            let calls = ours.map(|ours| receive_listener(&ours)).transpose()?.flatten();
            let clocks = calls.map(if sets_clocks { Clocks::new } else { Clocks::for_users });
            Ok((child.id().cast_signed(), clocks))
        }
        Err(error) => {
            ours.map(|ours| receive_listener(&ours)).transpose()?;
            Err(explain(start, &error))
        }
    }
}

/// Runs in the child, between fork and exec.
fn prepare(guardian: Pid) -> io::Result<()> {
    setsid()?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // If the guardian died before the prctl, the signal would never be sent.
    if getppid() != guardian {
        return Err(io::Error::from(Errno::ESRCH));
    }
    // Clear the guardian's signal mask, which would survive exec.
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

/// Makes a program's path absolute, because the node has another working directory. A bare name is
/// left for the `PATH` lookup.
pub(super) fn absolute(program: &Path) -> io::Result<std::path::PathBuf> {
    if program.components().count() > 1 || program.is_absolute() {
        std::path::absolute(program)
    } else {
        Ok(program.to_path_buf())
    }
}
