//! Caches the analysis of executable files, which all machines of a process share.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::os::unix::fs::MetadataExt as _;
use std::sync::{Arc, Mutex, PoisonError};

use nix::sys::statfs::{OVERLAYFS_SUPER_MAGIC, fstatfs};

/// Device, inode, size and mtime.
type FileVersion = [u64; 5];

pub(crate) struct FileCache<T>(Mutex<BTreeMap<FileVersion, Arc<T>>>);

impl<T> FileCache<T> {
    pub(crate) const fn new() -> FileCache<T> {
        FileCache(Mutex::new(BTreeMap::new()))
    }

    pub(crate) fn get(
        &self,
        file: &File,
        analyse: impl FnOnce(&File) -> io::Result<T>,
    ) -> io::Result<Arc<T>> {
        let metadata = file.metadata()?;
        let time = [metadata.mtime(), metadata.mtime_nsec()].map(i64::cast_unsigned);
        // Each overlayfs mount of an image has its own device number, so ignore that number.
        let is_overlay =
            fstatfs(file).is_ok_and(|it| it.filesystem_type() == OVERLAYFS_SUPER_MAGIC);
        let device = if is_overlay { 0 } else { metadata.dev() };
        let version = [device, metadata.ino(), metadata.size(), time[0], time[1]];
        let mut known = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(found) = known.get(&version) {
            return Ok(Arc::clone(found));
        }
        let found = Arc::new(analyse(file)?);
        known.insert(version, Arc::clone(&found));
        Ok(found)
    }
}
