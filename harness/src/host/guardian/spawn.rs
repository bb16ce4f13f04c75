//! Starts a node's process: session, parent-death signal, output, environment; explains failures.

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
use tracer::real_time::Clocks;

use super::fds;
use super::isolation::Isolation;
use super::message::StartNode;
use super::{MODE_VARIABLE, NODE_VARIABLE};
use crate::host::environment;

/// Starts a node and returns its pid. The node leads a session and a process group of its own;
/// `tag` marks it and its descendants in their environment. `pipes` become its standard input and
/// output, and it runs in the namespace `network`. What comes back beside its pid are its clocks, if they can be set.
///
/// # Errors
/// What was wrong, where, for people.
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
    let (ours, theirs) = match start.sets_clocks.then(UnixStream::pair).transpose() {
        Ok(pair) => pair.unzip(),
        Err(error) => return Err(format!("cannot create a socket: {error}")),
    };
    // SAFETY: the closure runs in the forked child of a single-threaded process, so nothing can
    // be locked, and it starts no thread.
    unsafe {
        command.pre_exec(move || {
            isolation.enter()?;
            prepare(guardian)?;
            theirs.as_ref().map_or(Ok(()), hand_over_clocks)
        });
    }
    #[expect(clippy::disallowed_methods, reason = "the guardian process has no traced runs")]
    let spawned = command.spawn();
    match spawned {
        // Dropping a std child neither waits for it nor kills it; the supervisor does both.
        Ok(child) => {
            let clocks = ours.map(|ours| take_clocks(&ours)).transpose()?.flatten();
            Ok((child.id().cast_signed(), clocks))
        }
        Err(error) => {
            ours.map(|ours| take_clocks(&ours)).transpose()?;
            Err(explain(start, &error))
        }
    }
}

/// Runs in the child, between fork and exec.
fn prepare(guardian: Pid) -> io::Result<()> {
    setsid()?;
    prctl::set_pdeathsig(Signal::SIGKILL)?;
    // The guardian may have died before the line above; then the signal would never be sent.
    if getppid() != guardian {
        return Err(io::Error::from(Errno::ESRCH));
    }
    // The guardian blocks what it reads from its signalfd, and a mask survives exec.
    SigSet::empty().thread_set_mask()?;
    Ok(())
}

/// Hands the program's clocks over to the guardian, which has the other end of the socket. This comes last before exec: from
/// here on some system calls wait until the guardian answers them, and it does so only when the program runs.
fn hand_over_clocks(socket: &UnixStream) -> io::Result<()> {
    let handed = tracer::real_time::filter()
        .and_then(|calls| fds::send(socket.as_fd(), b"clocks", &[calls]).map(drop));
    if let Err(error) = &handed {
        (&*socket).write_all(error.to_string().as_bytes())?;
    }
    handed
}

/// The clocks that the child handed over before it became the program; `None` if it did not come to that.
fn take_clocks(socket: &UnixStream) -> Result<Option<Clocks>, String> {
    let (mut said, mut descriptors) = ([0; 256], VecDeque::new());
    let received = socket
        .set_nonblocking(true)
        .and_then(|()| fds::receive(socket.as_fd(), &mut said, &mut descriptors));
    match (received, descriptors.pop_front()) {
        (_, Some(calls)) => Ok(Some(Clocks::new(calls))),
        (Ok(length @ 1..), None) => {
            let why = String::from_utf8_lossy(&said[..length]);
            Err(format!("cannot intercept its clocks: {why}"))
        }
        _ => Ok(None),
    }
}

/// Says in words why exec failed. The kernel answers `ENOENT` alike for a missing program, a
/// missing working directory and a missing interpreter, which are repaired in different places.
fn explain(start: &StartNode, error: &io::Error) -> String {
    let program = start.program.display();
    if !start.cwd.is_dir() {
        return format!("its working directory {} does not exist", start.cwd.display());
    }
    let is_path = start.program.components().count() > 1;
    let metadata = std::fs::metadata(&start.program);
    let is_refused = error.raw_os_error() == Some(nix::libc::EPERM);
    match (error.kind(), &metadata) {
        // A program that may not be executed is EACCES.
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

/// Makes a program that is named by a path absolute, so that the node's working directory does
/// not change its meaning. A bare name is left to `PATH`.
pub(super) fn absolute(program: &Path) -> io::Result<std::path::PathBuf> {
    if program.components().count() > 1 || program.is_absolute() {
        std::path::absolute(program)
    } else {
        Ok(program.to_path_buf())
    }
}
