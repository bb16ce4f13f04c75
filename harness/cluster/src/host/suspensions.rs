//! Detects suspensions of the harness, such as a SIGSTOP or a paused virtual machine.
//!
//! The nodes may have been suspended too, so timing checks must allow for that time.

use std::time::{Duration, Instant};

use crate::manifest::Manifest;

pub use crate::manifest::Suspensions;

/// A longer gap between ticks is a suspension. The event loop always wakes sooner than this.
const SUSPENSION_MIN: Duration = Duration::from_millis(250);

/// Measures the gaps between iterations of the event loop.
pub struct SuspensionDetector {
    since: Instant,
    was_healed: bool,
    total: Suspensions,
}

impl SuspensionDetector {
    pub fn begin() -> SuspensionDetector {
        SuspensionDetector {
            since: Instant::now(),
            was_healed: false,
            total: Suspensions::default(),
        }
    }

    /// Marks an iteration. `is_healed`: whether the next gap begins after the last heal.
    pub fn tick(&mut self, is_healed: bool) {
        let gap = self.since.elapsed();
        self.add(gap, is_healed);
        self.since = Instant::now();
    }

    fn add(&mut self, gap: Duration, is_healed: bool) {
        if gap > SUSPENSION_MIN {
            let gap = u64::try_from(gap.as_nanos()).unwrap_or(u64::MAX);
            self.total.run_ns += gap;
            self.total.healed_ns += if self.was_healed { gap } else { 0 };
        }
        self.was_healed = is_healed;
    }

    /// Whether there was a suspension.
    pub fn is_any(&self) -> bool {
        self.total != Suspensions::default()
    }

    /// Records the suspensions in the manifest.
    pub fn note(&self, manifest: &mut Manifest) {
        if self.is_any() {
            manifest.internal.stood_still = Some(self.total);
        }
    }
}

/// The suspensions of a recorded run.
pub fn of(manifest: &Manifest) -> Suspensions {
    manifest.internal.stood_still.unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::manifest;

    #[test]
    fn a_suspension_belongs_to_the_phase_in_which_it_began() {
        let (mut detector, mut manifest) = (SuspensionDetector::begin(), manifest());
        detector.note(&mut manifest);
        assert_eq!(of(&manifest), Suspensions::default());
        for (gap_ms, is_healed) in [(2_000, false), (300, true), (100, true), (5_000, false)] {
            detector.add(Duration::from_millis(gap_ms), is_healed);
        }
        detector.note(&mut manifest);
        let (run_ns, healed_ns) = (7_300_000_000, 5_000_000_000);
        assert_eq!(of(&manifest), Suspensions { run_ns, healed_ns });
    }
}
