//! Byzantine nodes and twins. Their status and their exits do not count against the cluster.
//!
//! A *twin* is a second process with the identity and keys of a Byzantine node. The two hear
//! different peers, and so equivocate (Bano et al., OPODIS 2021).

use cluster::nemesis::targets::minority;
use cluster::system::Byzantine;
use protocol::NodeId;

use super::{Action, Node, Nodes};
use crate::coordinator::progress::answers::Refusal;

/// The maximum number of immediate restarts of a Byzantine node. If it exits again, it stays down
/// until the last heal.
const RESTARTS_MAX: u32 = 10;

impl Nodes {
    /// Sets the Byzantine nodes and the quorum size.
    pub fn with_byzantine(self, byzantine: Byzantine, quorum: Option<usize>) -> Self {
        Nodes { byzantine, quorum, ..self }
    }

    pub fn with_spared(self, spared: usize) -> Self {
        Nodes { spared, ..self }
    }

    /// The nodes that must follow the protocol.
    pub fn correct(&self) -> impl Iterator<Item = &Node> {
        self.iter().filter(|node| !self.byzantine.contains(&node.id))
    }

    /// The index of a node. For a twin, returns the index of its original.
    pub fn member(&self, id: &NodeId) -> Option<usize> {
        let identity = self.byzantine.identity(id);
        self.iter().position(|node| node.id == *identity)
    }

    pub(super) fn members(&self) -> usize {
        self.byzantine.members(&self.nodes).len() - self.spared
    }

    /// The maximum number of members that can fail while a quorum remains.
    pub(super) fn minority(&self) -> usize {
        self.quorum.map_or(minority(self.members()), |quorum| self.members() - quorum)
    }

    /// The leader, if it is Byzantine and correct nodes redirect clients or forward requests to it.
    /// A system that neither redirects nor forwards must serve clients under any leader.
    pub fn byzantine_leader(&self, refusal: Option<&Refusal>, forwards: bool) -> Option<&NodeId> {
        let leader = self.leader().filter(|_| refusal.is_some() || forwards);
        let leader = leader.map(|at| &self.nodes[at].id);
        let leader = refusal.and_then(|it| it.leader.as_ref()).or(leader)?;
        self.byzantine.originals.iter().find(|id| *id == self.byzantine.identity(leader))
    }

    /// Restarts a Byzantine node that has exited by itself.
    pub fn revive(&mut self, id: &NodeId, out: &mut Vec<Action>) {
        let Some(node) = self.get_mut(id) else { return };
        node.exits += 1;
        if node.exits <= RESTARTS_MAX {
            node.start_if_free(out);
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::message::Status;

    use super::super::{Process, Report};
    use super::*;

    #[test]
    fn a_byzantine_leader_counts_only_if_clients_depend_on_it() {
        let byzantine = Byzantine { originals: vec!["n1".into()], twins: vec!["n3".into()] };
        let ids = ["n1", "n2", "n3"].map(NodeId::new);
        for (leads, refusal, forwards, expected) in [
            (Some(0), None, false, false),
            (Some(0), None, true, true),
            (Some(2), Some(None), false, true),
            (Some(1), Some(None), true, false),
            (Some(0), Some(Some("n2")), false, false),
            (None, Some(Some("n1")), false, true),
        ] {
            let mut nodes = Nodes::new(&ids).with_byzantine(byzantine.clone(), None);
            if let Some(at) = leads {
                let status =
                    Status { role: "leader".into(), term: 1, leader: None, commit: 0, applied: 0 };
                nodes.nodes[at].process = Process::Running;
                nodes.nodes[at].report = Report::Status(status);
            }
            let refusal = refusal.map(|leader| Refusal { leader: leader.map(NodeId::new) });
            let leader = nodes.byzantine_leader(refusal.as_ref(), forwards);
            assert_eq!(leader, expected.then_some(&ids[0]), "{leads:?} {refusal:?} {forwards}");
        }
    }
}
