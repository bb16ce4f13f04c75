//! Syscalls that show the computer. They are handled without the scheduler, and take no virtual time.

use nix::errno::Errno;
use nix::libc;

use crate::arch::registers::{Registers, SyscallAbi as _};
use crate::arch::syscall_table::{Class, class_of};
use crate::computer::Use;
use crate::error::TraceError;
use crate::kernel::state::Kernel;
use crate::syscalls::paths::{AT_FDCWD, absolute_path, open_arguments};
use crate::tracee;

/// The size of each field of `struct utsname`.
const UTS_BYTES: usize = 65;
/// The default of `fs.nr_open`.
const NR_OPEN: u64 = 1 << 20;

/// Handles a seccomp stop. Returns whether the scheduler must not see it.
pub(crate) fn observe(kernel: &mut Kernel, at: usize) -> Result<bool, TraceError> {
    let r = kernel.scheduler[at].registers()?;
    if kernel.view.computer.is_some() {
        record_lookup(kernel, at, &r);
        let result = match r.number() {
            libc::SYS_uname => sys_uname(kernel, at, r.arg(0)),
            libc::SYS_sethostname => sys_sethostname(kernel, at, &r),
            libc::SYS_getrlimit => sys_prlimit(kernel, at, [r.arg(0), 0, r.arg(1)]),
            libc::SYS_setrlimit => sys_prlimit(kernel, at, [r.arg(0), r.arg(1), 0]),
            libc::SYS_prlimit64 if r.arg(0) as i32 == 0 => {
                sys_prlimit(kernel, at, [1, 2, 3].map(|it| r.arg(it)))
            }
            _ => None,
        };
        result.map(|it| kernel.skip_syscall(at, it)).transpose()?;
    }
    Ok(class_of(r.number()) == Class::Observed)
}

fn record_lookup(kernel: &mut Kernel, at: usize, r: &Registers) -> Option<()> {
    let (id, by) = (kernel.scheduler[at].id, kernel.actor(at));
    let path = |dir, path| {
        // An empty path stands for a descriptor, whose file is recorded already.
        tracee::read::<1>(id, path).filter(|it| *it != [0])?;
        absolute_path(kernel, at, dir, path).ok()
    };
    let (path, used) = match r.number() {
        libc::SYS_getdents | libc::SYS_getdents64 => {
            (tracee::path_of_fd(id, r.arg(0)), Use::Content)
        }
        libc::SYS_stat
        | libc::SYS_lstat
        | libc::SYS_statfs
        | libc::SYS_access
        | libc::SYS_readlink
        | libc::SYS_chdir
        | libc::SYS_mkdir => (path(AT_FDCWD, r.arg(0))?, Use::Status),
        libc::SYS_newfstatat
        | libc::SYS_statx
        | libc::SYS_faccessat
        | libc::SYS_faccessat2
        | libc::SYS_readlinkat
        | libc::SYS_mkdirat => (path(r.arg(0), r.arg(1))?, Use::Status),
        _ => {
            let (dir, name, flags) = open_arguments(r)?;
            let reads = flags & (libc::O_WRONLY | libc::O_PATH | libc::O_DIRECTORY) == 0;
            (path(dir, name)?, if reads { Use::Content } else { Use::Status })
        }
    };

    // A new file needs its directory.
    let (lookups, caller) = (&mut kernel.view.lookups, (id, by.program, by.host));
    path.parent().and_then(|it| lookups.add(caller, it.to_owned(), Use::Status));
    lookups.add(caller, path, used).map(drop)
}

/// Notes the name for `uname`, if the caller may set it, and leaves the call to the kernel.
fn sys_sethostname(kernel: &mut Kernel, at: usize, r: &Registers) -> Option<i64> {
    let (mut name, program) =
        (vec![0; UTS_BYTES.min(r.arg(1) as usize)], kernel.process(at).program);
    if is_root(kernel, at) && tracee::read_into(kernel.scheduler[at].id, r.arg(0), &mut name) {
        kernel.programs[program].hostname = String::from_utf8(name).ok()?;
    }
    None
}

/// The root of an image has its own user namespace, and no privileges outside it.
fn is_root(kernel: &Kernel, at: usize) -> bool {
    kernel.view.computer.as_ref().is_some_and(|it| it.ids[0] == 0)
        && kernel.programs[kernel.process(at).program].image_mounts.is_none()
}

fn sys_uname(kernel: &Kernel, at: usize, address: u64) -> Option<i64> {
    let [release, version] = &kernel.view.computer.as_ref()?.kernel;
    let hostname = &kernel.programs[kernel.process(at).program].hostname;

    let mut bytes = [0; 6 * UTS_BYTES];
    for (field, text) in
        bytes.chunks_mut(UTS_BYTES).zip(["Linux", hostname, release, version, "x86_64", "(none)"])
    {
        field[..UTS_BYTES - 1].iter_mut().zip(text.bytes()).for_each(|(to, byte)| *to = byte);
    }
    tracee::write(kernel.scheduler[at].id, address, &bytes).then_some(0)
}

/// Emulates the limits of the calling process, which may exceed what this computer allows. `None`
/// leaves invalid arguments to the kernel.
fn sys_prlimit(kernel: &mut Kernel, at: usize, [resource, new, old]: [u64; 3]) -> Option<i64> {
    let (id, resource) = (kernel.scheduler[at].id, resource as u32 as usize);
    let is_root = is_root(kernel, at);
    let limit = kernel.processes[kernel.scheduler[at].process].limits.get_mut(resource)?;
    let [soft, hard] = *limit;

    if new != 0 {
        let new = tracee::read_pair(id, new).filter(|[soft, hard]| soft <= hard)?;
        if new[1] > hard
            && (!is_root || resource == libc::RLIMIT_NOFILE as usize && new[1] > NR_OPEN)
        {
            return Some(-(Errno::EPERM as i64));
        }
        *limit = new;
        tracee::set_limit(id, resource, new);
    }
    (old == 0 || tracee::write_pair(id, old, soft, hard)).then_some(0)
}
