//! Undo records for unsynced directory operations.

use std::ffi::OsString;
use std::fmt;
use std::fs::{File, Permissions};
use std::io::{self, Seek as _};
use std::os::fd::{AsFd, AsRawFd as _, OwnedFd};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};

use nix::unistd::Pid;
use rustix::fs::{
    AtFlags, CWD, FileType, Mode, OFlags, RenameFlags, ResolveFlags, Stat, mkdirat, openat,
    openat2, readlinkat, renameat, renameat_with, statat, symlinkat, unlinkat,
};
use rustix::io::Errno;

const DIRECTORY: OFlags = OFlags::PATH.union(OFlags::DIRECTORY).union(OFlags::CLOEXEC);

/// Device and inode number.
pub(crate) type Inode = (u64, u64);

/// A directory entry. It stays valid if the directory is renamed.
#[derive(Debug)]
pub(crate) struct DirEntry {
    dir: OwnedFd,
    name: OsString,
}

/// The former target of an entry.
#[derive(Debug)]
pub(crate) enum Saved {
    Nothing,
    File(File),
    Directory(Mode),
    Link(OsString),
}

/// A directory operation.
#[derive(Debug)]
pub(crate) enum Change {
    Created(DirEntry),
    Removed(DirEntry, Saved),
    /// Source, destination, and the replaced target.
    Renamed([DirEntry; 2], Saved),
    Exchanged([DirEntry; 2]),
}

impl DirEntry {
    /// Resolves an absolute path under `root`.
    pub(crate) fn find(root: &OwnedFd, path: &Path) -> io::Result<DirEntry> {
        let name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
        let parent = path.parent().unwrap_or(path);
        let dir = open_dir_in(root, parent)?;
        Ok(DirEntry { dir, name })
    }

    /// Its current path, as the tracee sees it.
    pub(crate) fn path(&self) -> io::Result<PathBuf> {
        Ok(std::fs::read_link(format!("/proc/self/fd/{}", self.dir.as_raw_fd()))?.join(&self.name))
    }

    fn stat(&self) -> io::Result<Option<Stat>> {
        match statat(&self.dir, &self.name, AtFlags::SYMLINK_NOFOLLOW) {
            Err(Errno::NOENT) => Ok(None),
            stat => Ok(Some(stat?)),
        }
    }

    fn save(&self) -> io::Result<Saved> {
        let Some(stat) = self.stat()? else { return Ok(Saved::Nothing) };
        Ok(match FileType::from_raw_mode(stat.st_mode) {
            FileType::RegularFile => {
                let flags = OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
                let file = openat(&self.dir, &self.name, flags, Mode::empty())?;
                Saved::File(file.into())
            }
            FileType::Directory => Saved::Directory(Mode::from_raw_mode(stat.st_mode)),
            FileType::Symlink => {
                let target = readlinkat(&self.dir, &self.name, Vec::new())?;
                Saved::Link(std::os::unix::ffi::OsStringExt::from_vec(target.into_bytes()))
            }
            // Special files are not restored.
            _ => Saved::Nothing,
        })
    }

    fn restore(&self, saved: Saved) -> io::Result<()> {
        match saved {
            Saved::Nothing => {}
            Saved::File(mut file) => {
                let flags = OFlags::WRONLY | OFlags::CREATE | OFlags::EXCL | OFlags::CLOEXEC;
                let mode = file.metadata()?.permissions().mode();
                let again = openat(&self.dir, &self.name, flags, Mode::RUSR | Mode::WUSR)?;
                let mut again = File::from(again);
                again.set_permissions(Permissions::from_mode(mode))?;
                file.rewind()?;
                io::copy(&mut file, &mut again)?;
            }
            Saved::Directory(mode) => mkdirat(&self.dir, &self.name, mode)?,
            Saved::Link(target) => symlinkat(target, &self.dir, &self.name)?,
        }
        Ok(())
    }

    fn remove(&self) -> io::Result<()> {
        match unlinkat(&self.dir, &self.name, AtFlags::empty()) {
            Err(Errno::ISDIR) => unlinkat(&self.dir, &self.name, AtFlags::REMOVEDIR)?,
            removed => removed?,
        }
        Ok(())
    }
}

fn rename([from, to]: [&DirEntry; 2]) -> io::Result<()> {
    Ok(renameat(&from.dir, &from.name, &to.dir, &to.name)?)
}

impl Change {
    /// `None` if the entry already exists.
    pub(crate) fn create(entry: DirEntry) -> io::Result<Option<Change>> {
        Ok(entry.stat()?.is_none().then_some(Change::Created(entry)))
    }

    pub(crate) fn unlink(entry: DirEntry) -> io::Result<Option<Change>> {
        let saved = entry.save()?;
        Ok(Some(Change::Removed(entry, saved)))
    }

    pub(crate) fn rename(entries: [DirEntry; 2]) -> io::Result<Option<Change>> {
        let files = [entries[0].stat()?, entries[1].stat()?];
        let files = files.map(|stat| stat.map(|stat| (stat.st_dev, stat.st_ino)));
        // rename(2) between hard links to the same inode does nothing.
        if files[0] == files[1] {
            return Ok(None);
        }
        let saved = entries[1].save()?;
        Ok(Some(Change::Renamed(entries, saved)))
    }

    pub(crate) fn undo(self) -> io::Result<()> {
        match self {
            Change::Created(entry) => entry.remove(),
            Change::Removed(entry, saved) => entry.restore(saved),
            Change::Renamed([from, to], saved) => {
                rename([&to, &from]).and_then(|()| to.restore(saved))
            }
            Change::Exchanged([one, other]) => {
                let how = RenameFlags::EXCHANGE;
                renameat_with(&one.dir, &one.name, &other.dir, &other.name, how)
                    .map_err(io::Error::from)
            }
        }
    }

    /// `rmdir` cannot be undone: earlier records refer to the removed inode.
    pub(crate) fn is_irreversible(&self) -> bool {
        matches!(self, Change::Removed(_, Saved::Directory(_)))
    }

    /// The affected directories.
    pub(crate) fn dirs(&self) -> impl Iterator<Item = &OwnedFd> {
        self.entries().iter().map(|entry| &entry.dir)
    }

    /// The affected entries, by directory and name.
    pub(crate) fn names(&self) -> impl Iterator<Item = (Inode, OsString)> {
        self.entries().iter().filter_map(|it| Some((inode_of(&it.dir).ok()?, it.name.clone())))
    }

    pub(crate) fn paths(&self) -> impl Iterator<Item = PathBuf> {
        self.entries().iter().filter_map(|entry| entry.path().ok())
    }

    /// The files that gained or lost a name through the completed operation.
    pub(crate) fn targets(&self) -> impl Iterator<Item = Inode> {
        let unlinked = self.unlinked().and_then(|file| inode_of(file).ok());
        let named = self.entries().iter().filter_map(|entry| entry.stat().ok()?);
        named.map(|stat| (stat.st_dev, stat.st_ino)).chain(unlinked)
    }

    /// The regular file that lost its last name through the completed operation.
    pub(crate) fn deleted(&self) -> Option<Inode> {
        let stat = rustix::fs::fstat(self.unlinked()?).ok()?;
        (stat.st_nlink == 0).then_some((stat.st_dev, stat.st_ino))
    }

    fn unlinked(&self) -> Option<&File> {
        match self {
            Change::Removed(_, Saved::File(file)) | Change::Renamed(_, Saved::File(file)) => {
                Some(file)
            }
            _ => None,
        }
    }

    fn entries(&self) -> &[DirEntry] {
        match self {
            Change::Created(entry) | Change::Removed(entry, _) => std::slice::from_ref(entry),
            Change::Renamed(entries, _) | Change::Exchanged(entries) => entries,
        }
    }
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let paths: Vec<String> = self.paths().map(|path| path.display().to_string()).collect();
        match self {
            Change::Created(_) => write!(f, "create {}", paths.concat()),
            Change::Removed(..) => write!(f, "unlink {}", paths.concat()),
            Change::Renamed(..) => write!(f, "rename {}", paths.join(" to ")),
            Change::Exchanged(_) => write!(f, "exchange {}", paths.join(" with ")),
        }
    }
}

pub(crate) fn inode_of(file: &impl AsFd) -> io::Result<Inode> {
    let stat = rustix::fs::fstat(file)?;
    Ok((stat.st_dev, stat.st_ino))
}

/// Resolves a path as if chrooted to `root`.
pub(crate) fn open_path_in(root: &OwnedFd, path: &Path, follows_link: bool) -> io::Result<OwnedFd> {
    let mut flags = OFlags::PATH | OFlags::CLOEXEC;
    flags.set(OFlags::NOFOLLOW, !follows_link);
    Ok(openat2(root, path, flags, Mode::empty(), ResolveFlags::IN_ROOT)?)
}

/// Opens the root directory of a process.
pub(crate) fn root_of(process: Pid) -> io::Result<OwnedFd> {
    Ok(openat(CWD, format!("/proc/{process}/root"), DIRECTORY, Mode::empty())?)
}

/// Opens a directory as if chrooted to `root`.
pub(crate) fn open_dir_in(root: &OwnedFd, path: &Path) -> io::Result<OwnedFd> {
    Ok(openat2(root, path, DIRECTORY, Mode::empty(), ResolveFlags::IN_ROOT)?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::fs;

    use super::*;
    use crate::random::Random;

    fn listing(dir: &Path) -> BTreeMap<OsString, String> {
        let entries = fs::read_dir(dir).unwrap().map(|entry| {
            let entry = entry.unwrap();
            let kind = entry.file_type().unwrap();
            let content = match (kind.is_symlink(), kind.is_dir()) {
                (true, _) => format!("link to {}", fs::read_link(entry.path()).unwrap().display()),
                (_, true) => "folder".to_owned(),
                _ => fs::read_to_string(entry.path()).unwrap(),
            };
            (entry.file_name(), content)
        });
        entries.collect()
    }

    /// Makes a change of a random kind; `None` if it cannot be made or changes nothing.
    fn change(dir: &Path, number: usize, random: &mut Random) -> Option<Change> {
        let mut entry = || {
            let name = ["a", "b", "c"][random.below(3)];
            let root = File::open("/").unwrap().into();
            (dir.join(name), DirEntry::find(&root, &dir.join(name)).unwrap())
        };
        let ((path, one), (to, other)) = (entry(), entry());
        let (planned, made) = match random.below(6) {
            0 => {
                let planned = Change::create(one).unwrap()?;
                (planned, fs::write(&path, number.to_string()))
            }
            1 => (Change::create(one).unwrap()?, fs::create_dir(&path)),
            2 => (Change::create(one).unwrap()?, std::os::unix::fs::symlink("nowhere", &path)),
            3 => (Change::unlink(one).unwrap()?, fs::remove_file(&path)),
            _ => (Change::rename([one, other]).unwrap()?, fs::rename(&path, &to)),
        };
        made.ok().map(|()| planned)
    }

    #[test]
    fn undo_restores_each_earlier_state() {
        for seed in 0..300 {
            let mut random = Random::new(seed);
            let dir = tempfile::tempdir().unwrap();
            let mut changes = Vec::new();
            let mut states = vec![listing(dir.path())];
            for number in 0..12 {
                if let Some(change) = change(dir.path(), number, &mut random) {
                    changes.push(change);
                    states.push(listing(dir.path()));
                }
            }
            for lost in changes.into_iter().rev() {
                states.pop();
                lost.undo().unwrap();
                assert_eq!(Some(&listing(dir.path())), states.last(), "seed {seed}");
            }
        }
    }
}
