//! Bisects for the time at which the failure rate of branches rises.

use serde::Serialize;

use crate::search::statistics::Rate;

/// Bisection ends at an interval of this length, in ns.
const RESOLUTION: u64 = 1_000_000;

/// The failure rate of branches at one time of the run.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Probe {
    pub time: u64,
    #[serde(flatten)]
    pub rate: Rate,
}

/// Probes 0 and `end`, then bisects for the rate halfway between theirs, until `measure` gives up.
/// The rate need not be monotonic; then one of its crossings is found. Returns probes by time.
pub fn bisect(end: u64, mut measure: impl FnMut(u64) -> Option<Rate>) -> Vec<Probe> {
    let mut probes = Vec::new();
    let mut probe = |time| measure(time).inspect(|&rate| probes.push(Probe { time, rate }));
    if let Some(first) = probe(0)
        && let Some(last) = probe(end)
        && is_clear(first, last)
    {
        let threshold = first.share().midpoint(last.share());
        let (mut low, mut high) = (0, end.div_ceil(RESOLUTION));
        while high - low > 1 {
            let middle = u64::midpoint(low, high);
            match probe(middle * RESOLUTION) {
                Some(rate) if rate.share() < threshold => low = middle,
                Some(_) => high = middle,
                None => break,
            }
        }
    }
    probes.sort_by_key(|probe| probe.time);
    probes
}

/// The closest two probes with a clear rise between them, if any rise is significant.
pub fn rise(probes: &[Probe]) -> Option<(Probe, Probe)> {
    let pairs = probes.iter().flat_map(|from| probes.iter().map(move |to| (*from, *to)));
    let rises = pairs.filter(|(from, to)| from.time < to.time && is_clear(from.rate, to.rate));
    rises.clone().find(|(from, to)| is_significant(from.rate, to.rate))?;
    rises.min_by_key(|(from, to)| to.time - from.time)
}

/// With few samples, even a large rise is not significant.
fn is_clear(low: Rate, high: Rate) -> bool {
    is_significant(low, high) || high.share() - low.share() >= 0.5
}

/// Whether the 95 % confidence intervals are disjoint.
pub fn is_significant(low: Rate, high: Rate) -> bool {
    low.interval().1 < high.interval().0
}

#[cfg(test)]
mod tests {
    use workloads::random::Stream;

    use super::*;

    const END: u64 = 5_000_000_000;

    fn found(seed: u64, probability: impl Fn(u64) -> f64) -> Option<(Probe, Probe)> {
        let mut draw = Stream::new(seed, "branches").at(0);
        rise(&bisect(END, |time| {
            let mut rate = Rate::default();
            (0..16).for_each(|_| rate.add(draw.chance(probability(time))));
            Some(rate)
        }))
    }

    #[test]
    fn a_noisy_step_is_located() {
        for seed in 0..100 {
            let step = Stream::new(seed, "step").at(0).below(END);
            let (from, to) = found(seed, |time| if time > step { 0.95 } else { 0.05 }).unwrap();
            assert!((from.time..to.time).contains(&step), "seed {seed}");
            assert!(to.time - from.time <= 4 * RESOLUTION, "seed {seed}");
        }
    }

    #[test]
    fn a_constant_rate_has_no_rise() {
        assert!((0..100).filter(|&seed| found(seed, |_| 0.7).is_some()).count() <= 2);
    }
}
