//! Checkpoints of the search, which let a stream discard a prefix of its history.
//!
//! The search runs up to the horizon, before which every invoked call has completed or is
//! indeterminate. By the search's invariant, the frontier at any completion summarises the prefix
//! exactly, so it can replace the settled calls. The frontier usually has one configuration, plus
//! one for each ambiguity that only a later result can resolve. The cost is capped at
//! [`STEPS_PER_CALL`] placements per call.
//!
//! Future observations are unknown here, so indeterminate calls must not expire. The model may be
//! refined, but the calls must be passed as they were before [`Model::refine`].

use super::bits::Bits;
use super::window::{EventResult, Task, Window};
use super::{Configuration, FEW_EQUALS, Options, Start, UNLIMITED, WindowEvent, schedule};
use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Model};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CheckpointResult<S> {
    /// The calls are not linearizable, whatever follows.
    Violation,
    /// The prefix is linearizable, but no completion meets the criteria.
    NotFound,
    /// The last suitable checkpoint.
    At(Checkpoint<S>),
}

/// The exact frontier after one completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Checkpoint<S> {
    /// The call that completed.
    pub(crate) call: u32,
    pub(crate) configurations: Vec<Configuration<S>>,
    /// For each call, whether it has completed or is placed in every configuration.
    pub(crate) is_settled: Vec<bool>,
}

/// The mean number of placements per call after which the search gives up.
const STEPS_PER_CALL: u64 = 32;

/// The conditions that a checkpoint must meet.
pub(crate) struct CheckpointCriteria<'a, S> {
    /// The maximum size of the frontier.
    pub(crate) frontier_max: usize,
    /// Whether a search state, at the given history position, identifies the object's value
    /// exactly.
    pub(crate) is_known: &'a dyn Fn(&S, u32) -> bool,
}

impl<S> Clone for CheckpointCriteria<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for CheckpointCriteria<'_, S> {}

/// The minimum number of events between candidate checkpoints, since each one copies the frontier.
const CHECKPOINT_INTERVAL: usize = 16;

/// Finds a late checkpoint before `horizon`. Every call invoked before the horizon must have
/// completed or be indeterminate.
///
/// # Errors
///
/// If the budget or the step limit is exhausted first.
pub(crate) fn find_checkpoint<M: Model>(
    model: &M,
    start: &Start<M::State>,
    calls: &[Call<M::Op>],
    horizon: u32,
    criteria: CheckpointCriteria<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<CheckpointResult<M::State>, Exhausted> {
    let mut events = schedule(calls);
    let position = |event: &WindowEvent| {
        let call = &calls[event.call as usize];
        if event.opens { call.invoked } else { call.until }
    };
    events.truncate(events.partition_point(|event| position(event) < horizon));
    let steps_max = STEPS_PER_CALL * calls.len() as u64;
    let options = Options { with_order: false, lookahead: true, steps_max };
    let task = Task { model, calls, start, options, limits: FEW_EQUALS };
    // A truncated frontier is not a valid checkpoint, so retry without limits.
    let found = match within(task, &events, criteria, meter)? {
        None => within(Task { limits: UNLIMITED, ..task }, &events, criteria, meter)?,
        found => found,
    };
    Ok(found.unwrap_or(CheckpointResult::NotFound))
}

/// Runs a pass, enlarging the window as needed. Returns `None` if the pass hit a limit.
fn within<M: Model>(
    task: Task<'_, M>,
    events: &[WindowEvent],
    criteria: CheckpointCriteria<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<Option<CheckpointResult<M::State>>, Exhausted> {
    let mut words = 1;
    loop {
        let answer = match words {
            1 => run(Window::<M, [u64; 1]>::new(task, words), events, criteria, meter)?,
            _ => run(Window::<M, Box<[u64]>>::new(task, words), events, criteria, meter)?,
        };
        match answer {
            PassResult::Finished(result) => return Ok(Some(result)),
            PassResult::Inconclusive => return Ok(None),
            PassResult::WindowFull => words *= 4,
        }
    }
}

/// The result of one pass over the events.
enum PassResult<S> {
    Finished(CheckpointResult<S>),
    /// A limit was hit, so the frontier may be incomplete.
    Inconclusive,
    /// The window needs more slots.
    WindowFull,
}

/// A frontier, and the open calls that are unplaced in some configuration of it.
type Snapshot<S> = (Vec<Configuration<S>>, Vec<u32>);

fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[WindowEvent],
    criteria: CheckpointCriteria<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<PassResult<M::State>, Exhausted> {
    let last_closing = events.iter().rposition(|event| !event.opens);
    let mut last: Option<(usize, Snapshot<M::State>)> = None;
    for (place, event) in events.iter().enumerate() {
        match window.take(*event, meter) {
            Ok(_) if window.is_truncated => return Ok(PassResult::Inconclusive),
            Ok(EventResult::Explained) => {}
            Ok(EventResult::Full) => return Ok(PassResult::WindowFull),
            Ok(EventResult::Stuck) => return Ok(PassResult::Finished(CheckpointResult::Violation)),
            // An earlier checkpoint stays valid when the budget runs out.
            Err(_) if last.is_some() => break,
            Err(exhausted) => return Err(exhausted),
        }

        let is_next = last.as_ref().is_none_or(|(at, ..)| at + CHECKPOINT_INTERVAL <= place);
        let until = window.task.calls[event.call as usize].until;
        if !event.opens
            && (is_next || last_closing == Some(place))
            && window.live() <= criteria.frontier_max
            && window.states().all(|state| (criteria.is_known)(state, until))
        {
            let (configurations, unplaced) = window.configurations();
            // Prefer a single state to a slightly later checkpoint with several configurations.
            let keeps = last.as_ref().is_some_and(|(at, (configurations, _))| {
                is_single(configurations) && 2 * at >= events.len()
            });
            if is_single(&configurations) || criteria.frontier_max > 1 && !keeps {
                last = Some((place, (configurations, unplaced)));
            }
        }
    }

    let Some((place, (configurations, unplaced))) = last else {
        return Ok(PassResult::Finished(CheckpointResult::NotFound));
    };

    let mut is_settled = vec![false; window.task.calls.len()];
    events[..=place].iter().for_each(|event| is_settled[event.call as usize] = true);
    unplaced.into_iter().for_each(|call| is_settled[call as usize] = false);
    Ok(PassResult::Finished(CheckpointResult::At(Checkpoint {
        call: events[place].call,
        configurations,
        is_settled,
    })))
}

/// Whether the frontier is a single state, with no open call placed or hidden.
pub(crate) fn is_single<S>(configurations: &[Configuration<S>]) -> bool {
    matches!(configurations, [only] if only.done.is_empty() && only.hidden.is_empty())
}
