//! Checkpoints of the search, which let a stream discard a prefix of its history.
//!
//! The search runs up to the horizon, before which every invoked call has completed or is
//! indeterminate. By the search's invariant, the frontier at any completion summarises the prefix
//! exactly, so it can replace the settled calls. It is usually one configuration, plus one for each
//! ambiguity that only a later result can resolve. The cost is capped at [`STEPS_PER_CALL`]
//! placements per call.
//!
//! The future is unknown here, so indeterminate calls must not expire: the model may be refined
//! ([`Model::refine`]), but the calls must be the unrefined ones.

use super::bits::Bits;
use super::window::{Job, Outcome, Window};
use super::{ALL, ALL_BUT_EQUALS, Happening, Options, Start, Way, schedule};
use crate::budget::{Exhausted, Meter};
use crate::model::{Call, Model};

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Past<S> {
    /// The calls are not linearizable, whatever follows.
    None,
    /// The prefix is linearizable, but no completion meets the criteria.
    Many,
    /// The last suitable checkpoint.
    Known(Moment<S>),
}

/// The exact frontier after one completion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Moment<S> {
    /// The call that completed.
    pub(crate) call: u32,
    pub(crate) ways: Vec<Way<S>>,
    /// For each call, whether it has completed or is placed in every configuration.
    pub(crate) is_over: Vec<bool>,
}

/// The mean number of placements per call after which the search gives up.
const STEPS_A_CALL: u64 = 32;

/// The conditions that a checkpoint must meet.
pub(crate) struct Wanted<'a, S> {
    /// The maximum size of the frontier.
    pub(crate) ways_max: usize,
    /// Whether a state at a position identifies the object's value exactly.
    pub(crate) is_known: &'a dyn Fn(&S, u32) -> bool,
}

impl<S> Clone for Wanted<'_, S> {
    fn clone(&self) -> Self {
        *self
    }
}

impl<S> Copy for Wanted<'_, S> {}

/// The minimum number of events between candidates, since each copies the frontier.
const MOMENTS_APART: usize = 16;

/// Finds a late checkpoint before `horizon`. Every call invoked before the horizon must have
/// completed or be indeterminate.
///
/// # Errors
///
/// If the budget or the step limit is exhausted first.
pub(crate) fn past<M: Model>(
    model: &M,
    start: &Start<M::State>,
    calls: &[Call<M::Op>],
    horizon: u32,
    wanted: Wanted<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<Past<M::State>, Exhausted> {
    let mut events = schedule(calls);
    let position = |event: &Happening| {
        let call = &calls[event.call as usize];
        if event.opens { call.invoked } else { call.until }
    };
    events.truncate(events.partition_point(|event| position(event) < horizon));
    let steps_max = STEPS_A_CALL * calls.len() as u64;
    let options = Options { with_order: false, foresight: true, steps_max };
    let job = Job { model, calls, start, options, limits: ALL_BUT_EQUALS };
    // A truncated frontier is no valid checkpoint, so retry without limits.
    let found = match within(job, &events, wanted, meter)? {
        None => within(Job { limits: ALL, ..job }, &events, wanted, meter)?,
        found => found,
    };
    Ok(found.unwrap_or(Past::Many))
}

/// Runs a pass, enlarging the window as needed. `None` if it hit a limit.
fn within<M: Model>(
    job: Job<'_, M>,
    events: &[Happening],
    wanted: Wanted<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<Option<Past<M::State>>, Exhausted> {
    let mut words = 1;
    loop {
        let answer = match words {
            1 => run(Window::<M, [u64; 1]>::new(job, words), events, wanted, meter)?,
            _ => run(Window::<M, Box<[u64]>>::new(job, words), events, wanted, meter)?,
        };
        match answer {
            Answer::Past(past) => return Ok(Some(past)),
            Answer::Open => return Ok(None),
            Answer::TooSmall => words *= 4,
        }
    }
}

/// The result of one pass over the events.
enum Answer<S> {
    Past(Past<S>),
    /// A limit was hit, so the frontier may be incomplete.
    Open,
    /// The window needs more slots.
    TooSmall,
}

/// A frontier, and the open calls that are unplaced in some configuration of it.
type Told<S> = (Vec<Way<S>>, Vec<u32>);

fn run<M: Model, B: Bits>(
    mut window: Window<'_, M, B>,
    events: &[Happening],
    wanted: Wanted<'_, M::State>,
    meter: &mut Meter<'_>,
) -> Result<Answer<M::State>, Exhausted> {
    let last_closing = events.iter().rposition(|event| !event.opens);
    let mut last: Option<(usize, Told<M::State>)> = None;
    for (place, event) in events.iter().enumerate() {
        match window.take(*event, meter) {
            Ok(_) if window.is_limited => return Ok(Answer::Open),
            Ok(Outcome::Explained) => {}
            Ok(Outcome::Full) => return Ok(Answer::TooSmall),
            Ok(Outcome::Stuck) => return Ok(Answer::Past(Past::None)),
            // An earlier checkpoint stays valid when the budget runs out.
            Err(_) if last.is_some() => break,
            Err(exhausted) => return Err(exhausted),
        }
        let is_next = last.as_ref().is_none_or(|(at, ..)| at + MOMENTS_APART <= place);
        let until = window.job.calls[event.call as usize].until;
        if !event.opens
            && (is_next || last_closing == Some(place))
            && window.live() <= wanted.ways_max
            && window.states().all(|state| (wanted.is_known)(state, until))
        {
            let (ways, later) = window.ways();
            // Prefer a single state to a slightly later checkpoint with several configurations.
            let keeps = last
                .as_ref()
                .is_some_and(|(at, (ways, _))| is_single(ways) && 2 * at >= events.len());
            if is_single(&ways) || wanted.ways_max > 1 && !keeps {
                last = Some((place, (ways, later)));
            }
        }
    }
    let Some((place, (ways, later))) = last else { return Ok(Answer::Past(Past::Many)) };
    let mut is_over = vec![false; window.job.calls.len()];
    events[..=place].iter().for_each(|event| is_over[event.call as usize] = true);
    later.into_iter().for_each(|call| is_over[call as usize] = false);
    Ok(Answer::Past(Past::Known(Moment { call: events[place].call, ways, is_over })))
}

/// Whether the frontier is a single state, with no open call placed or hidden.
pub(crate) fn is_single<S>(ways: &[Way<S>]) -> bool {
    matches!(ways, [only] if only.done.is_empty() && only.unseen.is_empty())
}
