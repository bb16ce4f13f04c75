//! `stats.gst` of a verdict: progress before and after a global stabilisation time (GST).

use serde::{Deserialize, Serialize};

use crate::RunVerdict;

/// The key in a verdict's `stats`.
pub const STAT: &str = "gst";

/// An asynchronous period. It lasts from the injection of an `adversary` fault until no such fault
/// is active.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Period {
    /// Its beginning, in nanoseconds of the run.
    pub from_ns: u64,
    /// Its end.
    pub gst_ns: u64,
    /// Whether messages were held by their type. Otherwise whole links were blocked.
    pub aimed: bool,
    /// The number of held messages or stream segments.
    pub messages_held: u64,
    /// The operations that were invoked and completed within it.
    pub operations_before: u64,
    /// The time from GST to the next completed operation, if there was one.
    pub delay_ns: Option<u64>,
}

/// A verdict's asynchronous periods in one sentence, if it has any.
pub fn summary(verdict: &RunVerdict) -> Option<String> {
    let periods = Vec::<Period>::deserialize(verdict.stats.get(STAT)?).ok()?;
    let sum = |of: fn(&Period) -> u64| periods.iter().map(of).fold(0, u64::saturating_add);
    let seconds = sum(|it| it.gst_ns.saturating_sub(it.from_ns)) as f64 / 1e9;
    let (span, at_most) = match periods.len() {
        0 => return None,
        1 => (format!("the {seconds:.1} s before GST"), ""),
        count => (format!("{count} asynchronous periods of {seconds:.1} s in all"), "at most "),
    };
    let held = match periods.iter().all(|it| it.aimed) {
        true => format!("deciding messages held: {}", sum(|it| it.messages_held)),
        false => "whole links were blocked, not aimed by message type".to_owned(),
    };
    let after = match periods.iter().try_fold(0, |max, it| Some(it.delay_ns?.max(max))) {
        Some(ns) => format!("the next one {at_most}{:.1} ms after GST", ns as f64 / 1e6),
        None => "none after GST".to_owned(),
    };
    let before = sum(|it| it.operations_before);
    let plural = if before == 1 { "" } else { "s" };
    Some(format!("{before} operation{plural} completed in {span}, {after} ({held})"))
}
