//! Temporary directories that are cleaned up even after SIGKILL.
//!
//! A directory is removed on drop. Its owner holds a lock on a file inside, which the kernel
//! releases when the process dies. Creating a directory removes all unlocked ones with the same
//! purpose.

use std::fs::{File, OpenOptions};
use std::io;
use std::path::Path;

use results::derived;
use tempfile::TempDir;

/// The name of the lock file. The file gets this name only after it is locked, so that a sweep
/// spares a directory that is still being created.
const LOCK: &str = "in-use";

/// A tmpfs.
const SHM: &str = "/dev/shm";

/// A temporary directory. It is removed on drop, or by a later [`Scratch::new`] if its owner died.
#[derive(Debug)]
pub struct Scratch {
    dir: TempDir,
    _lock: File,
}

impl Scratch {
    /// Creates a directory in `/dev/shm`, or else in the system's temporary directory. Removes
    /// stale directories of the same purpose there.
    ///
    /// # Errors
    /// The directory cannot be created. Failures to remove stale ones are ignored.
    pub fn new(purpose: &str) -> io::Result<Scratch> {
        Scratch::new_unless(purpose, |_| false)
    }

    /// Like [`Scratch::new`], but also avoids `/dev/shm` if `is_full` returns true for the new
    /// directory.
    ///
    /// # Errors
    /// As for [`Scratch::new`].
    pub fn new_unless(purpose: &str, is_full: impl Fn(&Path) -> bool) -> io::Result<Scratch> {
        match Scratch::new_in(Path::new(SHM), purpose) {
            Ok(scratch) if !is_full(scratch.path()) => Ok(scratch),
            _ => Scratch::new_in(&std::env::temp_dir(), purpose),
        }
    }

    /// Like [`Scratch::new`], in a given directory.
    ///
    /// # Errors
    /// As for [`Scratch::new`].
    pub fn new_in(parent: &Path, purpose: &str) -> io::Result<Scratch> {
        let prefix = format!("whitewater-{purpose}-");
        sweep(parent, &prefix);
        let dir = tempfile::Builder::new().prefix(&prefix).tempdir_in(parent)?;
        let fresh = dir.path().join("new");
        let lock = File::create(&fresh)?;
        lock.lock()?;
        std::fs::rename(fresh, dir.path().join(LOCK))?;
        Ok(Scratch { dir, _lock: lock })
    }

    pub fn path(&self) -> &Path {
        self.dir.path()
    }
}

fn sweep(parent: &Path, prefix: &str) {
    let Ok(entries) = std::fs::read_dir(parent) else { return };
    for entry in entries.flatten() {
        // The parent may be a directory of the user's, but our lock is always empty.
        let is_ours = || derived::is_free(&entry.path().join(LOCK), derived::empty_or(|_| false));
        if !entry.file_name().to_string_lossy().starts_with(prefix) || !is_ours() {
            continue;
        }
        let lock = OpenOptions::new().write(true).open(entry.path().join(LOCK));
        if lock.is_ok_and(|lock| lock.try_lock().is_ok()) {
            let _ = std::fs::remove_dir_all(entry.path());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_unlocked_directories_of_the_same_purpose_are_swept() {
        let parent = tempfile::tempdir().unwrap();
        let living = Scratch::new_in(parent.path(), "test").unwrap();
        let dead = parent.path().join("whitewater-test-dead");
        std::fs::create_dir(&dead).unwrap();
        std::fs::write(dead.join(LOCK), "").unwrap();
        let others = parent.path().join("whitewater-other-dead");
        std::fs::create_dir(&others).unwrap();
        std::fs::write(others.join(LOCK), "").unwrap();
        let unfinished = parent.path().join("whitewater-test-unfinished");
        std::fs::create_dir(&unfinished).unwrap();
        let next = Scratch::new_in(parent.path(), "test").unwrap();
        assert_ne!(living.path(), next.path());
        let there = [living.path(), next.path(), &dead, &others, &unfinished].map(Path::exists);
        assert_eq!(there, [true, true, false, true, true]);
        let path = next.path().to_owned();
        drop(next);
        assert!(!path.exists());
    }
}
