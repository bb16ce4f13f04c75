//! Switches of the user and group (see [`crate::users`]).

use nix::libc;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::users;

pub(super) fn sys_set_id(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let (thread, process) = (kernel.scheduler[at].id, kernel.scheduler[at].process);
    let deferred = kernel.processes[process].deferred_ids;
    let Some(ids) = users::requested(thread, r.number(), r.arg(0), deferred) else {
        return Ok(Action::Passthrough);
    };
    if kernel.scheduler.threads_of(process).count() > 1 {
        kernel.processes[process].deferred_ids = Some(ids);
        return Ok(Action::Return(0));
    }
    // Syscalls can be injected only once the pending one has returned.
    if kernel.execute(at, r, r.with_number(libc::SYS_getuid))?.is_none() {
        return Ok(Action::Exited);
    }
    kernel.processes[process].deferred_ids = None;
    users::switch(thread, r.ip() - SYSCALL_BYTES, ids)?;
    Ok(Action::Return(0))
}
