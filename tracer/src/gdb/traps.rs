//! Arms the stub's traps before a thread resumes, and tells their stops from those of the tracer.
//!
//! If a trap occurs while SIGTRAP is blocked, the kernel unblocks that signal and resets its
//! handler. A program that uses SIGTRAP itself may then diverge.

use std::collections::BTreeSet;

use nix::libc;
use nix::sys::ptrace;
use rustc_hash::FxHashMap;

use super::cluster::Cluster;
use super::code::{Code, Executable, Planted};
use super::history::{Event, Trap};
use super::watchpoints::{Watch, Watchpoints};
use crate::arch::registers::Registers;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::tracee::{self, CloneKind, Stop};

/// The traps to arm.
pub(super) struct Wanted<'a> {
    pub(super) code: &'a Code,
    pub(super) breakpoints: &'a BTreeSet<u64>,
    pub(super) watches: &'a [Watch],
    pub(super) extra: Option<Trap>,
    /// The thread may be about to return from a syscall that has written watched memory.
    pub(super) begins_tick: bool,
}

/// The reason for a single step.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Step {
    Requested,
    OverBreakpoint,
}

/// What a ptrace stop means to the stub.
#[derive(Default)]
pub(super) struct Caught {
    pub(super) event: Option<Event>,
    /// The stop would not have occurred without the stub.
    pub(super) is_hidden: bool,
}

/// The traps in one machine.
#[derive(Default)]
pub(super) struct Traps {
    /// `None` for a process of another executable.
    spaces: FxHashMap<ProcessIndex, Option<Planted>>,
    watchpoints: Watchpoints,
    /// By thread number: the instruction of its latest event, until it has executed that.
    reported: FxHashMap<u32, u64>,
    /// Set while the running thread is single-stepped for the stub.
    step: Option<Step>,
    /// A trap that could not be armed.
    pub(super) problem: Option<String>,
}

impl Traps {
    /// Whether a thread runs the inferior's executable.
    pub(super) fn covers(&mut self, cluster: Cluster, thread: &Thread, code: &Code) -> bool {
        let space = cluster.address_space(thread);
        if !self.spaces.contains_key(&space) {
            let live = BTreeSet::from_iter(cluster.scheduler.live_threads().map(|it| it.process));
            self.spaces.retain(|process, _| live.contains(process));
            let is_inferior = Executable::of(thread.id) == code.executable;
            self.spaces.insert(space, is_inferior.then(|| Planted::new(thread.id)).flatten());
        }
        self.spaces[&space].is_some()
    }

    /// Removes the breakpoints from a process until it resumes, and then reads its mappings again.
    pub(super) fn lift_all(&mut self, process: ProcessIndex) {
        self.spaces.remove(&process);
    }

    /// Prepares a covered thread to resume. Returns whether it must be single-stepped.
    pub(super) fn arm(&mut self, cluster: Cluster, thread: &Thread, wanted: &Wanted) -> bool {
        let (mut watches, mut extra) = (wanted.watches.to_vec(), BTreeSet::new());
        match wanted.extra {
            Some(Trap::Breakpoint(address)) => _ = extra.insert(address),
            Some(Trap::Watch(watch)) if !watches.contains(&watch) => watches.push(watch),
            _ => {}
        }
        let is_watched = self.watchpoints.arm(cluster, thread, &watches).unwrap_or_else(|errno| {
            self.problem =
                Some(format!("the kernel refuses a watchpoint, which is ignored: {errno}"));
            false
        });

        let reported = self.reported.remove(&thread.number);
        let passed = reported
            .filter(|ip| wanted.breakpoints.contains(ip) || extra.contains(ip))
            .filter(|ip| tracee::registers(thread.id).is_ok_and(|it| it.rip == *ip));
        self.reported.extend(passed.map(|ip| (thread.number, ip)));

        let addresses = wanted.breakpoints.union(&extra).copied().filter(|it| Some(*it) != passed);
        if let Some(Some(space)) = self.spaces.get_mut(&cluster.address_space(thread))
            && let Some(library) = space.update(addresses, wanted.code)
        {
            self.problem = Some(format!(
                "breakpoints miss a process that maps {library:?} at another address"
            ));
        }

        let is_requested =
            wanted.extra == Some(Trap::Step(thread.number)) || is_watched && wanted.begins_tick;
        self.step =
            is_requested.then_some(Step::Requested).or(passed.map(|_| Step::OverBreakpoint));
        self.step.is_some()
    }

    /// Examines a stop of any thread, before the tracer does.
    pub(super) fn catch(&mut self, cluster: Cluster, thread: &Thread, stop: Stop) -> Caught {
        let step = self.step.take();
        match stop {
            Stop::Signal(signal) => {
                return self.catch_signal(cluster, thread, signal, step).unwrap_or_default();
            }
            Stop::Exec => {
                self.lift_all(thread.process);
                self.watchpoints.on_exec(thread);
            }
            Stop::Clone(child, CloneKind::Fork) => {
                if let Some(Some(space)) = self.spaces.get(&cluster.address_space(thread)) {
                    space.lift_from(child);
                }
            }
            _ => {}
        }

        // gdb steps over a breakpoint without it, so the step must end before another thread runs.
        let ends_step =
            step == Some(Step::Requested) && matches!(stop, Stop::Seccomp | Stop::Clone(..));
        let event = ends_step.then(|| Event { stepped: Some(thread.number), ..Event::default() });
        Caught { event, is_hidden: false }
    }

    fn catch_signal(
        &mut self,
        cluster: Cluster,
        thread: &Thread,
        signal: i32,
        step: Option<Step>,
    ) -> Option<Caught> {
        let registers = tracee::registers(thread.id).ok()?;
        let code = ptrace::getsiginfo(thread.id).ok()?.si_code;
        let space = self.spaces.get_mut(&cluster.address_space(thread)).and_then(Option::as_mut);

        if signal == libc::SIGTRAP && code == libc::SI_KERNEL {
            let rip = registers.rip - 1;
            if !space.is_some_and(|it| it.owns(rip)) {
                // The tracer may now change this byte in all processes.
                self.spaces.values_mut().flatten().for_each(|it| it.lift(rip));
                return None;
            }
            tracee::set_registers(thread.id, Registers { rip, ..registers }).ok()?;
            self.reported.insert(thread.number, rip);
            let stepped = (step == Some(Step::Requested)).then_some(thread.number);
            let event = Event { ip: Some(rip), stepped, accesses: Vec::new() };
            return Some(Caught { event: Some(event), is_hidden: true });
        }

        // The tracer may decode the next instruction.
        space?.lift(registers.rip);
        let is_debug_exception = signal == libc::SIGTRAP && code > 0;
        if !is_debug_exception || step.is_none() && !self.watchpoints.is_armed(thread) {
            return None;
        }

        self.reported.remove(&thread.number);
        let stepped = (step == Some(Step::Requested)).then_some(thread.number);
        let accesses = self.watchpoints.take_accesses(thread);
        let is_event = stepped.is_some() || accesses.iter().any(|it| !it.is_by_syscall);
        self.reported.extend(is_event.then_some((thread.number, registers.rip)));
        let event = is_event.then_some(Event { ip: Some(registers.rip), stepped, accesses });
        Some(Caught { event, is_hidden: !thread.is_stepping })
    }
}
