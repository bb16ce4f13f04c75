//! The on-disk format of the write-ahead log.
//!
//! ```text
//! header  magic "wwraft" 0 0 | version u32 | length of the node's id u32 | id | crc u32
//! frame   length of the body u32 | crc u32 | sequence number u64 | body: records
//! record  1 term u64, 0 or 1, length u32, vote     term and vote
//!         2 index u64, term u64                    a no-op appended
//!         3 index u64, term u64, length u32, text  a command appended
//!         4 index u64                              truncate from this index
//!         5 index u64, term u64, length u32, text  a configuration appended
//!         6 index u64, term u64, hash u64, 0 or 1  rebase onto this entry, and keep (1) or
//!                                                  discard (0) the later entries
//!         7 index u64                              the commit index
//! ```
//!
//! Numbers are little-endian. A frame's checksum covers its length, its sequence number and its
//! body; frames are numbered 1, 2, 3, ….
//!
//! Each frame is synced before the next is written, so a crash can tear only the last. [`decode`]
//! drops an invalid frame if no valid frame follows it, and otherwise reports corruption. A corrupt
//! last frame is indistinguishable from a torn one, and is dropped too.

use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::ChainHash;

use crate::bugs::{Bug, Bugs};
use crate::core::{
    Base, Command, Entry, Index, LogAfter, Members, Payload, Record, Restored, Term,
};

pub const WAL_FORMAT: u32 = 2;
/// The maximum size of a frame's body. A larger batch of records is split into several frames.
pub const FRAME_BODY_BYTES_MAX: usize = 64 << 20;

const MAGIC: [u8; 8] = *b"wwraft\0\0";
/// The size of a frame's length, checksum and sequence number.
pub const FRAME_HEAD_BYTES: usize = 4 + 4 + 8;

/// The reason for rejecting a log file.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// The header is truncated or fails its checksum.
    #[error("its header is damaged; it was not written by a crash, so the file is not used")]
    Header,
    #[error("it does not begin with {:?}: not a write-ahead log of this program", "wwraft")]
    Magic,
    #[error("its format is version {found}; this program reads version {WAL_FORMAT}")]
    Version { found: u32 },
    #[error("it belongs to node {found:?}, not to {expected:?}")]
    Owner {
        /// The id in the header.
        found: String,
        /// This node's id.
        expected: String,
    },
    /// A frame fails its checksum, and a valid frame follows it.
    #[error(
        "damaged at offset {offset}: the frame there is not intact, but the one at offset {valid} \
         is; a crash cannot do this, so the log is not used"
    )]
    Frame {
        /// Where the damaged frame begins.
        offset: usize,
        /// Where the next valid frame begins.
        valid: usize,
    },
    /// A frame is missing, or holds malformed or inconsistent records.
    #[error("impossible content at offset {offset}: {what}; the log is not used")]
    Content {
        /// Where the frame begins.
        offset: usize,
        what: String,
    },
}

/// A decoded log file.
#[derive(Debug, PartialEq)]
pub struct Decoded {
    /// The result of replaying its records.
    pub restored: Restored,
    /// The length of the intact prefix. The rest is torn or preallocated.
    pub intact_bytes: usize,
    /// The sequence number of the last intact frame, 0 if there is none.
    pub sequence: u64,
}

/// The header of a file that belongs to `owner`.
pub fn encode_header(owner: &NodeId) -> Vec<u8> {
    let mut bytes = MAGIC.to_vec();
    bytes.extend(WAL_FORMAT.to_le_bytes());
    put_text(&mut bytes, owner.as_str());
    let crc = crc32fast::hash(&bytes);
    bytes.extend(crc.to_le_bytes());
    bytes
}

/// Appends a record to a frame's body.
pub fn encode_record(body: &mut Vec<u8>, record: &Record) {
    match record {
        Record::HardState { term, vote } => {
            body.push(1);
            body.extend(term.0.to_le_bytes());
            body.push(u8::from(vote.is_some()));
            put_text(body, vote.as_ref().map_or("", NodeId::as_str));
        }
        Record::Append { index, entry } => {
            body.push(match entry.payload {
                Payload::Noop => 2,
                Payload::Command(_) => 3,
                Payload::Members(_) => 5,
            });
            body.extend(index.0.to_le_bytes());
            body.extend(entry.term.0.to_le_bytes());
            if !matches!(entry.payload, Payload::Noop) {
                put_text(body, entry.payload.text());
            }
        }
        Record::Truncate { from } => {
            body.push(4);
            body.extend(from.0.to_le_bytes());
        }
        Record::Rebase(LogAfter { base, keeps_tail }) => {
            body.push(6);
            for number in [base.index.0, base.term.0, base.hash.0] {
                body.extend(number.to_le_bytes());
            }
            body.push(u8::from(*keeps_tail));
        }
        Record::Commit { index } => {
            body.push(7);
            body.extend(index.0.to_le_bytes());
        }
    }
}

/// Prefixes a body with its length, checksum and sequence number.
pub fn encode_frame(sequence: u64, body: &[u8]) -> Vec<u8> {
    let length = u32::try_from(body.len()).expect("bodies are limited to FRAME_BODY_BYTES_MAX");
    let mut frame = Vec::with_capacity(FRAME_HEAD_BYTES + body.len());
    frame.extend(length.to_le_bytes());
    frame.extend(frame_crc(length, sequence, body).to_le_bytes());
    frame.extend(sequence.to_le_bytes());
    frame.extend(body);
    frame
}

/// Reads a whole file that belongs to `owner`.
///
/// # Errors
/// Corruption that a crash cannot explain.
pub fn decode(bytes: &[u8], owner: &NodeId, bugs: Bugs) -> Result<Decoded, Damage> {
    let mut offset = decode_header(bytes, owner)?;
    let mut restored = Restored::default();
    let mut sequence = 0;
    while offset < bytes.len() {
        let Some(frame) = frame_at(bytes, offset, |found| found > sequence, bugs) else {
            // The rest is preallocated space.
            if bytes[offset..].iter().all(|&byte| byte == 0) {
                break;
            }
            let Some(valid) = valid_frame_after(bytes, offset, sequence) else { break };
            return Err(Damage::Frame { offset, valid });
        };
        if frame.sequence != sequence + 1 {
            let what =
                format!("frame {} follows frame {sequence}, frames are missing", frame.sequence);
            return Err(Damage::Content { offset, what });
        }
        replay(&mut restored, frame.body).map_err(|what| Damage::Content { offset, what })?;
        sequence = frame.sequence;
        offset += FRAME_HEAD_BYTES + frame.body.len();
    }
    Ok(Decoded { restored, intact_bytes: offset, sequence })
}

fn decode_header(bytes: &[u8], owner: &NodeId) -> Result<usize, Damage> {
    let mut reader = Reader { bytes };
    let magic = reader.take(MAGIC.len()).ok_or(Damage::Header)?;
    if magic != MAGIC {
        return Err(Damage::Magic);
    }
    let found = reader.u32().ok_or(Damage::Header)?;
    if found != WAL_FORMAT {
        return Err(Damage::Version { found });
    }
    let id = reader.text().ok_or(Damage::Header)?;
    let covered = bytes.len() - reader.bytes.len();
    let crc = reader.u32().ok_or(Damage::Header)?;
    if crc != crc32fast::hash(&bytes[..covered]) {
        return Err(Damage::Header);
    }
    if id != owner.as_str() {
        return Err(Damage::Owner { found: id.to_owned(), expected: owner.as_str().to_owned() });
    }
    Ok(covered + 4)
}

struct Frame<'a> {
    sequence: u64,
    body: &'a [u8],
}

fn frame_crc(length: u32, sequence: u64, body: &[u8]) -> u32 {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&length.to_le_bytes());
    hasher.update(&sequence.to_le_bytes());
    hasher.update(body);
    hasher.finalize()
}

/// The intact frame at `offset`, if its sequence number is plausible. The number is tested first,
/// which avoids most checksum computations during the scan of a corrupt file.
fn frame_at(
    bytes: &[u8],
    offset: usize,
    plausible: impl Fn(u64) -> bool,
    bugs: Bugs,
) -> Option<Frame<'_>> {
    let mut reader = Reader { bytes: bytes.get(offset..)? };
    let length = reader.u32()?;
    let crc = reader.u32()?;
    let sequence = reader.u64()?;
    // Frames are never empty, so a length of zero marks the start of preallocated space.
    if length == 0 || length as usize > FRAME_BODY_BYTES_MAX || !plausible(sequence) {
        return None;
    }
    let body = reader.take(length as usize)?;
    let is_intact = frame_crc(length, sequence, body) == crc || bugs.has(Bug::DamageBelieved);
    is_intact.then_some(Frame { sequence, body })
}

/// The offset of the next intact frame after `damaged`. Tries every offset, because the length
/// field may be corrupt.
fn valid_frame_after(bytes: &[u8], damaged: usize, sequence: u64) -> Option<usize> {
    let frames_max = (bytes.len() - damaged) as u64;
    let plausible = |found: u64| found > sequence && found - sequence <= frames_max;
    (damaged + 1..bytes.len())
        .find(|&offset| frame_at(bytes, offset, plausible, Bugs::NONE).is_some())
}

/// Replays a frame's records. Entry terms are not validated, because a buggy leader that forgot its
/// term may send entries with arbitrary terms, and this node stores them.
fn replay(state: &mut Restored, body: &[u8]) -> Result<(), String> {
    let mut reader = Reader { bytes: body };
    while !reader.bytes.is_empty() {
        state.replay(reader.record()?)?;
    }
    Ok(())
}

pub(super) fn put_text(bytes: &mut Vec<u8>, text: &str) {
    let length = u32::try_from(text.len()).expect("texts are limited by the length of a message");
    bytes.extend(length.to_le_bytes());
    bytes.extend(text.as_bytes());
}

/// A cursor over a byte slice.
pub(super) struct Reader<'a> {
    pub(super) bytes: &'a [u8],
}

impl<'a> Reader<'a> {
    pub(super) fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.bytes.split_at_checked(count)?;
        self.bytes = rest;
        Some(taken)
    }

    pub(super) fn array<const N: usize>(&mut self) -> Option<[u8; N]> {
        self.take(N)?.try_into().ok()
    }

    pub(super) fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    pub(super) fn u64(&mut self) -> Option<u64> {
        self.array().map(u64::from_le_bytes)
    }

    pub(super) fn text(&mut self) -> Option<&'a str> {
        let length = self.u32()?;
        std::str::from_utf8(self.take(length as usize)?).ok()
    }

    fn record(&mut self) -> Result<Record, String> {
        let short = || "a record ends early".to_owned();
        let kind = self.array::<1>().ok_or_else(short)?[0];
        let number = self.u64().ok_or_else(short)?;

        match kind {
            1 => {
                let has_vote = self.array::<1>().ok_or_else(short)?[0] == 1;
                let vote = self.text().ok_or_else(short)?;
                let vote = has_vote.then(|| NodeId::new(vote));
                Ok(Record::HardState { term: Term(number), vote })
            }
            2 | 3 | 5 => {
                let term = Term(self.u64().ok_or_else(short)?);
                let payload = match kind {
                    2 => Payload::Noop,
                    5 => {
                        let text = self.text().ok_or_else(short)?;
                        let members = Members::parse(text).map_err(|error| error.to_string())?;
                        Payload::Members(Arc::new(members))
                    }
                    _ => {
                        let text = self.text().ok_or_else(short)?;
                        let command = Command::parse(text).map_err(|error| error.to_string())?;
                        Payload::Command(Arc::new(command))
                    }
                };
                Ok(Record::Append { index: Index(number), entry: Entry { term, payload } })
            }
            4 => Ok(Record::Truncate { from: Index(number) }),
            6 => {
                let term = Term(self.u64().ok_or_else(short)?);
                let hash = ChainHash(self.u64().ok_or_else(short)?);
                let keeps_tail = self.array::<1>().ok_or_else(short)?[0] == 1;
                let base = Base { index: Index(number), term, hash };
                Ok(Record::Rebase(LogAfter { base, keeps_tail }))
            }
            7 => Ok(Record::Commit { index: Index(number) }),
            other => Err(format!("unknown kind of record {other}")),
        }
    }
}

#[cfg(test)]
mod tests;
