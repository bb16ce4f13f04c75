//! The classification of every syscall. The seccomp filter and the table in the README
//! are generated from it; a number that it lacks is unsupported.

use std::sync::LazyLock;

use nix::errno::Errno;
use nix::libc;

use crate::arch::signatures::number_of;

/// The `libc` crate lacks this number.
pub(crate) const IO_PGETEVENTS: i64 = 333;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// A handler decides the result or the time of the call, which is a preemption point.
    Emulated,
    /// Like `Emulated`, but not a preemption point: the call is frequent and seldom matters.
    Filtered,
    /// The call stops, but neither the scheduler nor the clocks see that.
    Observed,
    /// Deterministic while one thread runs at a time, so the filter lets it pass.
    Native,
    /// The call is reported as a caveat. It fails with this errno, or runs natively if `None`.
    Unsupported(Option<Errno>),
}

/// A class, the names of its syscalls, and their treatment.
type Group = (Class, &'static str, &'static str);

const GROUPS: &[Group] = &[
    (
        Class::Emulated,
        "clock_gettime gettimeofday time adjtimex clock_adjtime",
        "virtual time, also in the vDSO, with increasing readings. CPU-time clocks read as \
         `CLOCK_MONOTONIC`",
    ),
    (
        Class::Emulated,
        "nanosleep clock_nanosleep sched_yield",
        "block in virtual time; a relative sleep lasts at least 1 ms. A thread that only yields, or \
         only polls one file with `stat`, sleeps for up to 10 ms per call",
    ),
    (
        Class::Emulated,
        "alarm setitimer getitimer timer_create timer_settime timer_gettime timer_getoverrun
         timer_delete timerfd_create timerfd_settime timerfd_gettime",
        "expire in virtual time; a periodic timer notifies at most once per millisecond. Timers on \
         CPU time never expire, and `TFD_TIMER_CANCEL_ON_SET` is ignored; both are reported",
    ),
    (
        Class::Emulated,
        "futex",
        "private, shared, robust and priority-inheritance futexes, with FIFO wakeups",
    ),
    (
        Class::Emulated,
        "poll ppoll select pselect6 epoll_wait epoll_pwait epoll_pwait2 read readv recvfrom recvmsg
         recvmmsg accept accept4 mq_timedsend mq_timedreceive",
        "block in the scheduler until ready, then run natively. Random devices and parts of `/proc` \
         are synthetic",
    ),
    (
        Class::Emulated,
        "write writev sendto sendmsg sendmmsg sendfile splice tee vmsplice",
        "transfer without blocking, and wait in the scheduler for room for the rest. UDP to other \
         hosts is captured. On files, see the next row",
    ),
    (
        Class::Emulated,
        "pwrite64 pwritev pwritev2 copy_file_range truncate ftruncate fallocate fsync fdatasync msync
         sync_file_range sync syncfs",
        "crash points; update the undo log and the file times",
    ),
    (
        Class::Emulated,
        "creat mkdir mkdirat rmdir link linkat symlink symlinkat rename renameat renameat2 unlink
         unlinkat mknod mknodat",
        "the same. Unless power loss is simulated or files are watched, only renames and unlinks \
         are crash points",
    ),
    (
        Class::Emulated,
        "io_submit io_getevents io_pgetevents io_destroy",
        "requests on files complete in virtual time; others, and `IOCB_CMD_POLL`, fail with `EINVAL`. \
         `RWF_NOWAIT` and the signal mask are ignored. Contexts count towards the host's \
         `fs.aio-max-nr`",
    ),
    (
        Class::Emulated,
        "socket bind listen connect shutdown getsockname getpeername getsockopt setsockopt",
        "TCP becomes `AF_UNIX`, with \
         [few differences](../docs/internals/tracer.md#tcp-errors-and-timeouts); ephemeral \
         ports are sequential",
    ),
    (
        Class::Emulated,
        "flock semop semtimedop semctl msgsnd msgrcv msgctl",
        "tried without blocking, and again after each release, so waiters are not served in order \
         and `GETNCNT` is 0",
    ),
    (
        Class::Emulated,
        "kill tkill tgkill rt_sigqueueinfo rt_tgsigqueueinfo pidfd_send_signal rt_sigtimedwait
         rt_sigsuspend pause wait4 waitid exit",
        "block and wake in the scheduler; `SA_RESTART` works, and signalfd(2) except in an epoll \
         set that is itself polled. `SIGSTOP` deschedules a \
         process, but `WUNTRACED` does not report it, and `SIGTSTP` stops nothing",
    ),
    (Class::Emulated, "getrandom", "seeded PRNG, as for `AT_RANDOM`"),
    (
        Class::Emulated,
        "sysinfo getrusage times statfs fstatfs getcpu sched_getaffinity sched_setaffinity",
        "synthetic values; CPU time is 0",
    ),
    (Class::Emulated, "rseq", "fails with `ENOSYS`, as before Linux 4.18; glibc then uses `getcpu`"),
    (
        Class::Filtered,
        "open openat",
        "a FIFO blocks in the scheduler, once a program of the run has made one. With `O_CREAT` or \
         `O_TRUNC`, as `creat`",
    ),
    (
        Class::Filtered,
        "stat lstat fstat newfstatat statx getdents getdents64 utime utimes futimesat utimensat",
        "virtual inode numbers and file times. Non-empty regular files from before the run keep \
         their times, which may lie in the virtual future. Stores through a mapping, reads and changes of mode update no time",
    ),
    (Class::Filtered, "exit_group", "records the process's CPU time, then runs natively"),
    (
        Class::Filtered,
        "setuid setgid setreuid setregid setresuid setresgid",
        "where the user namespace maps one id, the process enters a nested one that maps the new id",
    ),
    (Class::Filtered, "pread64 preadv preadv2", "as `read`"),
    (
        Class::Filtered,
        "mmap",
        "patches `rdrand` in executable file mappings. A shared writable mapping starts a shadow \
         copy if power loss is simulated",
    ),
    (
        Class::Filtered,
        "close close_range dup2 dup3 unshare fcntl ioctl eventfd eventfd2",
        "update the tracer's caches, then run natively. `F_SETLKW` blocks as `flock` does, and never \
         fails with `EDEADLK`. `SIOCOUTQ` counts the simulated send queue",
    ),
    (
        Class::Observed,
        "access faccessat faccessat2 chdir readlink readlinkat",
        "record the file that the run depends on, then run natively",
    ),
    (
        Class::Observed,
        "uname sethostname getrlimit setrlimit prlimit64",
        "show the recorded kernel and limits; the real limits follow as far as the host allows",
    ),
    (
        Class::Native,
        "clone clone3 fork vfork execve execveat",
        "ptrace reports their events",
    ),
    (
        Class::Native,
        "brk mprotect munmap mremap madvise mlock mlock2 munlock mlockall munlockall membarrier
         remap_file_pages mbind set_mempolicy get_mempolicy set_mempolicy_home_node migrate_pages
         pkey_mprotect pkey_alloc pkey_free memfd_create memfd_secret map_shadow_stack mseal
         process_madvise process_vm_readv process_vm_writev",
        "memory; ASLR is off",
    ),
    (
        Class::Native,
        "lseek getcwd fchdir chroot chmod fchmod
         fchmodat fchmodat2 chown fchown lchown fchownat umask readahead fadvise64 setxattr lsetxattr
         fsetxattr getxattr lgetxattr fgetxattr listxattr llistxattr flistxattr removexattr
         lremovexattr fremovexattr setxattrat getxattrat listxattrat removexattrat io_setup io_cancel",
        "files; power loss does not undo changes of attributes",
    ),
    (
        Class::Native,
        "pipe pipe2 dup socketpair epoll_create epoll_create1 epoll_ctl signalfd
         signalfd4 inotify_init inotify_init1 inotify_add_watch inotify_rm_watch pidfd_open
         pidfd_getfd shmget shmat shmctl shmdt semget msgget mq_open mq_unlink mq_getsetattr",
        "descriptors and IPC objects, which never block in these calls",
    ),
    (
        Class::Native,
        "rt_sigaction rt_sigprocmask rt_sigreturn rt_sigpending sigaltstack restart_syscall getpid
         getppid gettid getpgrp getpgid setpgid getsid setsid getuid geteuid getgid getegid
         getresuid getresgid setfsuid setfsgid getgroups
         setgroups capget capset prctl arch_prctl personality
         modify_ldt set_thread_area get_thread_area set_tid_address set_robust_list get_robust_list
         seccomp landlock_create_ruleset landlock_add_rule landlock_restrict_self kcmp
         setdomainname clock_getres",
        "the state of the process and of its namespaces",
    ),
    (
        Class::Native,
        "getpriority setpriority ioprio_set ioprio_get sched_setparam sched_getparam
         sched_setscheduler sched_getscheduler sched_setattr sched_getattr sched_get_priority_max
         sched_get_priority_min sched_rr_get_interval",
        "priorities, which the tracer's scheduler ignores",
    ),
    (
        Class::Unsupported(Some(Errno::ENOSYS)),
        "io_uring_setup io_uring_enter io_uring_register futex_waitv futex_wake futex_wait
         futex_requeue userfaultfd perf_event_open cachestat uselib _sysctl create_module
         get_kernel_syms query_module nfsservctl getpmsg putpmsg afs_syscall tuxcall security
         lookup_dcookie epoll_ctl_old epoll_wait_old vserver",
        "fail with `ENOSYS`, as do numbers that this table lacks",
    ),
    (
        Class::Unsupported(Some(Errno::EPERM)),
        "settimeofday clock_settime ptrace reboot kexec_load kexec_file_load init_module finit_module
         delete_module swapon swapoff acct iopl ioperm vhangup syslog quotactl quotactl_fd bpf
         fanotify_init fanotify_mark",
        "fail with `EPERM`",
    ),
    (
        Class::Unsupported(None),
        "openat2 name_to_handle_at open_by_handle_at mincore move_pages process_mrelease mq_notify
         add_key request_key keyctl ustat sysfs setns mount umount2 pivot_root open_tree move_mount
         fsopen fsconfig fsmount fspick mount_setattr statmount listmount",
        "run natively, so the run may not repeat, and power loss misses their effects",
    ),
];

/// The class of each syscall, indexed by syscall number.
static CLASSES: LazyLock<Vec<Option<Class>>> = LazyLock::new(|| {
    let mut classes = Vec::new();
    for (class, names, _) in GROUPS {
        for name in names.split_whitespace() {
            let number = number_of(name).expect("the table's names have signatures") as usize;
            classes.resize(classes.len().max(number + 1), None);
            classes[number] = Some(*class);
        }
    }
    classes
});

pub(crate) fn class_of(call: i64) -> Class {
    let listed = usize::try_from(call).ok().and_then(|call| *CLASSES.get(call)?);
    listed.unwrap_or(Class::Unsupported(Some(Errno::ENOSYS)))
}

/// No syscall from this number on is classified.
pub(crate) fn first_unlisted() -> i64 {
    CLASSES.len() as i64
}

/// An argument, a mask, and the value of the masked argument.
pub(crate) type Test = (u8, u32, u32);

/// The `fcntl` commands that take or release record locks.
pub(crate) const LOCK_COMMANDS: [i32; 4] =
    [libc::F_SETLK, libc::F_SETLKW, libc::F_OFD_SETLK, libc::F_OFD_SETLKW];

/// `SIOCOUTQ` and `SIOCOUTQNSD`.
pub(crate) const OUTQ_REQUESTS: [i32; 2] = [libc::TIOCOUTQ as i32, libc::SIOCOUTQNSD as i32];

/// For a syscall that stops conditionally, its alternative conditions. The syscall stops if all
/// tests of any one alternative hold.
pub(crate) fn stops_only_if(call: i64) -> Option<Vec<Vec<Test>>> {
    let is = |argument, value: i32| vec![(argument, u32::MAX, value.cast_unsigned())];
    Some(match call {
        libc::SYS_ioctl => {
            OUTQ_REQUESTS.into_iter().chain([libc::FIONBIO as i32]).map(|it| is(1, it)).collect()
        }
        libc::SYS_fcntl => {
            LOCK_COMMANDS.into_iter().chain([libc::F_SETFL]).map(|it| is(1, it)).collect()
        }
        libc::SYS_mmap => vec![vec![(3, libc::MAP_ANONYMOUS.cast_unsigned(), 0)]],
        _ => return None,
    })
}

/// The argument that holds a timeout in milliseconds. If that is 0, the syscall needs no stop.
pub(crate) fn timeout_argument(call: i64) -> Option<u8> {
    match call {
        libc::SYS_epoll_wait | libc::SYS_epoll_pwait => Some(3),
        libc::SYS_poll => Some(2),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::fmt::Write as _;

    use super::*;
    use crate::arch::signatures::signature;

    #[test]
    fn every_syscall_has_one_class() {
        let names = GROUPS.iter().flat_map(|(_, names, _)| names.split_whitespace());
        let mut classified: Vec<&str> = names.collect();
        let mut known: Vec<&str> = (0..1_024).filter_map(signature).map(|it| it.0).collect();
        classified.sort_unstable();
        known.sort_unstable();
        assert_eq!(classified, known);
        assert_eq!(class_of(first_unlisted()), Class::Unsupported(Some(Errno::ENOSYS)));
    }

    #[test]
    fn the_documented_table_is_current() {
        let mut table = "| class | syscalls | treatment |\n|---|---|---|\n".to_owned();
        for (class, names, treatment) in GROUPS {
            let class = match class {
                Class::Emulated => "emulated",
                Class::Filtered => "emulated, no preemption",
                Class::Observed => "observed",
                Class::Native => "native",
                Class::Unsupported(_) => "unsupported",
            };
            let names: Vec<String> = names.split_whitespace().map(|it| format!("`{it}`")).collect();
            writeln!(table, "| {class} | {} | {treatment} |", names.join(", ")).unwrap();
        }
        let path = concat!(env!("CARGO_MANIFEST_DIR"), "/README.md");
        let page = std::fs::read_to_string(path).unwrap();
        let (introduction, documented) = page.split_at(page.find("| class |").unwrap());
        if std::env::var_os("WHITEWATER_UPDATE_DOCS").is_some() {
            return std::fs::write(path, introduction.to_owned() + &table).unwrap();
        }
        assert!(documented == table, "stale: run this test with WHITEWATER_UPDATE_DOCS=1");
    }
}
