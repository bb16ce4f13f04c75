//! The points at which a debugger sees the machine.

use nix::unistd::Pid;

use super::Kernel;
use crate::error::TraceError;
use crate::gdb::{Cluster, Due, Session};
use crate::strace::log::SyscallLog;
use crate::tracee::{Stop, Until};

impl Kernel {
    /// Calls `write` with the TID and the time, if the thread's syscalls are being logged.
    pub(crate) fn log<T>(
        &mut self,
        at: usize,
        write: impl FnOnce(&mut SyscallLog, Pid, u64) -> T,
    ) -> Option<T> {
        let (host, log) = self.inspected.as_mut()?;
        let (thread, now) = (&self.scheduler[at], self.scheduler.now());
        (thread.host == *host && log.request.follows(now)).then(|| write(log, thread.id, now))
    }

    /// Calls `act` if there is a gdb stub.
    pub(crate) fn gdb<T>(&self, act: impl FnOnce(&mut Session, Cluster) -> T) -> Option<T> {
        let cluster = Cluster { scheduler: &self.scheduler, processes: &self.processes };
        Some(act(&mut self.stub.as_ref()?.session(), cluster))
    }

    /// The debugger's time or breakpoint, if it has been reached.
    fn due(&self) -> Option<Due> {
        let (_, log) = self.inspected.as_ref()?;
        match &log.hit {
            Some(hit) => Some(Due::Hit(Pid::from_raw(hit.tid), hit.line.text.clone())),
            None => log.request.deadline().filter(|at| self.scheduler.now() >= *at).map(Due::Time),
        }
    }

    pub(crate) fn is_frozen(&self) -> bool {
        self.gdb(|gdb, _| gdb.is_abandoned()).unwrap_or_else(|| self.due().is_some())
    }

    /// Lets gdb stop here, where no thread runs. Returns whether the machine is frozen.
    pub(crate) fn pause(&mut self) -> bool {
        if self.stub.is_some() {
            let due = self.due();
            if let Some((_, log)) = self.inspected.as_mut().filter(|_| due.is_some()) {
                log.flush();
            }
            self.gdb(|gdb, cluster| gdb.on_pause(cluster, due));
            if self.gdb(|gdb, _| gdb.seeks_origin()) == Some(false) {
                self.inspected = None;
            }
        }
        self.is_frozen()
    }

    /// Resumes a thread that may execute instructions of its program.
    pub(crate) fn resume(
        &mut self,
        at: usize,
        until: Until,
        signal: i32,
    ) -> Result<(), TraceError> {
        let must_step = self.gdb(|gdb, cluster| {
            // gdb may have kept the thread stopped for long.
            self.watchdog.restart_timeout();
            gdb.on_resume(cluster, &self.scheduler[at])
        });

        let thread = &mut self.scheduler[at];
        thread.resume(if must_step == Some(true) { Until::Step } else { until }, signal)?;
        thread.is_stepping = until == Until::Step;
        Ok(())
    }

    /// Passes a ptrace stop to the stub. Returns whether the scheduler must not see it.
    pub(super) fn is_gdbs_stop(&self, at: usize, stop: Stop) -> bool {
        self.gdb(|gdb, cluster| gdb.on_stop(cluster, &self.scheduler[at], stop)) == Some(true)
    }
}
