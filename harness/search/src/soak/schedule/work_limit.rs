//! Bounds the work of a run by that of the earlier ones, so that no run takes most of a soak.
//!
//! Work is counted in syscalls, because machine load must not decide a verdict.

use std::collections::BTreeMap;

/// A run may make this multiple of the 90th percentile.
const FACTOR: u64 = 4;
/// With fewer runs than this, the limit is proportionally higher.
const SAMPLES_MIN: u64 = 10;
/// Some seconds of CPU time. A cheaper run is not worth an undecided verdict.
const SYSCALLS_MIN: u64 = 400_000;

/// The runs by their syscalls, which are rounded up to three significant bits.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct WorkLimit {
    runs: BTreeMap<u64, u64>,
}

impl WorkLimit {
    pub fn add(&mut self, syscalls: u64) {
        let step = 1 << syscalls.max(8).ilog2().saturating_sub(2);
        *self.runs.entry(syscalls.div_ceil(step).saturating_mul(step)).or_default() += 1;
    }

    /// The limit of the next run; `None` before the first.
    pub fn limit(&self) -> Option<u64> {
        let (runs, mut cheaper) = (self.runs.values().sum::<u64>(), 0);
        let (p90, _) = self.runs.iter().find(|(_, count)| {
            cheaper += **count;
            cheaper * 10 >= runs * 9
        })?;

        let limit = p90.saturating_mul(FACTOR * SAMPLES_MIN) / runs.min(SAMPLES_MIN);
        Some(limit.max(SYSCALLS_MIN))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_limit_tightens_with_the_sample_and_ignores_rare_storms() {
        let limit = |runs: &[(u64, usize)]| {
            let mut work_limit = WorkLimit::default();
            let all = runs.iter().flat_map(|it| std::iter::repeat_n(it.0 << 20, it.1));
            all.for_each(|it| work_limit.add(it));
            work_limit.limit().map(|it| it >> 20)
        };

        assert_eq!([limit(&[]), limit(&[(1, 1)]), limit(&[(1, 5)])], [None, Some(40), Some(8)]);
        assert_eq!(limit(&[(1, 18), (64, 2)]), Some(4));
        assert_eq!(limit(&[(1, 17), (4, 3)]), Some(16), "frequent costly runs raise it");
    }
}
