//! Wrappers for ptrace(2), waitpid(2) and access to a tracee's memory.

use std::ffi::OsString;
use std::io::{IoSlice, IoSliceMut};
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStringExt as _;
use std::path::PathBuf;

use nix::errno::Errno;
use nix::libc;
use nix::sys::ptrace;
use nix::sys::uio::{RemoteIoVec, process_vm_readv, process_vm_writev};
use nix::unistd::Pid;
use rustix::process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open};

use crate::arch::registers::Registers;
use crate::error::TraceError;
use crate::tracee;

const PAGE_BYTES: u64 = 4_096;

/// A decoded wait status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stop {
    /// Entry of an intercepted syscall.
    Seccomp,
    /// Entry of an `mmap` that is only recorded, and that the scheduler does not see.
    Mapping,
    /// A breakpoint trap at a site, with the original byte. The scheduler does not see this stop.
    Breakpoint(Visit, u8),
    /// The thread stays at a breakpoint.
    Held,
    /// A syscall-exit-stop or, while syscalls are logged, a syscall-entry-stop.
    SyscallExit,
    /// The tracee created this thread or process.
    Clone(Pid, CloneKind),
    Exec,
    VforkDone,
    /// Signal-delivery-stop.
    Signal(i32),
    /// The signal-delivery-stop of the watchdog's signal.
    Interrupt,
    /// Group-stop or `PTRACE_INTERRUPT`.
    Group,
    /// The thread exited with this raw wait status.
    Exited(i32),
}

/// A thread that has hit a breakpoint, and has not executed the instruction there.
///
/// The stack pointer identifies the visit, even after a signal handler has run or the goroutine has
/// moved to another thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Visit {
    /// Its index in the process table.
    pub(crate) process: usize,
    pub(crate) sp: u64,
    /// The index of the mapped file, and the offset of the instruction in it.
    pub(crate) image: usize,
    pub(crate) offset: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CloneKind {
    Thread,
    Fork,
    Vfork,
}

fn refused(what: &'static str, thread: Pid) -> impl Fn(Errno) -> TraceError {
    move |errno| TraceError::Refused { what, thread: thread.as_raw(), errno }
}

/// Waits for a stop or exit. `None` on EINTR.
pub(crate) fn wait(thread: Pid) -> Result<Option<Stop>, TraceError> {
    Ok(wait_for(thread, 0)?.map(|(_, stop)| stop))
}

/// Whether a thread is in interruptible sleep.
pub(crate) fn is_sleeping(thread: Pid) -> bool {
    let status = std::fs::read_to_string(format!("/proc/{thread}/stat")).unwrap_or_default();
    // The state follows `comm`, which may contain any character.
    status.rsplit(") ").next().is_some_and(|rest| rest.starts_with('S'))
}

/// The content of `/proc/TID/status`; empty if the thread is gone.
pub(crate) fn status(thread: Pid) -> String {
    // `std::fs::read` cannot know the size of this file, and would use many small reads.
    let mut bytes = vec![0; PAGE_BYTES as usize];
    let read = std::fs::File::open(format!("/proc/{thread}/status"))
        .and_then(|mut file| std::io::Read::read(&mut file, &mut bytes));
    String::from_utf8_lossy(&bytes[..read.unwrap_or(0)]).into_owned()
}

/// A thread's ID in its own PID namespace.
pub(crate) fn inner_tid(thread: Pid) -> Option<u32> {
    namespace_ids(thread).pop()?.try_into().ok()
}

/// A thread's ID in each of its PID namespaces, the outermost first.
pub(crate) fn namespace_ids(thread: Pid) -> Vec<i32> {
    let status = status(thread);
    let ids = status.lines().find_map(|line| line.strip_prefix("NSpid:")).unwrap_or_default();
    ids.split_whitespace().filter_map(|id| id.parse().ok()).collect()
}

/// A field of the `fdinfo` of one of the tracer's own descriptors.
pub(crate) fn fdinfo(descriptor: i32, name: &str) -> Option<String> {
    let text = std::fs::read_to_string(format!("/proc/self/fdinfo/{descriptor}")).ok()?;
    Some(text.lines().find_map(|line| line.strip_prefix(name))?.trim().to_owned())
}

/// The path of a tracee's descriptor; empty if it is not open.
pub(crate) fn path_of_fd(thread: Pid, descriptor: u64) -> PathBuf {
    std::fs::read_link(format!("/proc/{thread}/fd/{}", descriptor as i32)).unwrap_or_default()
}

/// Whether the queue of a stopped thread, or of its process, has a `siginfo_t` that matches.
pub(crate) fn has_queued_signal(
    thread: Pid,
    is_shared: bool,
    matches: impl Fn(&[i32]) -> bool,
) -> bool {
    let flags = if is_shared { libc::PTRACE_PEEKSIGINFO_SHARED } else { 0 };
    let peek = |off| {
        let mut info = [0_i32; size_of::<libc::siginfo_t>() / 4];
        let request = libc::ptrace_peeksiginfo_args { off, flags, nr: 1 };
        // SAFETY: the kernel reads the request, and writes at most one `siginfo_t`.
        let found = unsafe {
            libc::ptrace(
                libc::PTRACE_PEEKSIGINFO,
                thread.as_raw(),
                &raw const request,
                info.as_mut_ptr(),
            )
        };
        (found == 1).then_some(info)
    };
    (0..).map_while(peek).any(|info| matches(&info))
}

/// Sends a signal to a process or to one of its threads. `fields` begin its `siginfo_t`.
pub(crate) fn queue_signal(process: Pid, thread: Option<Pid>, fields: &[i32]) {
    let mut info = [0_i32; size_of::<libc::siginfo_t>() / 4];
    info[..fields.len()].copy_from_slice(fields);
    let (process, signal, info) = (process.as_raw(), info[0], info.as_ptr());
    // SAFETY: the kernel only reads the array, which is as long as a `siginfo_t`. The call fails
    // only if the recipient has exited or its queue is full.
    unsafe {
        match thread {
            None => libc::syscall(libc::SYS_rt_sigqueueinfo, process, signal, info),
            Some(it) => {
                libc::syscall(libc::SYS_rt_tgsigqueueinfo, process, it.as_raw(), signal, info)
            }
        }
    };
}

/// Waits for any tracee of the calling thread.
pub(crate) fn wait_for_any() -> Result<Option<(Pid, Stop)>, TraceError> {
    wait_for(Pid::from_raw(-1), libc::__WNOTHREAD)
}

/// `None` if all tracees of the calling thread are running.
pub(crate) fn try_wait_for_any() -> Result<Option<(Pid, Stop)>, TraceError> {
    wait_for(Pid::from_raw(-1), libc::__WNOTHREAD | libc::WNOHANG)
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Phase {
    Entry,
    Exit,
}

/// The side of a syscall at which a thread is stopped, if any.
pub(crate) fn phase(thread: Pid) -> Option<Phase> {
    let mut op = 0_u8;
    // SAFETY: the kernel writes one byte, the first field of `ptrace_syscall_info`.
    unsafe { libc::ptrace(libc::PTRACE_GET_SYSCALL_INFO, thread.as_raw(), 1_usize, &raw mut op) };
    match op {
        // PTRACE_SYSCALL_INFO_ENTRY and PTRACE_SYSCALL_INFO_SECCOMP
        1 | 3 => Some(Phase::Entry),
        2 => Some(Phase::Exit),
        _ => None,
    }
}

fn wait_for(thread: Pid, options: i32) -> Result<Option<(Pid, Stop)>, TraceError> {
    let mut status = 0;
    // SAFETY: the status is written to a variable that lives as long as the call.
    let waited = unsafe { libc::waitpid(thread.as_raw(), &raw mut status, libc::__WALL | options) };
    let thread = match Errno::result(waited) {
        Err(Errno::EINTR) | Ok(0) => return Ok(None),
        waited => Pid::from_raw(waited.map_err(refused("wait for", thread))?),
    };
    if !libc::WIFSTOPPED(status) {
        return Ok(Some((thread, Stop::Exited(status))));
    }
    let signal = libc::WSTOPSIG(status);
    let new = |kind| {
        let id = ptrace::getevent(thread).map_err(refused("get the ptrace event of", thread))?;
        Ok(Stop::Clone(Pid::from_raw(id as i32), kind))
    };
    let stop = match status >> 16 {
        0 if signal == libc::SIGTRAP | 0x80 => Stop::SyscallExit,
        0 => Stop::Signal(signal),
        libc::PTRACE_EVENT_SECCOMP => Stop::Seccomp,
        libc::PTRACE_EVENT_CLONE => new(CloneKind::Thread)?,
        libc::PTRACE_EVENT_FORK => new(CloneKind::Fork)?,
        libc::PTRACE_EVENT_VFORK => new(CloneKind::Vfork)?,
        libc::PTRACE_EVENT_VFORK_DONE => Stop::VforkDone,
        libc::PTRACE_EVENT_EXEC => Stop::Exec,
        _ => Stop::Group,
    };
    Ok(Some((thread, stop)))
}

/// The stop to resume to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Until {
    Seccomp,
    SyscallExit,
    /// One instruction, reported as SIGTRAP.
    Step,
}

/// Resumes a thread, injecting `signal` unless it is 0.
pub(crate) fn resume(thread: Pid, until: Until, signal: i32) -> Result<(), TraceError> {
    let request = match until {
        Until::Seccomp => libc::PTRACE_CONT,
        Until::SyscallExit => libc::PTRACE_SYSCALL,
        Until::Step => libc::PTRACE_SINGLESTEP,
    };
    // SAFETY: none of these requests reads or writes memory of this process.
    let resumed = unsafe { libc::ptrace(request, thread.as_raw(), 0, signal as libc::c_long) };
    Errno::result(resumed).map(drop).map_err(refused("resume", thread))
}

pub(crate) fn registers(thread: Pid) -> Result<Registers, TraceError> {
    ptrace::getregs(thread).map_err(refused("read the registers of", thread))
}

/// The x87 and SSE data registers.
pub(crate) fn floats(thread: Pid) -> Result<([u32; 32], [u32; 64]), TraceError> {
    let read = ptrace::getregset::<ptrace::regset::NT_PRFPREG>(thread);
    read.map(|it| (it.st_space, it.xmm_space)).map_err(refused("read the registers of", thread))
}

pub(crate) fn set_registers(thread: Pid, registers: Registers) -> Result<(), TraceError> {
    ptrace::setregs(thread, registers).map_err(refused("set the registers of", thread))
}

/// Sets the signal mask of a stopped thread, and returns the previous one.
pub(crate) fn swap_signal_mask(thread: Pid, mut mask: u64) -> Result<u64, TraceError> {
    let mut previous = 0_u64;
    for (request, set) in
        [(libc::PTRACE_GETSIGMASK, &mut previous), (libc::PTRACE_SETSIGMASK, &mut mask)]
    {
        // SAFETY: the kernel reads or writes the 8 bytes of `set`.
        let done = unsafe { libc::ptrace(request, thread.as_raw(), 8_usize, &raw mut *set) };
        Errno::result(done).map_err(refused("set the signal mask of", thread))?;
    }
    Ok(previous)
}

/// Reads tracee memory; `None` if it is unmapped.
pub(crate) fn read<const BYTES: usize>(thread: Pid, address: u64) -> Option<[u8; BYTES]> {
    let mut bytes = [0; BYTES];
    read_into(thread, address, &mut bytes).then_some(bytes)
}

pub(crate) fn read_into(thread: Pid, address: u64, bytes: &mut [u8]) -> bool {
    let there = [RemoteIoVec { base: address as usize, len: bytes.len() }];
    let wanted = bytes.len();
    process_vm_readv(thread, &mut [IoSliceMut::new(bytes)], &there) == Ok(wanted)
}

/// Writes tracee memory. Returns whether that succeeded.
pub(crate) fn write(thread: Pid, address: u64, bytes: &[u8]) -> bool {
    let there = [RemoteIoVec { base: address as usize, len: bytes.len() }];
    process_vm_writev(thread, &[IoSlice::new(bytes)], &there) == Ok(bytes.len())
}

/// Writes one byte of code. Unlike process_vm_writev(2), this can write to read-only pages.
pub(crate) fn poke(thread: Pid, address: u64, byte: u8) -> Result<(), TraceError> {
    change_code(thread, address, |_| byte)
}

/// Like `poke`, but computes the new byte from the current one.
pub(crate) fn change_code(
    thread: Pid,
    address: u64,
    change: impl Fn(u8) -> u8,
) -> Result<(), TraceError> {
    let word = (address & !7) as ptrace::AddressType;
    let written = ptrace::read(thread, word).and_then(|content| {
        let mut content = content.to_le_bytes();
        let byte = &mut content[(address & 7) as usize];
        *byte = change(*byte);
        ptrace::write(thread, word, i64::from_le_bytes(content))
    });
    written.map_err(refused("patch the code of", thread))
}

/// Whether `int3` raised the SIGTRAP of a signal-delivery-stop, and not a single step or a `kill`.
pub(crate) fn is_int3(thread: Pid) -> bool {
    ptrace::getsiginfo(thread).is_ok_and(|info| info.si_code == libc::SI_KERNEL)
}

/// Whether another process sent the signal of a signal-delivery-stop.
pub(crate) fn is_from_another_process(thread: Pid) -> bool {
    let is_sent = |info: &libc::siginfo_t| {
        [libc::SI_USER, libc::SI_QUEUE, libc::SI_TKILL].contains(&info.si_code)
    };
    let Some(info) = ptrace::getsiginfo(thread).ok().filter(is_sent) else { return false };
    // SAFETY: with these codes, the kernel sets `si_pid`, in the receiver's PID namespace.
    let sender = unsafe { info.si_pid() };

    let status = std::fs::read_to_string(format!("/proc/{thread}/status")).unwrap_or_default();
    let ids = status.lines().find_map(|line| line.strip_prefix("NStgid:"));
    ids.and_then(|ids| ids.split_whitespace().last()?.parse().ok()) != Some(sender)
}

/// Writes a `timespec` or `timeval`.
pub(crate) fn write_pair(thread: Pid, at: u64, first: u64, second: u64) -> bool {
    write(thread, at, [first, second].map(u64::to_le_bytes).as_flattened())
}

/// Reads a NUL-terminated path.
pub(crate) fn read_path(thread: Pid, address: u64) -> Option<PathBuf> {
    let mut path = Vec::new();
    while path.len() < libc::PATH_MAX as usize {
        // The next page may be unmapped.
        let at = address + path.len() as u64;
        let mut part = vec![0; (PAGE_BYTES - at % PAGE_BYTES) as usize];
        if !read_into(thread, at, &mut part) {
            return None;
        }
        if let Some(end) = part.iter().position(|byte| *byte == 0) {
            path.extend(&part[..end]);
            return Some(OsString::from_vec(path).into());
        }
        path.extend(part);
    }
    None
}

pub(crate) fn read_u64(thread: Pid, address: u64) -> Option<u64> {
    read(thread, address).map(u64::from_le_bytes)
}

pub(crate) fn read_pair(thread: Pid, address: u64) -> Option<[u64; 2]> {
    let bytes: [u8; 16] = read(thread, address)?;
    let (words, _) = bytes.as_chunks::<8>();
    Some([u64::from_le_bytes(words[0]), u64::from_le_bytes(words[1])])
}

pub(crate) fn read_u32(thread: Pid, address: u64) -> Option<u32> {
    read(thread, address).map(u32::from_le_bytes)
}

/// Sets a resource limit, or as much of it as the hard limit allows.
pub(crate) fn set_limit(process: Pid, resource: usize, limit: [u64; 2]) {
    let set = |limit| crate::computer::prlimit(process, resource, limit);
    if set(Some(limit)).is_none()
        && let Some([_, hard]) = set(None)
    {
        set(Some(limit.map(|it| it.min(hard))));
    }
}

pub(crate) fn pidfd_of(process: Pid) -> Option<OwnedFd> {
    let id = rustix::process::Pid::from_raw(process.as_raw())?;
    pidfd_open(id, PidfdFlags::empty()).ok()
}

/// Duplicates another process's descriptor with pidfd_getfd(2).
pub(crate) fn dup_fd_of(process: Pid, descriptor: i32) -> Option<OwnedFd> {
    pidfd_getfd(pidfd_of(process)?, descriptor, PidfdGetfdFlags::empty()).ok()
}

/// Resumes a tracee until it exits, and returns its wait status.
pub(crate) fn reap(id: Pid) -> Option<i32> {
    loop {
        match tracee::wait(id) {
            Ok(Some(Stop::Exited(status))) => return Some(status),
            Ok(None) => {}
            Ok(Some(_)) => {
                let _ = tracee::resume(id, Until::Seccomp, 0);
            }
            Err(_) => return None,
        }
    }
}
