//! Limits of the machine.

use std::time::Duration;

/// CPU time without an intercepted syscall after which a thread is checked for a spin loop.
pub const SPIN_TIME: Duration = Duration::from_millis(100);
/// Maximum number of instructions single-stepped to detect a spin loop.
pub const STEPS_MAX: usize = 10_000;

/// The single-step limit at the first watchdog interrupt, when the thread is usually just
/// computing.
pub(crate) const STEPS_FIRST: usize = 2_500;
/// Watchdog interrupts after which a CPU-bound thread is preempted.
pub(crate) const WORK_INTERRUPTS_MAX: u32 = 20;
/// The same for a thread that runs more than [`TIGHT_LOOP_MAX`] distinct instructions. It probably
/// waits for nothing, as in the generation of an RSA key, and a preemption would not repeat.
pub(crate) const COMPUTATION_INTERRUPTS_MAX: u32 = 80;
pub(crate) const TIGHT_LOOP_MAX: usize = 200;
/// Traps of a debugger that take only a small part of [`SPIN_TIME`].
pub(crate) const NEGLIGIBLE_TRAPS: u64 = 100;
/// Consecutive forced preemptions after which the run fails.
pub(crate) const PREEMPTED_MAX: u32 = 10;
/// Initial backoff of a spinning thread, in virtual time. It doubles each time.
pub(crate) const SPIN_NS: u64 = 1_000_000;
/// Maximum backoff, and the delay of a preempted CPU-bound thread.
pub(crate) const SPIN_NS_MAX: u64 = 100_000_000;
/// Consecutive futile wakeups of a mutex's waiter after which the spinning owner yields to it.
pub(crate) const STARVED_ROUNDS_MAX: u32 = 4;
/// Consecutive polls with a zero timeout after which a thread is busy-polling.
pub(crate) const BUSY_POLLS: u64 = 8;
/// Polls without other syscalls or a wait between them, after which a thread may be idle.
pub(crate) const IDLE_POLLS: u32 = 128;
/// A poll with a timeout counts as this many. A thread with other work would not offer to wait.
pub(crate) const WAITING_POLL_WEIGHT: u32 = 8;
/// `read` may bypass the tracer, so only one syscall in this many is examined, and counts for all.
pub(crate) const READ_SAMPLE_CALLS: u32 = 61;
/// The first delay of an idle thread. It doubles up to [`TURN_NS`].
pub(crate) const IDLE_NS: u64 = 100_000;
/// Repetitions of `sched_yield`, or of `stat` for one file, after which a thread is busy-waiting.
pub(crate) const BUSY_WAITS: u64 = 2_000;
/// The growth of a busy-waiting thread's delay per repetition.
pub(crate) const BUSY_WAIT_STEP_NS: u64 = 10_000;
/// Syscalls within one second of virtual time after which a busy loop is reported.
pub(crate) const BUSY_LOOP_CALLS: u64 = 400_000;
/// Real time for which a thread may block in an unintercepted syscall.
pub const SLICE_MAX: Duration = Duration::from_secs(20);
/// Timeouts of a keyed machine expire at multiples of this, which is Linux's default timer slack.
pub const TICK_NS: u64 = 50_000;
/// The same in a Go process, whose netpoller has this resolution.
pub(crate) const GO_TICK_NS: u64 = 1_000_000;
/// Virtual cost of a clock read in a machine without keys, so that busy-waits on the clock terminate.
pub(crate) const CLOCK_READ_NS: u64 = 50;
/// Clock reads between two intercepted syscalls after which a thread yields.
pub(crate) const LOOKS_MAX: u64 = 1_000;
/// The same as a prime. A coarse clock advances only at such a yield, which must therefore reach
/// each read of a loop in turn.
pub(crate) const PRIME_LOOKS_MAX: u64 = 1_009;
/// Minimum sleep. Runtime monitors that wake every few microseconds would otherwise dominate the
/// cost. nanosleep(2) permits oversleeping.
pub(crate) const SLEEP_NS_MIN: u64 = 1_000_000;
/// Syscalls per time slice after which a thread is preempted.
pub(crate) const TURN_CALLS_MAX: u32 = 10_000;
/// `close` calls per time slice after which a thread is preempted. The limit is high because some
/// programs close every descriptor up to `RLIMIT_NOFILE`, which differs between machines.
pub(crate) const TURN_CHANGES_MAX: u32 = 1_000_000;
/// Delay of a thread that has exhausted its time slice: about the real cost of its syscalls, so that
/// a busy loop of some virtual seconds ends in reasonable time.
pub const TURN_NS: u64 = 10_000_000;
/// Delay of a thread that keeps an interrupted run from ending.
pub(crate) const ABANDONED_NS: u64 = 60_000_000_000;
/// Initial interval at which a stalled goroutine checks whether Go's runtime wants it to yield.
pub(crate) const GO_STALL_POLL_NS: u64 = 2_000_000;
/// The maximum of that interval.
pub(crate) const GO_STALL_POLL_NS_MAX: u64 = 20_000_000;
/// Virtual cost of `sched_yield`.
pub(crate) const YIELD_NS: u64 = 1_000;
/// Send window: maximum bytes in flight per connection and direction.
pub(crate) const WINDOW_BYTES: usize = 4 << 20;
/// Bytes read from a connection or pipe at once.
pub const READ_BYTES: usize = 64 << 10;
/// The first ephemeral port.
pub(crate) const PORT_FIRST: u16 = 40_000;
/// Virtual duration of an AIO request that does not sync.
pub(crate) const AIO_NS: u64 = 50_000;
/// Size of a file's undo records beyond which power loss leaves the file intact.
pub(crate) const UNSYNCED_BYTES_MAX: u64 = 256 << 20;
/// Bytes of data in a file with a writable shared mapping beyond which power loss leaves the file
/// intact. Each sync has to compare all of that data.
pub(crate) const MAPPED_BYTES_MAX: u64 = 64 << 20;
/// Files with unsynced data or shared mappings per program. Each holds a descriptor open.
pub(crate) const UNSYNCED_FILES_MAX: usize = 1_000;
/// Unsynced directory operations per program. Each holds descriptors open; older ones persist.
pub(crate) const ENTRY_CHANGES_MAX: usize = 200;
/// Bytes of a read or write that the journal compares.
pub(crate) const HASHED_BYTES_MAX: usize = 64 << 10;
/// Maximum distinct caveats per machine. The limit applies separately to caveats that may break
/// determinism and to all others.
pub const CAVEATS_MAX: usize = 100;
/// Files outside its directories that are reported per host and kind of access.
pub(crate) const OUTSIDE_PATHS_MAX: usize = 8;
