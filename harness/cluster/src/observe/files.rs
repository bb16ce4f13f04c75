//! Reads a node's data directory before the node starts.
//!
//! A decoder, the program that derives trace events from a product's traffic and file writes, also
//! needs the contents with which the node starts. Files may be sparse, so chunks of zeros are
//! skipped.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};

use nix::errno::Errno;
use nix::unistd::{Whence, lseek};
use walkdir::WalkDir;

use super::limits;

/// The regular files below `root`, relative to it and sorted.
pub fn list(root: &Path) -> io::Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in WalkDir::new(root).min_depth(1).sort_by_file_name() {
        let entry = entry?;
        if entry.file_type().is_file() {
            files.extend(entry.path().strip_prefix(root).map(Path::to_owned));
        }
    }
    Ok(files)
}

/// Calls `each` with the file's size, a chunk's offset and the chunk's data, for the first chunk
/// and for every chunk that is not all zeros. The result does not depend on where the file has
/// holes.
pub fn chunks(path: &Path, mut each: impl FnMut(u64, u64, &[u8])) -> io::Result<()> {
    const CHUNK: u64 = limits::CHUNK_BYTES as u64;
    let file = File::open(path)?;
    let (size, mut offset) = (file.metadata()?.len(), 0);
    loop {
        let mut data = vec![0; (size - offset).min(CHUNK) as usize];
        file.read_exact_at(&mut data, offset)?;
        let used = data.iter().rposition(|byte| *byte != 0).map_or(0, |last| last + 1);
        if used > 0 || offset == 0 {
            each(size, offset, &data[..used]);
        }
        offset = match lseek(&file, (offset + CHUNK).cast_signed(), Whence::SeekData) {
            Err(Errno::ENXIO) => return Ok(()),
            next => next?.cast_unsigned() / CHUNK * CHUNK,
        };
    }
}
