//! The interface between the virtual-time drivers and `whitewater debug`.
//!
//! That command replays a run and *freezes* it at a requested place: virtual time stands still, and
//! one node's processes are stopped so that a debugger can attach to them.

use std::path::PathBuf;

use results::RunDir;
use tracer::inspect::{Hit, Request};

use crate::coordinator::event::Nanos;

/// Freezes a run. The run ends afterwards, and is not judged.
pub trait Debugger {
    /// The index of the node to inspect, and where to freeze.
    fn request(&self) -> (usize, Request);
    /// Whether to end the run. Under a debugger, this replaces interrupts and the wall-clock limit.
    fn is_cancelled(&self) -> bool;
    /// The cluster stays frozen until this returns.
    fn inspect(&mut self, frozen: Result<Frozen, String>);
}

/// A frozen run.
pub struct Frozen {
    /// The records so far.
    pub run_dir: RunDir,
    /// The records are complete before this time.
    pub recorded_until: Nanos,
    /// The node's data directory.
    pub data: PathBuf,
    pub node: Stopped,
}

/// The inspected node.
pub struct Stopped {
    /// Its processes, oldest first, untraced and sent SIGSTOP. Empty if it is down.
    pub processes: Vec<i32>,
    /// The subset that belongs to the main command, if the node has `[processes]`.
    pub main: Vec<i32>,
    pub hit: Option<Hit>,
}
