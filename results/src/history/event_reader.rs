//! The interface of the sequential parsers, and an adapter that groups their events into batches.
//! Every format except JSON Lines is parsed sequentially.

use std::io;

use super::batch::{Batch, BatchReader, End, Purpose};
use super::fields::ParsedEvent;
use super::intern::Interner;

#[derive(Debug)]
pub(super) enum Parsed {
    /// An event, and the line on which it begins.
    Event(u64, ParsedEvent<'static>),
    /// The file ends inside the event that starts on this line.
    Torn(u64),
    End,
}

#[derive(Debug)]
pub(super) enum ReadError {
    /// A malformed event, with its line.
    Malformed(u64, String),
    Io(io::Error),
}

impl From<io::Error> for ReadError {
    fn from(error: io::Error) -> ReadError {
        ReadError::Io(error)
    }
}

/// Reads one event at a time.
pub(super) trait EventReader: Send {
    /// Reads the next event. Must not be called after an error or the end of the file.
    fn next(&mut self) -> Result<Parsed, ReadError>;
}

/// The error for a value that is still unclosed at the end of a file. Use it only if the file ends
/// with a newline, because otherwise the cause may be a torn write.
pub(super) fn not_closed(began: u64) -> ReadError {
    ReadError::Malformed(
        began,
        "unexpected end of file: the value that starts here is not closed".to_owned(),
    )
}

pub(super) const BATCH_EVENTS: usize = 1024;

/// Groups the events of a sequential parser into batches.
pub(super) struct Batcher {
    reader: Box<dyn EventReader>,
    purpose: Purpose,
    intern: Interner,
    /// A read error, which is reported after the events that precede it.
    error: Option<io::Error>,
    is_done: bool,
}

impl Batcher {
    pub fn new(reader: Box<dyn EventReader>, purpose: Purpose) -> Batcher {
        Batcher { reader, purpose, intern: Interner::new(), error: None, is_done: false }
    }
}

impl BatchReader for Batcher {
    fn next(&mut self) -> io::Result<Option<Batch>> {
        if let Some(error) = self.error.take() {
            return Err(error);
        }
        if self.is_done {
            return Ok(None);
        }
        let mut batch = Batch::default();
        for _ in 0..BATCH_EVENTS {
            match self.reader.next() {
                Ok(Parsed::Event(line, ParsedEvent::Client(fields))) => match self.purpose.keys() {
                    Some(keys) => {
                        batch.events.push(fields.into_event(line, keys, &mut self.intern));
                    }
                    None => batch.keys.observe(&fields),
                },
                Ok(Parsed::Event(_, ParsedEvent::Named { kind })) => batch.skipped.count(kind),
                Ok(Parsed::Torn(line)) => {
                    batch.end = End::Torn { line };
                    self.is_done = true;
                }
                Ok(Parsed::End) => self.is_done = true,
                Err(ReadError::Malformed(line, problem)) => {
                    batch.end = End::Malformed { line, problem };
                    self.is_done = true;
                }
                Err(ReadError::Io(error)) => {
                    self.error = Some(error);
                    self.is_done = true;
                }
            }
            if self.is_done || batch.keys.is_settled() {
                break;
            }
        }
        Ok(Some(batch))
    }
}
