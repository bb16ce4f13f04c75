//! A node's launch configuration: the file `node.json` in TCP mode, or the same object inside
//! `init` on stdio and in lockstep.

use std::collections::BTreeMap;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::NodeId;

/// Version of the `node.json` format.
pub const LAUNCH_FORMAT: u32 = 1;

/// A node's launch configuration. Addresses are `ip:port` strings.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeConfig {
    /// [`LAUNCH_FORMAT`].
    pub format: u32,
    /// This node.
    pub id: NodeId,
    /// 0 at this node's first start in a run, and incremented at each restart.
    pub incarnation: u32,
    /// The node's private directory. It already exists, and survives restarts.
    pub data_dir: PathBuf,
    /// Where to listen for clients and the harness; empty on stdio and in lockstep.
    pub client_addr: String,
    /// Where to listen for peers; empty on stdio and in lockstep.
    pub peer_addr: String,
    /// The address to dial for each other node, which may be a proxy's. The addresses are empty on
    /// stdio and in lockstep.
    pub peers: BTreeMap<NodeId, String>,
    /// The file for this incarnation's trace, or `None` to disable tracing. In lockstep, events are
    /// sent in-band, and any path enables them.
    #[serde(default)]
    pub trace: Option<PathBuf>,
    /// Raft's timing.
    pub timing: Timing,
    /// Seed for the node's randomness; mix in `id` and `incarnation`.
    pub seed: u64,
    /// Wall-clock nanoseconds since the Unix epoch at which the run's `t_ns` is zero.
    pub epoch_ns: u64,
    /// Seeded bugs to switch on, by the names that `describe` lists.
    #[serde(default)]
    pub bugs: Vec<String>,
    /// Values for the options that `describe` or the system file lists. Absent options keep their
    /// defaults.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub options: BTreeMap<String, Json>,
    /// Present only in lockstep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lockstep: Option<Lockstep>,
}

/// The lockstep settings.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lockstep {
    /// [`crate::lockstep::LOCKSTEP_VERSION`].
    pub version: u32,
    /// The disk model.
    #[serde(default)]
    pub disk: Disk,
}

/// The effect of SIGKILL on unsynced writes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum Disk {
    /// Unsynced writes survive in the page cache.
    #[default]
    Real,
    /// Unsynced writes are lost, because the node buffers them in process memory until it syncs.
    /// Requires the feature [`forgetful-disk`](crate::lockstep::FEATURE_FORGETFUL_DISK).
    ForgetUnsynced,
    /// Unsynced writes are lost, and syncs are asynchronous: one step requests a sync, and a later
    /// step completes it. Requires the feature [`late-sync`](crate::lockstep::FEATURE_LATE_SYNC).
    LateSync,
}

/// Raft's timing, in milliseconds. A node draws each election timeout from the half-open range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timing {
    /// The inclusive lower bound of election timeouts.
    pub election_timeout_ms_min: u64,
    /// The exclusive upper bound of election timeouts.
    pub election_timeout_ms_max: u64,
    /// Interval between a leader's heartbeats.
    pub heartbeat_ms: u64,
}

impl Default for Timing {
    fn default() -> Self {
        Timing { election_timeout_ms_min: 300, election_timeout_ms_max: 600, heartbeat_ms: 50 }
    }
}
