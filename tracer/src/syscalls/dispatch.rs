//! Routes an intercepted syscall to its handler.

use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::syscall_table::{IO_PGETEVENTS, PATH_CHANGES, changes_fds};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::patching::patcher::is_patchable;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::futex::sys_futex;
use crate::syscalls::io::{change_file, sys_read, sys_write};
use crate::syscalls::paths::{change_path, sys_truncate};
use crate::syscalls::poll::sys_poll;
use crate::syscalls::signals::{sys_exit, sys_kill, sys_sigsuspend, sys_sigtimedwait, sys_wait};
use crate::syscalls::system::{sys_statfs, system_info};
use crate::syscalls::tcp::{
    sys_accept, sys_bind, sys_connect, sys_getname, sys_getsockopt, sys_setsockopt, sys_socket,
};
use crate::syscalls::time::{
    sys_clock_gettime, sys_clock_nanosleep, sys_gettimeofday, sys_nanosleep, sys_time,
};
use crate::syscalls::{aio, files, sync};

/// Handles a syscall entry. Returns whether the thread keeps running.
pub(crate) fn handle_syscall(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let registers = kernel.scheduler[at].registers()?;
    count_call(kernel, at, &registers);
    kernel.scheduler[at].absolute_timeout = None;
    let next = dispatch(kernel, at, registers)?;
    kernel.scheduler[at].ready_in = None;
    match next {
        Action::Passthrough | Action::Done => {}
        Action::Return(result) => kernel.skip_syscall(at, result)?,
        Action::Block(deadline, on) => {
            kernel.scheduler.block(at, deadline, on);
            return Ok(false);
        }
        Action::Exited => return Ok(false),
    }
    kernel.scheduler[at].deadline = None;
    Ok(true)
}

fn dispatch(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let next = match r.number() {
        libc::SYS_futex => sys_futex(kernel, at, &r),
        libc::SYS_clock_gettime => sys_clock_gettime(kernel, at, &r),
        libc::SYS_gettimeofday => sys_gettimeofday(kernel, at, &r),
        libc::SYS_time => sys_time(kernel, at, &r),
        libc::SYS_nanosleep => sys_nanosleep(kernel, at, r.arg(0)),
        libc::SYS_clock_nanosleep => sys_clock_nanosleep(kernel, at, &r),
        libc::SYS_sched_yield => {
            Action::Block(Some(kernel.scheduler.now() + limits::YIELD_NS), Condition::Time)
        }
        libc::SYS_epoll_wait
        | libc::SYS_epoll_pwait
        | libc::SYS_epoll_pwait2
        | libc::SYS_poll
        | libc::SYS_ppoll
        | libc::SYS_select
        | libc::SYS_pselect6 => return sys_poll(kernel, at, r),
        libc::SYS_recvfrom | libc::SYS_recvmsg => return super::tcp::without_address(kernel, at, r, sys_read),
        libc::SYS_sendto | libc::SYS_sendmsg => return super::tcp::without_address(kernel, at, r, |k, at, r| sys_write(k, at, &r)),
        libc::SYS_listen => return super::tcp::sys_listen(kernel, at, &r),
        libc::SYS_shutdown => super::tcp::sys_shutdown(kernel, at, &r),
        libc::SYS_read
        | libc::SYS_readv
        | libc::SYS_recvfrom
        | libc::SYS_recvmsg
        | libc::SYS_recvmmsg => return sys_read(kernel, at, r),
        libc::SYS_accept | libc::SYS_accept4 => return sys_accept(kernel, at, r),
        libc::SYS_write
        | libc::SYS_writev
        | libc::SYS_sendto
        | libc::SYS_sendmsg
        | libc::SYS_sendmmsg => return sys_write(kernel, at, &r),
        libc::SYS_pwrite64
        | libc::SYS_pwritev
        | libc::SYS_pwritev2
        | libc::SYS_fsync
        | libc::SYS_fdatasync
        | libc::SYS_sync_file_range
        | libc::SYS_ftruncate
        | libc::SYS_fallocate => return change_file(kernel, at, &r),
        libc::SYS_rename
        | libc::SYS_renameat
        | libc::SYS_renameat2
        | libc::SYS_unlink
        | libc::SYS_unlinkat => return change_path(kernel, at, r),
        call if PATH_CHANGES.contains(&call) => return change_path(kernel, at, r),
        libc::SYS_truncate => return sys_truncate(kernel, at, &r),
        libc::SYS_copy_file_range | libc::SYS_sendfile | libc::SYS_splice => {
            return files::sys_copy(kernel, at, &r);
        }
        libc::SYS_mmap => return files::sys_mmap(kernel, at, &r),
        libc::SYS_msync => return sync::sys_msync(kernel, at, &r),
        libc::SYS_sync | libc::SYS_syncfs => return sync::sys_sync(kernel, at, &r),
        libc::SYS_io_submit => return aio::sys_submit(kernel, at, &r),
        libc::SYS_io_getevents | IO_PGETEVENTS => return aio::sys_getevents(kernel, at, &r),
        libc::SYS_io_destroy => return aio::sys_destroy(kernel, at, &r),
        libc::SYS_statfs | libc::SYS_fstatfs => return sys_statfs(kernel, at, r),
        libc::SYS_socket => return sys_socket(kernel, at, r),
        libc::SYS_bind => return sys_bind(kernel, at, r),
        libc::SYS_connect => return sys_connect(kernel, at, r),
        libc::SYS_getsockname | libc::SYS_getpeername => sys_getname(kernel, at, &r),
        libc::SYS_getsockopt => sys_getsockopt(kernel, at, &r),
        libc::SYS_setsockopt => sys_setsockopt(kernel, at, &r),
        libc::SYS_wait4 | libc::SYS_waitid => return sys_wait(kernel, at, r),
        libc::SYS_kill
        | libc::SYS_tkill
        | libc::SYS_tgkill
        | libc::SYS_rt_sigqueueinfo
        | libc::SYS_rt_tgsigqueueinfo => return sys_kill(kernel, at, r),
        libc::SYS_rt_sigtimedwait => return sys_sigtimedwait(kernel, at, r),
        libc::SYS_rt_sigsuspend | libc::SYS_pause => sys_sigsuspend(kernel, at, &r),
        libc::SYS_exit => return sys_exit(kernel, at),
        call if changes_fds(call) => {
            invalidate_fds(kernel, at, &r);
            Action::Passthrough
        }
        _ => system_info(kernel, at, &r),
    };
    Ok(next)
}

/// Counts a syscall and hashes it. Patchable syscalls are only counted, so that the digest is
/// independent of patching.
fn count_call(kernel: &mut Kernel, at: usize, r: &Registers) {
    kernel.scheduler.count_calls(at, 1);
    if !is_patchable(r) {
        kernel.digest.mix_syscall(
            kernel.scheduler[at].number,
            r.number() as u64,
            kernel.scheduler.calls(),
        );
    }
}

/// Invalidates cached epoll descriptors and the non-blocking bitmap.
pub(crate) fn invalidate_fds(kernel: &mut Kernel, at: usize, r: &Registers) {
    let closed = match r.number() {
        libc::SYS_close => Some(r.arg(0)),
        libc::SYS_dup2 | libc::SYS_dup3 => Some(r.arg(1)),
        _ => None,
    };
    if closed.is_some() {
        kernel.processes[kernel.scheduler[at].process].forget(closed);
        return kernel.patcher.forget(&kernel.scheduler[at], closed);
    }
    // O_NONBLOCK belongs to the open file description, which processes may share.
    for process in kernel.processes.live(kernel.process(at).program) {
        kernel.processes[process].forget(None);
        if let Some(thread) = kernel.scheduler.threads_of(process).next() {
            kernel.patcher.forget(thread, None);
        }
        if r.number() == libc::SYS_unshare {
            kernel.patcher.freeze(process);
        }
    }
}
