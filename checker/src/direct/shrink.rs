//! Counterexamples for the algorithms that refute a history without locating the violation.
//!
//! If there is little concurrency, the general search explains the violation, and names the
//! possible states. Otherwise the reductions of [`crate::minimize`] are applied, and the model's
//! own algorithm tests whether each reduced history still fails.

use super::kv_append::{self, Failure};
use super::{Decision, Finding, Problem, is_wide, log, mutex};
use crate::budget::{Exhausted, Meter};
use crate::counterexample::explain;
use crate::minimize::Reduction;
use crate::model::{Call, Effect, Model};
use crate::models::{OwnOp, Standard, StandardOp, StandardState, convert};
use crate::search::{Options, SearchResult, search};
use crate::verdict::Method;

/// The general search's step limit, per call in the history.
const EXPLAIN_STEPS_PER_CALL: u64 = 64;

/// How many attempts are made to drop observers.
const TRIALS_MAX: usize = 48;

pub(super) fn decide(
    model: &Standard,
    initial: &StandardState,
    problem: &Problem<'_, StandardOp>,
    meter: &mut Meter<'_>,
) -> Result<Decision, Exhausted> {
    let method =
        if matches!(model, Standard::Mutex(_)) { Method::Search } else { Method::UniqueValues };
    match order(model, initial, problem.calls.to_vec()) {
        Ok(order) => return Ok(Decision::Valid(method, order)),
        Err(Failure::Ambiguous) => return Ok(Decision::Undecided),
        Err(Failure::Refuted) => {}
    }
    let &Problem { operations, calls, has_full_history, .. } = problem;
    if !is_wide(calls) && *initial == model.initial() {
        let (mut refined, mut searched) = (model.clone(), calls.to_vec());
        refined.refine(&mut searched);
        let options = Options::explain(EXPLAIN_STEPS_PER_CALL * calls.len() as u64);
        if let Ok(SearchResult::Stuck(stuck)) = search(&refined, &searched, options, meter) {
            let none = Reduction::none();
            let violation =
                explain(operations, model, calls, stuck, &none, has_full_history, meter);
            return Ok(Decision::Violation(violation));
        }
    }
    let mut ends: Vec<u32> =
        (0..calls.len() as u32).filter(|&call| problem.call(call).required).collect();
    ends.sort_unstable_by_key(|&call| problem.call(call).until);
    let culprit = *ends.last().expect("a history without completions is linearizable");
    let part = Part { culprit, since: None, dropped: vec![false; calls.len()] };
    let mut shrink = Shrink { model, initial, problem, part };
    // Ignore an exhausted budget: the violation is proved, and the counterexample is merely less
    // minimal.
    let _ = shrink.reduce(&ends, meter);
    Ok(problem.violation(shrink.finding(), method, "only observe"))
}

fn order(
    model: &Standard,
    initial: &StandardState,
    calls: Vec<Call<StandardOp>>,
) -> Result<Vec<u32>, Failure> {
    match (model, initial) {
        (Standard::Log(model), StandardState::Log(initial)) => {
            log::order(model, initial, convert(calls, OwnOp::of)).ok_or(Failure::Refuted)
        }
        (Standard::KvAppend(model), StandardState::KvAppend(initial)) => {
            kv_append::order(model, *initial, &convert(calls, OwnOp::of))
        }
        (_, StandardState::Mutex(held)) => {
            mutex::order(*held, &convert(calls, OwnOp::of)).ok_or(Failure::Refuted)
        }
        _ => Err(Failure::Ambiguous),
    }
}

/// A part of the history, as in a [`Finding`].
#[derive(Clone)]
struct Part {
    culprit: u32,
    since: Option<u32>,
    dropped: Vec<bool>,
}

struct Shrink<'a> {
    model: &'a Standard,
    initial: &'a StandardState,
    problem: &'a Problem<'a, StandardOp>,
    /// Known to have no linearization.
    part: Part,
}

impl Shrink<'_> {
    fn observes(&self, call: u32) -> bool {
        self.model.effect(&self.problem.call(call).op) == Effect::Observe
    }

    /// The calls of a part. A call that overlaps the anchor or the cut becomes indeterminate.
    /// [`Call::source`] is the index of the original call.
    fn calls(&self, part: &Part) -> impl Iterator<Item = Call<StandardOp>> {
        let cut = self.problem.call(part.culprit).until;
        let since = part.since.map(|since| self.problem.call(since));
        (0..).zip(self.problem.calls).filter_map(move |(source, call)| {
            let required =
                call.until <= cut && since.is_none_or(|since| since.until < call.invoked);
            let is_kept = call.invoked < cut
                && since.is_none_or(|since| since.invoked < call.until)
                && part.since != Some(source)
                && !part.dropped[source as usize]
                && (required || !self.observes(source));
            let until = if required { call.until } else { u32::MAX };
            is_kept.then(|| Call { until, required, source, ..call.clone() })
        })
    }

    /// Replaces the current part by `part` if `part` is not linearizable, and returns whether it
    /// did.
    fn try_part(&mut self, part: Part, meter: &mut Meter<'_>) -> Result<bool, Exhausted> {
        let calls: Vec<_> = self.calls(&part).collect();
        calls.iter().try_for_each(|_| meter.step())?;
        let state =
            part.since.and_then(|since| self.model.state_after(&self.problem.call(since).op));
        let initial = state.as_ref().unwrap_or(self.initial);
        let is_refuted = order(self.model, initial, calls) == Err(Failure::Refuted);
        if is_refuted {
            self.part = part;
        }
        Ok(is_refuted)
    }

    /// `ends` are the acknowledged calls in the order of their completions.
    fn reduce(&mut self, ends: &[u32], meter: &mut Meter<'_>) -> Result<(), Exhausted> {
        let (mut low, mut high) = (0, ends.len() - 1);
        while low < high {
            let middle = usize::midpoint(low, high);
            if self.try_part(Part { culprit: ends[middle], ..self.part.clone() }, meter)? {
                high = middle;
            } else {
                low = middle + 1;
            }
        }
        // An anchor must determine the state. Every call on a lock determines it; for the other
        // models, only reads are used as anchors.
        let is_lock = matches!(self.model, Standard::Mutex(_));
        let anchors: Vec<u32> =
            ends[..high].iter().copied().filter(|&call| is_lock || self.observes(call)).collect();
        let mut back = 1;
        while self.problem.has_full_history && back <= anchors.len() {
            let since = anchors[anchors.len() - back];
            if self.model.state_after(&self.problem.call(since).op).is_some()
                && self.try_part(Part { since: Some(since), ..self.part.clone() }, meter)?
            {
                break;
            }
            back *= 2;
        }
        let kept = self.calls(&self.part).map(|call| call.source);
        let spare: Vec<u32> =
            kept.filter(|&call| self.observes(call) && call != self.part.culprit).collect();
        let mut chunks = vec![&spare[..]];
        for _ in 0..TRIALS_MAX {
            let Some(chunk) = chunks.pop() else { break };
            let mut part = self.part.clone();
            chunk.iter().for_each(|&call| part.dropped[call as usize] = true);
            if !self.try_part(part, meter)? && chunk.len() > 1 {
                chunks.extend(chunk.chunks(chunk.len().div_ceil(2)).rev());
            }
        }
        Ok(())
    }

    fn finding(&self) -> Finding {
        let Part { culprit, since, .. } = self.part;
        let mut shown: Vec<u32> =
            self.calls(&self.part).map(|call| call.source).chain(since).collect();
        shown.sort_unstable();
        let described = |call: u32| {
            let state = self.model.state_after(&self.problem.call(call).op);
            let state = state
                .filter(|_| self.observes(call))
                .map(|state| format!(" with value {}", self.model.describe(&state)));
            self.problem.name(call) + &state.unwrap_or_default()
        };
        let start = since.map_or(String::new(), |since| format!(" since {}", described(since)));
        let why = format!("{} fits no legal order of the operations{start}", described(culprit));
        Finding { shown, culprit, since, why }
    }
}
