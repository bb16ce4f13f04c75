//! Detects state that programs keep outside their own directories.
//!
//! Power loss does not affect such files, and hosts share most of them with each other and with
//! later runs. Files are tracked by inode, so links and renames do not hide them. Tracking is per
//! file, not per byte range, and has no effect on the programs.

use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};

use nix::libc;
use nix::sys::stat::{FileStat, fstat};
use rustc_hash::FxHashMap;

use crate::fs::directory::{Change, Inode};
use crate::fs::disk::mount_of;
use crate::fs::file::{Edit, link_of};
use crate::launch::root::REAL_TMP;
use crate::limits;
use crate::process::table::ProcessIndex;

/// An access to a file outside a program's directories.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OutsideAccess {
    /// The index of the program's host.
    pub host: usize,
    /// The path without symbolic links.
    pub path: PathBuf,
    /// What the program did.
    pub kind: AccessKind,
}

/// The kinds of [`OutsideAccess`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessKind {
    /// A change to a file or directory entry that all hosts see.
    Write,
    /// A read of data that the host wrote before a power loss.
    ReadAfterPowerLoss,
    /// A read of data that this other host wrote.
    ReadFrom(usize),
    /// A read of data from before the run, in a file that the run changes.
    ReadLeftover,
}

/// The process that makes a syscall.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Actor {
    pub(crate) host: usize,
    pub(crate) program: usize,
    pub(crate) process: ProcessIndex,
}

/// The file system as one program sees it.
#[derive(Debug)]
pub(crate) struct Layout {
    pub(crate) host: usize,
    /// Its own directories.
    pub(crate) folders: Vec<PathBuf>,
    /// The files of its standard streams.
    pub(crate) streams: Vec<Inode>,
    /// The mount of `/` and `/tmp`, which is private to the host.
    pub(crate) root: Option<u64>,
    /// The mount of `/dev/shm`, which does not outlive the program.
    pub(crate) shm: Option<u64>,
}

struct Location {
    path: PathBuf,
    is_private: bool,
}

#[derive(Clone, Copy, Debug)]
struct Writer {
    host: usize,
    /// The number of power losses that the host had before the write.
    losses: u32,
}

#[derive(Debug, Default)]
struct FileState {
    /// The earliest write of each host whose data the file may hold.
    writers: Vec<Writer>,
    /// The creator of a file that was closed while empty. Such a marker file stores state merely by
    /// existing.
    marker: Option<Writer>,
    /// The hosts with a shared mapping, which see later writes without a syscall.
    mappers: Vec<usize>,
    /// Whether the file holds data from before the run.
    is_leftover: bool,
    first_reader: Option<usize>,
    is_private: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Outside {
    /// The layout of each tracked program. Programs without an entry are not tracked.
    pub(crate) layouts: FxHashMap<usize, Layout>,
    /// Files and directories that are not tracked.
    pub(crate) allowed: Vec<PathBuf>,
    pub(crate) accesses: Vec<OutsideAccess>,
    /// Power losses by host.
    losses: FxHashMap<usize, u32>,
    files: FxHashMap<Inode, FileState>,
    /// The open descriptors of new files, which may become markers.
    created: FxHashMap<(ProcessIndex, i32), Inode>,
}

impl Outside {
    /// Records a read or a mapping.
    pub(crate) fn read(&mut self, by: Actor, file: &OwnedFd, stat: &FileStat) {
        let inode = (stat.st_dev, stat.st_ino);
        if !self.layouts.contains_key(&by.program) || stat.st_mode & libc::S_IFMT != libc::S_IFREG {
            return;
        }
        if stat.st_size == 0 {
            return self.see(by, inode, || link_of(file).ok());
        }
        if !self.files.contains_key(&inode) {
            let is_leftover = self.locate_file(by, file).is_some_and(|it| !it.is_private);
            self.files.insert(inode, FileState { is_leftover, ..FileState::default() });
        }
        let losses = self.writer(by).losses;
        let state = self.files.get_mut(&inode).expect("it was just added");
        state.first_reader.get_or_insert(by.host);
        let is_changed = state.is_leftover && !state.writers.is_empty();
        let kinds = state.writers.iter().filter_map(|it| conflict(*it, by.host, losses));
        let kinds: Vec<_> = kinds.chain(is_changed.then_some(AccessKind::ReadLeftover)).collect();
        if !kinds.is_empty()
            && let Some(location) = self.locate_file(by, file)
        {
            kinds.into_iter().for_each(|kind| self.report(by.host, &location.path, kind));
        }
    }

    /// Records that a process has learnt of a file's existence.
    pub(crate) fn see(&mut self, by: Actor, inode: Inode, path: impl FnOnce() -> Option<PathBuf>) {
        if let Some(marker) = self.files.get(&inode).and_then(|it| it.marker)
            && self.layouts.contains_key(&by.program)
            && let Some(kind) = conflict(marker, by.host, self.writer(by).losses)
            && let Some(path) = path()
        {
            self.report(by.host, &real_path(path), kind);
        }
    }

    /// Records a pending change to a regular file, whose extent may be unknown.
    pub(crate) fn write(&mut self, by: Actor, file: &OwnedFd, inode: Inode, edit: Option<&Edit>) {
        if self.layouts.get(&by.program).is_none_or(|it| it.streams.contains(&inode)) {
            return;
        }
        let Some(location) = self.locate_file(by, file) else { return };
        let size = fstat(file).map_or(0, |it| it.st_size.cast_unsigned());
        let is_leftover = size > 0 && !location.is_private;
        self.files.entry(inode).or_insert(FileState { is_leftover, ..FileState::default() });
        self.change(by, inode, &location);
        let writer = self.writer(by);
        let state = self.files.get_mut(&inode).expect("it was just added");
        state.marker = None;
        match edit {
            Some(Edit::Truncate(0)) => (state.writers, state.is_leftover) = (Vec::new(), false),
            Some(Edit::Write(bytes)) if bytes.start == 0 && bytes.end >= size => {
                (state.writers, state.is_leftover) = (vec![writer], false);
            }
            _ => {}
        }
    }

    /// Records a pending `mmap` of a file with these `PROT_*` and `MAP_*` flags.
    pub(crate) fn map(&mut self, by: Actor, file: &OwnedFd, protection: i32, flags: i32) {
        let Ok(stat) = fstat(file) else { return };
        let inode = (stat.st_dev, stat.st_ino);
        self.read(by, file, &stat);
        if flags & libc::MAP_SHARED == 0
            || stat.st_mode & libc::S_IFMT != libc::S_IFREG
            || self.locate_file(by, file).is_none()
        {
            return;
        }
        let mappers = &mut self.files.entry(inode).or_default().mappers;
        if !mappers.contains(&by.host) {
            mappers.push(by.host);
        }
        if protection & libc::PROT_WRITE != 0 {
            self.write(by, file, inode, None);
        }
    }

    /// Records the creation of an inode, which may reuse a number. `opened` is its descriptor.
    pub(crate) fn create(&mut self, by: Actor, change: &Change, opened: Option<i32>) {
        let locations = self.locate_entries(by, change);
        for inode in change.targets() {
            self.files.remove(&inode);
            if let Some(location) = locations.first().filter(|it| !it.is_private) {
                self.report(by.host, &location.path, AccessKind::Write);
                self.created.extend(opened.map(|fd| ((by.process, fd), inode)));
            }
        }
    }

    /// Records a completed link, rename or unlink.
    pub(crate) fn relink(&mut self, by: Actor, change: &Change) {
        if let Some(location) = self.locate_entries(by, change).last() {
            change.targets().for_each(|inode| self.change(by, inode, location));
            if !location.is_private {
                self.report(by.host, &location.path, AccessKind::Write);
            }
        }
        if let Some(inode) = change.deleted() {
            self.files.remove(&inode);
        }
    }

    /// Records a `dup2`. A redirected stream keeps its file open.
    pub(crate) fn duplicate(&mut self, by: Actor, from: i32, to: i32) {
        self.created.remove(&(by.process, to));
        let inode = self.created.remove(&(by.process, from));
        self.created.extend(inode.map(|inode| ((by.process, to), inode)));
    }

    pub(crate) fn close(&mut self, by: Actor, descriptor: i32) {
        if let Some(inode) = self.created.remove(&(by.process, descriptor)) {
            let writer = self.writer(by);
            let state = self.files.entry(inode).or_default();
            state.marker = state.writers.is_empty().then_some(writer);
        }
    }

    /// Records a sync(2), which makes the host's writes to its private files survive power loss.
    pub(crate) fn sync(&mut self, by: Actor) {
        let current = self.writer(by);
        for state in self.files.values_mut().filter(|it| it.is_private && it.mappers.is_empty()) {
            state.writers.retain(|it| (it.host, it.losses) != (current.host, current.losses));
        }
    }

    pub(crate) fn lose_power(&mut self, program: usize) {
        if let Some(layout) = self.layouts.get(&program) {
            *self.losses.entry(layout.host).or_default() += 1;
        }
    }

    fn writer(&self, by: Actor) -> Writer {
        Writer { host: by.host, losses: self.losses.get(&by.host).copied().unwrap_or(0) }
    }

    /// Adds a writer to a file, and reports earlier reads and mappings that conflict with the
    /// write.
    fn change(&mut self, by: Actor, inode: Inode, location: &Location) {
        let writer = self.writer(by);
        let state = self.files.entry(inode).or_default();
        state.is_private = location.is_private;
        if state.writers.iter().all(|it| it.host != by.host) {
            state.writers.push(writer);
        }
        let others = state.mappers.iter().filter(|host| **host != by.host);
        let mut found: Vec<_> = others.map(|host| (*host, AccessKind::ReadFrom(by.host))).collect();
        let reader = state.first_reader.filter(|_| state.is_leftover);
        found.extend(reader.map(|host| (host, AccessKind::ReadLeftover)));
        found.extend((!location.is_private).then_some((by.host, AccessKind::Write)));
        found.into_iter().for_each(|(host, kind)| self.report(host, &location.path, kind));
    }

    fn locate_file(&self, by: Actor, file: &OwnedFd) -> Option<Location> {
        self.locate(by, link_of(file).ok()?, file)
    }

    fn locate_entries(&self, by: Actor, change: &Change) -> Vec<Location> {
        let entries = change.paths().zip(change.dirs());
        entries.filter_map(|(path, dir)| self.locate(by, path, dir)).collect()
    }

    /// `None` unless the path is tracked. `on_mount` is any descriptor on the same mount.
    fn locate(&self, by: Actor, path: PathBuf, on_mount: &OwnedFd) -> Option<Location> {
        let (layout, path) = (self.layouts.get(&by.program)?, real_path(path));
        let mut untracked = layout.folders.iter().chain(&self.allowed);
        if untracked.any(|it| path.starts_with(it)) || holds_no_state(&path) {
            return None;
        }
        let mount = mount_of(on_mount);
        let is_on = |other: Option<u64>| mount.is_some() && mount == other;
        (!is_on(layout.shm)).then(|| Location { path, is_private: is_on(layout.root) })
    }

    fn report(&mut self, host: usize, path: &Path, kind: AccessKind) {
        let mut alike = self.accesses.iter().filter(|it| (it.host, it.kind) == (host, kind));
        if alike.clone().count() < limits::OUTSIDE_PATHS_MAX && alike.all(|it| it.path != path) {
            self.accesses.push(OutsideAccess { host, path: path.to_owned(), kind });
        }
    }
}

/// The conflict between a write and a read by a host that has had `losses` power losses.
fn conflict(writer: Writer, host: usize, losses: u32) -> Option<AccessKind> {
    match writer.host == host {
        true => (writer.losses < losses).then_some(AccessKind::ReadAfterPowerLoss),
        false => Some(AccessKind::ReadFrom(writer.host)),
    }
}

/// Translates a tracee's path of an entry in the real `/tmp` to the path that the user knows.
fn real_path(path: PathBuf) -> PathBuf {
    match path.strip_prefix(REAL_TMP) {
        Ok(inside) => Path::new("/tmp").join(inside),
        Err(_) => path,
    }
}

/// Whether a path is a kernel interface, an unnamed file, or a runtime's cache or statistics.
fn holds_no_state(path: &Path) -> bool {
    let is_of_runtime = |name: &[u8]| name == b"__pycache__" || name.starts_with(b"hsperfdata_");
    ["/proc", "/sys", "/dev/mqueue"].iter().any(|it| path.starts_with(it))
        || path.as_os_str().as_encoded_bytes().ends_with(b" (deleted)")
        || path.iter().any(|name| is_of_runtime(name.as_encoded_bytes()))
}
