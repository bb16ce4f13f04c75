//! The guardian's startup: sets up descriptors, signals and namespaces, then enters the event loop.

use std::fs::File;
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::fs::OpenOptionsExt as _;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use nix::errno::Errno;
use nix::fcntl::OFlag;
use nix::mount::{MsFlags, mount};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sched::CloneFlags;
use nix::sys::prctl;
use nix::sys::signal::Signal;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, dup2_stdin, fork, pipe2, setsid};
use tracer::unshare_as_allowed;

use super::message::{GuardianEvent, Mode};
use super::supervise::Supervisor;
use super::{fds, signals};

/// The hidden subcommand.
pub const SUBCOMMAND: &str = "__guardian";

/// Runs the guardian if `argv[1]` selects it. Call this before starting any thread.
pub fn run_if_asked() -> Option<ExitCode> {
    let mut args = std::env::args_os().skip(1);
    if args.next()? != SUBCOMMAND {
        return None;
    }
    let args: Vec<String> = args.map(|arg| arg.to_string_lossy().into_owned()).collect();
    Some(main(&args))
}

/// The guardian's entry point. `args` are the mode and the run tag; stdin is the socket to the
/// harness.
pub fn main(args: &[String]) -> ExitCode {
    let (mode, tag) = match args {
        [mode, tag] => match mode.parse::<Mode>() {
            Ok(mode) => (mode, tag.clone()),
            Err(why) => return usage_error(&why),
        },
        _ => return usage_error("the guardian is started by whitewater itself, not by hand"),
    };
    let socket = match take_socket() {
        Ok(socket) => socket,
        Err(error) => return usage_error(&format!("the guardian has no socket on stdin: {error}")),
    };
    if let Err(error) = detach() {
        return refuse(&socket, &format!("cannot set up its signals: {error}"));
    }
    match mode {
        Mode::Subreaper => match prctl::set_child_subreaper(true) {
            Ok(()) => supervise(socket, Mode::Subreaper, tag, None),
            Err(errno) => refuse(&socket, &format!("prctl(PR_SET_CHILD_SUBREAPER): {errno}")),
        },
        Mode::Namespace => enter_namespace(socket, tag),
    }
}

fn usage_error(why: &str) -> ExitCode {
    eprintln!("whitewater: {why}");
    ExitCode::from(2)
}

fn refuse(mut socket: &UnixStream, why: &str) -> ExitCode {
    let event = GuardianEvent::Refused { why: why.to_owned() };
    if let Ok(line) = serde_json::to_string(&event) {
        // The write fails only if the harness has exited.
        let _ = writeln!(socket, "{line}");
    }
    ExitCode::from(4)
}

/// Moves the socket off stdin, and closes the descriptors that the harness inherited from its own
/// parent. A pipe left open here would keep its reader from seeing EOF.
fn take_socket() -> io::Result<UnixStream> {
    fds::close_all_except(&[0, 1, 2])?;
    let socket = io::stdin().as_fd().try_clone_to_owned()?;
    dup2_stdin(File::open("/dev/null")?)?;
    let socket = UnixStream::from(socket);
    socket.peer_addr()?;
    Ok(socket)
}

/// Starts a new session, and blocks the termination signals.
fn detach() -> nix::Result<()> {
    match setsid() {
        Ok(_) | Err(Errno::EPERM) => {}
        Err(errno) => return Err(errno),
    }
    signals::block()
}

/// Forks. The child is init of the new pid namespace; the parent stays outside and waits for it.
fn enter_namespace(socket: UnixStream, tag: String) -> ExitCode {
    if let Err(why) = unshare_pid_and_mounts() {
        return refuse(&socket, &why);
    }
    let (outer_alive, outer_end) = match pipe2(OFlag::O_CLOEXEC) {
        Ok(ends) => ends,
        Err(errno) => return refuse(&socket, &format!("cannot create a pipe: {errno}")),
    };
    // SAFETY: this process is single-threaded, so no lock is held across the fork.
    match unsafe { fork() } {
        Err(errno) => refuse(&socket, &format!("cannot fork into the new pid namespace: {errno}")),
        Ok(ForkResult::Parent { child }) => {
            drop(socket);
            drop(outer_alive);
            let status = loop {
                match waitpid(child, None) {
                    Err(Errno::EINTR) => {}
                    other => break other,
                }
            };
            drop(outer_end);
            match status {
                Ok(WaitStatus::Exited(_, code)) => ExitCode::from(u8::try_from(code).unwrap_or(1)),
                _ => ExitCode::from(1),
            }
        }
        Ok(ForkResult::Child) => {
            drop(outer_end);
            match become_init(&outer_alive) {
                Ok(host_proc) => supervise(socket, Mode::Namespace, tag, Some(host_proc)),
                Err(why) => refuse(&socket, &why),
            }
        }
    }
}

/// Unshares the pid and mount namespaces, within a new user namespace if necessary.
fn unshare_pid_and_mounts() -> Result<(), String> {
    let wanted = CloneFlags::CLONE_NEWPID | CloneFlags::CLONE_NEWNS;
    unshare_as_allowed(wanted).map_err(|[errno, user]| {
        format!(
            "a pid namespace was refused ({}), and so was one within a user namespace ({})",
            errno.desc(),
            user.desc()
        )
    })
}

/// Runs as pid 1 of the namespace: sets the parent-death signal, and mounts a new `/proc`. Returns
/// the harness's `/proc`, which is needed to translate pids.
fn become_init(outer_alive: &OwnedFd) -> Result<File, String> {
    prctl::set_pdeathsig(Signal::SIGKILL)
        .map_err(|errno| format!("prctl(PR_SET_PDEATHSIG): {errno}"))?;
    if has_hung_up(outer_alive.as_fd()) {
        return Err("the process outside of the namespace has died".to_owned());
    }
    let host_proc = File::options()
        .read(true)
        .custom_flags(nix::libc::O_DIRECTORY)
        .open("/proc")
        .map_err(|error| format!("cannot open /proc: {error}"))?;
    let none: Option<&str> = None;
    mount(none, "/", none, MsFlags::MS_REC | MsFlags::MS_PRIVATE, none)
        .map_err(|errno| format!("cannot make mounts private: {}", errno.desc()))?;
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    mount(Some("proc"), "/proc", Some("proc"), flags, none)
        .map_err(|errno| format!("cannot mount a fresh /proc: {}", errno.desc()))?;
    Ok(host_proc)
}

/// Whether the other end of a pipe is closed.
fn has_hung_up(pipe: BorrowedFd<'_>) -> bool {
    let mut fds = [PollFd::new(pipe, PollFlags::empty())];
    poll(&mut fds, PollTimeout::ZERO).is_ok_and(|ready| ready > 0)
}

fn supervise(socket: UnixStream, mode: Mode, tag: String, host_proc: Option<File>) -> ExitCode {
    match Supervisor::new(socket, mode, tag, host_proc).and_then(Supervisor::run) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            // The nodes die with this process: with its pid namespace, or by their reapers.
            eprintln!("whitewater: the guardian failed: {error}");
            ExitCode::from(4)
        }
    }
}
