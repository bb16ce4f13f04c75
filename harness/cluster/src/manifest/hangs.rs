//! The requests that nodes left unanswered, and the stacks that may say why.
//!
//! A *silence* is a series of requests to one node that timed out although no fault explains that.
//! The coordinator records silences in `run.json`, and the judge's liveness check uses them to
//! report hung nodes.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use tracer::hang::{Frame, Obstacle};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Silences {
    pub all: Vec<Silence>,
    /// By kind: the requests that timed out long after any fault, even if later ones were answered.
    pub timeouts: std::collections::BTreeMap<String, u64>,
    /// The nodes that still refused some kind of request at the end.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub refusing: Vec<NodeId>,
    /// The probes of the host from the last heal to the end of the run.
    pub probes: u64,
    pub late_probes: u64,
}

/// Requests to one node that timed out, although no fault explains that, with no answer since.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Silence {
    pub node: NodeId,
    /// The kind of request; `None` if the node answered nothing.
    pub kind: Option<String>,
    /// When the first of them was sent, and when it timed out.
    pub since_ns: u64,
    pub noticed_ns: u64,
    /// When it had lasted too long for a hiccup, or for the recovery from an earlier fault.
    pub proven_ns: Option<u64>,
    /// When a read of its own state had waited too long, with no fault on the node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub local_ns: Option<u64>,
    /// If it lasted beyond its limit: for how long, after the last heal.
    pub overdue_ns: Option<u64>,
}

/// The step of protocol lockstep that a node did not finish in time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnfinishedStep {
    pub node: NodeId,
    pub step: u64,
    pub time: u64,
    /// Whether a second run stopped there too, which a busy host does not explain.
    pub is_repeated: bool,
}

/// The threads or goroutines of a node that are stuck in the same function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    pub node: NodeId,
    pub obstacle: Obstacle,
    pub count: u64,
    pub are_goroutines: bool,
    /// The address of the lock for which the first waits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lock: Option<u64>,
    /// See [`tracer::hang::Task::holder`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub holder: Option<Frame>,
    /// The frames of the first.
    pub frames: Vec<Frame>,
}

impl Stack {
    /// Whether it waits for a lock whose holder waits for it, without a timeout.
    pub fn is_in_cycle(&self) -> bool {
        self.holder.is_some() && self.lock.is_some()
    }
}

impl std::fmt::Display for Silence {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let what = self.kind.as_ref().map_or("any request".to_owned(), |it| format!("`{it}`"));
        write!(
            out,
            "{} has not answered {what} since {:.3} s",
            self.node,
            self.since_ns as f64 / 1e9
        )
    }
}

impl super::Manifest {
    pub fn silences(&self) -> impl Iterator<Item = &Silence> {
        self.internal.silences.iter().flat_map(|it| &it.all)
    }

    pub fn refusing(&self) -> &[NodeId] {
        self.internal.silences.as_ref().map_or(&[], |it| &it.refusing)
    }

    /// Whether an outage is no hang: some nodes refuse requests, although a quorum still answers.
    pub fn is_refusing(&self) -> bool {
        !self.refusing().is_empty() && self.does_quorum_answer()
    }

    /// Whether the nodes that are neither silent nor down make a quorum.
    pub fn does_quorum_answer(&self) -> bool {
        let silent = self.silences().filter(|it| it.kind.is_none()).map(|it| &it.node);
        let absent = Vec::from_iter(silent.chain(&self.internal.service.down));
        self.internal.quorum.iter().any(|it| !it.is_lost(&absent))
    }

    /// The caveat for timeouts that no finding mentions.
    pub fn passing_timeouts(&self) -> Option<String> {
        let timeouts = &self.internal.silences.as_ref().filter(|it| it.all.is_empty())?.timeouts;
        let all =
            Vec::from_iter(timeouts.iter().map(|(kind, count)| format!("{count} of `{kind}`")));
        (!all.is_empty()).then(|| {
            format!(
                "no fault explains some timeouts, although later requests were answered: {}",
                all.join(", ")
            )
        })
    }

    /// The nodes that fell silent for good before this time, so that nothing later can excuse it.
    pub fn hung_before(&self, time: u64) -> impl Iterator<Item = &NodeId> {
        let is_earlier =
            move |it: &&Silence| it.proven_ns.iter().chain(&it.local_ns).any(|at| *at <= time);
        self.silences().filter(|it| it.kind.is_none()).filter(is_earlier).map(|it| &it.node)
    }

    /// The nodes with a thread that waited for a lock until the end.
    pub fn deadlocked(&self) -> impl Iterator<Item = &NodeId> {
        self.internal.stacks.iter().filter(|it| it.obstacle == Obstacle::Lock).map(|it| &it.node)
    }

    pub fn has_endless_loop(&self) -> bool {
        self.internal.stacks.iter().any(|it| it.obstacle == Obstacle::EndlessLoop)
    }
}
