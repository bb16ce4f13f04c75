//! The interface through which the caller of a run follows its progress.
//!
//! The engine calls it with snapshots of the run, from which the commands draw their progress
//! display. A `Watcher` can also cancel a run that has not begun, or supply a debugger.

use std::time::Duration;

use super::sim::freeze::Debugger;
use crate::coordinator::Snapshot;

/// Receives snapshots of a run in progress.
pub trait Watcher {
    /// Whether a run that has not begun is no longer wanted.
    fn is_cancelled(&self) -> bool {
        false
    }

    /// Called once the run has its directory.
    fn begin(&mut self, _run: &results::RunDir) {}

    /// Called a few times a second.
    fn show(&mut self, elapsed: Duration, snapshot: &Snapshot);

    /// The debugger of a run in virtual time.
    fn debugger(&mut self) -> Option<&mut dyn Debugger> {
        None
    }
}
