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

use super::limits;

/// The regular files below `root`, relative to it and sorted.
pub fn list(root: &Path) -> io::Result<Vec<PathBuf>> {
    let (mut files, mut dirs) = (Vec::new(), vec![PathBuf::new()]);
    while let Some(dir) = dirs.pop() {
        for entry in std::fs::read_dir(root.join(&dir))? {
            let entry = entry?;
            match entry.file_type()? {
                kind if kind.is_dir() => dirs.push(dir.join(entry.file_name())),
                kind if kind.is_file() => files.push(dir.join(entry.file_name())),
                _ => {}
            }
        }
    }
    files.sort();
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
