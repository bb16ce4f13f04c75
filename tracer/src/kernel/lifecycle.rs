//! Process lifecycle: clone, exec, exit and kill.

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::arch::registers::SyscallAbi as _;
use crate::error::TraceError;
use crate::fs::mappings::Mapping;
use crate::kernel::state::Kernel;
use crate::process::program::{Exit, Output, ProcessId};
use crate::process::table::{Process, ProcessIndex};
use crate::tracee;
use crate::tracee::{CloneKind, Stop, Until};

impl Kernel {
    pub(crate) fn add_thread(&mut self, id: Pid, process: ProcessIndex) -> usize {
        let Process { host, program, .. } = self.processes[process];
        self.digest.name_thread(self.programs[program].name(), &self.hosts[host].name);
        self.scheduler.add(id, process, host)
    }

    /// Registers the child of a clone, fork or vfork.
    pub(crate) fn on_clone(
        &mut self,
        at: usize,
        child: Pid,
        kind: CloneKind,
    ) -> Result<(), TraceError> {
        if self.pending_stops.remove(&child).is_none() {
            while tracee::wait(child)?.is_none() {}
        }
        let parent = self.scheduler[at].process;
        let process = match kind {
            CloneKind::Thread => parent,
            CloneKind::Fork | CloneKind::Vfork => {
                let Process { host, program, .. } = self.processes[parent];
                let process = self.processes.add(Process::new(child, host, program, Some(parent)));
                self.patcher.inherit(parent, process, kind);
                process
            }
        };
        self.add_thread(child, process);
        Ok(())
    }

    /// Removes the nondeterminism in a new image's auxiliary vector: the vDSO and `AT_RANDOM`.
    pub(crate) fn on_exec(&mut self, thread: usize) -> Result<(), TraceError> {
        let process = self.scheduler[thread].id;
        let index = self.scheduler[thread].process;
        self.patcher.reset(index);
        self.processes[index].forget(None);
        let mut cursor = tracee::registers(process)?.sp();
        let word = |cursor: u64| tracee::read_u64(process, cursor).unwrap_or(0);
        // Skip argv and envp.
        cursor += 8 * (word(cursor) + 2);
        while word(cursor) != 0 {
            cursor += 8;
        }
        cursor += 8;
        // Run to the syscall-exit stop of execve.
        tracee::resume(process, Until::SyscallExit, 0)?;
        while tracee::wait(process)?.is_none() {}
        while word(cursor) != 0 {
            match word(cursor) {
                libc::AT_SYSINFO_EHDR
                    if !self.patcher.install(index, process, word(cursor + 8))? =>
                {
                    // Hide the vDSO, so that the program falls back to syscalls.
                    tracee::write(process, cursor, &libc::AT_IGNORE.to_le_bytes());
                }
                libc::AT_RANDOM => {
                    let mut bytes = [0; 16];
                    self.random_of(thread).fill(&mut bytes);
                    tracee::write(process, word(cursor + 8), &bytes);
                }
                _ => {}
            }
            cursor += 16;
        }
        Ok(())
    }

    /// Unblocks the `vfork` parent of this process, if any.
    pub(crate) fn end_vfork(&mut self, process: ProcessIndex) -> Result<(), TraceError> {
        let Some(at) = self.scheduler.in_vfork(self.processes[process].id) else { return Ok(()) };
        match self.wait(at)? {
            Stop::Exited(status) => self.on_thread_exit(at, status),
            _ => {
                self.scheduler[at].set_in_vfork(None);
                Ok(())
            }
        }
    }

    /// The caller must block spawns.
    pub(crate) fn kill_program(&mut self, program: ProcessId) -> Result<(), TraceError> {
        if !self.programs[program].mark_exited() {
            return Ok(());
        }
        // Keeps the mounts attached, so that the paths of lost files still resolve.
        let mut namespaces = Vec::new();
        if let Some(disk) = self.programs[program].disk() {
            for process in self.processes.live(program) {
                let id = self.processes[process].id;
                namespaces.extend(std::fs::File::open(format!("/proc/{id}/ns/mnt")));
                // The last chance to see mappings that became writable.
                disk.resolve(&Mapping::shared_of(id), &(0..u64::MAX));
            }
        }
        self.kill_processes(program);
        let lost = self.programs[program].lose_power();
        lost.map_err(|error| TraceError::own("roll back unsynced writes", &error))
    }

    /// The crash point before a file operation. Returns whether the program was killed.
    pub(crate) fn crash_if_due(&mut self, at: usize) -> Result<bool, TraceError> {
        let program = self.process(at).program;
        let crashes = self.programs[program].reaches_crash_point();
        if crashes {
            self.kill_program(program)?;
            self.outputs.push(Output::Exited(program, Exit::Signal(libc::SIGKILL)));
        }
        Ok(crashes)
    }

    /// Handles a thread's exit, which ends its process unless it called `exit`.
    pub(crate) fn on_thread_exit(&mut self, at: usize, status: i32) -> Result<(), TraceError> {
        let process = self.scheduler[at].process;
        self.scheduler[at].mark_exited();
        if self.scheduler[at].is_exiting && self.scheduler.threads_of(process).next().is_some() {
            self.scheduler.wake_joined(process);
            return Ok(());
        }
        let exit = self.reap_process(process).unwrap_or(Exit::of(status));
        let Process { program, parent, .. } = self.processes[process];
        match parent {
            Some(parent) => {
                self.end_vfork(process)?;
                self.scheduler.wake_parent(parent);
            }
            None if self.programs[program].mark_exited() => {
                self.digest.mix(status as u64);

                self.kill_processes(program);
                self.programs[program].write_back();
                self.outputs.push(Output::Exited(program, exit));
            }
            None => {}
        }
        Ok(())
    }

    fn kill_processes(&mut self, program: ProcessId) {
        let processes = self.processes.live(program);
        for process in &processes {
            // It may have exited already.
            let _ = kill(self.processes[*process].id, Signal::SIGKILL);
        }
        for process in processes {
            self.reap_process(process);
        }
        self.programs[program].kill_init();
    }

    /// Reaps all threads of a dying process, the leader last. `None` if it was already reaped.
    fn reap_process(&mut self, process: ProcessIndex) -> Option<Exit> {
        if !self.processes.mark_exited(process) {
            return None;
        }
        let leader = self.processes[process].id;
        for thread in self.scheduler.threads_of(process) {
            // This also drops the duplicates of the descriptors that it was polling.
            thread.mark_exited();
            self.in_flight.syncs.remove(&thread.number);
            if thread.id != leader {
                tracee::reap(thread.id);
            }
        }
        tracee::reap(leader).map(Exit::of)
    }
}
