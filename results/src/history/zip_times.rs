//! Hides the timestamp fields of a zip archive's central directory from the `zip` crate.
//!
//! In the central directory, Info-ZIP's extended timestamp field repeats the flags of the local
//! header, but stores only the modification time, or no time at all
//! (<https://libzip.org/specifications/extrafld.txt>). The crate rejects the whole archive if that
//! time is absent. No timestamp is needed here.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};

/// The size of the tail that is searched for central directory headers.
const TAIL_BYTES_MAX: u64 = 64 << 20;
const HEADER_SIGNATURE: &[u8] = b"PK\x01\x02";
/// Offsets in a header (APPNOTE.TXT, 4.3.12).
const NAME_LENGTH_AT: usize = 28;
const EXTRA_LENGTH_AT: usize = 30;
const NAME_AT: usize = 46;
const EXTENDED_TIMESTAMP: usize = 0x5455;

/// A reader of a zip archive that can replace the ids of timestamp fields by the unassigned id
/// 0xffff, so that the `zip` crate skips these fields.
pub(super) struct Archive {
    file: File,
    /// The offsets of the bytes that read as 0xff.
    masked: BTreeSet<u64>,
}

impl Archive {
    pub fn unchanged(file: File) -> Archive {
        Archive { file, masked: BTreeSet::new() }
    }

    pub(crate) fn without_timestamps(mut file: File) -> io::Result<Archive> {
        let start = file.metadata()?.len().saturating_sub(TAIL_BYTES_MAX);
        let mut tail = Vec::new();
        file.seek(SeekFrom::Start(start))?;
        file.read_to_end(&mut tail)?;
        let (mut ids, mut end) = (Vec::new(), 0);
        for header in memchr::memmem::find_iter(&tail, HEADER_SIGNATURE) {
            if header >= end {
                end = find_timestamps(&tail, header, &mut ids).unwrap_or(end);
            }
        }
        let masked = ids.into_iter().flat_map(|id| [id, id + 1]).map(|at| start + at as u64);
        Ok(Archive { file, masked: masked.collect() })
    }
}

/// Adds the offsets of a header's timestamp ids, and returns the end of its extra fields.
fn find_timestamps(bytes: &[u8], header: usize, ids: &mut Vec<usize>) -> Option<usize> {
    let word = |at: usize| Some(usize::from(u16::from_le_bytes(*bytes.get(at..)?.first_chunk()?)));
    let mut at = header + NAME_AT + word(header + NAME_LENGTH_AT)?;
    let end = at + word(header + EXTRA_LENGTH_AT)?;
    while at < end.min(bytes.len()) {
        if word(at) == Some(EXTENDED_TIMESTAMP) {
            ids.push(at);
        }
        at += 4 + word(at + 2).unwrap_or(0);
    }
    Some(end)
}

impl Read for Archive {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let start = self.file.stream_position()?;
        let length = self.file.read(buffer)?;
        for at in self.masked.range(start..start + length as u64) {
            buffer[(at - start) as usize] = 0xff;
        }
        Ok(length)
    }
}

impl Seek for Archive {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}
