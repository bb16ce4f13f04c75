//! The entries and snapshots of the replicated log.

use std::sync::atomic::{AtomicBool, Ordering};

use omnipaxos::storage::{Entry, Snapshot};
use serde::{Deserialize, Serialize};
use whitewater_node::{Json, hash};

/// This flag is static because the library queries the snapshot type rather than an instance.
pub static USES_SNAPSHOTS: AtomicBool = AtomicBool::new(false);

/// A client's request, reads included.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Command(pub Json);

impl Command {
    /// The command's `value` in the trace, which is unique to the request.
    pub fn digest(&self) -> String {
        hash(self.0.to_string().as_bytes())
    }
}

impl Entry for Command {
    type Snapshot = Prefix;
}

/// A snapshot that keeps all its commands, so that the trace can show each slot's value.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Prefix(pub Vec<Command>);

impl Snapshot<Command> for Prefix {
    fn create(entries: &[Command]) -> Prefix {
        Prefix(entries.to_vec())
    }

    fn merge(&mut self, delta: Prefix) {
        self.0.extend(delta.0);
    }

    fn use_snapshots() -> bool {
        USES_SNAPSHOTS.load(Ordering::Relaxed)
    }
}
