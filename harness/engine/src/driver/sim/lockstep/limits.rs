//! Limits of the lockstep driver.

use std::time::Duration;

use crate::coordinator::event::Nanos;

/// The maximum sync latency of the slowest disk.
pub const SYNC_MAX: Nanos = 128_000_000;

/// The number of disk speeds. Each is twice as fast as the previous one.
pub const DISK_SPEEDS: u64 = 10;

/// Wall-clock timeout of a step.
pub const STEP_TIMEOUT: Duration = Duration::from_secs(10);

/// Wall-clock timeout for starting and replying to `init`.
pub const INIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Wall-clock timeout from EOF to exit.
pub const EXIT: Duration = Duration::from_secs(5);

/// Wall-clock timeout from SIGKILL to exit.
pub const KILLED: Duration = Duration::from_secs(30);

/// [`STEP_TIMEOUT`] begins again after this many messages of a step. The work budget decides on a
/// step that keeps sending, whatever the speed of the host.
pub const MESSAGES_PER_TIMEOUT: u64 = 1_000;

/// Interval of health checks, in virtual time.
pub const HEALTH_INTERVAL: Nanos = 100_000_000;

/// [`HEALTH_INTERVAL`] for nodes with `status` but no traces. Their terms are known only from
/// `status`, and a term regression is visible only until the leader's next message.
pub const HEALTH_INTERVAL_UNTRACED: Nanos = 20_000_000;

/// How long a health check waits for a step to piggyback on.
pub const HEALTH_PIGGYBACK: Nanos = 60_000_000;

/// [`HEALTH_PIGGYBACK`] for nodes without traces.
pub const HEALTH_PIGGYBACK_UNTRACED: Nanos = 5_000_000;

/// Timeout of a health check.
pub const HEALTH_TIMEOUT: Nanos = 1_000_000_000;

/// A node with a crash point is killed after this long even if it takes no step.
pub const CRASH_POINT_TIMEOUT: Nanos = 60_000_000;

/// Wall-clock wait before killing a halted node, to detect that it kept running.
pub const HALT_GRACE: Duration = Duration::from_millis(1);

/// While waiting for nodes, the driver checks for process exits at this interval.
pub const POLL_INTERVAL: Duration = Duration::from_millis(200);
