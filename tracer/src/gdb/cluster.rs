//! The stub's view of a machine.

use crate::process::table::{ProcessIndex, ProcessTable};
use crate::scheduler::run_queue::Scheduler;
use crate::scheduler::thread::Thread;
use crate::tracee;

/// The references are shared, so the stub cannot change the schedule.
#[derive(Clone, Copy)]
pub(crate) struct Cluster<'a> {
    pub(crate) scheduler: &'a Scheduler,
    pub(crate) processes: &'a ProcessTable,
}

impl<'a> Cluster<'a> {
    /// The threads that are in a ptrace stop, oldest first.
    pub(super) fn threads(self) -> impl Iterator<Item = &'a Thread> {
        self.scheduler.live_threads().filter(|it| !it.is_in_vfork())
    }

    /// The process whose memory a thread uses. The child of a `vfork` borrows its parent's.
    pub(super) fn address_space(self, thread: &Thread) -> ProcessIndex {
        let process = &self.processes[thread.process];
        let lender = process.parent.filter(|_| self.scheduler.in_vfork(process.id).is_some());
        lender.unwrap_or(thread.process)
    }

    /// A process and its ancestors.
    pub(super) fn lineage(self, process: ProcessIndex) -> impl Iterator<Item = ProcessIndex> {
        std::iter::successors(Some(process), move |it| self.processes[*it].parent)
    }

    /// The first thread of a host's server, as opposed to its wrapper scripts and sidecars. That is
    /// the youngest of the processes with the most threads, among those whose executable has listened on a
    /// port and that descend from `main`, a PID in the host's namespace.
    pub(super) fn server_on(
        self,
        host: usize,
        main: Option<u32>,
        must_listen: bool,
    ) -> Option<&'a Thread> {
        let processes = self.processes;
        let listens = |process: ProcessIndex| {
            processes.on_host(host).any(|it| it.has_listened && it.name == processes[process].name)
        };
        let is_of_main = |process| {
            let is_main = |it: ProcessIndex| tracee::inner_tid(processes[it].id) == main;
            main.is_none() || self.lineage(process).any(is_main)
        };
        let threads_of = |process| self.threads().filter(move |it| it.process == process);

        let on_host = self.threads().filter(|it| it.host == host).map(|it| it.process);
        let servers = on_host.filter(|it| (!must_listen || listens(*it)) && is_of_main(*it));
        threads_of(servers.max_by_key(|it| (threads_of(*it).count(), *it))?).next()
    }
}
