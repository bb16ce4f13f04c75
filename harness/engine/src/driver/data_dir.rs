//! Replaces the data directory of a stopped node. Copies are stored next to it.
//!
//! Faults use this to restart a node with an empty directory or a stale backup. The original is set
//! aside, so that it can be put back if the node refuses to run on the replacement.

use std::os::unix::fs::{FileTypeExt as _, MetadataExt as _};
use std::path::Path;
use std::{fs, io};

use crate::coordinator::event::DataChange;

pub fn apply(change: DataChange, data: &Path) -> io::Result<()> {
    let (backup, original) = (data.with_extension("backup"), data.with_extension("original"));
    // If `original` exists, `data` is an empty or stale directory from an earlier fault, on which
    // the node never started successfully. Delete it, and keep `original`.
    let set_aside = || if original.exists() { remove(data) } else { fs::rename(data, &original) };
    match change {
        DataChange::Backup => {
            remove(&backup)?;
            // On a full disk, a partial copy would leave no space for the run's records.
            copy(data, &backup).inspect_err(|_| drop(remove(&backup)))
        }
        DataChange::Empty => set_aside().and_then(|()| fs::create_dir(data)),
        DataChange::Stale => set_aside().and_then(|()| fs::rename(&backup, data)),
        // A membership change may have replaced the node since, and deleted `original`.
        DataChange::Restore if !original.exists() => Ok(()),
        DataChange::Restore => remove(data).and_then(|()| fs::rename(&original, data)),
        DataChange::Commit => remove(&original),
    }
}

pub fn remove(dir: &Path) -> io::Result<()> {
    if dir.exists() { fs::remove_dir_all(dir) } else { Ok(()) }
}

/// Copies files, directories and symbolic links, with their permissions. The copy of a container's
/// layer also has overlayfs's records of deletions: whiteouts and opaque directories.
pub fn copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::create_dir(to)?;
    for name in ["trusted.overlay.opaque", "user.overlay.opaque"] {
        let mut value = [0; 1];
        if rustix::fs::getxattr(from, name, &mut value[..]).is_ok() {
            rustix::fs::setxattr(to, name, &value, rustix::fs::XattrFlags::empty())?;
        }
    }
    // overlayfs makes its work directory unreadable, and creates it anew at each mount.
    let is_readable = fs::metadata(from)?.mode() & 0o777 != 0;
    for entry in is_readable.then(|| fs::read_dir(from)).transpose()?.into_iter().flatten() {
        let entry = entry?;
        let (kind, from, to) = (entry.file_type()?, entry.path(), to.join(entry.file_name()));
        if kind.is_dir() {
            copy(&from, &to)?;
        } else if kind.is_symlink() {
            std::os::unix::fs::symlink(fs::read_link(from)?, to)?;
        } else if kind.is_file() {
            fs::copy(from, to)?;
        } else if kind.is_char_device() {
            fs::hard_link(from, to)?;
        }
    }
    fs::set_permissions(to, fs::metadata(from)?.permissions())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_original_survives_repeated_replacement_until_a_commit() {
        let temp = tempfile::tempdir().unwrap();
        let (data, file) = (temp.path().join("data"), temp.path().join("data/wal/0"));
        let after = |change| {
            apply(change, &data).unwrap();
            fs::read_to_string(&file).unwrap_or_default()
        };
        fs::create_dir_all(data.join("wal")).unwrap();
        fs::write(&file, "old").unwrap();
        assert_eq!(after(DataChange::Backup), "old");
        fs::write(&file, "new").unwrap();
        use DataChange::{Commit, Empty, Restore, Stale};
        assert_eq!([Stale, Empty, Restore].map(after), ["old", "", "new"]);
        assert_eq!([Empty, Commit, Restore].map(after), ["", "", ""]);
    }

    #[test]
    fn a_failed_backup_leaves_no_copy() {
        let temp = tempfile::tempdir().unwrap();
        assert!(apply(DataChange::Backup, &temp.path().join("missing")).is_err());
        assert_eq!(fs::read_dir(temp.path()).unwrap().count(), 0);
    }
}
