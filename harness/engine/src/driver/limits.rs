//! Limits of the real-time driver.

use std::time::Duration;

/// Capacity of the coordinator's event queue.
pub const EVENTS_MAX: usize = 4_096;

/// Events handled per batch.
pub const EVENTS_AT_ONCE: usize = 64;

/// Capacity of the message log's queue. Links block when it is full.
pub const MESSAGES_MAX: usize = 16_384;

/// The recorder sleeps this long after draining its queue, so that messages are batched.
pub const MESSAGES_GATHER: Duration = Duration::from_millis(25);

/// Capacity of a stdio node's input queue, which fills while the node is paused.
pub const NODE_LINES_MAX: usize = 65_536;

/// The longest interval between flushes of the records.
pub const FLUSH: Duration = Duration::from_millis(100);

/// Shutdown timeout of the guardian.
pub const GUARDIAN_END: Duration = Duration::from_secs(30);

/// Interval of health checks.
pub const POLL: Duration = Duration::from_millis(100);

/// Interval of `status` requests: a term regression is visible only until the leader's next
/// message.
pub const POLL_STATUS: Duration = Duration::from_millis(20);

/// The longest pause between two `setup` requests to a node.
pub const POLL_SETUP_MAX: Duration = Duration::from_secs(1);

/// Timeout of a health check.
pub const POLL_ANSWER: Duration = Duration::from_millis(1_000);

/// With `latency`, a health check may take this many mean latencies.
pub const POLL_HOPS: u64 = 20;

/// Timeout of a health check through a client program, which may have to reconnect.
pub const POLL_PROGRAM: Duration = Duration::from_secs(3);

/// Interval of load probes.
pub const PROBE: Duration = Duration::from_millis(50);

/// Sampling interval of the run-queue wait time.
pub const SUPPLY: Duration = Duration::from_secs(1);

/// Interval of progress updates.
pub const SHOW: Duration = Duration::from_millis(250);

/// Bytes at the end of a log that are searched for the cause of a crash. Go dumps every goroutine.
pub const LOG_TAIL_BYTES: u64 = 4096 << 10;

/// Less free space than this under the run directory excuses a node that exits.
pub const DISK_FREE_BYTES_MIN: u64 = 1 << 20;

/// Bytes kept for the outcome of a run whose disk fills up.
pub const RESERVED_BYTES: usize = 64 << 10;

/// How often node logs are polled in real time: the resolution of their times.
pub const MARK: Duration = Duration::from_millis(5);

/// The time that a JVM has to start its attach listener, and for each dump.
pub const ATTACH_TIMEOUT: Duration = Duration::from_secs(3);
