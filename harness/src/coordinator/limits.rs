//! Limits of the coordinator, named.

use std::time::Duration;

/// Pause of a client before it tries again where it was refused, at least and (exclusive) at most.
pub const RETRY_PAUSE_MS: std::ops::Range<u64> = 5..25;

/// Hints followed at once within one operation; later ones are followed after a pause, because
/// nodes may point at each other.
pub const HINTS_FOLLOWED_AT_ONCE: u32 = 2;

/// A node that was asked to stop and has not is killed after this long.
pub const ORDERLY_STOP: Duration = Duration::from_secs(5);

/// After a kill, the kernel may take this long to end the process before the harness gives up.
pub const KILL: Duration = Duration::from_secs(30);

/// Processes that are to start, to end or to continue may take this long, all in all, when
/// everything is healed; after that the harness gives up.
pub const SETTLE: Duration = Duration::from_secs(60);

/// The end of a try that was given up may take this long to be reported before the harness gives
/// itself up: only an error of its own explains it.
pub const ABANDON: Duration = Duration::from_secs(30);

/// The operator waits at least this long for an answer (two election timeouts, if that is longer),
/// pauses after a request, and asks anew for members that an earlier request may still change.
pub const OPERATOR: Duration = Duration::from_secs(1);
pub const OPERATOR_PAUSE: Duration = Duration::from_millis(50);
pub const ASSERT: Duration = Duration::from_secs(1);

/// Delay before the restart of a node that exited during a membership change.
pub const JOIN_RETRY: Duration = Duration::from_secs(1);

/// A wait for progress is extended while nodes that are behind catch up, up to this many times
/// its limit.
pub const CATCH_UP_FACTOR: u64 = 4;

/// While progress is waited for, clients of a limited rate begin operations at least this often,
/// all together.
pub const RECOVERY_INTERVAL: Duration = Duration::from_millis(100);

/// After the last heal, a client waits at most this long for turns that it took early.
pub const BORROWED_TURNS: Duration = Duration::from_secs(2);

/// A link fault that was due to be healed and has met no message yet stays in force until it has,
/// up to this long.
pub const EFFECT_PATIENCE: Duration = Duration::from_secs(5);

/// Until a fault of its group has taken effect, it stays up to this many request timeouts of the
/// operator (8 election timeouts), if that is longer: enough for a restart and several elections.
pub const FIRST_EFFECT_FACTOR: u64 = 4;

/// How often such a fault is asked for what it did.
pub const EFFECT_POLL: Duration = Duration::from_millis(50);

/// Where nodes crash in turn, the next crash waits up to this long for the nodes before it to return, and
/// looks at them this often.
pub const TURN_PATIENCE: Duration = Duration::from_secs(10);
pub const TURN_POLL: Duration = Duration::from_millis(50);

/// Healed faults whose late evidence is still taken.
pub const HEALED_KEPT: usize = 64;

/// Operations answered after the last heal before clients only read.
pub const BEFORE_CALM: u64 = 3;

/// How long operations under way may take to end before the last reads, and how long the last
/// reads may be retried.
pub const FINAL_READS: Duration = Duration::from_secs(10);

/// The pause after a final operation that made no progress.
pub const LOOK_PAUSE: Duration = Duration::from_millis(100);

/// Contract breaches noted of a run; more are of no further use.
pub const BREACHES_NOTED: usize = 20;

/// Where nodes break the contract, the run ends after so many operations of unknown outcome if none
/// had another.
pub const NOT_UNDERSTOOD: u64 = 5;

/// After the last heal clients wait for an answer at least this long, however short their patience was.
pub const HEALED_OP_TIMEOUT: Duration = Duration::from_secs(1);

/// Rejections after which an operation type that never succeeded is unsupported: if all nodes
/// rejected it, and if only some did.
pub const REJECTIONS_BY_ALL: u64 = 10;
pub const REJECTIONS_BY_SOME: u64 = 200;

/// A longer time without a probe counts as overload of the host.
pub const PROBE_GAP: Duration = Duration::from_millis(500);
/// Intervals of overload that are recorded. Further ones extend the last.
pub const OVERLOADS_KEPT: usize = 10_000;
/// Consecutive refusals after which the operator ignores a node that names itself as the leader.
pub const SELF_HINTS: u32 = 20;
