//! What faults are known to have changed.

use std::collections::BTreeSet;

use protocol::NodeId;
use results::fault_log::FaultOp;
use serde_json::{Value as Json, json};

use super::super::event::{Action, ClockSetting, Nanos};
use super::super::operator::Evidence;
use super::{Faults, Shown, record};
use crate::host::supervisor::{Operation, Request};
use crate::net::{FaultCounters, FaultId};

impl Faults {
    /// A process that these faults killed is gone: that is what they did.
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

    /// A process that these faults asked to stop was seen stopped.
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

    /// A supervisor saw one of its processes die or stop for a fault.
    pub fn supervised(&mut self, node: &NodeId, done: &Request, now: Nanos, out: &mut Vec<Action>) {
        let Request { process, operation, id: Some(id) } = done else { return };
        let signal = if *operation == Operation::Kill { "SIGKILL" } else { "SIGSTOP" };
        let seen = json!({ "effective": true, "node": node, "process": process, "signal": signal });
        self.evidence(FaultId(*id), now, seen, out);
    }

    /// A node's clock was set: the evidence of the faults that asked for it.
    pub fn clock_set(
        &mut self,
        node: &NodeId,
        setting: ClockSetting,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        let asked = (node.clone(), setting);
        let by: Vec<FaultId> = self
            .in_force
            .iter()
            .filter(|(_, fault)| fault.clocks.contains(&asked))
            .map(|(id, _)| *id)
            .collect();
        for id in by {
            let evidence = json!({ "effective": true, "clock_of": node });
            self.evidence(id, now, evidence, out);
        }
    }

    /// A node's files were damaged for a fault, or it had none that could be.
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

    /// A node ended by itself rather than go on after a storage fault.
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

    /// What a node said to the operator, if it shows what a fault did.
    pub fn operated(&mut self, said: Option<Evidence>, now: Nanos, out: &mut Vec<Action>) {
        let Some((id, evidence)) = said else { return };
        if let Some(fault) = self.in_force.get_mut(&id)
            && fault.shown != Shown::Yes
            && evidence["effective"] == true
        {
            fault.shown = Shown::Yes;
            fault.until = fault.until.max(now);
        }
        self.evidence(id, now, evidence, out);
    }

    /// What a fault did to messages and connections. Of one in force it is asked whether it may be
    /// healed; the record is made when it has been.
    pub fn counted(
        &mut self,
        id: FaultId,
        counters: &FaultCounters,
        now: Nanos,
        out: &mut Vec<Action>,
    ) {
        if let Some(fault) = self.in_force.get_mut(&id) {
            if counters.took_effect() {
                fault.shown = Shown::Yes;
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
        let kind = self.in_force.get(&id).map(|fault| fault.kind).or_else(healed);
        if let Some(kind) = kind {
            if evidence["effective"] == true {
                self.effective.insert(kind.group_name());
                self.starvation.took_effect(now);
            }
            out.push(record(id, now, FaultOp::Evidence, kind, vec![], Json::Null, evidence));
        }
    }
}
