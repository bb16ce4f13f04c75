//! The intercepted syscalls.

use nix::libc;

/// The `libc` crate lacks this number.
pub(crate) const IO_PGETEVENTS: i64 = 333;

macro_rules! traced {
    ($($call:ident)*) => {
        /// Syscalls that can block, are nondeterministic, use the network or modify files.
        pub(crate) const TRACED: &[(&str, i64)] =
            &[$((stringify!($call), libc::$call),)* ("SYS_io_pgetevents", IO_PGETEVENTS)];
    };
}

traced! {
    SYS_futex SYS_clock_gettime SYS_epoll_wait SYS_epoll_pwait SYS_read SYS_write SYS_nanosleep
    SYS_clock_nanosleep SYS_sched_yield SYS_gettimeofday SYS_time SYS_times SYS_getrusage SYS_sysinfo
    SYS_getcpu SYS_sched_getaffinity SYS_statfs SYS_fstatfs SYS_getrandom SYS_epoll_pwait2 SYS_poll SYS_ppoll SYS_select SYS_pselect6
    SYS_readv SYS_recvfrom SYS_recvmsg SYS_recvmmsg SYS_accept SYS_accept4 SYS_writev SYS_sendto SYS_sendmsg
    SYS_pwrite64 SYS_pwritev SYS_pwritev2 SYS_fsync SYS_fdatasync SYS_msync SYS_sync_file_range SYS_sync SYS_syncfs SYS_ftruncate
    SYS_fallocate SYS_rename SYS_renameat SYS_renameat2 SYS_unlink SYS_unlinkat SYS_socket SYS_bind
    SYS_connect SYS_getsockname SYS_getpeername SYS_getsockopt SYS_setsockopt SYS_wait4 SYS_waitid SYS_kill
    SYS_tkill SYS_tgkill SYS_rt_sigqueueinfo SYS_rt_tgsigqueueinfo SYS_rt_sigtimedwait SYS_rt_sigsuspend
    SYS_pause SYS_exit SYS_rseq SYS_io_uring_setup SYS_futex_waitv SYS_timerfd_create SYS_timer_create
    SYS_listen SYS_shutdown SYS_sendmmsg SYS_sendfile SYS_io_submit SYS_io_getevents SYS_io_destroy
}

/// Directory operations that are intercepted only if power loss is simulated or files are watched.
pub(crate) const PATH_CHANGES: &[i64] = &[
    libc::SYS_open,
    libc::SYS_openat,
    libc::SYS_creat,
    libc::SYS_mkdir,
    libc::SYS_mkdirat,
    libc::SYS_rmdir,
    libc::SYS_link,
    libc::SYS_linkat,
    libc::SYS_symlink,
    libc::SYS_symlinkat,
];

/// Other ways to change a file, intercepted under the same condition.
pub(crate) const DATA_CHANGES: &[i64] =
    &[libc::SYS_truncate, libc::SYS_copy_file_range, libc::SYS_splice, libc::SYS_mmap];

/// Syscalls that can rebind a descriptor or clear `O_NONBLOCK`, each with an optional (argument,
/// value) condition. They are not preemption points.
pub(crate) const FD_CHANGES: [(i64, Option<(u8, u64)>); 7] = [
    (libc::SYS_close, None),
    (libc::SYS_close_range, None),
    (libc::SYS_dup2, None),
    (libc::SYS_dup3, None),
    (libc::SYS_unshare, None),
    (libc::SYS_fcntl, Some((1, libc::F_SETFL as u64))),
    (libc::SYS_ioctl, Some((1, libc::FIONBIO))),
];

pub(crate) fn changes_fds(call: i64) -> bool {
    FD_CHANGES.iter().any(|(changing, _)| *changing == call)
}
