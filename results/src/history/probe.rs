//! The first pass over a history, which detects its key layout.

use std::io::{self, Cursor, Read};

use super::batch::{End, Purpose};
use super::detect;
use super::format::Source;
use super::keys::{KeyEvidence, KeyLayout};
use super::limits::FORMAT_BYTES;

#[derive(Clone, Copy, Debug)]
pub(super) struct DetectedKeys {
    /// The best guess so far.
    pub keys: KeyLayout,
    /// Reading further would not change the result.
    pub is_settled: bool,
}

/// Reads until the key layout is settled. A malformed event ends the pass, and is left for the main
/// pass to report.
pub(super) fn keys(source: Source) -> Result<DetectedKeys, String> {
    let (start, source) = peek(source).map_err(|error| error.to_string())?;
    let format = detect::format(&start)?;
    if format.has_key_fields() {
        return Ok(DetectedKeys { keys: KeyLayout::Fields, is_settled: true });
    }
    let mut evidence = KeyEvidence::default();
    let batches = format.batches(source, Purpose::Keys);
    let mut batches = batches.map_err(|error| error.to_string())?;
    let is_broken = loop {
        match batches.next() {
            Ok(Some(batch)) => {
                evidence.join(batch.keys);
                if evidence.is_settled() || batch.end != End::Complete {
                    break matches!(batch.end, End::Malformed { .. });
                }
            }
            Ok(None) => break false,
            Err(_) => break true,
        }
    };
    let keys = evidence.keys(format.are_pairs_keys());
    Ok(DetectedKeys { keys, is_settled: evidence.is_settled() || is_broken })
}

/// Returns the first bytes of a source, and the source rewound to its start.
pub(super) fn peek(mut source: Source) -> io::Result<(Vec<u8>, Source)> {
    let mut start = Vec::new();
    source.by_ref().take(FORMAT_BYTES).read_to_end(&mut start)?;
    Ok((start.clone(), Box::new(Cursor::new(start).chain(source))))
}
