//! Splits a file into chunks at line boundaries.

use std::io::{self, Read};

use super::limits::CHUNK_BYTES;
use crate::lines::LINE_BYTES_MAX;

#[derive(Debug, Default)]
pub(super) struct Chunk {
    pub bytes: Vec<u8>,
    /// Whether this is the last chunk, the only chunk that may end without a newline.
    pub is_last: bool,
}

/// A reader of chunks. It buffers at most one chunk and the start of the next.
pub(super) struct Chunks<R> {
    source: R,
    /// The bytes after the last newline.
    partial_line: Vec<u8>,
    is_done: bool,
}

impl<R: Read> Chunks<R> {
    pub fn new(source: R) -> Chunks<R> {
        Chunks { source, partial_line: Vec::new(), is_done: false }
    }

    /// Reads the next chunk, reusing `buffer`; `None` at the end. An overlong line is cut just past
    /// the length limit, so that the parser rejects it, and nothing after it is read.
    pub fn next(&mut self, mut buffer: Vec<u8>) -> io::Result<Option<Chunk>> {
        if self.is_done {
            return Ok(None);
        }
        buffer.clear();
        buffer.extend_from_slice(&self.partial_line);
        self.partial_line.clear();
        let mut wanted = CHUNK_BYTES.max(buffer.len() + 1);
        let bytes = loop {
            let searched = buffer.len();
            let missing = wanted - buffer.len();
            buffer.reserve_exact(missing);
            if let Err(error) = self.source.by_ref().take(missing as u64).read_to_end(&mut buffer) {
                self.is_done = true;
                return Err(error);
            }
            if buffer.len() < wanted {
                self.is_done = true;
                break buffer;
            }
            // The bytes before `searched` contain no newline.
            if let Some(last) = memchr::memrchr(b'\n', &buffer[searched..]) {
                let end = searched + last + 1;
                self.partial_line.extend_from_slice(&buffer[end..]);
                buffer.truncate(end);
                break buffer;
            }
            if buffer.len() > LINE_BYTES_MAX + 1 {
                self.is_done = true;
                break buffer;
            }
            wanted = (buffer.len() * 2).min(LINE_BYTES_MAX + 2);
        };
        Ok(Some(Chunk { bytes, is_last: self.is_done }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn all(text: &[u8]) -> Vec<Chunk> {
        let mut chunks = Chunks::new(text);
        let mut out = Vec::new();
        while let Some(chunk) = chunks.next(Vec::new()).unwrap() {
            out.push(chunk);
        }
        out
    }

    #[test]
    fn chunks_end_at_newlines_and_concatenate_to_the_file() {
        for (line, lines) in [(1, 3 * CHUNK_BYTES), (100, 9_000), (CHUNK_BYTES, 3), (700_000, 4)] {
            for ends_with_newline in [true, false] {
                let mut text = vec![b'x'; line * lines];
                text.iter_mut().skip(line - 1).step_by(line).for_each(|byte| *byte = b'\n');
                if !ends_with_newline {
                    text.pop();
                }
                let chunks = all(&text);
                let (last, before) = chunks.split_last().unwrap();
                assert!(last.is_last);
                assert!(before.iter().all(|chunk| chunk.bytes.ends_with(b"\n") && !chunk.is_last));
                let joined: Vec<u8> = chunks.iter().flat_map(|chunk| chunk.bytes.clone()).collect();
                assert_eq!(joined, text);
            }
        }
    }

    #[test]
    fn an_unbounded_line_ends_the_file() {
        let mut chunks = Chunks::new(io::repeat(b'x'));
        let chunk = chunks.next(Vec::new()).unwrap().unwrap();
        assert!(chunk.is_last && chunk.bytes.len() == LINE_BYTES_MAX + 2);
        assert!(chunks.next(Vec::new()).unwrap().is_none());
    }
}
