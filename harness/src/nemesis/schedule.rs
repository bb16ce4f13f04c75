//! When which fault is due: fixed by the seed, whatever the cluster does.
//!
//! Some faults wait for an event of the cluster ([`Moment`]) once their time has come. If the event does
//! not happen soon, they are injected without it.
//!
//! Faults begin at random intervals and last a random time, so that they overlap and the cluster
//! also sees quiet moments. Kinds are dealt from a shuffled deck that is shuffled anew when it is
//! empty: a run of some length sees each.

use std::collections::VecDeque;
use std::time::Duration;

use workloads::random::{Draw, Stream};

use super::FaultKind;
pub use super::due::{Due, DueMoment, Pace, Turn};
use super::heuristics::{Heuristic, Heuristics};
use super::moments::{Moment, ended_by, joined_at, led_to_by};
use super::relay::Relay;

/// Intervals and durations are drawn evenly between these multiples, in percent, of their mean.
const SPREAD_PERCENT: std::ops::Range<u64> = 25..176;
/// Share of faults that wait for a moment, where there are any.
const MOMENT_SHARE: f64 = 0.6;
/// Share of those that wait for the first such event; the others for a later one.
const FIRST_SHARE: f64 = 0.7;
/// Which occurrence of the event these faults wait for.
const MOMENT_COUNT: std::ops::Range<u64> = 2..6;
/// Share of those that come at the event itself; the others a little later.
const AT_ONCE_SHARE: f64 = 0.6;
/// Share of waiting faults that wait for what the fault before them leads to.
const FOLLOW_SHARE: f64 = 0.5;
/// Share of triggered faults that hit another node than the one that caused the event: the sender of
/// the message, or any node.
const SPARED_SHARE: f64 = 0.3;
/// Share of faults that join the one before them: they come with it, or a little later, and hit the same
/// node. A leader that is both cut off and paused still believes that it leads when it continues.
const JOINED_SHARE: f64 = 0.25;
/// Share of faults that end at a moment, if that comes before their time is up.
const ENDED_SHARE: f64 = 0.4;
/// Share of actions of operators whose node is killed soon after they began, and how soon, in microseconds.
const CRASH_SHARE: f64 = 0.7;
const CRASH_AFTER_US: std::ops::Range<u64> = 100..250_000;
/// Share of these crashes that hit all nodes.
const CRASH_OF_ALL_SHARE: f64 = 0.4;
/// How much later, in microseconds.
const AFTER_US: std::ops::Range<u64> = 100..30_000;
/// A fault that would last less than this before the end of the run is left out: it could not
/// show that it took effect.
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
        relay: None,
        row: VecDeque::new(),
        id: 0,
        at: Duration::ZERO,
    }
}

/// A schedule, drawn as it is asked for: that of a run of days has millions of faults.
#[derive(Clone, Debug)]
pub struct Schedule {
    times: Stream,
    shuffles: Stream,
    waits: Stream,
    kinds: usize,
    pace: Pace,
    moments: Vec<&'static Moment>,
    /// Kinds that have not had their turn.
    deck: Vec<usize>,
    /// Draws rows of crashes, if there are to be any.
    relay: Option<Relay>,
    /// What is left of such a row that has begun.
    row: VecDeque<Due>,
    /// Number of the next fault.
    id: u64,
    /// When the last one was due.
    at: Duration,
}

impl Schedule {
    /// The same with rows of crashes between other faults.
    pub fn with_relay(self, relay: Option<Relay>) -> Schedule {
        Schedule { relay, ..self }
    }
}

impl Iterator for Schedule {
    type Item = Due;

    fn next(&mut self) -> Option<Due> {
        if let Some(due) = self.row.pop_front() {
            return Some(due);
        }
        let (id, pace) = (self.id, self.pace);
        let mut draw = self.times.at(id);
        let at = self.at + around(pace.interval, &mut draw);
        let lasts = around(pace.duration, &mut draw).max(SHORTEST);
        if self.kinds == 0 || at + SHORTEST > pace.length {
            return None;
        }
        if let Some((row, end)) = self.relay.as_ref().and_then(|relay| relay.row(id, at, pace)) {
            (self.id, self.at, self.row) = (id + row.len() as u64, end, row);
            return self.row.pop_front();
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

/// Relates faults to the one before them. Some wait for an event that the earlier fault leads to, which may
/// happen only when that fault is healed; some join it.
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
    let mut before: Option<Due> = None;
    schedule.map(move |mut due| {
        if due.turn.is_some() {
            // The next fault does not follow this one either: the cluster is to recover first.
            before = None;
            return due;
        }
        if heuristics.has(Heuristic::EarlyHeal) {
            due.ends_with = end(kinds[due.kind], &moments, &mut ends.at(due.id));
        }
        let Some(before) = before.replace(due) else { return due };
        let mut draw = draws.at(due.id);
        let healed_after = (before.at + before.lasts).saturating_sub(due.at);
        let left = pace.length.saturating_sub(due.at + SHORTEST);
        let names = led_to_by(kinds[before.kind].group);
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
        if kinds[before.kind].group.is_none()
            && heuristics.has(Heuristic::ActionCrash)
            && draw.chance(CRASH_SHARE)
            && let Some(crash) = crash(&kinds, &mut draw)
        {
            // What operators do is rarely tried with a crash in the middle.
            (due.kind, due.moment, due.joins_after) = (crash.0, None, Some(crash.1));
            return due;
        }
        if joins && heuristics.has(Heuristic::Joins) {
            let at = joined_at(kinds[before.kind].group);
            let moment =
                at.and_then(|name| moments.iter().copied().find(|moment| moment.name == name));
            due.moment = moment.map(|moment| DueMoment {
                moment,
                count: 1,
                after: Duration::ZERO,
                spares_actor: true,
                patience: pace.interval.min(left),
            });
            // One that waits for a moment does so from the beginning of the fault that leads to it.
            due.joins_after = Some(if due.moment.is_some() { Duration::ZERO } else { after });
        }
        due
    })
}

/// The fault that interrupts what operators do, and how long after it began: the node crashes, or a little later
/// all of them do, as when the power fails.
fn crash(kinds: &[&'static FaultKind], draw: &mut Draw) -> Option<(usize, Duration)> {
    let of_all = draw.chance(CRASH_OF_ALL_SHARE);
    let after = Duration::from_micros(draw.range(CRASH_AFTER_US)) * if of_all { 10 } else { 1 };
    let name = if of_all { "kill-all" } else { "kill-one" };
    kinds.iter().position(|kind| kind.name == name).map(|kind| (kind, after))
}

/// What a fault waits for, if it does.
fn moment(moments: &[&'static Moment], patience: Duration, draw: &mut Draw) -> Option<DueMoment> {
    let waits = draw.chance(MOMENT_SHARE);
    let moment = *draw.pick(moments)?;
    let (first, later) = (draw.chance(FIRST_SHARE), draw.range(MOMENT_COUNT) as u32);
    let count = if first { 1 } else { later };
    let after = after(draw);
    let spares_actor = draw.chance(SPARED_SHARE);
    waits.then_some(DueMoment { moment, count, after, spares_actor, patience })
}

/// The event with which a fault of this kind ends, if any, and how long after it.
fn end(
    kind: &FaultKind,
    moments: &[&'static Moment],
    draw: &mut Draw,
) -> Option<(&'static Moment, Duration)> {
    let is_ended = draw.chance(ENDED_SHARE);
    let name = draw.pick(ended_by(kind.group))?;
    let moment = moments.iter().find(|moment| moment.name == *name)?;
    // Never at the event itself: it ends between two things that nodes do, and has shown itself by then.
    let after = Duration::from_millis(1) + Duration::from_micros(draw.range(AFTER_US));
    is_ended.then_some((*moment, after))
}

/// How long after an event a fault comes that it sets off.
fn after(draw: &mut Draw) -> Duration {
    let at_once = draw.chance(AT_ONCE_SHARE);
    let after = Duration::from_micros(draw.range(AFTER_US));
    if at_once { Duration::ZERO } else { after }
}

/// A time around this mean, in whole milliseconds, at least one.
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
    fn the_seed_fixes_it_and_faults_lie_within_the_run() {
        let one = schedule(5, 14, pace(60), &[]);
        assert_eq!(one, schedule(5, 14, pace(60), &[]));
        assert_ne!(one, schedule(6, 14, pace(60), &[]));
        assert!(one.iter().all(|due| due.at + due.lasts <= Duration::from_secs(60)));
        assert!(one.windows(2).all(|pair| pair[0].at <= pair[1].at));
        assert!(one.windows(2).any(|pair| pair[0].at + pair[0].lasts > pair[1].at), "no overlap");
    }

    #[test]
    fn a_minute_sees_every_kind() {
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
        let moments: Vec<&Moment> = super::super::moments::of_family("raft");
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
    fn some_faults_wait_for_what_the_one_before_them_leads_to() {
        let moments = super::super::moments::of_family("raft");
        let kinds = super::super::select(&["membership".into()]).unwrap();
        let drawn = schedule(1, kinds.len(), pace(600), &moments);
        let schedule = super::schedule(1, kinds.len(), pace(600), &moments);
        let due: Vec<Due> =
            follow(schedule, 1, kinds, moments.clone(), Heuristics::default()).collect();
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
    fn a_schedule_of_years_is_drawn_as_it_is_asked_for() {
        let years = pace(100_000_000);
        assert_eq!(super::schedule(1, 3, years, &[]).take(5).count(), 5);
    }

    #[test]
    fn no_kinds_no_faults() {
        assert!(schedule(1, 0, pace(60), &[]).is_empty());
        assert!(schedule(1, 3, pace(0), &[]).is_empty());
    }
}
