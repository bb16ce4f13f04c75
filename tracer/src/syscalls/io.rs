//! Read, write and sync syscalls: blocking I/O and crash points.

use std::os::fd::{AsRawFd as _, OwnedFd};

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::stat::{SFlag, fstat};
use nix::unistd::{Pid, Whence, lseek};
use rustix::net::SocketType;
use rustix::net::sockopt::{Timeout, socket_type};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::fs::procfs;
use crate::kernel::state::Kernel;
use crate::network::socket::{is_nonblocking, socket_cookie};
use crate::scheduler::thread::Sink;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::files;
use crate::syscalls::poll::ERR_OR_HUP;
use crate::syscalls::tcp::{block_until_timeout, pending_error};
use crate::syscalls::udp::send_datagrams;
use crate::tracee;

/// Device numbers of `/dev/random` and `/dev/urandom`.
const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

/// A writable pipe or socket accepts at least this many bytes without blocking.
const PIPE_BUF: u64 = 4_096;

/// Whether a receive blocks until its buffer is full.
fn wants_all(r: &Registers, socket: &OwnedFd) -> bool {
    let wants = |flag| r.arg(3) as i32 & (flag | libc::MSG_DONTWAIT | libc::MSG_PEEK) == flag;
    match r.number() {
        // MSG_WAITALL has no effect on datagram sockets.
        libc::SYS_recvfrom => {
            wants(libc::MSG_WAITALL) && socket_type(socket) == Ok(SocketType::STREAM)
        }
        libc::SYS_recvmmsg => r.arg(3) as i32 & libc::MSG_WAITFORONE == 0 && wants(0),
        _ => false,
    }
}

pub(super) fn sys_read(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let process = kernel.process(at);
    let Some(descriptor) = process.dup_fd(r.arg(0)) else { return Ok(Action::Passthrough) };
    let Ok(file) = fstat(&descriptor) else { return Ok(Action::Passthrough) };
    let kind = SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT;
    match kind {
        // procfs files have size 0.
        SFlag::S_IFREG if file.st_size == 0 && r.number() == libc::SYS_read => {
            let path = std::fs::read_link(format!("/proc/self/fd/{}", descriptor.as_raw_fd()));
            let path = path.unwrap_or_default();
            let path = path.to_str().filter(|path| path.starts_with("/proc/"));
            let read = path.and_then(|path| read_proc(kernel, at, &r, path, &descriptor));
            Ok(read.unwrap_or(Action::Passthrough))
        }
        SFlag::S_IFREG | SFlag::S_IFDIR => Ok(Action::Passthrough),
        _ => {
            if let Some(next) = pending_error(kernel, at, &descriptor, Timeout::Recv) {
                return Ok(next);
            }
            let is_nonblocking = is_nonblocking(&descriptor);
            if is_nonblocking {
                kernel.patcher.mark_nonblocking(&kernel.scheduler[at], &r, &descriptor, kind);
            }
            let waits_for_all = !is_nonblocking && wants_all(&r, &descriptor);
            match wait_to_read(kernel, at, &r, descriptor, file.st_rdev) {
                Action::Passthrough if waits_for_all => receive_all(kernel, at, r),
                next => Ok(next),
            }
        }
    }
}

/// Emulates a read from [`procfs`]. `None` if the file needs no normalization.
fn read_proc(
    kernel: &Kernel,
    at: usize,
    r: &Registers,
    path: &str,
    descriptor: &OwnedFd,
) -> Option<Action> {
    // Read from the start: offsets refer to the normalized text.
    let text = std::fs::read(format!("/proc/self/fd/{}", descriptor.as_raw_fd())).ok()?;
    let normalize =
        procfs::normalize(path, &String::from_utf8_lossy(&text), kernel.scheduler.now())?;
    let from = lseek(descriptor, 0, Whence::SeekCur).ok()?;
    let rest = normalize.as_bytes().get(usize::try_from(from).ok()?..).unwrap_or_default();
    let part = &rest[..rest.len().min(r.arg(2) as usize)];
    lseek(descriptor, from + part.len() as i64, Whence::SeekSet).ok()?;
    Some(match tracee::write(kernel.scheduler[at].id, r.arg(1), part) {
        true => Action::Return(part.len() as i64),
        false => Action::error(Errno::EFAULT),
    })
}

/// Blocks in the scheduler instead of the kernel. Also emulates the random devices.
fn wait_to_read(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
    descriptor: OwnedFd,
    device: u64,
) -> Action {
    if r.number() == libc::SYS_read && RANDOM_DEVICES.contains(&device) {
        let mut bytes = vec![0; r.arg(2).min(1 << 20) as usize];
        kernel.random_of(at).fill(&mut bytes);
        return match tracee::write(kernel.scheduler[at].id, r.arg(1), &bytes) {
            true => Action::Return(bytes.len() as i64),
            false => Action::error(Errno::EFAULT),
        };
    }
    let flags = match r.number() {
        libc::SYS_recvfrom | libc::SYS_recvmmsg => r.arg(3),
        libc::SYS_recvmsg => r.arg(2),
        _ => 0,
    };
    if is_nonblocking(&descriptor) || flags as i32 & libc::MSG_DONTWAIT != 0 {
        return Action::Passthrough;
    }
    let descriptors = vec![(descriptor.into(), PollFlags::POLLIN | ERR_OR_HUP)];
    if any_ready(&descriptors) {
        return Action::Passthrough;
    }
    block_until_timeout(kernel, at, descriptors, Timeout::Recv)
}

/// Emulates `MSG_WAITALL` with repeated non-blocking receives.
fn receive_all(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let [buffer, wanted, flags] = [1, 2, 3].map(|index| r.arg(index));
    if r.number() == libc::SYS_recvmmsg {
        let some = r.with_arg(3, flags | libc::MSG_WAITFORONE as u64);
        let received = kernel.execute(at, &r, some)?;
        return Ok(received.map_or(Action::Exited, |_| Action::Done));
    }
    let before = std::mem::take(&mut kernel.scheduler[at].received);
    let flags = flags & !(libc::MSG_WAITALL as u64) | libc::MSG_DONTWAIT as u64;
    let rest = r.with_arg(1, buffer + before).with_arg(2, wanted - before).with_arg(3, flags);
    let Some(now) = kernel.execute(at, &r, rest)? else { return Ok(Action::Exited) };
    let received = before + now.max(0).cast_unsigned();
    if now > 0 && received < wanted {
        kernel.scheduler[at].received = received;
        kernel.restart_syscall(at, &r)?;
    } else if received > 0 {
        kernel.override_result(at, received.cast_signed())?;
    }
    Ok(Action::Done)
}

/// Blocks in the scheduler instead of the kernel. A write to a regular file is a crash point.
pub(super) fn sys_write(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    let process = kernel.process(at);
    let Some(descriptor) = process.dup_fd(r.arg(0)) else { return Ok(Action::Passthrough) };
    let Ok(file) = fstat(&descriptor) else { return Ok(Action::Passthrough) };
    let kind = SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT;
    match kind {
        // stdout and stderr are logs, not data files.
        SFlag::S_IFREG if r.arg(0) > 2 => return change_file(kernel, at, r),
        SFlag::S_IFREG => {
            files::leave_intact(kernel, at, &descriptor, "written through stdout or stderr")?;
            return Ok(Action::Passthrough);
        }
        SFlag::S_IFIFO | SFlag::S_IFSOCK => {}
        _ => return Ok(Action::Passthrough),
    }
    if let Some(next) = pending_error(kernel, at, &descriptor, Timeout::Send) {
        return Ok(next);
    }
    if let Some(next) = send_datagrams(kernel, at, r, &descriptor) {
        return Ok(next);
    }
    let flags = match r.number() {
        libc::SYS_sendto | libc::SYS_sendmmsg => r.arg(3),
        libc::SYS_sendmsg => r.arg(2),
        _ => 0,
    };
    if is_nonblocking(&descriptor) {
        kernel.patcher.mark_nonblocking(&kernel.scheduler[at], r, &descriptor, kind);
        return Ok(Action::Passthrough);
    }
    if flags as i32 & libc::MSG_DONTWAIT != 0 {
        return Ok(Action::Passthrough);
    }
    let descriptors = vec![(descriptor.into(), PollFlags::POLLOUT | ERR_OR_HUP)];
    if !any_ready(&descriptors) {
        return Ok(block_until_timeout(kernel, at, descriptors, Timeout::Send));
    }
    // A larger write can block although the descriptor is writable.
    if length(kernel.scheduler[at].id, r).is_none_or(|bytes| bytes > PIPE_BUF) {
        let mut connection = || {
            let cookie = socket_cookie(&descriptors[0].0)?;
            kernel.network.socket(cookie)?.connection
        };
        kernel.scheduler[at].writes_to = Some(match connection() {
            Some((connection, side)) => Sink::Connection(connection, side),
            None => Sink::Stdout,
        });
    }
    Ok(Action::Passthrough)
}

/// Handles a write, sync or resize of a file, which is a crash point.
pub(super) fn change_file(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<Action, TraceError> {
    super::disk_faults::intercept(kernel, at, r, files::apply)
}

/// The length of a pending write, if known.
pub(super) fn length(thread: Pid, r: &Registers) -> Option<u64> {
    match r.number() {
        libc::SYS_write | libc::SYS_pwrite64 | libc::SYS_sendto => Some(r.arg(2)),
        libc::SYS_writev | libc::SYS_pwritev | libc::SYS_pwritev2 => {
            (0..r.arg(2)).map(|part| tracee::read_u64(thread, r.arg(1) + 16 * part + 8)).sum()
        }
        _ => None,
    }
}
