//! The fault schedule, which depends only on the seed and not on the cluster's behaviour.
//!
//! Once due, some faults wait for a cluster event ([`Moment`]). If the wait times out, they are
//! injected anyway.
//!
//! Intervals and durations are random, so a run has both overlapping faults and quiet periods.
//! Kinds are dealt from a deck that is reshuffled when empty, so a long enough run injects each.

pub mod availability;
pub mod confirmation;
pub(crate) mod due;
pub mod final_faults;
pub mod follow_up;
pub mod moments;
pub mod rolling_crashes;
pub mod stage;
pub mod swarm;

use std::collections::VecDeque;
use std::time::Duration;

use results::scenario::heuristics::{Heuristic, Heuristics};
use workloads::random::{Draw, Stream};

use super::FaultKind;
pub use super::schedule::due::{Due, DueMoment, Pace, Turn};
use super::schedule::moments::{Moment, consequences_of, ended_by, joined_at};
use super::schedule::rolling_crashes::RollingCrashes;

/// Intervals and durations are uniform in this range, in percent of their mean.
const SPREAD_PERCENT: std::ops::Range<u64> = 25..176;
/// Share of faults that wait for a moment, if the run has moments.
const MOMENT_SHARE: f64 = 0.6;
/// Share of waiting faults that fire at the first occurrence of their event.
const FIRST_SHARE: f64 = 0.7;
/// The range of the occurrence at which the other waiting faults fire.
const MOMENT_COUNT: std::ops::Range<u64> = 2..6;
/// Share of triggered faults without a delay after their event.
const AT_ONCE_SHARE: f64 = 0.6;
/// Share of waiting faults whose event is a consequence of the previous fault.
const FOLLOW_SHARE: f64 = 0.5;
/// Share of triggered faults with [`DueMoment::spares_actor`].
const SPARED_SHARE: f64 = 0.3;
/// Share of faults that join the previous one: they hit the same node, at once or shortly after. A
/// leader that is both isolated and paused still acts as leader when it resumes.
const JOINED_SHARE: f64 = 0.25;
/// Share of faults that heal at a moment, unless their duration expires first.
const ENDED_SHARE: f64 = 0.4;
/// Share of operator actions that a kill interrupts, and the delay of that kill.
const CRASH_SHARE: f64 = 0.7;
const CRASH_AFTER_US: std::ops::Range<u64> = 100..250_000;
/// Share of these crashes that hit all nodes.
const CRASH_OF_ALL_SHARE: f64 = 0.4;
/// The delay from an event to the injection or heal that it triggers.
const AFTER_US: std::ops::Range<u64> = 100..30_000;
/// The minimum duration of a fault. A fault is omitted if less than this remains until the time
/// limit, because it could not show an effect.
pub(super) const SHORTEST: Duration = Duration::from_millis(400);

/// The faults of a run, in order; none if there are no kinds.
pub fn schedule(seed: u64, kinds: usize, pace: Pace, moments: &[&'static Moment]) -> Schedule {
    Schedule {
        times: Stream::new(seed, "nemesis-times"),
        shuffles: Stream::new(seed, "nemesis-deck"),
        waits: Stream::new(seed, "nemesis-moments"),
        kinds,
        pace,
        moments: moments.to_vec(),
        deck: Vec::new(),
        rolling_crashes: None,
        rolling_crash: VecDeque::new(),
        id: 0,
        at: Duration::ZERO,
    }
}

/// A lazy schedule: a run of several days has millions of faults.
#[derive(Clone, Debug)]
pub struct Schedule {
    times: Stream,
    shuffles: Stream,
    waits: Stream,
    kinds: usize,
    pace: Pace,
    moments: Vec<&'static Moment>,
    /// The kinds not yet dealt since the last shuffle.
    deck: Vec<usize>,
    /// Draws rolling crashes, if they are enabled.
    rolling_crashes: Option<RollingCrashes>,
    /// The remaining faults of the current rolling crash.
    rolling_crash: VecDeque<Due>,
    /// The id of the next fault.
    id: u64,
    /// The start of the previous fault, or the end of the previous rolling crash.
    at: Duration,
}

impl Schedule {
    /// Inserts rolling crashes between the other faults.
    pub fn with_rolling_crashes(self, rolling_crashes: Option<RollingCrashes>) -> Schedule {
        Schedule { rolling_crashes, ..self }
    }
}

impl Iterator for Schedule {
    type Item = Due;

    fn next(&mut self) -> Option<Due> {
        if let Some(due) = self.rolling_crash.pop_front() {
            return Some(due);
        }
        let (id, pace) = (self.id, self.pace);
        let mut draw = self.times.at(id);
        let at = self.at + around(pace.interval, &mut draw);
        let lasts = around(pace.duration, &mut draw).max(SHORTEST);
        if self.kinds == 0 || at + SHORTEST > pace.length {
            return None;
        }
        if let Some((rolling_crash, end)) = self
            .rolling_crashes
            .as_ref()
            .and_then(|rolling_crashes| rolling_crashes.sequence(id, at, pace))
        {
            (self.id, self.at, self.rolling_crash) =
                (id + rolling_crash.len() as u64, end, rolling_crash);
            return self.rolling_crash.pop_front();
        }
        (self.id, self.at) = (id + 1, at);
        if self.deck.is_empty() {
            self.deck = (0..self.kinds).collect();
            self.shuffles.at(id).shuffle(&mut self.deck);
        }
        let kind = self.deck.pop().expect("a deck was just filled");
        let left = pace.length - at;
        let patience = pace.interval.min(left - SHORTEST);
        let moment = moment(&self.moments, patience, &mut self.waits.at(id));
        Some(Due {
            id,
            at,
            lasts: lasts.min(left),
            kind,
            moment,
            joins_after: None,
            ends_with: None,
            turn: None,
        })
    }
}

/// Correlates each fault with its predecessor. Some faults wait for a consequence of the
/// predecessor, which may occur only after that fault has healed. Others join the predecessor on
/// the same node.
pub fn follow(
    schedule: Schedule,
    seed: u64,
    kinds: Vec<&'static FaultKind>,
    moments: Vec<&'static Moment>,
    heuristics: Heuristics,
) -> impl Iterator<Item = Due> {
    let draws = Stream::new(seed, "nemesis-follow");
    let ends = Stream::new(seed, "nemesis-ends");
    let pace = schedule.pace;
    let mut previous: Option<Due> = None;

    schedule.map(move |mut due| {
        if due.turn.is_some() {
            // The next fault is not correlated with a rolling crash either: the cluster must
            // recover first.
            previous = None;
            return due;
        }

        if heuristics.has(Heuristic::EarlyHeal) {
            due.ends_with = end(kinds[due.kind], &moments, &mut ends.at(due.id));
        }
        let Some(previous) = previous.replace(due) else { return due };
        let mut draw = draws.at(due.id);
        let healed_after = (previous.at + previous.lasts).saturating_sub(due.at);
        let left = pace.length.saturating_sub(due.at + SHORTEST);

        let names = consequences_of(kinds[previous.kind].group);
        let named = names.iter().filter_map(|name| moments.iter().find(|it| it.name == *name));
        let led_to: Vec<&'static Moment> = named.copied().collect();
        if let Some(wait) = &mut due.moment
            && heuristics.has(Heuristic::Consequences)
            && draw.chance(FOLLOW_SHARE)
            && let Some(moment) = draw.pick(&led_to)
        {
            (wait.moment, wait.count) = (moment, 1);
            wait.patience = (healed_after + pace.interval).min(left);
        }

        let (joins, after) = (draw.chance(JOINED_SHARE), after(&mut draw));
        if kinds[previous.kind].group.is_none()
            && heuristics.has(Heuristic::ActionCrash)
            && draw.chance(CRASH_SHARE)
            && let Some(crash) = crash(&kinds, &mut draw)
        {
            // Products rarely test a crash in the middle of an operator action.
            (due.kind, due.moment, due.joins_after) = (crash.0, None, Some(crash.1));
            return due;
        }

        if joins && heuristics.has(Heuristic::Joins) {
            let at = joined_at(kinds[previous.kind].group);
            let moment =
                at.and_then(|name| moments.iter().copied().find(|moment| moment.name == name));
            due.moment = moment.map(|moment| DueMoment {
                moment,
                count: 1,
                after: Duration::ZERO,
                spares_actor: true,
                patience: pace.interval.min(left),
            });
            // With a moment, the wait starts at the injection of the previous fault.
            due.joins_after = Some(if due.moment.is_some() { Duration::ZERO } else { after });
        }
        due
    })
}

/// Draws the kill that interrupts an operator action, and its delay. The kill hits either the
/// action's node or, like a power loss, all nodes. A kill of all nodes has ten times the delay.
fn crash(kinds: &[&'static FaultKind], draw: &mut Draw) -> Option<(usize, Duration)> {
    let of_all = draw.chance(CRASH_OF_ALL_SHARE);
    let after = Duration::from_micros(draw.range(CRASH_AFTER_US)) * if of_all { 10 } else { 1 };
    let name = if of_all { "kill-all" } else { "kill-one" };
    kinds.iter().position(|kind| kind.name == name).map(|kind| (kind, after))
}

/// Draws a fault's trigger, if it has one.
fn moment(moments: &[&'static Moment], patience: Duration, draw: &mut Draw) -> Option<DueMoment> {
    let waits = draw.chance(MOMENT_SHARE);
    let moment = *draw.pick(moments)?;
    let (first, later) = (draw.chance(FIRST_SHARE), draw.range(MOMENT_COUNT) as u32);
    let count = if first { 1 } else { later };
    let after = after(draw);
    let spares_actor = draw.chance(SPARED_SHARE);
    waits.then_some(DueMoment { moment, count, after, spares_actor, patience })
}

/// Draws the moment at which a fault of this kind heals early, if any, and the delay after it.
fn end(
    kind: &FaultKind,
    moments: &[&'static Moment],
    draw: &mut Draw,
) -> Option<(&'static Moment, Duration)> {
    let is_ended = draw.chance(ENDED_SHARE);
    let name = draw.pick(ended_by(kind.group))?;
    let moment = moments.iter().find(|moment| moment.name == *name)?;
    // The delay is never 0: the heal falls between two steps of a node, after the fault has shown
    // its effect.
    let after = Duration::from_millis(1) + Duration::from_micros(draw.range(AFTER_US));
    is_ended.then_some((*moment, after))
}

/// Draws the delay from an event to the fault that it triggers.
fn after(draw: &mut Draw) -> Duration {
    let at_once = draw.chance(AT_ONCE_SHARE);
    let after = Duration::from_micros(draw.range(AFTER_US));
    if at_once { Duration::ZERO } else { after }
}

/// Draws a duration with this mean, in whole milliseconds and at least 1 ms.
fn around(mean: Duration, draw: &mut Draw) -> Duration {
    let percent = draw.range(SPREAD_PERCENT);
    let ms = (mean.as_millis() as u64).saturating_mul(percent) / 100;
    Duration::from_millis(ms.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pace(length_s: u64) -> Pace {
        let interval = Duration::from_millis(1_500);
        let duration = Duration::from_secs(2);
        Pace { length: Duration::from_secs(length_s), interval, duration }
    }

    fn schedule(seed: u64, kinds: usize, pace: Pace, moments: &[&'static Moment]) -> Vec<Due> {
        super::schedule(seed, kinds, pace, moments).collect()
    }

    #[test]
    fn schedules_are_seeded_and_end_within_the_run() {
        let one = schedule(5, 14, pace(60), &[]);
        assert_eq!(one, schedule(5, 14, pace(60), &[]));
        assert_ne!(one, schedule(6, 14, pace(60), &[]));
        assert!(one.iter().all(|due| due.at + due.lasts <= Duration::from_secs(60)));
        assert!(one.windows(2).all(|pair| pair[0].at <= pair[1].at));
        assert!(one.windows(2).any(|pair| pair[0].at + pair[0].lasts > pair[1].at), "no overlap");
    }

    #[test]
    fn every_kind_occurs_within_a_minute() {
        for seed in 0..20 {
            let due = schedule(seed, 16, pace(60), &[]);
            for kind in 0..16 {
                assert!(due.iter().any(|due| due.kind == kind), "seed {seed}, kind {kind}");
            }
        }
    }

    #[test]
    fn a_longer_run_begins_like_a_shorter_one() {
        let short = schedule(1, 14, pace(30), &[]);
        let long = schedule(1, 14, pace(60), &[]);
        let same = short.iter().zip(&long).filter(|(a, b)| a.at == b.at && a.kind == b.kind);
        assert_eq!(same.count(), short.len());
    }

    #[test]
    fn moments_change_neither_times_nor_kinds() {
        let moments: Vec<&Moment> = super::moments::of_family("raft");
        let plain = schedule(1, 14, pace(60), &[]);
        let waiting = schedule(1, 14, pace(60), &moments);
        let same = plain.iter().zip(&waiting).filter(|(a, b)| a.at == b.at && a.kind == b.kind);
        assert_eq!(same.count(), waiting.len());
        let share = waiting.iter().filter(|due| due.moment.is_some()).count();
        assert!((waiting.len() / 3..waiting.len()).contains(&share), "{share}");
        let in_time = |due: &Due| {
            let patience = due.moment.map_or(Duration::ZERO, |wait| wait.patience);
            due.at + patience + SHORTEST <= Duration::from_mins(1)
        };
        assert!(waiting.iter().all(in_time));
    }

    #[test]
    fn some_faults_wait_for_a_consequence_of_the_previous_one() {
        let moments = super::moments::of_family("raft");
        let kinds = super::super::select(&["membership".into()]).unwrap();
        let drawn = schedule(1, kinds.len(), pace(600), &moments);
        let schedule = super::schedule(1, kinds.len(), pace(600), &moments);
        let due: Vec<Due> = follow(
            schedule,
            1,
            kinds,
            moments.clone(),
            results::scenario::heuristics::Changes::default().resolved(),
        )
        .collect();
        let share = |due: &[Due]| {
            let waits: Vec<&str> =
                due.iter().filter_map(|it| Some(it.moment?.moment.name)).collect();
            let changed = waits.iter().filter(|name| **name == "members-changed").count();
            changed as f64 / waits.len() as f64
        };
        assert!(share(&drawn) < 0.15 && share(&due) > 0.2, "{} {}", share(&drawn), share(&due));
        let joining = due.iter().filter(|due| due.joins_after.is_some()).count();
        assert!((due.len() / 8..due.len() / 2).contains(&joining), "{joining}");
        let times = |due: &[Due]| due.iter().map(|due| (due.at, due.kind)).collect::<Vec<_>>();
        assert_eq!(times(&drawn), times(&due));
    }

    #[test]
    fn schedules_are_lazy() {
        let years = pace(100_000_000);
        assert_eq!(super::schedule(1, 3, years, &[]).take(5).count(), 5);
    }

    #[test]
    fn no_kinds_no_faults() {
        assert!(schedule(1, 0, pace(60), &[]).is_empty());
        assert!(schedule(1, 3, pace(0), &[]).is_empty());
    }
}
