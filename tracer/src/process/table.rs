//! The process table.

use std::os::fd::OwnedFd;
use std::sync::Arc;
use std::time::Duration;

use nix::time::ClockId;
use nix::unistd::Pid;
use rustc_hash::{FxHashMap, FxHashSet};
use rustix::process::{PidfdGetfdFlags, pidfd_getfd};

use crate::origin::Runtime;
use crate::process::program::ProcessId;
use crate::time::Nanos;
use crate::tracee::pidfd_of;

pub(crate) type ProcessIndex = usize;

pub(crate) struct Process {
    /// The thread group leader.
    pub(crate) id: Pid,
    /// Its id in each PID namespace, once that was needed.
    ids: Option<Vec<i32>>,
    /// The name of its executable.
    pub(crate) name: String,
    pub(crate) runtime: Runtime,
    pub(crate) host: usize,
    /// The program that the process belongs to. Children inherit it.
    pub(crate) program: ProcessId,
    pub(crate) parent: Option<ProcessIndex>,
    /// A hash of the arguments of its last exec. A fork inherits it.
    pub(crate) command: u64,
    pub(crate) has_listened: bool,
    /// For a child: the end of what it has written to stderr, and the time of the last write.
    pub(crate) stderr: Vec<u8>,
    pub(crate) stderr_at: Nanos,
    /// Whether another process has sent it the signal of a fault, such as SIGABRT.
    pub(crate) was_sent_a_fault: bool,
    /// The number of POSIX timers that the process has created.
    pub(crate) timers_created: i32,
    /// The uid and gid that it gets at its next exec.
    pub(crate) deferred_ids: Option<crate::users::Ids>,
    /// The resource limits that it sees.
    pub(crate) limits: crate::computer::Limits,
    /// Its real CPU time, as last measured.
    cpu_time: Duration,
    pidfd: Option<OwnedFd>,
    /// Cached duplicates of its epoll descriptors.
    epoll_fds: FxHashMap<u64, Arc<OwnedFd>>,
    has_exited: bool,
}

impl Process {
    pub(crate) fn new(
        id: Pid,
        host: usize,
        program: ProcessId,
        parent: Option<ProcessIndex>,
    ) -> Process {
        let pidfd = pidfd_of(id);
        Process {
            id,
            ids: None,
            name: executable_name(id),
            runtime: runtime_of(id),
            command: 0,
            has_listened: false,
            stderr: Vec::new(),
            stderr_at: 0,
            was_sent_a_fault: false,
            timers_created: 0,
            deferred_ids: None,
            limits: Default::default(),
            cpu_time: Duration::ZERO,
            host,
            program,
            parent,
            pidfd,
            epoll_fds: FxHashMap::default(),
            has_exited: false,
        }
    }

    /// Measures the process's CPU time. Call this before the process can exit, because its CPU-time
    /// clock disappears when it is reaped.
    pub(crate) fn measure_cpu_time(&mut self) {
        if let Ok(time) = ClockId::pid_cpu_clock_id(self.id).and_then(ClockId::now) {
            self.cpu_time = time.into();
        }
    }

    /// Duplicates one of its descriptors; `None` if that is not open.
    pub(crate) fn dup_fd(&self, descriptor: u64) -> Option<OwnedFd> {
        // The kernel ignores the upper half of the register.
        let descriptor = (descriptor as i32 >= 0).then_some(descriptor as i32)?;
        pidfd_getfd(self.pidfd.as_ref()?, descriptor, PidfdGetfdFlags::empty()).ok()
    }

    /// Duplicates an epoll descriptor, and caches it until it is closed.
    pub(crate) fn epoll_fd(&mut self, descriptor: u64) -> Option<Arc<OwnedFd>> {
        let number = u64::from(descriptor as u32);
        if let Some(set) = self.epoll_fds.get(&number) {
            return Some(Arc::clone(set));
        }
        let set = Arc::new(self.dup_fd(descriptor)?);
        self.epoll_fds.insert(number, Arc::clone(&set));
        Some(set)
    }

    /// Invalidates one cached descriptor, or all.
    pub(crate) fn forget(&mut self, descriptor: Option<u64>) {
        match descriptor {
            Some(descriptor) => drop(self.epoll_fds.remove(&u64::from(descriptor as u32))),
            None => self.epoll_fds.clear(),
        }
    }
}

pub(crate) fn executable_name(process: Pid) -> String {
    let path = std::fs::read_link(format!("/proc/{process}/exe")).unwrap_or_default();
    path.file_name().unwrap_or_default().to_string_lossy().escape_debug().to_string()
}

pub(crate) fn runtime_of(process: Pid) -> Runtime {
    Runtime::of_file(format!("/proc/{process}/exe").as_ref()).unwrap_or_default()
}

/// All processes that were ever started, by [`ProcessIndex`].
#[derive(Default)]
pub(crate) struct ProcessTable {
    all: Vec<Process>,
    /// The host and the command of each process that has listened on a TCP port.
    servers: FxHashSet<(usize, u64)>,
}

impl ProcessTable {
    pub(crate) fn add(&mut self, process: Process) -> ProcessIndex {
        self.all.push(process);
        self.all.len() - 1
    }

    pub(crate) fn mark_listening(&mut self, process: ProcessIndex) {
        self[process].has_listened = true;
        self.servers.insert((self[process].host, self[process].command));
    }

    /// Whether a process with the same arguments has listened on its host.
    pub(crate) fn has_server_command(&self, process: ProcessIndex) -> bool {
        self.servers.contains(&(self[process].host, self[process].command))
    }

    /// Whether it, or an ancestor with the same executable, is a first process or has listened.
    pub(crate) fn has_server_executable(&self, process: ProcessIndex) -> bool {
        let mut lineage = std::iter::successors(Some(&self[process]), |it| Some(&self[it.parent?]));
        lineage.any(|it| it.name == self[process].name && (it.has_listened || it.parent.is_none()))
    }

    /// The processes of a host, including those that have exited.
    pub(crate) fn on_host(&self, host: usize) -> impl Iterator<Item = &Process> {
        self.all.iter().filter(move |process| process.host == host)
    }

    pub(crate) fn cpu_time(&mut self) -> Duration {
        self.all.iter_mut().filter(|it| !it.has_exited).for_each(Process::measure_cpu_time);
        self.all.iter().map(|process| process.cpu_time).sum()
    }

    pub(crate) fn measure_cpu_time_on(&mut self, host: usize) -> Duration {
        let live = self.all.iter_mut().filter(|it| it.host == host && !it.has_exited);
        live.for_each(Process::measure_cpu_time);
        self.cpu_time_on(host)
    }

    /// The CPU time of a host, as last measured.
    pub(crate) fn cpu_time_on(&self, host: usize) -> Duration {
        self.on_host(host).map(|it| it.cpu_time).sum()
    }

    pub(crate) fn has_exited(&self, process: ProcessIndex) -> bool {
        self[process].has_exited
    }

    /// Whether a process is this one or its descendant, even if it has been reparented.
    pub(crate) fn descends_from(&self, process: ProcessIndex, ancestor: ProcessIndex) -> bool {
        std::iter::successors(Some(process), |it| self[*it].parent).any(|it| it == ancestor)
    }

    /// The live processes of a program that have this id in a PID namespace below the tracer's.
    pub(crate) fn named(&mut self, program: ProcessId, id: i32) -> Vec<ProcessIndex> {
        let mut live = self.live(program);
        live.retain(|at| {
            let Process { id: own, ids, .. } = &mut self[*at];
            let ids = ids.get_or_insert_with(|| crate::tracee::namespace_ids(*own));
            ids.iter().skip(1).any(|it| *it == id)
        });
        live
    }

    pub(crate) fn live(&self, program: ProcessId) -> Vec<ProcessIndex> {
        (0..self.all.len())
            .filter(|at| self[*at].program == program && !self[*at].has_exited)
            .collect()
    }

    /// Returns whether the process was still alive.
    pub(crate) fn mark_exited(&mut self, process: ProcessIndex) -> bool {
        self[process].forget(None);
        self[process].stderr = Vec::new();
        if self[process].pidfd.take().is_some() {
            self[process].measure_cpu_time();
        }
        !std::mem::replace(&mut self[process].has_exited, true)
    }
}

impl std::ops::Index<usize> for ProcessTable {
    type Output = Process;

    fn index(&self, index: usize) -> &Process {
        &self.all[index]
    }
}

impl std::ops::IndexMut<usize> for ProcessTable {
    fn index_mut(&mut self, index: usize) -> &mut Process {
        &mut self.all[index]
    }
}
