//! Translates the ids of twins, where the harness routes messages.
//!
//! A *twin* is a second process with the id of a Byzantine node, its original (Bano et al., OPODIS
//! 2021). A message to that id reaches both copies, each over its own link, so a partition can make
//! them equivocate. The copies never exchange messages.

use cluster::net::Endpoint;
use cluster::system::Byzantine;
use protocol::NodeId;

/// The endpoints of each original and its twin.
#[derive(Debug)]
pub struct Twins(Vec<[Endpoint; 2]>);

impl Twins {
    pub fn new(nodes: &[NodeId], byzantine: &Byzantine) -> Twins {
        let endpoint = |id| nodes.iter().position(|node| node == id).map(|at| at as Endpoint);
        let pairs = byzantine.originals.iter().zip(&byzantine.twins);
        Twins(pairs.filter_map(|(one, other)| Some([endpoint(one)?, endpoint(other)?])).collect())
    }

    /// The receiver of a message to `to`, and the twin that gets a copy.
    pub fn receivers(&self, from: Endpoint, to: Endpoint) -> (Endpoint, Option<Endpoint>) {
        match self.0.iter().find(|[original, _]| *original == to) {
            None => (to, None),
            Some(copies) if copies.contains(&from) => (from, None),
            Some([_, twin]) => (to, Some(*twin)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_copies_get_a_message_unless_one_of_them_sends_it() {
        let nodes = ["n1", "n2", "n3", "n4"].map(NodeId::new);
        let byzantine = Byzantine { originals: vec!["n2".into()], twins: vec!["n4".into()] };
        let twins = Twins::new(&nodes, &byzantine);
        let receivers =
            [(0, 1), (1, 1), (3, 1), (3, 0)].map(|(from, to)| twins.receivers(from, to));
        assert_eq!(receivers, [(1, Some(3)), (1, None), (3, None), (0, None)]);
    }
}
