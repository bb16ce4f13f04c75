//! Classifies syscalls for a keyed scheduler.

use std::os::unix::ffi::OsStrExt as _;

use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::syscall_table::{Class, class_of};
use crate::arch::trampoline::NOTIFICATION_BYTES;
use crate::fs::directory::inode_of;
use crate::kernel::digest::hash;
use crate::kernel::state::Kernel;
use crate::limits::TICK_NS;
use crate::patching::patcher::is_patchable;
use crate::patching::vdso::is_in_stubs;
use crate::random::Random;
use crate::scheduler::keys::Role;
use crate::scheduler::looping::{ASIDE, CLOCK_YIELD, POLL, TRANSFER};
use crate::syscalls::open_file::OpenFile;
use crate::syscalls::poll::is_epoll;
use crate::time::Nanos;
use crate::tracee;

pub(crate) fn role_of(kernel: &Kernel, at: usize, r: &Registers) -> Role {
    match r.number() {
        libc::SYS_write | libc::SYS_writev if is_log(kernel, at, r.arg(0)) => Role::Aside,
        libc::SYS_clock_gettime
        | libc::SYS_gettimeofday
        | libc::SYS_time
        | libc::SYS_getrandom
        | libc::SYS_getrusage
        | libc::SYS_times
        | libc::SYS_sysinfo
        | libc::SYS_getcpu
        | libc::SYS_sched_getaffinity
        | libc::SYS_rseq => Role::Aside,

        // The trampolines use the same test.
        libc::SYS_read | libc::SYS_write | libc::SYS_writev if r.arg(2) == NOTIFICATION_BYTES => {
            Role::Wait
        }
        libc::SYS_futex
        | libc::SYS_nanosleep
        | libc::SYS_clock_nanosleep
        | libc::SYS_sched_yield
        | libc::SYS_poll
        | libc::SYS_ppoll
        | libc::SYS_select
        | libc::SYS_pselect6
        | libc::SYS_pause
        | libc::SYS_rt_sigsuspend
        | libc::SYS_rt_sigtimedwait
        | libc::SYS_wait4
        | libc::SYS_waitid
        | libc::SYS_exit => Role::Wait,
        call if is_epoll(call) => Role::Wait,
        _ => Role::Io,
    }
}

fn is_log(kernel: &Kernel, at: usize, descriptor: u64) -> bool {
    let process = kernel.process(at);
    match (descriptor, kernel.programs[process.program].stdout_inode) {
        (1, Some(pipe)) => process.dup_fd(1).and_then(|it| inode_of(&it).ok()) != Some(pipe),
        _ => matches!(descriptor, 1 | 2),
    }
}

/// The delay of a thread whose host has read the clock so often that its readings could overtake
/// a message.
pub(crate) fn lead_delay(kernel: &Kernel, at: usize, r: &Registers) -> Option<Nanos> {
    let always_stops = !is_patchable(r) || kernel.scheduler[at].idling.until_sample() == 0;
    Some(kernel.clock_lead(at)).filter(|lead| always_stops && *lead > 2 * TICK_NS)
}

/// Counts a new syscall towards its thread's loop, and returns the thread's delay.
pub(crate) fn loop_delay(kernel: &mut Kernel, at: usize, r: &Registers) -> Option<Nanos> {
    // Transfers of files never bypass the tracer, and are almost always useful work.
    let is_file = kernel.scheduler[at].looping.is_long()
        && matches!(r.number(), libc::SYS_read | libc::SYS_write | libc::SYS_writev)
        && OpenFile::of(kernel, at, r.arg(0)).is_some();

    // Time must pass beside a loop that only computes and reads the clock, as Go's garbage collector may.
    let is_clock_yield = kernel.scheduler.is_keyed() && is_in_stubs(r.ip());
    let thread = &mut kernel.scheduler[at];
    let weight = match thread.role? {
        Role::Aside => return thread.looping.count(None, ASIDE),
        _ if is_clock_yield && r.number() == libc::SYS_sched_yield => {
            return thread.looping.count(None, CLOCK_YIELD);
        }
        // Some programs close every descriptor up to a limit, which differs between machines.
        _ if r.number() == libc::SYS_close => return None,
        _ if is_file => return thread.looping.count(None, ASIDE),
        // The schedule must not depend on which syscalls bypass the tracer.
        _ if is_patchable(r) => return thread.looping.count(None, TRANSFER),
        Role::Io if class_of(r.number()) != Class::Filtered => TRANSFER,
        Role::Io | Role::Wait => POLL,
    };

    let path = |index| {
        tracee::read_path(thread.id, r.arg(index)).map_or(0, |it| hash(it.as_os_str().as_bytes()))
    };
    let object = match r.number() {
        libc::SYS_open | libc::SYS_stat | libc::SYS_lstat | libc::SYS_unlink => [path(0), 0],
        libc::SYS_openat | libc::SYS_newfstatat | libc::SYS_statx | libc::SYS_unlinkat => {
            [path(1), r.arg(0)]
        }
        libc::SYS_pread64 | libc::SYS_pwrite64 | libc::SYS_preadv | libc::SYS_pwritev => {
            [r.arg(0), r.arg(3)]
        }
        // Addresses move with allocations, so only a descriptor counts.
        _ => [r.arg(0).min(1 << 20), 0],
    };
    // Each call of glibc's localtime(3) checks this file.
    if object[0] == hash(b"/etc/localtime") {
        return thread.looping.count(None, ASIDE);
    }
    thread.looping.count(Some(Random::keyed(r.number() as u64, object).next()), weight)
}
