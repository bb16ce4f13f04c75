//! Disaster recovery rewrites the log by design, and may reset terms. Nodes are therefore not
//! observed during a recovery, and the recovered cluster counts as a new set of Raft groups.

use protocol::NodeId;

use super::{Observer, Record};

#[derive(Default)]
pub(super) struct Recoveries {
    pub is_active: bool,
    /// Each incarnation, with the number of recoveries before its start; `None` if it started
    /// during a recovery.
    starts: Vec<(NodeId, u32, Option<usize>)>,
    /// The number of Raft groups at each recovery.
    groups: Vec<usize>,
}

impl Recoveries {
    pub fn started(&mut self, node: &NodeId, incarnation: u32) {
        self.starts.push((
            node.clone(),
            incarnation,
            (!self.is_active).then_some(self.groups.len()),
        ));
    }

    /// Each incarnation that has started.
    pub fn incarnations(&self) -> impl Iterator<Item = (&NodeId, u32)> {
        self.starts.iter().map(|(node, incarnation, _)| (node, *incarnation))
    }

    /// The name of an event's group in the current cluster.
    pub fn group(&self, name: Option<&str>) -> Option<String> {
        match (self.groups.len(), name) {
            (0, _) => name.map(str::to_owned),
            (count, None) => Some(format!("after recovery {count}")),
            (count, Some(name)) => Some(format!("{name} after recovery {count}")),
        }
    }
}

impl Observer {
    /// A recovery begins or ends. All nodes are down.
    pub fn recovering(&mut self, is_active: bool) {
        if is_active {
            self.record(&Record::Recovery);
            self.sync();
            self.recoveries.groups.push(self.groups.len());
        }
        self.recoveries.is_active = is_active;
    }

    /// Records, for each group, the incarnations that did not belong to its cluster.
    pub(super) fn note_absent(&mut self) {
        let Recoveries { starts, groups, .. } = &self.recoveries;
        for group in (0..self.groups.len()).map(Some).chain([None]) {
            let cluster = groups.partition_point(|first| Some(*first) <= group);
            let others = starts.iter().filter(|start| start.2 != Some(cluster));
            self.state.absent.extend(others.map(|(node, inc, _)| (group, node.clone(), *inc)));
        }
    }
}
