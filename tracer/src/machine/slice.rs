//! Runs one time slice of a thread: dispatches its ptrace stops, steps over breakpoints, and
//! preempts spin loops.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt as _;

use nix::libc;

use super::stacks::sample_send;
use crate::arch::decode::{LENGTH_MAX, memory_operand};
use crate::arch::registers::{INT3, Registers, Snapshot, SyscallAbi as _};
use crate::arch::signatures::name_of;
use crate::arch::{rdrand, trampoline};
use crate::breakpoints::goroutine;
use crate::breakpoints::table::Verdict;
use crate::error::TraceError;
use crate::jvm::carrier;
use crate::kernel::digest::hash;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::scheduler::keys::Role;
use crate::scheduler::spin::{Loop, LoopFinder, control_flow, first_instruction};
use crate::scheduler::thread::{Condition, Thread};
use crate::strace::log::SyscallLog;
use crate::syscalls::dispatch::{handle_syscall, is_preemption_point};
use crate::syscalls::time::emulate_rdtsc;
use crate::syscalls::{idle, role, sync};
use crate::tracee::{self, CloneKind, Stop, Until, Visit};

/// Runs a thread until it blocks, is preempted or exits, or until the caller is out of patience.
pub(crate) fn run_thread(
    kernel: &mut Kernel,
    at: usize,
    is_overdue: &dyn Fn() -> bool,
) -> Result<(), TraceError> {
    if kernel.scheduler[at].at_syscall_entry {
        kernel.log(at, |log, id, _| log.adopt(id));
    }
    if !sync::resume(kernel, at)? {
        return Ok(());
    }
    match (kernel.scheduler[at].result.take(), kernel.scheduler[at].at_syscall_entry) {
        (Some(result), true) => kernel.skip_syscall(at, result)?,
        (Some(result), false) => kernel.override_result(at, result)?,
        // Retry the syscall at which the thread blocked.
        (None, true) => {
            if !handle_syscall(kernel, at)? {
                return Ok(());
            }
        }
        (None, false) if kernel.scheduler[at].signal == 0 => {
            if !leaves_loop(kernel, at)? {
                return Ok(());
            }
        }
        (None, false) => _ = kernel.scheduler[at].spin_state().take_loop(),
    }
    while !kernel.pause() {
        let signal = std::mem::take(&mut kernel.scheduler[at].signal);
        let stop = kernel.run_to_stop(at, signal)?;
        if is_overdue() && abandons(kernel, at, stop)? || !handle_stop(kernel, at, stop)? {
            break;
        }
    }
    Ok(())
}

/// Deschedules a thread for long, so that the caller can end the run. Returns false if that is not
/// safe at this stop.
fn abandons(kernel: &mut Kernel, at: usize, stop: Stop) -> Result<bool, TraceError> {
    let thread = &mut kernel.scheduler[at];
    match stop {
        Stop::Seccomp if !thread.has_interrupt => {
            thread.end_syscall();
            thread.at_syscall_entry = true;
        }
        Stop::Interrupt if !trampoline::contains(thread.registers()?.ip()) => {}
        _ => return Ok(false),
    }

    kernel.caveat(at, "was preempted by real time, because the run was interrupted".into(), true);
    kernel.account_clock_reads(at);
    kernel.scheduler.deschedule(at, limits::ABANDONED_NS);
    Ok(true)
}

/// Handles a ptrace stop. Returns whether the thread keeps running.
fn handle_stop(kernel: &mut Kernel, at: usize, stop: Stop) -> Result<bool, TraceError> {
    if matches!(stop, Stop::Seccomp | Stop::Signal(_)) {
        kernel.gdb(|gdb, _| gdb.tick());
    }

    match stop {
        Stop::Seccomp => {
            // The retry of a blocked syscall bypasses this arm, so this is a new syscall.
            kernel.scheduler[at].end_syscall();
            kernel.scheduler[at].at_syscall_entry = true;
            let r = kernel.scheduler[at].registers()?;
            // A pending watchdog signal would interrupt the syscall, so consume it and re-enter.
            if kernel.scheduler[at].has_interrupt {
                let is_back = kernel.reenter(at, &r)?;
                kernel.scheduler[at].has_interrupt = false;
                if !is_back {
                    return Ok(false);
                }
            }

            let role = kernel.scheduler.is_keyed().then(|| role::role_of(kernel, at, &r));
            kernel.scheduler[at].role = role;
            kernel.log(at, SyscallLog::on_syscall);
            if kernel.pause() {
                return Ok(false);
            }
            sample_send(kernel, at, &r);
            if delays_busy_thread(kernel, at, &r) {
                return Ok(false);
            }
            let is_exempt = (role == Some(Role::Aside) || !is_preemption_point(&r))
                && kernel.scheduler.exempts_call(r.number() == libc::SYS_close);
            Ok((is_exempt || !kernel.scheduler.preempts(at)) && handle_syscall(kernel, at)?)
        }

        Stop::Clone(child, kind) => {
            kernel.on_clone(at, child, kind)?;
            if kind == CloneKind::Vfork {
                kernel.scheduler[at].resume(Until::Seccomp, 0)?;
                kernel.scheduler[at].set_in_vfork(Some(child));
            }
            Ok(kind != CloneKind::Vfork)
        }

        Stop::Exec => {
            kernel.scheduler.keep_exec_thread(at, kernel.process(at).id);
            kernel.on_exec(at)?;
            kernel.end_vfork(kernel.scheduler[at].process)?;
            Ok(true)
        }

        Stop::Interrupt => check_spinning(kernel, at),
        Stop::Breakpoint(visit, original) => match pass_breakpoint(kernel, at, visit, original)? {
            Some(Err(stop)) => handle_stop(kernel, at, stop),
            // The watchdog does not see a spin loop that traps.
            Some(Ok(_)) => Ok(!yields_at_breakpoint(kernel, at)),
            None => Ok(true),
        },
        Stop::Held => Ok(false),

        Stop::Signal(signal) if emulate(kernel, at, signal)? => {
            Ok(!kernel.scheduler.yields_at_trap(at))
        }
        Stop::Signal(signal) => {
            kernel.scheduler[at].signal = signal;
            kernel.note_signal(at, signal);
            Ok(true)
        }
        Stop::SyscallExit | Stop::VforkDone | Stop::Group | Stop::Mapping => Ok(true),
        Stop::Exited(status) => {
            kernel.on_thread_exit(at, status)?;
            Ok(false)
        }
    }
}

/// Deschedules a busy-waiting thread at syscall entry, and returns whether it did. A busy loop of
/// another kind is only reported.
fn delays_busy_thread(kernel: &mut Kernel, at: usize, r: &Registers) -> bool {
    let id = kernel.scheduler[at].id;
    if kernel.scheduler.reveals_busy_loop() {
        let (thread, call) = (tracee::inner_tid(id).unwrap_or(0), name_of(r.number()));
        let what =
            format!("seems to be in a busy loop (thread {thread}, at {call}), which slows the run");
        kernel.caveat(at, what, false);
        kernel.busy_loop = kernel.busy_loop.take().or(kernel.caveats.last().cloned());
    }

    if idle::delays(kernel, at, r) {
        return true;
    }

    let path = |index| {
        // Each call of glibc's localtime(3) checks this file.
        let path =
            tracee::read_path(id, r.arg(index)).filter(|it| it.as_os_str() != "/etc/localtime");
        path.map(|it| hash(it.as_os_str().as_bytes()))
    };
    let call = match r.number() {
        libc::SYS_sched_yield => Some(0),
        libc::SYS_stat | libc::SYS_lstat => path(0),
        // An empty path stands for a descriptor, which may be another file each time.
        libc::SYS_newfstatat | libc::SYS_statx if r.arg(0) as i32 == libc::AT_FDCWD => path(1),
        _ => None,
    };
    let delay = kernel.scheduler[at].waiting.repeat(call);
    let delay = delay.max(role::loop_delay(kernel, at, r)).max(role::lead_delay(kernel, at, r));
    delay.inspect(|it| kernel.scheduler.deschedule(at, *it)).is_some()
}

/// Handles a breakpoint. Returns the result of a single step over it, or `None` if the thread has
/// not moved and can be resumed.
fn pass_breakpoint(
    kernel: &mut Kernel,
    at: usize,
    visit: Visit,
    original: u8,
) -> Result<Option<Result<Snapshot, Stop>>, TraceError> {
    let Thread { id, host, number, .. } = kernel.scheduler[at];
    let r = kernel.scheduler[at].registers()?;
    let r = Registers { rip: r.ip() - 1, ..r };
    kernel.scheduler[at].set_registers(r)?;

    let table = &mut kernel.breakpoints.table;
    let verdict = table.visit(visit, host, number, kernel.scheduler.now());
    let base = r.ip().wrapping_sub(visit.offset);

    // A JVM learns of a stall's start and end. The thread then hits this breakpoint again.
    let is_stalled = verdict == Verdict::Stall;
    if let Some(routine) = table.image(visit.image).carrier_routine
        && table.set_compensated(visit, is_stalled)
        && let Some(r) = carrier::call(id, r, base.wrapping_add(routine), is_stalled)
    {
        return kernel.scheduler[at].set_registers(r).map(|()| None);
    }

    match verdict {
        Verdict::Remove => {
            remove_from_others(kernel, visit, original);
            return tracee::poke(id, r.ip(), original).map(|()| None);
        }

        Verdict::StepOver => {
            tracee::poke(id, r.ip(), original)?;
            let step = match single_step(kernel, at)? {
                // Emulate before the INT3 is restored: emulation decodes the original instruction.
                Err(Stop::Signal(signal)) if emulate(kernel, at, signal)? => {
                    Ok(kernel.scheduler[at].registers()?.snapshot())
                }
                step => step,
            };
            // If a signal intervened or `rep` ran only one iteration, the thread will hit this
            // breakpoint again, as part of the same visit.
            if !matches!(step, Err(Stop::Signal(_))) && !step.is_ok_and(|it| it[0] == r.ip()) {
                kernel.breakpoints.table.leave(visit);
            }
            if !matches!(step, Err(Stop::Exited(_))) {
                tracee::poke(id, r.ip(), INT3)?;
            }
            return Ok(Some(step));
        }

        Verdict::Report => kernel.account_clock_reads(at),
        Verdict::Stall => {
            let table = &kernel.breakpoints.table;
            let go = table.image(visit.image).go;
            let go = go.filter(|_| table.is_preemptible(visit.image, visit.offset));
            if let Some(r) = go.and_then(|go| goroutine::preempt(id, r, go, base)) {
                return kernel.scheduler[at].set_registers(r).map(|()| None);
            }
            kernel.account_clock_reads(at);
            let poll = go.map(|_| kernel.scheduler.now() + kernel.breakpoints.table.poll(visit));
            kernel.scheduler[at].absolute_timeout = None;
            kernel.scheduler.block(at, poll, Condition::Descheduled);
        }
    }
    Ok(Some(Err(Stop::Held)))
}

/// Removes a breakpoint that is no longer needed from the other processes of the same executable.
/// This saves each of them a ptrace stop.
fn remove_from_others(kernel: &mut Kernel, visit: Visit, original: u8) {
    let Kernel { breakpoints, processes, .. } = kernel;
    // A program may have patched its own code.
    let remove = |byte| if byte == INT3 { original } else { byte };
    for (process, address) in breakpoints.copies_of(visit) {
        if !breakpoints.table.is_new_on(visit, processes[process].host) {
            // If the process's main thread is not in a ptrace stop, the breakpoint stays.
            let _ = tracee::change_code(processes[process].id, address, remove);
        }
    }
}

fn yields_at_breakpoint(kernel: &mut Kernel, at: usize) -> bool {
    let yields = kernel.scheduler.yields_at_trap(at);
    if yields {
        kernel.account_clock_reads(at);
    }
    yields
}

/// Emulates the instruction that raised a signal. Returns false if the signal has another cause.
fn emulate(kernel: &mut Kernel, at: usize, signal: i32) -> Result<bool, TraceError> {
    match signal {
        libc::SIGSEGV => emulate_rdtsc(kernel, at),
        libc::SIGILL => emulate_rdrand(kernel, at),
        _ => Ok(false),
    }
}

/// Emulates a patched `rdrand`. Returns false if the SIGILL has another cause.
fn emulate_rdrand(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let r = kernel.scheduler[at].registers()?;
    let Some(code) = tracee::read::<5>(kernel.scheduler[at].id, r.ip()) else { return Ok(false) };
    let emulated = rdrand::emulate(r, &code, || kernel.random_of(at).next());
    emulated.map_or(Ok(false), |r| kernel.scheduler[at].set_registers(r).map(|()| true))
}

/// Handles a watchdog interrupt. Returns whether the thread keeps running.
fn check_spinning(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    // The CPU time of gdb's traps must not cause a preemption. Finding a spin loop sooner is harmless.
    let traps = kernel.gdb(|gdb, _| gdb.take_hidden_stops());
    let is_slowed_by_gdb = traps.is_some_and(|it| it > limits::NEGLIGIBLE_TRAPS);

    let interrupts = kernel.scheduler[at].spin_state().interrupt(is_slowed_by_gdb);
    // Single-stepping is slow, so back off exponentially, and look for short loops first.
    if interrupts.is_power_of_two() {
        let steps = (limits::STEPS_FIRST * interrupts as usize).min(limits::STEPS_MAX);
        match find_loop(kernel, at, steps, |state| state)? {
            StepOutcome::Loop(found) => match makes_progress(kernel, at, &found)? {
                Ok(true) => {}
                Ok(false) => {
                    deschedule_spinner(kernel, at, found);
                    return Ok(false);
                }
                Err(stop) => return handle_stop(kernel, at, stop),
            },
            StepOutcome::Stopped(stop) => return handle_stop(kernel, at, stop),
            StepOutcome::Work => {}
        }
    }

    let interrupts = kernel.scheduler[at].spin_state().charged_interrupts();
    if is_slowed_by_gdb || !interrupts.is_multiple_of(limits::WORK_INTERRUPTS_MAX) {
        return Ok(true);
    }
    if interrupts < limits::COMPUTATION_INTERRUPTS_MAX
        && !kernel.scheduler[at].spin_state().was_preempted()
    {
        let mut instructions = BTreeSet::new();
        for _ in 0..limits::STEPS_MAX {
            match single_step(kernel, at)? {
                Ok(state) => instructions.insert(state[0]),
                Err(stop) => return handle_stop(kernel, at, stop),
            };
            if instructions.len() > limits::TIGHT_LOOP_MAX {
                return Ok(true);
            }
        }
    }
    kernel.scheduler[at].spin_state().preempt();

    // A spin loop with a counter never repeats its registers, so look for a cycle of instruction
    // addresses. If the thread is preempted at the head of that loop, only the counter differs
    // between runs, which is often harmless.
    match find_loop(kernel, at, limits::STEPS_MAX, control_flow)? {
        StepOutcome::Loop(found) => kernel.scheduler[at].starvation.park(found.first),
        StepOutcome::Stopped(stop) => return handle_stop(kernel, at, stop),
        StepOutcome::Work => {}
    }

    if kernel.scheduler[at].spin_state().is_endless() {
        return Err(kernel.stuck(at, "computing".to_owned()));
    }

    // Leave the trampoline first: it is not reentrant for signal handlers.
    while trampoline::contains(kernel.scheduler[at].registers()?.ip()) {
        if let Err(stop) = single_step(kernel, at)? {
            return handle_stop(kernel, at, stop);
        }
    }

    let seconds = (limits::SPIN_TIME * interrupts).as_secs();
    let what =
        format!("was preempted by real time, after {seconds} s of CPU time without a syscall");
    kernel.caveat(at, what, true);
    kernel.account_clock_reads(at);
    kernel.scheduler.deschedule(at, limits::SPIN_NS_MAX);
    Ok(false)
}

/// Whether a loop whose general registers repeat still computes, with a counter in memory or in a
/// floating-point register. Steps through two iterations, from the head.
fn makes_progress(
    kernel: &mut Kernel,
    at: usize,
    found: &Loop,
) -> Result<Result<bool, Stop>, TraceError> {
    let id = kernel.scheduler[at].id;
    let (mut operands, mut at_head) = (BTreeSet::new(), Vec::new());
    for _ in 0..2 {
        for _ in 0..found.instructions {
            let r = kernel.scheduler[at].registers()?;
            let code = tracee::read::<LENGTH_MAX>(id, r.ip());
            operands.extend(code.and_then(|code| memory_operand(&code, &r)));
            if let Err(stop) = single_step(kernel, at)? {
                return Ok(Err(stop));
            }
        }
        let memory = Vec::from_iter(operands.iter().map(|it| tracee::read_u64(id, *it)));
        at_head.push((kernel.scheduler[at].registers()?.snapshot(), tracee::floats(id)?, memory));
    }
    Ok(Ok(at_head[0] != at_head[1] || at_head[1].0 != found.first))
}

fn deschedule_spinner(kernel: &mut Kernel, at: usize, found: Loop) {
    kernel.scheduler[at].starvation.park(found.first);
    let delay = kernel.scheduler[at].spin_state().back_off(found);
    kernel.account_clock_reads(at);
    kernel.scheduler.deschedule(at, delay);
}

/// Single-steps a parked spinner through one iteration, which is much cheaper than another watchdog
/// interrupt. Returns whether it keeps running.
fn leaves_loop(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let Some(found) = kernel.scheduler[at].spin_state().take_loop() else { return Ok(true) };
    kernel.prepare_resume(at);
    for _ in 0..found.instructions {
        match single_step(kernel, at)? {
            Ok(state) if state == found.first => {
                deschedule_spinner(kernel, at, found);
                return Ok(false);
            }
            Ok(_) => {}
            Err(stop) => return handle_stop(kernel, at, stop),
        }
    }
    kernel.scheduler[at].spin_state().reset_backoff();
    Ok(true)
}

/// Single-steps until the registers, as projected by `view`, repeat, and then on to the loop's
/// head.
fn find_loop(
    kernel: &mut Kernel,
    at: usize,
    steps: usize,
    view: fn(Snapshot) -> Snapshot,
) -> Result<StepOutcome, TraceError> {
    let mut finder = LoopFinder::default();
    for _ in 0..steps {
        let state = match single_step(kernel, at)? {
            Ok(state) => view(state),
            Err(stop) => return Ok(StepOutcome::Stopped(stop)),
        };
        let Some(iteration) = finder.add(state) else { continue };
        let Some(first) = first_instruction(iteration).copied() else { break };
        let instructions = iteration.len();
        for _ in 0..instructions {
            match single_step(kernel, at)? {
                Ok(state) if view(state) == first => {
                    return Ok(StepOutcome::Loop(Loop { first, instructions }));
                }
                Ok(_) => {}
                Err(stop) => return Ok(StepOutcome::Stopped(stop)),
            }
        }
        break;
    }
    Ok(StepOutcome::Work)
}

/// Executes one instruction. Returns the registers, or the stop that intervened.
fn single_step(kernel: &mut Kernel, at: usize) -> Result<Result<Snapshot, Stop>, TraceError> {
    loop {
        kernel.resume(at, Until::Step, 0)?;
        return match kernel.wait(at)? {
            Stop::Signal(libc::SIGTRAP) => Ok(Ok(kernel.scheduler[at].registers()?.snapshot())),
            Stop::Interrupt | Stop::Mapping => continue,
            Stop::Breakpoint(visit, original) => {
                match pass_breakpoint(kernel, at, visit, original)? {
                    Some(step) => Ok(step),
                    None => continue,
                }
            }
            stop => Ok(Err(stop)),
        };
    }
}

enum StepOutcome {
    /// The thread is at the head of this spin loop.
    Loop(Loop),
    /// The thread is making progress.
    Work,
    /// The thread made a syscall, received a signal or exited.
    Stopped(Stop),
}
