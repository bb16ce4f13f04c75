//! Monitors the running thread while the tracer is blocked in waitpid.
//!
//! A CPU-bound thread is interrupted for spin detection ([`super::spin`]). The interrupt is
//! SIGSTOP, which no thread can block. A process that stays blocked in an unintercepted syscall is
//! killed.

use std::sync::{Arc, Condvar, Mutex, PoisonError};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::arch::signatures::name_of;
use crate::{limits, tracee};

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The interrupt signal, which no thread can block. It is suppressed before delivery.
pub(crate) const INTERRUPT: i32 = libc::SIGSTOP;

#[derive(Default)]
struct Slice {
    /// Changes at every resume and stop.
    number: u64,
    /// TID and PID.
    running: Option<(Pid, Pid)>,
    /// The watchdog has sent [`INTERRUPT`].
    is_interrupted: bool,
    /// The syscall in which a killed thread was blocked.
    killed_in: Option<String>,
    /// The real time so far does not count towards [`limits::SLICE_MAX`].
    is_excused: bool,
    is_shut_down: bool,
}

pub(crate) struct Watchdog {
    slice: Arc<(Mutex<Slice>, Condvar)>,
    thread: Option<JoinHandle<()>>,
}

impl Watchdog {
    pub(crate) fn new() -> std::io::Result<Watchdog> {
        let slice = Arc::<(Mutex<Slice>, Condvar)>::default();
        let watched = Arc::clone(&slice);
        let thread = std::thread::Builder::new()
            .name("watchdog".to_owned())
            .spawn(move || watch(&watched))?;
        Ok(Watchdog { slice, thread: Some(thread) })
    }

    /// Sets the running thread, as TID and PID. Returns whether the previous one was sent
    /// [`INTERRUPT`].
    pub(crate) fn slice(&self, running: Option<(Pid, Pid)>) -> bool {
        let mut slice = self.slice.0.lock().unwrap_or_else(PoisonError::into_inner);
        slice.number += 1;
        slice.running = running;
        std::mem::take(&mut slice.is_interrupted)
    }

    /// Restarts the limit on the real time of a slice, but not that on its CPU time.
    pub(crate) fn restart_timeout(&self) {
        self.slice.0.lock().unwrap_or_else(PoisonError::into_inner).is_excused = true;
    }

    /// If the watchdog killed the thread, the syscall in which it was blocked.
    pub(crate) fn killed_in(&self) -> Option<String> {
        self.slice.0.lock().unwrap_or_else(PoisonError::into_inner).killed_in.take()
    }
}

impl Drop for Watchdog {
    fn drop(&mut self) {
        self.slice.0.lock().unwrap_or_else(PoisonError::into_inner).is_shut_down = true;
        self.slice.1.notify_all();
        if let Some(thread) = self.thread.take() {
            // The panic hook has already reported any panic.
            let _ = thread.join();
        }
    }
}

fn cpu_time(thread: Pid) -> Duration {
    let text = std::fs::read_to_string(format!("/proc/{thread}/schedstat")).unwrap_or_default();
    let nanos = text.split_ascii_whitespace().next().and_then(|nanos| nanos.parse().ok());
    Duration::from_nanos(nanos.unwrap_or(0))
}

fn watch((slice, changed): &(Mutex<Slice>, Condvar)) {
    let (mut number, mut began, mut cpu_before) = (0, Instant::now(), Duration::ZERO);
    let mut slice = slice.lock().unwrap_or_else(PoisonError::into_inner);
    while !slice.is_shut_down {
        if let Some((thread, process)) = slice.running {
            let cpu_time = cpu_time(thread);
            if slice.number != number {
                (number, began, cpu_before) = (slice.number, Instant::now(), cpu_time);
            }
            if std::mem::take(&mut slice.is_excused) {
                began = Instant::now();
            }

            if began.elapsed() > limits::SLICE_MAX && tracee::is_sleeping(thread) {
                let call = std::fs::read_to_string(format!("/proc/{thread}/syscall"));
                let call = call.unwrap_or_default();
                let number = call.split(' ').next().and_then(|it| it.parse().ok());
                let name = number.map_or("a system call".into(), name_of);
                slice.killed_in = Some(format!("blocked in {name}"));
                slice.running = None;
                // The process may have exited already.
                let _ = kill(process, Signal::SIGKILL);
            } else if cpu_time.saturating_sub(cpu_before) > limits::SPIN_TIME
                && !slice.is_interrupted
            {
                cpu_before = cpu_time;
                slice.is_interrupted = true;
                // SAFETY: the call only sends a signal.
                unsafe {
                    libc::syscall(libc::SYS_tgkill, process.as_raw(), thread.as_raw(), INTERRUPT)
                };
            }
        }
        let waited =
            changed.wait_timeout(slice, POLL_INTERVAL).unwrap_or_else(PoisonError::into_inner);
        slice = waited.0;
    }
}
