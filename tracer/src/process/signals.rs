//! The signal state of a tracee, and temporary signal masks.

use memchr::memmem;
use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::tracee;

/// The bit of a signal in a mask.
pub(crate) const fn bit(signal: i32) -> u64 {
    1 << (signal - 1)
}

/// Signals without an effect unless they are caught. Job control other than SIGSTOP is ignored, as
/// in an orphaned process group.
const IGNORED_BY_DEFAULT: u64 = bit(libc::SIGCHLD)
    | bit(libc::SIGCONT)
    | bit(libc::SIGURG)
    | bit(libc::SIGWINCH)
    | bit(libc::SIGTSTP)
    | bit(libc::SIGTTIN)
    | bit(libc::SIGTTOU);

/// The signal masks in `/proc/TID/status`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Signals {
    /// Pending for the thread.
    pub(crate) private: u64,
    /// Pending for the process.
    pub(crate) shared: u64,
    pub(crate) blocked: u64,
    /// Ignored signals. The kernel still queues them for a traced process.
    ignored: u64,
    pub(crate) caught: u64,
    pub(crate) is_in_ptrace_stop: bool,
}

impl Signals {
    pub(crate) fn of(thread: Pid) -> Signals {
        let status = tracee::status(thread);
        // The masks are near the end, and the state is near the start.
        let masks = &status[memmem::find(status.as_bytes(), b"\nSigPnd:").unwrap_or(0)..];
        let field = |name: &str| masks.lines().find_map(|line| line.strip_prefix(name));
        let mask = |name| field(name).and_then(|it| u64::from_str_radix(it.trim(), 16).ok());
        let [private, shared, blocked, ignored, caught] =
            ["SigPnd:", "ShdPnd:", "SigBlk:", "SigIgn:", "SigCgt:"].map(|it| mask(it).unwrap_or(0));
        Signals {
            private,
            shared,
            blocked,
            ignored: ignored | IGNORED_BY_DEFAULT & !caught,
            caught,
            is_in_ptrace_stop: status.contains("\nState:\tt"),
        }
    }

    pub(crate) fn pending(&self) -> u64 {
        self.private | self.shared
    }

    /// Whether a signal runs a handler or ends the process.
    pub(crate) fn has_effect(&self, signal: i32) -> bool {
        bit(signal) & (self.ignored | bit(libc::SIGSTOP)) == 0
    }

    /// The pending signals that interrupt a syscall under this mask.
    pub(crate) fn deliverable(&self, blocked: u64) -> u64 {
        self.pending() & !blocked & !self.ignored & !bit(libc::SIGSTOP)
    }
}

/// The syscall's temporary signal mask, if it has one.
pub(crate) fn temporary_mask(thread: Pid, r: &Registers) -> Option<u64> {
    let at = match r.number() {
        libc::SYS_rt_sigsuspend => r.arg(0),
        libc::SYS_ppoll => r.arg(3),
        libc::SYS_epoll_pwait | libc::SYS_epoll_pwait2 => r.arg(4),
        libc::SYS_pselect6 if r.arg(5) != 0 => tracee::read_u64(thread, r.arg(5))?,
        _ => 0,
    };
    (at != 0).then(|| tracee::read_u64(thread, at)).flatten()
}

/// Whether the syscall has a temporary mask that lets a pending signal through.
pub(crate) fn unblocks_signal(thread: Pid, r: &Registers) -> bool {
    temporary_mask(thread, r).is_some_and(|mask| Signals::of(thread).deliverable(mask) != 0)
}
