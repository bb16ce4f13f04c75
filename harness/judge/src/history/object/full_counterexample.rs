//! Rebuilds a complete counterexample for a violation that the streaming checker found.
//!
//! The streaming checker discards settled operations, so its counterexample may be incomplete, or
//! may not be the earliest. This module rereads the key's events up to the violation, and searches
//! them for the earliest violation.

use std::collections::HashSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use checker::budget::Budget;
use checker::history::{Event, EventKind, HistoryBuilder};
use checker::model::ModelKind;
use checker::value::Value;
use checker::verdict::{Verdict, Violation};
use results::history::HistoryReader;

use super::CheckRequest;
use super::earliest::earliest;
use crate::history::model::{Model, renamed};
use crate::watch::Watch;

/// Proving a prefix valid can be far harder than refuting the history. The search for an earlier
/// violation is therefore limited. Work is measured in calls of `should_stop` (polls), and the
/// limit is `POLLS_MIN`, plus `POLLS_FACTOR` times the polls of the refutation, plus one poll per
/// `OPERATIONS_PER_POLL` operations.
const POLLS_MIN: usize = 300;
const POLLS_FACTOR: usize = 20;
const OPERATIONS_PER_POLL: usize = 50;

#[derive(Debug)]
pub enum FullCounterexample {
    Found(Box<Violation>),
    /// The file cannot be reread, or the budget ran out.
    NotFound,
    /// The in-memory checker finds the prefix valid, so one of the two checkers is wrong.
    Contradiction,
}

/// Finds the earliest violation on the key of `found`.
pub fn full_counterexample(
    request: &CheckRequest<'_>,
    model: Model,
    found: &Violation,
    watch: &Arc<Watch>,
) -> FullCounterexample {
    let is_lasting = request.source.is_lasting();
    let Some((builder, positions)) =
        is_lasting.then(|| prefix(request, model, found, watch)).flatten()
    else {
        return FullCounterexample::NotFound;
    };
    let (polls, polls_max) = (AtomicUsize::new(0), AtomicUsize::new(usize::MAX));
    let should_stop = || {
        watch.should_stop()
            || polls.fetch_add(1, Ordering::Relaxed) > polls_max.load(Ordering::Relaxed)
    };
    let budget = Budget { should_stop: &should_stop, bytes_max: watch.bytes_max() };
    let rules = request.rules(model, budget);
    let history = builder.finish();
    let in_memory = match rules.judge_history(&history) {
        Ok(Verdict::Violation(in_memory)) => in_memory,
        Ok(Verdict::Valid(_)) => return FullCounterexample::Contradiction,
        Ok(Verdict::Unknown(_)) | Err(_) => return FullCounterexample::NotFound,
    };
    let base = POLLS_MIN + history.operations().len() / OPERATIONS_PER_POLL;
    polls_max.store(base + POLLS_FACTOR * polls.load(Ordering::Relaxed), Ordering::Relaxed);
    let judge = |history| rules.judge_history(&history).ok();
    let earliest = earliest(history.operations(), in_memory.cut.position, &judge);
    // A prefix omits a write that fails later, although that write explains the value.
    let has_write = |it: &Violation| in_memory.failed_write.is_some() && it.cut == in_memory.cut;
    let mut violation = earliest.filter(|it| !has_write(it)).unwrap_or(in_memory);
    let events = violation.operations.iter_mut().chain(&mut violation.failed_write);
    let events = events.flat_map(|it| [&mut it.invoked].into_iter().chain(&mut it.completed));
    for event in events.chain([&mut violation.cut]).chain(&mut violation.since) {
        event.position = positions[event.position as usize];
    }
    violation.stats = found.stats.clone();
    violation.key = found.key.clone();
    FullCounterexample::Found(violation)
}

/// The key's events up to the violation, plus the completions of the operations open at that point.
/// These matter because an operation that fails later cannot explain an observation.
/// Also returns each event's position in the whole history.
fn prefix(
    request: &CheckRequest<'_>,
    model: Model,
    found: &Violation,
    watch: &Arc<Watch>,
) -> Option<(HistoryBuilder, Vec<u64>)> {
    let splits_by_key = model != Model::Standard(ModelKind::MultiRegister);
    let mut filter = KeyFilter { key: &found.key, splits_by_key, open: HashSet::new() };
    let (mut builder, mut positions, mut all_positions) = (HistoryBuilder::new(), Vec::new(), 0..);
    let mut reader = HistoryReader::open_source(request.source, &watch.for_reader()).ok()?;
    let is_in_line_order = reader.is_in_line_order();
    while let Some(batch) = reader.next_piece().ok()? {
        if watch.should_stop() {
            return None;
        }
        for (timed, position) in batch.into_iter().zip(&mut all_positions) {
            let mut event = timed.event;
            let is_later = is_in_line_order && event.line > found.cut.line;
            if is_later && filter.open.is_empty() {
                return Some((builder, positions));
            }
            if is_later && event.kind == EventKind::Invoke {
                continue;
            }
            if let (false, Model::Standard(kind)) = (request.is_of_run, model)
                && let Some(name) = renamed(kind, &event.f)
            {
                event.f = name;
            }
            let is_annotation = event.kind == EventKind::Info;
            match filter.accepts(&event).then(|| builder.push(event)) {
                Some(Ok(())) => positions.push(position),
                Some(Err(_)) if !is_annotation => return None,
                _ => {}
            }
        }
    }
    Some((builder, positions))
}

/// Selects the events of one key. A completion is selected if its invocation was, even if it omits
/// the key.
struct KeyFilter<'a> {
    key: &'a Option<Value>,
    splits_by_key: bool,
    open: HashSet<i64>,
}

impl KeyFilter<'_> {
    fn accepts(&mut self, event: &Event) -> bool {
        match event.kind {
            EventKind::Invoke => {
                let is_of_key = !self.splits_by_key || event.key == *self.key;
                if is_of_key {
                    self.open.insert(event.process);
                }
                is_of_key
            }
            EventKind::Ok | EventKind::Fail | EventKind::Info => self.open.remove(&event.process),
        }
    }
}
