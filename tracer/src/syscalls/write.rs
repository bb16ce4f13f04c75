//! Writes to pipes and sockets, and copies between descriptors.
//!
//! A blocking write may not wait in the kernel, where no reader could run. It is executed without
//! blocking, and continues when there is room, until all of it is written.

use std::os::fd::OwnedFd;

use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::Pid;
use rustix::net::SocketType;
use rustix::net::sockopt::{Timeout, socket_type};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::crash::STDERR_BYTES;
use crate::kernel::digest::hash;
use crate::kernel::journal::Step;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::network::socket::is_nonblocking;
use crate::scheduler::thread::{Condition, Descriptors};
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::{self, gather, length};
use crate::syscalls::files;
use crate::syscalls::open_file::OpenFile;
use crate::syscalls::poll::ERR_OR_HUP;
use crate::syscalls::read::RANDOM_DEVICES;
use crate::syscalls::socket_io::{block_until_timeout, pending_error};
use crate::syscalls::udp::send_datagrams;
use crate::tracee;

/// A writable pipe or socket accepts at least this many bytes without blocking.
const PIPE_BUF: u64 = 4_096;
const EAGAIN: i64 = -(libc::EAGAIN as i64);

/// Blocks in the scheduler instead of the kernel. A write to a regular file is a crash point.
pub(super) fn sys_write(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let (descriptor, file) = match buffers::descriptor(kernel, at, r) {
        Ok(found) => found,
        Err(end) => return Ok(end),
    };
    let kind = SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT;

    let is_new = kernel.scheduler[at].transferred == 0;
    if r.arg(0) == 2 && is_new && kernel.process(at).parent.is_some() {
        kernel.keep_stderr(at, &gather(kernel.scheduler[at].id, r, STDERR_BYTES));
    }

    // stdout and stderr are logs, unless a shell has redirected them to a file that power loss
    // affects.
    if kind == SFlag::S_IFREG
        && r.arg(0) <= 2
        && !kernel.disk_of(at).is_some_and(|disk| disk.contains(&descriptor))
    {
        let now = kernel.file_time(at);
        let inode = (file.st_dev, file.st_ino);
        kernel.inodes.modify(inode, now);
        kernel.outside.write(kernel.actor(at), &descriptor, inode, None);
        return Ok(Action::Passthrough);
    }

    if kernel.keeps_journal() {
        let data = gather(kernel.scheduler[at].id, r, limits::HASHED_BYTES_MAX);
        kernel.digest.note(kernel.scheduler[at].number, Step::Write, hash(&data));
    }
    match kind {
        SFlag::S_IFREG => return files::change_file(kernel, at, r),
        SFlag::S_IFIFO => kernel.pipes.drain(),
        SFlag::S_IFSOCK => kernel.hosts[kernel.scheduler[at].host].writes += 1,
        _ => return Ok(Action::Passthrough),
    }

    // A partial write returns its byte count, and leaves the error for the next write.
    if kernel.scheduler[at].transferred == 0
        && let Some(next) = pending_error(kernel, at, &descriptor, Timeout::Send)
    {
        return Ok(next);
    }
    if let Some(next) = send_datagrams(kernel, at, r, &descriptor) {
        return Ok(next);
    }

    if is_nonblocking(&descriptor) && kernel.scheduler[at].transferred == 0 {
        kernel.patcher.mark_nonblocking(&kernel.scheduler[at], r, &descriptor, kind);
        return Ok(Action::Passthrough);
    }
    match send_flags(r) as i32 & libc::MSG_DONTWAIT {
        0 => write_all(kernel, at, r, descriptor, kind),
        _ => Ok(Action::Passthrough),
    }
}

fn send_flags(r: &Registers) -> u64 {
    match r.number() {
        libc::SYS_sendto | libc::SYS_sendmmsg => r.arg(3),
        libc::SYS_sendmsg => r.arg(2),
        _ => 0,
    }
}

fn write_all(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    descriptor: OwnedFd,
    kind: SFlag,
) -> Result<Action, TraceError> {
    let (id, sent) = (kernel.scheduler[at].id, kernel.scheduler[at].transferred);
    let total = match r.number() {
        libc::SYS_sendfile => Some(r.arg(3).min(files::MAX_RW_COUNT)),
        _ => length(id, r),
    };
    let polled: Descriptors = vec![(descriptor.into(), PollFlags::POLLOUT | ERR_OR_HUP)];
    // A datagram socket without a peer is writable even if the recipient's queue is full.
    let is_stream = kind != SFlag::S_IFSOCK || socket_type(&polled[0].0) == Ok(SocketType::STREAM);
    if sent == 0 && is_stream && total.is_some_and(|it| it <= PIPE_BUF) && any_ready(&polled) {
        return Ok(Action::Passthrough);
    }
    let attempt = if sent == 0 { *r } else { rest_of(id, r, sent, kind) };
    let Some(result) = execute_nonblocking(kernel, at, r, attempt, &polled[0].0)? else {
        return Ok(Action::Exited);
    };
    let sent = sent + result.max(0).cast_unsigned();
    if result == EAGAIN && !is_stream && any_ready(&polled) {
        let later = kernel.scheduler.now() + limits::SLEEP_NS_MIN;
        return Ok(Action::Retry(Some(later), Condition::Descheduled));
    }
    if result == EAGAIN || result > 0 && total.is_some_and(|total| sent < total) {
        match block_until_timeout(kernel, at, polled, Timeout::Send) {
            Action::Block(deadline, on) => {
                kernel.scheduler[at].transferred = sent;
                return Ok(Action::Retry(deadline, on));
            }
            timed_out if sent == 0 => return Ok(timed_out),
            _ => {}
        }
    }
    Ok(if sent > 0 { Action::Return(sent.cast_signed()) } else { Action::Done })
}

/// A call that continues a write after `sent` bytes. Ancillary data went with the first byte.
fn rest_of(thread: Pid, r: &Registers, sent: u64, kind: SFlag) -> Registers {
    if r.number() == libc::SYS_sendfile {
        // The kernel has advanced the offset.
        return r.with_arg(3, r.arg(3) - sent);
    }
    let [address, length] = buffers::rest(thread, r, sent);
    let call = if kind == SFlag::S_IFSOCK { libc::SYS_sendto } else { libc::SYS_write };
    // Linux raises no SIGPIPE if part of a socket write has already been sent.
    let flags = send_flags(r) | libc::MSG_NOSIGNAL as u64;
    r.with_number(call).with_args([r.arg(0), address, length, flags, 0, 0])
}

/// Executes a call with `O_NONBLOCK` set on a descriptor. No other tracee runs meanwhile.
fn execute_nonblocking(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    attempt: Registers,
    descriptor: &OwnedFd,
) -> Result<Option<i64>, TraceError> {
    let failed = |errno| TraceError::Own { what: "set O_NONBLOCK", errno };
    let flags = OFlag::from_bits_retain(fcntl(descriptor, FcntlArg::F_GETFL).map_err(failed)?);
    fcntl(descriptor, FcntlArg::F_SETFL(flags | OFlag::O_NONBLOCK)).map_err(failed)?;
    let result = kernel.execute(at, r, attempt);
    fcntl(descriptor, FcntlArg::F_SETFL(flags)).map_err(failed)?;
    result
}

/// Handles `splice`, `tee` and `vmsplice`, which may return short counts.
pub(super) fn sys_splice(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let (from, to, flags) = match r.number() {
        libc::SYS_splice => (Some(r.arg(0)), r.arg(2), 5),
        libc::SYS_tee => (Some(r.arg(0)), r.arg(1), 3),
        _ => (None, r.arg(0), 3),
    };
    let Some(output) = kernel.process(at).dup_fd(to) else { return Ok(Action::Passthrough) };
    let input = from.and_then(|from| kernel.process(at).dup_fd(from));

    input.iter().for_each(|input| files::record_read(kernel, at, input));
    if let Some(pipe) = input.as_ref().and_then(|it| fstat(it).ok()) {
        kernel.pipes.before_read((pipe.st_dev, pipe.st_ino));
    }
    kernel.pipes.drain();
    if let Some(input) = &input
        && let Some(next) = pending_error(kernel, at, input, Timeout::Recv)
    {
        return Ok(next);
    }

    let never_blocks = r.arg(flags) as u32 & libc::SPLICE_F_NONBLOCK != 0;
    // `vmsplice` works in either direction, and an end of a pipe is ready in only one.
    let events = PollFlags::POLLOUT | if from.is_none() { PollFlags::POLLIN } else { ERR_OR_HUP };
    let ends = input.map(|it| (it, PollFlags::POLLIN, Timeout::Recv)).into_iter();
    for (end, events, direction) in ends.chain([(output, events, Timeout::Send)]) {
        let is_pipe = fstat(&end).is_ok_and(|it| it.st_mode & libc::S_IFMT == libc::S_IFIFO);
        let waits = !(is_nonblocking(&end) || is_pipe && never_blocks);
        let polled = vec![(end.into(), events | ERR_OR_HUP)];
        if waits && !any_ready(&polled) {
            return Ok(block_until_timeout(kernel, at, polled, direction));
        }
    }

    if OpenFile::of(kernel, at, to).is_some() {
        return sys_copy(kernel, at, r);
    }
    let Some(output) = kernel.process(at).dup_fd(to) else { return Ok(Action::Passthrough) };
    Ok(execute_nonblocking(kernel, at, r, *r, &output)?.map_or(Action::Exited, |_| Action::Done))
}

/// Handles `copy_file_range`, `sendfile` and `splice`.
pub(super) fn sys_copy(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let [from, from_offset, to, to_offset, count] = match r.number() {
        libc::SYS_sendfile => [r.arg(1), r.arg(2), r.arg(0), 0, r.arg(3)],
        _ => std::array::from_fn(|index| r.arg(index)),
    };
    let source = kernel.process(at).dup_fd(from).inspect(|it| files::record_read(kernel, at, it));
    if source.and_then(|it| fstat(&it).ok()).is_some_and(|it| RANDOM_DEVICES.contains(&it.st_rdev))
    {
        // After EINVAL, programs fall back to read(2), which is emulated.
        return Ok(Action::error(nix::errno::Errno::EINVAL));
    }
    let file = match OpenFile::of(kernel, at, to) {
        Some(file) if file.is_writable() => file,
        None if r.number() == libc::SYS_sendfile => return sys_write(kernel, at, r),
        _ => return Ok(Action::Passthrough),
    };
    if kernel.crash_if_due(at)? {
        return Ok(Action::Exited);
    }
    let id = kernel.scheduler[at].id;
    let offset = |address| tracee::read_u64(id, address);
    // Callers often ask for far more than the source has.
    let available = match OpenFile::of(kernel, at, from) {
        Some(source) => {
            let start = offset(from_offset).or_else(|| source.position());
            start.map(|start| source.size.saturating_sub(start))
        }
        None => kernel.process(at).dup_fd(from).and_then(|it| rustix::io::ioctl_fionread(it).ok()),
    };
    files::write(kernel, at, r, file, offset(to_offset), count.min(available.unwrap_or(count)), 0)
}
