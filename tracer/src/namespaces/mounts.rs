//! Mounts that give a program private directories without hiding the files that it is started with.

use std::ffi::{OsStr, OsString};
use std::fs::{self, File};
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::path::{Path, PathBuf};

use nix::fcntl::{OFlag, open};
use nix::mount::{MsFlags, mount};
use nix::sys::stat::Mode;

const SHM: &str = "/dev/shm";
/// Where the Antithesis SDKs look for their native library.
pub const SDK_LIBRARY: &str = "/usr/lib/libvoidstar.so";
const NONE: Option<&str> = None;
/// The top mount on `/`. A process keeps its old root until chroot(2), but `..` crosses mounts.
pub(crate) const NEW_ROOT: &str = "/..";

pub(crate) fn failed(what: impl std::fmt::Display) -> impl FnOnce(io::Error) -> String {
    move |error| format!("cannot {what}: {error}")
}

/// The paths in a program's arguments and environment.
#[derive(Debug)]
pub struct NamedPaths(Vec<String>);

impl NamedPaths {
    /// Finds the paths in these words, and resolves their symbolic links.
    pub fn new(words: impl IntoIterator<Item = impl AsRef<OsStr>>) -> NamedPaths {
        let mut texts = Vec::new();
        for word in words {
            let word = word.as_ref().to_string_lossy().into_owned();
            let paths = word.split(is_separator).chain([&*word]).filter(|it| it.contains('/'));
            let resolved = paths.filter_map(|path| fs::canonicalize(path).ok());
            texts.extend(resolved.map(|path| path.to_string_lossy().into_owned()));
            texts.push(word);
        }
        NamedPaths(texts)
    }

    /// The entries of `/dev/shm` that are, or contain, one of these paths.
    pub fn in_shm(&self) -> Vec<PathBuf> {
        let Ok(shm) = fs::canonicalize(SHM) else { return Vec::new() };
        if !self.reach(&shm) {
            return Vec::new();
        }
        let paths = entries(&shm).into_iter().map(|name| shm.join(name));
        paths.filter(|path| self.reach(path)).collect()
    }

    /// Whether one of these paths is `path` or lies below it.
    pub(crate) fn reach(&self, path: &Path) -> bool {
        let path = path.to_string_lossy();
        let ends_name =
            |rest: &str| rest.chars().next().is_none_or(|it| it == '/' || is_separator(it));
        self.0.iter().any(|text| text.split(&*path).skip(1).any(ends_name))
    }
}

fn is_separator(character: char) -> bool {
    character.is_whitespace() || "=:,;\"'".contains(character)
}

/// Keeps the mounts of this namespace from propagating to others.
///
/// # Errors
/// As for mount(2).
pub fn make_private() -> io::Result<()> {
    Ok(mount(NONE, "/", NONE, MsFlags::MS_REC | MsFlags::MS_PRIVATE, NONE)?)
}

/// Mounts an empty tmpfs at `/dev/shm`, if that exists. Named entries stay visible.
///
/// # Errors
/// As for mount(2).
pub fn mount_private_shm(named: &NamedPaths) -> io::Result<()> {
    if !Path::new(SHM).is_dir() {
        return Ok(());
    }
    let open = |path: PathBuf| Some((Source::open(&path).ok()?, path));
    let kept: Vec<_> = named.in_shm().into_iter().filter_map(open).collect();
    mount(Some("shm"), SHM, Some("tmpfs"), MsFlags::MS_NOSUID | MsFlags::MS_NODEV, NONE)?;
    kept.iter().try_for_each(|(source, path)| source.bind_creating(path))
}

/// Makes this file appear as [`SDK_LIBRARY`], if the kernel allows that. Its directory must hold no
/// other file.
///
/// # Errors
/// The file cannot be opened, or cannot replace the host's own library.
pub fn provide_sdk_library(file: &Path) -> io::Result<()> {
    Source::open(file)?.provide_sdk_library()
}

/// The sorted names in a directory; none if it is unreadable.
pub(crate) fn entries(directory: &Path) -> Vec<OsString> {
    let entries = fs::read_dir(directory).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries.map(|entry| entry.file_name()).collect();
    names.sort();
    names
}

/// The source of a bind mount. It stays usable after another mount has covered its path.
#[derive(Debug)]
pub(crate) struct Source(OwnedFd);

impl Source {
    pub(crate) fn open(path: &Path) -> io::Result<Source> {
        Ok(Source(open(path, OFlag::O_PATH | OFlag::O_CLOEXEC, Mode::empty())?))
    }

    #[cfg(target_arch = "x86_64")]
    pub(crate) fn open_link(path: &Path) -> io::Result<Source> {
        Ok(Source(open(path, OFlag::O_PATH | OFlag::O_NOFOLLOW | OFlag::O_CLOEXEC, Mode::empty())?))
    }

    pub(crate) fn path(&self) -> PathBuf {
        format!("/proc/self/fd/{}", self.0.as_raw_fd()).into()
    }

    /// Bind-mounts the source recursively, because the kernel does not let a user namespace
    /// separate a mount from its submounts.
    pub(crate) fn bind(&self, target: &Path) -> io::Result<()> {
        Ok(mount(Some(&self.path()), target, NONE, MsFlags::MS_BIND | MsFlags::MS_REC, NONE)?)
    }

    pub(crate) fn provide_sdk_library(&self) -> io::Result<()> {
        let target = Path::new(SDK_LIBRARY);
        if target.exists() {
            return self.bind(target);
        }
        // A mount point cannot be created in the host's /usr/lib, so overlay that directory. If
        // this fails, the SDKs write their output file instead.
        let (file, lib) = (fs::read_link(self.path())?, target.with_file_name(""));
        let table = fs::read_to_string("/proc/self/mountinfo").unwrap_or_default();
        let mut points = table.lines().filter_map(|line| line.split(' ').nth(4));
        let would_hide_mounts = points.any(|point| point.starts_with("/usr/lib/"));
        if !would_hide_mounts && let Ok(own) = Source::open(&file.with_file_name("")) {
            let layers = format!("lowerdir={}:{}", own.path().display(), lib.display());
            let _ =
                mount(Some("overlay"), &lib, Some("overlay"), MsFlags::MS_RDONLY, Some(&*layers));
        }
        Ok(())
    }

    /// Like [`Source::bind`], but first creates a missing mount point.
    pub(crate) fn bind_creating(&self, target: &Path) -> io::Result<()> {
        match (target.exists(), self.path().is_dir()) {
            (true, _) => {}
            (false, true) => fs::create_dir_all(target)?,
            (false, false) => drop(File::create_new(target)?),
        }
        self.bind(target)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_are_found_inside_words_and_behind_links() {
        let folder = tempfile::tempdir().unwrap();
        let [real, link] = ["real", "link"].map(|name| folder.path().join(name));
        fs::create_dir(&real).unwrap();
        std::os::unix::fs::symlink(&real, &link).unwrap();
        let flag = format!("--home={}", link.display());
        let named = NamedPaths::new(["PATH=/bin:/x/a/bin", "cat '/x/b c' /x/long", &flag]);
        let reached =
            ["/x/a", "/x/b c", "/x/long", "/x/lo", "/x/d"].map(|it| named.reach(it.as_ref()));
        assert_eq!(reached, [true, true, true, false, false]);
        assert!(named.reach(&real.canonicalize().unwrap()));
    }
}
