//! The descriptors and buffers of read and write syscalls.

use std::os::fd::OwnedFd;

use nix::errno::Errno;
use nix::libc;
use nix::sys::stat::{FileStat, fstat};
use nix::unistd::Pid;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::tracee;

const UIO_MAXIOV: u64 = 1_024;

/// The descriptor of a read or write, or the action that completes the syscall. A blocked syscall
/// returns if another thread has closed its descriptor, whose number may have been reused.
pub(super) fn descriptor(
    kernel: &mut Kernel,
    at: usize,
    r: &Registers,
) -> Result<(OwnedFd, FileStat), Action> {
    let found = kernel.process(at).dup_fd(r.arg(0)).and_then(|it| Some((fstat(&it).ok()?, it)));
    let inode = found.as_ref().map(|(status, _)| (status.st_dev, status.st_ino));
    let thread = &mut kernel.scheduler[at];
    if std::mem::replace(&mut thread.file, inode).is_some_and(|before| Some(before) != inode) {
        return Err(match thread.transferred {
            0 => Action::error(Errno::EBADF),
            bytes => Action::Return(bytes.cast_signed()),
        });
    }
    found.map(|(status, it)| (it, status)).ok_or(Action::Passthrough)
}

/// The unused part of the current buffer, after `done` bytes have been transferred.
pub(super) fn rest(thread: Pid, r: &Registers, mut done: u64) -> [u64; 2] {
    let rest = buffers(thread, r).into_iter().flatten().find_map(|[address, length]| {
        let skipped = done.min(length);
        done -= skipped;
        (skipped < length).then_some([address + skipped, length - skipped])
    });
    rest.unwrap_or_default()
}

/// The addresses and lengths of the buffers. `None` if the syscall has no buffers, or will fail.
pub(super) fn buffers(thread: Pid, r: &Registers) -> Option<Vec<[u64; 2]>> {
    let [vector, count] = match r.number() {
        libc::SYS_read
        | libc::SYS_pread64
        | libc::SYS_write
        | libc::SYS_pwrite64
        | libc::SYS_recvfrom
        | libc::SYS_sendto => return Some(vec![[r.arg(1), r.arg(2)]]),
        libc::SYS_readv
        | libc::SYS_preadv
        | libc::SYS_preadv2
        | libc::SYS_writev
        | libc::SYS_pwritev
        | libc::SYS_pwritev2 => [r.arg(1), r.arg(2) & 0xffff_ffff],
        libc::SYS_recvmsg | libc::SYS_sendmsg => {
            tracee::read_pair(thread, r.arg(1).wrapping_add(16))?
        }
        _ => return None,
    };
    let parts = (0..count).map(|part| tracee::read_pair(thread, vector.wrapping_add(16 * part)));
    (count <= UIO_MAXIOV).then(|| parts.collect())?
}

/// The total length, if known.
pub(super) fn length(thread: Pid, r: &Registers) -> Option<u64> {
    buffers(thread, r)?.iter().try_fold(0_u64, |sum, [_, length]| sum.checked_add(*length))
}

/// The first bytes of the buffers, as far as they are readable.
pub(super) fn gather(thread: Pid, r: &Registers, most: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for [address, length] in buffers(thread, r).into_iter().flatten() {
        let before = bytes.len();
        bytes.resize(before + (most - before).min(length as usize), 0);
        tracee::read_into(thread, address, &mut bytes[before..]);
    }
    bytes
}

/// Fills the buffers. Returns how many bytes fit, or `None` for a bad address.
pub(super) fn scatter(thread: Pid, r: &Registers, bytes: &[u8]) -> Option<usize> {
    let mut rest = bytes;
    for [address, length] in buffers(thread, r)? {
        let part = rest.split_off(..rest.len().min(length as usize))?;
        tracee::write(thread, address, part).then_some(())?;
    }
    Some(bytes.len() - rest.len())
}
