//! Keeps the faults of a run with `availability` within `model.tolerates`.
//!
//! Such a run demands progress during faults, which a system owes only up to the number of faulty
//! nodes that it claims to tolerate. A due fault is skipped if it would exceed that number together
//! with the active faults and the nodes that are down or still starting.

use cluster::nemesis::impact::Impact;
use cluster::nemesis::{FaultKind, Plan, Skip};
use protocol::NodeId;

use super::super::event::Report;
use super::super::nodes::Nodes;
use super::Faults;
use crate::coordinator::Schedule;

impl Faults {
    /// Admits a plan if it and the active faults together stay within the tolerance. Returns the
    /// plan's impact.
    pub(super) fn admit(
        &self,
        kind: &FaultKind,
        plan: &Plan,
        nodes: &Nodes,
    ) -> Result<Option<Impact>, Skip> {
        let Schedule::Availability(terms, _) = self.plan.schedule else { return Ok(None) };
        let ids: Vec<NodeId> = nodes.iter().map(|node| node.id.clone()).collect();
        let impact = Impact::of(kind.name, &plan.targets, &plan.params, &ids);
        if impact.core(ids.len()) != 0 {
            // The fault takes no node and no link down.
            return Ok(Some(impact));
        }
        if self.operator.membership_problem().is_some() {
            return Err(Skip("a membership change may have reduced the tolerance".into()));
        }
        let active = self.active.values().filter_map(|fault| fault.impact.as_ref());
        let mut total = active.fold(impact.clone(), Impact::and);
        for (at, (node, view)) in nodes.iter().zip(nodes.view()).enumerate() {
            let is_starting = node.incarnation > 0 && node.report == Report::Silent;
            total.down |= u64::from(!view.up || is_starting) << at;
        }
        match terms.tolerate(&total, ids.len()) {
            true => Ok(Some(impact)),
            false => Err(Skip(format!("it would exceed `model.tolerates` ({})", terms.tolerates))),
        }
    }
}
