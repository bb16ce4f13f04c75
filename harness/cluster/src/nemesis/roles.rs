//! Retargets a recorded fault for a real-time replay, in which nodes may have other roles.
//!
//! A record names nodes, but the fault often chose them by role: it isolated the leader, or killed
//! the node that had just voted. Before injection, each such node is therefore replaced by the node
//! that has its role now. The others keep their identity where possible.
//!
//! A [`RoleMap`] serves one fault. With `keep_roles`, a whole script shares the [`KeptRoles`], so
//! that its later steps can name the leader that an earlier one has deposed.

use std::collections::BTreeMap;

use protocol::NodeId;
use results::link::{Link, LinkMessage};
use results::script::Roles;
use serde_json::{Map, Value as Json};

/// A permutation from the nodes of the recorded run to those of the replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RoleMap(BTreeMap<NodeId, NodeId>);

impl RoleMap {
    /// Maps nodes by their recorded and current roles. If the two roles conflict, the trigger node
    /// takes precedence over the leader.
    pub fn new(nodes: &[NodeId], then: &Roles, now: &Roles) -> RoleMap {
        let mut map = BTreeMap::new();
        for (then, now) in [(&then.node, &now.node), (&then.leader, &now.leader)] {
            if let (Some(then), Some(now)) = (then, now)
                && nodes.contains(then)
                && !map.contains_key(then)
                && !map.values().any(|taken| taken == now)
            {
                map.insert(then.clone(), now.clone());
            }
        }
        let is_free = |map: &BTreeMap<NodeId, NodeId>, node: &NodeId| {
            !map.values().any(|taken| taken == node)
        };
        for node in nodes {
            if !map.contains_key(node) && is_free(&map, node) {
                map.insert(node.clone(), node.clone());
            }
        }
        for node in nodes.iter().filter(|node| !map.contains_key(*node)).collect::<Vec<_>>() {
            if let Some(free) = nodes.iter().find(|other| is_free(&map, other)) {
                map.insert(node.clone(), free.clone());
            }
        }
        RoleMap(map)
    }

    /// The replay's counterpart of a recorded node.
    pub fn of(&self, node: &NodeId) -> NodeId {
        self.0.get(node).unwrap_or(node).clone()
    }

    /// Maps the node ids in parameters, including those in links (`n1->n2`) and messages
    /// (`n1->n2#17`).
    pub fn of_params(&self, params: &Map<String, Json>) -> Map<String, Json> {
        params.iter().map(|(key, value)| (key.clone(), self.of_value(value))).collect()
    }

    fn of_link(&self, link: &Link) -> Link {
        Link { from: self.of(&link.from), to: self.of(&link.to) }
    }

    fn of_value(&self, value: &Json) -> Json {
        match value {
            Json::String(text) => match (LinkMessage::parse(text), Link::parse(text)) {
                (Some(LinkMessage { link, number }), _) => {
                    LinkMessage { link: self.of_link(&link), number }.to_string().into()
                }
                (None, Some(link)) => self.of_link(&link).to_string().into(),
                (None, None) => self.of(&NodeId::new(text)).to_string().into(),
            },
            Json::Array(items) => items.iter().map(|item| self.of_value(item)).collect(),
            Json::Object(fields) => Json::Object(self.of_params(fields)),
            other => other.clone(),
        }
    }
}

/// The permutation of a script with `keep_roles`.
pub struct KeptRoles {
    map: RoleMap,
    /// The name that was last bound to a leader.
    leader: Option<NodeId>,
}

impl KeptRoles {
    pub fn new(nodes: &[NodeId]) -> KeptRoles {
        let map = RoleMap(nodes.iter().map(|node| (node.clone(), node.clone())).collect());
        KeptRoles { map, leader: None }
    }

    pub fn map(&self) -> &RoleMap {
        &self.map
    }

    /// Lets `name` stand for `leader`. The leader's previous name gets the node that `name` had.
    pub fn bind(&mut self, name: &NodeId, leader: &NodeId) {
        let Some(earlier) = self.map.0.get(name).cloned() else { return };
        let Some(node) = self.map.0.values_mut().find(|node| *node == leader) else { return };
        *node = earlier;
        self.map.0.insert(name.clone(), leader.clone());
        self.leader = Some(name.clone());
    }

    /// Binds a name only if both the script and the run have changed their leader. A deposed leader
    /// may still claim its role, and must not lose its name for that.
    pub fn bind_successor(&mut self, name: &NodeId, leader: &NodeId) {
        let has_changed = match &self.leader {
            Some(previous) => previous != name && self.map.of(previous) != *leader,
            None => true,
        };
        if has_changed {
            self.bind(name, leader);
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn role_map(then: [&str; 2], now: [&str; 2]) -> Vec<String> {
        let role = |name: &str| (!name.is_empty()).then(|| NodeId::new(name));
        let roles = |[leader, node]: [&str; 2]| Roles { leader: role(leader), node: role(node) };
        let nodes = ["n1", "n2", "n3"].map(NodeId::new);
        let role_map = RoleMap::new(&nodes, &roles(then), &roles(now));
        nodes.iter().map(|node| role_map.of(node).to_string()).collect()
    }

    #[test]
    fn nodes_are_mapped_by_role() {
        for (then, now, expected) in [
            (["n1", ""], ["n3", ""], ["n3", "n2", "n1"]),
            (["n1", ""], ["n1", "n2"], ["n1", "n2", "n3"]),
            (["n1", "n2"], ["n2", "n3"], ["n2", "n3", "n1"]),
            // One node had both roles: the trigger node takes precedence.
            (["n1", "n1"], ["n2", "n3"], ["n3", "n2", "n1"]),
            (["n1", "n2"], ["n3", "n3"], ["n1", "n3", "n2"]),
            (["n1", "n2"], ["", ""], ["n1", "n2", "n3"]),
            // Recorded in a larger cluster.
            (["n9", ""], ["n2", ""], ["n1", "n2", "n3"]),
        ] {
            assert_eq!(role_map(then, now), expected, "{then:?} {now:?}");
        }
    }

    #[test]
    fn a_deposed_leader_keeps_its_name() {
        let nodes = ["n1", "n2", "n3"].map(NodeId::new);
        let mut kept = KeptRoles::new(&nodes);
        for (name, leader, expected) in [
            ("n1", "n3", ["n3", "n2", "n1"]),
            // The run has not elected a successor yet.
            ("n2", "n3", ["n3", "n2", "n1"]),
            ("n2", "n1", ["n3", "n1", "n2"]),
            // An election that the script does not have.
            ("n2", "n2", ["n3", "n1", "n2"]),
            ("n9", "n2", ["n3", "n1", "n2"]),
        ] {
            kept.bind_successor(&name.into(), &leader.into());
            assert_eq!(nodes.clone().map(|it| kept.map().of(&it)), expected.map(NodeId::new));
        }
    }

    #[test]
    fn node_ids_are_mapped_in_all_parameters() {
        let nodes = ["n1", "n2"].map(NodeId::new);
        let roles = |leader: &str| Roles { leader: Some(leader.into()), node: None };
        let role_map = RoleMap::new(&nodes, &roles("n1"), &roles("n2"));
        let params = json!({
            "links": ["n1->n2", "c0->n1"], "effect": "block", "probability": 0.5,
            "messages": ["n2->n1#17"], "members": [{ "voters": ["n1"], "learners": [] }],
        });
        let params = role_map.of_params(params.as_object().unwrap());
        let expected = json!({
            "links": ["n2->n1", "c0->n2"], "effect": "block", "probability": 0.5,
            "messages": ["n1->n2#17"], "members": [{ "voters": ["n2"], "learners": [] }],
        });
        assert_eq!(Json::Object(params), expected);
    }
}
