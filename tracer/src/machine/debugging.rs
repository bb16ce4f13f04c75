//! The public interface of debuggers.

use super::api::Machine;
use crate::error::TraceError;
use crate::inspect::{Hit, Request};
use crate::kernel::state::Kernel;
use crate::strace::log::SyscallLog;
use crate::strace::release::release;

impl Machine {
    /// Logs a host's syscalls and freezes the machine as requested, without changing the schedule.
    /// Call this before starting the host's programs.
    pub fn inspect(&mut self, host: usize, request: Request) {
        // Trampolines hide futex wakeups, and debuggers cannot unwind through them.
        self.kernel.patcher.disable();
        self.kernel.stub.clone_from(&request.stub);
        self.kernel.gdb(|gdb, _| gdb.begin(host));
        self.kernel.inspected = Some((host, SyscallLog::new(request)));
    }

    /// Whether the freeze point of [`Machine::inspect`] has been reached. A frozen machine never
    /// runs again.
    pub fn is_frozen(&self) -> bool {
        self.kernel.is_frozen()
    }

    /// Detaches from the inspected host of a frozen machine, and returns its stopped processes.
    /// They still die with the tracer, which stays attached to PID 1 of their namespace.
    ///
    /// # Errors
    /// A ptrace request fails.
    pub fn release(&mut self) -> Result<(Vec<i32>, Option<Hit>), TraceError> {
        let is_frozen = self.is_frozen();
        let Kernel { inspected, processes, scheduler, programs, breakpoints, .. } =
            &mut self.kernel;
        let Some((host, log)) = inspected.as_mut().filter(|_| is_frozen) else {
            return Ok((Vec::new(), None));
        };
        log.flush();
        let live = (0..programs.len()).flat_map(|program| processes.live(program));
        let mut released = Vec::new();
        for process in live.filter(|it| processes[*it].host == *host) {
            if let Some(thread) = scheduler.threads_of(process).next() {
                breakpoints.remove_all(thread.id);
            }
            for thread in scheduler.threads_of(process) {
                match release(thread.id) {
                    // A thread in vfork is not in a ptrace stop.
                    Err(error) if error.is_tracee_gone() => {}
                    done => done?,
                }
            }
            released.push(processes[process].id.as_raw());
        }
        Ok((released, log.hit.clone()))
    }

    /// Tells a gdb stub which of a host's processes is its main one, by the PID in its namespace.
    #[doc(hidden)]
    pub fn set_main_process(&mut self, host: usize, pid: u32) {
        self.kernel.gdb(|gdb, _| gdb.set_main_process(host, pid));
    }
}
