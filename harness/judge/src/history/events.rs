//! Streams a history's events into a checker, and counts its operations.

use std::sync::Arc;

use checker::history::Event;
use checker::transactions::PlainEvents;
use results::history::{HistoryReader, HistorySource};

use super::findings::Extent;
use super::performance::PerformanceMeter;
use super::tally::{Counter, Origin, Tally};
use crate::JudgeError;
use crate::watch::Watch;

/// A consumer of events.
pub trait EventSink {
    /// Why an event is rejected.
    type Error: std::fmt::Display;

    fn event(&mut self, event: Event) -> Result<(), Self::Error>;

    /// Consumes a batch of compact transactions, from [`HistoryReader::open_transactions`].
    fn plain(&mut self, _events: &PlainEvents) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// Discards events, for callers that need only the tally.
pub struct Counting;

impl EventSink for Counting {
    type Error = std::convert::Infallible;

    fn event(&mut self, _: Event) -> Result<(), Self::Error> {
        Ok(())
    }
}

/// Feeds every event to `sink`, until the budget runs out.
///
/// # Errors
/// A line is malformed, or `sink` rejects an event.
pub fn each<T: EventSink>(
    source: &HistorySource,
    reader: Result<HistoryReader, results::Error>,
    origin: Origin,
    watch: &Arc<Watch>,
    sink: &mut T,
) -> Result<(Tally, Extent), JudgeError> {
    let mut counter = Counter::new(origin);
    let (mut line, mut extent) = (0, Extent::UpTo { line: 0 });
    let mut reader = match reader {
        Err(results::Error::Stopped { .. }) => return Ok((counter.tally, extent)),
        reader => reader?,
    };

    loop {
        let mut batch = match reader.next_piece() {
            Ok(Some(batch)) => batch,
            Ok(None) => {
                extent = Extent::Whole;
                break;
            }
            Err(results::Error::Stopped { .. }) => break,
            Err(error) => return Err(error.into()),
        };

        for timed in batch.drain(..) {
            counter.count(&timed.event, timed.time_ns);
            line = timed.event.line;
            sink.event(timed.event).map_err(|problem| refused(source, &problem))?;
        }

        let plain = reader.plain();
        if let Some(last) = plain.last_line() {
            counter.count_plain(plain);
            line = last;
            sink.plain(plain).map_err(|problem| refused(source, &problem))?;
        }

        reader.give_back(batch);
        extent = Extent::UpTo { line };
        if watch.should_stop() {
            break;
        }
    }

    let tally = Tally {
        torn_line: reader.torn().map(|torn| torn.line),
        is_truncated: reader.is_cut(),
        lacks_invocations: reader.lacks_invocations(),
        skipped: reader.invocations_not_judged(),
        performance: counter.meter.and_then(PerformanceMeter::stop),
        ..counter.tally
    };
    Ok((tally, extent))
}

/// Counts the operations of a history without checking them.
///
/// # Errors
/// A line is malformed.
pub fn count(
    source: &HistorySource,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<(Tally, Extent), JudgeError> {
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    each(source, reader, origin, watch, &mut Counting)
}

/// The error for an ill-formed history.
pub fn refused(source: &HistorySource, problem: &dyn std::fmt::Display) -> JudgeError {
    JudgeError::History { path: source.name().to_owned(), problem: problem.to_string() }
}
