//! The file system that a tracee sees.
//!
//! Each host has a root directory of its own, into which the entries of the real root are mounted.
//! Mount points with fixed names then need no privileges and hide nothing. Files that a program
//! creates directly in `/` or `/tmp` belong to its host, and outlive the program.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{FileTypeExt as _, PermissionsExt as _, chroot, symlink};
use std::path::Path;

use nix::mount::{MsFlags, mount};

use crate::namespaces::mounts::{
    NEW_ROOT, NamedPaths, SDK_LIBRARY, Source, entries, failed, make_private, mount_private_shm,
};
use crate::namespaces::rootfs::{Access, Rootfs, make_read_only};

/// Where tracees see the machine's folder, with its sockets and the shared page.
pub(crate) const MACHINE: &str = "/.whitewater/machine";
/// The name of `/etc/hosts` in that folder.
pub(crate) const HOSTS: &str = "hosts";
/// The name of the fixed `/sys` in that folder.
pub(crate) const SYSFS: &str = "sys";
/// Where tracees see the real `/tmp`.
pub(crate) const REAL_TMP: &str = "/.whitewater/tmp";
const TMP: &str = "/tmp";

/// Changes the root of this mount namespace to `root`, with the entries of `base`, and mounts `folders`
/// (source, target).
pub(super) fn enter(
    root: &Path,
    base: &Path,
    machine: &Path,
    folders: &[(&Path, &Path)],
    named: &NamedPaths,
) -> Result<(), String> {
    mount_proc()?;
    let hosts = machine.join(HOSTS);
    let own = [(machine, Path::new(MACHINE)), (&hosts, Path::new("/etc/hosts"))];
    let mut mounts = Vec::new();
    for (source, target) in own.iter().chain(folders) {
        let source = Source::open(source).map_err(failed(format!("open {}", source.display())))?;
        mounts.push((source, *target));
    }
    let tmp = Source::open(&base.join("tmp")).ok();
    change_root(root, base)?;
    if let Some(tmp) = tmp {
        fill_tmp(&tmp, named).map_err(failed("create a private /tmp"))?;
    }
    mount_private_shm(named).map_err(failed("mount a private /dev/shm"))?;
    for (source, target) in mounts {
        // Mount points are created only in the host's own root.
        let is_own = [Some(Path::new("/")), Path::new(MACHINE).parent()].contains(&target.parent());
        let bound = match is_own {
            true => source.bind_creating(target),
            false if target == Path::new(SDK_LIBRARY) => source.provide_sdk_library(),
            false => graft(&source, target),
        };
        // All hosts share the fixed `/sys`.
        let bound = bound.and_then(|()| {
            if target == Path::new("/sys") { make_read_only(target) } else { Ok(()) }
        });
        bound.map_err(failed(format!("bind-mount {}", target.display())))?;
    }
    Ok(())
}

/// Changes the root of this mount namespace to an image.
pub(super) fn enter_image(mut rootfs: Rootfs, machine: &Path) -> Result<(), String> {
    mount_proc()?;
    rootfs.mounts.push((Access::Records, machine.to_owned(), MACHINE.into()));
    rootfs.mounts.push((Access::Records, machine.join(HOSTS), "/etc/hosts".into()));
    rootfs.mounts.insert(0, (Access::ReadOnly, machine.join(SYSFS), "/sys".into()));
    rootfs.enter()
}

fn mount_proc() -> Result<(), String> {
    make_private().map_err(failed("make mounts private"))?;
    // Mounting fails where /proc is partly masked, as in containers. /proc then shows the PIDs of
    // the outer namespace.
    let flags = MsFlags::MS_NOSUID | MsFlags::MS_NODEV | MsFlags::MS_NOEXEC;
    let _ = mount(Some("proc"), "/proc", Some("proc"), flags, None::<&str>);
    Ok(())
}

/// Unlike pivot_root(2), this also works on an initramfs. The new root is the top mount on `/`, so
/// the kernel still allows nested user namespaces.
fn change_root(root: &Path, base: &Path) -> Result<(), String> {
    fs::create_dir_all(root)
        .and_then(|()| Source::open(root)?.bind("/".as_ref()))
        .map_err(failed("mount the host's root directory"))?;
    for name in entries(base).iter().filter(|it| *it != "tmp" && *it != ".whitewater") {
        let is_kernels = ["dev", "proc", "sys"].iter().any(|it| name == it);
        let real = if is_kernels { Path::new("/") } else { base }.join(name);
        mirror(&real, &Path::new(NEW_ROOT).join(name))
            .map_err(failed(format!("bind-mount {}", real.display())))?;
    }
    std::env::set_current_dir(NEW_ROOT)
        .and_then(|()| chroot("."))
        .map_err(failed("change the root"))
}

fn mirror(real: &Path, own: &Path) -> io::Result<()> {
    match real.symlink_metadata() {
        // An entry that cannot be examined cannot be used either.
        Err(_) => Ok(()),
        Ok(about) if about.is_symlink() => link(&fs::read_link(real)?, own),
        Ok(_) => Source::open(real)?.bind_creating(own),
    }
}

/// Mounts `source` at any path, without changing the computer's files. A missing mount point is
/// created in a tmpfs that mirrors its nearest ancestor.
fn graft(source: &Source, target: &Path) -> io::Result<()> {
    if target.is_symlink() && source.path().is_file() {
        // Cover the link itself. `/etc/localtime` would otherwise still name its zone.
        return source.bind(&Source::open_link(target)?.path());
    }

    let ancestor = target.ancestors().find(|it| it.exists()).unwrap_or(target);
    if ![target, "/".as_ref(), TMP.as_ref()].contains(&ancestor) {
        let real = Source::open(ancestor)?;
        mount(Some("tmpfs"), ancestor, Some("tmpfs"), MsFlags::MS_NOSUID, Some("mode=755"))?;
        entries(&real.path())
            .iter()
            .try_for_each(|name| mirror(&real.path().join(name), &ancestor.join(name)))?;
    }
    target.parent().map_or(Ok(()), fs::create_dir_all)?;
    source.bind_creating(target)
}

/// Makes the entries of the real `/tmp` visible in the host's own.
///
/// Directories and executables that the program's arguments or environment name are bind-mounted,
/// and so keep their canonical paths. Other entries become symbolic links, because the mount table
/// must not depend on unrelated files in `/tmp`.
fn fill_tmp(real: &Source, named: &NamedPaths) -> io::Result<()> {
    real.bind_creating(REAL_TMP.as_ref())?;
    fs::create_dir_all(TMP)?;
    fs::set_permissions(TMP, Permissions::from_mode(0o1777))?;
    for name in entries(REAL_TMP.as_ref()) {
        let (real, own) = (Path::new(REAL_TMP).join(&name), Path::new(TMP).join(&name));
        let Ok(about) = real.symlink_metadata() else { continue };
        if about.file_type().is_socket() || is_private(&name) {
            continue;
        }
        let is_program = about.is_file() && about.permissions().mode() & 0o111 != 0;
        if (about.is_dir() || is_program) && named.reach(&own) && !own.is_symlink() {
            Source::open(&real)?.bind_creating(&own)?;
        } else {
            link(&real, &own)?;
        }
    }
    Ok(())
}

/// Directories that hosts must not share: JVMs name files after their PID, and the harness keeps the
/// hosts' roots under random names.
fn is_private(name: &OsStr) -> bool {
    ["hsperfdata_", "whitewater-roots-"]
        .iter()
        .any(|it| name.as_encoded_bytes().starts_with(it.as_bytes()))
}

/// Creates a symbolic link, unless an earlier program on the host has already created the name.
fn link(target: &Path, name: &Path) -> io::Result<()> {
    match symlink(target, name) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Ok(()),
        linked => linked,
    }
}
