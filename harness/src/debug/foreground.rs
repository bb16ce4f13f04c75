//! Runs a user's command on the terminal, and leaves none of its processes behind.
//!
//! The command's parent is a supervisor: a subreaper that kills its descendants when the command or
//! the harness exits. Unlike the guardian, it keeps the terminal, process group and PID namespace.

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::{Command, ExitCode, ExitStatus};
use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::time::Duration;

use cluster::host::guardian::{become_subreaper, descendants_of, kill_tree};
use nix::libc;
use nix::sys::signal::{SaFlags, SigAction, SigHandler, SigSet, Signal, kill, sigaction};
use nix::unistd::{Pid, getppid};

const SUBCOMMAND: &str = "__foreground";
pub(super) const POLL_INTERVAL: Duration = Duration::from_millis(20);
const SIGNALS: [Signal; 4] = [Signal::SIGINT, Signal::SIGQUIT, Signal::SIGTERM, Signal::SIGHUP];
/// The shell's exit code for a command that cannot be started.
pub const NOT_FOUND: u8 = 127;

static INTERRUPTED: AtomicBool = AtomicBool::new(false);
static TERMINATED: AtomicBool = AtomicBool::new(false);

extern "C" fn on_signal(signal: libc::c_int) {
    INTERRUPTED.store(true, SeqCst);
    TERMINATED.fetch_or(matches!(signal, libc::SIGTERM | libc::SIGHUP), SeqCst);
}

/// Makes terminating signals set a flag, or restores their default action.
pub fn catch_signals(catch: bool) {
    let handler = if catch { SigHandler::Handler(on_signal) } else { SigHandler::SigDfl };
    for signal in SIGNALS {
        // SAFETY: the handler only writes atomics.
        let _ = unsafe {
            sigaction(signal, &SigAction::new(handler, SaFlags::SA_RESTART, SigSet::empty()))
        };
    }
}

/// Simulates Ctrl-C by calling the SIGINT handler.
pub fn interrupt() {
    on_signal(libc::SIGINT);
}

pub fn is_interrupted() -> bool {
    INTERRUPTED.load(SeqCst)
}

pub fn wait_for_interrupt_or(is_done: impl Fn() -> bool) {
    while !is_interrupted() && !is_done() {
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// A command that runs `program` under the supervisor.
pub(super) fn command(program: impl AsRef<OsStr>) -> Command {
    let mut command = Command::new("/proc/self/exe");
    command.arg(SUBCOMMAND).arg(std::process::id().to_string()).arg(program);
    command
}

/// Returns the command's exit code. Ctrl-C is left to the command; SIGTERM and SIGHUP end it.
pub fn run(mut command: Command) -> io::Result<u8> {
    #[cfg_attr(
        not(test),
        expect(
            clippy::disallowed_methods,
            reason = "the only machine is frozen, or holds the spawn lock while it waits for this command"
        )
    )]
    let mut child = command.spawn()?;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(code(status));
        }
        if TERMINATED.load(SeqCst) {
            kill(Pid::from_raw(child.id().cast_signed()), Signal::SIGTERM)?;
        }
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Runs the command, and returns its exit code and its stdout and stderr, interleaved.
pub fn capture(mut command: Command) -> io::Result<(u8, String)> {
    let (mut reader, writer) = io::pipe()?;
    command.stdout(writer.try_clone()?).stderr(writer);
    let mut bytes = Vec::new();
    let code = std::thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut reader, &mut bytes));
        run(command)
    })?;
    Ok((code, String::from_utf8_lossy_owned(bytes)))
}

fn code(status: ExitStatus) -> u8 {
    status.code().unwrap_or_else(|| 128 + status.signal().unwrap_or(0)) as u8
}

/// Runs the supervisor if `argv[1]` selects it. Call this before starting any thread.
pub fn run_if_asked() -> Option<ExitCode> {
    let arguments: Vec<OsString> = std::env::args_os().collect();
    let [_, subcommand, harness, program, arguments @ ..] = &arguments[..] else { return None };
    if subcommand != SUBCOMMAND {
        return None;
    }
    let result = supervise(harness, Command::new(program).args(arguments));
    for process in descendants_of(Pid::this().as_raw()) {
        kill_tree(process.pid);
    }
    Some(ExitCode::from(result.unwrap_or_else(|error| {
        eprintln!("error: cannot run {}: {error}", program.display());
        NOT_FOUND
    })))
}

fn supervise(harness: &OsStr, command: &mut Command) -> io::Result<u8> {
    let signals: SigSet = SIGNALS.into_iter().chain([Signal::SIGCHLD]).collect();
    signals.thread_block()?;
    become_subreaper()?;
    nix::sys::prctl::set_pdeathsig(Signal::SIGTERM)?;
    if *harness != *getppid().to_string() {
        return Err(io::Error::other("the harness has exited"));
    }
    // SAFETY: sigprocmask is async-signal-safe.
    unsafe { command.pre_exec(move || Ok(signals.thread_unblock()?)) };
    let mut child = tracer::spawn(command)?;
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(code(status));
        }
        if let signal @ (Signal::SIGTERM | Signal::SIGHUP) = signals.wait()? {
            return Ok(128 + signal as u8);
        }
    }
}
