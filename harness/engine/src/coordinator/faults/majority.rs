//! Tracks which nodes have rejoined after a fault, and keeps a majority for `model.needs_majority`.
//!
//! Some systems, such as Galera, need an operator once they have lost their majority. For them, a
//! random fault is skipped if it would leave none, unless the scenario names its kind.
//!
//! A running process may still be outside its group, and serve stale reads. A node has rejoined once
//! it has acknowledged or returned a write that was invoked after the heal. If it serves no clients,
//! its health check decides.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use cluster::nemesis::impact::Impact;
use cluster::nemesis::{Plan, Skip};
use protocol::NodeId;
use serde_json::Value as Json;
use workloads::Outcome;

use super::Faults;
use crate::coordinator::event::{Action, Complete, Nanos, Note, Report, nanos};
use crate::coordinator::faults::pending_fault::PendingFault;
use crate::coordinator::nodes::{Node, Nodes};

/// The interval of the operations that ask a node whether it has rejoined.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);

/// A node that has never served, as a standby, is taken to have rejoined after this time.
const STANDBY_TIME: Duration = Duration::from_secs(10);
const WRITES_KEPT: usize = 32;

#[derive(Default)]
pub struct Rejoining {
    /// The end of the last fault that took each node out of the majority.
    returned: BTreeMap<NodeId, Nanos>,
    /// The invocation of the latest operation that each node has served.
    served: BTreeMap<NodeId, Nanos>,
    /// The same for the latest write that it has acknowledged or returned.
    knows: BTreeMap<NodeId, Nanos>,
    /// The latest acknowledged writes: key, value and invocation.
    writes: VecDeque<(Option<Json>, Json, Nanos)>,
    /// The end of the last fault of any kind, or else the start of the workload.
    healed_at: Nanos,
    next_probe: Nanos,
    /// Whether the workload has no operations that could show a node to be back.
    pub is_blind: bool,
    has_lost_majority: bool,
}

impl Rejoining {
    pub fn completed(&mut self, operation: &Complete, is_write: bool, invoked_at: Nanos) {
        let Complete { key, value, outcome: Outcome::Ok(result), node: Some(node), .. } = operation
        else {
            return;
        };
        let raise = |all: &mut BTreeMap<NodeId, Nanos>, time: Nanos| {
            let latest = all.entry(node.clone()).or_default();
            *latest = time.max(*latest);
        };
        raise(&mut self.served, invoked_at);

        if is_write {
            self.writes.truncate(WRITES_KEPT - 1);
            self.writes.push_front((key.clone(), value.clone(), invoked_at));
            return raise(&mut self.knows, invoked_at);
        }
        if self.returned.get(node) > self.knows.get(node) {
            let shows =
                |value| result == value || result.as_array().is_some_and(|it| it.contains(value));
            let seen = self.writes.iter().find(|it| it.0 == *key && shows(&it.1));
            seen.inspect(|it| raise(&mut self.knows, it.2));
        }
    }

    /// Notes the end of a fault, after which these nodes must rejoin.
    pub(super) fn healed<'a>(&mut self, now: Nanos, absent: impl Iterator<Item = &'a NodeId>) {
        self.healed_at = now;
        self.returned.extend(absent.map(|it| (it.clone(), now)));
    }

    /// Whether a node answers, and its entry in `latest` is not older than `time`.
    fn is_back(&self, node: &Node, latest: &BTreeMap<NodeId, Nanos>, time: Nanos) -> bool {
        match &node.report {
            Report::Silent => false,
            Report::Status(status) if status.leader.is_some() => true,
            _ => self.is_blind || !node.has_clients || latest.get(&node.id) >= Some(&time),
        }
    }

    fn is_absent(&self, node: &Node) -> bool {
        let Some(&returned) = self.returned.get(&node.id) else { return false };
        let is_standby = !self.served.contains_key(&node.id)
            && node.report != Report::Silent
            && self.next_probe > returned + nanos(STANDBY_TIME);
        !is_standby && !self.is_back(node, &self.knows, returned)
    }
}

impl Faults {
    /// The effect of a plan on the nodes that faults can hit.
    pub(super) fn impact_on_members(pending: &PendingFault, plan: &Plan, nodes: &Nodes) -> Impact {
        Impact::of(
            pending.kind.name,
            &plan.targets,
            &plan.params,
            &nodes.ids[..nodes.ids.len() - nodes.spared],
        )
    }

    /// Refuses a drawn fault that would leave a system without the majority that it needs, and notes
    /// any other loss of the majority.
    pub(super) fn keep_majority(
        &mut self,
        pending: &PendingFault,
        own: &Impact,
        nodes: &Nodes,
        out: &mut Vec<Action>,
    ) -> Result<(), Skip> {
        let mut total =
            self.active.values().map(|it| &it.on_members).fold(own.clone(), Impact::and);
        for (at, (node, view)) in nodes.iter().zip(nodes.view()).enumerate() {
            total.down |= u64::from(!view.up || self.rejoining.is_absent(node)) << at;
        }
        if total.majority() != 0
            || own.majority().count_ones() as usize == nodes.ids.len() - nodes.spared
        {
            return Ok(());
        }

        if self
            .plan
            .keeps_majority
            .as_ref()
            .is_some_and(|it| !pending.is_scripted && !it.contains(&pending.kind.name))
        {
            return Err(Skip(
                "it would leave no majority of nodes that have shown a recent write (`model.needs_majority`)".into(),
            ));
        }
        if !std::mem::replace(&mut self.rejoining.has_lost_majority, true) {
            out.push(Action::Note(Note::MajorityLost));
        }
        Ok(())
    }

    /// The nodes that further faults wait for.
    pub(super) fn awaited<'a>(&'a self, nodes: &'a Nodes) -> impl Iterator<Item = &'a NodeId> {
        let nodes = nodes
            .iter()
            .filter(|it| self.plan.keeps_majority.is_some() && self.rejoining.is_absent(it));
        nodes.map(|it| &it.id)
    }

    /// The nodes to send an operation to now. Clients avoid a node that has failed them.
    pub fn take_probes(&mut self, now: Nanos, nodes: &Nodes) -> Vec<NodeId> {
        if now < self.rejoining.next_probe {
            return Vec::new();
        }
        self.rejoining.next_probe = now.saturating_add(nanos(PROBE_INTERVAL));
        let silent = self.silent.as_ref().filter(|_| self.awaits_answer);
        self.awaited(nodes).chain(silent).cloned().collect()
    }

    /// Whether an operation ran outside faults and recovery. The recovery ends once the `witnesses`
    /// have served again, or after `limit`.
    pub fn was_calm<'a>(
        &self,
        invoked_at: Nanos,
        mut witnesses: impl Iterator<Item = &'a Node>,
        limit: Duration,
    ) -> bool {
        let since = self.rejoining.healed_at;
        self.is_healed()
            && invoked_at >= since
            && (invoked_at - since >= nanos(limit)
                || witnesses.all(|it| self.rejoining.is_back(it, &self.rejoining.served, since)))
    }
}
