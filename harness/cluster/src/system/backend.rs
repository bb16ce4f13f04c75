//! The backends that execute a run, and their capability table.
//!
//! A backend combines real or virtual time with a way to connect the nodes. They differ in the
//! faults that they can inject, and other code looks that up in this table.

use results::scenario::Mode;

/// How a run is executed. Real time and the tracer each have two transports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Backend {
    /// Real time, with a TCP proxy on every link.
    RealTimeTcp,
    /// Real time, with messages routed over standard input and output.
    RealTimeStdio,
    /// Virtual time, for nodes that implement the lockstep protocol.
    ProtocolLockstep,
    /// Virtual time, for unmodified binaries under ptrace.
    TracedLockstep,
    /// Like `TracedLockstep`, with messages routed over standard input and output.
    TracedStdio,
}

/// One column of the capability table.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capabilities {
    /// Time is virtual, and the seed determines the run.
    pub virtual_time: bool,
    /// The harness routes whole messages, so it needs no `peer_framing` to see them.
    pub routes_messages: bool,
    /// Single peer messages can be dropped, duplicated, reordered and replayed.
    pub message_faults: bool,
    /// Connections can be reset, left half-open, throttled, fragmented and corrupted.
    pub tcp_faults: bool,
    /// A partition drops the segments of the kernel's TCP, whose backoff outlasts the heal.
    pub tcp_backoff: bool,
    /// Each client has its own links, to which rules apply.
    pub client_links: bool,
    /// Writes and syncs can fail or block, and the files of a crashed node can be corrupted.
    pub disk_faults: bool,
    /// A node can be killed at a chosen point of its execution.
    pub crash_points: bool,
    /// Nodes can be sent SIGTERM, and can restart with another data directory or binary.
    pub restarts: bool,
    /// Syscalls are intercepted: crash points, power loss and `date` need no help from the node.
    pub intercepts_syscalls: bool,
    /// Random schedules use trace triggers. Scripts and observed systems use them on every backend.
    pub draws_trace_triggers: bool,
    /// Random schedules use message triggers. Scripts can use them on every backend.
    pub draws_message_triggers: bool,
    /// Random schedules include rolling crashes, which take seconds.
    pub draws_rolling_crashes: bool,
}

impl Backend {
    /// The columns of the capability table, in order.
    pub const ALL: [Backend; 5] = [
        Self::RealTimeTcp,
        Self::RealTimeStdio,
        Self::ProtocolLockstep,
        Self::TracedLockstep,
        Self::TracedStdio,
    ];

    /// The capability table.
    #[rustfmt::skip]
    pub fn capabilities(self) -> Capabilities {
        let column = self as usize;
        Capabilities {
            //                       tcp    stdio  protocol traced traced-stdio
            virtual_time:           [false, false, true,    true,  true ][column],
            routes_messages:        [false, true,  true,    false, true ][column],
            message_faults:         [true,  true,  true,    false, true ][column],
            tcp_faults:             [true,  false, false,   true,  false][column],
            tcp_backoff:            [true,  false, false,   false, false][column],
            client_links:           [true,  true,  true,    false, true ][column],
            disk_faults:            [false, false, true,    true,  true ][column],
            crash_points:           [false, false, true,    true,  true ][column],
            restarts:               [true,  true,  false,   true,  true ][column],
            intercepts_syscalls:    [false, false, false,   true,  true ][column],
            draws_trace_triggers:   [true,  true,  true,    false, true ][column],
            draws_message_triggers: [false, true,  true,    false, true ][column],
            draws_rolling_crashes:  [true,  true,  false,   true,  true ][column],
        }
    }

    /// Its name in `run.json` and other JSON.
    pub fn name(self) -> &'static str {
        match self {
            Backend::RealTimeTcp => "real-time-tcp",
            Backend::RealTimeStdio => "real-time-stdio",
            Backend::ProtocolLockstep => "protocol-lockstep",
            Backend::TracedLockstep => "traced-lockstep",
            Backend::TracedStdio => "traced-stdio",
        }
    }

    /// How messages and the manual call it.
    pub fn label(self) -> &'static str {
        match self {
            Backend::RealTimeTcp => "real time over TCP",
            Backend::RealTimeStdio => "real time over stdio",
            Backend::ProtocolLockstep => "lockstep without ptrace",
            Backend::TracedLockstep => "lockstep under ptrace",
            Backend::TracedStdio => "lockstep under ptrace over stdio",
        }
    }

    /// Whether the same seed gives the same run.
    pub fn is_deterministic(self) -> bool {
        self.capabilities().virtual_time
    }

    /// Whether nodes run under the tracer.
    pub fn is_traced(self) -> bool {
        self.capabilities().intercepts_syscalls
    }

    /// The backend of a mode. `needs_tracer` is true if the nodes do not implement the lockstep
    /// protocol.
    pub(super) fn of_mode(mode: Mode, needs_tracer: bool) -> Backend {
        match mode {
            Mode::Tcp => Backend::RealTimeTcp,
            Mode::Stdio => Backend::RealTimeStdio,
            Mode::Lockstep if needs_tracer => Backend::TracedLockstep,
            Mode::Lockstep => Backend::ProtocolLockstep,
        }
    }
}
