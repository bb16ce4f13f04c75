//! The end of a stage with the parameter `agree`: all its targets have caught up with each other.

use std::collections::BTreeMap;

use cluster::nemesis::schedule::moments::{Condition, Seen};
use protocol::NodeId;

/// The highest value of a field in each node's events since the stage began.
#[derive(Clone, Debug)]
pub struct Agreement {
    pub events: Condition,
    field: String,
    highest: BTreeMap<NodeId, u64>,
}

impl Agreement {
    pub fn new(events: Condition, field: String) -> Agreement {
        Agreement { events, field, highest: BTreeMap::new() }
    }

    pub fn see(&mut self, seen: &Seen<'_>) {
        if let Seen::Trace { node, event } = *seen
            && let Some(value) = event[&self.field].as_u64()
            && self.events.sees(seen)
        {
            let highest = self.highest.entry(node.clone()).or_default();
            *highest = value.max(*highest);
        }
    }

    /// Whether each of the nodes has reached the highest value of any node.
    pub fn holds_among(&self, nodes: &[NodeId]) -> bool {
        let highest = self.highest.values().max();
        highest.is_some() && nodes.iter().all(|node| self.highest.get(node) == highest)
    }
}

#[cfg(test)]
mod tests {
    use results::script::EventTrigger;
    use serde_json::json;

    use super::*;

    #[test]
    fn it_holds_while_no_node_is_behind() {
        let commits = EventTrigger { trace: Some("commit".into()), ..EventTrigger::default() };
        let mut agreement = Agreement::new(Condition::new(&commits).unwrap(), "idx".into());
        let nodes = ["n1", "n2"].map(NodeId::new);
        assert!(!agreement.holds_among(&nodes));

        for (node, ev, idx, holds) in [
            (0, "commit", 5, false),
            (1, "apply", 5, false),
            (1, "commit", 4, false),
            (1, "commit", 5, true),
            (1, "commit", 6, false),
            (0, "commit", 6, true),
        ] {
            let event = json!({ "ev": ev, "idx": idx });
            agreement.see(&Seen::Trace { node: &nodes[node], event: &event });
            assert_eq!(agreement.holds_among(&nodes), holds, "{event}");
        }
    }
}
