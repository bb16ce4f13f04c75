//! The names and argument kinds of syscalls.
//!
//! | kind | argument |
//! |---|---|
//! | `d`, `l`, `x`, `o`, `p` | int, long, hexadecimal, octal, pointer |
//! | `f`, `s`, `g` | descriptor, path, signal |
//! | `b`, `v` | buffer and iovec array, followed by their length |
//! | `t`, `a` | timespec, sockaddr |
//! | `B`, `V`, `T`, `A` | the same, written by the kernel |
//! | other capitals | a set of constants in `strace::format` |

use std::sync::LazyLock;

use rustc_hash::FxHashMap;

/// `number:name:kinds`. Without kinds, all six registers are printed.
const TABLE: &str = "
    0:read:fBl 1:write:fbl 2:open:sOo 3:close:f 4:stat:sp 5:fstat:fp 6:lstat:sp 7:poll:pdd
    8:lseek:flW 9:mmap:plPMfx 10:mprotect:plP 11:munmap:pl 12:brk:p 13:rt_sigaction:gppl
    14:rt_sigprocmask:dppl 15:rt_sigreturn: 16:ioctl:fxx 17:pread64:fBll 18:pwrite64:fbll
    19:readv:fVd 20:writev:fvd 21:access:sx 22:pipe:p 23:select:dpppp 24:sched_yield:
    25:mremap:pllxp 26:msync:plx 27:mincore 28:madvise:pld 29:shmget 30:shmat 31:shmctl 32:dup:f
    33:dup2:fd 34:pause: 35:nanosleep:tp 36:getitimer 37:alarm 38:setitimer 39:getpid:
    40:sendfile:ffpl 41:socket:DSd 42:connect:fad 43:accept:fAp 44:sendto:fblxad 45:recvfrom:fBlxpp
    46:sendmsg:fpx 47:recvmsg:fpx 48:shutdown:fd 49:bind:fad 50:listen:fd 51:getsockname:fAp
    52:getpeername:fAp 53:socketpair:DSdp 54:setsockopt:fddbd 55:getsockopt:fddpp 56:clone:xpppx
    57:fork: 58:vfork: 59:execve:spp 60:exit:d 61:wait4:dpxp 62:kill:dg 63:uname:p 64:semget
    65:semop 66:semctl 67:shmdt 68:msgget 69:msgsnd 70:msgrcv 71:msgctl 72:fcntl:fCx 73:flock:fL
    74:fsync:f 75:fdatasync:f 76:truncate:sl 77:ftruncate:fl 78:getdents 79:getcwd:Bl 80:chdir:s
    81:fchdir:f 82:rename:ss 83:mkdir:so 84:rmdir:s 85:creat:so 86:link:ss 87:unlink:s 88:symlink:ss
    89:readlink:sBl 90:chmod:so 91:fchmod:fo 92:chown 93:fchown 94:lchown 95:umask:o
    96:gettimeofday:pp 97:getrlimit:dp 98:getrusage:dp 99:sysinfo:p 100:times:p 101:ptrace
    102:getuid: 103:syslog 104:getgid: 105:setuid 106:setgid 107:geteuid: 108:getegid: 109:setpgid
    110:getppid: 111:getpgrp 112:setsid: 113:setreuid 114:setregid 115:getgroups 116:setgroups
    117:setresuid 118:getresuid 119:setresgid 120:getresgid 121:getpgid 122:setfsuid 123:setfsgid
    124:getsid 125:capget 126:capset 127:rt_sigpending 128:rt_sigtimedwait 129:rt_sigqueueinfo
    130:rt_sigsuspend 131:sigaltstack:pp 132:utime 133:mknod 134:uselib 135:personality 136:ustat
    137:statfs:sp 138:fstatfs:fp 139:sysfs 140:getpriority 141:setpriority 142:sched_setparam
    143:sched_getparam 144:sched_setscheduler 145:sched_getscheduler 146:sched_get_priority_max
    147:sched_get_priority_min 148:sched_rr_get_interval 149:mlock 150:munlock 151:mlockall
    152:munlockall 153:vhangup 154:modify_ldt 155:pivot_root 156:_sysctl 157:prctl:dxxxx
    158:arch_prctl:xp 159:adjtimex 160:setrlimit 161:chroot 162:sync: 163:acct 164:settimeofday
    165:mount 166:umount2 167:swapon 168:swapoff 169:reboot 170:sethostname 171:setdomainname
    172:iopl 173:ioperm 174:create_module 175:init_module 176:delete_module 177:get_kernel_syms
    178:query_module 179:quotactl 180:nfsservctl 181:getpmsg 182:putpmsg 183:afs_syscall 184:tuxcall
    185:security 186:gettid: 187:readahead 188:setxattr 189:lsetxattr 190:fsetxattr 191:getxattr
    192:lgetxattr 193:fgetxattr 194:listxattr 195:llistxattr 196:flistxattr 197:removexattr
    198:lremovexattr 199:fremovexattr 200:tkill:dg 201:time:p 202:futex:pFdtpx 203:sched_setaffinity
    204:sched_getaffinity:dlp 205:set_thread_area 206:io_setup 207:io_destroy 208:io_getevents:xllpt
    209:io_submit:xlp 210:io_cancel 211:get_thread_area 212:lookup_dcookie 213:epoll_create:d
    214:epoll_ctl_old 215:epoll_wait_old 216:remap_file_pages 217:getdents64:fpl
    218:set_tid_address:p 219:restart_syscall: 220:semtimedop 221:fadvise64:flld 222:timer_create
    223:timer_settime 224:timer_gettime 225:timer_getoverrun 226:timer_delete 227:clock_settime
    228:clock_gettime:KT 229:clock_getres 230:clock_nanosleep:Kxtp 231:exit_group:d
    232:epoll_wait:fpdd 233:epoll_ctl:fEfp 234:tgkill:ddg 235:utimes 236:vserver 237:mbind
    238:set_mempolicy 239:get_mempolicy 240:mq_open 241:mq_unlink 242:mq_timedsend
    243:mq_timedreceive 244:mq_notify 245:mq_getsetattr 246:kexec_load 247:waitid 248:add_key
    249:request_key 250:keyctl 251:ioprio_set 252:ioprio_get 253:inotify_init 254:inotify_add_watch
    255:inotify_rm_watch 256:migrate_pages 257:openat:fsOo 258:mkdirat:fso 259:mknodat 260:fchownat
    261:futimesat 262:newfstatat:fspx 263:unlinkat:fsx 264:renameat:fsfs 265:linkat:fsfsx
    266:symlinkat:sfs 267:readlinkat:fsBl 268:fchmodat:fso 269:faccessat:fsx 270:pselect6:dppptp
    271:ppoll:pdtpl 272:unshare 273:set_robust_list:pl 274:get_robust_list 275:splice:fpfplx 276:tee
    277:sync_file_range:fllx 278:vmsplice 279:move_pages 280:utimensat 281:epoll_pwait:fpddpl
    282:signalfd 283:timerfd_create 284:eventfd 285:fallocate:fxll 286:timerfd_settime
    287:timerfd_gettime 288:accept4:fApx 289:signalfd4 290:eventfd2:dx 291:epoll_create1:x
    292:dup3:fdx 293:pipe2:px 294:inotify_init1 295:preadv:fVdl 296:pwritev:fvdl
    297:rt_tgsigqueueinfo 298:perf_event_open 299:recvmmsg:fpdxt 300:fanotify_init 301:fanotify_mark
    302:prlimit64:ddpp 303:name_to_handle_at 304:open_by_handle_at 305:clock_adjtime 306:syncfs:f
    307:sendmmsg:fpdx 308:setns 309:getcpu 310:process_vm_readv 311:process_vm_writev 312:kcmp
    313:finit_module 314:sched_setattr 315:sched_getattr 316:renameat2:fsfsx 317:seccomp
    318:getrandom:Blx 319:memfd_create 320:kexec_file_load 321:bpf 322:execveat 323:userfaultfd
    324:membarrier 325:mlock2 326:copy_file_range:fpfplx 327:preadv2:fVdllx 328:pwritev2:fvdllx
    329:pkey_mprotect 330:pkey_alloc 331:pkey_free 332:statx:fsxxp 333:io_pgetevents 334:rseq:plxx
    424:pidfd_send_signal 425:io_uring_setup 426:io_uring_enter 427:io_uring_register 428:open_tree
    429:move_mount 430:fsopen 431:fsconfig 432:fsmount 433:fspick 434:pidfd_open 435:clone3:pl
    436:close_range:ddx 437:openat2 438:pidfd_getfd 439:faccessat2:fsxx 440:process_madvise
    441:epoll_pwait2:fpdtpl 442:mount_setattr 443:quotactl_fd 444:landlock_create_ruleset
    445:landlock_add_rule 446:landlock_restrict_self 447:memfd_secret 448:process_mrelease
    449:futex_waitv 450:set_mempolicy_home_node 451:cachestat 452:fchmodat2 453:map_shadow_stack
    454:futex_wake 455:futex_wait 456:futex_requeue 457:statmount 458:listmount 462:mseal
    463:setxattrat 464:getxattrat 465:listxattrat 466:removexattrat";

static PARSED: LazyLock<FxHashMap<i64, (&str, &str)>> = LazyLock::new(|| {
    let entries = TABLE.split_whitespace().filter_map(|entry| {
        let (number, rest) = entry.split_once(':')?;
        Some((number.parse().ok()?, rest.split_once(':').unwrap_or((rest, "xxxxxx"))))
    });
    entries.collect()
});

/// The name and argument kinds of a syscall.
pub(crate) fn signature(number: i64) -> Option<(&'static str, &'static str)> {
    PARSED.get(&number).copied()
}

/// The name of a syscall, as strace prints it.
pub(crate) fn name_of(number: i64) -> String {
    signature(number).map_or_else(|| format!("syscall_{number:#x}"), |it| it.0.to_owned())
}

pub(super) fn number_of(name: &str) -> Option<i64> {
    PARSED.iter().find(|(_, it)| it.0 == name).map(|(number, _)| *number)
}
