//! Replaces the ids and addresses in state lines with the names of the run's nodes.
//!
//! In a state line, a node logs its Raft state as JSON, and names its peers as the product does: by
//! a number, an id or an address. Traces need the harness's names, such as `n1`.

use std::collections::BTreeMap;

use protocol::NodeId;
use protocol::state::StateLine;

use super::Observer;

/// By Raft group, the node that has printed each id as its `node`.
#[derive(Default)]
pub(super) struct Aliases(BTreeMap<Option<String>, BTreeMap<NodeId, NodeId>>);

impl Aliases {
    pub fn learn(&mut self, line: &StateLine, node: &NodeId) {
        if let Some(id) = &line.node {
            self.0.entry(line.group.clone()).or_default().insert(id.clone(), node.clone());
        }
    }

    fn get(&self, line: &StateLine, id: &NodeId) -> Option<&NodeId> {
        self.0.get(&line.group)?.get(id)
    }
}

impl Observer {
    /// Leaves the line's ids unchanged if one is unknown.
    pub(super) fn resolve_names(
        &self,
        aliases: &Aliases,
        line: &mut StateLine,
        node: &NodeId,
    ) -> Result<(), String> {
        let zero = NodeId::new("0");
        line.clear_zero_vote(aliases.get(line, &zero).is_some());

        // Without `node`, numbers count the nodes.
        let first = usize::from(!line.voters.contains(&zero));
        let by_number =
            |id: &NodeId| self.nodes.get(id.as_str().parse::<usize>().ok()?.checked_sub(first)?);
        let resolve = |id: &NodeId| {
            let known = aliases.get(line, id).or_else(|| self.nodes.iter().find(|it| *it == id));
            let known = known.or_else(|| self.node_at(id.as_str().split(':').next()?));
            known.or_else(|| by_number(id).filter(|_| line.node.is_none())).cloned().ok_or_else(|| {
                let (id, example) = (id.as_str(), &self.nodes[0]);
                format!("a state line names `{id:.100}`, which is no node id such as `{example}`, nor any line's `node`")
            })
        };

        let guessed = line.vote.as_ref().and_then(by_number).filter(|_| line.node.is_none());
        if line.role == "leader" && guessed.is_some_and(|it| it != node) {
            return Err(
                "its numeric ids do not count the nodes: add `node` to the state lines".to_owned()
            );
        }

        let all = |ids: &[NodeId]| ids.iter().map(resolve).collect::<Result<Vec<_>, _>>();
        let (voters, voters_old) = (all(&line.voters)?, all(&line.voters_old)?);
        let vote = line.vote.as_ref().map(resolve).transpose()?;
        let matched = line.matched.iter().map(|(id, index)| Ok((resolve(id)?, *index)));
        line.matched = matched.collect::<Result<_, String>>()?;
        (line.vote, line.voters, line.voters_old) = (vote, voters, voters_old);
        Ok(())
    }
}
