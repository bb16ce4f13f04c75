//! Shared test support: the oracle and the history generators.

pub mod crowd;
pub mod generate;
pub mod jsonl;
pub mod oracle;
pub mod random;
pub mod unsimulated;

use checker::history::{Event, History, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};

pub fn build(events: &[Event]) -> History {
    try_build(events).expect("generated histories are well-formed")
}

/// The history, or `None` if the events are malformed.
pub fn try_build(events: &[Event]) -> Option<History> {
    let mut builder = HistoryBuilder::new();
    events.iter().try_for_each(|event| builder.push(event.clone())).ok()?;
    Some(builder.finish())
}

/// The number of random histories per test: `WHITEWATER_HISTORIES`, or else `few`.
pub fn histories_wanted(few: usize) -> usize {
    std::env::var("WHITEWATER_HISTORIES").ok().and_then(|text| text.parse().ok()).unwrap_or(few)
}

/// A valid history without indeterminate operations, over `values` distinct values (0: all unique).
pub fn plain(
    kind: ModelKind,
    operations: usize,
    processes: usize,
    keys: usize,
    values: usize,
) -> Vec<Event> {
    let [unknown, failed, crash] = [0; 3];
    let shape = generate::Shape {
        kind,
        operations,
        processes,
        values,
        keys,
        unknown,
        failed,
        overlap: 40,
        crash,
    };
    generate::linearizable(&ModelSpec::natural(kind), shape, &mut random::Random::new(7))
}

/// Formats events for a failure message.
pub fn show(events: &[Event]) -> String {
    events
        .iter()
        .map(|event| {
            format!(
                "{} p{} {} {} {:?} {} {:?}\n",
                event.line,
                event.process,
                event.kind.name(),
                event.f,
                event.key.as_ref().map(ToString::to_string),
                event.value,
                event.failure
            )
        })
        .collect()
}
