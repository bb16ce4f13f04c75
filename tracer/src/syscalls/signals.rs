//! Signal, wait and exit syscalls.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SYSCALL_BYTES, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::network::socket::is_nonblocking;
use crate::process::signals::unblocks_signal;
use crate::scheduler::thread::Condition;
use crate::syscalls::action::Action;
use crate::syscalls::system::RUSAGE_BYTES;
use crate::syscalls::time::{read_duration, relative_deadline};
use crate::tracee;

const SIGINFO_BYTES: usize = size_of::<libc::siginfo_t>();
const SI_PID_OFFSET: u64 = 16;
const SI_UTIME_OFFSET: u64 = 32;

/// Polls with `WNOHANG`, and blocks in the scheduler.
pub(super) fn sys_wait(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let is_wait4 = r.number() == libc::SYS_wait4;
    let options = if is_wait4 { r.arg(2) } else { r.arg(3) };
    let is_pidfd = !is_wait4 && r.arg(0) as u32 == libc::P_PIDFD;
    let pidfd = is_pidfd.then(|| kernel.process(at).dup_fd(r.arg(1))).flatten();
    if pidfd.is_some_and(|it| is_nonblocking(&it)) {
        return Ok(Action::Passthrough);
    }
    let waits = options as i32 & libc::WNOHANG == 0;
    let options = options | libc::WNOHANG as u64;
    // `waitid` returns 0 either way; `si_pid` tells whether a child has exited.
    let about = if r.arg(2) == 0 { kernel.scratch(at, &r, SIGINFO_BYTES) } else { r.arg(2) };
    let requested = match is_wait4 {
        true => r.with_arg(2, options),
        false => r.with_arg(2, about).with_arg(3, options),
    };
    let Some(found) = kernel.execute(at, &r, requested)? else { return Ok(Action::Exited) };
    let id = kernel.scheduler[at].id;
    let names_child = || tracee::read_u32(id, about + SI_PID_OFFSET) != Some(0);
    if found > 0 || found == 0 && !is_wait4 && names_child() {
        // Zero the child's CPU time, which is measured in real time and so is nondeterministic.
        tracee::write(id, r.arg(if is_wait4 { 3 } else { 4 }), &[0; RUSAGE_BYTES]);
        if !is_wait4 {
            tracee::write_pair(id, about + SI_UTIME_OFFSET, 0, 0);
        }
    } else if found == 0 && waits {
        return Ok(Action::Retry(None, Condition::Child));
    }
    Ok(Action::Done)
}

/// Sends the signal, and interrupts blocked recipients.
pub(super) fn sys_kill(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    if kernel.execute(at, &r, r)?.is_none() {
        return Ok(Action::Exited);
    }

    // A group, a thread or a pidfd may stand for any process.
    let (program, id) = (kernel.process(at).program, r.arg(0) as i32);
    let names_process =
        id > 0 && ![libc::SYS_tkill, libc::SYS_pidfd_send_signal].contains(&r.number());
    match names_process.then(|| kernel.processes.named(program, id)).as_deref() {
        Some(&[recipient]) => kernel.notice_signals_around(recipient)?,
        _ => kernel.notice_signals(program)?,
    }
    Ok(Action::Done)
}

pub(super) fn sys_sigtimedwait(
    kernel: &mut Kernel,
    at: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let timeout = (r.arg(2) != 0).then(|| read_duration(kernel.scheduler[at].id, r.arg(2), 1));
    let timeout = match timeout.transpose() {
        Ok(timeout) => timeout,
        Err(errno) => return Ok(Action::error(errno)),
    };
    let deadline = match (kernel.scheduler[at].deadline, timeout) {
        (None, Some(nanos)) => Some(relative_deadline(kernel, at, nanos)),
        (kept, _) => kept,
    };
    let zeros = kernel.scratch(at, &r, 16);
    tracee::write(kernel.scheduler[at].id, zeros, &[0; 16]);
    let Some(found) = kernel.execute(at, &r, r.with_arg(2, zeros))? else {
        return Ok(Action::Exited);
    };
    if found != -(Errno::EAGAIN as i64)
        || deadline.is_some_and(|deadline| deadline <= kernel.scheduler.now())
    {
        return Ok(Action::Done);
    }
    Ok(Action::Retry(deadline, Condition::Signal))
}

/// Handles `pause` and `rt_sigsuspend`. If a signal is pending, `rt_sigsuspend` returns at once.
pub(super) fn sys_sigsuspend(kernel: &mut Kernel, at: usize, r: &Registers) -> Action {
    match unblocks_signal(kernel.scheduler[at].id, r) {
        true => Action::Passthrough,
        false => Action::Block(None, Condition::Signal),
    }
}

pub(super) fn sys_exit(kernel: &mut Kernel, at: usize) -> Result<Action, TraceError> {
    let thread = &kernel.scheduler[at];
    let (id, process) = (thread.id, thread.process);
    if id != kernel.processes[process].id
        || kernel.scheduler.threads_of(process).all(|other| other.id == id)
    {
        kernel.scheduler[at].is_exiting = true;
        return Ok(Action::Passthrough);
    }
    // The descriptors of a process with a zombie leader are out of the tracer's reach. The leader
    // therefore stays in its stop until the process ends, and only appears to exit.
    let r = kernel.scheduler[at].registers()?;
    let result = kernel.scratch(at, &r, 8);
    let query = [libc::PR_GET_TID_ADDRESS as u64, result, 0, 0, 0, 0];
    let Some(failed) = kernel.execute(at, &r, r.with_number(libc::SYS_prctl).with_args(query))?
    else {
        return Ok(Action::Exited);
    };
    if let Some(address) = tracee::read_u64(id, result).filter(|_| failed == 0) {
        tracee::write(id, address, &[0; 4]);
    }
    kernel.scheduler[at].set_registers(r.calling(r.ip() - SYSCALL_BYTES, libc::SYS_exit))?;
    kernel.scheduler[at].is_exiting = true;
    kernel.on_thread_exit(at, 0)?;
    Ok(Action::Exited)
}
