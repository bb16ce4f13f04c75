//! `broadcast`: Maelstrom's workload. A message sent to one node eventually reaches all nodes.
//!
//! As in Maelstrom, each node first receives a `topology` with its neighbours in a grid. Nodes may
//! ignore it.

use protocol::NodeId;
use serde_json::{Map, Value as Json, json};

use crate::Outcome;
use crate::client_streams::OpContext;
use crate::converging::Elements;
use crate::object::{Object, Op, list};

const BROADCAST_SHARE: f64 = 0.5;

#[derive(Default)]
pub(crate) struct Broadcast {
    messages: Elements,
}

/// The neighbours of each node in a roughly square grid.
fn grid(nodes: &[NodeId]) -> Json {
    let width = (nodes.len() as f64).sqrt().ceil() as usize;
    let neighbours = |at: usize| {
        let (left, right) = (!at.is_multiple_of(width), at % width + 1 < width);
        let places = [
            at.checked_sub(1).filter(|_| left),
            right.then_some(at + 1),
            at.checked_sub(width),
            Some(at + width),
        ];
        places.into_iter().flatten().filter_map(|at| nodes.get(at)).collect::<Vec<_>>()
    };
    let all = nodes.iter().enumerate().map(|(at, node)| (node.to_string(), json!(neighbours(at))));
    Json::Object(all.collect())
}

impl Object for Broadcast {
    const MODEL: &'static str = "g-set";
    const IS_REPLICATED: bool = true;

    fn next(&mut self, context: &mut OpContext) -> Op {
        match context.draw.chance(BROADCAST_SHARE) {
            true => ("broadcast", context.fresh.into()),
            false => ("read", Json::Null),
        }
    }

    fn request(f: &str, value: &Json) -> (&'static str, Json) {
        match f {
            "broadcast" => ("broadcast", json!({ "message": value })),
            "topology" => ("topology", json!({ "topology": value })),
            _ => ("read", json!({})),
        }
    }

    fn parse_reply(f: &str, value: &Json, body: &Map<String, Json>) -> Option<Json> {
        match f {
            "read" => list(body, "messages"),
            _ => Some(value.clone()),
        }
    }

    fn completed(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) -> bool {
        match f {
            "broadcast" => self.messages.added(value, outcome),
            _ => self.messages.read(client, outcome),
        }
        false
    }

    fn completed_late(&mut self, client: usize, f: &str, value: &Json, outcome: &Outcome) {
        self.completed(client, f, value, outcome);
    }

    fn final_op(&mut self, context: &mut OpContext) -> Option<Op> {
        self.messages.needs_final_read(context.client).then_some(("read", Json::Null))
    }

    fn read_op() -> Option<Op> {
        Some(("read", Json::Null))
    }

    fn probe(nodes: &[NodeId]) -> Op {
        ("topology", grid(nodes))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn grid_neighbours_are_horizontally_or_vertically_adjacent() {
        let nodes: Vec<NodeId> = (1..=5).map(|at| NodeId::new(format!("n{at}"))).collect();
        let expected = json!({
            "n1": ["n2", "n4"], "n2": ["n1", "n3", "n5"], "n3": ["n2"], "n4": ["n5", "n1"], "n5": ["n4", "n2"]
        });
        assert_eq!(grid(&nodes), expected);
        assert_eq!(grid(&nodes[..1]), json!({ "n1": [] }));
    }
}
