//! Emulates setuid(2) and setgid(2) in a user namespace that maps a single id.
//!
//! The kernel refuses every other id there. Instead, the process enters a nested user namespace, in
//! which the new id maps to the old one. It then reads the new id from getuid(2), and as the owner
//! of every file, and it loses its capabilities at the next exec. This needs no privileges, and no
//! later syscall has to be intercepted.
//!
//! Only a single-threaded process can enter a user namespace. For others, such as gosu, the switch
//! is deferred until they execute a program. A change of the effective id alone has no effect.

use nix::libc;
use nix::unistd::Pid;

use crate::arch::registers::SyscallAbi as _;
use crate::error::TraceError;
use crate::patching::vdso::inject_syscall;
use crate::tracee;

/// The emulated syscalls.
pub(crate) const CALLS: [i64; 6] = [
    libc::SYS_setuid,
    libc::SYS_setreuid,
    libc::SYS_setresuid,
    libc::SYS_setgid,
    libc::SYS_setregid,
    libc::SYS_setresgid,
];

/// From linux/capability.h.
const CAP_SETGID: u32 = 6;
const CAP_SETUID: u32 = 7;
/// The ABI's red zone, and the scratch space below it.
const RED_ZONE_BYTES: u64 = 128;
const SCRATCH_BYTES: usize = 32;

/// The uid and the gid of a process.
pub(crate) type Ids = [u32; 2];

/// The ids of a process, if its user namespace maps only those.
fn ids_of(thread: Pid) -> Option<Ids> {
    let only_id = |file: &str| {
        let map = std::fs::read_to_string(format!("/proc/{thread}/{file}")).ok()?;
        let [id, _, "1"] = Vec::from_iter(map.split_whitespace())[..] else { return None };
        id.parse().ok()
    };
    Some([only_id("uid_map")?, only_id("gid_map")?])
}

/// A field of `/proc/TID/status`.
pub(crate) fn status_field(thread: Pid, name: &str, radix: u32) -> Option<u64> {
    let status = tracee::status(thread);
    let value = status.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
    u64::from_str_radix(value.trim(), radix).ok()
}

pub(crate) fn is_single_threaded(thread: Pid) -> bool {
    status_field(thread, "Threads", 10) == Some(1)
}

/// The ids that a thread has after one of [`CALLS`], whose first argument is `real_id`. `deferred`
/// is the result of its earlier calls. `None` if the kernel must execute the call.
pub(crate) fn requested(
    thread: Pid,
    call: i64,
    real_id: u64,
    deferred: Option<Ids>,
) -> Option<Ids> {
    let current = ids_of(thread)?;
    let is_uid = CALLS[..3].contains(&call);
    let capability = if is_uid { CAP_SETUID } else { CAP_SETGID };
    let is_capable = status_field(thread, "CapEff", 16)? >> capability & 1 == 1;
    // A process keeps its capabilities until exec, but may verify that it cannot regain root.
    let regains_root = current[0] != 0 && real_id as u32 == 0;
    let mut ids = deferred.unwrap_or(current);
    if real_id as u32 != u32::MAX {
        ids[usize::from(!is_uid)] = real_id as u32;
    }
    (is_capable && !regains_root).then_some(ids)
}

/// Gives these ids to a single-threaded process that is in a ptrace stop. `instruction` is the
/// address of a `syscall` instruction. A process in a chroot keeps its ids.
pub(crate) fn switch(process: Pid, instruction: u64, ids: Ids) -> Result<(), TraceError> {
    let Some(current) = ids_of(process).filter(|it| *it != ids) else { return Ok(()) };
    let scratch = tracee::registers(process)?.sp() - RED_ZONE_BYTES - SCRATCH_BYTES as u64;
    let Some(saved) = tracee::read::<SCRATCH_BYTES>(process, scratch) else { return Ok(()) };
    let call = |number, [a, b, c]: [u64; 3]| {
        inject_syscall(process, instruction, number, [a, b, c, 0, 0, 0])
    };
    // Injection would discard the signals that arrive meanwhile, so keep them pending.
    let mask = tracee::swap_signal_mask(process, u64::MAX)?;
    if call(libc::SYS_unshare, [libc::CLONE_NEWUSER as u64, 0, 0])? == 0 {
        // Only a process in the new namespace, or in its parent, may write the maps.
        for (at, path) in [c"/proc/self/uid_map", c"/proc/self/gid_map"].into_iter().enumerate() {
            tracee::write(process, scratch, path.to_bytes_with_nul());
            let file = call(libc::SYS_open, [scratch, libc::O_WRONLY as u64, 0])?.cast_unsigned();
            let line = format!("{} {} 1", ids[at], current[at]);
            tracee::write(process, scratch, line.as_bytes());
            call(libc::SYS_write, [file, scratch, line.len() as u64])?;
            call(libc::SYS_close, [file, 0, 0])?;
        }
        tracee::write(process, scratch, &saved);
    }
    tracee::swap_signal_mask(process, mask).map(drop)
}
