//! Interrupts a blocked syscall of an untraced thread.

use nix::libc;
use nix::sys::ptrace::{self, Options};
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::tracee;
use crate::tracee::Stop;

/// `ERESTART_RESTARTBLOCK` to `ERESTARTSYS`. The kernel's own restart would keep the old deadline.
const INTERRUPTED: std::ops::RangeInclusive<i64> = -516..=-512;

/// Restarts the thread's syscall if its timeout is at `address`, so that the timeout is translated
/// again. Returns whether the thread exists.
pub(super) fn restart_syscall(thread: i32, address: u64) -> bool {
    let thread = Pid::from_raw(thread);
    while_interrupted(thread, |registers| {
        if waits_until(&registers, address) {
            let again = registers.calling(registers.ip() - SYSCALL_BYTES, registers.number());
            // If this fails, the thread keeps its old deadline.
            let _ = tracee::set_registers(thread, again.with_number(-1));
        }
    })
}

/// Attaches to a thread, and calls `act` if that has interrupted a syscall. Returns whether the
/// thread exists.
pub(super) fn while_interrupted(thread: Pid, act: impl FnOnce(Registers)) -> bool {
    match ptrace::seize(thread, Options::PTRACE_O_TRACESYSGOOD) {
        Ok(()) => {}
        // Another tracer may be attached.
        Err(errno) => return errno != nix::errno::Errno::ESRCH,
    }
    let stop = match ptrace::interrupt(thread) {
        Ok(()) => loop {
            match tracee::wait(thread) {
                Ok(None) => {}
                stop => break stop,
            }
        },
        Err(_) => return false,
    };
    let signal = match stop {
        Ok(Some(Stop::Exited(_))) | Err(_) => return false,
        Ok(Some(Stop::Signal(signal))) => nix::sys::signal::Signal::try_from(signal).ok(),
        _ => None,
    };
    if signal.is_none()
        && let Ok(registers) = tracee::registers(thread)
        && INTERRUPTED.contains(&registers.result())
    {
        act(registers);
    }
    ptrace::detach(thread, signal).is_ok()
}

fn waits_until(registers: &Registers, address: u64) -> bool {
    let at = match registers.number() {
        libc::SYS_futex => registers.arg(3),
        libc::SYS_clock_nanosleep => registers.arg(2),
        _ => return false,
    };
    at == address
}
