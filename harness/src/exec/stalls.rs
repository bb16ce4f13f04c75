//! Schedules random stalls for a command whose duration and timeouts are unknown.
//!
//! A stall holds a thread at a code location (a site) while the others run, which widens race
//! windows. A token bucket limits the stall time, so that correct tests do not time out.

use std::time::Duration;

use cluster::nemesis::kinds::stall::{LENGTH_FACTOR, Stalls, Trap};
use cluster::nemesis::schedule::Pace;
use cluster::nemesis::schedule::follow_up::log_uniform;
use tracer::SiteWatch;
use workloads::random::Stream;

/// A seed's interval between stalls at known sites is within this factor of the longest stall.
const INTERVAL_SPREAD: u32 = 16;
/// Consecutive stalls would add up, and make correct tests time out. A token bucket therefore
/// limits the total stall time. Its capacity is the longest stall, and it refills by the elapsed
/// virtual time divided by this constant.
const REFILL_DIVISOR: u32 = 10;
/// Without enough tokens, a stall lasts the maximum duration divided by this.
const SHORT_DIVISOR: u32 = 16;

pub(super) struct Schedule {
    seed: u64,
    longest: Duration,
    /// When the token bucket is full again.
    refilled: Duration,
    /// Stalls at new sites have no initial delay: many tests end before virtual time advances.
    new: Stalls,
    counted: Stalls,
    waiting: Vec<Trap>,
    armed: Vec<Trap>,
}

impl Schedule {
    pub(super) fn new(seed: u64, longest: Duration) -> Schedule {
        let length = if longest.is_zero() { longest } else { Duration::MAX };
        let stalls = |interval| Stalls {
            kinds: Vec::new(),
            pace: Pace { length, interval, duration: longest },
            election_timeout: longest / LENGTH_FACTOR,
            op_timeout: longest,
            is_named: false,
        };
        let (least, most) = (longest / INTERVAL_SPREAD, longest.saturating_mul(INTERVAL_SPREAD));
        let interval = log_uniform(least, most, &mut Stream::new(seed, "exec-interval").at(0));
        let zero = Duration::ZERO;
        let (new, counted) = (stalls(zero), stalls(interval));
        let first = [new.at_new_site(seed, zero), counted.at_counted_site(seed, zero)];
        let waiting = first.into_iter().flatten().collect();
        Schedule { seed, longest, refilled: zero, new, counted, waiting, armed: Vec::new() }
    }

    /// Arms the traps that are due, and returns all watches. `sites` counts the command's sites.
    pub(super) fn advance(&mut self, now: Duration, sites: impl Fn() -> usize) -> Vec<SiteWatch> {
        self.armed.retain(|it| now < it.until);
        for mut trap in Vec::from_iter(self.waiting.extract_if(.., |it| it.at <= now)) {
            match &mut trap.watch {
                // Cap `one_in` at the number of sites. Otherwise the sample of a small program
                // would usually be empty.
                SiteWatch::New { one_in, .. } => match sites() as u32 {
                    0 => {}
                    sites => *one_in = sites.min(*one_in),
                },
                _ => self.waiting.extend(self.counted.at_counted_site(self.seed, now)),
            }
            self.armed.push(trap);
        }
        self.armed.iter().map(|it| it.watch.clone()).collect()
    }

    /// Disarms the trap of a hit, and returns the duration of its stall.
    pub(super) fn on_hit(&mut self, now: Duration, watch: &SiteWatch) -> Option<Duration> {
        let trap = self.armed.remove(self.armed.iter().position(|it| it.watch == *watch)?);
        let (mut lasts, ..) = self.new.episode(trap.seed);
        let spent = self.refilled.saturating_sub(now) / REFILL_DIVISOR + lasts;
        match spent <= self.longest {
            true => self.refilled = now + spent * REFILL_DIVISOR,
            false => lasts = self.longest / SHORT_DIVISOR,
        }
        if matches!(watch, SiteWatch::New { .. }) {
            self.waiting.extend(self.new.at_new_site(self.seed, now + lasts));
        }
        Some(lasts)
    }
}
