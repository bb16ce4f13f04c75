//! Online checking by search, for all models but registers and queues with unique values.
//!
//! When the buffer fills, the search looks for a late checkpoint
//! ([`crate::search::find_checkpoint`]), whose frontier replaces the operations before it. If it
//! finds none within its step limit, it tries again when the buffer has doubled.
//!
//! Under high concurrency the frontier is too large. A model with a [`crate::direct`] algorithm is
//! then only tested for violations, and buffered while memory is plentiful.

use super::part::Part;
use super::queue;
use super::settled::Settled;
use super::ways::{Begins, Ways};
use crate::budget::{Exhausted, Meter};
use crate::check::{JudgeKey, Key, KeyVerdict, WithModel, bytes_of, with_model};
use crate::counterexample;
use crate::direct::{self, Answer, Direct, Problem};
use crate::history::{Operation, Point};
use crate::minimize::Minimal;
use crate::model::{Call, ModelError, ModelKind, ModelSpec};
use crate::models::Lasting;
use crate::search::{Found, Options, Past, Start, Wanted, past, search_from};
use crate::value::Value;
use crate::verdict::{Method, Violation};

/// The summary of a key's discarded operations.
#[derive(Clone, Debug)]
pub(super) struct Searched {
    spec: ModelSpec,
    /// The frontier at the last checkpoint, unless the initial state in `spec` describes it fully.
    ways: Option<Ways>,
    /// The last event at the time of the latest discard.
    forgot_at: Option<Point>,
}

impl Searched {
    pub(super) fn none(spec: ModelSpec) -> Searched {
        Searched { spec, ways: None, forgot_at: None }
    }

    pub(super) fn bytes(&self) -> u64 {
        let init = self.spec.init.as_ref().map_or(0, Value::heap_bytes);
        init + self.ways.as_ref().map_or(0, Ways::bytes)
    }

    /// Checks the buffer and discards its settled operations. Returns a verdict if it is final.
    pub(super) fn settle(
        &mut self,
        part: &mut Part,
        meter: &mut Meter<'_>,
    ) -> Result<Option<KeyVerdict>, ModelError> {
        if !part.can_be_numbered() {
            return Ok(None);
        }
        let by_values = match self.spec.kind {
            ModelKind::Queue => queue::settle(&self.spec, part)?,
            kind if direct::covers(kind) && meter.holds_little(WIDE_BYTES_MAX) => {
                with_model(&self.spec, HoldWide { part, meter, ways: self.ways.as_ref() })??
            }
            _ => None,
        };
        let settled = match by_values {
            Some(settled) => settled,
            None => {
                let ways = self.ways.as_ref();
                with_model(&self.spec, Settle { part, meter, ways, is_set_aside: &|_| false })??
            }
        };
        match settled {
            Settled::Kept => Ok(None),
            Settled::Contradiction => self.finish(part, meter).map(Some),
            Settled::Forgets { begins, keep } => {
                match begins {
                    Begins::With(init) => (self.spec.init, self.ways) = (Some(init), None),
                    Begins::In(ways) => self.ways = Some(ways),
                }
                self.forgot_at = part.last();
                part.forget(keep);
                Ok(None)
            }
        }
    }

    /// The final check of the buffer, at the key's end or after a contradiction.
    pub(super) fn finish(
        &self,
        part: &Part,
        meter: &mut Meter<'_>,
    ) -> Result<KeyVerdict, ModelError> {
        finish(&self.spec, part, self.ways.as_ref(), self.forgot_at, meter)
    }
}

/// Checks the buffer from `frontier` if there is one, and otherwise from the initial state in
/// `spec`.
pub(super) fn finish(
    spec: &ModelSpec,
    part: &Part,
    ways: Option<&Ways>,
    forgot_at: Option<Point>,
    meter: &mut Meter<'_>,
) -> Result<KeyVerdict, ModelError> {
    if !part.can_be_numbered() {
        return Ok(KeyVerdict::Unknown(Exhausted::Bytes));
    }
    let mut verdict = match ways {
        Some(ways) => {
            with_model(spec, FinishFrom { part, meter, ways, is_set_aside: &|_| false })??
        }
        None => with_model(spec, Finish { part, meter, is_whole: forgot_at.is_none() })??,
    };
    if let (KeyVerdict::Violation(found), Some(forgot_at)) = (&mut verdict, forgot_at) {
        // Events up to the last discard may have ruled out other orders of the prefix.
        found.cut = found.cut.max(forgot_at);
        counterexample::admit_forgotten(found);
    }
    Ok(verdict)
}

/// Searches the buffer for a checkpoint.
pub(super) struct Settle<'a, 'b, 'c> {
    pub(super) part: &'a Part,
    pub(super) meter: &'b mut Meter<'c>,
    /// The starting frontier; `None` for the model's initial state.
    pub(super) ways: Option<&'a Ways>,
    /// Selects operations that are retained but excluded from the search.
    pub(super) is_set_aside: &'a dyn Fn(&Operation) -> bool,
}

/// The maximum size of a checkpoint's frontier. Each configuration slows down the later search.
const WAYS_MAX: usize = 64;

/// Calls, and the starting point of their search.
type Encoded<Op, State> = (Vec<Call<Op>>, Start<State>);

/// Encodes the buffered operations that are not set aside.
fn encode<M: Lasting>(
    model: &mut M,
    part: &Part,
    ways: Option<&Ways>,
    is_set_aside: &dyn Fn(&Operation) -> bool,
) -> Result<Encoded<M::Op, M::State>, ModelError> {
    if let Some(ways) = ways {
        ways.number_values(model);
    }
    let mut calls = part.calls(model)?;
    calls.retain(|call| !is_set_aside(&part.operations()[call.source as usize]));
    let start = match ways {
        Some(ways) => ways.start(model, part),
        None => Start::of(model.initial()),
    };
    Ok((calls, start))
}

impl WithModel for Settle<'_, '_, '_> {
    type Output = Result<Settled, ModelError>;

    fn run<M: Lasting + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let Settle { part, meter, ways, is_set_aside } = self;
        let (calls, start) = encode(&mut model, part, ways, is_set_aside)?;
        let horizon = part.horizon_number();
        let known_until = model.known_until(&calls, horizon);
        model.refine(&mut calls.clone());
        let is_known =
            |state: &M::State, position: u32| position < known_until && model.is_told(state);
        // The queue's own search can start only from a single state.
        let is_queue = model.name() == ModelKind::Queue.name();
        let wanted = Wanted { ways_max: if is_queue { 1 } else { WAYS_MAX }, is_known: &is_known };
        Ok(match past(&model, &start, &calls, horizon, wanted, meter) {
            Ok(Past::None) => Settled::Contradiction,
            Ok(Past::Known(moment)) => match Begins::at(&moment, &calls, &model, part) {
                Some(begins) => {
                    // Completed operations that encode to no call are discarded.
                    let mut keep: Vec<bool> = part.operations().iter().map(is_set_aside).collect();
                    for (call, is_over) in calls.iter().zip(moment.is_over) {
                        keep[call.source as usize] = !is_over;
                    }
                    Settled::Forgets { begins, keep }
                }
                None => Settled::Kept,
            },
            // The key's final check reports an exhausted budget.
            Ok(Past::Many) | Err(_) => Settled::Kept,
        })
    }
}

/// Beyond so many bytes held, the search tries to forget highly concurrent histories too.
const WIDE_BYTES_MAX: u64 = 256 << 20;

/// More indeterminate calls than this count as high concurrency.
const PENDING_MAX: usize = 128;

/// Keeps a highly concurrent history unless it is refuted; `None` for other histories.
struct HoldWide<'a, 'b, 'c> {
    part: &'a Part,
    meter: &'b mut Meter<'c>,
    ways: Option<&'a Ways>,
}

impl WithModel for HoldWide<'_, '_, '_> {
    type Output = Result<Option<Settled>, ModelError>;

    fn run<M: Lasting + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let HoldWide { part, meter, ways } = self;
        let (calls, start) = encode(&mut model, part, ways, &|_| false)?;
        let operations = part.operations();
        let problem = Problem { operations, calls: &calls, is_whole: false, violations_only: true };
        let pending = calls.iter().filter(|call| !call.required).count();
        let is_wide = pending > PENDING_MAX || direct::is_wide(&calls);
        Ok(is_wide.then(|| match decide_from(&model, &start, problem, meter) {
            Some(KeyVerdict::Violation(_)) => Settled::Contradiction,
            _ => Settled::Kept,
        }))
    }
}

/// Runs the model's own algorithm from each configuration: valid if any is, a violation if all are.
fn decide_from<M: Direct>(
    model: &M,
    start: &Start<M::State>,
    problem: Problem<'_, M::Op>,
    meter: &mut Meter<'_>,
) -> Option<KeyVerdict> {
    let mut last: Option<Box<Violation>> = None;
    let mut is_open = false;
    for way in &start.ways {
        let mut calls = problem.calls.to_vec();
        calls.retain(|call| !way.done.contains(&call.source));
        let mut answer = model.decide(&way.state, Problem { calls: &calls, ..problem }, meter);
        if matches!(answer, Ok(Answer::Violation(_))) && !way.unseen.is_empty() {
            // These may have taken effect already. Making them indeterminate allows that and more, so
            // only a violation counts.
            for call in calls.iter_mut().filter(|call| way.unseen.contains(&call.source)) {
                (call.required, call.until) = (false, u32::MAX);
            }
            answer = match model.decide(&way.state, Problem { calls: &calls, ..problem }, meter) {
                Ok(Answer::Valid(..)) => Ok(Answer::Undecided),
                other => other,
            };
        }
        match answer {
            Ok(Answer::Valid(method, _)) => return Some(KeyVerdict::Valid(method, None)),
            Ok(Answer::Violation(found)) => {
                last = last.into_iter().chain([found]).max_by_key(|found| found.cut)
            }
            Ok(Answer::Undecided) => is_open = true,
            Err(exhausted) => return Some(KeyVerdict::Unknown(exhausted)),
        }
    }
    last.filter(|_| !is_open).map(KeyVerdict::Violation)
}

struct Finish<'a, 'b, 'c> {
    part: &'a Part,
    meter: &'b mut Meter<'c>,
    is_whole: bool,
}

impl WithModel for Finish<'_, '_, '_> {
    type Output = Result<KeyVerdict, ModelError>;

    fn run<M: Lasting + Direct>(self, mut model: M, judge: JudgeKey<M>) -> Self::Output {
        let Finish { part, meter, is_whole } = self;
        let calls = part.calls(&mut model)?;
        if let Err(exhausted) = meter.keep(bytes_of(&calls)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let operations = part.operations();
        let key = Key { operations, model, calls, with_order: false, is_whole };
        Ok(judge(key, &Method::ALL, meter).unwrap_or_else(KeyVerdict::Unknown))
    }
}

/// The final check of a buffer that starts from a frontier.
pub(super) struct FinishFrom<'a, 'b, 'c> {
    pub(super) part: &'a Part,
    pub(super) meter: &'b mut Meter<'c>,
    pub(super) ways: &'a Ways,
    /// Selects operations that are excluded from the search.
    pub(super) is_set_aside: &'a dyn Fn(&Operation) -> bool,
}

impl WithModel for FinishFrom<'_, '_, '_> {
    type Output = Result<KeyVerdict, ModelError>;

    fn run<M: Lasting + Direct>(self, mut model: M, _: JudgeKey<M>) -> Self::Output {
        let FinishFrom { part, meter, ways, is_set_aside } = self;
        let (all, start) = encode(&mut model, part, Some(ways), is_set_aside)?;
        if let Err(exhausted) = meter.keep(bytes_of(&all)) {
            return Ok(KeyVerdict::Unknown(exhausted));
        }
        let operations = part.operations();
        let problem = Problem { operations, calls: &all, is_whole: false, violations_only: false };
        if let Some(verdict) = decide_from(&model, &start, problem, meter) {
            return Ok(verdict);
        }
        let mut calls = all.clone();
        model.refine(&mut calls);
        Ok(match search_from(&model, &start, &calls, Options::decide(false), meter) {
            Ok(Found::Valid(_)) => KeyVerdict::Valid(Method::Search, None),
            Ok(Found::Stuck(stuck)) if !stuck.foresaw => {
                let is_early = |&call: &u32| calls[call as usize].invoked <= stuck.position;
                let kept: Vec<u32> = (0..calls.len() as u32).filter(is_early).collect();
                let part_of_it = Minimal { kept, stuck, since: None, values_left_out: false };
                let found = counterexample::of_stuck(part.operations(), &calls, &part_of_it, "");
                KeyVerdict::Violation(Box::new(found))
            }
            Ok(Found::Stuck(_)) => {
                KeyVerdict::Violation(Box::new(counterexample::of_all(part.operations(), &all)))
            }
            Err(exhausted) => KeyVerdict::Unknown(exhausted),
        })
    }
}
