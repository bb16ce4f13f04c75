//! What a check may use, watched: time, memory, and whether Ctrl-C was pressed.
//!
//! The checker accounts for what it holds itself and asks now and then whether to stop. Here the
//! clock is read for it, and also how much the whole process has grown, which no accounting of
//! parts can promise.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use results::evidence::{Budget, Evidence};
use results::{BudgetLimits, Check, ShouldStop};

/// Set by Ctrl-C while judging.
static INTERRUPTED: AtomicBool = AtomicBool::new(false);

/// Makes checks that are under way answer `unknown` as soon as they can.
pub fn interrupt() {
    INTERRUPTED.store(true, Ordering::Relaxed);
}

/// How often the memory of the process is looked at, at most.
const LOOK_EVERY: Duration = Duration::from_millis(50);

/// What ended a check.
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
    /// Gives this as the cause of an undecided check: in its evidence, and before its reason.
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

    /// In words, as the beginning of a reason.
    pub fn words(self) -> &'static str {
        match self {
            Ended::Time => "the time budget ended",
            Ended::Memory => "the memory budget ended",
            Ended::Interrupt => "the check was interrupted",
        }
    }
}

/// Watches one check. Once it has said stop, it says so for ever.
#[derive(Debug)]
pub struct Watch {
    began: Instant,
    limits: BudgetLimits,
    /// The process may hold so much, in bytes.
    resident_max: u64,
    next_look_ms: AtomicU64,
    /// 0 while nothing has ended, else an [`Ended`] and one.
    ended: AtomicU8,
}

impl Watch {
    /// From now on; `at_once` checks run beside each other, each with these limits.
    pub fn start(limits: BudgetLimits, at_once: usize) -> Arc<Watch> {
        let growth = limits.bytes.saturating_mul(at_once.max(1) as u64);
        Arc::new(Watch {
            began: Instant::now(),
            limits,
            resident_max: resident_bytes().unwrap_or(0).saturating_add(growth),
            next_look_ms: AtomicU64::new(0),
            ended: AtomicU8::new(0),
        })
    }

    /// When the watching began.
    pub fn began(&self) -> Instant {
        self.began
    }

    /// The limit for what the checker accounts for, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.limits.bytes
    }

    /// Whether the check is to end.
    pub fn should_stop(&self) -> bool {
        if self.ended().is_some() {
            return true;
        }
        let elapsed = self.began.elapsed();
        let ended = if INTERRUPTED.load(Ordering::Relaxed) {
            Ended::Interrupt
        } else if elapsed >= self.limits.time {
            Ended::Time
        } else if self.has_outgrown(elapsed) {
            Ended::Memory
        } else {
            return false;
        };
        // What ended first is reported.
        let _ =
            self.ended.compare_exchange(0, ended as u8 + 1, Ordering::Relaxed, Ordering::Relaxed);
        true
    }

    /// What ended, if anything did.
    pub fn ended(&self) -> Option<Ended> {
        match self.ended.load(Ordering::Relaxed) {
            0 => None,
            1 => Some(Ended::Time),
            2 => Some(Ended::Memory),
            _ => Some(Ended::Interrupt),
        }
    }

    /// For readers of files.
    pub fn for_reader(self: &Arc<Watch>) -> ShouldStop {
        let watch = Arc::clone(self);
        Arc::new(move || watch.should_stop())
    }

    fn has_outgrown(&self, elapsed: Duration) -> bool {
        let now_ms = u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX);
        if now_ms < self.next_look_ms.load(Ordering::Relaxed) {
            return false;
        }
        let next = now_ms.saturating_add(LOOK_EVERY.as_millis() as u64);
        self.next_look_ms.store(next, Ordering::Relaxed);
        // Where the system does not tell, the checker's own account is the limit.
        resident_bytes().is_some_and(|resident| resident > self.resident_max)
    }
}

/// Bytes of memory that the process holds, if the system tells.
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
    fn what_ended_is_told_and_stays() {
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
    fn the_process_has_some_memory() {
        assert!(resident_bytes().is_some_and(|bytes| bytes > 1 << 16));
    }
}
