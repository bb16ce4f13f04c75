//! The public interface for sampling stacks: of stuck tasks, and of senders.

use super::api::Machine;
use super::stacks;
use crate::hang::{Frame, Task};
use crate::process::program::ProcessId;

#[doc(hidden)]
impl Machine {
    /// The tasks of a program that cannot go on, the likeliest cause of a hang first: those that
    /// spin, and then the oldest waiters. This does not change the schedule.
    pub fn blocked_tasks(&mut self, program: ProcessId) -> Vec<Task> {
        stacks::blocked_tasks(&mut self.kernel, program)
    }

    /// The writes of a host from which its latest packets were coalesced.
    pub fn latest_writes(&self, host: usize) -> u64 {
        self.kernel.hosts[host].writes
    }

    /// From now on, samples the stack of each write of a program to a socket, or to its standard output.
    pub fn sample_sends(&mut self, program: ProcessId, includes_stdout: bool) {
        let kernel = &mut self.kernel;
        kernel.send_samples.watch(kernel.programs[program].host);
        kernel.send_samples.includes_stdout = includes_stdout;

        // A patched write would bypass the tracer.
        for process in kernel.processes.live(program) {
            kernel.patcher.freeze(process);
            if let Some(thread) = kernel.scheduler.threads_of(process).next() {
                kernel.patcher.forget(thread, None);
            }
        }
    }

    /// Also forgets the samples.
    pub fn stop_sampling_sends(&mut self) {
        self.kernel.send_samples = Default::default();
    }

    /// The number of sends that were sampled on all hosts.
    pub fn sampled_sends(&self) -> u64 {
        self.kernel.send_samples.count
    }

    /// The stack of most sampled sends of a host. Empty for stripped, interpreted or generated code.
    pub fn sender_stack(&self, host: usize) -> Vec<Frame> {
        self.kernel.send_samples.most_frequent(host)
    }
}
