//! Records the stacks of JVMs that seem stuck. Other programs show theirs only to the tracer.

use cluster::host::guardian::descendants_of;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use super::RealTime;
use super::transport::Transport;
use crate::driver::limits::ATTACH_TIMEOUT;
use crate::driver::stacks::grouped;

impl RealTime {
    /// The standard output of a stdio node carries its messages, so it can take no dump.
    pub(super) fn request_thread_dumps(&mut self) {
        if !matches!(self.transport, Transport::Tcp(_)) {
            return;
        }

        // A PID that belongs to a process outside the run must never get the signal.
        let own = Vec::from_iter(descendants_of(Pid::this().as_raw()).into_iter().map(|it| it.pid));
        for (node, first) in
            self.pids.iter().filter(|it| self.running.contains_key(it.0) && own.contains(it.1))
        {
            let below = descendants_of(*first).into_iter().map(|it| it.pid);
            let pids = Vec::from_iter([*first].into_iter().chain(below));
            let (run, records) = (&self.launcher.run_dir, &mut self.records);
            for pid in self.thread_dumps.prepare(node, &pids, ATTACH_TIMEOUT, run, records) {
                // The process may have exited.
                let _ = kill(Pid::from_raw(pid), Signal::SIGQUIT);
            }
        }
    }

    pub(super) fn record_stacks(&mut self) {
        let of_node = |node| grouped(node, &self.thread_dumps.blocked(node));
        let stacks = Vec::from_iter(self.launcher.nodes.iter().flat_map(of_node));
        if !stacks.is_empty() {
            self.records.write(|recorder| recorder.update(|it| it.internal.stacks = stacks));
        }
    }
}
