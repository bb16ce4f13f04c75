//! Disk errors and corruption: which nodes they may hit, and their evidence.

use protocol::NodeId;
use results::fault_group::Group;
use serde_json::json;

use super::super::event::{Action, DiskHit, Nanos};
use super::super::nodes::Nodes;
use super::super::pending_fault::PendingFault;
use super::Faults;
use crate::nemesis::{DamageKind, FaultAction, Plan, Skip};

impl Faults {
    /// Keeps permanent corruption to a minority of the voters, over the whole run. A drawn target
    /// beyond that is replaced with a node that is already corrupt.
    pub(super) fn limit_corruption(
        &self,
        plan: Plan,
        pending: &PendingFault,
        nodes: &mut Nodes,
    ) -> Result<Plan, Skip> {
        let damage = match plan.action {
            FaultAction::Members(_) if nodes.iter().any(|node| node.is_corrupt) => {
                return Err(Skip("a quorum could depend on a corrupt node".into()));
            }
            FaultAction::Damage(_, damage) if damage.kind != DamageKind::EarlyFlip => damage,
            _ => return Ok(plan),
        };
        if self.operator.unmet().is_some()
            || self.in_force.values().any(|it| it.kind.group == Some(Group::Membership))
        {
            return Err(Skip("a membership change is in progress".into()));
        }
        let mut targets: Vec<NodeId> = plan.targets;
        targets.retain(|node| nodes.corrupt(node));
        if targets.is_empty() && pending.targets.is_empty() {
            let other = nodes.iter().zip(nodes.view()).find(|(it, view)| it.is_corrupt && view.up);
            targets.extend(other.map(|(_, view)| view.id));
        }
        if targets.is_empty() {
            return Err(Skip("more than a minority of the nodes would be corrupt".into()));
        }
        Ok(Plan::new(targets.clone(), FaultAction::Damage(targets, damage)))
    }

    /// A disk fault affected an incarnation for the first time.
    pub fn disk_hit(
        &mut self,
        hit: &DiskHit,
        now: Nanos,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        if self.in_force.contains_key(&hit.fault) {
            nodes.disk_hit(hit, out);
        }
        let evidence = json!({ "effective": true, "disk_of": hit.node, "file": hit.file });
        self.operated(Some((hit.fault, evidence)), now, out);
    }
}
