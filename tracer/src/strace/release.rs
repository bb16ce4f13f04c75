//! Detaches from a thread without letting it run.

use nix::libc;
use nix::sys::ptrace;
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::arch::vdso_stubs::{PAGE, PAGE_BYTES};
use crate::error::TraceError;
use crate::tracee::{self, Phase};

/// Moves a thread from its ptrace stop into group-stop, so that a debugger can attach.
pub(crate) fn release(thread: Pid) -> Result<(), TraceError> {
    let mut r = tracee::registers(thread)?;
    if tracee::phase(thread) == Some(Phase::Entry) {
        // Cancel and rewind the pending syscall, which the kernel would execute on detach.
        r = r.calling(r.ip() - SYSCALL_BYTES, r.number()).with_number(-1);
    }
    tracee::set_registers(thread, outside_vdso(thread, r))?;
    // SAFETY: the call only sends a signal. A tracee's TID cannot be reused.
    unsafe { libc::syscall(libc::SYS_tkill, thread.as_raw(), libc::SIGSTOP) };
    let refused =
        |errno| TraceError::Refused { what: "detach from", thread: thread.as_raw(), errno };
    ptrace::detach(thread, None).map_err(refused)
}

/// The vDSO stubs have no unwind tables or stack frames, so a debugger is shown their caller.
pub(crate) fn outside_vdso(thread: Pid, r: Registers) -> Registers {
    let is_inside = (PAGE..PAGE + PAGE_BYTES).contains(&r.ip());
    let caller = is_inside.then(|| tracee::read_u64(thread, r.sp())).flatten();
    caller.map_or(r, |rip| Registers { rip, rsp: r.sp() + 8, ..r })
}
