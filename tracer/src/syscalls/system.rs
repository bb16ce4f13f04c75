//! Deterministic system information and randomness.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::syscalls::action::Action;
use crate::time::SECOND;
use crate::tracee;

pub(super) const RUSAGE_BYTES: usize = 144;
const SYSINFO_BYTES: usize = 112;
/// The reported disk size and inode count.
const DISK_BYTES: u64 = 100 << 30;
const FILES: u64 = 1 << 24;
const GETRANDOM_BYTES_MAX: u64 = 32 << 20;
/// Flags of `getrandom` that exclude each other.
const BOTH_SOURCES: u32 = libc::GRND_RANDOM | libc::GRND_INSECURE;
/// The reported RAM size.
const MEMORY_BYTES: u64 = 8 << 30;

pub(super) fn system_info(kernel: &mut Kernel, thread: usize, r: &Registers) -> Action {
    let id = kernel.scheduler[thread].id;
    let write = |address: u64, bytes: &[u8]| address == 0 || tracee::write(id, address, bytes);

    let (written, result) = match r.number() {
        libc::SYS_getrandom if r.arg(2) as u32 & BOTH_SOURCES == BOTH_SOURCES => {
            return Action::error(Errno::EINVAL);
        }
        libc::SYS_getrandom => {
            let length = r.arg(1).min(GETRANDOM_BYTES_MAX) as usize;
            let mut bytes = vec![0; length];
            kernel.random_of(thread).fill(&mut bytes);
            (tracee::write(id, r.arg(0), &bytes), length as i64)
        }
        libc::SYS_sched_getaffinity if r.arg(1) >= 8 => {
            let processors = (1u64 << kernel.scheduler.processors()) - 1;
            (write(r.arg(2), &processors.to_le_bytes()), 8)
        }
        libc::SYS_sched_getaffinity => return Action::error(Errno::EINVAL),
        // Ignored, so that the run stays pinned to its CPU.
        libc::SYS_sched_setaffinity => (true, 0),
        libc::SYS_getcpu => (write(r.arg(0), &[0; 4]) && write(r.arg(1), &[0; 4]), 0),
        libc::SYS_getrusage if !(-1..=1).contains(&(r.arg(0) as i32)) => {
            return Action::error(Errno::EINVAL);
        }
        // CPU time is reported as zero.
        libc::SYS_getrusage => (write(r.arg(1), &[0; RUSAGE_BYTES]), 0),
        libc::SYS_times => {
            (write(r.arg(0), &[0; 32]), (kernel.scheduler.now() / 10_000_000) as i64)
        }

        libc::SYS_sysinfo => {
            let mut bytes = [0; SYSINFO_BYTES];
            let mut put = |offset: usize, value: u64| {
                bytes[offset..offset + 8].copy_from_slice(&value.to_le_bytes());
            };
            // `uptime`, `totalram` and `freeram`.
            put(0, 10 + kernel.scheduler.now() / SECOND);
            put(32, MEMORY_BYTES);
            put(40, MEMORY_BYTES / 2);
            // `procs` and `mem_unit`.
            bytes[80] = 1;
            bytes[104] = 1;
            (write(r.arg(0), &bytes), 0)
        }
        libc::SYS_rseq => return Action::error(Errno::ENOSYS),
        call => unreachable!("the table lists syscall {call} as emulated, but it has no handler"),
    };

    if written { Action::Return(result) } else { Action::error(Errno::EFAULT) }
}

/// Reports a half-full file system of constant size.
pub(super) fn sys_statfs(
    kernel: &mut Kernel,
    thread: usize,
    r: Registers,
) -> Result<Action, TraceError> {
    let Some(found) = kernel.execute(thread, &r, r)? else { return Ok(Action::Exited) };
    let id = kernel.scheduler[thread].id;
    if found == 0
        && let Some(block) = tracee::read_u64(id, r.arg(1) + 8).filter(|block| *block > 0)
    {
        let blocks = DISK_BYTES / block;
        // f_blocks, f_bfree, f_bavail, f_files, f_ffree.
        let figures = [blocks, blocks / 2, blocks / 2, FILES, FILES / 2];
        let bytes: Vec<u8> = figures.iter().flat_map(|figure| figure.to_le_bytes()).collect();
        tracee::write(id, r.arg(1) + 16, &bytes);
    }
    Ok(Action::Done)
}
