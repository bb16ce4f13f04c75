//! Protocol lockstep: deterministic discrete-event simulation of cooperating processes.
//!
//! The driver owns time and all messages. It sends a node a step (deliveries or a wake-up), and the
//! node replies with its effects and its next wake-up.
//!
//! **Lookahead.** Messages, status replies and exits take at least the minimum network latency to
//! become visible. Steps within that window, and before the coordinator's next deadline, run
//! concurrently. Their effects are committed by virtual time, then node index, so host scheduling
//! does not affect the run. While a trigger is armed, steps are serialised and effects are reported
//! one by one.
//!
//! **Faults.** A kill is a real SIGKILL, between steps or, with `halt`, after k effects. A pause
//! deschedules the node and queues its messages. A restart sends `init` again. With `late-sync`, a
//! crash loses writes whose sync has not completed (`disk`).
//!
//! **Clients.** A request that is dropped, or reaches a crashed node, definitely failed; any other
//! unanswered request is indeterminate. A crash disconnects the node's clients.
//!
//! A violation of the lockstep protocol (no reply, output after `idle`, a wrong step number, a
//! wake-up in the past) is recorded and ends the run.

mod actions;
mod clock;
mod disk;
mod disk_faults;
mod effects;
mod end;
mod inspect;
mod limits;
mod machine;
mod node;
mod pipe;
mod trace_log;

pub use super::state::{Driven, LockstepSetup, Stats};
pub use super::transcript::Transcript;
pub use machine::Lockstep;
