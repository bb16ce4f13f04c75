//! The coordinator's timeouts and bounds.

use std::time::Duration;

/// The range of a client's back-off after a refusal.
pub const RETRY_PAUSE_MS: std::ops::Range<u64> = 5..25;
/// After this many back-offs, which suffice to find a leader, each further one is twice as long. It
/// stays within this fraction of the request timeout.
pub const PROMPT_BACK_OFFS: u32 = 4;
pub const BACK_OFF_DIVISOR: u64 = 4;

/// The number of leader hints that one operation follows without a back-off. It is bounded because
/// hints may form a cycle.
pub const HINTS_FOLLOWED_AT_ONCE: u32 = 2;

/// The grace period between SIGTERM and SIGKILL at shutdown.
pub const ORDERLY_STOP: Duration = Duration::from_secs(5);

/// The harness fails if a process has not exited this long after SIGKILL.
pub const KILL_TIMEOUT: Duration = Duration::from_secs(30);

/// The harness fails if pending starts, exits and SIGCONTs take longer than this after the last
/// heal.
pub const SETTLE_TIMEOUT: Duration = Duration::from_secs(60);

/// The harness fails if the driver takes longer than this to report the end of an abandoned
/// attempt.
pub const ABANDON_TIMEOUT: Duration = Duration::from_secs(30);

/// The operator's minimum request timeout. It is raised to two election timeouts if that is longer.
pub const OPERATOR_TIMEOUT: Duration = Duration::from_secs(1);
/// The pause between two requests of the operator.
pub const OPERATOR_PAUSE: Duration = Duration::from_millis(50);
/// How often the operator requests the desired membership again, while an earlier, indeterminate
/// request may still change it.
pub const MEMBERSHIP_REFRESH: Duration = Duration::from_secs(1);

/// Delay before the restart of a node that exited during a membership change.
pub const JOIN_RETRY: Duration = Duration::from_secs(1);

/// While lagging nodes catch up, the recovery limit is extended up to this factor.
pub const CATCH_UP_FACTOR: u64 = 4;

/// A shorter recovery limit does not shorten the wait for a silent node.
pub const SILENCE_MIN: Duration = Duration::from_secs(5);
/// The time between two samples of the stacks. Only what is stuck in both is reported.
pub const SAMPLE_INTERVAL: Duration = Duration::from_secs(1);
/// The requests for a JVM's thread dump within that interval. With virtual threads, the first only
/// starts its attach listener.
pub const DUMPS: u32 = 3;
/// A recovery limit below this is extended if the system is down or has served no client.
pub const EXTENDED_RECOVERY_BELOW: Duration = Duration::from_secs(120);

/// The maximum time between invocations during recovery, over all clients.
pub const RECOVERY_INTERVAL: Duration = Duration::from_millis(100);

/// The first invocations are this many times as frequent if a script has shown the recovery itself.
pub const PROMPT_PROBES: u64 = 10;

/// After the last heal, a client's next operation is delayed by at most this long to make up for
/// earlier rushed ones.
pub const RUSH_DELAY_MAX: Duration = Duration::from_secs(2);

/// The maximum extension of an expired fault that has had no effect yet.
pub const EFFECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Until a fault of its group has taken effect, the extension is at least this many operator
/// timeouts (8 election timeouts): enough for a restart and several elections.
pub const FIRST_EFFECT_FACTOR: u64 = 4;

/// How often an extended fault is checked for an effect.
pub const EFFECT_POLL: Duration = Duration::from_millis(50);

/// How long a rolling crash waits for earlier victims to recover, and how often it checks.
pub const TURN_TIMEOUT: Duration = Duration::from_secs(10);
pub const TURN_POLL: Duration = Duration::from_millis(50);

/// The number of healed faults whose late evidence is still recorded.
pub const HEALED_KEPT: usize = 64;

/// The number of answers after the last heal before the read-only phase begins.
pub const ANSWERS_BEFORE_READ_ONLY: u64 = 3;

/// The time limit for draining pending operations, and again for the final reads.
pub const FINAL_READS: Duration = Duration::from_secs(10);

/// The pause after a final operation that made no progress.
pub const FINAL_OP_PAUSE: Duration = Duration::from_millis(100);

/// That pause, and the factor on the back-off, if each attempt starts a process. With these, an
/// outage costs about as much CPU time as the workload.
pub const FINAL_COMMAND_PAUSE: Duration = Duration::from_secs(1);
pub const COMMAND_BACKOFF: u64 = 40;
/// The maximum number of contract breaches in the manifest.
pub const BREACHES_NOTED: usize = 20;

/// After a contract breach, a run ends once this many operations were indeterminate and none had a
/// definite outcome.
pub const INDETERMINATE_AFTER_BREACH_MAX: u64 = 5;

/// The minimum operation timeout after the last heal.
pub const HEALED_OP_TIMEOUT: Duration = Duration::from_secs(1);

/// Late replies after the last heal raise the operation timeout up to this. It leaves time for
/// another attempt within the recovery limit.
pub const SLOW_OP_TIMEOUT_MAX: Duration = Duration::from_secs(5);

/// An operation type that never succeeded is unsupported after this many rejections, if every node
/// has rejected it.
pub const REJECTIONS_BY_ALL: u64 = 10;
/// An operation type that never succeeded is unsupported after this many rejections, even if only
/// some nodes have rejected it.
pub const REJECTIONS_BY_SOME: u64 = 200;

/// A gap longer than this between two probes counts as overload of the host.
pub const PROBE_GAP: Duration = Duration::from_millis(500);
/// The maximum number of recorded overload intervals. Further overloads extend the last interval.
pub const OVERLOADS_KEPT: usize = 10_000;
/// Consecutive refusals after which the operator ignores a node that names itself as the leader.
pub const SELF_HINTS: u32 = 20;
/// The number of most recent indeterminate operations whose late replies are still checked.
pub const OVERDUE_MAX: usize = 4_096;

/// The first message id of local reads. The operator may share their client, and uses lower ids.
pub const FIRST_LOCAL_READ_ID: u64 = 1 << 32;

/// The time for final reads once crashes have left no quorum. Some systems still serve reads.
pub const READS_WITHOUT_QUORUM: Duration = Duration::from_secs(1);
