//! Bisects for the time at which the failure rate of forks rises.
//!
//! A *fork* repeats a failing run up to some time, and then continues with a new seed. The rise
//! therefore locates the event that made the failure likely. Each rate is estimated from a sample
//! of forks (a *probe*), so a rise is also tested for significance.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use judge::triage::statistics::Rate;
use serde::Serialize;

/// Bisection ends at an interval of this length, in ns.
const RESOLUTION: u64 = 1_000_000;
/// The number of times that the survey probes, and its forks at each.
const SURVEY_PROBES: usize = 5;
const SURVEY_SAMPLES: u32 = 2;

/// The failure rate of forks at one time of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Probe {
    pub time: u64,
    #[serde(flatten)]
    pub rate: Rate,
}

/// A probe and a later one, between which the failure rate may rise.
#[derive(Clone, Copy, Debug)]
pub struct Rise {
    pub from: Probe,
    pub to: Probe,
}

/// The forks of one probe.
#[derive(Clone, Copy, Default)]
struct Sample {
    rate: Rate,
    /// Includes the inconclusive forks, which `rate` omits.
    tried: u32,
}

/// The probes so far, each with the number of forks that it has tried.
struct Sampler<M> {
    samples: u32,
    workers: u32,
    measure: M,
    probes: BTreeMap<u64, Sample>,
}

impl<M: FnMut(u64, Range<u32>) -> Option<Rate>> Sampler<M> {
    /// Runs the forks that start at `time`, and returns their failure rate. With a `threshold`,
    /// stops once the remaining forks cannot move the rate across it.
    fn probe(&mut self, time: u64, threshold: Option<f64>) -> Option<Rate> {
        loop {
            let Sample { rate, tried } = self.probes.get(&time).copied().unwrap_or_default();
            let left = self.samples - tried;
            let needed = threshold.map_or(left, |threshold| {
                let most = rate.runs + left;
                let failures = (threshold * f64::from(most)).ceil() as u32;
                let passes = (most + 1 - failures).saturating_sub(rate.runs - rate.failed);
                passes.min(failures.saturating_sub(rate.failed))
            });
            let end = tried + needed.next_multiple_of(self.workers).min(left);
            if end == tried {
                return Some(rate);
            }
            let rate = rate.and((self.measure)(time, tried..end)?);
            self.probes.insert(time, Sample { rate, tried: end });
        }
    }

    fn probes(&self) -> Vec<Probe> {
        self.probes.iter().map(|(&time, &Sample { rate, .. })| Probe { time, rate }).collect()
    }

    /// A coarse bisection comes first, so that a small budget still says something. The exact one
    /// mostly probes the same times, and reuses these forks.
    fn survey(&mut self, end: u64) -> Option<()> {
        let (mut low, mut high) = (0, end.div_ceil(RESOLUTION));
        for _ in 0..SURVEY_PROBES {
            let middle = u64::midpoint(low, high);
            let rate = (self.measure)(middle * RESOLUTION, 0..SURVEY_SAMPLES)?;
            self.probes.insert(middle * RESOLUTION, Sample { rate, tried: SURVEY_SAMPLES });
            *(if rate.failed < rate.runs { &mut low } else { &mut high }) = middle;
        }
        Some(())
    }

    fn bisect(&mut self, end: u64) -> Option<()> {
        if self.workers < self.samples {
            self.survey(end)?;
        }

        let (first, last) = (self.probe(0, None)?, self.probe(end, None)?);
        let threshold = is_clear(first, last).then(|| first.share().midpoint(last.share()))?;
        let (mut low, mut high) = (0, end.div_ceil(RESOLUTION));
        let mut probed = BTreeSet::from([0, end]);
        while high - low > 1 {
            let middle = u64::midpoint(low, high);
            probed.insert(middle * RESOLUTION);
            let is_below = self.probe(middle * RESOLUTION, Some(threshold))?.share() < threshold;
            *(if is_below { &mut low } else { &mut high }) = middle;
        }
        self.probes.retain(|time, _| probed.contains(time));

        // A sample that was stopped early is biased. Complete the samples on which the reported
        // rise and its significance are based.
        loop {
            let probes = self.probes();
            let cited = [rise(&probes)?, significant_rise(&probes)?];
            let mut times = cited.into_iter().flat_map(|Rise { from, to }| [from.time, to.time]);
            self.probe(times.find(|time| self.probes[time].tried < self.samples)?, None)?;
        }
    }
}

/// Measures the failure rate at times 0 and `end`, then bisects for the time at which it is halfway
/// between the two, until `measure` gives up. Each probe has `samples` forks, and each call of
/// `measure` runs at most `workers` of them. If the rate is not monotonic, one of its crossings is
/// found. Returns the probes in order of time.
pub fn bisect(
    end: u64,
    samples: u32,
    workers: u32,
    measure: impl FnMut(u64, Range<u32>) -> Option<Rate>,
) -> Vec<Probe> {
    let mut sampler = Sampler { samples, workers, measure, probes: BTreeMap::new() };
    sampler.bisect(end);
    sampler.probes()
}

/// The closest two probes with a clear rise between them, if any rise is significant.
pub fn rise(probes: &[Probe]) -> Option<Rise> {
    significant_rise(probes)?;
    let rises = pairs(probes).filter(|Rise { from, to }| is_clear(from.rate, to.rate));
    rises.min_by_key(|Rise { from, to }| to.time - from.time)
}

/// The two adjacent probes between which the pooled rates rise the most, if they rise clearly. Each
/// has the pooled rate of its side.
pub fn trend(probes: &[Probe]) -> Option<Rise> {
    let pooled = |side: &[Probe]| side.iter().fold(Rate::default(), |sum, it| sum.and(it.rate));
    let splits = (1..probes.len()).map(|at| {
        let (before, after) = probes.split_at(at);
        Rise {
            from: Probe { rate: pooled(before), ..probes[at - 1] },
            to: Probe { rate: pooled(after), ..probes[at] },
        }
    });
    let misfits = |Rise { from, to }: &Rise| from.rate.failed + to.rate.runs - to.rate.failed;
    splits.filter(|Rise { from, to }| is_clear(from.rate, to.rate)).min_by_key(misfits)
}

/// The significant rise with the most runs.
fn significant_rise(probes: &[Probe]) -> Option<Rise> {
    let rises = pairs(probes).filter(|Rise { from, to }| is_significant(from.rate, to.rate));
    rises.max_by_key(|Rise { from, to }| from.rate.runs + to.rate.runs)
}

/// All pairs of a probe and a later probe.
fn pairs(probes: &[Probe]) -> impl Iterator<Item = Rise> {
    let all =
        probes.iter().flat_map(|from| probes.iter().map(move |to| Rise { from: *from, to: *to }));
    all.filter(|Rise { from, to }| from.time < to.time)
}

/// Whether a rise is significant or at least 50 percentage points. The second condition is needed
/// because, with few samples, even a large rise is not significant.
fn is_clear(low: Rate, high: Rate) -> bool {
    is_significant(low, high) || high.share() - low.share() >= 0.5
}

/// Whether the 95 % confidence intervals are disjoint.
pub fn is_significant(low: Rate, high: Rate) -> bool {
    let (_, upper_bound) = low.interval();
    let (lower_bound, _) = high.interval();
    upper_bound < lower_bound
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    const END: u64 = 5_000_000_000;

    fn found(seed: u64, probability: impl Fn(u64) -> f64) -> Option<Rise> {
        let mut draw = Stream::new(seed, "branches").at(0);
        rise(&bisect(END, 16, 2, |time, numbers| {
            Some(numbers.map(|_| draw.chance(probability(time))).collect())
        }))
    }

    #[test]
    fn a_noisy_step_is_located() {
        for seed in 0..100 {
            let step = Stream::new(seed, "step").at(0).below(END);
            let Rise { from, to } =
                found(seed, |time| if time > step { 0.95 } else { 0.05 }).unwrap();
            assert!((from.time..to.time).contains(&step), "seed {seed}");
            assert!(to.time - from.time <= 4 * RESOLUTION, "seed {seed}");
        }
    }

    #[test]
    fn curtailed_samples_probe_the_same_times_with_fewer_runs() {
        for seed in 0..100 {
            let fails = |time: u64, number: u32| {
                let mut draw = Stream::new(seed, "branches").at(time + u64::from(number));
                draw.chance(time as f64 / END as f64)
            };
            let [curtailed, whole] = [1, 12].map(|workers| {
                bisect(END, 12, workers, |time, numbers| {
                    Some(numbers.map(|it| fails(time, it)).collect())
                })
            });
            assert!(
                curtailed.iter().map(|it| it.time).eq(whole.iter().map(|it| it.time)),
                "seed {seed}"
            );
            assert!(curtailed.iter().any(|it| it.rate.runs < 12), "seed {seed}");
            let Rise { from, to } = rise(&curtailed).unwrap();
            assert!(whole.contains(&from) && whole.contains(&to), "seed {seed}");
        }
    }

    #[test]
    fn a_rise_is_significant_in_whole_samples() {
        let mut rises = 0;
        for seed in 0..2_000 {
            let mut draw = Stream::new(seed, "branches").at(0);
            let mut probes = bisect(END, 12, 1, |time, numbers| {
                Some(numbers.map(|_| draw.chance(0.25 + 0.5 * time as f64 / END as f64)).collect())
            });
            if rise(&probes).is_some() {
                rises += 1;
                probes.retain(|it| it.rate.runs == 12);
                assert!(significant_rise(&probes).is_some(), "seed {seed}");
            }
        }
        assert!(rises > 100, "{rises}");
    }

    #[test]
    fn a_budget_of_one_sample_narrows_the_time_to_an_eighth() {
        let (step, mut left) = (END / 3, 6_usize);
        let probes = bisect(END, 6, 1, |time, numbers| {
            left = left.checked_sub(numbers.len())?;
            Some(numbers.map(|_| time > step).collect())
        });
        let Rise { from, to } = trend(&probes).unwrap();
        assert!((from.time..to.time).contains(&step) && to.time - from.time <= END / 8);
    }

    #[test]
    fn a_constant_rate_has_no_rise() {
        assert!((0..100).filter(|&seed| found(seed, |_| 0.7).is_some()).count() <= 2);
    }
}
