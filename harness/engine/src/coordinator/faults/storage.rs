//! Disk errors and corruption: which nodes they may hit, and their evidence.
//!
//! A replicated system can repair lost data only from intact copies. Permanent corruption and
//! random erasure of data directories are therefore limited to a minority of the nodes, over the
//! whole run.

use cluster::nemesis::kinds::operators::request;
use cluster::nemesis::{self, DamageKind, FaultAction, Plan, Restart, Skip};
use protocol::NodeId;
use results::fault_group::Group;
use results::fault_log::FaultEvidence;

use super::super::event::{Action, DiskHit, Nanos};
use super::super::nodes::Nodes;
use super::Faults;
use super::pending_fault::PendingFault;

/// Marks the targets of an admitted plan as corrupt, if the plan destroys durable data.
pub(super) fn mark_corrupt(plan: &Plan, nodes: &mut Nodes) {
    let loses_data = match plan.action {
        FaultAction::Damage(_, damage) => damage.kind != DamageKind::EarlyFlip,
        FaultAction::Restart(_, how) => how.loses_data(),
        _ => false,
    };
    if loses_data {
        for node in &plan.targets {
            nodes.corrupt(node);
        }
    }
}

impl Faults {
    /// Lets drawn restarts erase the data of only a minority of nodes, and allows one `restart`
    /// fault per node at a time.
    pub(super) fn admit_restart(
        &self,
        mut plan: Plan,
        pending: &PendingFault,
        nodes: &Nodes,
    ) -> Result<Plan, Skip> {
        let FaultAction::Restart(_, how) = plan.action else { return Ok(plan) };
        if how.loses_data()
            && nodes.corruptible(&plan.targets) != plan.targets
            && pending.targets.is_empty()
        {
            let victim = nodes.iter().find(|node| node.is_corrupt).map(|node| node.id.clone());
            plan.targets =
                vec![victim.ok_or_else(|| {
                    Skip("it needs 3 nodes, or a `[[fault]]` with `targets`".into())
                })?];
        }
        let is_busy = plan.targets.iter().any(|node| self.restarts.is_restarting(node));
        if is_busy && !matches!(how, Restart::Switch { .. }) {
            return Err(Skip("its node is already restarting".into()));
        }
        nemesis::restrict_to_live(plan, &nodes.view())
    }

    /// Keeps permanent corruption to a minority of the voters, over the whole run. A drawn target
    /// that would exceed the minority is replaced with a node that is already corrupt.
    pub(super) fn limit_corruption(
        &self,
        plan: Plan,
        pending: &PendingFault,
        nodes: &Nodes,
    ) -> Result<Plan, Skip> {
        let changes_members = match plan.action {
            FaultAction::Act(_) => {
                self.operator.is_recovery(request(pending.kind))
                    || self.operator.actions.has_undo(request(pending.kind))
            }
            _ => matches!(plan.action, FaultAction::Members(_)),
        };
        let damage = match plan.action {
            _ if changes_members && nodes.iter().any(|node| node.is_corrupt) => {
                return Err(Skip("a quorum could depend on a corrupt node".into()));
            }
            FaultAction::Damage(_, damage) if damage.kind != DamageKind::EarlyFlip => damage,
            _ => return Ok(plan),
        };
        if self.operator.membership_problem().is_some()
            || self.active.values().any(|it| {
                it.kind.group == Some(Group::Membership)
                    || self.operator.is_recovery(request(it.kind))
            })
        {
            return Err(Skip("a membership change is in progress".into()));
        }
        let mut targets: Vec<NodeId> = nodes.corruptible(&plan.targets);
        if targets.is_empty() && pending.targets.is_empty() {
            let other = nodes.iter().zip(nodes.view()).find(|(it, view)| it.is_corrupt && view.up);
            targets.extend(other.map(|(_, view)| view.id));
        }
        if targets.is_empty() {
            return Err(Skip("more than a minority of the nodes would be corrupt".into()));
        }
        Ok(Plan::new(targets.clone(), FaultAction::Damage(targets, damage)))
    }

    /// Records that a disk fault affected an incarnation for the first time.
    pub fn disk_hit(
        &mut self,
        hit: &DiskHit,
        now: Nanos,
        nodes: &mut Nodes,
        out: &mut Vec<Action>,
    ) {
        if self.active.contains_key(&hit.fault) {
            nodes.disk_hit(hit, out);
        }
        let evidence = FaultEvidence::DiskHit { disk_of: hit.node.clone(), file: hit.file.clone() };
        self.record_evidence(Some((hit.fault, evidence)), now, out);
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use cluster::nemesis::schedule::availability::Terms;
    use serde_json::json;

    use super::*;
    use crate::coordinator::{FaultPlan, Schedule};

    #[test]
    fn only_an_admitted_fault_marks_its_node_corrupt() {
        let (ids, day) = (["n1", "n2", "n3"].map(NodeId::new), Duration::from_hours(24));
        for (name, tolerates) in
            [("restart-empty", 0), ("restart-empty", 1), ("damage-flip", 0), ("damage-flip", 1)]
        {
            let script = serde_json::from_value(json!({ "kind": name, "at": "0s" })).unwrap();
            let outage_limit = results::Span(day);
            let terms = Terms {
                tolerates,
                partial_partitions: false,
                disk_stalls: false,
                outage_limit,
                byzantine: 0,
                twins: 0,
            };
            let plan = FaultPlan {
                script: vec![(script, cluster::nemesis::by_name(name).unwrap())],
                schedule: Schedule::Availability(terms, None),
                ..FaultPlan::default()
            };
            let mut faults = Faults::new(plan, 1, &ids, &Default::default(), &Default::default());
            let (mut nodes, out) = (Nodes::new(&ids), &mut Vec::new());
            nodes.start_missing(out);
            for id in &ids {
                nodes.started(id, 0);
            }
            faults.begin(0, &nodes);
            faults.advance(0, &mut nodes, out);
            assert_eq!(nodes.iter().filter(|it| it.is_corrupt).count(), tolerates, "{out:?}");
        }
    }
}
