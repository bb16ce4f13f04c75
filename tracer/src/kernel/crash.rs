//! Finds the signal that led to the end of a process, and where it occurred.
//!
//! Runtimes survive many faults, and crash handlers end in `abort` or `_exit`. A fault is the cause
//! only if its signal frame is still on the stack of the thread that ends the process.
//!
//! A panic ends in a plain exit. Only the stderr of the process shows it, and the caller reads that.

use std::fs::File;

use nix::libc;
use nix::unistd::Pid;

use crate::fs::mappings::Mapping;
use crate::kernel::state::Kernel;
use crate::origin::{is_interpreter, is_of_system};
use crate::process::program::{ChildCrash, Crash, Exit};
use crate::process::signals::{Signals, bit};
use crate::symbols::frames::{self, Frame};
use crate::tracee;

const FAULTS: [i32; 6] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGTRAP, libc::SIGABRT];
/// The handled faults that are remembered for each thread.
const HANDLED_MAX: usize = 8;
/// The crashes of children that a program keeps until they are taken.
const CHILD_CRASHES_MAX: usize = 64;
/// The end of a child's stderr that is kept. Go follows a fatal error with the stack of every goroutine.
pub(crate) const STDERR_BYTES: usize = 2 << 20;
const FRAMES_MAX: usize = 64;
/// The words of the stack that are searched for the return address of code without unwind tables.
const SCANNED_WORDS: u64 = 512;
/// `mov $SYS_rt_sigreturn, %rax; syscall`, to which every handler returns.
const SIGRETURN: [u8; 9] = [0x48, 0xc7, 0xc0, 0x0f, 0, 0, 0, 0x0f, 0x05];

impl Kernel {
    /// Called before a signal is delivered.
    pub(super) fn examine_signal(&mut self, at: usize, signal: i32) {
        let thread = &mut self.scheduler[at];
        let Some(signals) = FAULTS.contains(&signal).then(|| Signals::of(thread.id)) else {
            return;
        };
        self.processes[thread.process].was_sent_a_fault |=
            tracee::is_from_another_process(thread.id);

        if signals.caught & bit(signal) != 0 {
            let ip = thread.registers().map_or(0, |it| it.rip);
            thread.handled_faults.insert(0, (signal, ip));
            thread.handled_faults.truncate(HANDLED_MAX);
        } else if signals.has_effect(signal) {
            self.examine_end(at, Exit::Signal(signal));
        }
    }

    /// Called before a child process writes to stderr.
    pub(crate) fn keep_stderr(&mut self, at: usize, bytes: &[u8]) {
        let process = &mut self.processes[self.scheduler[at].process];
        if process.stderr.len() > 2 * STDERR_BYTES {
            process.stderr.drain(..process.stderr.len() - STDERR_BYTES);
        }
        process.stderr.extend_from_slice(bytes);
        process.stderr_at = self.scheduler.now();
    }

    /// Called before a thread ends its process.
    pub(crate) fn examine_end(&mut self, at: usize, exit: Exit) {
        let (index, time) = (self.scheduler[at].process, self.scheduler.now());
        let by_signal = self.crash_of(at, exit);
        let process = &self.processes[index];

        // A server shares its shell or its interpreter with unrelated tools.
        let has_own_code = by_signal.as_ref().is_some_and(|it| !it.place.is_empty())
            || !(is_interpreter(&process.name) || is_of_system(&process.name));
        let is_of_server = self.processes.has_server_command(index)
            || has_own_code && self.processes.has_server_executable(index);

        let may_have_panicked = is_of_server && exit != Exit::Code(0) && !process.stderr.is_empty();
        let crash = match by_signal {
            Some(crash) => crash,
            None if may_have_panicked => Crash {
                signal: 0,
                was_handled: false,
                place: String::new(),
                offset: None,
                exit,
                time,
            },
            None => return,
        };

        let program = &mut self.programs[process.program];
        if process.parent.is_some() && program.child_crashes.len() < CHILD_CRASHES_MAX {
            program.child_crashes.push(ChildCrash {
                executable: process.name.clone(),
                is_of_server,
                was_sent: process.was_sent_a_fault,
                crash: crash.clone(),
                stderr: String::from_utf8_lossy(&process.stderr).into_owned(),
                silence: time.saturating_sub(process.stderr_at),
            });
        }
        if !crash.place.is_empty() {
            program.crash = Some(crash);
        }
    }

    fn crash_of(&mut self, at: usize, exit: Exit) -> Option<Crash> {
        let time = self.scheduler.now();
        let thread = &mut self.scheduler[at];
        let fatal = match exit {
            Exit::Signal(signal) => Some((0, signal, false)),
            Exit::Code(_) if thread.handled_faults.is_empty() => return None,
            Exit::Code(_) => None,
        };

        let r = thread.registers().ok()?;
        let stack = Stack { thread: thread.id, mappings: Mapping::all_of(thread.id) };
        let innermost = Frame { ip: r.rip, sp: r.rsp, bp: r.rbp, is_interrupted: true };
        let all = Vec::from_iter(
            std::iter::successors(Some(innermost), |it| stack.caller(*it)).take(FRAMES_MAX),
        );

        let mut interrupted = all.iter().enumerate().rev().filter(|it| it.1.is_interrupted);
        let handled = interrupted.find_map(|(depth, frame)| {
            thread.handled_faults.iter().find(|it| it.1 == frame.ip).map(|it| (depth, it.0, true))
        });
        let (depth, signal, was_handled) = handled.or(fatal)?;
        let innermost_own = all[depth..].iter().find_map(|frame| {
            let (file, mapping, offset) = stack.code_of(*frame)?;
            frames::place(&file, &mapping.path, offset)
        });
        let (place, offset) = innermost_own.unwrap_or_default();
        Some(Crash { signal, was_handled, place, offset, exit, time })
    }
}

/// The stack of a stopped thread.
struct Stack {
    thread: Pid,
    mappings: Vec<Mapping>,
}

impl Stack {
    fn mapping_of(&self, ip: u64) -> Option<&Mapping> {
        self.mappings.iter().find(|it| it.is_executable && it.addresses.contains(&ip))
    }

    /// The file of a frame's instruction, and its offset there.
    fn code_of(&self, frame: Frame) -> Option<(File, &Mapping, u64)> {
        // A call may be the last instruction of its function.
        let ip = frame.ip.wrapping_sub((!frame.is_interrupted).into());
        let mapping = self.mapping_of(ip).filter(|it| it.path.is_absolute())?;
        let file =
            File::open(format!("/proc/{}/root{}", self.thread, mapping.path.display())).ok()?;
        Some((file, mapping, ip - mapping.addresses.start + mapping.offset))
    }

    fn caller(&self, frame: Frame) -> Option<Frame> {
        let read = |address| tracee::read_u64(self.thread, address);
        if tracee::read(self.thread, frame.ip) == Some(SIGRETURN) {
            let context =
                frame.sp.wrapping_add(std::mem::offset_of!(libc::ucontext_t, uc_mcontext) as u64);
            let [ip, sp, bp] = [libc::REG_RIP, libc::REG_RSP, libc::REG_RBP]
                .map(|it| read(context.wrapping_add(8 * it as u64)));
            return Some(Frame { ip: ip?, sp: sp?, bp: bp?, is_interrupted: true });
        }

        // musl and generated code have no unwind tables, and neither has the target of a wild jump.
        let scan = || {
            (1..SCANNED_WORDS).map(|it| frame.sp.wrapping_add(8 * it)).find_map(|sp| {
                let ip = read(sp.wrapping_sub(8)).filter(|it| self.mapping_of(*it).is_some())?;
                Some(Frame { ip, sp, is_interrupted: false, ..frame })
            })
        };
        let unwound = self
            .code_of(frame)
            .and_then(|(file, _, offset)| frames::caller(&file, offset, frame, read));
        unwound.or_else(scan).filter(|it| it.ip != 0)
    }
}
