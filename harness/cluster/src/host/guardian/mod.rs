//! The guardian: the ancestor of a run's nodes, unless they run under the tracer.
//!
//! It is the harness's own binary, executed as a single-threaded child in its own session and
//! connected by a socket pair. It starts and signals nodes, and reports their state changes. When
//! the socket closes, for any reason, it kills its descendants until it has no children left.
//!
//! Guarantees:
//! - **A signal reaches every process of its node.** Each node has its own subreaper; see `reaper`.
//! - **Events are confirmed by the kernel.** `Stopped`, `Continued` and `Exited` are sent only
//!   after `wait` or `/proc` has shown the change.
//! - **Pid reuse is harmless.** A process is signalled through a pidfd, after a check of its start
//!   time.
//! - **No process of an incarnation survives its `Exited`**, so no daemon holds a port at the next
//!   start. Exceptions are counted in `descendants_lingering`.
//! - **No node outlives the harness.** In [`Mode::Namespace`], the guardian is init of a pid
//!   namespace, so the kernel kills all processes inside when it exits. In [`Mode::Subreaper`], the
//!   reapers kill their nodes if the guardian dies, and the harness, also a subreaper, kills the
//!   rest.
//!
//! Limits: in [`Mode::Subreaper`], a node's descendants survive if harness, guardian and reaper all
//! get SIGKILL at once. Without root, so does one that a set-user-ID program gave another user.
//!
//! Setting [`MODE_VARIABLE`] to `namespace` or `subreaper` forces a mode. By default, the namespace
//! is tried first.

mod family;
mod fds;
mod handle;
mod init;
mod isolation;
mod message;
mod process;
mod reaper;
mod signals;
mod spawn;
mod supervise;
mod sweep;

pub use family::kill_tree;
pub use fds::{receive as receive_with, send as send_with};
pub use handle::{Guardian, GuardianError, NodePipes, Options};
pub use init::{SUBCOMMAND, main, run_if_asked};
pub use message::{
    ExitStatus, Exited, GuardianCommand, GuardianEvent, Mode, NodeNetwork, NodeSignal, StartNode,
};
pub use process::{Process, descendants_of, process_table};
pub use sweep::{SweepReport, become_subreaper};

/// Environment variable that forces the guardian's [`Mode`].
pub const MODE_VARIABLE: &str = "WHITEWATER_GUARDIAN";

/// Environment variable that marks a node's processes; its value names run, node and incarnation.
pub const NODE_VARIABLE: &str = "WHITEWATER_NODE";
