//! Finds the signal that led to the end of a process, and where it occurred.
//!
//! Runtimes survive many faults, and crash handlers end in `abort` or `_exit`. A fault is the cause
//! only if its signal frame is still on the stack of the thread that ends the process.
//!
//! A panic ends in a plain exit. Only the stderr of the process shows it, and the caller reads that.

use nix::libc;

use crate::kernel::state::Kernel;
use crate::kernel::unwinder::Unwinder;
use crate::origin::{Runtime, is_system_library};
use crate::process::program::{ChildCrash, Crash, Exit};
use crate::process::signals::{Signals, bit};
use crate::symbols::frames;
use crate::tracee;

const FAULTS: [i32; 6] =
    [libc::SIGSEGV, libc::SIGBUS, libc::SIGILL, libc::SIGFPE, libc::SIGTRAP, libc::SIGABRT];
/// The handled faults that are remembered for each thread.
const HANDLED_MAX: usize = 8;
/// The crashes of children that a program keeps until they are taken.
const CHILD_CRASHES_MAX: usize = 64;
/// The end of a child's stderr that is kept. Go follows a fatal error with the stack of every goroutine.
pub(crate) const STDERR_BYTES: usize = 2 << 20;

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
            || process.runtime == Runtime::Native && !is_system_library(&process.name);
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
        let mut unwinder = Unwinder::new(thread.id);
        let all = unwinder.frames(&r);

        let mut interrupted = all.iter().enumerate().rev().filter(|it| it.1.is_interrupted);
        let handled = interrupted.find_map(|(depth, frame)| {
            thread.handled_faults.iter().find(|it| it.1 == frame.ip).map(|it| (depth, it.0, true))
        });
        let (depth, signal, was_handled) = handled.or(fatal)?;
        let innermost_own = all[depth..].iter().find_map(|frame| {
            let (path, offset) = unwinder.code_of(*frame)?;
            frames::place(&unwinder.open(path)?, path, offset)
        });
        let (place, offset) = innermost_own.unwrap_or_default();
        Some(Crash { signal, was_handled, place, offset, exit, time })
    }
}
