//! Limits shared by the virtual-time drivers.

use std::time::Duration;

use cluster::net::Latency;

/// Network latency without faults. The minimum is the lookahead; arrivals are quantised so that a
/// step can batch them.
pub const LATENCY: Latency = Latency { min_ns: 300_000, max_ns: 700_000, grid_ns: 100_000 };

/// Wall-clock interval between flushes of the records.
pub const FLUSH: Duration = Duration::from_millis(100);

/// Batch size of the message log.
pub const MESSAGE_BATCH: usize = 1_024;

/// Wall-clock interval of progress updates.
pub const SHOW: Duration = Duration::from_millis(250);

/// Size limit of a transcript. Beyond it, repetitions are compared by digest only.
pub const TRANSCRIPT_BYTES_MAX: usize = 256 << 20;

/// How long an interrupt waits for the current turn to end.
pub const STOP: Duration = Duration::from_secs(1);

/// How long an interrupt waits for a traced thread that neither blocks nor produces output.
pub const BUSY_TURN: Duration = Duration::from_secs(2);
