//! Validates the launch configuration, from `node.json` or from `init`.

use std::path::Path;
use std::time::Duration;

use protocol::NodeId;
use protocol::launch::{LAUNCH_FORMAT, NodeConfig};

use crate::bugs::{Bugs, UnknownBug};
use crate::core::{Compaction, Timing};

use super::options::Options;

/// A validated launch configuration.
#[derive(Clone, Debug)]
pub struct NodeLaunch {
    /// The original configuration.
    pub config: NodeConfig,
    pub timing: Timing,
    pub bugs: Bugs,
    pub compaction: Compaction,
    /// Enables lease reads, with this bound on clock drift.
    pub lease_drift_permille: Option<u32>,
    /// Whether the election timeout is drawn once per term.
    pub has_steady_timeouts: bool,
}

/// An unusable launch configuration.
#[derive(Debug, thiserror::Error)]
pub enum LaunchError {
    #[error("cannot read it: {0}")]
    Read(#[from] std::io::Error),
    /// Invalid JSON, or a missing or mistyped field.
    #[error("not a launch: {0}")]
    Parse(#[from] serde_json::Error),
    #[error(transparent)]
    Bug(#[from] UnknownBug),
    /// Invalid or inconsistent values.
    #[error("{0}")]
    Value(String),
}

impl NodeLaunch {
    /// Reads and validates `node.json`.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message omits the path.
    pub fn read(path: &Path) -> Result<NodeLaunch, LaunchError> {
        NodeLaunch::parse(&std::fs::read(path)?)
    }

    /// Parses and validates the content of `node.json`.
    ///
    /// # Errors
    /// The JSON or the configuration is invalid.
    pub fn parse(json: &[u8]) -> Result<NodeLaunch, LaunchError> {
        NodeLaunch::check(serde_json::from_slice(json)?)
    }

    /// Validates a configuration.
    ///
    /// # Errors
    /// An unsupported format, an unknown bug, or invalid peers, timing or options.
    pub fn check(config: NodeConfig) -> Result<NodeLaunch, LaunchError> {
        let bugs = Bugs::from_names(&config.bugs)?;
        let wrong = |text: String| Err(LaunchError::Value(text));
        if config.format != LAUNCH_FORMAT {
            return wrong(format!("format is {}; this node reads {LAUNCH_FORMAT}", config.format));
        }
        if config.peers.contains_key(&config.id) {
            return wrong(format!("peers names {} itself; it must name the others", config.id));
        }
        let times = config.timing;
        if times.heartbeat_ms == 0
            || times.heartbeat_ms >= times.election_timeout_ms_min
            || times.election_timeout_ms_min >= times.election_timeout_ms_max
        {
            return wrong(format!(
                "timing must have 0 < heartbeat_ms < election_timeout_ms_min < \
                 election_timeout_ms_max, not {}, {}, {}",
                times.heartbeat_ms, times.election_timeout_ms_min, times.election_timeout_ms_max
            ));
        }
        let timing = Timing {
            election_timeout_min: Duration::from_millis(times.election_timeout_ms_min),
            election_timeout_max: Duration::from_millis(times.election_timeout_ms_max),
            heartbeat: Duration::from_millis(times.heartbeat_ms),
        };
        let Options { compaction, lease_drift_permille, has_steady_timeouts } =
            Options::read(&config.options).map_err(LaunchError::Value)?;
        Ok(NodeLaunch {
            config,
            timing,
            bugs,
            compaction,
            lease_drift_permille,
            has_steady_timeouts,
        })
    }

    /// All node ids, including this node's, sorted.
    pub fn all_ids(&self) -> Vec<NodeId> {
        let mut all: Vec<NodeId> = self.config.peers.keys().cloned().collect();
        all.push(self.config.id.clone());
        all.sort();
        all
    }

    /// The run's seed, mixed with the node id and the incarnation.
    pub fn core_seed(&self) -> u64 {
        let config = &self.config;
        let id = config.id.as_str().bytes().fold(config.seed, |seed, byte| mix(seed, byte.into()));
        mix(id, u64::from(config.incarnation))
    }
}

/// Folds `value` into `seed` with splitmix64 (Steele, Lea & Flood 2014).
fn mix(seed: u64, value: u64) -> u64 {
    let mut hash = seed.wrapping_add(value).wrapping_add(0x9e37_79b9_7f4a_7c15);
    hash = (hash ^ (hash >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    hash = (hash ^ (hash >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    hash ^ (hash >> 31)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    fn launch(change: impl FnOnce(&mut Json)) -> Result<NodeLaunch, LaunchError> {
        let mut config = json!({
            "format": 1, "id": "n1", "incarnation": 0, "data_dir": "/tmp/n1",
            "client_addr": "127.0.0.1:7001", "peer_addr": "127.0.0.1:7002",
            "peers": {"n2": "127.0.0.1:7003"}, "trace": null,
            "timing": {"election_timeout_ms_min": 300, "election_timeout_ms_max": 600,
                       "heartbeat_ms": 50},
            "seed": 1, "epoch_ns": 0, "bugs": [],
        });
        change(&mut config);
        NodeLaunch::parse(config.to_string().as_bytes())
    }

    #[test]
    fn seeds_differ_between_nodes_and_incarnations() {
        let seed = |id: &str, incarnation: u32| {
            launch(|config| {
                config["id"] = id.into();
                config["incarnation"] = incarnation.into();
            })
            .unwrap()
            .core_seed()
        };
        assert_eq!(seed("n1", 0), seed("n1", 0));
        assert_ne!(seed("n1", 0), seed("n1", 1));
        assert_ne!(seed("n1", 0), seed("n3", 0));
    }

    #[test]
    fn errors_name_the_invalid_value() {
        let wrong = |change: fn(&mut Json)| launch(change).unwrap_err().to_string();
        assert!(wrong(|c| c["format"] = 9.into()).contains("format is 9"));
        assert!(wrong(|c| c["peers"]["n1"] = "127.0.0.1:1".into()).contains("n1 itself"));
        assert!(wrong(|c| c["timing"]["heartbeat_ms"] = 400.into()).contains("400, 300, 600"));
        assert!(wrong(|c| c["bugs"] = json!(["nope"])).contains("known bugs: vote-by-last-index"));
        assert!(wrong(|c| c["id"] = 7.into()).contains("expected a string"));
        assert!(wrong(|c| c["options"] = json!({ "x": 1 })).contains("no option `x`"));
    }
}
