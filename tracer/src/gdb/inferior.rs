//! The threads and the memory that gdb sees at a stop.

use gdbstub::common::Tid;
use nix::libc::user_fpregs_struct;
use nix::sys::ptrace::{self, regset::NT_PRFPREG};
use nix::unistd::Pid;
use rustc_hash::FxHashMap;

use super::code::Code;
use super::goroutines::{Goroutine, Stacks};
use super::registers::RegisterFile;
use super::watchpoints::{Access, Watch};
use crate::arch::decode::{decode, memory_operand};
use crate::arch::registers::Registers;
use crate::inspect::stub::THREAD_IDS_PER_NODE;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::strace::release::outside_vdso;
use crate::time::Nanos;
use crate::tracee;

/// Decoding from an arbitrary byte finds the instruction boundaries within a few instructions.
const SWEEP_BYTES: usize = 128;
/// The size of the largest memory operand, of AVX-512.
const OPERAND_BYTES_MAX: u64 = 64;

/// What gdb takes for a thread.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Identity {
    Thread(u32),
    /// The process, and the address of the `runtime.g`.
    Goroutine(ProcessIndex, u64),
}

impl Identity {
    fn of(thread: &Thread) -> Identity {
        let goroutine =
            tracee::registers(thread.id).ok().and_then(|it| Goroutine::of(thread.id, &it));
        goroutine
            .map_or(Identity::Thread(thread.number), |it| Identity::Goroutine(thread.process, it.g))
    }
}

#[derive(Clone, Copy)]
pub(super) struct Task {
    pub(super) id: Tid,
    pub(super) tid: Pid,
    pub(super) number: u32,
    pub(super) process: ProcessIndex,
    pub(super) host: usize,
}

/// A task as it was when it last stopped.
struct Remembered {
    task: Task,
    registers: RegisterFile,
}

/// What an instruction may change, as it was just before that instruction.
pub(super) struct Snapshot {
    registers: Registers,
    floats: user_fpregs_struct,
    memory: Vec<Bytes>,
}

struct Bytes {
    start: u64,
    content: Vec<u8>,
}

impl Snapshot {
    /// Saves the blocks around each watch, because one store may also change its neighbours.
    pub(super) fn take(thread: Pid, watches: &[Watch]) -> Option<Snapshot> {
        let blocks = watches
            .iter()
            .map(|it| it.address / OPERAND_BYTES_MAX)
            .flat_map(|it| it.saturating_sub(1)..=it + 1);
        let read = |block| {
            let (start, mut content) =
                (block * OPERAND_BYTES_MAX, vec![0; OPERAND_BYTES_MAX as usize]);
            tracee::read_into(thread, start, &mut content).then_some(Bytes { start, content })
        };
        let (registers, floats) =
            (tracee::registers(thread).ok()?, ptrace::getregset::<NT_PRFPREG>(thread).ok()?);
        Some(Snapshot { registers, floats, memory: blocks.filter_map(read).collect() })
    }

    pub(super) fn ip(&self) -> u64 {
        self.registers.rip
    }
}

#[derive(Default)]
pub(super) struct Inferior {
    pub(super) code: Code,
    pub(super) stacks: Stacks,
    /// The thread that stopped comes first.
    pub(super) tasks: Vec<Task>,
    /// gdb asks for the thread that it is stepping, even if that is a parked goroutine by now.
    remembered: FxHashMap<Tid, Remembered>,
    ids: FxHashMap<Identity, Tid>,
    now: Nanos,
    /// Is shown in place of the state after the latest instruction.
    before: Option<Snapshot>,
    /// The old values of watched memory, until gdb has announced the stop.
    old_values: Vec<Bytes>,
    /// The replay has ended, so there is no process.
    has_ended: bool,
    /// Replaces the instruction pointer of the thread that stopped.
    shown_ip: Option<u64>,
    is_stepping: bool,
}

impl Inferior {
    /// Takes the threads of a new stop. `stepped` is the id under which gdb stepped the first.
    pub(super) fn stop(&mut self, threads: &[&Thread], stepped: Option<Tid>, now: Nanos) {
        self.tasks.clear();
        for (at, &thread) in threads.iter().enumerate() {
            let Thread { id: tid, number, process, host, .. } = *thread;
            let id = stepped
                .filter(|_| at == 0)
                .unwrap_or_else(|| self.id_of(Identity::of(thread), host));
            self.tasks.push(Task { id, tid, number, process, host });
        }
        (self.now, self.is_stepping) = (now, stepped.is_some());
        self.has_ended = false;
        self.undo(&[], None);
    }

    fn id_of(&mut self, identity: Identity, host: usize) -> Tid {
        let serial = self.ids.len() % (THREAD_IDS_PER_NODE - 1);
        let new = Tid::MIN.saturating_add((host + 1) * THREAD_IDS_PER_NODE + serial);
        *self.ids.entry(identity).or_insert(new)
    }

    pub(super) fn forget_machine(&mut self) {
        self.remembered.clear();
    }

    /// Shows one thread without registers or memory.
    pub(super) fn end(&mut self, now: Nanos) {
        self.tasks.truncate(1);
        (self.now, self.has_ended) = (now, true);
    }

    /// Shows the state before the latest instruction, which made these accesses. Going backwards,
    /// gdb ignores a watchpoint whose value is still the same. So without a snapshot, it still gets
    /// the old values, but the user does not.
    pub(super) fn undo(&mut self, accesses: &[Access], before: Option<Snapshot>) {
        let old = |it: &Access| Bytes {
            start: it.watch.address,
            content: it.old_value[..it.watch.bytes as usize].to_vec(),
        };
        self.old_values = accesses.iter().map(old).collect();
        (self.before, self.shown_ip) = (before, None);
    }

    /// gdb has evaluated its watchpoints, and now shows the stop to the user.
    pub(super) fn announce(&mut self) {
        self.old_values.clear();
    }

    /// The address of a thread's latest instruction, if it has the watched memory as its operand.
    pub(super) fn instruction_of(&self, thread: Pid, access: &Access) -> Option<u64> {
        let after = tracee::registers(thread).ok().filter(|_| !access.is_by_syscall)?;
        let (start, mut code) = (after.rip.checked_sub(SWEEP_BYTES as u64)?, [0; SWEEP_BYTES]);
        tracee::read_into(thread, start, &mut code).then_some(())?;
        self.code.hide_breakpoints(start, &mut code);

        let last = (0..SWEEP_BYTES).find_map(|start| last_instruction(&code[start..]))?;
        let rip = after.rip - last.len() as u64;
        let operand = memory_operand(last, &Registers { rip, ..after })?;
        (operand.abs_diff(access.watch.address) < OPERAND_BYTES_MAX).then_some(rip)
    }

    pub(super) fn show_ip(&mut self, ip: u64) {
        self.shown_ip = Some(ip);
    }

    pub(super) fn task(&self, id: Tid) -> Option<Task> {
        let listed = self.tasks.iter().find(|it| it.id == id);
        listed.or_else(|| self.remembered.get(&id).map(|it| &it.task)).copied()
    }

    pub(super) fn is_alive(&self, id: Tid) -> bool {
        // A thread in `vfork` is not listed.
        self.task(id).is_some_and(|task| self.has_ended || tracee::inner_tid(task.tid).is_some())
    }

    pub(super) fn registers(&mut self, id: Tid) -> Option<RegisterFile> {
        let task = self.task(id)?;
        if self.has_ended {
            return Some(RegisterFile::blank(self.now));
        }

        if let Some(registers) = self.live_registers(id) {
            self.remembered.insert(id, Remembered { task, registers });
        }
        Some(self.remembered.get(&id)?.registers.clone())
    }

    fn live_registers(&mut self, id: Tid) -> Option<RegisterFile> {
        let at = self.tasks.iter().position(|it| it.id == id)?;
        let Task { tid, host, .. } = self.tasks[at];
        let (mut general, floats) = match self.before.as_ref().filter(|_| at == 0) {
            Some(before) => (before.registers, before.floats),
            None => (tracee::registers(tid).ok()?, ptrace::getregset::<NT_PRFPREG>(tid).ok()?),
        };
        general.rip = self.shown_ip.filter(|_| at == 0).unwrap_or(general.rip);
        if at != 0 || !self.is_stepping {
            general = outside_vdso(tid, general);
        }

        general.rsp = Goroutine::of(tid, &general).map_or(general.rsp, |it| self.stacks.alias(it));

        Some(RegisterFile::new(&general, &floats, host as u32 + 1, self.now))
    }

    pub(super) fn read(&self, task: Task, start: u64, bytes: &mut [u8]) -> Option<()> {
        let start = self.stacks.resolve(task.tid, start);
        (!self.has_ended && tracee::read_into(task.tid, start, bytes)).then_some(())?;
        self.code.hide_breakpoints(start, bytes);

        let earlier = self.before.as_ref().map_or(&self.old_values, |it| &it.memory);
        for block in earlier.iter().filter(|_| task.process == self.tasks[0].process) {
            for (address, old) in (block.start..).zip(&block.content) {
                if let Some(byte) = bytes.get_mut(address.wrapping_sub(start) as usize) {
                    *byte = *old;
                }
            }
        }
        Some(())
    }
}

/// The last instruction of `code`, if that consists of whole instructions.
fn last_instruction(mut code: &[u8]) -> Option<&[u8]> {
    loop {
        let (_, length) = decode(code)?;
        if length == code.len() {
            return Some(code);
        }
        code = code.get(length..)?;
    }
}
