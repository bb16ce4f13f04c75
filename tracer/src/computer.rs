//! What programs learn about the computer that runs them. A run records it, and a replay restores it.

use std::collections::BTreeMap;
use std::path::{Component, Path, PathBuf};

use nix::libc;
use nix::unistd::{Pid, getegid, geteuid};
use serde::{Deserialize, Serialize};

/// `RLIMIT_NOFILE`: databases accept it, and programs can still close every possible descriptor.
pub(crate) const OPEN_FILES: u64 = 1 << 17;
const MAXSYMLINKS: u32 = 40;

pub const NSSWITCH: &str = "/etc/nsswitch.conf";
/// The nodes' names are in `/etc/hosts`, and a service such as `resolve` may end a lookup before it.
const HOSTS: &str = "hosts: files dns\n";

/// The soft and hard limit of each resource, by its number in getrlimit(2).
pub type Limits = [[u64; 2]; 16];

/// The state that programs inherit or query.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Computer {
    /// The uid and the gid.
    pub ids: [u32; 2],
    pub umask: u32,
    pub limits: Limits,
    /// The kernel's release and version, as in uname(2).
    pub kernel: [String; 2],
    /// The system-wide files of `/proc` that programs have read.
    pub procfs: BTreeMap<String, String>,
    /// The content of nsswitch.conf(5).
    #[serde(default = "unrecorded_nsswitch")]
    pub nsswitch: String,
}

/// What programs saw before the file was recorded.
fn unrecorded_nsswitch() -> String {
    format!("passwd: files sss systemd\ngroup: files sss systemd\n{HOSTS}")
}

/// This host's nsswitch.conf(5), with a constant line for `hosts`.
pub fn nsswitch() -> String {
    with_constant_hosts(&String::from_utf8_lossy(&std::fs::read(NSSWITCH).unwrap_or_default()))
}

/// Also drops comments, and lines that would make glibc load a module by a path.
pub(crate) fn with_constant_hosts(nsswitch: &str) -> String {
    let entry = |line: &str| {
        let entry = line.split('#').next().filter(|it| !it.contains('/'))?;
        let (database, services) = entry.split_once(':')?;
        let (database, services) = (database.trim(), Vec::from_iter(services.split_whitespace()));
        (database != "hosts").then(|| format!("{database}: {}\n", services.join(" ")))
    };
    String::from_iter(nsswitch.lines().filter_map(entry)) + HOSTS
}

impl Computer {
    /// This computer. Limits that follow its RAM or its init system are constant.
    pub fn current() -> Computer {
        let read =
            |name: &str| std::fs::read_to_string(format!("/proc/{name}")).unwrap_or_default();
        let status = read("self/status");
        let umask =
            status.lines().find_map(|it| u32::from_str_radix(it.strip_prefix("Umask:\t")?, 8).ok());

        let limit = |resource: usize| match resource as _ {
            libc::RLIMIT_NOFILE => Some([OPEN_FILES; 2]),
            libc::RLIMIT_NPROC | libc::RLIMIT_SIGPENDING => None,
            _ => prlimit(Pid::this(), resource, None),
        };
        Computer {
            ids: [geteuid().as_raw(), getegid().as_raw()],
            umask: umask.unwrap_or(0o022),
            limits: std::array::from_fn(|it| limit(it).unwrap_or([libc::RLIM_INFINITY; 2])),
            kernel: ["sys/kernel/osrelease", "sys/kernel/version"]
                .map(|it| read(it).trim().to_owned()),
            procfs: BTreeMap::new(),
            nsswitch: nsswitch(),
        }
    }

    /// For programs that rely on none of the host's settings.
    pub fn standard() -> Computer {
        let kernel = ["5.15.0", "#1 SMP"].map(str::to_owned);
        let mut computer = Computer { umask: 0o022, kernel, ..Computer::current() };
        computer.limits[libc::RLIMIT_STACK as usize] = [8 << 20, libc::RLIM_INFINITY];

        // Only an account in a directory service needs the host's modules.
        let (accounts, uid) =
            (std::fs::read_to_string("/etc/passwd").unwrap_or_default(), geteuid().to_string());
        if accounts.lines().any(|it| it.split(':').nth(2) == Some(&uid)) {
            computer.nsswitch = with_constant_hosts("passwd: files\ngroup: files");
        }
        computer
    }
}

/// prlimit(2). Returns the old limit.
pub(crate) fn prlimit(process: Pid, resource: usize, new: Option<[u64; 2]>) -> Option<[u64; 2]> {
    let (new, mut old) = (new.as_ref().map_or(std::ptr::null(), std::ptr::from_ref), [0_u64; 2]);
    // SAFETY: `struct rlimit64` is two `u64`, and both arrays outlive the call.
    let done = unsafe {
        libc::syscall(libc::SYS_prlimit64, process.as_raw(), resource, new, &raw mut old)
    };
    (done == 0).then_some(old)
}

/// How much of a file a run depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Use {
    /// Its existence and attributes.
    Status,
    /// Its data, or the entries of a directory.
    Content,
}

/// Resolves an absolute path as after a chroot to `root`, and calls `visit` with each symbolic link
/// on the way. `None` if the file is missing, or is an interface of the kernel.
pub fn resolve(root: &Path, path: &Path, visit: &mut impl FnMut(&Path)) -> Option<PathBuf> {
    let (mut at, mut rest, mut links) = (PathBuf::from("/"), path.to_owned(), 0);
    loop {
        let mut parts = rest.components();
        match parts.next() {
            None => return Some(at),
            Some(Component::ParentDir) => {
                visit(&at);
                at.pop();
            }
            Some(Component::CurDir) => {}
            Some(part) => at.push(part),
        }
        if links > MAXSYMLINKS || ["/proc", "/sys", "/dev"].iter().any(|it| at.starts_with(it)) {
            return None;
        }

        rest = match std::fs::read_link(root.join(at.strip_prefix("/").ok()?)) {
            Ok(target) => {
                visit(&at);
                at.pop();
                links += 1;
                target.join(parts)
            }
            Err(error) if error.raw_os_error() == Some(libc::EINVAL) => parts.collect(),
            Err(_) => return None,
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_lookup_of_hosts_is_constant() {
        let host =
            "# a: b\npasswd:\tfiles  ldap # c\nhosts: resolve [!UNAVAIL=return] files\nrpc: x/../y";
        assert_eq!(with_constant_hosts(host), "passwd: files ldap\nhosts: files dns\n");
    }

    #[test]
    fn a_stored_run_keeps_the_modules_that_it_saw() {
        let stored = "passwd: files sss systemd\ngroup: files sss systemd\nhosts: files dns\n";
        assert_eq!(with_constant_hosts(&unrecorded_nsswitch()), stored);
    }
}
