//! The rate at which the guided search finds new states, which shows whether it has saturated.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use cluster::words::plural;
use serde::Serialize;

/// The maximum number of intervals in a plot.
const INTERVALS_MAX: u64 = 12;
/// The width of the longest bar.
const BAR_MAX: f64 = 40.0;

/// Explains the plot.
pub const LEGEND: &str = "A state is a situation of the protocol, a kind of log line, or a sequence of messages or \
    file operations. Only runs without a failure count, and the bars are logarithmic. Once few states are new, change the faults, \
    options or workload instead of soaking longer. The search builds on earlier runs, so the failure rates are not those of \
    independent seeds.";

/// The field `discovery` of `summary.json`.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Discovery {
    /// Runs that forked from an earlier one.
    pub branches: u64,
    /// The length of each interval, in seconds.
    pub interval_s: u64,
    /// States that no earlier run had reached, per interval since the soak began.
    pub new_states: Vec<u64>,
}

impl Discovery {
    /// Buckets the new states of each second into intervals between two Unix timestamps.
    pub fn new(
        by_second: &BTreeMap<u64, u64>,
        branches: u64,
        began_ms: u64,
        ended_ms: u64,
    ) -> Discovery {
        let began = began_ms / 1_000;
        let seconds = (ended_ms / 1_000).saturating_sub(began).max(1);
        let interval_s = seconds.div_ceil(INTERVALS_MAX);
        let mut new_states = vec![0_u64; seconds.div_ceil(interval_s) as usize];
        for (second, count) in by_second {
            let at = (second.saturating_sub(began) / interval_s).min(new_states.len() as u64 - 1);
            new_states[at as usize] = new_states[at as usize].saturating_add(*count);
        }
        Discovery { branches, interval_s, new_states }
    }

    pub fn headline(&self) -> String {
        let sum = |counts: &[u64]| counts.iter().copied().fold(0, u64::saturating_add);
        let late = &self.new_states[self.new_states.len() / 2..];
        let (all, late) = (plural(sum(&self.new_states), "state"), sum(late));
        format!(
            "{all} discovered, {late} in the second half; {} forked from earlier ones",
            plural(self.branches, "run")
        )
    }

    /// A bar per interval. The scale is logarithmic, because the first runs find most states.
    pub fn plot(&self) -> String {
        let size = |count: u64| (count as f64).ln_1p();
        let most = self.new_states.iter().copied().max().unwrap_or(0).max(1);
        let mut out = String::new();
        for (at, count) in (0..).zip(&self.new_states) {
            let s = at * self.interval_s;
            let from = format!("{}:{:02}:{:02}", s / 3_600, s / 60 % 60, s % 60);
            let bar = "█".repeat((BAR_MAX * size(*count) / size(most)).ceil() as usize);
            let _ = writeln!(out, "{}", format!("{from:>9} {count:>7} {bar}").trim_end());
        }
        out
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_state_is_in_one_interval_whatever_the_clock_did() {
        let counts = [(5, 1), (100, 99), (111, 9), (135, 2), (9_999, 1)].into();
        let discovery = Discovery::new(&counts, 1, 100_000, 136_000);
        assert_eq!(discovery.interval_s, 3);
        assert_eq!(discovery.new_states, [100, 0, 0, 9, 0, 0, 0, 0, 0, 0, 0, 3]);
        assert_eq!(
            discovery.headline(),
            "112 states discovered, 3 in the second half; 1 run forked from earlier ones"
        );
        let bars: Vec<_> = discovery.plot().lines().map(|it| it.matches('█').count()).collect();
        assert_eq!(bars[..4], [40, 0, 0, 20]);
        assert_eq!(Discovery::new(&counts, 1, 7_000, 0).new_states, [112]);
    }
}
