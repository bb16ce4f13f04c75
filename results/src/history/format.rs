//! The interface of a history format.

use std::io::{self, BufRead};

use super::batch::{BatchReader, Purpose};
use super::event_reader::{Batcher, EventReader};

/// The detected format of a file.
pub(super) trait Format {
    /// A reader of single events.
    ///
    /// # Errors
    /// If the source cannot be read.
    fn events(&self, source: Source) -> io::Result<Box<dyn EventReader>>;

    /// A reader of batches.
    ///
    /// # Errors
    /// If the source cannot be read.
    fn batches(&self, source: Source, purpose: Purpose) -> io::Result<Box<dyn BatchReader>> {
        Ok(Box::new(Batcher::new(self.events(source)?, purpose)))
    }

    /// Whether keys always have their own field, so that key detection can be skipped.
    fn has_key_fields(&self) -> bool {
        false
    }

    /// Whether values are read as `[key, value]` whenever all of them are pairs. If false, values
    /// are read that way only if some invocation is unambiguous, such as a read of `[key, null]`.
    fn are_pairs_keys(&self) -> bool {
        false
    }

    /// Whether events are yielded in time order instead of line order.
    fn is_sorted_by_time(&self) -> bool {
        false
    }

    /// Classifies a file of this format by its first bytes.
    fn content(&self, _start: &[u8]) -> Content {
        Content::History
    }
}

/// The classification of a file by its first bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Content {
    /// A history: its first event or operation can be read.
    History,
    /// Valid JSON or EDN, but clearly not a history.
    SomethingElse,
    /// Undecided: it may be a corrupt history.
    Unclear,
}

pub(super) type Source = Box<dyn BufRead + Send>;
