//! Model-specific algorithms that run before the general search.
//!
//! | model | history | algorithm | decides |
//! |---|---|---|---|
//! | counter | any | bounds on each read | violations; all of them if the amounts are equal |
//! | counter | any | beam search | valid histories; all of them if the amounts are equal |
//! | set | no removals | reads form a chain under inclusion | always |
//! | set | removals | one search per element | always, unless there are whole reads |
//! | log, mutex | any | earliest deadline first | always |
//! | kv-append | each result splits into writes in one way | zones | always |
//!
//! Every answer is exact. Undecided histories go to [`crate::search`].

mod counter;
mod kv_append;
mod log;
mod mutex;
mod set;
mod shrink;

use std::collections::BTreeMap;

use crate::budget::{Exhausted, Meter};
use crate::history::Operation;
use crate::model::{Call, Model, ModelKind};
use crate::models::{Counter, OwnOp, Register, Standard, StandardState, convert};
use crate::verdict::{Method, Stats, Violation};

/// A model that may have a specialised algorithm. By default it has none, and decides nothing.
pub(crate) trait Direct: Model {
    fn decide(
        &self,
        _initial: &Self::State,
        _problem: Problem<'_, Self::Op>,
        _meter: &mut Meter<'_>,
    ) -> Result<Decision, Exhausted> {
        Ok(Decision::Undecided)
    }
}

/// The history of one key.
pub(crate) struct Problem<'a, Op> {
    pub(crate) operations: &'a [Operation],
    /// The calls before [`Model::refine`], sorted by invocation.
    pub(crate) calls: &'a [Call<Op>],
    /// Whether no earlier operation was discarded by a stream.
    pub(crate) has_full_history: bool,
    /// Whether a valid history may be left undecided to save time.
    pub(crate) violations_only: bool,
}

pub(crate) enum Decision {
    /// A linearization, as indexes into the calls.
    Valid(Method, Vec<u32>),
    Violation(Box<Violation>),
    Undecided,
}

impl Direct for Register {}

impl Direct for Counter {
    fn decide(
        &self,
        initial: &i128,
        problem: Problem<'_, Self::Op>,
        meter: &mut Meter<'_>,
    ) -> Result<Decision, Exhausted> {
        counter::decide(*initial, &problem, meter)
    }
}

impl Direct for Standard {
    fn decide(
        &self,
        initial: &StandardState,
        problem: Problem<'_, Self::Op>,
        meter: &mut Meter<'_>,
    ) -> Result<Decision, Exhausted> {
        match (self, initial) {
            (Standard::Set(set), StandardState::Set(initial)) => {
                let Problem { operations, calls, has_full_history, violations_only } = problem;
                let calls = &convert(calls.to_vec(), OwnOp::of);
                let problem = Problem { operations, calls, has_full_history, violations_only };
                set::decide(set, initial, &problem, meter)
            }
            (Standard::Log(_) | Standard::KvAppend(_) | Standard::Mutex(_), _) => {
                shrink::decide(self, initial, &problem, meter)
            }
            _ => Ok(Decision::Undecided),
        }
    }
}

/// Whether this module has a specialised algorithm for the model.
pub(crate) fn covers(kind: ModelKind) -> bool {
    use ModelKind::{Counter, KvAppend, Log, Mutex, Set};
    matches!(kind, Counter | Set | Log | KvAppend | Mutex)
}

/// The general search is fast up to this many concurrent calls.
const NARROW_MAX: usize = 8;

/// Whether more acknowledged calls overlap than the general search handles quickly.
pub(crate) fn is_wide<Op>(calls: &[Call<Op>]) -> bool {
    let mut open = Vec::new();
    calls.iter().filter(|call| call.required).any(|call| {
        open.retain(|&until| until > call.invoked);
        open.push(call.until);
        open.len() > NARROW_MAX
    })
}

/// The invocation or the completion of a call.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    position: u32,
    completes: bool,
    call: u32,
}

/// All events in order. Indeterminate calls never complete.
fn events<Op>(calls: &[Call<Op>]) -> Vec<Event> {
    let mut events = Vec::with_capacity(2 * calls.len());
    for (call, Call { invoked, until, required, .. }) in (0..).zip(calls) {
        events.push(Event { position: *invoked, completes: false, call });
        events.extend(required.then_some(Event { position: *until, completes: true, call }));
    }
    events.sort_unstable();
    events
}

/// Whether `order` respects real time: if call A completes before call B is invoked, A is ordered
/// before B.
fn respects_real_time<Op>(calls: &[Call<Op>], order: &[u32]) -> bool {
    let mut now = 0;
    order.iter().map(|&call| &calls[call as usize]).all(|call| {
        now = call.invoked.max(now);
        now < call.until
    })
}

/// A counterexample, as indexes into the calls.
struct Finding {
    /// The calls of the counterexample, ascending.
    shown: Vec<u32>,
    /// The call whose completion is the cut.
    culprit: u32,
    /// See [`Violation::since`].
    since: Option<u32>,
    why: String,
}

impl<Op> Problem<'_, Op> {
    fn call(&self, call: u32) -> &Call<Op> {
        &self.calls[call as usize]
    }

    fn operation(&self, call: u32) -> &Operation {
        &self.operations[self.call(call).source as usize]
    }

    /// Names a call in a message, without its values, which may be long.
    fn name(&self, call: u32) -> String {
        let Operation { f, invoked, completed, .. } = self.operation(call);
        match completed {
            Some(completed) => format!("{f} (lines {}-{})", invoked.line, completed.line),
            None => format!("{f} (line {})", invoked.line),
        }
    }

    /// Builds the violation. `omitted` completes the sentence "operations not shown ...", and says
    /// why calls before the cut may be left out.
    fn violation(&self, finding: Finding, method: Method, omitted: &str) -> Decision {
        let Finding { shown, culprit, since, why } = finding;
        let culprit = self.operation(culprit);
        let cut = culprit.completed.unwrap_or(culprit.invoked);
        let earlier = since.map_or(String::new(), |since| {
            format!(", or completed before {}, which determines the state", self.name(since))
        });
        Decision::Violation(Box::new(Violation {
            key: None,
            operations: shown.iter().map(|&call| self.operation(call).clone()).collect(),
            cut,
            since: since.map(|since| self.operation(since).invoked),
            why,
            implies: format!(
                "operations not shown {omitted}, or were invoked after line {}{earlier}",
                cut.line
            ),
            forgotten: false,
            failed_write: None,
            method,
            stats: Stats { operations: 0, keys: 0, methods: BTreeMap::new() },
        }))
    }
}
