//! Batches of parsed events, and the parser from a JSON Lines chunk to a batch.

use std::io;

use checker::history::EventKind;
use checker::transactions::PlainEvents;

use super::chunks::Chunk;
use super::fast;
use super::fields::{Fields, ParsedEvent, Timed};
use super::intern::Interner;
use super::jsonl::{self, LineError};
use super::keys::{KeyEvidence, KeyLayout};
use super::torn::hides_a_json_record;
use crate::lines::LINE_BYTES_MAX;

/// The output that the parser must produce.
#[derive(Clone, Copy, Debug)]
pub(super) enum Purpose {
    Events {
        keys: KeyLayout,
    },
    /// Transactions, in the compact form of [`PlainEvents`] where possible.
    Transactions,
    /// No events, only evidence of the key layout.
    Keys,
}

impl Purpose {
    /// The key layout, if events are wanted.
    pub fn keys(self) -> Option<KeyLayout> {
        match self {
            Purpose::Events { keys } => Some(keys),
            Purpose::Transactions => Some(KeyLayout::Fields),
            Purpose::Keys => None,
        }
    }
}

/// Reusable allocations for the events of a batch.
#[derive(Debug, Default)]
pub(crate) struct EventBuffers {
    pub events: Vec<Timed>,
    pub plain: PlainEvents,
}

/// Reads a history batch by batch.
pub(super) trait BatchReader: Send {
    /// The next batch, which may be empty; `None` at the end.
    ///
    /// # Errors
    /// If the source cannot be read.
    fn next(&mut self) -> io::Result<Option<Batch>>;

    /// Recycles the allocations of a consumed batch.
    fn give_back(&mut self, _buffers: EventBuffers) {}
}

/// Consecutive events of a history.
#[derive(Debug, Default)]
pub(super) struct Batch {
    pub events: Vec<Timed>,
    /// Replaces `events` if transactions were requested and all of them fit the compact form.
    pub plain: PlainEvents,
    pub keys: KeyEvidence,
    pub skipped: SkippedEvents,
    /// The number of lines in the chunk. JSON Lines only.
    pub lines: u64,
    pub end: End,
    /// The chunk's buffer, for reuse.
    pub buffer: Vec<u8>,
}

/// Counts the events of clients with a non-integer process, which no checker sees.
#[derive(Debug, Default)]
pub(super) struct SkippedEvents {
    pub invocations: u64,
    /// `ok` and `fail`.
    pub outcomes: u64,
}

impl SkippedEvents {
    pub fn count(&mut self, kind: Option<EventKind>) {
        self.invocations += u64::from(kind == Some(EventKind::Invoke));
        self.outcomes += u64::from(matches!(kind, Some(EventKind::Ok | EventKind::Fail)));
    }
}

/// How a batch ends.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum End {
    #[default]
    Complete,
    /// The last line of the file is incomplete.
    Torn {
        line: u64,
    },
    Malformed {
        line: u64,
        problem: String,
    },
}

/// An estimated lower bound on line length, to preallocate the events.
const TYPICAL_LINE_BYTES: usize = 64;

/// Parses a chunk of list-append transactions and counts its lines; `None` if any line needs the
/// general parser.
fn plain(bytes: &[u8], plain: &mut PlainEvents) -> Option<u64> {
    let (mut lines, mut intern) = (0, Interner::new());
    for line in bytes.trim_suffix(b"\n").split(|byte| *byte == b'\n') {
        lines += 1;
        fast::transaction(line, lines, &mut intern, plain)?;
    }
    // A chunk without invocations needs the general parser, because missing invocations cannot be
    // inferred from the compact form.
    (plain.count(EventKind::Invoke) > 0).then_some(lines)
}

/// Parses a chunk up to its first malformed line. `buffers` must be empty. Line numbers are
/// relative to the chunk, from 1.
pub(super) fn parse(chunk: Chunk, buffers: EventBuffers, purpose: Purpose) -> Batch {
    let Chunk { bytes, is_last } = chunk;
    let mut batch = Batch { events: buffers.events, plain: buffers.plain, ..Batch::default() };

    // Without a final newline, the last line may be torn.
    if matches!(purpose, Purpose::Transactions) && bytes.ends_with(b"\n") {
        if let Some(lines) = plain(&bytes, &mut batch.plain) {
            return Batch { lines, buffer: bytes, ..batch };
        }
        batch.plain.clear();
    }

    if purpose.keys().is_some() {
        batch.events.reserve(bytes.len() / TYPICAL_LINE_BYTES);
    }
    let mut intern = Interner::new();
    let mut rest = bytes.as_slice();
    while !rest.is_empty() {
        batch.lines += 1;
        let (line, is_complete) = match memchr::memchr(b'\n', rest) {
            Some(at) => {
                let line = &rest[..at];
                rest = &rest[at + 1..];
                (line, true)
            }
            None => (std::mem::take(&mut rest), !is_last),
        };

        if line.len() > LINE_BYTES_MAX {
            let problem = format!("a line of more than {LINE_BYTES_MAX} bytes");
            batch.end = End::Malformed { line: batch.lines, problem };
            break;
        }
        let line = line.trim_suffix(b"\r");
        if !line.starts_with(b"{") && line.iter().all(u8::is_ascii_whitespace) {
            continue;
        }

        match jsonl::event(line, &mut intern) {
            Ok(ParsedEvent::Client(fields)) => {
                add_event(&mut batch, fields, purpose, &mut intern);
                if batch.keys.is_settled() {
                    break;
                }
            }
            Ok(ParsedEvent::Named { kind }) => batch.skipped.count(kind),
            Err(LineError::Eof(_)) if !is_complete && !hides_a_json_record(line) => {
                batch.end = End::Torn { line: batch.lines };
                break;
            }
            Err(LineError::Eof(problem) | LineError::Malformed(problem)) => {
                batch.end = End::Malformed { line: batch.lines, problem };
                break;
            }
        }
    }

    batch.buffer = bytes;
    batch
}

fn add_event(batch: &mut Batch, fields: Fields<'_>, purpose: Purpose, intern: &mut Interner) {
    match purpose.keys() {
        Some(keys) => batch.events.push(fields.into_event(batch.lines, keys, intern)),
        None => batch.keys.observe(&fields),
    }
}
