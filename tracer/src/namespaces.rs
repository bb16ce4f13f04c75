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
    unshare(wanted).or_else(|errno| unshare_as(own_ids(), wanted).map_err(|user| [errno, user]))
}

pub(crate) fn own_ids() -> [u32; 2] {
    [geteuid().as_raw(), getegid().as_raw()]
}

/// Calls unshare(2) with a new user namespace, in which the process has these ids.
pub(crate) fn unshare_as([uid, gid]: [u32; 2], wanted: CloneFlags) -> nix::Result<()> {
    // The ids are read first: in a user namespace without a mapping, the kernel shows the overflow
    // id for every user.
    let [own_uid, own_gid] = own_ids();
    unshare(wanted | CloneFlags::CLONE_NEWUSER)?;

    let write = |file: &str, text: String| {
        std::fs::write(file, text)
            .map_err(|error| Errno::from_raw(error.raw_os_error().unwrap_or(0)))
    };
    // The kernel lets an unprivileged process write `gid_map` only after setgroups(2) is denied.
    write("/proc/self/setgroups", "deny".to_owned())?;
    write("/proc/self/uid_map", format!("{uid} {own_uid} 1"))?;
    write("/proc/self/gid_map", format!("{gid} {own_gid} 1"))
}
