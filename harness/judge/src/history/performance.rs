//! Client-side performance of a run: latency, throughput and the longest outage.

use checker::history::{Event, EventKind};
use rustc_hash::FxHashMap;
use serde_json::{Value as Json, json};

/// All times are run time, which is virtual in lockstep.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Performance {
    /// The median latency of successful operations.
    pub latency_ns_p50: u64,
    /// The p99 latency of successful operations.
    pub latency_ns_p99: u64,
    /// The longest interval without a successful operation, after the first fault took effect.
    pub outage_ns: u64,
    /// Successful operations per 1,000 seconds.
    pub ok_per_1000_s: u64,
}

impl Performance {
    /// Combines two concurrent workloads: the worse latencies and outage, and the total throughput.
    #[must_use]
    pub fn and(self, other: Performance) -> Performance {
        Performance {
            latency_ns_p50: self.latency_ns_p50.max(other.latency_ns_p50),
            latency_ns_p99: self.latency_ns_p99.max(other.latency_ns_p99),
            outage_ns: self.outage_ns.max(other.outage_ns),
            ok_per_1000_s: self.ok_per_1000_s + other.ok_per_1000_s,
        }
    }

    /// The entry for a verdict's `stats`.
    pub fn stats(self) -> Json {
        let ms = |ns: u64| (ns as f64 / 1e4).round() / 100.0;
        json!({
            "latency_ms_p50": ms(self.latency_ns_p50),
            "latency_ms_p99": ms(self.latency_ns_p99),
            "outage_ms": ms(self.outage_ns),
            "ok_per_second": self.ok_per_1000_s as f64 / 1e3,
        })
    }
}

/// Computes a [`Performance`] from a stream of events.
pub struct PerformanceMeter {
    first_effect_ns: Option<u64>,
    /// The invocation times of open operations, by process.
    begun: FxHashMap<i64, u64>,
    latencies: Latencies,
    first_ns: Option<u64>,
    last_ns: u64,
    last_ok_ns: u64,
    outage_ns: u64,
}

impl PerformanceMeter {
    /// Outages are measured from `first_effect_ns`, and not at all without it.
    pub fn new(first_effect_ns: Option<u64>) -> PerformanceMeter {
        PerformanceMeter {
            first_effect_ns,
            begun: FxHashMap::default(),
            latencies: Latencies::default(),
            first_ns: None,
            last_ns: 0,
            last_ok_ns: 0,
            outage_ns: 0,
        }
    }

    pub fn observe(&mut self, event: &Event, time_ns: u64) {
        self.first_ns.get_or_insert(time_ns);
        self.last_ns = self.last_ns.max(time_ns);
        if event.kind == EventKind::Invoke {
            self.begun.insert(event.process, time_ns);
            return;
        }
        let begun = self.begun.remove(&event.process);
        if event.kind == EventKind::Ok {
            if let Some(begun) = begun {
                self.latencies.add(time_ns.saturating_sub(begun));
            }
            self.end_outage(time_ns);
            self.last_ok_ns = time_ns;
        }
    }

    fn end_outage(&mut self, time_ns: u64) {
        if let Some(first_effect_ns) = self.first_effect_ns {
            let since = self.last_ok_ns.max(first_effect_ns);
            self.outage_ns = self.outage_ns.max(time_ns.saturating_sub(since));
        }
    }

    /// `None` if there was no event.
    pub fn stop(mut self) -> Option<Performance> {
        let first_ns = self.first_ns?;
        self.end_outage(self.last_ns);
        let length_ns = u128::from((self.last_ns - first_ns).max(1));
        let per_1000_s = u128::from(self.latencies.count) * 1_000_000_000_000 / length_ns;
        Some(Performance {
            latency_ns_p50: self.latencies.quantile(50),
            latency_ns_p99: self.latencies.quantile(99),
            outage_ns: self.outage_ns,
            ok_per_1000_s: u64::try_from(per_1000_s).unwrap_or(u64::MAX),
        })
    }
}

/// Mantissa bits per bucket, for a relative error of at most 1.6 %.
const PRECISION_BITS: u32 = 6;

/// A log-linear histogram, whose size is independent of the number of samples.
#[derive(Default)]
struct Latencies {
    buckets: Vec<u64>,
    count: u64,
}

impl Latencies {
    fn add(&mut self, ns: u64) {
        let at = bucket(ns);
        if self.buckets.len() <= at {
            self.buckets.resize(at + 1, 0);
        }
        self.buckets[at] += 1;
        self.count += 1;
    }

    /// The upper bound of the bucket that contains the percentile.
    fn quantile(&self, percent: u64) -> u64 {
        let rank = (self.count * percent).div_ceil(100).max(1);
        let mut seen = 0;
        for (at, count) in self.buckets.iter().enumerate() {
            seen += count;
            if seen >= rank {
                return end(at);
            }
        }
        0
    }
}

/// Each power of two is split into 64 buckets. Values below 128 are exact.
fn bucket(ns: u64) -> usize {
    let shift = (u64::BITS - ns.leading_zeros()).saturating_sub(PRECISION_BITS + 1);
    ((u64::from(shift) << PRECISION_BITS) + (ns >> shift)) as usize
}

/// The largest value of a bucket.
fn end(bucket: usize) -> u64 {
    let shift = ((bucket >> PRECISION_BITS) as u32).saturating_sub(1);
    let mantissa = bucket as u64 - (u64::from(shift) << PRECISION_BITS);
    (((u128::from(mantissa) + 1) << shift) - 1) as u64
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn quantiles_match_the_sorted_latencies() {
        let mut latencies = Latencies::default();
        assert_eq!(latencies.quantile(99), 0);
        (1..=1000).for_each(|ms| latencies.add(ms * 1_000_000));
        for (percent, exact) in [(50, 500e6), (99, 990e6), (100, 1000e6)] {
            let share = latencies.quantile(percent) as f64 / exact;
            assert!((1.0..1.017).contains(&share), "{percent} %: {share}");
        }
    }

    proptest! {
        #[test]
        fn buckets_are_contiguous_and_narrow(ns in any::<u64>(), small in 0..300u64) {
            for ns in [ns, small, ns >> 20] {
                let end = end(bucket(ns));
                prop_assert!(end >= ns && end - ns <= ns >> PRECISION_BITS);
                prop_assert_eq!(bucket(end), bucket(ns));
                prop_assert!(end == u64::MAX || bucket(end + 1) == bucket(ns) + 1);
            }
        }
    }

    /// The performance of operations that complete at these times, each after 1 ms.
    fn seen(first_effect_ms: Option<u64>, ended: &[(u64, EventKind)]) -> Performance {
        const MS: u64 = 1_000_000;
        let mut meter = PerformanceMeter::new(first_effect_ms.map(|ms| ms * MS));
        let event = |kind, process| Event {
            line: 1,
            process,
            kind,
            f: "read".into(),
            key: None,
            value: checker::value::Value::Null,
            failure: None,
        };
        for (process, (ms, kind)) in (0..).zip(ended) {
            meter.observe(&event(EventKind::Invoke, process), (ms - 1) * MS);
            meter.observe(&event(*kind, process), ms * MS);
        }
        meter.stop().unwrap()
    }

    #[test]
    fn an_outage_lasts_from_success_to_success_and_begins_with_a_fault() {
        use EventKind::{Fail, Info, Ok};
        let outage_ms = |first_effect, ended: &[_]| seen(first_effect, ended).outage_ns / 1_000_000;
        let ended = [(10, Ok), (500, Ok), (520, Fail), (900, Ok), (950, Info)];
        assert_eq!(outage_ms(None, &ended), 0, "no fault, no outage");
        assert_eq!(outage_ms(Some(5), &ended), 490);
        assert_eq!(outage_ms(Some(400), &ended), 400, "what came before it does not count");
        assert_eq!(outage_ms(Some(5), &[(10, Ok), (700, Fail)]), 690, "it lasts to the end");
    }

    #[test]
    fn throughput_counts_successes_only() {
        use EventKind::{Fail, Ok};
        let seen = seen(None, &[(1, Ok), (500, Fail), (2000, Ok)]);
        assert_eq!(seen.ok_per_1000_s, 1000);
        assert_eq!(seen.latency_ns_p50 / 10_000, 100, "1 ms");
    }
}
