//! Records evidence that faults took effect.
//!
//! An injected fault may do nothing, as a partition does that no message tries to cross. The judge
//! therefore counts a fault only if the fault log shows its effect, such as an exit, a confirmed
//! stop or a dropped message.

use std::collections::BTreeSet;

use cluster::host::supervisor::{Operation, Request};
use cluster::net::{FaultCounters, FaultId};
use protocol::NodeId;
use results::fault_log::{FaultEvidence, FaultOp};

use super::super::event::{Action, ClockSetting, Evidence, Nanos};
use super::records::event_of;
use super::{EffectState, Faults};

impl Faults {
    /// Records the exit of a process that these faults killed.
    pub fn killed(
        &mut self,
        node: &NodeId,
        by: &BTreeSet<FaultId>,
        status: &str,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let (node, exit) = (node.clone(), status.to_owned());
        let evidence = FaultEvidence::Killed { node, exit, power_loss: None };
        by.iter().for_each(|id| self.evidence(*id, now, &evidence, out));
    }

    /// Records the confirmed stop of a process that these faults paused.
    pub fn stopped(
        &mut self,
        node: &NodeId,
        by: &BTreeSet<FaultId>,
        state: char,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let evidence = FaultEvidence::Stopped { node: node.clone(), state };
        by.iter().for_each(|id| self.evidence(*id, now, &evidence, out));
    }

    /// Records that a supervisor killed or stopped one of its processes for a fault.
    pub fn supervised(&mut self, node: &NodeId, done: &Request, now: Nanos, out: &mut Vec<Action>) {
        let Request { process, operation, id: Some(id) } = done else { return };
        let signal = if *operation == Operation::Kill { "SIGKILL" } else { "SIGSTOP" };
        let (node, process, signal) = (node.clone(), process.clone(), signal.to_owned());
        self.evidence(FaultId(*id), now, &FaultEvidence::Signalled { node, process, signal }, out);
    }

    /// Records a clock change for the faults that requested it.
    pub fn clock_set(
        &mut self,
        node: &NodeId,
        setting: ClockSetting,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let requested = (node.clone(), setting);
        let by: Vec<FaultId> = self
            .active
            .iter()
            .filter(|(_, fault)| fault.clocks.contains(&requested))
            .map(|(id, _)| *id)
            .collect();
        for id in by {
            self.evidence(id, now, &FaultEvidence::ClockSet { clock_of: node.clone() }, out);
        }
    }

    /// Records evidence, if any. Proof of an effect also ends the fault's extension.
    pub fn record_evidence(
        &mut self,
        evidence: Option<Evidence>,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let Some((id, evidence)) = evidence else { return };
        if let Some(fault) = self.active.get_mut(&id)
            && fault.effect_state != EffectState::Observed
            && evidence.is_change(fault.kind.group)
        {
            fault.effect_state = EffectState::Observed;
            fault.until = fault.until.max(now);
        }
        self.evidence(id, now, &evidence, out);
    }

    /// Handles a fault's network counters. For an active fault, the counters decide whether it can
    /// be healed. For a healed fault, they are recorded as evidence.
    pub fn counted(
        &mut self,
        id: FaultId,
        counters: &FaultCounters,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        if let Some(fault) = self.active.get_mut(&id) {
            if counters.took_effect() {
                fault.effect_state = EffectState::Observed;
                fault.until = now;
            }
            return;
        }
        self.evidence(id, now, &FaultEvidence::Traffic(counters.clone()), out);
    }

    /// Records evidence of an active or recently healed fault.
    pub fn evidence(
        &mut self,
        id: FaultId,
        now: Nanos,
        evidence: &FaultEvidence,
        out: &mut Vec<Action>,
    ) {
        let healed = || self.healed.iter().rev().find(|it| it.0 == id).map(|it| it.1);
        let kind = self.active.get(&id).map(|fault| fault.kind).or_else(healed);
        if let Some(kind) = kind {
            if evidence.is_change(kind.group) {
                self.effective.insert(kind.group_name());
                self.starvation.took_effect(now);
            }
            out.push(Action::Fault(
                event_of(id, now, FaultOp::Evidence, kind).with_evidence(evidence),
            ));
        }
    }
}
