//! Finds the threads and goroutines that spin, wait for a lock or send, and reads their stacks.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::path::Path;

use nix::libc;
use nix::unistd::Pid;
use rustix::net::sockopt::socket_type;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::trampoline;
use crate::hang::{self, Obstacle, Task};
use crate::kernel::state::Kernel;
use crate::kernel::unwinder::Unwinder;
use crate::process::program::ProcessId;
use crate::scheduler::thread::Thread;
use crate::symbols::frames::{self, Frame};
use crate::symbols::{Call, GoStacks, go_stacks};
use crate::tracee;

/// A thread that spins, or waits for a futex. Only its stack tells a lock from a condition variable.
struct Candidate {
    id: Pid,
    obstacle: Obstacle,
    futex: Option<u64>,
    registers: Registers,
}

pub(super) fn blocked_tasks(kernel: &mut Kernel, program: ProcessId) -> Vec<Task> {
    let mut all = Vec::new();
    for process in kernel.processes.live(program) {
        let mut threads = Vec::from_iter(kernel.scheduler.threads_of(process));
        threads.sort_by_key(|it| it.wait_number());
        let Some(any) = threads.first().map(|it| it.id) else { continue };
        let candidates = Vec::from_iter(threads.into_iter().filter_map(|it| {
            Some(Candidate {
                id: it.id,
                obstacle: it.obstacle()?,
                futex: it.futex(),
                registers: it.registers().ok()?,
            })
        }));

        if kernel.processes[process].runtime.is_interpreter() {
            all.extend(candidates.iter().filter_map(|it| it.task(&[])));
        } else {
            all.extend(of_go(any, &candidates).unwrap_or_else(|| of_native(any, &candidates)));
        }
    }

    all.sort_by_key(|it| it.obstacle);
    all
}

/// Samples the stack of a thread at the entry of a syscall, if that sends a message.
pub(super) fn sample_send(kernel: &mut Kernel, at: usize, r: &Registers) {
    let sends = [
        libc::SYS_write,
        libc::SYS_writev,
        libc::SYS_sendto,
        libc::SYS_sendmsg,
        libc::SYS_sendmmsg,
    ];
    let Thread { id, host, .. } = kernel.scheduler[at];
    if !kernel.send_samples.watches(host) || !sends.contains(&r.number()) {
        return;
    }

    let is_stdout = kernel.send_samples.includes_stdout && r.arg(0) == 1;
    let is_socket = kernel.process(at).dup_fd(r.arg(0)).is_some_and(|it| socket_type(&it).is_ok());
    if !is_stdout && !is_socket {
        return;
    }

    let is_interpreter = kernel.process(at).runtime.is_interpreter();
    kernel.send_samples.add(host, (r.rip, r.rsp), || {
        if is_interpreter {
            return Vec::new();
        }
        let rip = trampoline::return_address(r.rip, |at| tracee::read(id, at)).unwrap_or(r.rip);
        let registers = Registers { rip, ..*r };
        let sender = [Candidate { id, obstacle: Obstacle::Spin, futex: None, registers }];
        let tasks = of_go(id, &sender).unwrap_or_else(|| of_native(id, &sender));
        tasks.into_iter().next().map_or_default(|it| it.frames)
    });
}

impl Candidate {
    fn task(&self, calls: &[Call]) -> Option<Task> {
        task(self.id.as_raw().unsigned_abs().into(), self.obstacle, self.futex, calls)
    }
}

/// `None` for a wait that is not for a lock.
fn task(id: u64, obstacle: Obstacle, lock: Option<u64>, calls: &[Call]) -> Option<Task> {
    let callers = match obstacle {
        Obstacle::Lock => &calls[calls.iter().rposition(|it| it.takes_lock)? + 1..],
        _ => calls,
    };
    let own = callers.iter().filter(|it| it.is_own).cloned();
    let frames = own.map(|Call { function, file, line, .. }| hang::Frame { function, file, line });
    Some(Task { id, is_goroutine: false, obstacle, lock, holder: None, frames: frames.collect() })
}

fn of_native(thread: Pid, candidates: &[Candidate]) -> Vec<Task> {
    let mut unwinder = Unwinder::new(thread);
    let stacks = Vec::from_iter(candidates.iter().map(|it| unwinder.frames(&it.registers)));

    // The symbols of each file are read once.
    let mut offsets: BTreeMap<&Path, BTreeSet<u64>> = BTreeMap::new();
    for (path, offset) in stacks.iter().flatten().filter_map(|it| unwinder.code_of(*it)) {
        offsets.entry(path).or_default().insert(offset);
    }
    let mut calls = BTreeMap::new();
    for (path, offsets) in offsets {
        let offsets = Vec::from_iter(offsets);
        let found = unwinder.open(path).and_then(|file| frames::calls(&file, path, &offsets));
        calls.extend(offsets.into_iter().map(|it| (path, it)).zip(found.unwrap_or_default()));
    }

    let named = stacks.iter().map(|stack| {
        let found = stack.iter().filter_map(|it| calls.get(&unwinder.code_of(*it)?));
        Vec::from_iter(found.flatten().cloned())
    });
    candidates.iter().zip(named).filter_map(|(it, calls)| it.task(&calls)).collect()
}

/// `None` unless the process runs a Go program.
fn of_go(thread: Pid, candidates: &[Candidate]) -> Option<Vec<Task>> {
    let executable = File::open(format!("/proc/{thread}/exe")).ok()?;
    let frame = |r: Registers| Frame { ip: r.rip, sp: r.rsp, bp: r.rbp, is_interrupted: true };
    let innermost = Vec::from_iter(candidates.iter().map(|it| frame(it.registers)));
    let read = |address| tracee::read_u64(thread, address);
    let GoStacks { threads, mut goroutines } =
        go_stacks(&executable, entry_point(thread)?, &innermost, &read)?;

    // The runtime records no age. Of the first waiters of several locks, one that holds another lock
    // tends to be deeper in the product.
    goroutines.sort_by_cached_key(|it| {
        let own = it.calls.iter().filter(|call| call.is_own);
        (it.is_behind, Reverse(own.clone().count()), Vec::from_iter(own.map(|call| call.line)))
    });

    let running = candidates.iter().zip(&threads).filter_map(|(it, calls)| it.task(calls));
    // A goroutine moves between threads, so theirs are no ids.
    let running = running.map(|it| Task { id: 0, ..it });
    let waiting = goroutines.iter().filter_map(|it| {
        let obstacle = if it.is_sending { Obstacle::Send } else { Obstacle::Lock };
        task(it.address, obstacle, it.lock, &it.calls)
    });
    Some(running.chain(waiting).map(|it| Task { is_goroutine: true, ..it }).collect())
}

fn entry_point(thread: Pid) -> Option<u64> {
    let auxv = std::fs::read(format!("/proc/{thread}/auxv")).ok()?;
    let words = Vec::from_iter(auxv.as_chunks().0.iter().map(|it| u64::from_le_bytes(*it)));
    words.as_chunks().0.iter().find_map(|[key, value]| (*key == libc::AT_ENTRY).then_some(*value))
}
