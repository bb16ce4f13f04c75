//! Creates namespaces, with or without privileges.

pub mod mounts;
pub mod netlink;
pub mod rootfs;

use nix::errno::Errno;
use nix::sched::{CloneFlags, unshare};
use nix::unistd::{getegid, geteuid};

/// Calls unshare(2), falling back to a new user namespace if unprivileged. The process must be
/// single-threaded.
///
/// # Errors
/// The errno without a user namespace, and with one.
pub fn unshare_as_allowed(wanted: CloneFlags) -> Result<(), [Errno; 2]> {
    let errno = match unshare(wanted) {
        Ok(()) => return Ok(()),
        Err(errno) => errno,
    };
    // The ids are read first: in a user namespace without a mapping, the kernel shows the overflow
    // id for every user.
    let (uid, gid) = (geteuid(), getegid());
    unshare(wanted | CloneFlags::CLONE_NEWUSER).map_err(|user| [errno, user])?;
    let write = |file: &str, text: String| {
        let written = std::fs::write(file, text);
        written.map_err(|error| [errno, Errno::from_raw(error.raw_os_error().unwrap_or(0))])
    };
    // The kernel lets an unprivileged process write `gid_map` only after setgroups(2) is denied.
    write("/proc/self/setgroups", "deny".to_owned())?;
    write("/proc/self/uid_map", format!("{uid} {uid} 1"))?;
    write("/proc/self/gid_map", format!("{gid} {gid} 1"))
}
