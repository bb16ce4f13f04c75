//! Logs the syscalls of processes that the kernel schedules.

use std::io;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, OnceLock, mpsc};
use std::thread::JoinHandle;
use std::time::Duration;

use nix::errno::Errno;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;

use super::log::SyscallLog;
use super::release::release;
use crate::inspect::request::{Hit, Request};
use crate::time::Nanos;
use crate::tracee::{self, Stop, Until};

/// The follower polls at this interval, because a blocking waitpid could not be cancelled.
const POLL_INTERVAL: Duration = Duration::from_micros(50);

#[derive(Default)]
struct Shared {
    now: AtomicU64,
    is_dropped: AtomicBool,
    hit: OnceLock<Hit>,
}

/// A thread that traces processes until it is dropped, or stops one at [`Request::before`].
pub struct Follower {
    shared: Arc<Shared>,
    thread: Option<JoinHandle<()>>,
}

impl Follower {
    /// Attaches to all threads of these processes, and to their future children.
    ///
    /// # Errors
    /// ptrace is refused.
    pub fn attach(processes: Vec<i32>, request: Request, now: Nanos) -> io::Result<Follower> {
        let shared = Arc::new(Shared { now: now.into(), ..Shared::default() });
        let (theirs, (attached, result)) = (Arc::clone(&shared), mpsc::channel());
        // The kernel detaches the tracees when this thread exits.
        let thread = std::thread::Builder::new().name("follower".into()).spawn(move || {
            let _ = attached.send(processes.into_iter().try_for_each(seize));
            follow(SyscallLog::new(request), &theirs);
        })?;
        let follower = Follower { shared, thread: Some(thread) };
        result.recv().map_err(io::Error::other)??;
        Ok(follower)
    }

    /// Sets the time of the following syscalls.
    pub fn set_time(&self, now: Nanos) {
        self.shared.now.store(now, SeqCst);
    }

    /// The match, once its process is stopped.
    pub fn hit(&self) -> Option<Hit> {
        self.shared.hit.get().cloned()
    }
}

impl Drop for Follower {
    fn drop(&mut self) {
        self.shared.is_dropped.store(true, SeqCst);
        let _ = self.thread.take().map(JoinHandle::join);
    }
}

fn seize(process: i32) -> io::Result<()> {
    let options = Options::PTRACE_O_TRACESYSGOOD
        | Options::PTRACE_O_TRACECLONE
        | Options::PTRACE_O_TRACEFORK
        | Options::PTRACE_O_TRACEVFORK
        | Options::PTRACE_O_TRACEEXEC;
    let tasks = std::fs::read_dir(format!("/proc/{process}/task")).into_iter().flatten();
    let tids: Vec<i32> =
        tasks.filter_map(|it| it.ok()?.file_name().to_str()?.parse().ok()).collect();
    for thread in tids.into_iter().map(Pid::from_raw) {
        match ptrace::seize(thread, options).and_then(|()| ptrace::interrupt(thread)) {
            Ok(()) | Err(Errno::ESRCH) => {}
            Err(errno) => return Err(errno.into()),
        }
    }
    Ok(())
}

fn follow(mut log: SyscallLog, shared: &Shared) {
    while !shared.is_dropped.load(SeqCst) {
        // ECHILD: all tracees have exited.
        let Ok(next) = tracee::try_wait_for_any() else { return };
        let Some((thread, stop)) = next else {
            std::thread::sleep(POLL_INTERVAL);
            continue;
        };
        let (now, mut inject) = (shared.now.load(SeqCst), 0);
        match stop {
            Stop::SyscallExit => log.on_syscall(thread, now),
            Stop::Signal(signal) => {
                log.on_signal(thread, now, signal);
                inject = signal;
            }
            Stop::Exited(_) => continue,
            _ => {}
        }
        // These requests fail only if the thread was killed meanwhile.
        if let Some(hit) = log.hit.take() {
            let _ = release(thread);
            let _ = shared.hit.set(hit);
            return;
        }
        let _ = tracee::resume(thread, Until::SyscallExit, inject);
    }
}
