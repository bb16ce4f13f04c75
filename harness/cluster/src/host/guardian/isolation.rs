//! The namespaces of a node: its own `/dev/shm`, System V IPC, host name and name lookups.

use std::ffi::OsString;
use std::io;
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, setns, unshare};
use nix::unistd::sethostname;
use tracer::computer::{NSSWITCH, nsswitch};
use tracer::mounts::{NamedPaths, make_private, mount_private_shm, provide_sdk_library};

use super::message::StartNode;
use crate::host::environment::is_passed;

const HOSTS: &str = "/etc/hosts";
/// A tmpfs is briefly mounted here, to hold a generated file.
const STAGING: &str = "/dev";
const NONE: Option<&str> = None;

pub(super) struct Isolation {
    /// The node's network namespace and hosts file.
    network: Option<(OwnedFd, PathBuf)>,
    /// `None` for the harness's helper processes, whose ids are not valid host names.
    hostname: Option<String>,
    named: NamedPaths,
    cwd: PathBuf,
    sdk_library: Option<PathBuf>,
}

impl Isolation {
    /// `scratch` lists run directories that must stay visible although `start` does not name them.
    pub(super) fn new(start: &StartNode, network: Option<OwnedFd>, scratch: &[PathBuf]) -> Self {
        let name = start.node.as_str();
        let is_hostname = name.chars().all(|it| it.is_ascii_alphanumeric() || it == '-');
        let paths = [&start.program, &start.cwd].into_iter().chain(scratch).map(OsString::from);
        let words = start.args.iter().chain(start.env.values()).map(OsString::from);
        let inherited = std::env::vars_os().filter(|it| it.0.to_str().is_some_and(is_passed));
        let inherited = inherited.map(|(_, value)| value);
        Isolation {
            network: network.zip(start.network.as_ref().map(|it| it.hosts.clone())),
            hostname: is_hostname.then(|| name.to_owned()),
            named: NamedPaths::new(paths.chain(words).chain(inherited)),
            cwd: std::path::absolute(&start.cwd).unwrap_or_else(|_| start.cwd.clone()),
            sdk_library: start.sdk_library.clone(),
        }
    }

    /// Runs in the child, between fork and exec.
    pub(super) fn enter(&self) -> io::Result<()> {
        let unshare_mounts = || unshare(CloneFlags::CLONE_NEWNS).map(|()| make_private())?;
        if let Some((network, hosts)) = &self.network {
            setns(network, CloneFlags::CLONE_NEWNET)?;
            unshare_mounts()?;
            match bind(hosts, HOSTS) {
                // The host has no `/etc/hosts`. Node names will not resolve, but addresses work.
                Ok(()) | Err(Errno::ENOENT) => {}
                Err(errno) => return Err(errno.into()),
            }
        }
        // If namespaces are denied, a node without its own network runs without isolation.
        if self.network.is_none() && (self.hostname.is_none() || unshare_mounts().is_err()) {
            return Ok(());
        }

        // Without the file, or the right to mount it, the host's order of lookups applies.
        let _ = replace(NSSWITCH, nsswitch().as_bytes());

        self.sdk_library.as_deref().map_or(Ok(()), provide_sdk_library)?;
        let Some(hostname) = &self.hostname else { return Ok(()) };
        // Runtimes resolve their own host name, so it must be in the hosts file.
        let resolves = self.network.is_some() || add_to_hosts(hostname).is_ok();
        if resolves && unshare(CloneFlags::CLONE_NEWUTS).is_ok() {
            sethostname(hostname)?;
        }
        // The kernel may be built without IPC namespaces.
        let _ = unshare(CloneFlags::CLONE_NEWIPC);
        match mount_private_shm(&self.named) {
            // A security module may forbid mounts although it allows the namespace.
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {}
            mounted => mounted?,
        }
        // Re-enter the working directory after mounting. Otherwise relative and absolute paths
        // could resolve to different mounts, and rename(2) between them would fail.
        std::env::set_current_dir(&self.cwd)
    }
}

fn bind(file: &Path, target: &str) -> nix::Result<()> {
    mount(Some(file), target, NONE, MsFlags::MS_BIND, NONE)
}

/// Replaces `/etc/hosts` with a copy in which `hostname` is a loopback address.
fn add_to_hosts(hostname: &str) -> io::Result<()> {
    let mut hosts = std::fs::read(HOSTS)?;
    hosts.extend(format!("\n127.0.0.1 {hostname}\n").bytes());
    replace(HOSTS, &hosts)
}

fn replace(target: &str, content: &[u8]) -> io::Result<()> {
    mount(Some("etc"), STAGING, Some("tmpfs"), MsFlags::empty(), NONE)?;
    let copy = Path::new(STAGING).join("copy");
    let bound = std::fs::write(&copy, content).and_then(|()| Ok(bind(&copy, target)?));
    umount2(STAGING, MntFlags::MNT_DETACH)?;
    bound
}
