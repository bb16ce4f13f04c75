//! The flags that each emulated syscall accepts.
//!
//! A handler that drops a flag makes the call succeed without the flag's effect, and Linux keeps
//! adding flags. So a flag reaches a handler only if a rule lists it. The numbers of commands, such
//! as a futex operation or a socket option, are left to the handlers.
//!
//! `mmap`, `unshare`, `fcntl`, `ioctl` and the polls have no rule: the kernel executes them with
//! their flags, and the tracer has no model that a new flag could contradict.

use nix::errno::Errno;
use nix::libc::{self, c_int};

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::signatures::name_of;
use crate::kernel::state::Kernel;
use crate::syscalls::{tcp, udp};

/// The bits of `futex`'s second argument that hold the operation. `libc::FUTEX_CMD_MASK` would also
/// remove flags that the tracer lacks.
pub(super) const FUTEX_OPERATION: c_int = 0x7f;

// The `libc` crate lacks these, or has glibc's value instead of the kernel's.
const O_LARGEFILE: c_int = 0o100_000;
const RWF_NOSIGNAL: c_int = 0x100;
const FALLOC_FL_WRITE_ZEROES: c_int = 0x80;
const MSG_BATCH: c_int = 0x4_0000;
/// `PIDFD_SIGNAL_THREAD`, `PIDFD_SIGNAL_THREAD_GROUP` and `PIDFD_SIGNAL_PROCESS_GROUP`.
const PIDFD_SIGNAL_SCOPES: c_int = 0x7;

const SOCKET_FLAGS: c_int = libc::SOCK_CLOEXEC | libc::SOCK_NONBLOCK;
const STAT_FLAGS: c_int = libc::AT_SYMLINK_NOFOLLOW
    | libc::AT_NO_AUTOMOUNT
    | libc::AT_EMPTY_PATH
    | libc::AT_STATX_SYNC_TYPE;
const WAIT_FLAGS: c_int = libc::WNOHANG
    | libc::WUNTRACED
    | libc::WCONTINUED
    | libc::__WNOTHREAD
    | libc::__WCLONE
    | libc::__WALL;

const SENDS: &[Argument] =
    &[(libc::SYS_sendto, 3), (libc::SYS_sendmsg, 2), (libc::SYS_sendmmsg, 3)];
const RECEIVES: &[Argument] =
    &[(libc::SYS_recvfrom, 3), (libc::SYS_recvmsg, 2), (libc::SYS_recvmmsg, 3)];

/// A syscall, and the position of its flags.
type Argument = (i64, usize);

/// The descriptors to which a rule applies.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    Any,
    SimulatedTcp,
    RoutedUdp,
}

#[derive(Clone, Copy)]
pub(super) struct Rule {
    arguments: &'static [Argument],
    target: Target,
    /// The flags that the handler implements, or that have no effect which it could miss.
    accepted: c_int,
    /// Linux's error for an unknown flag. `None` if the call proceeds, with a caveat only.
    errno: Option<Errno>,
}

const fn refusing(errno: Errno, arguments: &'static [Argument], accepted: c_int) -> Rule {
    Rule { arguments, target: Target::Any, accepted, errno: Some(errno) }
}

/// A rule for a call in which Linux ignores unknown flags, so that correct programs may pass them.
const fn reporting(arguments: &'static [Argument], accepted: c_int) -> Rule {
    Rule { arguments, target: Target::Any, accepted, errno: None }
}

/// The `RWF_*` flags, which the requests of `io_submit` have too. `RWF_HIPRI` and `RWF_DONTCACHE`
/// are hints. `RWF_ATOMIC` is refused, because a simulated power loss may tear any write.
pub(super) const READ_WRITE: Rule = refusing(
    Errno::EOPNOTSUPP,
    &[(libc::SYS_preadv2, 5), (libc::SYS_pwritev2, 5)],
    libc::RWF_DSYNC
        | libc::RWF_SYNC
        | libc::RWF_APPEND
        | libc::RWF_NOAPPEND
        | libc::RWF_NOWAIT
        | RWF_NOSIGNAL
        | libc::RWF_HIPRI
        | libc::RWF_DONTCACHE,
);

/// A call must satisfy each of its rules. The first that it breaks decides.
const RULES: &[Rule] = &[
    refusing(
        Errno::ENOSYS,
        &[(libc::SYS_futex, 1)],
        FUTEX_OPERATION | libc::FUTEX_PRIVATE_FLAG | libc::FUTEX_CLOCK_REALTIME,
    ),
    // The seeded generator never blocks, and is the same for every source.
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_getrandom, 2)],
        (libc::GRND_NONBLOCK | libc::GRND_RANDOM | libc::GRND_INSECURE).cast_signed(),
    ),
    //
    // Timers.
    reporting(&[(libc::SYS_clock_nanosleep, 1), (libc::SYS_timer_settime, 1)], libc::TIMER_ABSTIME),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_timerfd_create, 1)],
        libc::TFD_CLOEXEC | libc::TFD_NONBLOCK,
    ),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_timerfd_settime, 1)],
        libc::TFD_TIMER_ABSTIME | libc::TFD_TIMER_CANCEL_ON_SET,
    ),
    // A jump of the clock cancels no timer. Event loops such as libev set `TFD_TIMER_CANCEL_ON_SET`
    // at their start and need it only at a jump, so it is not refused.
    reporting(&[(libc::SYS_timerfd_settime, 1)], libc::TFD_TIMER_ABSTIME),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_eventfd2, 1)],
        libc::EFD_CLOEXEC | libc::EFD_NONBLOCK | libc::EFD_SEMAPHORE,
    ),
    //
    // Sockets.
    refusing(Errno::EINVAL, &[(libc::SYS_socket, 1)], tcp::SOCK_TYPE_MASK | SOCKET_FLAGS),
    refusing(Errno::EINVAL, &[(libc::SYS_accept4, 3)], SOCKET_FLAGS),
    // The simulated network has no urgent data, and does not join sends into one datagram.
    Rule { target: Target::SimulatedTcp, ..refusing(Errno::EOPNOTSUPP, SENDS, !libc::MSG_OOB) },
    Rule {
        target: Target::RoutedUdp,
        ..refusing(Errno::EOPNOTSUPP, SENDS, !(libc::MSG_OOB | libc::MSG_MORE))
    },
    reporting(
        SENDS,
        libc::MSG_DONTWAIT
            | libc::MSG_NOSIGNAL
            | libc::MSG_OOB
            // Its handler fails as Linux does if Fast Open is switched off.
            | libc::MSG_FASTOPEN
            // It has no effect without `SO_ZEROCOPY`, which is refused.
            | libc::MSG_ZEROCOPY
            // Hints for packets and routes.
            | libc::MSG_MORE
            | libc::MSG_EOR
            | libc::MSG_CONFIRM
            | libc::MSG_DONTROUTE
            | MSG_BATCH
            // Meaningless here, but some programs use one set of flags in both directions.
            | libc::MSG_WAITALL,
    ),
    reporting(
        RECEIVES,
        libc::MSG_DONTWAIT
            | libc::MSG_PEEK
            | libc::MSG_WAITALL
            | libc::MSG_WAITFORONE
            | libc::MSG_TRUNC
            | libc::MSG_OOB
            | libc::MSG_ERRQUEUE
            | libc::MSG_CMSG_CLOEXEC
            // Meaningless here, as above.
            | libc::MSG_NOSIGNAL
            | libc::MSG_CTRUNC,
    ),
    //
    // The content of files.
    READ_WRITE,
    // Power loss leaves a file intact after one of the last four, and the run says so.
    refusing(
        Errno::EOPNOTSUPP,
        &[(libc::SYS_fallocate, 1)],
        libc::FALLOC_FL_KEEP_SIZE
            | libc::FALLOC_FL_PUNCH_HOLE
            | libc::FALLOC_FL_ZERO_RANGE
            | libc::FALLOC_FL_COLLAPSE_RANGE
            | libc::FALLOC_FL_INSERT_RANGE
            | libc::FALLOC_FL_UNSHARE_RANGE
            | FALLOC_FL_WRITE_ZEROES,
    ),
    // None of these makes data durable.
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_sync_file_range, 3)],
        (libc::SYNC_FILE_RANGE_WAIT_BEFORE
            | libc::SYNC_FILE_RANGE_WRITE
            | libc::SYNC_FILE_RANGE_WAIT_AFTER)
            .cast_signed(),
    ),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_msync, 2)],
        libc::MS_SYNC | libc::MS_ASYNC | libc::MS_INVALIDATE,
    ),
    refusing(Errno::EINVAL, &[(libc::SYS_copy_file_range, 5)], 0),
    // All but the first are hints.
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_splice, 5), (libc::SYS_tee, 3), (libc::SYS_vmsplice, 3)],
        (libc::SPLICE_F_NONBLOCK | libc::SPLICE_F_MOVE | libc::SPLICE_F_MORE | libc::SPLICE_F_GIFT)
            .cast_signed(),
    ),
    //
    // Paths and descriptors.
    reporting(
        &[(libc::SYS_open, 1), (libc::SYS_openat, 2)],
        libc::O_ACCMODE
            | libc::O_CREAT
            | libc::O_EXCL
            | libc::O_TRUNC
            | libc::O_APPEND
            | libc::O_NONBLOCK
            | libc::O_DSYNC
            | libc::O_SYNC
            | libc::O_DIRECT
            | libc::O_PATH
            // Only the kernel acts on these.
            | libc::O_TMPFILE
            | libc::O_DIRECTORY
            | libc::O_NOFOLLOW
            | libc::O_CLOEXEC
            | libc::O_NOCTTY
            | libc::O_NOATIME
            | libc::O_ASYNC
            | O_LARGEFILE,
    ),
    // A simulated power loss could not undo the whiteout of `RENAME_WHITEOUT`.
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_renameat2, 4)],
        (libc::RENAME_NOREPLACE | libc::RENAME_EXCHANGE).cast_signed(),
    ),
    refusing(Errno::EINVAL, &[(libc::SYS_unlinkat, 2)], libc::AT_REMOVEDIR),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_linkat, 4)],
        libc::AT_SYMLINK_FOLLOW | libc::AT_EMPTY_PATH,
    ),
    refusing(Errno::EINVAL, &[(libc::SYS_newfstatat, 3), (libc::SYS_statx, 2)], STAT_FLAGS),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_utimensat, 3)],
        libc::AT_SYMLINK_NOFOLLOW | libc::AT_EMPTY_PATH,
    ),
    refusing(Errno::EINVAL, &[(libc::SYS_dup3, 2)], libc::O_CLOEXEC),
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_close_range, 2)],
        (libc::CLOSE_RANGE_UNSHARE | libc::CLOSE_RANGE_CLOEXEC).cast_signed(),
    ),
    //
    // Locks, messages and processes.
    refusing(
        Errno::EINVAL,
        &[(libc::SYS_flock, 1)],
        libc::LOCK_SH | libc::LOCK_EX | libc::LOCK_UN | libc::LOCK_NB,
    ),
    reporting(
        &[(libc::SYS_msgsnd, 3), (libc::SYS_msgrcv, 4)],
        libc::IPC_NOWAIT | libc::MSG_NOERROR | libc::MSG_EXCEPT | libc::MSG_COPY,
    ),
    // `WUNTRACED` reports no stop, but shells always pass it.
    refusing(Errno::EINVAL, &[(libc::SYS_wait4, 2)], WAIT_FLAGS),
    refusing(Errno::EINVAL, &[(libc::SYS_waitid, 3)], WAIT_FLAGS | libc::WEXITED | libc::WNOWAIT),
    refusing(Errno::EINVAL, &[(libc::SYS_pidfd_send_signal, 3)], PIDFD_SIGNAL_SCOPES),
];

/// Reports the flags of a syscall that its handler lacks.
///
/// # Errors
/// The syscall must fail with this errno.
pub(super) fn check(kernel: &mut Kernel, at: usize, r: &Registers) -> Result<(), Errno> {
    for rule in RULES {
        let argument = rule.arguments.iter().find(|(call, _)| *call == r.number());
        if let Some((_, position)) = argument {
            // Linux ignores the upper half of the register too.
            rule.check(kernel, at, r, r.arg(*position) as c_int)?;
        }
    }
    Ok(())
}

impl Rule {
    /// Like [`check`], for one rule and these flags.
    pub(super) fn check(
        &self,
        kernel: &mut Kernel,
        at: usize,
        r: &Registers,
        flags: c_int,
    ) -> Result<(), Errno> {
        let unknown = flags & !self.accepted;
        if unknown == 0 || !self.target.matches(kernel, at, r.arg(0)) {
            return Ok(());
        }

        let effect = self.errno.map_or("ignored".to_owned(), |errno| format!("{errno:?}"));
        let call = name_of(r.number());
        let what = format!("called {call} with flag {unknown:#x}, which is unsupported ({effect})");
        kernel.caveat(at, what, false);
        self.errno.map_or(Ok(()), Err)
    }
}

impl Target {
    fn matches(self, kernel: &mut Kernel, at: usize, descriptor: u64) -> bool {
        match self {
            Target::Any => true,
            Target::SimulatedTcp => tcp::socket_of(kernel, at, descriptor).is_some(),
            Target::RoutedUdp => udp::is_routed(kernel, at, descriptor),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::arch::syscall_table::{Class, class_of};

    #[test]
    fn each_call_with_a_rule_stops_and_is_tested_with_every_bit() {
        let cases = include_str!("../../tests/linux/flags.c");
        for (call, _) in RULES.iter().flat_map(|rule| rule.arguments) {
            let name = name_of(*call);
            std::assert_matches!(class_of(*call), Class::Emulated | Class::Filtered, "{name}");
            assert!(cases.contains(&format!("EACH_BIT({name},")), "{name}");
        }
    }
}
