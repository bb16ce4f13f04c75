//! The power-loss model: an undo log of unsynced writes.
//!
//! Overwritten data is saved until the file is synced. Writes through `mmap` are not tracked.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};
use std::fs::File;
use std::io;
use std::os::fd::{AsRawFd as _, OwnedFd};
use std::os::unix::fs::{FileExt as _, MetadataExt as _};

use nix::libc;
use rustix::fs::{AtFlags, StatxFlags, statx};

use crate::fs::directory::Change;
use crate::random::Random;
use crate::time::Nanos;

/// A file with unsynced changes.
#[derive(Debug)]
struct Unsynced {
    file: File,
    /// Its length at the last sync.
    length: u64,
    /// Offsets and overwritten data, oldest first.
    undo_log: Vec<(u64, Vec<u8>)>,
}

/// The unsynced state of a program's bind mounts. Other files are not tracked.
#[derive(Debug)]
pub(crate) struct Disk {
    /// Mount IDs.
    mounts: Vec<u64>,
    /// By device and inode.
    unsynced: BTreeMap<(u64, u64), Unsynced>,
    /// Directory operations since the last sync, oldest first.
    entry_changes: VecDeque<Change>,
}

/// Each record holds descriptors open, so older operations count as synced.
const ENTRY_CHANGES_MAX: usize = 200;

impl Disk {
    pub(crate) fn new(folders: &[OwnedFd]) -> Disk {
        let mounts = folders.iter().filter_map(mount_of).collect();
        Disk { mounts, unsynced: BTreeMap::new(), entry_changes: VecDeque::new() }
    }

    /// Whether a file is on a tracked mount.
    pub(crate) fn contains(&self, descriptor: &OwnedFd) -> bool {
        mount_of(descriptor).is_some_and(|mount| self.mounts.contains(&mount))
    }

    /// Saves a range that is about to change. Without `end`, it extends to EOF.
    pub(crate) fn before_write(
        &mut self,
        descriptor: &OwnedFd,
        from: u64,
        end: Option<u64>,
    ) -> io::Result<()> {
        if !self.contains(descriptor) {
            return Ok(());
        }
        // Reopen the file: the tracee's descriptor may be write-only.
        let path = format!("/proc/self/fd/{}", descriptor.as_raw_fd());
        let stat = std::fs::metadata(&path)?;
        let name = (stat.dev(), stat.ino());
        let unsynced = match self.unsynced.entry(name) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(fresh) => {
                let file = match File::options().read(true).write(true).open(&path) {
                    // A file that cannot be reopened keeps its writes.
                    Err(error) if error.kind() == io::ErrorKind::PermissionDenied => return Ok(()),
                    file => file?,
                };
                fresh.insert(Unsynced { file, length: stat.len(), undo_log: Vec::new() })
            }
        };
        // Data past the synced length is undone by truncation.
        let end = end.unwrap_or(u64::MAX).min(unsynced.length).min(stat.len());
        if from < end {
            let mut bytes = vec![0; (end - from) as usize];
            unsynced.file.read_exact_at(&mut bytes, from)?;
            unsynced.undo_log.push((from, bytes));
        }
        Ok(())
    }

    pub(crate) fn record_entry_change(&mut self, change: Change) {
        if change.is_irreversible() {
            // This commits all earlier operations.
            self.entry_changes.clear();
            return;
        }
        if self.entry_changes.len() == ENTRY_CHANGES_MAX {
            self.entry_changes.pop_front();
        }
        self.entry_changes.push_back(change);
    }

    /// Commits a file's data and all directory operations.
    pub(crate) fn sync(&mut self, descriptor: &OwnedFd) {
        let Ok(stat) = nix::sys::stat::fstat(descriptor) else { return };
        if matches!(stat.st_mode & libc::S_IFMT, libc::S_IFREG | libc::S_IFDIR) {
            self.unsynced.remove(&(stat.st_dev, stat.st_ino));
            self.entry_changes.clear();
        }
    }

    pub(crate) fn sync_all(&mut self) {
        self.unsynced.clear();
        self.entry_changes.clear();
    }

    /// Simulates power loss: undoes all unsynced writes and a random suffix of directory
    /// operations.
    pub(crate) fn roll_back(&mut self, random: &mut Random) -> io::Result<()> {
        for (_, Unsynced { file, length, undo_log }) in std::mem::take(&mut self.unsynced) {
            for (at, bytes) in undo_log.iter().rev() {
                file.write_all_at(bytes, *at)?;
            }
            file.set_len(length)?;
        }
        let entry_changes = std::mem::take(&mut self.entry_changes);
        let lost = random.below(entry_changes.len() + 1);
        for change in entry_changes.into_iter().rev().take(lost) {
            match change.undo() {
                Err(error) if error.kind() == io::ErrorKind::StorageFull => return Err(error),
                // An untraced change conflicts: this and all earlier operations persist.
                Err(_) => break,
                Ok(()) => {}
            }
        }
        Ok(())
    }
}

/// Draws the duration of an fsync. The slow ones outlast the 20 ms after which Go's runtime
/// hands the processor of a blocked thread to another.
pub(crate) fn sync_latency(random: &mut Random) -> Nanos {
    let longest = if random.below(16) == 0 { 30_000_000 } else { 1_000_000 };
    1 + random.below(longest) as Nanos
}

fn mount_of(descriptor: &OwnedFd) -> Option<u64> {
    let stat = statx(descriptor, c"", AtFlags::EMPTY_PATH, StatxFlags::MNT_ID).ok()?;
    (stat.stx_mask & StatxFlags::MNT_ID.bits() != 0).then_some(stat.stx_mnt_id)
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn power_loss_discards_only_unsynced_writes() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("file");
        std::fs::write(&path, "0123456789").unwrap();
        let file = File::options().write(true).open(&path).unwrap();
        let descriptor = OwnedFd::from(file.try_clone().unwrap());
        let own = File::open(folder.path()).unwrap().into();
        let mut disk = Disk::new(&[own]);
        let write = |disk: &mut Disk, at: u64, text: &str| {
            disk.before_write(&descriptor, at, Some(at + text.len() as u64)).unwrap();
            file.write_all_at(text.as_bytes(), at).unwrap();
        };
        write(&mut disk, 2, "abc");
        disk.sync(&descriptor);
        write(&mut disk, 3, "XYZ");
        write(&mut disk, 4, "more than there was");
        disk.before_write(&descriptor, 1, None).unwrap();
        file.set_len(1).unwrap();
        disk.roll_back(&mut Random::new(1)).unwrap();
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "01abc56789");
        // A file that was never synced is empty.
        let fresh = folder.path().join("fresh");
        let mut file = File::create(&fresh).unwrap();
        disk.before_write(&OwnedFd::from(file.try_clone().unwrap()), 0, Some(4)).unwrap();
        file.write_all(b"text").unwrap();
        disk.roll_back(&mut Random::new(1)).unwrap();
        assert_eq!(std::fs::read(&fresh).unwrap(), b"");
    }
}
