//! Detects CPU starvation from scheduler statistics.
//!
//! Timer latency is not enough: the kernel favours mostly idle threads over CPU-bound ones, so
//! nodes can starve on a busy machine while timers are punctual.

use std::fs;
use std::time::Duration;

use cluster::host::guardian::descendants_of;

/// CPU time and run-queue wait time of the run's threads.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Supply {
    ran: Duration,
    waited: Duration,
}

impl Supply {
    /// Sums over all descendant processes.
    pub(super) fn now() -> Supply {
        let own = std::process::id().cast_signed();
        let below = descendants_of(own).into_iter().map(|process| process.pid);
        let mut all = Supply::default();
        for pid in below.chain([own]) {
            let Ok(threads) = fs::read_dir(format!("/proc/{pid}/task")) else { continue };
            for thread in threads.filter_map(Result::ok) {
                let text = fs::read_to_string(thread.path().join("schedstat")).unwrap_or_default();
                let mut figures = text.split_ascii_whitespace().map(|figure| figure.parse().ok());
                if let (Some(Some(ran)), Some(Some(waited))) = (figures.next(), figures.next()) {
                    all.ran += Duration::from_nanos(ran);
                    all.waited += Duration::from_nanos(waited);
                }
            }
        }
        all
    }

    /// Whether threads were starved of CPU since `before`: their run-queue wait exceeds both three
    /// times their CPU time and a quarter of `passed`. Contention among the nodes alone stays below
    /// this, because with a few threads per CPU they wait no longer than they run.
    pub(super) fn is_short(self, before: Supply, passed: Duration) -> bool {
        let ran = self.ran.saturating_sub(before.ran);
        let waited = self.waited.saturating_sub(before.waited);
        waited > ran.saturating_mul(3) && waited > passed / 4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_is_starved_if_it_waits_far_more_than_it_runs() {
        let supply = |ran_ms, waited_ms| Supply {
            ran: Duration::from_millis(ran_ms),
            waited: Duration::from_millis(waited_ms),
        };
        let second = Duration::from_secs(1);
        let before = supply(5_000, 9_000);
        for (ran_ms, waited_ms, is_short) in [
            (0, 0, false),
            // Three nodes in a busy loop on two processors.
            (2_000, 1_000, false),
            // The nodes are mostly idle.
            (10, 100, false),
            // Other processes keep the machine busy.
            (150, 2_000, true),
        ] {
            let now = supply(5_000 + ran_ms, 9_000 + waited_ms);
            assert_eq!(now.is_short(before, second), is_short, "{ran_ms} {waited_ms}");
        }
        // The sums can decrease, because threads that have exited no longer count.
        assert!(!supply(0, 0).is_short(before, second));
    }

    #[test]
    fn schedstat_counts_the_cpu_time_of_this_process() {
        let deadline = std::time::Instant::now() + Duration::from_secs(30);
        // Sampling itself uses CPU time. Each pair is sampled anew, because the sum drops whenever
        // the thread of another test exits.
        let mut has_grown = false;
        while !has_grown && std::time::Instant::now() < deadline {
            let before = Supply::now();
            has_grown = Supply::now().ran > before.ran;
        }
        assert!(has_grown, "the CPU time never grew: {:?}", Supply::now());
    }
}
