//! Follow-ups: additional faults on a node that has just voted, truncated its log, installed a
//! snapshot or changed its configuration.
//!
//! The node's state is then in transition. Unlike a scheduled fault, a follow-up is dropped if its
//! event does not occur, and it may end within the protocol round that it interrupts.

use std::time::Duration;

use results::fault_group::Group;
use workloads::random::{Draw, Stream};

use super::SHORTEST;
use super::due::{Due, DueMoment, Pace};
use super::moments::Moment;
use crate::nemesis::FaultKind;

/// The moments at which a Raft node's state is in transition. For other protocol families, every
/// moment counts as a transition.
const TRANSITIONS: &[&str] = &[
    "candidate",
    "vote-durable",
    "leader-elected",
    "truncated",
    "catching-up",
    "snapshot-arrives",
    "snapshot-installed",
    "members-changed",
    "handed-over",
];
/// The transitions that occur only about once per run. Most seeds watch for them, and trigger a
/// follow-up at the first occurrence rather than the second.
const RARE: &[&str] =
    &["truncated", "snapshot-arrives", "snapshot-installed", "members-changed", "handed-over"];
const RARE_SHARE: f64 = 0.9;
/// Faults that hit one chosen node.
const AIMED: &[&str] = &[
    "kill-one",
    "kill-one",
    "pause-one",
    "partition-one",
    "partition-one-way",
    "partition-minority",
    "delay-node",
    "delay-one-way",
];
/// Each seed draws one of these values as the probability of watching each common transition.
/// Faults at every election would leave the cluster no time to reach the rare transitions.
const WATCHED_SHARES: [f64; 3] = [0.1, 0.3, 0.7];
/// A transition triggers at most one follow-up in this many fault intervals.
const SLOT_INTERVALS: u32 = 2;
/// Share of faults from [`AIMED`]; the others are from the run's kinds.
const AIMED_SHARE: f64 = 0.7;
/// Share of follow-ups without a delay after the event.
const AT_ONCE_SHARE: f64 = 0.5;
/// Share of follow-ups that wait for the second such event.
const SECOND_SHARE: f64 = 0.3;
/// Share of follow-ups with [`DueMoment::spares_actor`].
const SPARED_SHARE: f64 = 0.2;
/// Share of kills, pauses and partitions that are brief. They last at least the mean duration
/// divided by [`BRIEFEST`].
const BRIEF_SHARE: f64 = 0.3;
const BRIEFEST: u32 = 100;

/// The kinds for follow-ups.
#[derive(Clone, Default)]
pub struct FaultPool {
    /// First the aimed kinds, then those of the run.
    pub kinds: Vec<&'static FaultKind>,
    aimed: usize,
}

impl FaultPool {
    /// `allowed`: all kinds that the scenario selects. `focused`: the run's subset of them.
    pub fn new(allowed: &[&'static FaultKind], focused: &[&'static FaultKind]) -> FaultPool {
        let find = |name: &&str| allowed.iter().copied().find(|kind| kind.name == *name);
        let mut kinds: Vec<_> = AIMED.iter().filter_map(find).collect();
        let aimed = kinds.len();
        kinds.extend(focused);
        FaultPool { kinds, aimed }
    }

    /// A fault that is due at `at`; `None` without kinds.
    fn fault(&self, at: Duration, pace: Pace, draw: &mut Draw) -> Option<Due> {
        let is_aimed = draw.chance(AIMED_SHARE) && self.aimed > 0;
        let among = if is_aimed { 0..self.aimed } else { self.aimed..self.kinds.len() };
        let kind = *draw.pick(&Vec::from_iter(among))?;
        let may_be_brief =
            matches!(self.kinds[kind].group, Some(Group::Kill | Group::Pause | Group::Partition));
        let lasts = match draw.chance(BRIEF_SHARE) && may_be_brief {
            true => log_uniform(pace.duration / BRIEFEST, pace.duration / 2, draw),
            false => log_uniform(pace.duration / 2, pace.duration.saturating_mul(2), draw),
        };
        let (moment, joins_after, ends_with, turn) = (None, None, None, None);
        Some(Due { id: 0, at, lasts, kind, moment, joins_after, ends_with, turn })
    }
}

/// The follow-ups of a seed, in order of time. Each waits for its moment for at most
/// `SLOT_INTERVALS` fault intervals.
pub fn draw(
    seed: u64,
    pool: FaultPool,
    moments: &[&'static Moment],
    pace: Pace,
) -> impl Iterator<Item = Due> + use<> {
    let mut watched = moments.to_vec();
    if watched.iter().any(|it| TRANSITIONS.contains(&it.name)) {
        watched.retain(|it| TRANSITIONS.contains(&it.name));
    }
    let mut choice = Stream::new(seed, "follow-up-moments").at(0);
    let share = choice.pick(&WATCHED_SHARES).copied().unwrap_or(0.0);
    watched.retain(|it| choice.chance(if RARE.contains(&it.name) { RARE_SHARE } else { share }));
    let draws = Stream::new(seed, "follow-ups");
    let slot = pace.interval.saturating_mul(SLOT_INTERVALS).max(Duration::from_millis(1));
    (0_u64..).map_while(move |number| {
        let moment = *watched.get(number.checked_rem(watched.len() as u64)? as usize)?;
        let at = slot.checked_mul(u32::try_from(number / watched.len() as u64).ok()?)?;
        let patience = pace.length.checked_sub(at.checked_add(SHORTEST)?)?.min(slot);
        let mut draw = draws.at(number);
        let fault = pool.fault(at, pace, &mut draw)?;
        let delay = shortly(&mut draw);
        let after = if draw.chance(AT_ONCE_SHARE) { Duration::ZERO } else { delay };
        let count = 1 + u32::from(draw.chance(SECOND_SHARE) && !RARE.contains(&moment.name));
        let spares_actor = draw.chance(SPARED_SHARE);
        let moment = Some(DueMoment { moment, count, after, spares_actor, patience });
        Some(Due { moment, ..fault })
    })
}

/// A delay between about one message latency and one heartbeat interval.
pub fn shortly(draw: &mut Draw) -> Duration {
    log_uniform(Duration::from_micros(200), Duration::from_millis(50), draw)
}

/// A log-uniform duration from `least` to `most`, in whole microseconds. It uses integers, because
/// `powf` differs between platforms.
pub fn log_uniform(least: Duration, most: Duration, draw: &mut Draw) -> Duration {
    let micros = |it: Duration| u64::try_from(it.as_micros()).unwrap_or(u64::MAX / 2).max(1);
    let (least, most) = (micros(least), micros(most));
    let from = least << draw.below((most / least).max(2).ilog2().into());
    let to = if from > most / 4 { most } else { from * 2 };
    Duration::from_micros(draw.range(from..to.max(from + 1)))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::super::moments;
    use super::*;
    use crate::nemesis::select;

    const PACE: Pace = Pace {
        length: Duration::from_secs(4),
        interval: Duration::from_millis(300),
        duration: Duration::from_millis(500),
    };

    #[test]
    fn follow_ups_wait_for_transitions_and_use_only_the_selected_kinds() {
        let kinds = select(&["pause".into(), "transfer".into()]).unwrap();
        let pool = FaultPool::new(&kinds, &kinds);
        let (mut awaited, mut briefest) = (BTreeSet::new(), Duration::MAX);
        for seed in 0..50 {
            let all: Vec<Due> =
                draw(seed, pool.clone(), &moments::of_family("raft"), PACE).collect();
            assert!(all.is_sorted_by_key(|due| due.at));
            for due in all {
                let wait = due.moment.unwrap();
                assert!(kinds.iter().any(|kind| kind.name == pool.kinds[due.kind].name));
                assert!(due.at + wait.patience + SHORTEST <= PACE.length);
                awaited.insert(wait.moment.name);
                briefest = briefest.min(due.lasts);
            }
        }
        assert_eq!(awaited, TRANSITIONS.iter().copied().collect());
        assert!(briefest < Duration::from_millis(10), "{briefest:?}");
    }

    #[test]
    fn most_seeds_follow_up_on_the_first_of_each_rare_transition() {
        let kinds = select(&["kill".into()]).unwrap();
        let seeds_awaiting = |name: &str| {
            let awaits = |seed: &u64| {
                let all =
                    draw(*seed, FaultPool::new(&kinds, &kinds), &moments::of_family("raft"), PACE);
                let first = all.filter_map(|due| due.moment).find(|it| it.moment.name == name);
                first.is_some_and(|it| it.count == 1)
            };
            (0..200).filter(awaits).count()
        };
        for name in ["truncated", "snapshot-installed", "members-changed"] {
            assert!(seeds_awaiting(name) > 160, "{name}");
        }
        assert!(seeds_awaiting("candidate") < 100);
    }

    #[test]
    fn follow_ups_need_kinds_and_moments() {
        let kinds = select(&["kill".into()]).unwrap();
        for seed in 0..10 {
            assert_eq!(draw(seed, FaultPool::new(&kinds, &kinds), &[], PACE).count(), 0);
            assert_eq!(
                draw(seed, FaultPool::default(), &moments::of_family("raft"), PACE).count(),
                0
            );
        }
    }

    #[test]
    fn log_uniform_durations_stay_in_their_range() {
        let stream = Stream::new(1, "test");
        for (at, (least, most)) in (0..3_000).zip([(1, 2), (5, 250), (3, 1 << 50)].iter().cycle()) {
            let range = Duration::from_micros(*least)..Duration::from_micros(*most);
            assert!(range.contains(&log_uniform(range.start, range.end, &mut stream.at(at))));
        }
    }
}
