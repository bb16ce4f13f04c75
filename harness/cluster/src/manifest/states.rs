//! The results of comparing the replicas' states in the workload `api`, and of the operator actions
//! that a system file describes. The coordinator records them for the judge.
//!
//! After each burst of commands, that workload writes a new number as a barrier, the *fence*. Nodes
//! that return the same fence should have applied the same commands, so their states must be equal.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use serde::{Deserialize, Serialize};

/// What the comparison of states at fences has found.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct StateResults {
    /// The fences at which several nodes agreed.
    pub across_nodes: u64,
    /// How often a state was the same after a restart or an action.
    pub across_recoveries: u64,
    /// Whether the run had a restart or an action that must keep the state.
    pub had_recovery: bool,
    /// The commands that were not refused.
    pub accepted: u64,
    /// Whether the state has changed.
    pub has_changed: bool,
    /// The difference that lasted.
    pub divergence: Option<Divergence>,
    /// The paths of differences that disappeared.
    pub transient: BTreeSet<String>,
    /// The paths of differences that could not be read again.
    pub unconfirmed: BTreeSet<String>,
    /// The paths that changed on an idle cluster.
    pub volatile: BTreeSet<String>,
    /// The first change across a recovery at such a path, of a key that never changed by itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unexplained: Option<DifferingField>,
    /// The fences that no node showed after a recovery.
    pub lost_fences: u64,
    /// `None` if the run ended before the final comparison did.
    pub end: Option<FinalState>,
    /// The same for each node that did not show the last fence.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub unread: BTreeMap<NodeId, FinalState>,
    /// By template of a command: why it never succeeded, or `None` if it did.
    pub templates: BTreeMap<String, Option<String>>,
    /// The same by template of `state`.
    pub reads: BTreeMap<String, Option<String>>,
    /// The names of the templates in the last burst, in the order of their last use.
    pub last_burst: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FinalState {
    /// All nodes showed the last fence, and their reads are local.
    Compared,
    /// The reason why the reads may not be local.
    NotLocal(String),
    /// A node did not show a fence that another one showed.
    Lagging { node: NodeId, waited_ns: u64, reply: String },
    /// The reason why a node's state is unknown.
    Unread(String),
}

/// Two states that show the same fence, and differ.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Divergence {
    /// When the two states were read.
    pub times: [u64; 2],
    /// Whether a restart or an action lies between them, after which the nodes agree again.
    pub is_across_recovery: bool,
    /// The first difference at each general path.
    pub fields: Vec<DifferingField>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct DifferingField {
    pub nodes: [NodeId; 2],
    pub group: String,
    pub read: String,
    /// A JSON pointer into the read's reply.
    pub pointer: String,
    /// The read and the path without positions, ids and drawn values, as `READ: /PATH`.
    pub path: String,
    /// The entry of `ignore` or `unordered` that excludes it.
    pub selector: String,
    pub is_of_order: bool,
    pub values: [String; 2],
}

impl DifferingField {
    /// How a reason begins.
    pub fn place(&self) -> String {
        let at = if self.pointer.is_empty() { "" } else { " at " };
        format!("`{}`{at}{}: ", self.read, self.pointer)
    }
}

/// What the operator's commands have done.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ActionResults {
    /// By action that was tried: why it never succeeded, or `None` if it did.
    pub tried: BTreeMap<String, Option<String>>,
    /// The earliest action that may have left the cluster broken.
    pub unrestored: Option<Unrestored>,
    /// Why an action was still in force at the end.
    pub not_undone: Option<String>,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Unrestored {
    pub since: u64,
    pub why: String,
}

/// Records an attempt in a table of errors. One success replaces all of them.
pub fn record_attempt(
    all: &mut BTreeMap<String, Option<String>>,
    name: &str,
    error: Option<String>,
) {
    if all.get(name) != Some(&None) {
        all.insert(name.to_owned(), error);
    }
}
