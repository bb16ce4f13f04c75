//! Limits of the traced driver.

use crate::coordinator::event::Nanos;
pub use crate::driver::container::NODE_FOLDER as FOLDER;

/// Interval of health checks. It is long because each check costs a client request, and the status
/// is used only to aim faults and to sample the Raft log.
pub const HEALTH_INTERVAL: Nanos = 1_000_000_000;

/// The interval for nodes that use stdio or answer `status` themselves. Such a check is cheap, and
/// the cluster idles until the next one, both before the workload and after it.
pub const SHORT_HEALTH_INTERVAL: Nanos = 250_000_000;

/// A write to a full standard input is retried at least this often.
pub const FULL_PIPE_RETRY: Nanos = 5_000_000;

/// Timeout of a health check, long enough for a client library to reconnect.
pub const HEALTH_TIMEOUT: Nanos = 3_000_000_000;

/// A node with a crash point is killed after this much virtual time even if it performs no file
/// operation.
pub const CRASH_POINT_TIMEOUT: Nanos = 500_000_000;

/// Loopback latency.
pub const LOOPBACK: Nanos = 20_000;

/// Upper bound of client numbers. Health checks use a name beyond it.
pub const CLIENTS_MAX: usize = 100_000;

/// While a trace trigger is armed, trace files are polled at least this often.
pub const TRACE_POLL: Nanos = 1_000_000;
