//! Routes an intercepted syscall to its handler.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::signatures::name_of;
use crate::arch::syscall_table::{Class, IO_PGETEVENTS, LOCK_COMMANDS, OUTQ_REQUESTS, class_of};
use crate::error::TraceError;
use crate::kernel::journal::Step;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::patching::patcher::is_patchable;
use crate::process::program::Exit;
use crate::scheduler::keys::Role;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::futex::sys_futex;
use crate::syscalls::open_file::OpenFile;
use crate::syscalls::paths::{change_path, open_arguments, sys_open, sys_truncate};
use crate::syscalls::poll::sys_poll;
use crate::syscalls::read::sys_read;
use crate::syscalls::signals::{sys_exit, sys_kill, sys_sigsuspend, sys_sigtimedwait, sys_wait};
use crate::syscalls::system::{sys_statfs, system_info};
use crate::syscalls::tcp::{
    sys_accept, sys_bind, sys_connect, sys_getname, sys_getsockopt, sys_listen, sys_outq,
    sys_setsockopt, sys_shutdown, sys_socket, without_address,
};
use crate::syscalls::time::{
    is_go_backoff, sys_adjtimex, sys_clock_gettime, sys_clock_nanosleep, sys_gettimeofday,
    sys_nanosleep, sys_time,
};
use crate::syscalls::write::{sys_copy, sys_splice, sys_write};
use crate::syscalls::{aio, classes, direct, files, flags, ipc, mmap, stat, sync, timers, users};

/// Whether the scheduler may preempt a thread at the entry of this syscall.
pub(crate) fn is_preemption_point(r: &Registers) -> bool {
    let changes = |(_, _, flags)| flags & (libc::O_CREAT | libc::O_TRUNC) != 0;
    class_of(r.number()) != Class::Filtered
        || takes_lock(r)
        || open_arguments(r).is_some_and(changes)
}

fn takes_lock(r: &Registers) -> bool {
    r.number() == libc::SYS_fcntl && LOCK_COMMANDS.contains(&(r.arg(1) as i32))
}

/// Handles a syscall entry. Returns whether the thread keeps running.
pub(crate) fn handle_syscall(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let r = kernel.scheduler[at].registers()?;
    count_call(kernel, at, &r);
    kernel.scheduler[at].absolute_timeout = None;
    let next = match class_of(r.number()) {
        Class::Unsupported(errno) => unsupported(kernel, at, &r, errno),
        // The program's own seccomp filter has asked for the stop.
        Class::Native | Class::Observed => Action::Passthrough,
        Class::Emulated | Class::Filtered => match flags::check(kernel, at, &r) {
            Ok(()) => dispatch_with_substitute(kernel, at, r)?,
            Err(errno) => Action::error(errno),
        },
    };
    kernel.scheduler[at].ready_in = None;
    let is_attempt = matches!(next, Action::Retry(..));
    match next {
        Action::Passthrough | Action::Done => {}
        Action::Return(result) => kernel.skip_syscall(at, result)?,
        Action::Block(deadline, on) | Action::Retry(deadline, on) => {
            kernel.digest.note(kernel.scheduler[at].number, Step::Block, deadline.unwrap_or(0));
            kernel.scheduler.block(at, deadline, on);
            let is_interrupted = kernel.recheck_signals(at)?;
            if is_attempt && !is_interrupted {
                kernel.reenter(at, &r)?;
            }
            return Ok(false);
        }
        Action::Exited => return Ok(false),
    }
    let thread = &kernel.scheduler[at];
    // The thread may have stopped or killed its own process.
    Ok(!thread.is_stopped && !thread.has_exited())
}

fn unsupported(kernel: &mut Kernel, at: usize, r: &Registers, errno: Option<Errno>) -> Action {
    let effect = errno.map_or("ran natively".to_owned(), |errno| format!("{errno:?}"));
    let what = format!("called {}, which is unsupported ({effect})", name_of(r.number()));
    kernel.caveat(at, what, errno.is_none());
    errno.map_or(Action::Passthrough, Action::error)
}

/// Some syscalls run with another argument, and the thread then gets its own back.
fn dispatch_with_substitute(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let Some((index, value)) = classes::substitute(kernel, at, &r)?.or(direct::substitute(&r))
    else {
        return dispatch(kernel, at, r);
    };

    let changed = r.with_arg(index, value);
    Ok(match dispatch(kernel, at, changed)? {
        Action::Passthrough => {
            kernel.execute(at, &r, changed)?.map_or(Action::Exited, |_| Action::Done)
        }
        Action::Done => {
            let after = kernel.scheduler[at].registers()?;
            kernel.scheduler[at].set_registers(after.with_arg(index, r.arg(index)))?;
            Action::Done
        }
        other => other,
    })
}

fn dispatch(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let next = match r.number() {
        libc::SYS_futex => sys_futex(kernel, at, &r),
        libc::SYS_clock_gettime => sys_clock_gettime(kernel, at, &r),
        libc::SYS_gettimeofday => sys_gettimeofday(kernel, at, &r),
        libc::SYS_time => sys_time(kernel, at, &r),
        libc::SYS_adjtimex => sys_adjtimex(kernel, at, r.arg(0)),
        libc::SYS_clock_adjtime => sys_adjtimex(kernel, at, r.arg(1)),
        libc::SYS_alarm
        | libc::SYS_setitimer
        | libc::SYS_getitimer
        | libc::SYS_timer_create..=libc::SYS_timer_delete
        | libc::SYS_timerfd_settime
        | libc::SYS_timerfd_gettime => timers::sys_timer(kernel, at, &r),
        libc::SYS_timerfd_create | libc::SYS_eventfd | libc::SYS_eventfd2 => {
            return timers::sys_eventfd(kernel, at, &r);
        }
        libc::SYS_nanosleep | libc::SYS_sched_yield if is_go_backoff(kernel, at, &r) => {
            Action::Block(Some(kernel.scheduler.last_tick()), Condition::Time)
        }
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
        libc::SYS_recvfrom | libc::SYS_recvmsg | libc::SYS_recvmmsg => {
            return without_address(kernel, at, r, sys_read);
        }
        libc::SYS_sendto | libc::SYS_sendmsg | libc::SYS_sendmmsg => {
            return without_address(kernel, at, r, |kernel, at, r| sys_write(kernel, at, &r));
        }
        libc::SYS_read
        | libc::SYS_readv
        | libc::SYS_pread64
        | libc::SYS_preadv
        | libc::SYS_preadv2 => return sys_read(kernel, at, r),
        libc::SYS_accept | libc::SYS_accept4 => return sys_accept(kernel, at, r),
        libc::SYS_write | libc::SYS_writev => return sys_write(kernel, at, &r),

        libc::SYS_pwrite64
        | libc::SYS_pwritev
        | libc::SYS_pwritev2
        | libc::SYS_fsync
        | libc::SYS_fdatasync
        | libc::SYS_sync_file_range
        | libc::SYS_ftruncate
        | libc::SYS_fallocate => return files::change_file(kernel, at, &r),
        libc::SYS_rename
        | libc::SYS_renameat
        | libc::SYS_renameat2
        | libc::SYS_unlink
        | libc::SYS_unlinkat
        | libc::SYS_creat
        | libc::SYS_mkdir
        | libc::SYS_mkdirat
        | libc::SYS_rmdir
        | libc::SYS_mknod
        | libc::SYS_mknodat
        | libc::SYS_link
        | libc::SYS_linkat
        | libc::SYS_symlink
        | libc::SYS_symlinkat => return change_path(kernel, at, r),
        libc::SYS_open | libc::SYS_openat => return sys_open(kernel, at, r),
        libc::SYS_stat
        | libc::SYS_lstat
        | libc::SYS_fstat
        | libc::SYS_newfstatat
        | libc::SYS_statx => {
            return stat::sys_stat(kernel, at, &r);
        }
        libc::SYS_getdents | libc::SYS_getdents64 => return stat::sys_getdents(kernel, at, &r),
        libc::SYS_utime | libc::SYS_utimes | libc::SYS_futimesat | libc::SYS_utimensat => {
            return stat::sys_utimes(kernel, at, &r);
        }

        libc::SYS_fcntl if takes_lock(&r) => return ipc::sys_ipc(kernel, at, &r),
        libc::SYS_flock
        | libc::SYS_semop
        | libc::SYS_semtimedop
        | libc::SYS_semctl
        | libc::SYS_msgsnd
        | libc::SYS_msgrcv
        | libc::SYS_msgctl => return ipc::sys_ipc(kernel, at, &r),
        libc::SYS_mq_timedsend | libc::SYS_mq_timedreceive => ipc::sys_mq(kernel, at, &r),

        libc::SYS_truncate => return sys_truncate(kernel, at, &r),
        libc::SYS_copy_file_range | libc::SYS_sendfile => return sys_copy(kernel, at, &r),
        libc::SYS_splice | libc::SYS_tee | libc::SYS_vmsplice => return sys_splice(kernel, at, &r),
        libc::SYS_mmap => return mmap::sys_mmap(kernel, at, &r),
        libc::SYS_msync => return sync::sys_msync(kernel, at, &r),
        libc::SYS_sync | libc::SYS_syncfs => return sync::sys_sync(kernel, at, &r),
        libc::SYS_io_submit => return aio::sys_submit(kernel, at, &r),
        libc::SYS_io_getevents | IO_PGETEVENTS => return aio::sys_getevents(kernel, at, &r),
        libc::SYS_io_destroy => return aio::sys_destroy(kernel, at, &r),
        libc::SYS_statfs | libc::SYS_fstatfs => return sys_statfs(kernel, at, r),

        libc::SYS_socket => return sys_socket(kernel, at, r),
        libc::SYS_bind => return sys_bind(kernel, at, r),
        libc::SYS_listen => return sys_listen(kernel, at, &r),
        libc::SYS_shutdown => sys_shutdown(kernel, at, &r),
        libc::SYS_ioctl if OUTQ_REQUESTS.contains(&(r.arg(1) as i32)) => sys_outq(kernel, at, &r),
        libc::SYS_connect => return sys_connect(kernel, at, r),
        libc::SYS_getsockname | libc::SYS_getpeername => sys_getname(kernel, at, &r),
        libc::SYS_getsockopt => sys_getsockopt(kernel, at, &r),
        libc::SYS_setsockopt => sys_setsockopt(kernel, at, &r),

        libc::SYS_wait4 | libc::SYS_waitid => return sys_wait(kernel, at, r),
        libc::SYS_kill
        | libc::SYS_tkill
        | libc::SYS_tgkill
        | libc::SYS_pidfd_send_signal
        | libc::SYS_rt_sigqueueinfo
        | libc::SYS_rt_tgsigqueueinfo => return sys_kill(kernel, at, r),
        libc::SYS_rt_sigtimedwait => return sys_sigtimedwait(kernel, at, r),
        libc::SYS_rt_sigsuspend | libc::SYS_pause => sys_sigsuspend(kernel, at, &r),
        libc::SYS_exit => return sys_exit(kernel, at),
        libc::SYS_exit_group => {
            kernel.examine_end(at, Exit::Code(r.arg(0) as i32 & 0xff));
            kernel.processes[kernel.scheduler[at].process].measure_cpu_time();
            Action::Passthrough
        }

        libc::SYS_close
        | libc::SYS_close_range
        | libc::SYS_dup2
        | libc::SYS_dup3
        | libc::SYS_unshare
        | libc::SYS_fcntl
        | libc::SYS_ioctl => {
            let sets_flags = r.number() == libc::SYS_fcntl && r.arg(1) as i32 == libc::F_SETFL;
            if sets_flags && r.arg(2) as i32 & libc::O_ASYNC != 0 {
                let what = "set O_ASYNC, whose signals wake no blocked thread".to_owned();
                kernel.caveat(at, what, false);
            }
            // Closing a file releases its locks.
            kernel.scheduler.wake_contenders();
            invalidate_fds(kernel, at, &r);
            let (by, [from, to]) = (kernel.actor(at), [0, 1].map(|index| r.arg(index) as i32));
            match r.number() {
                libc::SYS_close => kernel.outside.close(by, from),
                libc::SYS_dup2 | libc::SYS_dup3 => kernel.outside.duplicate(by, from, to),
                _ => {}
            }
            Action::Passthrough
        }

        call if crate::users::CALLS.contains(&call) => return users::sys_set_id(kernel, at, &r),
        _ => system_info(kernel, at, &r),
    };
    Ok(next)
}

/// Counts a syscall and hashes it. Patchable syscalls are only counted, so that the digest is
/// independent of patching.
fn count_call(kernel: &mut Kernel, at: usize, r: &Registers) {
    let (thread, now) = (kernel.scheduler[at].number, kernel.scheduler.now());
    kernel.digest.note(thread, Step::Call(r.number() as u16), now);
    if !is_preemption_point(r) {
        return;
    }
    if kernel.scheduler[at].role == Some(Role::Aside) {
        // The call only shows that the thread does not spin.
        return kernel.scheduler.count_calls(at, 0);
    }
    kernel.scheduler.count_calls(at, 1);
    if !is_patchable(r) {
        kernel.digest.mix_syscall(thread, r.number() as u64, kernel.scheduler.calls());
    }
}

/// Invalidates cached epoll descriptors and the non-blocking bitmap.
fn invalidate_fds(kernel: &mut Kernel, at: usize, r: &Registers) {
    let closed = match r.number() {
        libc::SYS_close => Some(r.arg(0)),
        libc::SYS_dup2 | libc::SYS_dup3 => Some(r.arg(1)),
        _ => None,
    };
    if closed.is_some() {
        kernel.processes[kernel.scheduler[at].process].forget(closed);
        return kernel.patcher.forget(&kernel.scheduler[at], closed);
    }
    // Go sets and clears O_NONBLOCK on every file that it opens. Regular files and directories are
    // never in the bitmap, so these calls need no invalidation.
    if r.number() == libc::SYS_fcntl
        && (r.arg(2) as i32 & libc::O_NONBLOCK != 0 || OpenFile::of(kernel, at, r.arg(0)).is_some())
    {
        return;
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
