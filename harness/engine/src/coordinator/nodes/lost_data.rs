//! Nodes whose data directory was replaced with an empty or stale one. Until such a node has caught
//! up, it may refuse to run, and its exit is not a finding.

use std::collections::BTreeMap;
use std::time::Duration;

use cluster::net::FaultId;
use protocol::NodeId;
use results::fault_log::{FaultEvent, FaultEvidence, FaultOp};

use super::{Node, Nodes, highest_commit};
use crate::coordinator::event::{Action, Change, DataChange, Nanos, nanos};

/// Commit indexes are polled, so for this long after a directory is replaced, the known indexes may
/// predate the replacement.
const STATUS_AGE: Duration = Duration::from_secs(3);

#[derive(Default)]
pub struct LostData {
    unaccepted: BTreeMap<NodeId, Replacement>,
}

struct Replacement {
    evidence: FaultEvent,
    /// The node has caught up once it applies an entry beyond this index.
    commit: Option<u64>,
}

impl LostData {
    /// Replaces the directory of a stopped node.
    pub fn replace(
        &mut self,
        (id, name): (FaultId, &str),
        node: &Node,
        change: DataChange,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let (data_of, incarnation) = (node.id.clone(), node.incarnation);
        let evidence = FaultEvent::new(id.0.into(), now, FaultOp::Evidence, name)
            .with_evidence(&FaultEvidence::DataReplaced { data_of, incarnation });
        apply(&node.id, change, evidence.clone(), out);
        self.unaccepted.insert(node.id.clone(), Replacement { evidence, commit: None });
    }

    /// Discards the original directories of nodes that have caught up.
    pub fn polled(&mut self, now: Nanos, nodes: &Nodes, out: &mut Vec<Action>) {
        for (node, status) in nodes.statuses() {
            let Some(it) = self.unaccepted.get_mut(&node.id) else { continue };
            if now >= it.evidence.time + nanos(STATUS_AGE)
                && nodes.leader().is_some()
                && status.applied > *it.commit.get_or_insert_with(|| highest_commit(nodes))
            {
                self.unaccepted.remove(&node.id);
                let change = Change::Data(DataChange::Commit);
                out.push(Action::PrepareRestart { node: node.id.clone(), change });
            }
        }
    }

    /// Whether a node has yet to accept a replaced directory.
    pub fn is_replaced(&self, node: &NodeId) -> bool {
        self.unaccepted.contains_key(node)
    }

    /// Whether a node that exited by itself was refusing a replaced directory. If so, the original
    /// directory is restored.
    pub fn refuses(
        &mut self,
        node: &NodeId,
        incarnation: u32,
        status: &str,
        now: Nanos,
        out: &mut Vec<Action>,
    ) -> bool {
        let Some(replaced) = self.unaccepted.remove(node) else { return false };
        out.push(Action::Excuse { node: node.clone(), incarnation });
        let evidence = FaultEvidence::DataRefused {
            refused_by: node.clone(),
            exit: status.to_owned(),
            data_of: node.clone(),
            incarnation: incarnation + 1,
        };
        let event = FaultEvent { time: now, ..replaced.evidence }.with_evidence(&evidence);
        apply(node, DataChange::Restore, event, out);
        true
    }
}

/// Changes a node's data directory. The invariant checks rely on the evidence of the change, so the
/// evidence is flushed first.
fn apply(node: &NodeId, change: DataChange, evidence: FaultEvent, out: &mut Vec<Action>) {
    let change = Action::PrepareRestart { node: node.clone(), change: Change::Data(change) };
    out.extend([Action::Fault(evidence), Action::Flush, change]);
}
