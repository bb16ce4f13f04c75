//! The requests that nodes left unanswered, and the stacks that may say why.

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use tracer::hang::{Frame, Obstacle};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Silences {
    pub all: Vec<Silence>,
    /// By kind: the requests that timed out long after any fault, even if later ones were answered.
    pub timeouts: std::collections::BTreeMap<String, u64>,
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
    /// If it lasted beyond its limit: for how long, after the last heal.
    pub overdue_ns: Option<u64>,
}

/// The threads or goroutines of a node that are stuck in the same function.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Stack {
    pub node: NodeId,
    pub obstacle: Obstacle,
    pub count: u64,
    pub are_goroutines: bool,
    /// The frames of the first.
    pub frames: Vec<Frame>,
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

    /// Whether a node fell silent for good before this time, so that nothing later can excuse it.
    pub fn has_hung_before(&self, time: u64) -> bool {
        self.silences().any(|it| it.kind.is_none() && it.proven_ns.is_some_and(|at| at <= time))
    }

    pub fn has_endless_loop(&self) -> bool {
        self.internal.stacks.iter().any(|it| it.obstacle == Obstacle::EndlessLoop)
    }
}
