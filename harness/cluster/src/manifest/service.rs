//! The evidence from which the judge decides whether the nodes served clients, both under faults
//! and after the last heal.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use serde::{Deserialize, Serialize};

/// Evidence of whether the nodes served their clients, in addition to the history.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Service {
    /// When all nodes were ready, in a run with test commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub nodes_ready_ns: Option<u64>,
    /// The kind of each sentence in the recovery's `unmet`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub unmet: Vec<LivenessFailure>,
    /// The nodes that the last of those sentences are about.
    pub lagging: Vec<NodeId>,
    /// The nodes that were down, or had failed with corrupt files, at the end of the recovery.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub down: Vec<NodeId>,
    /// The commands that are started repeatedly, and must therefore succeed after the last heal.
    pub repeatable: BTreeSet<String>,
    /// The commands that succeeded, and to which a node sent data after the last heal.
    pub served_again: BTreeSet<String>,
    /// The commands that were served before the last heal, but got no reply after it.
    pub stuck: BTreeSet<String>,
    /// The repeatable commands that failed in every invocation.
    pub always_failed: BTreeSet<String>,
    /// The nodes that listened before the faults, and not at the end of the recovery.
    pub closed: Vec<NodeId>,
    /// The nodes that had not recovered. With test commands, `closed` above has the ports.
    #[serde(skip_serializing_if = "Absences::is_empty")]
    pub absences: Box<Absences>,
    /// The number of nodes that listened at the end of the recovery.
    pub open_ports: usize,
    /// During the recovery, commands sent data to the nodes and received none.
    pub is_unanswered: bool,
    /// The recovery was extended, because the nodes did not serve within its limit.
    pub is_late: bool,
    /// The answers of each correct node. Empty if the nodes offer `status`, which is more
    /// informative.
    #[serde(skip_serializing_if = "NodeAnswers::is_empty")]
    pub nodes: NodeAnswers,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusing: Vec<RefusingNode>,
    /// The reasons why a successful command may not have been served by a node.
    pub blind_spots: BTreeSet<BlindSpot>,
    /// The operations in the history that the commands wrote, by kind.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub history: BTreeMap<String, Periods>,
    /// The length of `client.log` before the nodes were stopped. Stopping them may make a test
    /// panic.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub client_log_bytes: Option<u64>,
}

/// A node that served before, and refused until the end, while several others served.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RefusingNode {
    pub node: NodeId,
    /// Whether it refused writes, or reads.
    pub are_writes: bool,
    /// Its refusals in a row since the last heal.
    pub count: u64,
}

/// The running nodes whose ports or health checks do not show a recovery.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Absences {
    /// They listened earlier, and no other node has taken their place.
    pub closed: Vec<NodeId>,
    /// They listened earlier, and another node has taken their place.
    pub standbys: Vec<NodeId>,
    pub unhealthy: Vec<Unhealthy>,
    /// Their health checks have no result since the last heal.
    pub unchecked: Vec<NodeId>,
    /// Their health checks never passed, and so prove nothing.
    pub never_healthy: Vec<NodeId>,
}

/// A node that passed its health check, but not since its latest start or the last heal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unhealthy {
    pub node: NodeId,
    /// The time of the run by which it had first passed.
    pub first_ns: u64,
    /// The latest such time of any node.
    pub latest_first_ns: u64,
    /// The last line that the check printed.
    pub output: String,
}

impl Absences {
    pub fn are_awaited(&self) -> bool {
        self.is_any_down() || !self.unchecked.is_empty()
    }

    pub fn is_any_down(&self) -> bool {
        !self.closed.is_empty() || !self.unhealthy.is_empty()
    }

    fn is_empty(&self) -> bool {
        *self == Absences::default()
    }
}

/// An unmet condition of `liveness`. A run's first condition in this order names the anomaly, so
/// the order and the serialised names are part of failure signatures.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum LivenessFailure {
    NoLeader,
    /// Too few operations were served.
    NoProgress,
    /// The full membership was not restored.
    Membership,
    /// No operation of some type was answered.
    UnansweredOperation,
    LaggingReplica,
    ClosedPort,
    /// No operation of some type succeeded.
    RefusedOperation,
    UnresponsiveNode,
}

impl LivenessFailure {
    /// The name of the anomaly of a run with these failures.
    pub fn anomaly(failures: &[LivenessFailure]) -> Option<String> {
        serde_json::json!(failures.iter().min()).as_str().map(str::to_owned)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum BlindSpot {
    /// In real time, health checks or nodes use the same links as the commands. In any mode, a
    /// command may use an embedded product without a link.
    SharedLinks,
    /// The tracer sees a connection to a Unix socket, but not its data.
    UnixSocket,
    /// The run has no record of the replies that the commands got after the last heal.
    Unrecorded,
}

/// The outcomes of one kind of operation.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outcomes {
    pub ok: u64,
    /// Failures that observed the state, such as that of a compare-and-set.
    pub observed: u64,
    /// Other failures, and indeterminate outcomes.
    pub failed: u64,
}

impl Outcomes {
    pub fn succeeded(self) -> u64 {
        self.ok + self.observed
    }

    #[must_use]
    pub fn since(self, earlier: Outcomes) -> Outcomes {
        Outcomes {
            ok: self.ok.saturating_sub(earlier.ok),
            observed: self.observed.saturating_sub(earlier.observed),
            failed: self.failed.saturating_sub(earlier.failed),
        }
    }
}

/// The outcomes before and after the last heal.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Periods {
    pub before_heal: Outcomes,
    pub after_heal: Outcomes,
}

/// A node's best response during a period, from worst to best.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    #[default]
    NotAsked,
    Silent,
    Refused,
    Served,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Responses {
    pub before_heal: Response,
    pub after_heal: Response,
    /// The workload binds clients to this node.
    pub is_bound: bool,
}

/// The responses of the nodes. Clients that fail over hide a single wedged node from all other
/// evidence.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAnswers(BTreeMap<NodeId, Responses>);

impl NodeAnswers {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn record(&mut self, node: &NodeId, response: Response, is_healed: bool, is_bound: bool) {
        let all = self.0.entry(node.clone()).or_default();
        let best = if is_healed { &mut all.after_heal } else { &mut all.before_heal };
        *best = response.max(*best);
        all.is_bound |= is_bound;
    }

    /// Keeps only the nodes that are required to answer after the last heal.
    pub fn retain(&mut self, is_required: impl Fn(&NodeId) -> bool) {
        self.0.retain(|node, _| is_required(node));
    }

    /// Whether several nodes gave `response` or a better one after the last heal. If only one did,
    /// it may be a primary, and the others its backups.
    pub fn have_several(&self, response: Response) -> bool {
        self.0.values().filter(|it| it.after_heal >= response).count() > 1
    }

    /// The nodes that responded before the last heal, but not after it. A refusal counts as a
    /// response, unless the node has clients bound to it and served them before the heal, and
    /// several other nodes serve clients after it.
    pub fn missing(&self) -> impl Iterator<Item = (&NodeId, &Responses)> {
        self.0.iter().filter(|(_, it)| match it.after_heal {
            Response::NotAsked | Response::Silent => it.before_heal >= Response::Refused,
            Response::Refused => {
                it.is_bound
                    && it.before_heal == Response::Served
                    && self.have_several(Response::Served)
            }
            Response::Served => false,
        })
    }
}

#[cfg(test)]
mod tests {
    use super::Response::{NotAsked, Refused, Served, Silent};
    use super::*;

    #[test]
    fn a_silent_node_is_missing_and_a_refusing_backup_is_not() {
        for (after_heal, is_bound, expected) in [
            ([Served, Served, Served], true, 0),
            ([Served, Silent, NotAsked], false, 2),
            ([Served, Served, Refused], false, 0),
            ([Served, Refused, Refused], true, 0),
            ([Served, Served, Refused], true, 1),
        ] {
            let mut answers = NodeAnswers::default();
            answers.record(&"never-answered".into(), Silent, true, is_bound);
            for (node, response) in ["n1", "n2", "n3"].into_iter().zip(after_heal) {
                answers.record(&node.into(), Served, false, is_bound);
                answers.record(&node.into(), response, true, is_bound);
            }
            assert_eq!(answers.missing().count(), expected, "{after_heal:?}");
        }
    }
}
