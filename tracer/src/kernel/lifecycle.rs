//! Process lifecycle: clone, exec, exit and kill.

use std::fs::File;
use std::ops::Range;

use nix::libc;
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;

use crate::arch::registers::SyscallAbi as _;
use crate::arch::vdso_stubs::{PAGE, code, find_syscall};
use crate::clock::timers::TimerId;
use crate::error::TraceError;
use crate::fs::file::link_of;
use crate::fs::mappings::Mapping;
use crate::kernel::digest::hash;
use crate::kernel::state::Kernel;
use crate::origin;
use crate::patching::go_draws::{self, Loaded};
use crate::patching::rdrand;
use crate::process::program::{Exit, Output, ProcessId};
use crate::process::table::{Process, ProcessIndex, executable_name, runtime_of};
use crate::scheduler::keys::Subject;
use crate::scheduler::thread::Thread;
use crate::symbols::Runtime;
use crate::tracee;
use crate::tracee::{CloneKind, Stop, Until};

/// execve(2) maps 128 KiB of stack below the strings, so this alignment stays within the mapping.
const STACK_ALIGNMENT: u64 = 64 << 10;

/// Moves `argc` and the vectors of a new image, which end at `end`, down to an aligned address. The
/// strings above them stay in place, and their length no longer affects the address of any frame.
fn align_stack(process: Pid, end: u64) -> Result<(), TraceError> {
    let registers = tracee::registers(process)?;
    let mut vectors = vec![0; (end - registers.sp()) as usize];
    let sp = registers.sp() / STACK_ALIGNMENT * STACK_ALIGNMENT;
    if tracee::read_into(process, registers.sp(), &mut vectors)
        && tracee::write(process, sp, &vectors)
    {
        tracee::set_registers(process, registers.with_sp(sp))?;
    }
    Ok(())
}

impl Kernel {
    pub(crate) fn add_thread(&mut self, id: Pid, process: ProcessIndex) -> usize {
        let at = self.scheduler.add(id, process, self.processes[process].host);
        self.name_in_journal(at);
        at
    }

    fn name_in_journal(&mut self, at: usize) {
        let Thread { number, process, host, .. } = self.scheduler[at];
        if let Some(journal) = self.digest.journal() {
            journal.name(number, &self.processes[process].name, (host, &self.hosts[host].name));
        }
    }

    /// Makes the sites and the `rdrand` instructions of a private file mapping trap.
    pub(crate) fn patch_code(&mut self, at: usize, file: &File, bytes: Range<u64>, address: u64) {
        self.gdb(|gdb, _| gdb.lift_breakpoints(self.scheduler[at].process));
        let has_classes =
            self.view.classes.is_some() && self.process(at).runtime == origin::Runtime::Jvm;
        self.breakpoints.on_map(&self.scheduler[at], file, address, has_classes);
        if !rdrand::patch(self.scheduler[at].id, file, bytes, address) {
            let path = link_of(file).unwrap_or_default();
            let what =
                format!("maps {}, whose rdrand instructions cannot be patched", path.display());
            self.caveat(at, what, true);
        }
    }

    /// Patches the main executable, which the kernel maps without an `mmap` syscall.
    fn patch_executable(&mut self, at: usize) {
        let (id, link) = (self.scheduler[at].id, format!("/proc/{}/exe", self.scheduler[at].id));
        let (Ok(file), Ok(path)) = (File::open(&link), std::fs::read_link(&link)) else { return };
        for it in Mapping::all_of(id).iter().filter(|it| it.is_executable && it.path == path) {
            let end = it.offset + it.addresses.end - it.addresses.start;
            self.patch_code(at, &file, it.offset..end, it.addresses.start);
        }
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
                self.processes[process].limits = self.processes[parent].limits;
                self.processes[process].command = self.processes[parent].command;
                self.patcher.inherit(parent, process, kind);
                process
            }
        };
        let child = self.add_thread(child, process);
        self.scheduler[child].has_masked_signal = self.scheduler[at].has_masked_signal;
        Ok(())
    }

    /// Removes the nondeterminism in a new image: the vDSO, `AT_RANDOM` and `rdrand`.
    pub(crate) fn on_exec(&mut self, thread: usize) -> Result<(), TraceError> {
        let process = self.scheduler[thread].id;
        let index = self.scheduler[thread].process;
        self.patcher.reset(index);
        self.breakpoints.forget(index);
        self.processes[index].forget(None);
        self.processes[index].name = executable_name(process);
        self.processes[index].runtime = runtime_of(process);
        self.processes[index].command =
            hash(&std::fs::read(format!("/proc/{process}/cmdline")).unwrap_or_default());
        self.name_in_journal(thread);
        self.timers.retain(|it| !matches!(it.id, TimerId::Posix(of, _) if of == index));
        // The exec has closed the close-on-exec descriptors, which releases their locks.
        self.scheduler.wake_contenders();
        // Injecting syscalls discards the watchdog's signal.
        self.scheduler[thread].has_interrupt = false;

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

        let mut loaded = Loaded::default();
        while word(cursor) != 0 {
            match word(cursor) {
                libc::AT_PHDR => loaded.headers = word(cursor + 8),
                libc::AT_ENTRY => loaded.entry_point = word(cursor + 8),
                libc::AT_SYSINFO_EHDR
                    if !self.patcher.install(index, process, word(cursor + 8))? =>
                {
                    // Hide the vDSO, so that the program falls back to syscalls.
                    tracee::write(process, cursor, &libc::AT_IGNORE.to_le_bytes());
                }
                libc::AT_EXECFN if self.view.computer.is_some() => {
                    let (by, path) =
                        (self.actor(thread), tracee::read_path(process, word(cursor + 8)));
                    path.and_then(|it| {
                        self.view.lookups.add_program((process, by.program, by.host), &it)
                    });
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

        align_stack(process, cursor + 16)?;
        if let Some(ids) = self.processes[index].deferred_ids.take()
            && let Some(call) = find_syscall(code()).filter(|_| self.patcher.has_pages(index))
        {
            crate::users::switch(process, PAGE + call, ids)?;
        }

        if self.scheduler.is_keyed() {
            let is_go = self.key_go_draws(thread, loaded)?;
            self.scheduler.keys.iter_mut().for_each(|keys| keys.exec(index, is_go));
        }
        self.patch_executable(thread);
        self.breakpoints.on_exec(&self.scheduler[thread]);
        Ok(())
    }

    /// Returns whether the new image is a Go program whose draws are keyed now.
    fn key_go_draws(&mut self, at: usize, loaded: Loaded) -> Result<bool, TraceError> {
        let Thread { id, process, host, .. } = self.scheduler[at];
        let is_keyed = match go_draws::runtime_of(id).as_deref() {
            None | Some(Runtime::NotGo) => return Ok(false),
            Some(Runtime::Go(draws)) if self.patcher.has_pages(process) => {
                go_draws::install(id, draws, loaded, self.random_of(at).next())?
            }
            Some(_) => false,
        };
        if !is_keyed {
            self.unkeyed_programs.insert((host, self.processes[process].name.clone()));
        }
        Ok(is_keyed)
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

    /// Kills a program. The caller must block spawns.
    pub(crate) fn kill_program(&mut self, program: ProcessId) -> Result<(), TraceError> {
        if !self.programs[program].mark_exited() {
            return Ok(());
        }
        // Keeps the mounts attached, so that the paths of lost files still resolve.
        let mut namespaces = Vec::new();
        if let Some(disk) = self.programs[program].disk() {
            self.outside.lose_power(program);
            for process in self.processes.live(program) {
                let id = self.processes[process].id;
                namespaces.extend(std::fs::File::open(format!("/proc/{id}/ns/mnt")));
                // This is the last chance to detect mappings that have become writable.
                disk.resolve(&Mapping::shared_of(id), &(0..u64::MAX));
            }
        }
        self.kill_processes(program);
        let keyed = self.scheduler.draw(self.programs[program].host, Subject::PowerLoss);
        let lost = self.programs[program].lose_power(keyed);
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

    /// Handles a thread's exit. The whole process ends, unless the thread called `exit` and other
    /// threads remain.
    pub(crate) fn on_thread_exit(&mut self, at: usize, status: i32) -> Result<(), TraceError> {
        let Thread { process, host, is_signalled, .. } = self.scheduler[at];
        self.scheduler[at].mark_exited();
        if self.scheduler[at].is_exiting && self.scheduler.threads_of(process).next().is_some() {
            self.scheduler.wake_after_exit(process, host);
            // If this thread exited with a signal pending, another thread must take the signal.
            return if is_signalled { self.notice_signals_of(process) } else { Ok(()) };
        }
        let exit = self.reap_process(process).unwrap_or(Exit::of(status));
        let Process { program, parent, .. } = self.processes[process];
        if parent.is_none() {
            self.programs[program].main_exit = Some((status, exit));
        }

        let awaits_others =
            self.programs[program].awaits_all && !self.processes.live(program).is_empty();
        if parent.is_some() || awaits_others {
            self.end_vfork(process)?;
            self.scheduler.wake_after_exit(process, host);
            self.scheduler.wake_parents(host);
            self.notice_signals_around(process)?;
        }

        if !awaits_others
            && let Some((status, exit)) = self.programs[program].main_exit
            && self.programs[program].mark_exited()
        {
            self.digest.mix(status as u64);

            self.kill_processes(program);
            self.programs[program].write_back();
            self.outputs.push(Output::Exited(program, exit));
        }
        Ok(())
    }

    fn kill_processes(&mut self, program: ProcessId) {
        let processes = self.processes.live(program);
        for process in &processes {
            // The process may have exited already.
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
        self.breakpoints.forget(process);
        self.timers.retain(|it| it.process != process || matches!(it.id, TimerId::Descriptor(_)));
        self.scheduler.wake_contenders();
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
