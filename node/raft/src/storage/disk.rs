//! An append-only file that can simulate the loss of unsynced writes.
//!
//! SIGKILL keeps the page cache, so unlike power loss it loses no unsynced writes. With
//! [`Disk::ForgetUnsynced`], appended bytes stay in process memory until [`AppendFile::sync`], so a
//! kill discards them. With [`Disk::LateSync`], [`super::late`] does the buffering, and bytes
//! arrive here only when their sync completes.

use std::fs::File;
use std::io::{self, Seek, Write};
use std::ops::RangeInclusive;
use std::os::unix::fs::FileExt;

use protocol::launch::Disk;

/// An open file, positioned at its end.
#[derive(Debug)]
pub struct AppendFile {
    file: File,
    disk: Disk,
    /// With [`Disk::ForgetUnsynced`], the bytes appended since the last sync.
    unsynced: Vec<u8>,
}

impl AppendFile {
    /// Appends at the file's current offset.
    pub fn new(file: File, disk: Disk) -> AppendFile {
        AppendFile { file, disk, unsynced: Vec::new() }
    }

    /// Preallocates space for `bytes` more bytes, unless they already fit. The file is extended
    /// with zeros to hold these bytes plus a reserve. The size of the reserve is the file's current
    /// length, clamped to the range `ahead`. [`super::log_files`] explains why the log is
    /// preallocated.
    ///
    /// # Errors
    /// A system call failed.
    pub fn make_room(&mut self, bytes: u64, ahead: RangeInclusive<u64>) -> io::Result<()> {
        let (end, length) = (self.file.stream_position()?, self.file.metadata()?.len());
        if end + bytes <= length {
            return Ok(());
        }
        let room = length.clamp(*ahead.start(), *ahead.end());
        let zeros = vec![0; (end + bytes + room - length) as usize];
        self.file.write_all_at(&zeros, length)
    }

    /// Appends bytes without syncing them.
    ///
    /// # Errors
    /// A system call failed.
    pub fn append(&mut self, bytes: &[u8]) -> io::Result<()> {
        match self.disk {
            Disk::Real | Disk::LateSync => self.file.write_all(bytes),
            Disk::ForgetUnsynced => {
                self.unsynced.extend_from_slice(bytes);
                Ok(())
            }
        }
    }

    /// Makes all appended bytes durable.
    ///
    /// # Errors
    /// The write or fdatasync failed, and the durable content is unknown.
    pub fn sync(&mut self) -> io::Result<()> {
        self.file.write_all(&self.unsynced)?;
        self.unsynced.clear();
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_forget_unsynced_buffers_appends_until_sync() {
        for (disk, after_append) in [(Disk::Real, "synced, not"), (Disk::ForgetUnsynced, "synced")]
        {
            let dir = tempfile::tempdir().unwrap();
            let path = dir.path().join("file");
            let content = || std::fs::read_to_string(&path).unwrap();
            let mut file = AppendFile::new(File::create(&path).unwrap(), disk);
            file.append(b"syn").unwrap();
            file.append(b"ced").unwrap();
            file.sync().unwrap();
            assert_eq!(content(), "synced");
            file.append(b", not").unwrap();
            assert_eq!(content(), after_append);
            file.sync().unwrap();
            assert_eq!(content(), "synced, not");
        }
    }
}
