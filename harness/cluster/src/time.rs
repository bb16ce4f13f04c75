//! Time within a run.

use std::time::Duration;

use serde::{Deserialize, Serialize};
use tracer::ClockError;

/// Nanoseconds since the run began.
pub type Nanos = u64;

/// Converts to nanoseconds. Saturates at about 36 years, so that sums do not overflow.
pub fn nanos(duration: Duration) -> Nanos {
    const LONGEST: Nanos = Nanos::MAX / 16;
    Nanos::try_from(duration.as_nanos()).unwrap_or(LONGEST).min(LONGEST)
}

/// The skew of a node's clock against the run's time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockSetting {
    /// The initial offset. Positive means ahead.
    pub offset_ns: i64,
    /// The drift in parts per billion. Positive means fast.
    pub rate_ppb: i64,
    /// A bound on the absolute skew.
    pub error_max_ns: Option<Nanos>,
}

impl ClockSetting {
    /// Lower rates are clamped to this, so that the clock still advances.
    pub const RATE_PPB_MIN: i64 = -999_000_000;
}

impl From<ClockSetting> for ClockError {
    fn from(ClockSetting { offset_ns, rate_ppb, error_max_ns }: ClockSetting) -> ClockError {
        ClockError { ahead_ns: offset_ns, rate_ppb, most_ns: error_max_ns }
    }
}
