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
//! prefix, and every linearizable extension of the prefix has a linearization that continues one of
//! them. An empty frontier therefore proves a violation, and a frontier that reaches the end proves
//! linearizability.
//!
//! Complexity: linear in the length of the history, and exponential in the number of open calls at
//! worst. Completed calls are dropped, so the frontier's size depends on the concurrency, not on
//! the length.
//!
//! # Reductions
//!
//! Each keeps at least one linearization if any exists:
//!
//! - An observer (a read-only call) is placed as soon as the state matches. It changes nothing, so
//!   waiting has no advantage.
//! - Any open unconditional calls may be placed directly before an overwrite, where their effects
//!   are *hidden*. Instead of branching on each subset, the search marks them *free*. The same
//!   applies to calls that are no-ops in the current state ([`Model::is_idle`]) or are masked by
//!   the placed call ([`Model::hides`]).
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

mod bits;
mod frontier;
mod narrow;
mod past;
mod trail;
mod window;

use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Model};
use bits::Bits;
pub(crate) use past::{Moment, Past, Wanted, is_single, past};
use window::{Job, Outcome, Window};

/// The result of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Found {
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
    pub(crate) foresaw: bool,
}

/// The starting point of a search.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Start<S> {
    /// Calls invoked before this position are already open.
    pub(crate) at: u32,
    /// The possible configurations at that position.
    pub(crate) ways: Vec<Way<S>>,
}

/// A configuration, independent of any window. Calls are identified by [`Call::source`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Way<S> {
    pub(crate) state: S,
    /// The open calls that are placed.
    pub(crate) done: Vec<u32>,
    /// The open required calls that may have been placed with their effect hidden.
    pub(crate) unseen: Vec<u32>,
}

impl<S> Start<S> {
    /// The start of a history, in the given state.
    pub(crate) fn of(state: S) -> Start<S> {
        Start { at: 0, ways: vec![Way { state, done: Vec::new(), unseen: Vec::new() }] }
    }
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct Options {
    /// Record the linearization.
    pub(crate) with_order: bool,
    /// Let the model prune states that contradict later observations.
    pub(crate) foresight: bool,
    /// Fail with [`Exhausted::Stopped`] after this many placements.
    pub(crate) steps_max: u64,
}

impl Options {
    /// For a verdict: with lookahead, and without a step limit.
    pub(crate) fn decide(with_order: bool) -> Options {
        Options { with_order, foresight: true, steps_max: u64::MAX }
    }

    /// For a counterexample: without lookahead, so that the failing prefix is exact.
    pub(crate) fn explain(steps_max: u64) -> Options {
        Options { with_order: false, foresight: false, steps_max }
    }
}

/// The initial limit on equal indeterminate calls in the window. With one, the search could not
/// both use a call and keep one for later; more than three are rarely needed.
const EQUALS_AT_FIRST: usize = 3;

/// Bounds that make a pass incomplete. A linearization found within them is valid, but a failure
/// proves nothing if a bound was hit.
#[derive(Clone, Copy, Debug)]
struct Limits {
    /// Equal indeterminate calls in the window at once.
    equals: usize,
    /// Configurations kept after a completion.
    kept: usize,
    /// Configurations expanded per completion.
    seen: usize,
    /// Place indeterminate calls only if a completion cannot be explained without them.
    sparing: bool,
}

/// Bounds only the number of equal indeterminate calls.
const ALL_BUT_EQUALS: Limits =
    Limits { equals: EQUALS_AT_FIRST, kept: usize::MAX, seen: usize::MAX, sparing: false };
const ALL: Limits = Limits { equals: usize::MAX, ..ALL_BUT_EQUALS };

/// Decides whether `calls`, sorted by invocation, are linearizable.
pub(crate) fn search<M: Model>(
    model: &M,
    calls: &[Call<M::Op>],
    options: Options,
    meter: &mut Meter<'_>,
) -> Result<Found, Exhausted> {
    search_from(model, &Start::of(model.initial()), calls, options, meter)
}

/// Like [`search`], from `start` instead of the model's initial state.
pub(crate) fn search_from<M: Model>(
    model: &M,
    start: &Start<M::State>,
    calls: &[Call<M::Op>],
    options: Options,
    meter: &mut Meter<'_>,
) -> Result<Found, Exhausted> {
    let events = schedule(calls);
    meter.hold(size_of_val(&events[..]) as u64)?;
    // A search without lookahead is expected to fail, so the beam would be wasted on it.
    let job = Job { model, calls, start, options, limits: ALL_BUT_EQUALS };
    if options.foresight
        && let Some(found) = search_within(job, &events, true, meter)?
    {
        return Ok(found);
    }
    for limits in [ALL_BUT_EQUALS, ALL] {
        if let Some(found) = search_within(Job { limits, ..job }, &events, false, meter)? {
            return Ok(found);
        }
    }
    unreachable!("a search that leaves nothing out decides")
}

/// Runs one kind of pass, enlarging the window as needed. `None` if it is inconclusive.
fn search_within<M: Model>(
    job: Job<'_, M>,
    events: &[Happening],
    narrowly: bool,
    meter: &mut Meter<'_>,
) -> Result<Option<Found>, Exhausted> {
    let mut words = 1;
    loop {
        let answer = match (words, narrowly) {
            (1, true) => narrow::run(Window::<M, [u64; 1]>::new(job, words), events, meter)?,
            (1, _) => run(Window::<M, [u64; 1]>::new(job, words), events, meter)?,
            (_, true) => narrow::run(Window::<M, Box<[u64]>>::new(job, words), events, meter)?,
            _ => run(Window::<M, Box<[u64]>>::new(job, words), events, meter)?,
        };
        match answer {
            Answer::Found(found) => return Ok(Some(found)),
            Answer::Open => return Ok(None),
            Answer::TooSmall => words *= 4,
        }
    }
}

/// The result of one pass over the events.
enum Answer {
    Found(Found),
    /// The pass failed after hitting a limit, which proves nothing.
    Open,
    /// The window needs more slots.
    TooSmall,
}

/// One pass within the window's limits.
fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[Happening],
    meter: &mut Meter<'_>,
) -> Result<Answer, Exhausted> {
    for event in events {
        match window.take(*event, meter)? {
            Outcome::Explained => {}
            Outcome::Full => return Ok(Answer::TooSmall),
            Outcome::Stuck if window.is_limited => return Ok(Answer::Open),
            Outcome::Stuck => return Ok(Answer::Found(Found::Stuck(window.stuck(event.call)))),
        }
    }
    Ok(Answer::Found(window.valid()))
}

/// A call enters or leaves the window.
#[derive(Clone, Copy, Debug)]
struct Happening {
    call: u32,
    opens: bool,
}

/// The window events of `calls`, in order.
fn schedule<Op>(calls: &[Call<Op>]) -> Vec<Happening> {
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
    keys.into_iter().map(|(key, call)| Happening { call, opens: key & 1 == 0 }).collect()
}
