//! Starts a command, and logs or captures its output until it exits.

use std::collections::VecDeque;
use std::io::{self, PipeReader, Read as _, Write as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::path::Path;
use std::process::{Child, Command};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, poll};
use rustix::process::{Pid, Signal, kill_process_group};

use super::protocol::Exited;
use crate::host::guardian::ExitStatus;
use crate::programs::request_loop::text_of;

/// Longer lines of output are split.
const LINE_BYTES_MAX: usize = 16 << 10;
/// Limits on the output that is quoted for a failed command.
const TAIL_LINES: usize = 20;
const TAIL_LINE_CHARS: usize = 300;
/// The poll interval for a command's exit, in case a background process keeps its output open.
const EXIT_POLL_MS: u16 = 250;

/// A command whose output is captured is killed if it prints more.
pub const CAPTURED_BYTES_MAX: usize = 1 << 20;

/// The result of a command.
#[derive(Clone, Debug, Default)]
pub struct Printed {
    /// `None` if it was killed.
    pub code: Option<i32>,
    pub stdout: String,
    pub stderr: String,
}

#[expect(clippy::disallowed_methods, reason = "the runner process has no traced runs")]
pub fn spawn(command: &mut Command) -> io::Result<Child> {
    command.spawn().map_err(|error| {
        let program = Path::new(command.get_program());
        let hint = if program.is_file() { "; check its `#!` line and line endings" } else { "" };
        io::Error::other(format!("cannot execute {}: {error}{hint}", program.display()))
    })
}

/// Logs a child's output until the child exits. Kills the child after `idle_max` polls without
/// output.
pub fn follow(mut child: Child, mut output: Output, idle_max: usize) -> io::Result<Exited> {
    let mut idle = 0;
    while output.is_open && child.try_wait()?.is_none() {
        idle += usize::from(!output.read(EXIT_POLL_MS));
        if idle == idle_max {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
        }
    }
    let status = ExitStatus::from(child.wait()?);
    // The first read drains the pipe, and the second sees EOF.
    let _ = output.read(0) && output.read(0);
    let tail = std::mem::take(&mut output.tail).into();
    if output.is_open {
        std::thread::spawn(move || {
            while output.is_open {
                output.read(u16::MAX);
            }
        });
    }
    Ok(Exited { status, tail, history_bytes: 0, lost: None })
}

/// Collects the piped stdout and stderr of a child until it exits, or kills it after `timeout`.
pub fn capture(mut child: Child, timeout: Duration) -> Printed {
    let pipes = [child.stdout.take().map(OwnedFd::from), child.stderr.take().map(OwnedFd::from)];
    let mut streams = pipes.map(|it| (it.map(PipeReader::from), Vec::new()));
    let (deadline, mut buffer) = (Instant::now() + timeout, [0; 4096]);
    loop {
        let open = streams.iter().flat_map(|it| &it.0);
        let mut fds = Vec::from_iter(open.map(|it| PollFd::new(it.as_fd(), PollFlags::POLLIN)));
        // The pipes close just before the exit.
        let wait_ms = if fds.is_empty() { 1 } else { EXIT_POLL_MS };
        let is_idle = poll(&mut fds, wait_ms) == Ok(0);
        let mut ready = Vec::from_iter(fds.iter().map(|it| it.any() == Some(true))).into_iter();
        for (pipe, bytes) in &mut streams {
            let Some(reader) = pipe.as_mut().filter(|_| ready.next() == Some(true)) else {
                continue;
            };
            match reader.read(&mut buffer) {
                Ok(length @ 1..) => bytes.extend(&buffer[..length]),
                _ => *pipe = None,
            }
        }
        let is_closed = streams.iter().all(|it| it.0.is_none());
        if (is_idle || is_closed) && !matches!(child.try_wait(), Ok(None)) {
            // Output may have arrived between the poll and the exit.
            let has_input = |it: &PipeReader| {
                poll(&mut [PollFd::new(it.as_fd(), PollFlags::POLLIN)], 0_u8) == Ok(1)
            };
            if !streams.iter().flat_map(|it| &it.0).any(has_input) {
                break;
            }
        }
        if Instant::now() > deadline || streams.iter().any(|it| it.1.len() > CAPTURED_BYTES_MAX) {
            let _ = kill_process_group(Pid::from_child(&child), Signal::KILL);
            let _ = child.wait();
            return Printed::default();
        }
    }
    let [stdout, stderr] = streams.map(|it| text_of(&it.1));
    Printed { code: child.wait().ok().and_then(|it| it.code()), stdout, stderr }
}

/// The stdout and stderr of a command.
pub struct Output {
    pipe: PipeReader,
    is_open: bool,
    /// The prefix of its lines in the log. `None` disables logging.
    label: Option<String>,
    partial: Vec<u8>,
    tail: VecDeque<String>,
}

impl Output {
    pub fn new(pipe: PipeReader, label: Option<String>) -> Output {
        Output { pipe, is_open: true, label, partial: Vec::new(), tail: VecDeque::new() }
    }

    /// Returns whether there was data.
    fn read(&mut self, timeout_ms: u16) -> bool {
        let mut fds = [PollFd::new(self.pipe.as_fd(), PollFlags::POLLIN)];
        if !self.is_open || poll(&mut fds, timeout_ms) != Ok(1) {
            return false;
        }
        let mut buffer = vec![0; 64 << 10];
        let length = self.pipe.read(&mut buffer).unwrap_or(0);
        self.is_open = length > 0;
        self.partial.extend(&buffer[..length]);
        let end = match self.is_open && self.partial.len() < LINE_BYTES_MAX + length {
            true => memchr::memrchr(b'\n', &self.partial).map_or(0, |at| at + 1),
            false => self.partial.len(),
        };
        let mut log = String::new();
        for line in String::from_utf8_lossy(self.partial.drain(..end).as_slice()).lines() {
            log.extend(self.label.as_ref().map(|label| format!("{label}: {line}\n")));
            self.tail.push_back(line.chars().take(TAIL_LINE_CHARS).collect());
        }
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_LINES));
        // The harness detects a full disk when its own writes fail.
        let _ = io::stderr().write_all(log.as_bytes());
        self.is_open
    }
}
