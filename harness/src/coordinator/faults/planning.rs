//! Turns a due fault into a plan for the cluster's current state.

use protocol::NodeId;
use results::link::Link;
use serde_json::Value as Json;

use super::Faults;
use crate::coordinator::nodes::Nodes;
use crate::coordinator::pending_fault::PendingFault;
use crate::nemesis::adversary::Aim;
use crate::nemesis::heuristics::Heuristic;
use crate::nemesis::{
    self, FaultAction, NodeView, Plan, Restart, Skip, View, flap, process, twins,
};

/// Parameters that only describe the `links` of a fault.
const LINK_DESCRIPTIONS: [&str; 6] = ["sides", "bridge", "blocked", "ring", "zones", "spared"];

impl Faults {
    /// What the fault does to this cluster: what its script says, and what that leaves open as it
    /// is drawn.
    pub(super) fn plan(
        &self,
        pending: &PendingFault,
        nodes: &[NodeView],
        known: &Nodes,
    ) -> Result<Plan, Skip> {
        let PendingFault { kind, targets, params, .. } = pending;
        if let Some(unknown) = targets.iter().find(|id| !nodes.iter().any(|node| node.id == **id)) {
            return Err(Skip(format!("there is no node {unknown}")));
        }
        if let Some(plan) = nemesis::plan_from_params(kind, targets, params).map_err(Skip)? {
            return able(plan, nodes);
        }
        // A script that names only the process needs a node that has it.
        let mut nodes = nodes.to_vec();
        if let Some(name) = params.get(process::KEY) {
            nodes.iter_mut().for_each(|node| node.processes.retain(|it| *name == it.name));
        }
        let nodes = &nodes[..];
        let wanted = targets.first().or(pending.actor.as_ref());
        let mut trigger_node = wanted.and_then(|id| known.member(id));
        let heuristics = self.source.heuristics;
        if !heuristics.has(Heuristic::LeaderBias) && !pending.is_scripted {
            let members = known.byzantine.members(nodes).len() as u64;
            let any = self.choices.at(!u64::from(pending.id.0)).below(members);
            trigger_node.get_or_insert(any as usize);
        }
        let (clients, can_halt) =
            (&self.clients, self.can_halt && heuristics.has(Heuristic::Halts));
        let (leader, led_before) = (known.leader(), known.led_before());
        // Numbers that a script gives are meant as they are.
        let limit = self.clock_errors_max.get(kind.name).filter(|_| params.is_empty());
        let clock_error_max = limit.copied();
        let aim = Aim { may_spare: !pending.is_scripted, ..self.aim };
        let view = View {
            nodes: known.byzantine.members(nodes),
            byzantine: &known.byzantine,
            quorum: known.quorum,
            clients,
            can_halt,
            leader,
            led_before,
            trigger_node,
            clock_error_max,
            aim,
        };
        let mut drawn = (kind.plan)(&view, &mut self.choices.at(u64::from(pending.id.0)))?;
        if let Some(max) = self.operator.rejoin.as_ref().and_then(|it| it.rules.max_non_voters) {
            drawn = nemesis::limit_non_voters(&view, drawn, max.get());
        }
        if self.source.confirmation.is_some() {
            nemesis::episodes::keep_connections(&mut drawn);
        }
        flap::fit(kind, &mut drawn.params, pending.lasts);
        twins::fit(kind, &mut drawn.params, pending.lasts);
        if !known.byzantine.twins.is_empty() {
            drawn = able(twins::extend(kind, drawn, &known.byzantine), nodes)?;
        }
        if targets.is_empty() && params.is_empty() {
            return Ok(drawn);
        }
        // The script fixed some of it.
        let mut merged = drawn.params.clone();
        merged.extend(params.clone());
        let is_link_fault = matches!(drawn.action, FaultAction::Links(_));
        let links = params.get("links").filter(|_| is_link_fault);
        // The record must describe the links that are cut, whether they were scripted or drawn.
        let described = if links.is_some() { params } else { &drawn.params };
        for key in LINK_DESCRIPTIONS {
            merged.remove(key);
            merged.extend(described.get(key).map(|value| (key.to_owned(), value.clone())));
        }
        let targets = match links {
            Some(links) if targets.is_empty() => ends(links, nodes).unwrap_or(drawn.targets),
            None if targets.is_empty() || is_link_fault => drawn.targets,
            _ => targets.clone(),
        };
        let plan = nemesis::plan_from_params(kind, &targets, &merged).map_err(Skip)?;
        able(plan.ok_or_else(|| Skip("its script leaves its choices open".into()))?, nodes)
    }

    /// Limits a `lie` to Byzantine members that no other fault makes lie.
    pub(super) fn admit_lie(&self, mut plan: Plan, nodes: &Nodes) -> Result<Plan, Skip> {
        let FaultAction::Lie(liars, _) = &mut plan.action else { return Ok(plan) };
        liars.retain(|id| nodes.byzantine.originals.contains(id) && !self.operator.liars.has(id));
        if liars.is_empty() {
            return Err(Skip("its nodes are already lying, or are correct".into()));
        }
        plan.targets.clone_from(liars);
        Ok(plan)
    }
}

/// The targets of scripted links: the nodes that are an end of all of them, or else of any.
fn ends(links: &Json, nodes: &[NodeView]) -> Option<Vec<NodeId>> {
    let links: Vec<Link> =
        links.as_array()?.iter().filter_map(|it| Link::parse(it.as_str()?)).collect();
    let degree = |id: &NodeId| links.iter().filter(|it| it.from == *id || it.to == *id).count();
    [links.len().max(1), 1].into_iter().find_map(|least| {
        let ids = nodes.iter().map(|node| node.id.clone()).filter(|id| degree(id) >= least);
        Some(Vec::from_iter(ids)).filter(|ids| !ids.is_empty())
    })
}

/// The plan for as many of its nodes as it can be carried out on now.
pub(super) fn able(plan: Plan, nodes: &[NodeView]) -> Result<Plan, Skip> {
    let of = |id: &NodeId| nodes.iter().find(|node| node.id == *id);
    let up = |id: &NodeId| of(id).is_some_and(|node| node.up);
    let awake = |id: &NodeId| of(id).is_some_and(|node| node.up && !node.paused);
    let Plan { mut targets, params, action } = plan;
    let action = match action {
        // Nodes that are down need not be there to be asked for.
        FaultAction::Links(_)
        | FaultAction::Lie(..)
        | FaultAction::Transfer(_)
        | FaultAction::Members(_)
        | FaultAction::Restart(_, Restart::Switch { .. })
        | FaultAction::Act(_) => {
            return Ok(Plan { targets, params, action });
        }
        FaultAction::Pause(_) => {
            targets.retain(awake);
            FaultAction::Pause(targets.clone())
        }
        FaultAction::Process(_, name, hit) => {
            targets.retain(|id| of(id).is_some_and(|node| node.targets_of(hit).contains(&&name)));
            if targets.is_empty() {
                return Err(Skip(format!("none of its nodes runs the process `{name}`")));
            }
            FaultAction::Process(targets.clone(), name, hit)
        }
        FaultAction::Restart(_, how) => {
            targets.retain(up);
            FaultAction::Restart(targets.clone(), how)
        }
        FaultAction::Kill(_) => {
            targets.retain(up);
            FaultAction::Kill(targets.clone())
        }
        FaultAction::Damage(_, place) => {
            targets.retain(up);
            FaultAction::Damage(targets.clone(), place)
        }
        FaultAction::Disk(_, fault) => {
            targets.retain(up);
            FaultAction::Disk(targets.clone(), fault)
        }
        FaultAction::Halt(_, point) => {
            targets.retain(up);
            FaultAction::Halt(targets.clone(), point)
        }
        FaultAction::Clock(_, setting) => {
            targets.retain(up);
            FaultAction::Clock(targets.clone(), setting)
        }
    };
    match targets.is_empty() {
        true => Err(Skip("none of its nodes is up".into())),
        false => Ok(Plan { targets, params, action }),
    }
}
