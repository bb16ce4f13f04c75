//! The power-loss model of one program: its tracked files and its metadata journal.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, StatxFlags, statx};

use crate::fs::directory::{Change, Inode, inode_of};
use crate::fs::file::{Edit, TrackedFile, WHOLE, path_of};
use crate::fs::journal::Journal;
use crate::fs::loss::PowerLoss;
use crate::fs::mappings::Mapping;
use crate::fs::unsynced::Seq;
use crate::limits;
use crate::random::Random;

/// The unsynced state of a program's bind mounts. Other files are not tracked.
#[derive(Debug, Default)]
pub(crate) struct Disk {
    /// Mount IDs.
    mounts: Vec<u64>,
    /// Files and directories that power loss does not affect.
    exempt: Vec<PathBuf>,
    files: BTreeMap<Inode, TrackedFile>,
    /// Changed files that are not in `files`, with the reason.
    untracked: BTreeMap<PathBuf, &'static str>,
    journal: Journal,
    seq: Seq,
}

/// The changes that a sync makes durable when it completes.
#[derive(Clone, Debug)]
pub(crate) struct Barrier {
    start: Seq,
    /// The files and byte ranges that the sync covers; `None` for all files and directories.
    ranges: Option<Vec<(Inode, Range<u64>)>>,
    is_data_only: bool,
}

impl Disk {
    pub(crate) fn new(folders: &[OwnedFd], exempt: Vec<PathBuf>, is_posix: bool) -> Disk {
        let mounts = folders.iter().filter_map(mount_of).collect();
        let mut disk = Disk { mounts, exempt, ..Disk::default() };
        disk.journal.is_posix = is_posix;
        disk
    }

    /// Whether power loss affects a file.
    pub(crate) fn contains(&self, descriptor: &OwnedFd) -> bool {
        mount_of(descriptor).is_some_and(|mount| self.mounts.contains(&mount))
            && !self.is_exempt(&path_of(descriptor))
    }

    fn is_exempt(&self, path: &Path) -> bool {
        self.exempt.iter().any(|exempt| path.starts_with(exempt))
    }

    fn next_seq(&mut self) -> Seq {
        self.seq += 1;
        self.seq
    }

    fn track(&mut self, descriptor: &OwnedFd) -> io::Result<Option<&mut TrackedFile>> {
        let inode = inode_of(descriptor)?;
        if !self.files.contains_key(&inode) {
            if !self.contains(descriptor) {
                return Ok(None);
            }
            match TrackedFile::open(descriptor) {
                Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                    self.untracked.insert(path_of(descriptor), "the tracer cannot open it");
                    self.journal.touch(self.seq, inode, true);
                    return Ok(None);
                }
                file => {
                    self.make_room();
                    self.files.insert(inode, file?);
                }
            }
        }
        let seq = self.next_seq();
        let file = self.files.get_mut(&inode).expect("it is tracked");
        file.changed = seq;
        Ok(Some(file))
    }

    /// If the limit of tracked files is reached, writes back the least recently changed file,
    /// preferably an unmapped one.
    fn make_room(&mut self) {
        if self.files.len() < limits::UNSYNCED_FILES_MAX {
            return;
        }
        let oldest = self.files.iter().min_by_key(|(_, it)| (it.is_mapped, it.changed));
        let oldest = oldest.map(|(inode, _)| *inode);
        let Some(file) = oldest.and_then(|inode| self.files.remove(&inode)) else { return };
        self.journal.commit_all(file.changed + 1);
        if file.file.metadata().is_ok_and(|it| it.nlink() > 0) {
            self.untracked.insert(path_of(&file.file), "too many unsynced files");
        }
    }

    /// Records a pending change to a regular file.
    pub(crate) fn before(&mut self, descriptor: &OwnedFd, edit: Edit) -> io::Result<()> {
        let Some(file) = self.track(descriptor)? else { return Ok(()) };
        let is_structural = file.before(file.changed, edit)?;
        self.journal.touch(self.seq, inode_of(descriptor)?, is_structural);
        Ok(())
    }

    /// Records a pending shared mapping of a regular file.
    pub(crate) fn before_map(&mut self, descriptor: &OwnedFd, is_writable: bool) -> io::Result<()> {
        let Some(file) = self.track(descriptor)? else { return Ok(()) };
        file.is_mapped = true;
        if is_writable { file.create_shadow() } else { Ok(()) }
    }

    /// Excludes a regular file from power loss, because the model cannot follow a change.
    pub(crate) fn leave_intact(&mut self, file: &OwnedFd, why: &'static str) -> io::Result<()> {
        if let Some(file) = self.track(file)? {
            file.leave_intact(why);
        }
        Ok(())
    }

    pub(crate) fn record_entry_change(&mut self, change: Change) {
        if !change.paths().any(|path| self.is_exempt(&path)) {
            let seq = self.next_seq();
            self.journal.record(seq, change);
        }
    }

    /// After a failed fsync, as on ext4: the file's dirty pages stay readable, but no sync makes
    /// them durable unless they are written again.
    ///
    /// The syncs in flight will still report success, so any that cover this file are completed
    /// before the pages are dropped.
    pub(crate) fn drop_dirty(&mut self, inode: Inode, in_flight: Vec<Barrier>) {
        for barrier in in_flight {
            if barrier.ranges.as_ref().is_none_or(|all| all.iter().any(|it| it.0 == inode)) {
                self.finish_sync(barrier);
            }
        }
        // Skip files with a writable mapping: storing identical bytes would dirty a page again, and
        // a scan could not detect that.
        if let Some(file) = self.files.get_mut(&inode).filter(|it| !it.has_shadow()) {
            file.unsynced.drop_dirty();
        }
    }

    /// Begins a sync of ranges of files or directories; with `None`, of everything.
    pub(crate) fn begin_sync(
        &mut self,
        ranges: Option<Vec<(Inode, Range<u64>)>>,
        is_data_only: bool,
    ) -> io::Result<Barrier> {
        let seq = self.next_seq();
        for (inode, bytes) in ranges.clone().unwrap_or_else(|| self.whole_files()) {
            let Some(file) = self.files.get_mut(&inode) else { continue };
            file.scan(seq, &bytes)?;
            if file.has_shadow() || file.not_covered.is_some() {
                // Writes that the model did not observe may have allocated blocks.
                self.journal.touch(seq, inode, true);
            }
        }
        Ok(Barrier { start: self.next_seq(), ranges, is_data_only })
    }

    /// Extends a sync to all changes to its files so far.
    pub(crate) fn widen(&mut self, mut barrier: Barrier) -> io::Result<Barrier> {
        barrier.ranges.iter_mut().flatten().for_each(|(_, bytes)| *bytes = WHOLE);
        self.begin_sync(barrier.ranges, barrier.is_data_only)
    }

    pub(crate) fn finish_sync(&mut self, Barrier { start, ranges, is_data_only }: Barrier) {
        if ranges.is_none() {
            self.journal.commit_all(start);
        }
        for (inode, bytes) in ranges.unwrap_or_else(|| self.whole_files()) {
            self.journal.sync(start, inode, is_data_only);
            let Some(file) = self.files.get_mut(&inode) else { continue };
            file.unsynced.sync(start, &bytes);
            if file.is_idle() {
                self.files.remove(&inode);
            }
        }
    }

    fn whole_files(&self) -> Vec<(Inode, Range<u64>)> {
        self.files.keys().map(|inode| (*inode, WHOLE)).collect()
    }

    /// The ranges of tracked files that are mapped at these addresses. Also detects mappings that
    /// became writable.
    pub(crate) fn resolve(
        &mut self,
        mappings: &[Mapping],
        addresses: &Range<u64>,
    ) -> Vec<(Inode, Range<u64>)> {
        let resolve = |mapping: &Mapping| {
            let bytes = mapping.bytes_at(addresses)?;
            // On btrfs and overlayfs, stat(2) and /proc report different device numbers.
            let (inode, file) = self.files.iter_mut().find(|(inode, it)| {
                inode.1 == mapping.inode.1
                    && (inode.0 == mapping.inode.0 || path_of(&it.file) == mapping.path)
            })?;
            if mapping.is_writable && !file.has_shadow() {
                file.leave_intact("a mapping was made writable with mprotect");
            }
            Some((*inode, bytes))
        };
        mappings.iter().filter_map(resolve).collect()
    }

    /// Simulates power loss.
    pub(crate) fn roll_back(&mut self, random: &mut Random) -> io::Result<PowerLoss> {
        let mut loss = PowerLoss::default();
        loss.not_covered.extend(std::mem::take(&mut self.untracked));
        let mut files: Vec<TrackedFile> = std::mem::take(&mut self.files).into_values().collect();
        files.sort_by_key(|file| Reverse(file.changed));
        let is_posix = self.journal.is_posix && random.below(4) > 0;
        let end =
            self.journal.draw_end(files.iter().flat_map(|it| it.unsynced.journaled()), random);
        for mut file in files {
            file.scan(self.next_seq(), &WHOLE)?;
            // POSIX does not order a truncation with operations on other files.
            let reordered = file
                .unsynced
                .journaled()
                .find(|seq| is_posix && *seq < end && random.below(2) == 0);
            let reported = loss.files.len();
            file.roll_back(reordered.unwrap_or(end), is_posix, random, &mut loss)?;
            loss.needs_posix |= reordered.is_some() && loss.files.len() > reported;
        }
        self.journal.roll_back(end, is_posix, random, &mut loss)?;
        Ok(loss)
    }
}

pub(crate) fn mount_of(descriptor: &OwnedFd) -> Option<u64> {
    let stat = statx(descriptor, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?;
    (stat.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(stat.stx_mnt_id)
}
