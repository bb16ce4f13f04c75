//! Counts the events that a node's state must survive, and those after which it may differ.
//!
//! A restart of a durable system must keep the state, whereas a disk fault or a restore may change
//! it by design. The comparisons of replicas use these counts to decide whether an earlier reading
//! may be compared with a later one.

use std::collections::BTreeSet;

use results::FaultOp;
use results::fault_group::Group;

use crate::coordinator::Plan;
use crate::coordinator::event::Action;

/// A period without such events.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Epoch {
    /// Counts the restarts and actions that must keep the state.
    pub recoveries: u64,
    /// Counts the events that may change it, or reuse its versions.
    pub breaks: u64,
}

pub struct Continuity {
    pub epoch: Epoch,
    restarts_keep_state: bool,
    /// The faults of the actions that must keep the state. That of a client program may be a restore.
    harmless: BTreeSet<String>,
}

impl Continuity {
    pub fn new(plan: &Plan) -> Continuity {
        let harmless =
            plan.faults.actions.iter().filter(|(_, it)| it.action.keeps_state != Some(false));
        Continuity {
            epoch: Epoch::default(),
            restarts_keep_state: plan.exits.keeps_state,
            harmless: harmless.map(|(name, _)| format!("action-{name}")).collect(),
        }
    }

    pub fn follow(&mut self, actions: &[Action]) {
        for action in actions {
            let keeps_state = match action {
                Action::Start { incarnation: 1.., .. } => self.restarts_keep_state,
                // Other data, another version, or another time at which entries expire.
                Action::PrepareRestart { .. } | Action::SetClock { .. } => false,
                Action::Fault(event) if event.op != FaultOp::Skip => {
                    match Group::of_fault(&event.fault) {
                        None => self.harmless.contains(&event.fault),
                        Some(Group::Process) => self.restarts_keep_state,
                        Some(Group::Damage | Group::Disk | Group::Membership) => false,
                        Some(_) => continue,
                    }
                }
                _ => continue,
            };

            self.epoch.recoveries += u64::from(keeps_state);
            self.epoch.breaks += u64::from(!keeps_state);
        }
    }
}
