//! Finds the node that faults treat as the leader. Checks never use this.
//!
//! `status` is the best evidence, then `leader` events, and then the nodes' messages. The last
//! resort is the node that acknowledged the latest write, which may be a follower that forwards.

use cluster::nemesis::roles::KeptRoles;
use protocol::NodeId;
use serde_json::Value as Json;

use super::{Nodes, Process};

/// The latest victory that an event has shown.
pub(super) struct Election {
    winner: usize,
    incarnation: u64,
    group: Json,
    term: u64,
    has_stepped_down: bool,
}

impl Nodes {
    /// Follows a trace event. Of several Raft groups, one is followed until its leader is gone.
    pub fn traced(&mut self, id: &NodeId, event: &Json) {
        let Some(at) = self.ids.iter().position(|it| it == id) else { return };
        let (term, group) = (event["term"].as_u64().unwrap_or(0), &event["group"]);
        let is_vacant = self.elected().is_none();
        let known = self.election.as_mut().filter(|it| it.group == *group && it.term <= term);

        if event["ev"] == "leader" && (is_vacant || known.is_some()) {
            let incarnation = event["inc"].as_u64().unwrap_or(self.nodes[at].incarnation.into());
            self.election = Some(Election {
                winner: at,
                incarnation,
                group: group.clone(),
                term,
                has_stepped_down: false,
            });
            self.note_leader();
        } else if let Some(known) = known.filter(|it| it.winner == at) {
            known.has_stepped_down |= event["ev"] == "step" && event["role"] == "follower";
        }
    }

    fn elected(&self) -> Option<usize> {
        let election = self.election.as_ref().filter(|it| !it.has_stepped_down)?;
        let node = &self.nodes[election.winner];
        let is_alive =
            node.process != Process::None && u64::from(node.incarnation) == election.incarnation;
        self.member(&node.id).filter(|_| is_alive)
    }

    /// The leader according to `status` or events.
    pub fn known_leader(&self) -> Option<usize> {
        self.leader().or_else(|| self.elected())
    }

    /// The known leader, or a presumed one if events show no elections.
    pub fn likely_leader(&self) -> Option<usize> {
        self.known_leader().or(self.presumed_leader.filter(|_| !self.have_elections()))
    }

    pub fn with_kept_roles(mut self, keeps_roles: bool) -> Nodes {
        // A permutation could swap a correct node with a Byzantine one.
        let may_permute = keeps_roles && self.byzantine.originals.is_empty();
        self.kept_roles = may_permute.then(|| KeptRoles::new(&self.ids));
        self
    }

    /// With `keep_roles`: the script's permutation, and the likely leader.
    pub fn kept_roles(&mut self) -> Option<(&mut KeptRoles, Option<&NodeId>)> {
        self.kept_roles.as_ref()?;

        // A step may directly follow an election, which the next `status` has yet to show.
        let leader = self.elected().or_else(|| self.likely_leader());
        Some((self.kept_roles.as_mut()?, leader.map(|at| &self.ids[at])))
    }

    pub fn have_elections(&self) -> bool {
        self.election.is_some()
    }

    /// Whether nothing but writes has ever pointed to a leader.
    pub fn is_leader_guessed(&self) -> bool {
        self.leaders.0.is_none() && !self.have_leader_messages
    }

    pub(super) fn note_leader(&mut self) {
        if let Some(leader) = self.known_leader().filter(|leader| self.leaders.0 != Some(*leader)) {
            self.leaders = (Some(leader), self.leaders.0);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_winner_of_the_highest_term_leads_until_it_steps_down_or_exits() {
        let ids = ["n1", "n2", "n3"].map(NodeId::new);
        let mut nodes = Nodes::new(&ids);
        nodes.start_missing(&mut Vec::new());
        nodes.presumed_leader = Some(2);
        assert!(nodes.likely_leader() == Some(2) && nodes.is_leader_guessed());

        for (at, event, leader) in [
            (1, json!({ "ev": "leader", "term": 5 }), Some(1)),
            (0, json!({ "ev": "leader", "term": 4 }), Some(1)),
            (0, json!({ "ev": "leader", "term": 9, "group": "other" }), Some(1)),
            (1, json!({ "ev": "step", "term": 4, "role": "follower" }), Some(1)),
            (1, json!({ "ev": "step", "term": 5, "role": "follower" }), None),
            (0, json!({ "ev": "leader", "term": 6 }), Some(0)),
        ] {
            nodes.traced(&ids[at], &event);
            assert_eq!(nodes.likely_leader(), leader, "{event}");
        }

        nodes.exited(&ids[0], 0);
        nodes.start_missing(&mut Vec::new());
        assert!(nodes.likely_leader().is_none() && !nodes.is_leader_guessed());
    }
}
