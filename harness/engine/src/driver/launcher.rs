//! The settings with which nodes, containers and the client program are started.
//!
//! Every driver prepares its processes through one `Launcher`. It also remembers what changes
//! between the starts of a node, such as an upgraded version or another restart command. Its
//! methods are spread over `node_files`, `container`, `client_launch` and other files.

use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use cluster::manifest::Host;
use cluster::system::options::Values;
use cluster::system::{Byzantine, Places, Relocation, Restart, System, SystemError};
use protocol::NodeId;
use protocol::launch::Timing;
use results::RunDir;

use super::initialization::InitState;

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
    /// What traced programs see of the host.
    pub surroundings: Surroundings,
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
    pub observe: Option<cluster::observe::Settings>,
    /// Whether the clocks of nodes can be set in real time.
    pub sets_clocks: bool,
    /// Whether JVMs get sites, unless that depends on the run's faults.
    pub jvm_sites: Option<bool>,
    /// Edits messages in transit. Traced lockstep over TCP does not support it.
    pub rewrite: Option<cluster::net::Rewrite>,
}

/// The host of traced programs, which in a replay is the recorded one.
#[derive(Clone, Default)]
pub struct Surroundings {
    /// `None` on other backends.
    pub host: Option<Box<Host>>,
    pub relocation: Relocation,
}

impl Launcher {
    fn fixed_paths(&self) -> &[(PathBuf, PathBuf)] {
        self.surroundings.host.as_ref().map_or(&[], |it| &it.mounts)
    }

    /// The bind mounts that give a built-in system its fixed paths.
    #[cfg(target_arch = "x86_64")]
    pub(super) fn mounts(&self) -> Vec<(PathBuf, PathBuf)> {
        self.fixed_paths()
            .iter()
            .map(|it| (self.places.relocation.packed(&it.0), it.1.clone()))
            .collect()
    }

    /// The placeholders as programs see them.
    pub(super) fn seen(&self, places: &Places) -> Places {
        let mut places = places.relocated(&self.surroundings.relocation);
        places.mount(self.fixed_paths());
        places
    }

    /// The fixed variables of a built-in system, which a program's own override.
    pub(super) fn base_env(&self) -> BTreeMap<String, String> {
        let host = self.surroundings.host.as_ref().filter(|it| !it.mounts.is_empty());
        host.map_or_default(|it| it.env.clone())
    }

    /// The environment of a tracee. Only those that the user names may vary between runs.
    pub(super) fn traced_env(&self, own: BTreeMap<String, String>) -> BTreeMap<String, String> {
        let inherited = self
            .surroundings
            .host
            .iter()
            .flat_map(|it| &it.env)
            .map(|it| (it.0.as_str(), it.1.clone()));
        // Cached bytecode would make runs differ.
        let fixed = [("PYTHONDONTWRITEBYTECODE", "1".into()), ("TMPDIR", "/tmp".into())];
        let basic = inherited.chain(fixed).map(|(name, value)| (name.to_owned(), value));
        cluster::host::environment::named().into_iter().chain(basic).chain(own).collect()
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
