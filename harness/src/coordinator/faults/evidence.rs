//! Records evidence that faults took effect.

use std::collections::BTreeSet;

use protocol::NodeId;
use results::fault_log::FaultOp;
use serde_json::{Value as Json, json};

use super::super::event::{Action, ClockSetting, Evidence, Nanos};
use super::records::record;
use super::{EffectState, Faults};
use crate::host::supervisor::{Operation, Request};
use crate::net::{FaultCounters, FaultId};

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
        for id in by {
            self.evidence(
                *id,
                now,
                json!({ "effective": true, "node": node, "exit": status }),
                out,
            );
        }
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
        for id in by {
            let evidence = json!({ "effective": true, "node": node, "state": state.to_string() });
            self.evidence(*id, now, evidence, out);
        }
    }

    /// Records that a supervisor killed or stopped one of its processes for a fault.
    pub fn supervised(&mut self, node: &NodeId, done: &Request, now: Nanos, out: &mut Vec<Action>) {
        let Request { process, operation, id: Some(id) } = done else { return };
        let signal = if *operation == Operation::Kill { "SIGKILL" } else { "SIGSTOP" };
        let seen = json!({ "effective": true, "node": node, "process": process, "signal": signal });
        self.evidence(FaultId(*id), now, seen, out);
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
            let evidence = json!({ "effective": true, "clock_of": node });
            self.evidence(id, now, evidence, out);
        }
    }

    /// Records the corruption of a node's file, or that the node had no suitable file.
    pub fn damaged(
        &mut self,
        node: &NodeId,
        fault: FaultId,
        what: Option<Json>,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let is_cut = what.as_ref().is_some_and(|it| it.get("size").is_some());
        let key = if is_cut { "truncated" } else { "flipped" };
        let evidence = json!({ "effective": what.is_some(), "files_of": node, key: what });
        self.evidence(fault, now, evidence, out);
    }

    /// Records that a node exited by itself because of a storage fault.
    pub fn refused(
        &mut self,
        node: &NodeId,
        fault: FaultId,
        status: &str,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let evidence = json!({ "effective": true, "refused_by": node, "exit": status });
        self.evidence(fault, now, evidence, out);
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
            && evidence["effective"] == true
        {
            fault.effect_state = EffectState::Observed;
            fault.until = fault.until.max(now);
        }
        self.evidence(id, now, evidence, out);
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
        let mut evidence = json!({
            "effective": counters.took_effect(),
            "messages_dropped": counters.messages_dropped,
            "messages_delayed": counters.messages_delayed,
            "messages_duplicated": counters.messages_duplicated,
            "messages_reordered": counters.messages_reordered,
            "messages_replayed": counters.messages_replayed,
            "messages_held": counters.messages_held,
            "bytes_held": counters.bytes_held,
            "stall_ns": counters.stall_ns,
            "connections_cut": counters.connections_cut,
            "connections_refused": counters.connections_refused,
            "dials_held": counters.dials_held,
        });
        if let Some(plaintext) = &counters.plaintext {
            evidence["plaintext"] = json!(**plaintext);
        }
        let rare = [
            ("keys_substituted", counters.keys_substituted),
            ("keys_refused", counters.keys_refused),
            ("messages_decrypted", counters.messages_decrypted),
            ("messages_released_early", counters.messages_released_early),
            ("connections_half_open", counters.connections_half_open),
            ("segments_split", counters.segments_split),
            ("bytes_corrupted", counters.bytes_corrupted),
        ];
        for (name, count) in rare.into_iter().filter(|(_, count)| *count > 0) {
            evidence[name] = json!(count);
        }
        self.evidence(id, now, evidence, out);
    }

    fn evidence(&mut self, id: FaultId, now: Nanos, evidence: Json, out: &mut Vec<Action>) {
        let healed = || self.healed.iter().rev().find(|it| it.0 == id).map(|it| it.1);
        let kind = self.active.get(&id).map(|fault| fault.kind).or_else(healed);
        if let Some(kind) = kind {
            if evidence["effective"] == true {
                self.effective.insert(kind.group_name());
                self.starvation.took_effect(now);
            }
            out.push(record(id, now, FaultOp::Evidence, kind, vec![], Json::Null, evidence));
        }
    }
}
