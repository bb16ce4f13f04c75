//! Runs auxiliary commands with a timeout, such as builds, `describe` and checker programs.

use std::io::{BufRead as _, Cursor, Read};
use std::os::fd::AsFd as _;
use std::os::unix::process::CommandExt as _;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::prctl;
use nix::sys::signal::{Signal, killpg};
use nix::unistd::{getpid, getppid};
use results::units::format_duration;
use rustix::process::{Pid, PidfdFlags, pidfd_open};

use super::guardian::kill_tree;

/// How long to wait for EOF after a command exits. Its background processes may keep the pipe open.
const EOF_TIMEOUT: Duration = Duration::from_secs(1);

/// The interval between calls of a [`Watch`].
const WATCH_INTERVAL: Duration = Duration::from_secs(1);

/// A progress callback. It receives the command's latest output line about once a second.
pub type Watch<'a> = &'a mut dyn FnMut(&str);

/// A command's exit status and captured output.
pub struct Output {
    pub status: ExitStatus,
    pub stdout: Vec<u8>,
    pub stderr: Vec<u8>,
}

/// Runs `argv` with `input` as stdin, and a node's environment. After `limit`, the command and its descendants are killed.
///
/// # Errors
/// The command cannot be spawned, or times out.
pub fn run_within(argv: &[String], input: Stdio, limit: Duration) -> Result<Output, String> {
    let mut command = super::environment::command(&argv[0]);
    command.args(&argv[1..]).stdin(input);
    finish_within(command, limit)
}

/// Like [`run_within`], for a prepared [`Command`].
///
/// # Errors
/// The command cannot be spawned, or times out.
pub fn finish_within(command: Command, limit: Duration) -> Result<Output, String> {
    finish(command, limit, false, &mut |_| ())
}

/// Like [`finish_within`], and reports progress to `watch`.
///
/// # Errors
/// The command cannot be spawned, or times out.
pub(crate) fn finish_watched(
    command: Command,
    limit: Duration,
    watch: Watch,
) -> Result<Output, String> {
    finish(command, limit, false, watch)
}

/// Like [`finish_within`], in a new process group that is killed when the command exits.
///
/// # Errors
/// The command cannot be spawned, or times out.
pub(crate) fn finish_group_within(mut command: Command, limit: Duration) -> Result<Output, String> {
    command.process_group(0);
    finish(command, limit, true, &mut |_| ())
}

fn finish(
    mut command: Command,
    limit: Duration,
    kills_group: bool,
    watch: Watch,
) -> Result<Output, String> {
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = tracer::spawn(&mut command).map_err(|error| error.to_string())?;
    let stdout = CapturedOutput::collect(child.stdout.take());
    let stderr = CapturedOutput::collect(child.stderr.take());
    let mut on_tick = || {
        if let Some(line) = stderr.last_line().or_else(|| stdout.last_line()) {
            watch(&line);
        }
    };
    let has_exited = wait_for_exit(&child, limit, &mut on_tick).unwrap_or(true);
    if !has_exited {
        kill_tree(child.id().cast_signed());
    }
    if kills_group {
        // The child has not been reaped yet, so its pgid cannot have been reused.
        let _ = killpg(nix::unistd::Pid::from_raw(child.id().cast_signed()), Signal::SIGKILL);
    }
    let status = child.wait().map_err(|error| error.to_string())?;
    let (stdout, stderr) = (stdout.take(), stderr.take());
    if !has_exited {
        let last = |bytes: &[u8]| Cursor::new(bytes).lines().map_while(Result::ok).last();
        let last = last(&stderr).or_else(|| last(&stdout));
        let last =
            last.map_or("it printed nothing".to_owned(), |line| format!("its last line: {line}"));
        let limit = format_duration(limit);
        return Err(format!("it timed out after {limit} and was killed; {last}"));
    }
    Ok(Output { status, stdout, stderr })
}

/// Waits for the child to exit, without reaping it, and calls `on_tick` periodically. Returns false
/// on timeout.
fn wait_for_exit(
    child: &Child,
    limit: Duration,
    on_tick: &mut dyn FnMut(),
) -> std::io::Result<bool> {
    let Some(pid) = Pid::from_raw(child.id().cast_signed()) else { return Ok(true) };
    let process = pidfd_open(pid, PidfdFlags::empty())?;
    let began = Instant::now();
    loop {
        let rest = limit.saturating_sub(began.elapsed()).min(WATCH_INTERVAL);
        let timeout = PollTimeout::try_from(rest).unwrap_or(PollTimeout::MAX);
        match poll(&mut [PollFd::new(process.as_fd(), PollFlags::POLLIN)], timeout) {
            Ok(0) if began.elapsed() >= limit => return Ok(false),
            Ok(0) => on_tick(),
            Err(Errno::EINTR) => {}
            Ok(_) => return Ok(true),
            Err(errno) => return Err(errno.into()),
        }
    }
}

/// The capture limit of each stream. Further output is read and discarded.
const CAPTURE_BYTES_MAX: usize = 64 << 20;

/// The output of a pipe, captured by a background thread.
pub(crate) struct CapturedOutput {
    bytes: Arc<Mutex<Vec<u8>>>,
    eof: Receiver<()>,
}

impl CapturedOutput {
    /// Starts a thread that reads the pipe until EOF.
    pub fn collect(pipe: Option<impl Read + Send + 'static>) -> CapturedOutput {
        let bytes = Arc::<Mutex<Vec<u8>>>::default();
        let (eof_sender, eof) = channel();
        let into = Arc::clone(&bytes);
        std::thread::spawn(move || {
            let _eof_sender = eof_sender;
            let mut chunk = [0; 4096];
            let Some(mut pipe) = pipe else { return };
            while let Ok(length @ 1..) = pipe.read(&mut chunk) {
                let mut bytes = into.lock().unwrap_or_else(PoisonError::into_inner);
                let room = CAPTURE_BYTES_MAX - bytes.len();
                bytes.extend(&chunk[..length.min(room)]);
            }
        });
        CapturedOutput { bytes, eof }
    }

    /// The latest complete line that is not blank.
    fn last_line(&self) -> Option<String> {
        /// Only the end of a longer line is kept.
        const LINE_MAX: usize = 4096;
        let bytes = self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        let end = bytes.iter().rposition(|&byte| byte == b'\n')?;
        let last = String::from_utf8_lossy(&bytes[end.saturating_sub(LINE_MAX)..end]);
        let mut lines = last.lines().rev().map(str::trim);
        lines.find(|line| !line.is_empty()).map(str::to_owned)
    }

    /// Waits up to `EOF_TIMEOUT` for EOF, and returns the output so far.
    pub fn take(self) -> Vec<u8> {
        // The reader thread drops the sender at EOF.
        let _ = self.eof.recv_timeout(EOF_TIMEOUT);
        std::mem::take(&mut *self.bytes.lock().unwrap_or_else(PoisonError::into_inner))
    }
}

/// Sets the command's parent-death signal to SIGKILL, so that it cannot outlive this process.
pub fn kill_on_parent_death(command: &mut Command) {
    let parent = getpid();
    let prepare = move || {
        prctl::set_pdeathsig(Signal::SIGKILL)?;
        // The parent may have died before the prctl.
        if getppid() == parent { Ok(()) } else { Err(Errno::ESRCH.into()) }
    };
    // SAFETY: between fork and exec the closure makes only system calls.
    unsafe { command.pre_exec(prepare) };
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::guardian::Process;

    const LONG: Duration = Duration::from_secs(600);

    fn run(script: &str, limit: Duration) -> Result<Output, String> {
        run_within(&["sh", "-c", script].map(str::to_owned), Stdio::null(), limit)
    }

    #[test]
    fn output_larger_than_the_pipe_buffer_is_captured() {
        let output = run("head -c 300000 /dev/zero; echo why >&2; exit 3", LONG).unwrap();
        assert_eq!((output.stdout.len(), &output.stderr[..]), (300_000, &b"why\n"[..]));
        assert_eq!(output.status.code(), Some(3));
    }

    #[test]
    fn the_last_line_of_a_command_is_seen_while_it_runs() {
        // The command exits once the callback has created this file.
        let dir = tempfile::tempdir().unwrap();
        let seen = dir.path().join("seen");
        let script = format!(
            "echo first; printf 'second\\n\\nhal' >&2; until [ -e {} ]; do sleep 0.1; done",
            seen.display()
        );
        let mut command = Command::new("sh");
        command.args(["-c", &script]);
        let mut lines = Vec::new();
        let mut watch = |line: &str| {
            lines.push(line.to_owned());
            std::fs::write(&seen, "").unwrap();
        };
        let output = finish_watched(command, Duration::from_secs(600), &mut watch).unwrap();
        assert!(output.status.success());
        assert_eq!(lines[0], "second");
    }

    #[test]
    #[ignore = "second tier"]
    fn a_timeout_kills_all_descendants() {
        let began = Instant::now();
        // The inner shell leads its own session.
        let script = "setsid sh -c 'echo $$; sleep 1000; true'; true";
        let why = run(script, Duration::from_secs(3)).map(|_| ()).unwrap_err();
        assert!(why.starts_with("it timed out after 3s and was killed"), "{why}");
        let inner: i32 = why.rsplit(' ').next().unwrap().parse().expect("it printed its pid");
        while Process::read(inner).is_some_and(|process| process.is_alive()) {
            assert!(began.elapsed() < LONG, "{inner} lives on");
            std::thread::yield_now();
        }
    }

    #[test]
    fn the_process_group_is_killed_on_exit() {
        let mut command = Command::new("sh");
        command.args(["-c", "sleep 1000 & echo $!"]);
        let output = finish_group_within(command, LONG).unwrap();
        let left: i32 = String::from_utf8(output.stdout).unwrap().trim().parse().unwrap();
        while Process::read(left).is_some_and(|process| process.is_alive()) {
            std::thread::yield_now();
        }
    }

    #[test]
    #[ignore = "second tier"]
    fn background_processes_are_not_waited_for() {
        let output = run("sleep 5 & echo done", LONG).unwrap();
        assert_eq!(output.stdout, b"done\n");
    }
}
