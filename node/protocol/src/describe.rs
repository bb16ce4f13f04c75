//! The output of a node's `describe` command: one JSON object.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

/// The optional parts of the node contract.
pub const FEATURES: [&str; 13] = [
    "apply-lines",
    crate::lockstep::FEATURE_DISK_ERRORS,
    crate::lockstep::FEATURE_FORGETFUL_DISK,
    crate::lockstep::FEATURE_HALT,
    "hello",
    "key-exchange",
    crate::lockstep::FEATURE_LATE_SYNC,
    "leader-hint",
    "lie",
    "membership",
    "status",
    "trace",
    "transfer",
];

/// A system's description of itself.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Describe {
    /// The system's own version.
    pub version: String,
    /// The [`crate::PROTOCOL_VERSION`] it speaks.
    pub protocol: u32,
    /// The protocol family, `raft`; it decides which trace events and invariants apply.
    pub family: String,
    /// Transports it can be run with: `tcp`, `stdio`, `lockstep`.
    pub modes: Vec<String>,
    /// Optional parts of the contract that it offers.
    #[serde(default)]
    pub features: Vec<String>,
    /// Seeded bugs that can be switched on.
    #[serde(default)]
    pub bugs: Vec<Bug>,
    /// The configurable options, by name. `node.json` carries their values.
    #[serde(default)]
    pub options: BTreeMap<String, NodeOption>,
}

/// A node option. All nodes of a run get the same value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct NodeOption {
    /// A one-sentence description, with the unit.
    #[serde(default)]
    pub summary: String,
    /// The value if `node.json` omits the option: a number, string or boolean.
    pub default: Json,
    /// Each run's seed picks uniformly from this list; repeat a value to weight it. If it is empty,
    /// the default applies unless the user overrides it.
    #[serde(default)]
    pub draw: Vec<Json>,
    /// Whether a non-default value makes the nodes rely on bounded clock drift.
    #[serde(default)]
    pub trusts_clocks: bool,
}

/// A seeded bug.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bug {
    /// Kebab-case name, as `--bug` takes it.
    pub name: String,
    /// A one-sentence description of the defect.
    pub summary: String,
    /// The check that it breaks, such as `election-safety`.
    pub property: String,
    /// Fault groups that provoke it, such as `kill`.
    #[serde(default)]
    pub faults: Vec<String>,
}
