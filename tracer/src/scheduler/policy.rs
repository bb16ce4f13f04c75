//! Scheduling policies. The seed selects the strategy and drives its choices.
//!
//! Some races need a preemption between two syscalls. A few priority changes find most of them
//! (PCT: probabilistic concurrency testing, Burckhardt et al., ASPLOS 2010).

use crate::random::Random;
use crate::time::Nanos;

/// PCT change points are drawn from this many initial syscalls.
const CALLS: usize = 150_000;
/// PCT change points per run.
const CHANGES: usize = 3;
/// A keyed thread keeps a low priority only until it blocks, so it needs more change points.
const CHANGE_ONE_IN: usize = 4_096;
const PREEMPT_ONE_IN: usize = 32;
/// One syscall in this many is delayed. The seed picks one of the values.
const DELAY_ONE_IN: [usize; 2] = [64, 512];
/// The minimum delay, and the maximums that the seed picks from.
const DELAY_NS_MIN: u64 = 50_000;
const DELAY_NS_MAX: [u64; 2] = [10_000_000, 100_000_000];

/// Random draws examined to compute a syscall budget.
const LOOKAHEAD_MAX: usize = 32;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum Strategy {
    /// No preemption; the next thread is chosen uniformly.
    #[default]
    RunUntilBlocked,
    /// Also preempts at random syscalls.
    RandomPreemption,
    /// Deschedules a thread at random syscalls while virtual time advances, as on an overloaded
    /// machine. Holds the inverse rate and the maximum delay.
    Delay(usize, u64),
    /// Runs the thread with the highest priority. At each of these syscall counts, the running
    /// thread drops to the lowest priority.
    Pct(Vec<u64>),
    /// PCT with keyed draws: priorities belong to the reasons for wakeups, and each syscall may be a
    /// change point.
    Priorities,
}

impl Strategy {
    /// The inverse rate of random preemptions and delays.
    fn one_in(&self) -> Option<usize> {
        match self {
            Strategy::RunUntilBlocked | Strategy::Pct(_) => None,
            Strategy::Priorities => Some(CHANGE_ONE_IN),
            Strategy::RandomPreemption => Some(PREEMPT_ONE_IN),
            Strategy::Delay(one_in, _) => Some(*one_in),
        }
    }

    /// Draws the decision at a preemption point.
    pub(super) fn decide(&self, random: &mut Random) -> Decision {
        if self.one_in().is_none_or(|it| random.below(it) != 0) {
            return Decision::Continue;
        }
        let Strategy::Delay(_, longest) = self else { return Decision::Preempt };

        // Approximately log-uniform.
        let doublings = (longest / DELAY_NS_MIN).ilog2() as usize + 1;
        let from = DELAY_NS_MIN << random.below(doublings);
        Decision::Delay(from + random.below(from as usize) as u64)
    }

    /// A lower bound on the number of times that [`Strategy::decide`] will let a thread continue.
    pub(super) fn quiet_calls(&self, random: &Random) -> u64 {
        let (Some(one_in), mut random) = (self.one_in(), random.clone()) else { return u64::MAX };
        (0..LOOKAHEAD_MAX).take_while(|_| random.below(one_in) != 0).count() as u64
    }

    /// Consumes the draws of some of those.
    pub(super) fn skip(&self, random: &mut Random, calls: u64) {
        random.skip(self.one_in().map_or(0, |_| calls));
    }
}

/// The decision at a preemption point.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Decision {
    Continue,
    /// The thread stays runnable.
    Preempt,
    /// The thread is descheduled for this long.
    Delay(Nanos),
}

#[derive(Default)]
pub(crate) struct Policy {
    pub(super) rule: Strategy,
    /// The stream that all threads of a machine without keys share.
    random: Random,
    /// The lowest priority assigned so far.
    lowest: u64,
}

impl Policy {
    pub(crate) fn new(seed: u64) -> Policy {
        let mut random = Random::new(seed);
        let mut delay_random = Random::new(!seed);
        let rule = match random.below(4) {
            // A separate stream, so that this draw does not perturb the other strategies.
            _ if delay_random.below(8) < 3 => {
                let (one_in, longest) = (delay_random.below(2), delay_random.below(2));
                Strategy::Delay(DELAY_ONE_IN[one_in], DELAY_NS_MAX[longest])
            }
            0 => Strategy::RandomPreemption,
            1 => {
                let changes = (0..CHANGES).map(|_| random.below(CALLS) as u64);
                Strategy::Pct(changes.collect())
            }
            _ => Strategy::RunUntilBlocked,
        };
        Policy { rule, random, lowest: 1 << 32 }
    }

    /// Caps delays at `most`, or at twice the minimum delay if that is greater.
    pub(crate) fn limit_delays(&mut self, most: Nanos) {
        if let Strategy::Delay(_, longest) = &mut self.rule {
            *longest = (most / 2).clamp(DELAY_NS_MIN, *longest);
        }
    }

    /// The CPU count reported to tracees. With one CPU many runtimes avoid parallelism.
    pub(crate) fn processors(&self) -> u32 {
        if self.rule == Strategy::RunUntilBlocked { 1 } else { 4 }
    }

    /// The priority of a new thread.
    pub(crate) fn priority(&mut self) -> u64 {
        (1 << 32) + (self.random.next() >> 32)
    }

    /// Decides at the preemption point of the `call`-th syscall. May lower `priority`.
    pub(crate) fn before_call(&mut self, call: u64, priority: &mut u64) -> Decision {
        if matches!(&self.rule, Strategy::Pct(changes) if changes.contains(&call)) {
            self.lowest -= 1;
            *priority = self.lowest;
            return Decision::Preempt;
        }
        self.rule.decide(&mut self.random)
    }

    /// A lower bound on the number of syscalls, starting at `call`, that [`Policy::before_call`]
    /// will let through without a preemption or delay.
    pub(crate) fn calls_until_preemption(&self, call: u64) -> u64 {
        let Strategy::Pct(changes) = &self.rule else { return self.rule.quiet_calls(&self.random) };
        let changes = changes.iter().filter(|change| **change >= call);
        changes.min().map_or(u64::MAX, |change| change - call)
    }

    /// Keeps the strategy, and draws its further decisions from this seed.
    pub(crate) fn reseed(&mut self, seed: u64) {
        self.random = Random::new(seed);
    }

    /// Consumes the random draws of syscalls that bypassed the tracer.
    pub(crate) fn skip(&mut self, calls: u64) {
        self.rule.skip(&mut self.random, calls);
    }

    /// Picks among runnable threads, given by priority. `current` ran last and was not preempted.
    pub(crate) fn choose(&mut self, ready: &[u64], current: Option<usize>) -> usize {
        match (&self.rule, current) {
            (Strategy::Pct(_), _) => {
                let highest = ready
                    .iter()
                    .enumerate()
                    .max_by_key(|(at, priority)| (**priority, std::cmp::Reverse(*at)));
                highest.map_or(0, |(at, _)| at)
            }
            (_, Some(current)) => current,
            (_, None) if ready.len() == 1 => 0,
            (_, None) => self.random.below(ready.len()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(rule: Strategy) -> Policy {
        Policy { rule, random: Random::new(1), lowest: 1 << 32 }
    }

    #[test]
    fn seeds_use_all_rules() {
        let rules: Vec<Strategy> = (0..40).map(|seed| Policy::new(seed).rule).collect();
        assert!(
            rules.contains(&Strategy::RandomPreemption)
                && rules.contains(&Strategy::RunUntilBlocked)
        );
        assert!(rules.iter().any(|rule| matches!(rule, Strategy::Delay(..))));
        assert!(
            rules
                .iter()
                .any(|rule| matches!(rule, Strategy::Pct(changes) if changes.len() == CHANGES))
        );
    }

    #[test]
    fn pct_runs_the_highest_priority_until_a_change_point() {
        let mut by_priority = of(Strategy::Pct(vec![7]));
        let mut priorities = [5 << 32, 9 << 32, 6 << 32];
        assert_eq!(by_priority.choose(&priorities, Some(0)), 1);
        assert_eq!(by_priority.before_call(6, &mut priorities[1]), Decision::Continue);
        assert_eq!(by_priority.before_call(7, &mut priorities[1]), Decision::Preempt);
        assert_eq!(by_priority.choose(&priorities, None), 2);
        assert!(priorities[1] < by_priority.priority());
    }

    #[test]
    fn patched_syscalls_do_not_change_the_schedule() {
        let rules = [
            Strategy::RandomPreemption,
            Strategy::Delay(64, 10_000_000),
            Strategy::Pct(vec![700, 5, 90]),
            Strategy::RunUntilBlocked,
        ];
        for rule in rules {
            let (mut requested, mut spared) = (of(rule.clone()), of(rule));
            let slices = (0..1_000).map(|call| requested.before_call(call, &mut 0));
            let mut call = 0;
            let mut same = Vec::new();
            while call < 1_000 {
                // Sometimes the budget is not used up.
                let made = spared.calls_until_preemption(call).min(1_000 - call).min(1 + call % 40);
                spared.skip(made);
                same.extend((0..made).map(|_| Decision::Continue));
                call += made;
                if call < 1_000 {
                    same.push(spared.before_call(call, &mut 0));
                    call += 1;
                }
            }
            assert!(slices.eq(same));
        }
    }

    #[test]
    fn strategies_preempt_at_their_rates() {
        let mut plain = of(Strategy::RunUntilBlocked);
        assert_eq!(plain.choose(&[1, 2, 3], Some(2)), 2);
        let chosen: std::collections::BTreeSet<usize> =
            (0..50).map(|_| plain.choose(&[1, 2, 3], None)).collect();
        assert_eq!(chosen.len(), 3);
        let mut one_in = of(Strategy::RandomPreemption);
        let ways = (0..3_200)
            .filter(|call| one_in.before_call(*call, &mut 0) == Decision::Preempt)
            .count();
        assert!((50..200).contains(&ways), "{ways}");
        let mut held = of(Strategy::Delay(64, 10_000_000));
        let slices: Vec<Decision> = (0..6_400).map(|call| held.before_call(call, &mut 0)).collect();
        let held = slices.iter().filter_map(|decision| match decision {
            Decision::Delay(time) => Some(*time),
            _ => None,
        });
        let held: Vec<u64> = held.collect();
        assert!((50..200).contains(&held.len()), "{}", held.len());
        assert!(held.iter().all(|time| (DELAY_NS_MIN..20_000_000).contains(time)));
    }
}
