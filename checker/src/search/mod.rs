//! The general search: just-in-time linearization.
//!
//! Source: G. Lowe, *Testing for linearizability* (2017), after J. Wing and C. Gong, *Testing and
//! verifying concurrent objects* (1993). The reductions below are ours.
//!
//! The search makes one pass over the events. A call is *open* from its invocation to its
//! completion, and is *placed* (linearized) only when some completion requires it. A
//! *configuration* is a state plus the set of open calls that are placed; the *frontier* is a set
//! of configurations.
//!
//! Invariant: after each event, every frontier configuration results from a linearization of the
//! prefix, and every linearizable extension of the prefix has a linearization that passes through
//! some frontier configuration. An empty frontier therefore proves a violation, and a frontier that
//! reaches the end proves linearizability.
//!
//! Complexity: linear in the length of the history, and exponential in the number of open calls at
//! worst. Completed calls are dropped, so the frontier's size depends on the concurrency, not on
//! the length.
//!
//! # Reductions
//!
//! Each reduction keeps at least one linearization if any exists:
//!
//! - An observer (a read-only call) is placed as soon as the state matches. It changes nothing, so
//!   waiting has no advantage.
//! - Any open unconditional calls may be placed directly before an overwrite, where their effects
//!   are *hidden*. Instead of branching on each subset, the search marks these calls *free*: they
//!   may still be placed, but need not be. The same applies to calls that are no-ops in the current
//!   state ([`Model::is_idle`]) or are masked by the placed call ([`Model::hides`]).
//! - Of equal open calls, the one with the earliest completion is placed first, unless it may be
//!   hidden. Swapping two equal calls in a linearization gives another linearization.
//! - A configuration is dropped if another with the same state allows all of its continuations
//!   ([`frontier::PackedConfig`]).
//! - Calls that commute with all dependencies of the completing call are postponed
//!   ([`Model::commutes`]).
//! - An indeterminate call is placed only directly before a call that depends on it
//!   ([`Model::needs`]). Otherwise it can equally be placed later, or never.
//! - A configuration is dropped if some open call can no longer obtain its result
//!   ([`Model::is_lost`]).
//!
//! Linearizable histories usually have many linearizations, so a [`beam`] search runs first.
//!
//! An indeterminate call stays open and free to the end, unless [`Model::refine`] shows that no
//! later observation can depend on it.

mod beam;
mod bits;
mod checkpoint;
mod frontier;
mod trail;
mod window;

use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Model};
use bits::Bits;
pub(crate) use checkpoint::{
    Checkpoint, CheckpointCriteria, CheckpointResult, find_checkpoint, is_single,
};
use window::{EventResult, Task, Window};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SearchResult {
    /// A linearization exists. Holds the order of the calls, if requested.
    Valid(Option<Vec<u32>>),
    /// No linearization exists.
    Stuck(Stuck),
}

/// The completion at which the frontier became empty.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Stuck {
    /// The call that could not be placed.
    pub(crate) call: u32,
    /// The position of its completion: the prefix up to here has no linearization.
    pub(crate) position: u32,
    /// Descriptions of some of the states that were possible just before.
    pub(crate) states: Vec<String>,
    /// Whether lookahead pruned any state. If so, the whole history is not linearizable, but the
    /// prefix may be.
    pub(crate) used_lookahead: bool,
}

/// The starting point of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Start<S> {
    /// Calls invoked before this position are already open.
    pub(crate) at: u32,
    /// The possible configurations at that position.
    pub(crate) configurations: Vec<Configuration<S>>,
}

/// A configuration, independent of any window. Calls are identified by [`Call::source`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Configuration<S> {
    pub(crate) state: S,
    /// The open calls that are placed.
    pub(crate) done: Vec<u32>,
    /// The open required calls that may have been placed with their effect hidden.
    pub(crate) hidden: Vec<u32>,
}

impl<S> Start<S> {
    /// The start of a history, in the given state.
    pub(crate) fn of(state: S) -> Start<S> {
        Start {
            at: 0,
            configurations: vec![Configuration { state, done: Vec::new(), hidden: Vec::new() }],
        }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// Record the linearization.
    pub(crate) with_order: bool,
    /// Let the model prune states that contradict later observations.
    pub(crate) lookahead: bool,
    /// Fail with [`Exhausted::Stopped`] after this many placements.
    pub(crate) steps_max: u64,
}

impl Options {
    /// The options for reaching a verdict: lookahead is on, and there is no step limit.
    pub(crate) fn decide(with_order: bool) -> Options {
        Options { with_order, lookahead: true, steps_max: u64::MAX }
    }

    /// The options for building a counterexample: lookahead is off, so that the failing prefix is
    /// exact.
    pub(crate) fn explain(steps_max: u64) -> Options {
        Options { with_order: false, lookahead: false, steps_max }
    }
}

/// The initial limit on equal indeterminate calls in the window. With a limit of one, the search
/// could not place one such call and keep another for later; more than three are rarely needed.
const EQUALS_INITIAL: usize = 3;

/// Bounds that make a pass incomplete. A linearization found within them is valid, but a failure
/// proves nothing if a bound was hit.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// The maximum number of equal indeterminate calls in the window.
    equals: usize,
    /// Configurations kept after a completion.
    kept: usize,
    /// Configurations expanded per completion.
    expanded: usize,
    /// Place indeterminate calls only if a completion cannot be explained without them.
    optional_last: bool,
}

/// Bounds only the number of equal indeterminate calls.
const FEW_EQUALS: Limits =
    Limits { equals: EQUALS_INITIAL, kept: usize::MAX, expanded: usize::MAX, optional_last: false };
const UNLIMITED: Limits = Limits { equals: usize::MAX, ..FEW_EQUALS };

/// Decides whether `calls`, sorted by invocation, are linearizable.
pub(crate) fn search<M: Model>(
    model: &M,
    calls: &[Call<M::Op>],
    options: Options,
    meter: &mut Meter<'_>,
) -> Result<SearchResult, Exhausted> {
    search_from(model, &Start::of(model.initial()), calls, options, meter)
}

/// Like [`search`], from `start` instead of the model's initial state.
pub(crate) fn search_from<M: Model>(
    model: &M,
    start: &Start<M::State>,
    calls: &[Call<M::Op>],
    options: Options,
    meter: &mut Meter<'_>,
) -> Result<SearchResult, Exhausted> {
    let events = schedule(calls);
    meter.hold(size_of_val(&events[..]) as u64)?;
    // A search without lookahead only explains a failure, so it is expected to fail. The beam
    // search would be wasted on it.
    let task = Task { model, calls, start, options, limits: FEW_EQUALS };
    if options.lookahead
        && let Some(found) = search_within(task, &events, true, meter)?
    {
        return Ok(found);
    }
    for limits in [FEW_EQUALS, UNLIMITED] {
        if let Some(found) = search_within(Task { limits, ..task }, &events, false, meter)? {
            return Ok(found);
        }
    }
    unreachable!("a search without limits is conclusive")
}

/// Runs one kind of pass, enlarging the window as needed. `None` if it is inconclusive.
fn search_within<M: Model>(
    task: Task<'_, M>,
    events: &[WindowEvent],
    use_beam: bool,
    meter: &mut Meter<'_>,
) -> Result<Option<SearchResult>, Exhausted> {
    let mut words = 1;
    loop {
        let answer = match (words, use_beam) {
            (1, true) => beam::run(Window::<M, [u64; 1]>::new(task, words), events, meter)?,
            (1, _) => run(Window::<M, [u64; 1]>::new(task, words), events, meter)?,
            (_, true) => beam::run(Window::<M, Box<[u64]>>::new(task, words), events, meter)?,
            _ => run(Window::<M, Box<[u64]>>::new(task, words), events, meter)?,
        };
        match answer {
            PassResult::Finished(found) => return Ok(Some(found)),
            PassResult::Inconclusive => return Ok(None),
            PassResult::WindowFull => words *= 4,
        }
    }
}

/// The result of one pass over the events.
enum PassResult {
    Finished(SearchResult),
    /// The pass failed after hitting a limit, which proves nothing.
    Inconclusive,
    /// The window needs more slots.
    WindowFull,
}

/// One pass within the window's limits.
fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[WindowEvent],
    meter: &mut Meter<'_>,
) -> Result<PassResult, Exhausted> {
    for event in events {
        match window.take(*event, meter)? {
            EventResult::Explained => {}
            EventResult::Full => return Ok(PassResult::WindowFull),
            EventResult::Stuck if window.is_truncated => return Ok(PassResult::Inconclusive),
            EventResult::Stuck => {
                return Ok(PassResult::Finished(SearchResult::Stuck(window.stuck(event.call))));
            }
        }
    }
    Ok(PassResult::Finished(window.valid()))
}

/// A call enters or leaves the window.
#[derive(Clone, Copy, Debug)]
struct WindowEvent {
    call: u32,
    opens: bool,
}

/// The window events of `calls`, in order.
fn schedule<Op>(calls: &[Call<Op>]) -> Vec<WindowEvent> {
    // At one position: invocations, then completions, then expiries of indeterminate calls.
    let mut keys: Vec<(u64, u32)> = Vec::with_capacity(calls.len() * 2);
    for (index, call) in calls.iter().enumerate() {
        keys.push((u64::from(call.invoked) << 2, index as u32));
        if call.until != u32::MAX {
            let kind = if call.required { 1 } else { 3 };
            keys.push((u64::from(call.until) << 2 | kind, index as u32));
        }
    }
    keys.sort_unstable();
    keys.into_iter().map(|(key, call)| WindowEvent { call, opens: key & 1 == 0 }).collect()
}
