//! The numbered files of the write-ahead log: `raft-1.wal`, `raft-2.wal`, and so on.
//!
//! Except in file 1, the first frame holds the whole log as of the rotation, and supersedes all
//! earlier files. Rotation therefore needs no extra fsync, and after a crash the log is the newest
//! file with an intact frame.
//!
//! With [`Supply::Ahead`], the next file is created in advance and zero-filled to its expected
//! size, so a sync writes only data. Creating or extending a file also changes metadata, and the
//! sync would wait for a journal commit that includes unrelated writes.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Seek, SeekFrom};
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::thread::{self, JoinHandle};

use protocol::NodeId;

use crate::bugs::Bugs;

use super::error::WalError;
use super::format::{self, Damage, Decoded};
use super::snapshot_file;

/// The bounds on preallocation, in bytes.
pub const AHEAD_BYTES: RangeInclusive<u64> = (256 << 10)..=(16 << 20);

/// When the next file is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Supply {
    /// In advance, by a background thread.
    Ahead,
    /// On demand, by the calling thread.
    AsNeeded,
}

#[derive(Debug)]
pub struct LogFiles {
    dir: PathBuf,
    owner: NodeId,
    supply: Supply,
    /// The number of the current file.
    number: u64,
    /// The thread that creates the next file.
    next: Option<JoinHandle<Result<(), WalError>>>,
}

/// The content of the current file at startup.
#[derive(Debug)]
pub struct Found {
    pub bytes: Vec<u8>,
    pub decoded: Decoded,
}

impl LogFiles {
    /// Finds the current file in `dir`, or creates the first.
    ///
    /// # Errors
    /// An I/O error, or corruption that a crash cannot explain.
    pub fn find(
        dir: &Path,
        owner: &NodeId,
        supply: Supply,
        bugs: Bugs,
    ) -> Result<(LogFiles, Found), WalError> {
        let mut numbers = numbers(dir)?;
        if numbers.is_empty() {
            create(dir, owner, 1, supply.length(0))?;
            numbers.push(1);
        }
        for &number in &numbers {
            let path = path(dir, number);
            let read = fs::read(&path);
            let fail = |source| WalError::Io { what: "read", path: path.clone(), source };
            let bytes = read.map_err(fail)?;
            let decoded = format::decode(&bytes, owner, bugs)
                .map_err(|damage| WalError::Damaged { path: path.clone(), damage })?;
            if decoded.sequence > 0 || number == 1 {
                let (dir, owner) = (dir.to_owned(), owner.clone());
                let files = LogFiles { dir, owner, supply, number, next: None };
                return Ok((files, Found { bytes, decoded }));
            }
        }
        let offset = format::encode_header(owner).len();
        let what = "its first frame is not intact, and there is no file before it".to_owned();
        let path = path(dir, *numbers.last().expect("one was created if there was none"));
        Err(WalError::Damaged { path, damage: Damage::Content { offset, what } })
    }

    /// The path of the current file.
    pub fn path(&self) -> PathBuf {
        path(&self.dir, self.number)
    }

    /// Switches to the next file, and opens it for writing after the header. The new file
    /// supersedes the previous one once its first frame is durable.
    ///
    /// # Errors
    /// A system call failed.
    pub fn advance(&mut self) -> Result<File, WalError> {
        match self.next.take().map(JoinHandle::join) {
            Some(Ok(made)) => made?,
            // No file was created in advance, or the thread panicked.
            Some(Err(_)) | None => create(&self.dir, &self.owner, self.number + 1, 0)?,
        }
        self.number += 1;
        let begin = format::encode_header(&self.owner).len() as u64;
        self.open_at(begin)
    }

    /// Opens the current file for writing at `offset`.
    ///
    /// # Errors
    /// A system call failed.
    pub fn open_at(&self, offset: u64) -> Result<File, WalError> {
        let path = self.path();
        let open = || -> io::Result<File> {
            let mut file = OpenOptions::new().write(true).open(&path)?;
            file.seek(SeekFrom::Start(offset))?;
            Ok(file)
        };
        open().map_err(|source| WalError::Io { what: "open", path: path.clone(), source })
    }

    /// Removes earlier files and, with [`Supply::Ahead`], creates the next. The current file must
    /// be durable.
    ///
    /// # Errors
    /// A system call failed.
    pub fn tidy_up(&mut self) -> Result<(), WalError> {
        let (dir, owner, number) = (self.dir.clone(), self.owner.clone(), self.number);
        if self.supply == Supply::AsNeeded {
            return remove_before(&dir, number);
        }
        let make = move || {
            // Preallocate the size that the previous file reached.
            let before = numbers(&dir)?.into_iter().find(|&old| old < number).unwrap_or(number);
            let length = fs::metadata(path(&dir, before)).map_or(0, |file| file.len());
            remove_before(&dir, number)?;
            create(&dir, &owner, number + 1, Supply::Ahead.length(length))
        };
        let thread = thread::Builder::new().name("wal-files".to_owned()).spawn(make);
        let fail = |source| WalError::Io { what: "start a thread for", path: self.path(), source };
        self.next = Some(thread.map_err(fail)?);
        Ok(())
    }
}

impl Drop for LogFiles {
    /// Joins the background thread, so that the directory no longer changes.
    fn drop(&mut self) {
        drop(self.next.take().map(JoinHandle::join));
    }
}

impl Supply {
    /// The size to preallocate for the next file, if the previous file reached `before` bytes.
    fn length(self, before: u64) -> u64 {
        match self {
            Supply::Ahead => before.clamp(*AHEAD_BYTES.start(), *AHEAD_BYTES.end()),
            Supply::AsNeeded => 0,
        }
    }
}

fn name(number: u64) -> String {
    format!("raft-{number}.wal")
}

fn path(dir: &Path, number: u64) -> PathBuf {
    dir.join(name(number))
}

/// The numbers of the files in `dir`, latest first.
fn numbers(dir: &Path) -> Result<Vec<u64>, WalError> {
    let fail = |source| WalError::Io { what: "list", path: dir.to_owned(), source };
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir).map_err(fail)? {
        let name = entry.map_err(fail)?.file_name();
        let name = name.to_str().unwrap_or_default();
        let number = name.strip_prefix("raft-").and_then(|name| name.strip_suffix(".wal"));
        numbers.extend(number.and_then(|number| number.parse::<u64>().ok()));
    }
    numbers.sort_unstable_by(|a, b| b.cmp(a));
    Ok(numbers)
}

/// Atomically creates a file with a header, zero-filled to `bytes`.
fn create(dir: &Path, owner: &NodeId, number: u64, bytes: u64) -> Result<(), WalError> {
    let mut content = format::encode_header(owner);
    content.resize(content.len().max(bytes as usize), 0);
    snapshot_file::replace(dir, &name(number), &content)
}

fn remove_before(dir: &Path, number: u64) -> Result<(), WalError> {
    for old in numbers(dir)?.into_iter().filter(|&old| old < number) {
        let path = path(dir, old);
        fs::remove_file(&path).map_err(|source| WalError::Io { what: "remove", path, source })?;
    }
    Ok(())
}
