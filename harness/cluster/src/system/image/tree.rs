//! A root directory under construction. Every write goes through [`resolve`], and stays inside it.

use std::collections::{HashMap, HashSet};
use std::fs::{self, File, Permissions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use nix::sys::stat::{UtimensatFlags::NoFollowSymlink, utimensat};
use nix::sys::time::TimeSpec;
use walkdir::WalkDir;

/// Limits on the sum of all layers, uncompressed.
const BYTES_MAX: u64 = 16 << 30;
const ENTRIES_MAX: u64 = 1_000_000;
const MAXSYMLINKS: u32 = 40;

#[derive(Default)]
pub struct Quota {
    bytes: u64,
    entries: u64,
}

impl Quota {
    /// Charges an entry against the limits, before the entry is read.
    pub fn charge(&mut self, bytes: u64) -> Result<()> {
        (self.bytes, self.entries) = (self.bytes.saturating_add(bytes), self.entries + 1);
        ensure!(self.bytes <= BYTES_MAX, "it exceeds the limit of {} GiB", BYTES_MAX >> 30);
        ensure!(self.entries <= ENTRIES_MAX, "it exceeds the limit of {ENTRIES_MAX} files");
        Ok(())
    }
}

pub enum Node<'a> {
    Directory,
    /// The data, the file's size, and the offset and length of each extent.
    File(&'a mut dyn Read, u64, Vec<(u64, u64)>),
    Symlink(PathBuf),
    HardLink(PathBuf),
    Fifo,
    /// A device node. It hides a lower layer's file, but is not created.
    Device,
}

#[derive(Default)]
pub struct Tree {
    pub root: PathBuf,
    pub quota: Quota,
    /// The current layer's paths and their ancestors. The layer's own whiteouts do not remove them.
    pub upper: HashSet<PathBuf>,
    directory_times: HashMap<PathBuf, i64>,
}

impl Tree {
    /// Creates `folder/root`. `folder` is private, because images have world-writable directories.
    pub fn create(folder: &Path) -> Result<Tree> {
        fs::create_dir(folder).and_then(|()| chmod(folder, 0o700))?;
        let mut tree = Tree { root: folder.join("root"), ..Tree::default() };
        tree.create_parents(&folder.join("root"))?;
        Ok(tree)
    }

    /// The host path of an entry. Its last component is not followed.
    fn locate(&self, name: &Path) -> Result<PathBuf> {
        ensure!(name.iter().all(|it| it != ".."), "the path {name:?} contains `..`");
        Ok(match name.parent().zip(name.file_name()) {
            Some((parent, last)) => resolve(&self.root, parent)?.join(last),
            None => self.root.clone(),
        })
    }

    fn create_parents(&mut self, parent: &Path) -> Result<()> {
        let missing = Vec::from_iter(parent.ancestors().take_while(|it| !it.is_dir()));
        for path in missing.into_iter().rev() {
            self.quota.charge(0)?;
            remove(path).and_then(|()| fs::create_dir(path)).and_then(|()| chmod(path, 0o755))?;
            self.directory_times.remove(path);
        }
        Ok(())
    }

    /// Applies an entry of a layer, which may be a whiteout.
    pub fn add(&mut self, name: &Path, node: Node, mode: u32, mtime: i64) -> Result<()> {
        let path = self.locate(name)?;
        let (parent, last) = path.parent().zip(path.file_name()).context("the name is empty")?;
        match last.as_bytes().strip_prefix(b".wh.") {
            Some(b"" | b"." | b"..") => bail!("the whiteout names no file"),
            Some(b".wh..opq") => {
                self.create_parents(parent)?;
                self.upper.extend(parent.ancestors().map(PathBuf::from));
                return self.hide(parent);
            }
            Some(hidden) => return self.hide(&parent.join(std::ffi::OsStr::from_bytes(hidden))),
            None => self.create_parents(parent)?,
        }

        _ = path.ancestors().all(|it| self.upper.insert(it.into()));
        if !(matches!(node, Node::Directory) && is_directory(&path)) {
            ensure!(path != self.root, "the root is not a directory");
            remove(&path)?;
        }

        match node {
            Node::Directory => {
                fs::create_dir_all(&path).and_then(|()| chmod(&path, mode & 0o1777 | 0o700))?;
                self.directory_times.insert(path, mtime);
                return Ok(());
            }
            Node::File(data, size, extents) => {
                let mut file = File::create_new(&path)?;
                for (offset, length) in extents {
                    io::Seek::seek(&mut file, io::SeekFrom::Start(offset))?;
                    let copied = io::copy(&mut data.take(length), &mut file)?;
                    ensure!(copied == length, io::Error::other("the file is truncated"));
                }
                file.set_len(size)?;
            }
            Node::Symlink(target) => {
                return symlink(target, &path).map(|()| touch(&path, mtime))?;
            }
            Node::HardLink(target) => {
                let linked = fs::hard_link(self.locate(&target)?, &path);
                return linked.with_context(|| format!("hard link to {target:?}"));
            }
            Node::Fifo => nix::unistd::mkfifo(&path, nix::sys::stat::Mode::empty())?,
            Node::Device => return Ok(()),
        }

        // A container has a single uid, so the owner must be able to execute every file that any
        // user could execute.
        chmod(&path, mode & 0o777 | if mode & 0o111 == 0 { 0o600 } else { 0o700 })?;
        touch(&path, mtime)
    }

    /// Removes the files of lower layers at and below `path`.
    fn hide(&self, path: &Path) -> Result<()> {
        if !self.upper.contains(path) {
            remove(path)?;
        } else if is_directory(path) {
            children(path)?.iter().try_for_each(|it| self.hide(it))?;
        }
        Ok(())
    }

    /// Call this last, because creating a file changes the mtime of its directory.
    pub fn set_directory_times(&self, path: &Path) -> Result<()> {
        for entry in WalkDir::new(path).into_iter().filter_entry(|it| it.file_type().is_dir()) {
            let directory = entry?.into_path();
            touch(&directory, self.directory_times.get(&directory).copied().unwrap_or(0))?;
        }
        Ok(())
    }
}

/// Resolves `path` as after a chroot to `root`. The result has no symlinks, and need not exist.
pub fn resolve(root: &Path, path: &Path) -> Result<PathBuf> {
    let mut pending = Vec::from_iter(path.iter().rev().map(ToOwned::to_owned));
    let (mut at, mut links) = (root.to_owned(), 0);
    while let Some(part) = pending.pop() {
        match part.as_bytes() {
            b"/" => at = root.to_owned(),
            b".." if at != root => _ = at.pop(),
            b"." | b".." => {}
            _ => match fs::read_link(at.join(&part)) {
                Ok(target) => {
                    links += 1;
                    ensure!(links <= MAXSYMLINKS, "too many levels of symbolic links");
                    pending.extend(target.iter().rev().map(ToOwned::to_owned));
                }
                Err(it) if is_absent(&it) || it.kind() == ErrorKind::InvalidInput => at.push(part),
                Err(error) => bail!(error),
            },
        }
    }
    Ok(at)
}

pub fn children(path: &Path) -> io::Result<std::collections::BTreeSet<PathBuf>> {
    fs::read_dir(path)?.map(|entry| Ok(entry?.path())).collect()
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    let removed = if is_directory(path) { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    removed.or_else(|error| if is_absent(&error) { Ok(()) } else { Err(error) })
}

fn is_absent(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory)
}

fn is_directory(path: &Path) -> bool {
    path.symlink_metadata().is_ok_and(|it| it.is_dir())
}

fn chmod(path: &Path, mode: u32) -> io::Result<()> {
    fs::set_permissions(path, Permissions::from_mode(mode))
}

fn touch(path: &Path, mtime: i64) -> Result<()> {
    let time = TimeSpec::new(mtime, 0);
    Ok(utimensat(nix::fcntl::AT_FDCWD, path, &time, &time, NoFollowSymlink)?)
}
