//! Probes whether the clocks of a running program can be offset.

use std::collections::VecDeque;
use std::io::{self, Read as _};
use std::os::fd::{AsFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::CommandExt as _;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use tracer::real_time::{ClockError, Clocks};

use super::PROBE_SUBCOMMAND;
use crate::host::guardian::{receive_with, send_with};
use crate::host::machine::unix_ns;

/// The name of the helper probe that waits for its clock to jump. [`clocks`] spawns it.
pub(super) const WATCHED: &str = "watched-clock";

/// The offset to apply.
const OFFSET: Duration = Duration::from_hours(1);
/// How long the helper waits for the jump.
const JUMP_TIMEOUT: Duration = Duration::from_secs(5);

/// Spawns the helper, offsets its clock, and checks that it observes the jump.
pub(super) fn clocks() -> Result<String, String> {
    tracer::check_architecture().map_err(|why| why.to_string())?;
    let failed = |error: io::Error| format!("refused: {error}");
    let (ours, theirs) = UnixStream::pair().map_err(failed)?;
    let mut command = Command::new("/proc/self/exe");
    command.args([PROBE_SUBCOMMAND, WATCHED]).stdin(Stdio::null()).stdout(Stdio::piped());
    // Read the reference time here and pass it to the helper, because the offset may already be in
    // effect when the helper first reads its clock.
    command.arg(unix_ns().to_string());
    // SAFETY: a probe is single-threaded, so its child need not be async-signal-safe.
    unsafe {
        command.pre_exec(move || {
            let calls = tracer::real_time::filter()?;
            send_with(theirs.as_fd(), b"c", &[calls]).map(drop)
        })
    };
    #[expect(clippy::disallowed_methods, reason = "a probe process has no traced runs")]
    let mut child = command.spawn().map_err(failed)?;
    let seen = set(&ours, &mut child).map_err(failed);
    // The helper may have exited already.
    let _ = child.kill();
    let _ = child.wait();
    match seen?.as_str() {
        "" => Err("the test process did not observe the clock offset".to_owned()),
        seen => Ok(seen.to_owned()),
    }
}

/// Serves the helper's seccomp listener and applies the offset. Returns the helper's output.
fn set(socket: &UnixStream, child: &mut std::process::Child) -> io::Result<String> {
    let mut calls: VecDeque<OwnedFd> = VecDeque::new();
    receive_with(socket.as_fd(), &mut [0], &mut calls)?;
    let (Some(calls), Some(mut output)) = (calls.pop_front(), child.stdout.take()) else {
        return Err(io::Error::other("the seccomp listener was not received"));
    };
    let mut clocks = Clocks::new(calls);
    let mut is_set = false;
    loop {
        let files = [clocks.as_fd(), output.as_fd()];
        let mut ready = files.map(|fd| PollFd::new(fd, PollFlags::POLLIN));
        poll(&mut ready, PollTimeout::NONE)?;
        let [_, has_output] = ready.map(|fd| fd.any().unwrap_or(false));
        if has_output {
            let mut text = String::new();
            output.read_to_string(&mut text)?;
            return Ok(text);
        }
        clocks.answer()?;
        if !is_set {
            let error = ClockError { ahead_ns: OFFSET.as_nanos() as i64, ..ClockError::default() };
            is_set = clocks.set(error, [child.id().cast_signed()]);
        }
    }
}

/// The helper: polls its clock until it jumps. Returns an empty string on timeout.
pub(super) fn watch() -> Result<String, String> {
    let first = std::env::args().nth(3).and_then(|ns| ns.parse().ok());
    let (began, first) = (Instant::now(), first.ok_or("no reference time")?);
    while began.elapsed() < JUMP_TIMEOUT {
        let passed = Duration::from_nanos(unix_ns().saturating_sub(first));
        if passed > OFFSET / 2 {
            return Ok("the clock of a program was set an hour ahead".to_owned());
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    Ok(String::new())
}
