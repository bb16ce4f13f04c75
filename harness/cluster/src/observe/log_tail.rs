//! Reads a node's growing log line by line, like `tail -f`. An unterminated line is held back until
//! its end arrives.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt as _;
use std::path::PathBuf;

use super::limits;

pub(super) struct LogTail {
    path: PathBuf,
    file: Option<File>,
    offset: u64,
    /// The start of an unterminated line.
    partial: Vec<u8>,
    line_bytes_max: usize,
}

impl LogTail {
    pub fn new(path: PathBuf, line_bytes_max: usize) -> LogTail {
        LogTail { path, file: None, offset: 0, partial: Vec::new(), line_bytes_max }
    }

    /// The log's length; 0 before the node's first start.
    pub fn length(&mut self) -> io::Result<u64> {
        if self.file.is_none() && self.path.exists() {
            self.file = Some(File::open(&self.path)?);
        }
        let length = self.file.as_ref().map_or(Ok(0), |file| file.metadata().map(|it| it.len()))?;
        match length < self.offset {
            true => Err(io::Error::other("the node truncated it")),
            false => Ok(length),
        }
    }

    /// The whole lines of the next chunk before offset `end`; `None` at `end`.
    pub fn read(&mut self, end: u64) -> io::Result<Option<Vec<String>>> {
        let Some(file) = self.file.as_ref().filter(|_| self.offset < end) else { return Ok(None) };
        let mut chunk = vec![0; (end - self.offset).min(limits::CHUNK_BYTES as u64) as usize];
        file.read_exact_at(&mut chunk, self.offset)?;
        self.offset += chunk.len() as u64;
        let mut lines = Vec::new();
        for piece in chunk.split_inclusive(|byte| *byte == b'\n') {
            let room = self.line_bytes_max - self.partial.len();
            self.partial.extend(&piece[..piece.len().min(room)]);
            if piece.ends_with(b"\n") {
                let line = String::from_utf8_lossy(&self.partial);
                lines.push(line.trim_end_matches(['\r', '\n']).to_owned());
                self.partial.clear();
            }
        }
        Ok(Some(lines))
    }

    /// Drops an incarnation's unterminated last line, which may end in a truncated number.
    pub fn discard_partial(&mut self) -> Vec<u8> {
        std::mem::take(&mut self.partial)
    }
}
