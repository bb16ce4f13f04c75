//! A tracked file: saves sectors before they change, and restores them at power loss.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::ops::{Range, RangeInclusive};
use std::os::fd::{AsFd, AsRawFd as _};
use std::os::unix::ffi::OsStringExt as _;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;
use std::sync::LazyLock;

use rustix::fs::{SeekFrom, seek};
use rustix::io::Errno;

use crate::fs::loss::{FileLoss, PowerLoss};
use crate::fs::unsynced::{Resize, SECTOR, Seq, Unsynced, content, page_sectors};
use crate::limits;
use crate::random::Random;

pub(crate) const WHOLE: Range<u64> = 0..i64::MAX as u64;
/// Sectors per read.
const BATCH: u64 = 128;
const ZEROS: &[u8] = &[0; SECTOR as usize];

/// A pending change to a file.
#[derive(Clone, Debug)]
pub(crate) enum Edit {
    Write(Range<u64>),
    Truncate(u64),
    /// `fallocate`: zeroes a range, and extends the file to at least this size.
    Allocate(Range<u64>, u64),
}

#[derive(Debug)]
pub(super) struct TrackedFile {
    pub(super) file: File,
    pub(super) unsynced: Unsynced,
    /// The sequence number of the latest change. Unlike the inode number, it is deterministic.
    pub(super) changed: Seq,
    /// Whether the file has had a shared mapping, so that `msync` can refer to it.
    pub(super) is_mapped: bool,
    /// The reason why power loss leaves the file intact, if it does.
    pub(super) not_covered: Option<&'static str>,
    /// For a file with a writable mapping, a copy of the non-zero sectors as of their last scan.
    shadow: Option<BTreeMap<u64, Box<[u8]>>>,
    /// The range of sizes that the file can have after the latest change, which may have failed.
    sizes: RangeInclusive<u64>,
}

pub(crate) fn proc_path(file: &impl AsFd) -> String {
    format!("/proc/self/fd/{}", file.as_fd().as_raw_fd())
}

/// Reads the symbolic link [`proc_path`]. The directory is kept open, because looking it up would
/// dominate the cost.
pub(crate) fn link_of(file: &impl AsFd) -> io::Result<PathBuf> {
    static LINKS: LazyLock<Option<File>> = LazyLock::new(|| File::open("/proc/self/fd").ok());
    let Some(links) = &*LINKS else { return std::fs::read_link(proc_path(file)) };
    let link = rustix::fs::readlinkat(links, rustix::path::DecInt::from_fd(file), Vec::new())?;
    Ok(OsString::from_vec(link.into_bytes()).into())
}

/// The path in the tracee's mount namespace.
pub(super) fn path_of(file: &impl AsFd) -> PathBuf {
    let path = link_of(file).unwrap_or_default();
    match path.file_name().and_then(|name| name.to_str()) {
        // The name of an O_TMPFILE file holds its inode number, which differs between runs.
        Some(name) if name.starts_with('#') && name.ends_with(" (deleted)") => {
            path.with_file_name("(O_TMPFILE)")
        }
        _ => path,
    }
}

impl TrackedFile {
    pub(super) fn open(descriptor: &impl AsFd) -> io::Result<TrackedFile> {
        // Reopen the file: the tracee's descriptor may be write-only or O_DIRECT.
        let file = File::options().read(true).write(true).open(proc_path(descriptor))?;
        let size = file.metadata()?.len();
        Ok(TrackedFile {
            file,
            unsynced: Unsynced::default(),
            changed: 0,
            is_mapped: false,
            not_covered: None,
            shadow: None,
            sizes: size..=size,
        })
    }

    pub(super) fn is_idle(&self) -> bool {
        self.unsynced.records() == 0 && !self.is_mapped && self.not_covered.is_none()
    }

    pub(super) fn has_shadow(&self) -> bool {
        self.shadow.is_some()
    }

    pub(super) fn leave_intact(&mut self, why: &'static str) {
        self.not_covered.get_or_insert(why);
        (self.unsynced, self.shadow) = (Unsynced::default(), None);
    }

    fn checked_size(&mut self) -> io::Result<u64> {
        let size = self.file.metadata()?.len();
        if !self.sizes.contains(&size) {
            self.leave_intact("resized by an untraced syscall");
        }
        Ok(size)
    }

    /// Records a pending change. Returns whether it may change the size or allocate blocks.
    pub(super) fn before(&mut self, seq: Seq, edit: Edit) -> io::Result<bool> {
        let before = self.checked_size()?;
        let (bytes, after, is_journaled) = match edit {
            Edit::Write(bytes) => (bytes.clone(), before.max(bytes.end), false),
            Edit::Truncate(size) => (size.min(before)..before, size, true),
            Edit::Allocate(zeroed, size) => (zeroed, before.max(size), true),
        };
        self.sizes = before.min(after)..=before.max(after);
        self.scan(seq, &bytes)?;
        let written = if is_journaled { 0 } else { bytes.end - bytes.start };
        if written + self.unsynced.records() as u64 * SECTOR > limits::UNSYNCED_BYTES_MAX {
            self.leave_intact("too much unsynced data");
        }
        if self.not_covered.is_some() {
            return Ok(true);
        }
        let mut allocates = is_journaled || after != before;
        if allocates {
            self.unsynced.resize(Resize { seq, before, after, is_journaled });
        }
        if bytes.is_empty() {
            return Ok(allocates);
        }
        self.unsynced.redirty(seq, &bytes);
        let sectors = bytes.start / SECTOR..bytes.end.div_ceil(SECTOR);
        if is_journaled {
            self.discard(seq, &bytes, sectors)?;
        } else if self.shadow.is_none() {
            // A file with a shadow copy needs no record here: the next scan finds the write.
            let mut is_hole = BTreeMap::new();
            read_sectors(&self.file, sectors, before, &mut |sector, old| {
                let page = page_sectors(&(sector * SECTOR..sector * SECTOR)).start;
                *is_hole.entry(page).or_insert(true) &= old == ZEROS;
                self.unsynced.record(seq, sector, content(old), false);
            })?;
            allocates |= is_hole.into_values().any(|is_hole| is_hole);
        }
        Ok(allocates)
    }

    fn discard(&mut self, seq: Seq, bytes: &Range<u64>, sectors: Range<u64>) -> io::Result<()> {
        let mut saved = self.unsynced.dirty(sectors.clone());
        let is_whole =
            read_data(&self.file, sectors, limits::UNSYNCED_BYTES_MAX, |sector, old| {
                saved.extend(content(old).map(|old| (sector, Some(old))));
            })?;
        for (sector, old) in saved {
            self.unsynced.record(seq, sector, old, true);
            if let Some(copy) = self.shadow.as_mut().and_then(|it| it.get_mut(&sector)) {
                let inside = |at: u64| at.saturating_sub(sector * SECTOR).min(SECTOR) as usize;
                copy[inside(bytes.start)..inside(bytes.end)].fill(0);
            }
        }
        if !is_whole {
            self.leave_intact("too much unsynced data");
        }
        Ok(())
    }

    /// Starts to follow stores through shared mappings.
    pub(super) fn create_shadow(&mut self) -> io::Result<()> {
        if self.shadow.is_some() || self.not_covered.is_some() {
            return Ok(());
        }
        // A store could now dirty a dropped page unnoticed, so treat all such pages as dirty.
        self.unsynced.redirty(self.changed, &WHOLE);
        let shadow = self.shadow.insert(BTreeMap::new());
        let copy = |sector, now: &[u8]| shadow.extend(content(now).map(|now| (sector, now)));
        if !read_data(&self.file, page_sectors(&WHOLE), limits::MAPPED_BYTES_MAX, copy)? {
            self.leave_intact("too much data in a writable mapping");
        }
        Ok(())
    }

    /// Records the sectors that differ from the shadow.
    pub(super) fn scan(&mut self, seq: Seq, bytes: &Range<u64>) -> io::Result<()> {
        let Some(shadow) = &mut self.shadow else { return Ok(()) };
        let compare = |sector, now: &[u8]| {
            if shadow.get(&sector).map_or(ZEROS, |it| it) != now {
                self.unsynced.record(seq, sector, shadow.insert(sector, now.into()), false);
            }
        };
        if !read_data(&self.file, page_sectors(bytes), limits::MAPPED_BYTES_MAX, compare)?
            || shadow.len() as u64 * SECTOR > limits::MAPPED_BYTES_MAX
        {
            self.leave_intact("too much data in a writable mapping");
        }
        Ok(())
    }

    /// Applies [`Unsynced::crash`] and reports its effect.
    pub(super) fn roll_back(
        mut self,
        journal_end: Seq,
        is_posix: bool,
        random: &mut Random,
        loss: &mut PowerLoss,
    ) -> io::Result<()> {
        let (path, size_before) = (path_of(&self.file), self.checked_size()?);
        if let Some(why) = self.not_covered {
            loss.not_covered.push((path, why));
            return Ok(());
        }

        let rollback = self.unsynced.crash(size_before, journal_end, is_posix, random);
        let size_after = rollback.size;
        if size_after != size_before {
            self.file.set_len(size_after)?;
        }

        let mut ranges: Vec<Range<u64>> = Vec::new();
        let mut report = |bytes: Range<u64>, gap_max: u64| match ranges.last_mut() {
            Some(last) if bytes.start - last.end <= gap_max => last.end = bytes.end,
            _ => ranges.push(bytes),
        };

        for (sector, old) in rollback.sectors.range(..size_after.div_ceil(SECTOR)) {
            let start = sector * SECTOR;
            let length = SECTOR.min(size_after - start);
            let old = &old.as_deref().unwrap_or(ZEROS)[..length as usize];
            let now = &mut [0; SECTOR as usize][..old.len()];
            self.file.read_exact_at(now, start)?;
            let mut changed = (0..length).filter(|at| now[*at as usize] != old[*at as usize]);
            if let Some(first) = changed.next() {
                self.file.write_all_at(old, start)?;
                let last = changed.next_back().unwrap_or(first);
                report(start + first..start + last + 1, SECTOR - 1);
            }
        }
        if size_after < size_before {
            report(size_after..size_before, 0);
        }

        if size_after != size_before || !ranges.is_empty() {
            loss.needs_posix |= rollback.needs_posix;
            loss.files.push(FileLoss { path, ranges, size_before, size_after });
        }
        Ok(())
    }
}

/// Visits sectors, padded with zeros beyond `size`.
fn read_sectors(
    file: &File,
    sectors: Range<u64>,
    size: u64,
    visit: &mut impl FnMut(u64, &[u8]),
) -> io::Result<()> {
    for first in sectors.clone().step_by(BATCH as usize) {
        let length = BATCH.min(sectors.end - first) * SECTOR;
        let mut bytes = vec![0; length as usize];
        let present = size.saturating_sub(first * SECTOR).min(length);
        file.read_exact_at(&mut bytes[..present as usize], first * SECTOR)?;
        (first..).zip(bytes.chunks(SECTOR as usize)).for_each(|(at, bytes)| visit(at, bytes));
    }
    Ok(())
}

/// Visits the sectors outside holes. Returns false if the non-zero sectors exceed `bytes_max`. Zero
/// sectors are not counted: whether they are holes depends on the host's file system, which must
/// not affect a run.
fn read_data(
    file: &File,
    mut sectors: Range<u64>,
    bytes_max: u64,
    mut visit: impl FnMut(u64, &[u8]),
) -> io::Result<bool> {
    let (size, mut total) = (file.metadata()?.len(), 0);
    while !sectors.is_empty() && sectors.start * SECTOR < size {
        let start = match seek(file, SeekFrom::Data(sectors.start * SECTOR)) {
            Err(Errno::NXIO) => break,
            start => start?,
        };
        let end = seek(file, SeekFrom::Hole(start))?.div_ceil(SECTOR).min(sectors.end);
        for first in (start / SECTOR..end).step_by(BATCH as usize) {
            read_sectors(file, first..end.min(first + BATCH), size, &mut |sector, bytes| {
                total += if bytes == ZEROS { 0 } else { SECTOR };
                visit(sector, bytes);
            })?;
            if total > bytes_max {
                return Ok(false);
            }
        }
        sectors.start = end;
    }
    Ok(true)
}
