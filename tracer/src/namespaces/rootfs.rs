//! The root file system of a container: an unpacked image below a writable overlayfs layer.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, chroot, symlink};
use std::path::{Path, PathBuf};

use nix::libc;
use nix::mount::{MsFlags, mount};
use nix::sys::stat::{Mode, umask};
use nix::sys::statvfs::{FsFlags, statvfs};
use seccompiler::{BpfProgram, SeccompAction, SeccompFilter};

use super::mounts::{NEW_ROOT, Source, failed, make_private};

/// Where a container sees the caller's executable and its libraries.
pub const OWN_PROGRAMS: &str = "/.whitewater/bin";

/// A FIFO for the container's output. The real PID 1 is not part of the container, but programs log
/// to its descriptors. The parent process must drain this FIFO, if it exists.
pub const OUTPUT: &str = "/proc/1/fd/1";

/// Relative paths keep the mount table independent of the host. `xino` gives all files one device.
/// Without `index`, a layer can be mounted again while the tracer holds files of the old mount.
const OPTIONS: &str = "lowerdir=lower,upperdir=upper,workdir=work,userxattr,xino=on,index=off";

const DEVICES: [&str; 6] = ["null", "zero", "full", "random", "urandom", "tty"];
const NONE: Option<&str> = None;

/// How a path is mounted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Access {
    /// Subject to power loss and disk faults.
    Storage,
    /// Writable, and exempt from power loss and disk faults.
    Records,
    /// Writes fail with EROFS.
    ReadOnly,
    /// An empty tmpfs, without a source.
    Memory,
}

/// The file system and hostname of a container.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rootfs {
    /// The unpacked image, which is never changed.
    pub image: PathBuf,
    /// Holds the changes to the image. It is created if necessary.
    pub layer: PathBuf,
    /// Also written to `/etc/hostname`.
    pub hostname: String,
    /// Source and target, parents first.
    pub mounts: Vec<(Access, PathBuf, PathBuf)>,
}

impl Rootfs {
    /// Encodes the fields as command-line arguments.
    pub fn to_args(&self) -> Vec<String> {
        let text = |path: &PathBuf| path.display().to_string();
        let mounts =
            self.mounts.iter().flat_map(|it| [(it.0 as u8).to_string(), text(&it.1), text(&it.2)]);
        let count = self.mounts.len().to_string();
        [text(&self.image), text(&self.layer), self.hostname.clone(), count]
            .into_iter()
            .chain(mounts)
            .collect()
    }

    /// Consumes the arguments of [`Rootfs::to_args`].
    pub fn from_args(args: &mut impl Iterator<Item = String>) -> Option<Rootfs> {
        let (image, layer, hostname) = (args.next()?.into(), args.next()?.into(), args.next()?);
        let kinds = [Access::Storage, Access::Records, Access::ReadOnly, Access::Memory];
        let mounts = (0..args.next()?.parse().ok()?).map(|_: usize| {
            let access = *kinds.get(args.next()?.parse::<usize>().ok()?)?;
            Some((access, args.next()?.into(), args.next()?.into()))
        });
        Some(Rootfs { image, layer, hostname, mounts: mounts.collect::<Option<_>>()? })
    }

    /// Makes this file system the caller's root. The caller must have its own mount and UTS
    /// namespaces.
    pub fn enter(&self) -> Result<(), String> {
        umask(Mode::from_bits_truncate(0o022));
        make_private().map_err(failed("make mounts private"))?;

        let devices = DEVICES.iter().map(|it| Path::new("/dev").join(it)).filter(|it| it.exists());
        let memory = ["/dev", "/dev/shm"].map(|it| (Access::Memory, PathBuf::new(), it.into()));
        let devices = devices.map(|it| (Access::Records, it.clone(), it));
        // Mount these sysctls read-only. Container entrypoints tune them, which would affect the
        // real host if the caller is root.
        let global = ["fs", "kernel", "vm"]
            .into_iter()
            .map(|it| Path::new("/proc/sys").join(it))
            .filter(|it| it.exists());
        let devices = devices.chain(global.map(|it| (Access::ReadOnly, it.clone(), it)));

        let mut mounts = Vec::new();
        for (access, source, target) in memory.into_iter().chain(devices).chain(self.mounts.clone())
        {
            let opened = (access != Access::Memory).then(|| Source::open(&source)).transpose();
            mounts.push((
                access,
                opened.map_err(failed(format!("open {}", source.display())))?,
                target,
            ));
        }

        self.change_root().map_err(failed(format!(
            "mount an overlayfs in {}, which needs Linux 5.11 and a file system such as ext4, XFS or tmpfs",
            self.layer.display()
        )))?;

        // From here on, symbolic links resolve inside the image.
        for (_, source, target) in &mounts {
            attach(source.as_ref(), target)
                .map_err(failed(format!("mount {}", target.display())))?;
        }
        for (.., target) in mounts.iter().filter(|it| it.0 == Access::ReadOnly) {
            make_read_only(target).map_err(failed(format!("remount {}", target.display())))?;
        }
        for (name, fd) in [("fd", ""), ("stdin", "/0"), ("stdout", "/1"), ("stderr", "/2")] {
            symlink(format!("/proc/self/fd{fd}"), format!("/dev/{name}"))
                .map_err(failed("fill /dev"))?;
        }

        // Most containers work without the following, so failures are ignored.
        let _ = mount_terminals();
        let _ = mount_output();
        let _ = resolve_all_addresses();
        // This lets any user bind low ports, as in Docker.
        let _ = fs::write("/proc/sys/net/ipv4/ip_unprivileged_port_start", "0");
        let _ = fs::write("/etc/hostname", format!("{}\n", self.hostname));
        nix::unistd::sethostname(&self.hostname).map_err(|it| failed("set the hostname")(it.into()))
    }

    fn change_root(&self) -> io::Result<()> {
        ["upper/proc", "work"].iter().try_for_each(|it| fs::create_dir_all(self.layer.join(it)))?;
        std::env::set_current_dir(&self.layer)?;
        let _ = fs::remove_file("lower");
        symlink(&self.image, "lower")?;
        mount(Some("overlay"), "/", Some("overlay"), MsFlags::empty(), Some(OPTIONS))?;
        fs::remove_file("lower")?;
        // With mode 0, only root could copy or delete the layer.
        fs::set_permissions("work/work", Permissions::from_mode(0o700))?;
        Source::open("/proc".as_ref())?.bind(&Path::new(NEW_ROOT).join("proc"))?;
        std::env::set_current_dir(NEW_ROOT)?;
        chroot(".")
    }
}

fn mount_terminals() -> io::Result<()> {
    ["/dev/pts", "/dev/mqueue"].iter().try_for_each(fs::create_dir)?;
    symlink("pts/ptmx", "/dev/ptmx")?;
    let (flags, options) = (MsFlags::MS_NOSUID | MsFlags::MS_NOEXEC, "newinstance,ptmxmode=0666");
    mount(Some("devpts"), "/dev/pts", Some("devpts"), flags, Some(options))?;
    Ok(mount(Some("mqueue"), "/dev/mqueue", Some("mqueue"), flags, NONE)?)
}

/// Creates [`OUTPUT`].
fn mount_output() -> io::Result<()> {
    mount(Some("tmpfs"), "/proc/1/fd", Some("tmpfs"), MsFlags::MS_NOSUID, NONE)?;
    nix::unistd::mkfifo(OUTPUT, Mode::from_bits_truncate(0o600))?;
    symlink("/dev/null", "/proc/1/fd/0").and_then(|()| symlink("1", "/proc/1/fd/2"))
}

/// Makes glibc return every address that `/etc/hosts` has for a name, as Docker's DNS does.
fn resolve_all_addresses() -> io::Result<()> {
    let settings = fs::read_to_string("/etc/host.conf").unwrap_or_default();
    match settings.lines().any(|line| line.starts_with("multi")) {
        true => Ok(()),
        false => fs::write("/etc/host.conf", format!("multi on\n{settings}")),
    }
}

fn attach(source: Option<&Source>, target: &Path) -> io::Result<()> {
    fs::create_dir_all(target.parent().filter(|_| source.is_some()).unwrap_or(target))?;
    match source {
        Some(source) => source.bind_creating(target),
        None => Ok(mount(Some("tmpfs"), target, Some("tmpfs"), MsFlags::MS_NOSUID, NONE)?),
    }
}

/// Remounts `target` read-only. Its other flags are passed again, because a user namespace may not
/// clear them. statvfs(3) and mount(2) use the same bits for these flags.
pub(crate) fn make_read_only(target: &Path) -> io::Result<()> {
    let kept =
        statvfs(target)?.flags() & (FsFlags::ST_NOSUID | FsFlags::ST_NODEV | FsFlags::ST_NOEXEC);
    let flags = MsFlags::MS_BIND | MsFlags::MS_REMOUNT | MsFlags::MS_RDONLY;
    Ok(mount(NONE, target, NONE, flags | MsFlags::from_bits_truncate(kept.bits()), NONE)?)
}

/// Makes chown(2) and setgroups(2) succeed without effect. They would fail in a user namespace that
/// maps a single id.
pub fn ignore_ownership() -> Result<(), seccompiler::Error> {
    let calls = [
        #[cfg(target_arch = "x86_64")]
        libc::SYS_chown,
        #[cfg(target_arch = "x86_64")]
        libc::SYS_lchown,
        libc::SYS_fchown,
        libc::SYS_fchownat,
        libc::SYS_setgroups,
    ];
    let (rules, arch) =
        (calls.map(|it| (it, Vec::new())).into(), std::env::consts::ARCH.try_into()?);
    let filter = SeccompFilter::new(rules, SeccompAction::Allow, SeccompAction::Errno(0), arch)?;
    seccompiler::apply_filter(&BpfProgram::try_from(filter)?)
}
