//! Reads: blocking descriptors, random devices and `/proc`.

use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::libc;
use nix::poll::PollFlags;
use nix::sys::stat::SFlag;
use nix::unistd::{Whence, lseek};
use rustix::net::SocketType;
use rustix::net::sockopt::{Timeout, socket_type};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::clock::host::ClockKind;
use crate::error::TraceError;
use crate::fs::file::{link_of, proc_path};
use crate::fs::procfs;
use crate::kernel::state::Kernel;
use crate::limits;
use crate::network::socket::is_nonblocking;
use crate::scheduler::thread::Thread;
use crate::scheduler::wakeups::any_ready;
use crate::syscalls::action::Action;
use crate::syscalls::buffers::{self, gather, length, scatter};
use crate::syscalls::poll::{ERR_OR_HUP, has_ready_signalfd};
use crate::syscalls::socket_io::{block_until_timeout, pending_error};
use crate::time::SECOND;
use crate::tracee;

/// Device numbers of `/dev/random` and `/dev/urandom`.
pub(super) const RANDOM_DEVICES: [u64; 2] = [libc::makedev(1, 8), libc::makedev(1, 9)];

/// Longer reads from the random devices return a short count.
const RANDOM_BYTES_MAX: u64 = 32 << 20;

const READABLE: PollFlags = PollFlags::POLLIN.union(ERR_OR_HUP);

/// The position of the `MSG_*` flags among the arguments.
fn flags_argument(r: &Registers) -> Option<usize> {
    match r.number() {
        libc::SYS_recvfrom | libc::SYS_recvmmsg => Some(3),
        libc::SYS_recvmsg => Some(2),
        _ => None,
    }
}

fn flags(r: &Registers) -> i32 {
    flags_argument(r).map_or(0, |at| r.arg(at) as i32)
}

/// Whether a receive blocks until its buffer is full.
fn wants_all(r: &Registers, socket: &OwnedFd) -> bool {
    let wants = |flag| flags(r) & (flag | libc::MSG_DONTWAIT | libc::MSG_PEEK) == flag;
    match r.number() {
        // MSG_WAITALL has no effect on datagram sockets.
        libc::SYS_recvfrom | libc::SYS_recvmsg => {
            wants(libc::MSG_WAITALL) && socket_type(socket) == Ok(SocketType::STREAM)
        }
        libc::SYS_recvmmsg => r.arg(3) as i32 & libc::MSG_WAITFORONE == 0 && wants(0),
        _ => false,
    }
}

pub(super) fn sys_read(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let (descriptor, file) = match buffers::descriptor(kernel, at, &r) {
        Ok(found) => found,
        Err(end) => return Ok(end),
    };

    let kind = SFlag::from_bits_truncate(file.st_mode) & SFlag::S_IFMT;
    match kind {
        SFlag::S_IFREG => {
            kernel.outside.read(kernel.actor(at), &descriptor, &file);
            // Files of procfs have size 0.
            let emulated = (file.st_size == 0).then(|| read_proc(kernel, at, &r, &descriptor));
            emulated.flatten().map_or_else(|| read_file(kernel, at, &r), Ok)
        }
        SFlag::S_IFDIR => Ok(Action::Passthrough),

        SFlag::S_IFCHR if RANDOM_DEVICES.contains(&file.st_rdev) => {
            let id = kernel.scheduler[at].id;
            let Some(length) = length(id, &r) else { return Ok(Action::Passthrough) };
            let mut bytes = vec![0; length.min(RANDOM_BYTES_MAX) as usize];
            kernel.random_of(at).fill(&mut bytes);
            Ok(copied(scatter(id, &r, &bytes)))
        }

        // A positional read either fails with ESPIPE, or reads from a device that does not block.
        _ if offset(&r).is_some() => Ok(Action::Passthrough),
        SFlag::S_IFSOCK
            if let Some(done) =
                super::netlink::receive(kernel, at, &r, (&descriptor, file.st_ino), flags(&r)) =>
        {
            Ok(done)
        }
        _ => {
            kernel.pipes.before_read((file.st_dev, file.st_ino));
            if let Some(next) = pending_error(kernel, at, &descriptor, Timeout::Recv) {
                return Ok(next);
            }
            if is_nonblocking(&descriptor) {
                kernel.patcher.mark_nonblocking(&kernel.scheduler[at], &r, &descriptor, kind);
                return Ok(Action::Passthrough);
            }
            let waits_for_all = wants_all(&r, &descriptor);
            match wait_to_read(kernel, at, &r, descriptor) {
                Action::Passthrough if waits_for_all => receive_all(kernel, at, r),
                next => Ok(next),
            }
        }
    }
}

fn copied(bytes: Option<usize>) -> Action {
    bytes.map_or(Action::error(Errno::EFAULT), |bytes| Action::Return(bytes as i64))
}

/// The explicit file offset of a read.
fn offset(r: &Registers) -> Option<u64> {
    match r.number() {
        libc::SYS_pread64 | libc::SYS_preadv => Some(r.arg(3)),
        libc::SYS_preadv2 => Some(r.arg(3)).filter(|it| *it != u64::MAX),
        _ => None,
    }
}

/// Reads natively, and notes the data in the journal.
fn read_file(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<Action, TraceError> {
    if !kernel.keeps_journal() {
        return Ok(Action::Passthrough);
    }
    let Some(result) = kernel.execute(at, r, *r)? else { return Ok(Action::Exited) };
    let id = kernel.scheduler[at].id;
    let data = gather(id, r, limits::HASHED_BYTES_MAX.min(result.max(0) as usize));
    kernel.note_input(at, &data, || ("content", tracee::path_of_fd(id, r.arg(0))));
    Ok(Action::Done)
}

/// Emulates a read from [`procfs`]. `None` if the file needs no normalization.
fn read_proc(kernel: &mut Kernel, at: usize, r: &Registers, file: &OwnedFd) -> Option<Action> {
    let (id, path) = (kernel.scheduler[at].id, link_of(file).ok()?);
    if !path.starts_with("/proc") && !path.starts_with("/sys") {
        return None;
    }

    let Thread { number, host, .. } = kernel.scheduler[at];
    let from = offset(r).or_else(|| Some(lseek(file, 0, Whence::SeekCur).ok()?.cast_unsigned()))?;
    // Offsets refer to the normalized text, so successive partial reads must see the same text.
    let begun = kernel.proc_text.take_if(|it| from > 0 && (it.0, &it.1) == (number, &path));

    let read = || std::fs::read_to_string(proc_path(file)).ok();
    let program = kernel.process(at).program;
    let text = match (begun, path.to_str()?) {
        (Some((.., text)), _) => text,
        (_, "/proc/sys/kernel/random/uuid") => procfs::uuid(kernel.random_of(at)),
        (_, "/proc/sys/kernel/random/boot_id") => procfs::boot_id(host),
        (_, "/proc/stat") => {
            let [real, uptime] = [ClockKind::Real, ClockKind::Monotonic]
                .map(|kind| kernel.host(at).clock.read(kind, kernel.scheduler.now()));
            procfs::system_stat(kernel.scheduler.processors(), real.saturating_sub(uptime) / SECOND)
        }
        (_, path) if path.ends_with("/net/tcp") => kernel.network.table(host, false),
        (_, path) if path.ends_with("/net/tcp6") => kernel.network.table(host, true),
        (_, path) if path.ends_with("/mountinfo") || path.ends_with("/mounts") => {
            let real = std::fs::read(format!("/proc/{id}/mountinfo")).ok()?;
            let real = String::from_utf8_lossy(&real).into_owned();
            let table = match &kernel.programs[program].mount_points {
                Some(own) => procfs::own_mounts(&real, own),
                None => real,
            };
            let table = procfs::mounts(&table, &mut kernel.inodes)?;
            if path.ends_with("/mounts") { procfs::as_fstab(&table) } else { table }
        }
        (_, path) if let Some(text) = procfs::fixed(path) => text.to_owned(),
        (_, path)
            if procfs::describes_computer(path)
                && let Some(computer) = &mut kernel.view.computer =>
        {
            let text = procfs::normalize(path, 0, read).or_else(read)?;
            computer.procfs.entry(path.to_owned()).or_insert(text).clone()
        }
        (_, path) => {
            let text = procfs::normalize(path, kernel.scheduler.now(), read);
            if text.is_none() && !procfs::is_stable(path) {
                let what = format!("read {path}, which shows changing state of the real kernel");
                kernel.caveat(at, what, true);
            }
            text?
        }
    };

    let rest = text.as_bytes().get(from as usize..).unwrap_or_default();
    let count = scatter(id, r, rest);
    if offset(r).is_none() {
        lseek(file, (from + count.unwrap_or(0) as u64).cast_signed(), Whence::SeekSet).ok()?;
    }
    kernel.note_input(at, &rest[..count.unwrap_or(0)], || ("content", path.clone()));
    kernel.proc_text = Some((number, path, text));
    Some(copied(count))
}

/// Blocks in the scheduler instead of the kernel.
fn wait_to_read(kernel: &mut Kernel, at: usize, r: &Registers, descriptor: OwnedFd) -> Action {
    let never_blocks = libc::MSG_DONTWAIT | libc::MSG_ERRQUEUE | libc::MSG_OOB;
    let is_empty = r.number() == libc::SYS_read && r.arg(2) == 0;
    let has_nowait = r.number() == libc::SYS_preadv2 && r.arg(5) as i32 & libc::RWF_NOWAIT != 0;
    if is_empty || has_nowait || flags(r) & never_blocks != 0 {
        return Action::Passthrough;
    }
    let descriptors = vec![(descriptor.into(), READABLE)];
    if any_ready(&descriptors) || has_ready_signalfd(kernel, at, &descriptors) {
        return Action::Passthrough;
    }
    block_until_timeout(kernel, at, descriptors, Timeout::Recv)
}

/// Emulates `MSG_WAITALL` with repeated non-blocking receives.
fn receive_all(kernel: &mut Kernel, at: usize, r: Registers) -> Result<Action, TraceError> {
    let (id, flags) = (kernel.scheduler[at].id, flags(&r) as u64);
    if r.number() == libc::SYS_recvmmsg {
        let some = r.with_arg(3, flags | libc::MSG_WAITFORONE as u64);
        let received = kernel.execute(at, &r, some)?;
        return Ok(received.map_or(Action::Exited, |_| Action::Done));
    }
    let before = kernel.scheduler[at].transferred;
    let flags = flags & !(libc::MSG_WAITALL as u64) | libc::MSG_DONTWAIT as u64;
    let [address, room] = buffers::rest(id, &r, before);
    // Ancillary data comes with the first byte.
    let rest = match flags_argument(&r).filter(|_| before == 0) {
        Some(argument) => r.with_arg(argument, flags),
        None => r.with_number(libc::SYS_recvfrom).with_args([r.arg(0), address, room, flags, 0, 0]),
    };
    let Some(now) = kernel.execute(at, &r, rest)? else { return Ok(Action::Exited) };
    let received = before + now.max(0).cast_unsigned();
    if now > 0 && length(id, &r).is_some_and(|wanted| received < wanted) {
        kernel.scheduler[at].transferred = received;
        let polled = kernel.process(at).dup_fd(r.arg(0)).map(|it| (it.into(), READABLE));
        return Ok(match block_until_timeout(kernel, at, Vec::from_iter(polled), Timeout::Recv) {
            Action::Block(deadline, on) => Action::Retry(deadline, on),
            timed_out => timed_out,
        });
    }
    Ok(if received > 0 { Action::Return(received.cast_signed()) } else { Action::Done })
}
