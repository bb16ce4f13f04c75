//! File events for the caller, ordered among its other outputs.

use std::path::{Path, PathBuf};

/// A completed operation on a watched file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FileEvent {
    /// How many outputs of the same [`crate::Machine::run`] precede it.
    pub position: usize,
    /// The host of the calling thread.
    pub host: usize,
    /// Relative to the watched directory; empty for [`FileOp::SyncAll`].
    pub path: PathBuf,
    /// What happened.
    pub op: FileOp,
}

/// The effect of a file syscall.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FileOp {
    /// These bytes were written at this offset.
    Write(u64, Vec<u8>),
    /// The file now has this size.
    Truncate(u64),
    /// Earlier writes to the file are durable.
    Sync,
    /// Earlier writes to all files are durable.
    SyncAll,
    /// The file or directory now has this path.
    Rename(PathBuf),
    /// The file was removed.
    Unlink,
}

/// Selects files by their path relative to the watched directory.
pub type FileFilter = Box<dyn FnMut(&Path) -> bool + Send + Sync>;

pub(crate) struct Watch {
    /// As tracees see it.
    dir: PathBuf,
    filter: FileFilter,
    pub(crate) events: Vec<FileEvent>,
}

impl Watch {
    pub(crate) fn new(dir: PathBuf, filter: FileFilter) -> Watch {
        Watch { dir, filter, events: Vec::new() }
    }

    /// The relative path of anything below the watched directory.
    pub(crate) fn relative(&self, path: &Path) -> Option<PathBuf> {
        path.strip_prefix(&self.dir).ok().map(Path::to_owned)
    }

    /// The relative path of a watched file.
    pub(crate) fn select(&mut self, path: &Path) -> Option<PathBuf> {
        self.relative(path).filter(|path| (self.filter)(path))
    }
}
