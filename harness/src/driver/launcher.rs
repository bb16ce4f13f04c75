//! The settings with which nodes, containers and the client program are started.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use protocol::NodeId;
use protocol::launch::Timing;
use results::RunDir;

use super::initialization::InitState;
use crate::host::environment::BASIC;
use crate::manifest::Quirks;
use crate::system::options::Values;
use crate::system::{Byzantine, Places, Portable, Restart, System, SystemError};

/// Launch settings shared by all nodes.
pub struct Launcher {
    /// Where the run is recorded.
    pub run_dir: RunDir,
    /// In lockstep, holds the nodes' data directories.
    pub scratch: Option<PathBuf>,
    /// The system under test.
    pub system: System,
    /// The nodes that no longer start with the plain `command`.
    pub restarts: BTreeMap<NodeId, Restart>,
    /// The nodes that run the version of `upgrade_to`.
    pub upgraded: BTreeSet<NodeId>,
    /// The initialisation state of each node.
    pub init_states: BTreeMap<NodeId, InitState>,
    /// The length of the requests for quiet periods that have been read.
    pub quiet_requests_read: u64,
    pub start_limit: std::time::Duration,
    pub op_timeout: std::time::Duration,
    /// All nodes, twins included.
    pub nodes: Vec<NodeId>,
    pub byzantine: Byzantine,
    /// Placeholders that hold for all nodes.
    pub places: Places,
    /// Present for a built-in system in traced lockstep.
    pub portable: Option<Portable>,
    pub quirks: Quirks,
    /// Nodes' timing.
    pub timing: Timing,
    /// The run's seed.
    pub seed: u64,
    /// Unix time in ns at which the run's time is zero.
    pub epoch_ns: u64,
    /// The initial `CLOCK_REALTIME` in traced lockstep.
    pub begins_ns: u64,
    /// Seeded bugs.
    pub bugs: Vec<String>,
    /// Values of the nodes' options.
    pub options: Values,
    /// Whether nodes trace.
    pub trace: bool,
    /// Settings of the observers, if observers write the traces instead of the nodes.
    pub observe: Option<crate::observe::Settings>,
    /// Whether the clocks of nodes can be set in real time.
    pub sets_clocks: bool,
    /// Edits messages in transit. Traced lockstep over TCP does not support it.
    pub rewrite: Option<crate::net::Rewrite>,
}

impl Launcher {
    /// The bind mounts of [`Launcher::portable`].
    pub(super) fn mounts(&self) -> &[(PathBuf, PathBuf)] {
        self.portable.as_ref().map_or(&[], |it| &it.mounts)
    }

    /// The variables of [`Launcher::portable`], which a program's own override.
    pub(super) fn base_env(&self) -> BTreeMap<String, String> {
        self.portable.as_ref().map(|it| it.env.clone()).unwrap_or_default()
    }

    /// The environment of a tracee. It inherits few variables, and none that vary between runs.
    pub(super) fn traced_env(&self, own: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let inherited = BASIC.into_iter().filter(|_| self.portable.is_none());
        let inherited = inherited.filter_map(|name| Some((name, std::env::var(name).ok()?)));
        // Cached bytecode would make runs differ.
        let fixed = [("PYTHONDONTWRITEBYTECODE", "1".into()), ("TMPDIR", "/tmp".into())];
        inherited.chain(fixed).map(|(name, value)| (name.to_owned(), value)).chain(own).collect()
    }
}

/// A node cannot be prepared, because of a harness failure or an invalid system file.
#[derive(Debug, thiserror::Error)]
pub enum PrepareError {
    /// The system file's command is invalid.
    #[error(transparent)]
    System(#[from] SystemError),
    /// The run directory cannot be written.
    #[error(transparent)]
    Results(#[from] results::Error),
}
