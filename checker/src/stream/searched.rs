//! Online checking by search. Registers and queues use it only if their values are not unique.
//!
//! When the buffer fills, the search looks for a late checkpoint
//! ([`crate::search::find_checkpoint`]), whose frontier replaces the operations before it. If it
//! finds none within its step limit, it tries again when the buffer has doubled.
//!
//! Under high concurrency the frontier is too large to save. If the model has a [`crate::direct`]
//! algorithm, the buffer is then only tested for violations, and nothing is discarded while memory
//! is plentiful.

use super::buffer::Buffer;
use super::frontier::{SavedFrontier, SavedStart};
use super::queue;
use super::settled::Settled;
use crate::budget::{Exhausted, Meter};
use crate::check::{JudgeKey, Key, KeyVerdict, WithModel, bytes_of, with_model};
use crate::counterexample;
use crate::direct::{self, Decision, Direct, Problem};
use crate::history::{Operation, Point};
use crate::minimize::Minimal;
use crate::model::{Call, ModelError, ModelKind, ModelSpec};
use crate::models::Resumable;
use crate::search::{
    CheckpointCriteria, CheckpointResult, Options, SearchResult, Start, find_checkpoint,
    search_from,
};
use crate::value::Value;
use crate::verdict::{Method, Violation};

/// The summary of a key's discarded operations.
#[derive(Clone, Debug)]
pub(super) struct SearchStream {
    spec: ModelSpec,
    /// The frontier at the last checkpoint, unless the initial state in `spec` describes it fully.
    frontier: Option<SavedFrontier>,
    /// The last event at the time of the latest discard.
    forgot_at: Option<Point>,
}

impl SearchStream {
    pub(super) fn new(spec: ModelSpec) -> SearchStream {
        SearchStream { spec, frontier: None, forgot_at: None }
    }

    pub(super) fn bytes(&self) -> u64 {
        let init = self.spec.init.as_ref().map_or(0, Value::heap_bytes);
        init + self.frontier.as_ref().map_or(0, SavedFrontier::bytes)
    }

    /// Checks the buffer and discards its settled operations. Returns a verdict if it is final.
    pub(super) fn settle(
        &mut self,
        buffer: &mut Buffer,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        if !buffer.positions_fit() {
            return Ok(None);
        }

        let by_values = match self.spec.kind {
            ModelKind::Queue => queue::settle(&self.spec, buffer)?,
            kind if direct::covers(kind) && meter.is_below(WIDE_BYTES_MAX) => with_model(
                &self.spec,
                HoldWide { buffer, meter, frontier: self.frontier.as_ref() },
            )??,
            _ => None,
        };
        let settled = match by_values {
            Some(settled) => settled,
            None => {
                let frontier = self.frontier.as_ref();
                with_model(
                    &self.spec,
                    Settle { buffer, meter, frontier, is_set_aside: &|_| false },
                )??
            }
        };

        match settled {
            Settled::KeepAll => Ok(None),
            Settled::Contradiction => self.finish(buffer, meter).map(Some),
            Settled::Discard { start_state, keep } => {
                match start_state {
                    SavedStart::State(init) => (self.spec.init, self.frontier) = (Some(init), None),
                    SavedStart::Frontier(frontier) => self.frontier = Some(frontier),
                }
                self.forgot_at = buffer.last();
                buffer.forget(keep);
                Ok(None)
            }
        }
    }

    /// The final check of the buffer, at the key's end or after a contradiction.
    pub(super) fn finish(
        &self,
        buffer: &Buffer,
        meter: &mut Meter<'_>,
    ) -> Result<KeyVerdict, ModelError> {
        finish(&self.spec, buffer, self.frontier.as_ref(), self.forgot_at, meter)
    }
}

/// Checks the buffer from `frontier` if there is one, and otherwise from the initial state in
/// `spec`.
pub(super) fn finish(
    spec: &ModelSpec,
    buffer: &Buffer,
    frontier: Option<&SavedFrontier>,
    forgot_at: Option<Point>,
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, ModelError> {
    if !buffer.positions_fit() {
        return Ok(KeyVerdict::Unknown(Exhausted::Bytes));
    }
    let mut verdict = match frontier {
        Some(frontier) => {
            with_model(spec, FinishFrom { buffer, meter, frontier, is_set_aside: &|_| false })??
        }
        None => with_model(spec, Finish { buffer, meter, has_full_history: forgot_at.is_none() })??,
    };
    if let (KeyVerdict::Violation(found), Some(forgot_at)) = (&mut verdict, forgot_at) {
        // The saved start state may depend on any event up to the last discard, so the
        // counterexample must extend at least to that event.
        found.cut = found.cut.max(forgot_at);
        counterexample::mark_forgotten(found);
    }
    Ok(verdict)
}

/// Searches the buffer for a checkpoint.
pub(super) struct Settle<'a, 'b, 'c> {
    pub(super) buffer: &'a Buffer,
    pub(super) meter: &'b mut Meter<'c>,
    /// The starting frontier; `None` for the model's initial state.
    pub(super) frontier: Option<&'a SavedFrontier>,
    /// Selects operations that are retained but excluded from the search.
    pub(super) is_set_aside: &'a dyn Fn(&Operation) -> bool,
}

/// The maximum size of a checkpoint's frontier. Each configuration slows down the later search.
const FRONTIER_MAX: usize = 64;

/// Calls, and the starting point of their search.
type Encoded<Op, State> = (Vec<Call<Op>>, Start<State>);

/// Encodes the buffered operations that are not set aside.
fn encode<M: Resumable>(
    model: &mut M,
    buffer: &Buffer,
    frontier: Option<&SavedFrontier>,
    is_set_aside: &dyn Fn(&Operation) -> bool,
) -> Result<Encoded<M::Op, M::State>, ModelError> {
    if let Some(frontier) = frontier {
        frontier.intern_values(model);
    }
    let mut calls = buffer.calls(model)?;
    calls.retain(|call| !is_set_aside(&buffer.operations()[call.source as usize]));
    let start = match frontier {
        Some(frontier) => frontier.start(model, buffer),
        None => Start::of(model.initial()),
    };
    Ok((calls, start))
}

impl WithModel for Settle<'_, '_, '_> {
    type Output = Result<Settled, ModelError>;

    fn run<M: Resumable + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let Settle { buffer, meter, frontier, is_set_aside } = self;
        let (calls, start) = encode(&mut model, buffer, frontier, is_set_aside)?;
        let horizon = buffer.relative_horizon();
        let known_until = model.known_until(&calls, horizon);
        model.refine(&mut calls.clone());
        let is_known =
            |state: &M::State, position: u32| position < known_until && model.is_exact(state);
        // The specialised search for queues can start only from a single state, so a queue's
        // checkpoint must have only one configuration.
        let is_queue = model.name() == ModelKind::Queue.name();
        let criteria = CheckpointCriteria {
            frontier_max: if is_queue { 1 } else { FRONTIER_MAX },
            is_known: &is_known,
        };
        Ok(match find_checkpoint(&model, &start, &calls, horizon, criteria, meter) {
            Ok(CheckpointResult::Violation) => Settled::Contradiction,
            Ok(CheckpointResult::At(checkpoint)) => {
                match SavedStart::at(&checkpoint, &calls, &model, buffer) {
                    Some(start_state) => {
                        // Completed operations that encode to no call are discarded.
                        let mut keep: Vec<bool> =
                            buffer.operations().iter().map(is_set_aside).collect();
                        for (call, is_settled) in calls.iter().zip(checkpoint.is_settled) {
                            keep[call.source as usize] = !is_settled;
                        }
                        Settled::Discard { start_state, keep }
                    }
                    None => Settled::KeepAll,
                }
            }
            // An exhausted budget is ignored here, because the key's final check reports it.
            Ok(CheckpointResult::NotFound) | Err(_) => Settled::KeepAll,
        })
    }
}

/// Above this memory use, the search also tries to checkpoint highly concurrent histories.
const WIDE_BYTES_MAX: u64 = 256 << 20;

/// More indeterminate calls than this count as high concurrency.
const PENDING_MAX: usize = 128;

/// Tests a highly concurrent buffer for a violation, and otherwise keeps all of it. Yields `None`
/// if the concurrency is low.
struct HoldWide<'a, 'b, 'c> {
    buffer: &'a Buffer,
    meter: &'b mut Meter<'c>,
    frontier: Option<&'a SavedFrontier>,
}

impl WithModel for HoldWide<'_, '_, '_> {
    type Output = Result<Option<Settled>, ModelError>;

    fn run<M: Resumable + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let HoldWide { buffer, meter, frontier } = self;
        let (calls, start) = encode(&mut model, buffer, frontier, &|_| false)?;
        let operations = buffer.operations();
        let problem =
            Problem { operations, calls: &calls, has_full_history: false, violations_only: true };
        let pending = calls.iter().filter(|call| !call.required).count();
        let is_wide = pending > PENDING_MAX || direct::is_wide(&calls);
        Ok(is_wide.then(|| match decide_from(&model, &start, problem, meter) {
            Some(KeyVerdict::Violation(_)) => Settled::Contradiction,
            _ => Settled::KeepAll,
        }))
    }
}

/// Runs the model's own algorithm from each starting configuration. The history is valid if it is
/// valid from any of them, and a violation if it is invalid from all.
fn decide_from<M: Direct>(
    model: &M,
    start: &Start<M::State>,
    problem: Problem<'_, M::Op>,
    meter: &mut Meter<'_>,
) -> Option<KeyVerdict> {
    let mut last: Option<Box<Violation>> = None;
    let mut is_open = false;
    for configuration in &start.configurations {
        let mut calls = problem.calls.to_vec();
        calls.retain(|call| !configuration.done.contains(&call.source));
        let mut answer =
            model.decide(&configuration.state, Problem { calls: &calls, ..problem }, meter);

        if matches!(answer, Ok(Decision::Violation(_))) && !configuration.hidden.is_empty() {
            // The hidden calls may have taken effect already, so retry with them as indeterminate.
            // That over-approximates the legal orders, so only a violation is conclusive.
            for call in calls.iter_mut().filter(|call| configuration.hidden.contains(&call.source))
            {
                (call.required, call.until) = (false, u32::MAX);
            }
            answer = match model.decide(
                &configuration.state,
                Problem { calls: &calls, ..problem },
                meter,
            ) {
                Ok(Decision::Valid(..)) => Ok(Decision::Undecided),
                other => other,
            };
        }

        match answer {
            Ok(Decision::Valid(method, _)) => return Some(KeyVerdict::Valid(method, None)),
            Ok(Decision::Violation(found)) => {
                last = last.into_iter().chain([found]).max_by_key(|found| found.cut)
            }
            Ok(Decision::Undecided) => is_open = true,
            Err(exhausted) => return Some(KeyVerdict::Unknown(exhausted)),
        }
    }

    last.filter(|_| !is_open).map(KeyVerdict::Violation)
}

struct Finish<'a, 'b, 'c> {
    buffer: &'a Buffer,
    meter: &'b mut Meter<'c>,
    has_full_history: bool,
}

impl WithModel for Finish<'_, '_, '_> {
    type Output = Result<KeyVerdict, ModelError>;

    fn run<M: Resumable + Direct>(self, mut model: M, judge: JudgeKey<M>) -> Self::Output {
        let Finish { buffer, meter, has_full_history } = self;
        let calls = buffer.calls(&mut model)?;
        if let Err(exhausted) = meter.keep(bytes_of(&calls)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let operations = buffer.operations();
        let key = Key { operations, model, calls, with_order: false, has_full_history };
        Ok(judge(key, &Method::ALL, meter).unwrap_or_else(KeyVerdict::Unknown))
    }
}

/// The final check of a buffer that starts from a frontier.
pub(super) struct FinishFrom<'a, 'b, 'c> {
    pub(super) buffer: &'a Buffer,
    pub(super) meter: &'b mut Meter<'c>,
    pub(super) frontier: &'a SavedFrontier,
    /// Selects operations that are excluded from the search.
    pub(super) is_set_aside: &'a dyn Fn(&Operation) -> bool,
}

impl WithModel for FinishFrom<'_, '_, '_> {
    type Output = Result<KeyVerdict, ModelError>;

    fn run<M: Resumable + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let FinishFrom { buffer, meter, frontier, is_set_aside } = self;
        let (all, start) = encode(&mut model, buffer, Some(frontier), is_set_aside)?;
        if let Err(exhausted) = meter.keep(bytes_of(&all)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let operations = buffer.operations();
        let problem =
            Problem { operations, calls: &all, has_full_history: false, violations_only: false };
        if let Some(verdict) = decide_from(&model, &start, problem, meter) {
            return Ok(verdict);
        }
        let mut calls = all.clone();
        model.refine(&mut calls);
        Ok(match search_from(&model, &start, &calls, Options::decide(false), meter) {
            Ok(SearchResult::Valid(_)) => KeyVerdict::Valid(Method::Search, None),
            Ok(SearchResult::Stuck(stuck)) if !stuck.used_lookahead => {
                let is_early = |&call: &u32| calls[call as usize].invoked <= stuck.position;
                let kept: Vec<u32> = (0..calls.len() as u32).filter(is_early).collect();
                let prefix = Minimal { kept, stuck, since: None, values_left_out: false };
                let found = counterexample::of_stuck(buffer.operations(), &calls, &prefix, "");
                KeyVerdict::Violation(Box::new(found))
            }
            Ok(SearchResult::Stuck(_)) => {
                KeyVerdict::Violation(Box::new(counterexample::of_all(buffer.operations(), &all)))
            }
            Err(exhausted) => KeyVerdict::Unknown(exhausted),
        })
    }
}
