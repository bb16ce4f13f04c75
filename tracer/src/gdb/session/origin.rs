//! Chooses the executable, and finds the first stop.
//!
//! While a node starts, its server cannot be told from a wrapper script. If the requested moment is
//! that early, the run goes on until a process listens on a port, and is then replayed.

use std::collections::BTreeSet;
use std::sync::Arc;

use nix::unistd::Pid;

use super::{Cause, Goal, Session};
use crate::gdb::cluster::Cluster;
use crate::gdb::code::Code;
use crate::gdb::connection::Connection;
use crate::inspect::stub::Origin;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::time::Nanos;
use crate::tracee;

/// The requested moment, once it has come.
pub(crate) enum Due {
    Time(Nanos),
    /// A thread's syscall or signal has matched, with this text.
    Hit(Pid, String),
}

/// The first moment from `time` on at which a process of the inferior has reached `address`.
pub(super) struct Start {
    pub(super) address: u64,
    time: Nanos,
    reached: BTreeSet<ProcessIndex>,
}

impl Start {
    pub(super) fn new(address: u64, time: Nanos) -> Start {
        Start { address, time, reached: BTreeSet::new() }
    }
}

impl Session {
    /// Whether the machine must look for the requested moment.
    pub(crate) fn seeks_origin(&self) -> bool {
        matches!(self.goal, Goal::Origin { .. })
    }

    /// Begins at the first execution of a thread's next instruction. The `SiteWatch` that found it
    /// has ended a time slice, so this machine no longer has the original schedule.
    pub(crate) fn start_at_site(&mut self, thread: Pid) {
        self.target.inferior.code = Code::of(thread);
        let address = tracee::registers(thread).map_or(0, |it| it.rip);
        self.abandon(Goal::Start(Start::new(address, 0)));
    }

    pub(super) fn find_origin(&mut self, cluster: Cluster, due: Option<Due>, is_overdue: bool) {
        let thread = match &due {
            None => return,
            Some(Due::Hit(tid, _)) => cluster.threads().find(|it| it.id == *tid),
            Some(Due::Time(_)) => self.server(cluster),
        };
        let Some(thread) = thread else {
            self.goal = Goal::Origin { is_overdue: true };
            return;
        };

        self.target.inferior.code = Code::of(thread.id);
        match due {
            Some(Due::Time(time)) if is_overdue || time == 0 => {
                self.abandon(Goal::Start(Start::new(self.target.inferior.code.entry, time)));
            }
            Some(Due::Hit(_, text)) => self.connect(cluster, thread, Some(text)),
            _ => self.connect(cluster, thread, None),
        }
    }

    /// A thread of the inspected node's server, or else of another's.
    fn server<'a>(&self, cluster: Cluster<'a>) -> Option<&'a Thread> {
        let is_starting = cluster.scheduler.now() < self.options.serving_since;
        let hosts = std::iter::once(self.replay.host).chain(0..self.options.nodes.len());
        hosts.filter(|it| self.is_shown(*it)).find_map(|host| {
            let has_ports = self.options.serving_since > 0
                && cluster.processes.on_host(host).any(|it| it.has_listened);
            let main = self.replay.main_processes.get(&host).copied();
            cluster.server_on(host, main, is_starting || has_ports)
        })
    }

    pub(super) fn on_entry(&mut self, cluster: Cluster, thread: &Thread) {
        let Goal::Start(start) = &mut self.goal else { return };
        start.reached.insert(thread.process);
        if cluster.scheduler.now() >= start.time {
            self.connect(cluster, thread, None);
        }
    }

    pub(super) fn find_start(&mut self, cluster: Cluster) {
        let reached = match &self.goal {
            Goal::Start(start) if cluster.scheduler.now() >= start.time => start.reached.clone(),
            _ => return,
        };
        let has_started =
            |it: &&Thread| cluster.lineage(it.process).any(|it| reached.contains(&it));
        if let Some(thread) =
            cluster.threads().filter(has_started).find(|it| self.covers(cluster, it))
        {
            self.connect(cluster, thread, None);
        }
    }

    /// Stops at the beginning of the session, or of the history.
    fn connect(&mut self, cluster: Cluster, thread: &Thread, before: Option<String>) {
        if self.connection.is_none() {
            self.target.inferior.code.learn(thread.id);
            self.replay.listed_by = Some(thread.process);
            self.show(cluster, thread);

            let pid_of = |it: &Thread| cluster.processes[it.process].id.as_raw();
            let on_host = cluster.threads().filter(|it| it.host == thread.host);
            let pids = Vec::from_iter(BTreeSet::from_iter(on_host.map(pid_of)));
            let time = cluster.scheduler.now();
            let origin = Origin { time, host: thread.host, pid: pid_of(thread), pids, before };
            // If the channel is closed, the session has been cancelled.
            let _ = self.options.origin.send(origin);

            let cancelled = Arc::clone(&self.options.cancelled);
            self.connection =
                Connection::accept(&self.options.listener, &mut self.target, cancelled);
        }
        self.stop(cluster, thread, Cause::NoHistory);
    }
}
