//! Keeps the nodes' state lines between two passes, compressed, in an unlinked temporary file.
//!
//! Lines can be judged only once they are sorted into clusters, but a pipe cannot be read twice,
//! and logs may exceed memory. Each segment (consecutive lines of one instance of a node) has a
//! `Tape`, which is read back independently of the others.

use std::io::{self, Read as _, Seek as _, SeekFrom, Write as _};

use tempfile::SpooledTempFile;

const CHUNK_BYTES: usize = 128 << 10;
/// The limit on all unwritten lines, and on the file while it stays in memory.
const MEMORY_BYTES: usize = 8 << 20;
const ZSTD_LEVEL: i32 = -3;

#[derive(Clone, Copy)]
struct Chunk {
    offset: u64,
    stored: usize,
    length: usize,
}

/// A sequence of lines, each stored as its number, its text and a newline.
#[derive(Default)]
struct Tape {
    chunks: Vec<Chunk>,
    unwritten: Vec<u8>,
}

pub struct Spool {
    file: SpooledTempFile,
    tapes: Vec<Tape>,
    unwritten_bytes: usize,
}

/// A position in a tape.
#[derive(Default)]
pub struct Cursor {
    next_chunk: usize,
    bytes: Vec<u8>,
    at: usize,
}

impl Default for Spool {
    fn default() -> Spool {
        Spool { file: SpooledTempFile::new(MEMORY_BYTES), tapes: Vec::new(), unwritten_bytes: 0 }
    }
}

impl Spool {
    /// Appends a line, which has no newline, to a tape.
    pub fn push(&mut self, tape: usize, number: u64, text: &str) -> io::Result<()> {
        if self.tapes.len() <= tape {
            self.tapes.resize_with(tape + 1, Tape::default);
        }
        for part in [&number.to_le_bytes(), text.as_bytes(), b"\n"] {
            self.tapes[tape].unwritten.extend_from_slice(part);
            self.unwritten_bytes += part.len();
        }

        if self.tapes[tape].unwritten.len() >= CHUNK_BYTES {
            self.write(tape)?;
        }
        if self.unwritten_bytes >= MEMORY_BYTES {
            (0..self.tapes.len()).try_for_each(|tape| self.write(tape))?;
        }
        Ok(())
    }

    fn write(&mut self, tape: usize) -> io::Result<()> {
        let bytes = std::mem::take(&mut self.tapes[tape].unwritten);
        if bytes.is_empty() {
            return Ok(());
        }
        self.unwritten_bytes -= bytes.len();

        let stored = zstd::bulk::compress(&bytes, ZSTD_LEVEL)?;
        let offset = self.file.seek(SeekFrom::End(0))?;
        self.tapes[tape].chunks.push(Chunk { offset, stored: stored.len(), length: bytes.len() });
        self.file.write_all(&stored)
    }

    /// The number and text of a tape's next line, which must exist.
    pub fn read<'a>(&mut self, tape: usize, cursor: &'a mut Cursor) -> io::Result<(u64, &'a str)> {
        if cursor.at == cursor.bytes.len() {
            let bytes = self.chunk(tape, cursor.next_chunk)?;
            *cursor = Cursor { next_chunk: cursor.next_chunk + 1, bytes, at: 0 };
        }

        let (number, rest) =
            cursor.bytes[cursor.at..].split_first_chunk().ok_or(io::ErrorKind::UnexpectedEof)?;
        let length = memchr::memchr(b'\n', rest).ok_or(io::ErrorKind::UnexpectedEof)?;
        cursor.at += size_of::<u64>() + length + 1;
        Ok((
            u64::from_le_bytes(*number),
            str::from_utf8(&rest[..length]).map_err(io::Error::other)?,
        ))
    }

    fn chunk(&mut self, tape: usize, nth: usize) -> io::Result<Vec<u8>> {
        let Some(chunk) = self.tapes[tape].chunks.get(nth) else {
            return Ok(self.tapes[tape].unwritten.clone());
        };

        let mut stored = vec![0; chunk.stored];
        self.file.seek(SeekFrom::Start(chunk.offset))?;
        self.file.read_exact(&mut stored)?;
        zstd::bulk::decompress(&stored, chunk.length)
    }
}
