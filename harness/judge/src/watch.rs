//! Enforces a check's time and memory budgets, and Ctrl-C.
//!
//! The checker accounts for its own allocations, and polls whether to stop. This module answers
//! those polls by reading the clock. It also measures the growth of the process's RSS, which the
//! checker's accounting cannot bound.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use results::evidence::{Budget, Evidence};
use results::{BudgetLimits, Check, ShouldStop};

/// Set by Ctrl-C while judging.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes running checks return `unknown` as soon as possible.
pub fn interrupt() {
    INTERRUPTED.store(true, Ordering::Relaxed);
}

/// The minimum interval between two measurements of the RSS.
const RSS_INTERVAL: Duration = Duration::from_millis(50);

/// The reason why a check was stopped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ended {
    Time,
    Memory,
    /// Ctrl-C.
    Interrupt,
}

/// Whether a larger budget may decide an undecided check.
pub fn is_out_of_budget(check: &Check) -> bool {
    Evidence::of(check).exhausted.is_some()
}

impl Ended {
    /// Records this cause in an undecided check's evidence, and prepends it to the reason.
    pub fn explain(self, mut check: Check) -> Check {
        check.reason = format!("{} {}", self.words(), check.reason);
        check.add_evidence(|it| {
            it.exhausted = match self {
                Ended::Time => Some(Budget::Time),
                Ended::Memory => Some(Budget::Memory),
                Ended::Interrupt => None,
            }
        });
        check
    }

    /// The start of an undecided check's reason.
    pub fn words(self) -> &'static str {
        match self {
            Ended::Time => "the time budget ended",
            Ended::Memory => "the memory budget ended",
            Ended::Interrupt => "the check was interrupted",
        }
    }
}

/// Monitors the budget of one check. A stop is permanent.
#[derive(Debug)]
pub struct Watch {
    began: Instant,
    limits: BudgetLimits,
    /// The limit on the process's RSS, in bytes.
    resident_max: u64,
    next_rss_ms: AtomicU64,
    /// 0 until the check is stopped, then the [`Ended`] discriminant plus one.
    ended: AtomicU8,
}

impl Watch {
    /// Starts the clock. The RSS limit allows for `at_once` concurrent checks with these limits.
    pub fn start(limits: BudgetLimits, at_once: usize) -> Arc<Watch> {
        let growth = limits.bytes.saturating_mul(at_once.max(1) as u64);
        Arc::new(Watch {
            began: Instant::now(),
            limits,
            resident_max: resident_bytes().unwrap_or(0).saturating_add(growth),
            next_rss_ms: AtomicU64::new(0),
            ended: AtomicU8::new(0),
        })
    }

    /// A monitor of the same budget that also ends after this time from now.
    pub fn within(&self, time: std::time::Duration) -> Arc<Watch> {
        let time = self.limits.time.min(self.began.elapsed() + time);
        let limits = BudgetLimits { time, ..self.limits };
        Arc::new(Watch { limits, next_rss_ms: AtomicU64::new(0), ended: AtomicU8::new(0), ..*self })
    }

    /// The time of [`Watch::start`].
    pub fn began(&self) -> Instant {
        self.began
    }

    /// The limit on the memory that the checker accounts for, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.limits.bytes
    }

    /// Whether the check must stop.
    pub fn should_stop(&self) -> bool {
        if self.ended().is_some() {
            return true;
        }
        let elapsed = self.began.elapsed();
        let ended = if INTERRUPTED.load(Ordering::Relaxed) {
            Ended::Interrupt
        } else if elapsed >= self.limits.time {
            Ended::Time
        } else if self.exceeds_memory(elapsed) {
            Ended::Memory
        } else {
            return false;
        };
        // The first cause wins.
        let _ =
            self.ended.compare_exchange(0, ended as u8 + 1, Ordering::Relaxed, Ordering::Relaxed);
        true
    }

    /// The cause of the stop, if any.
    pub fn ended(&self) -> Option<Ended> {
        match self.ended.load(Ordering::Relaxed) {
            0 => None,
            1 => Some(Ended::Time),
            2 => Some(Ended::Memory),
            _ => Some(Ended::Interrupt),
        }
    }

    /// [`Watch::should_stop`] as a callback for file readers.
    pub fn for_reader(self: &Arc<Watch>) -> ShouldStop {
        let watch = Arc::clone(self);
        Arc::new(move || watch.should_stop())
    }

    fn exceeds_memory(&self, elapsed: Duration) -> bool {
        let now_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        if now_ms < self.next_rss_ms.load(Ordering::Relaxed) {
            return false;
        }
        let next = now_ms.saturating_add(RSS_INTERVAL.as_millis() as u64);
        self.next_rss_ms.store(next, Ordering::Relaxed);
        // Without /proc, only the checker's own accounting applies.
        resident_bytes().is_some_and(|resident| resident > self.resident_max)
    }
}

/// The process's RSS, if /proc provides it.
fn resident_bytes() -> Option<u64> {
    let status = std::fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    line.trim().strip_suffix("kB")?.trim().parse::<u64>().ok()?.checked_mul(1024)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(time: Duration, bytes: u64) -> BudgetLimits {
        BudgetLimits { time, bytes }
    }

    #[test]
    fn the_cause_of_a_stop_is_reported() {
        let long = Duration::from_secs(3_600);
        let watch = Watch::start(limits(long, u64::MAX), 1);
        assert!(!watch.should_stop() && watch.ended().is_none());

        let watch = Watch::start(limits(Duration::ZERO, u64::MAX), 1);
        assert!(watch.for_reader()());
        assert_eq!(watch.ended(), Some(Ended::Time));

        let mut watch = Watch::start(limits(long, 1 << 40), 2);
        Arc::get_mut(&mut watch).unwrap().resident_max = 1;
        assert!(watch.should_stop());
        assert_eq!(watch.ended(), Some(Ended::Memory));
    }

    #[test]
    fn the_rss_can_be_read() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 16));
    }
}
