//! Turns a fault that is due into a plan: its targets, parameters and action.
//!
//! A scenario may script any part of a fault. Those choices are kept, and the others are made at
//! random. If the fault is impossible in the cluster's current state, the result is the reason to
//! skip it.

use protocol::NodeId;
use results::fault_group::Group;
use results::link::Link;
use serde_json::Value as Json;
use workloads::random::Draw;

use super::kinds::twins;
use super::schedule::confirmation;
use super::{
    Context, FaultAction, FaultKind, NodeView, Plan, Restart, Skip, View, plan_from_params,
};

/// Parameters that only describe the `links` of a fault.
/// The parameters that describe how the links of a fault were chosen.
pub const LINK_DESCRIPTIONS: [&str; 6] = ["sides", "bridge", "blocked", "ring", "zones", "spared"];

/// Enough to find any four of nine nodes, except once in 10^13 faults.
const DRAWS_MAX: usize = 4_000;

impl FaultKind {
    /// Whether it also affects the links of an Antithesis project's test services.
    pub fn reaches_test_hosts(&self) -> bool {
        matches!(self.group, Some(Group::Partition | Group::Delay))
    }

    /// The plan of a due fault of this kind, or the reason to skip it.
    pub fn resolve(
        &self,
        view: &View<'_>,
        context: &Context<'_>,
        draw: &mut Draw,
    ) -> Result<Plan, Skip> {
        let Context { nodes, targets, params, .. } = *context;
        if let Some(unknown) = targets.iter().find(|id| !nodes.iter().any(|node| node.id == **id)) {
            return Err(Skip(format!("there is no node {unknown}")));
        }
        let plan = match plan_from_params(self, targets, params).map_err(Skip)? {
            Some(scripted) => restrict_to_live(scripted, nodes)?,
            None => self.apply_script(self.draw_for_targets(view, context, draw)?, context)?,
        };
        (self.hooks.admit)(plan, view, context)
    }

    /// Links depend on the drawn targets, so a script cannot replace those afterwards.
    fn draw_for_targets(
        &self,
        view: &View<'_>,
        context: &Context<'_>,
        draw: &mut Draw,
    ) -> Result<Plan, Skip> {
        let mut plan = self.draw(view, context, draw)?;
        let has_drawn_links = matches!(plan.action, FaultAction::Links(_))
            && plan.params.contains_key("links")
            && !context.params.contains_key("links");
        if !context.needs_all_targets || !has_drawn_links || affects(&plan, context.targets) {
            return Ok(plan);
        }

        let mut draw_with = |targets: &[NodeId]| {
            let trigger_node = view.nodes.iter().position(|it| it.id == targets[0]);
            let view = View { trigger_node, leader: None, ..*view };
            (0..DRAWS_MAX)
                .map_while(|_| self.draw(&view, context, draw).ok())
                .find(|it| affects(it, targets))
        };
        if let Some(whole) = draw_with(context.targets) {
            return Ok(whole);
        }

        // The kind takes fewer nodes, so each target gets its own links. One that is down may have none.
        let (mut links, mut targets) = (Vec::new(), Vec::new());
        for target in context.targets {
            let Some(part) = draw_with(std::slice::from_ref(target)) else { continue };
            links.extend(part.params["links"].as_array().into_iter().flatten().cloned());
            targets.push(target.clone());
        }
        if targets.is_empty() {
            return Err(Skip("it cannot affect its targets now".into()));
        }

        links.sort_by_cached_key(Json::to_string);
        links.dedup();
        plan.params.retain(|key, _| !LINK_DESCRIPTIONS.contains(&key.as_str()));
        plan.params.insert("links".into(), links.into());
        // `apply_script` derives the action from these.
        Ok(Plan { targets, ..plan })
    }

    fn draw(&self, view: &View<'_>, context: &Context<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
        let mut members = view.nodes.to_vec();
        members.iter_mut().for_each(|node| (self.hooks.narrow)(node, context));
        let view = View { nodes: &members, ..*view };
        let mut plan = (self.plan)(&view, draw)?;
        (self.hooks.fit)(&mut plan, &view, context);
        if context.keeps_connections {
            confirmation::keep_connections(&mut plan);
        }
        if self.hooks.places_twins || view.byzantine.twins.is_empty() {
            return Ok(plan);
        }
        restrict_to_live(twins::extend(plan, view.byzantine), context.nodes)
    }

    /// Overrides a drawn plan with the targets and parameters of a partial script.
    fn apply_script(&self, drawn: Plan, context: &Context<'_>) -> Result<Plan, Skip> {
        let Context { nodes, targets, params, .. } = *context;
        if targets.is_empty() && params.is_empty() {
            return Ok(drawn);
        }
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
            Some(links) if targets.is_empty() => endpoints(links, nodes).unwrap_or(drawn.targets),
            None if targets.is_empty() || is_link_fault => drawn.targets,
            _ => targets.to_vec(),
        };
        let plan = plan_from_params(self, &targets, &merged).map_err(Skip)?;
        restrict_to_live(
            plan.ok_or_else(|| Skip("its script leaves its choices open".into()))?,
            nodes,
        )
    }
}

/// Whether a link fault is aimed at these nodes. One without targets affects every node.
fn affects(plan: &Plan, nodes: &[NodeId]) -> bool {
    let other_side =
        plan.params.get("sides").filter(|_| nodes.len() > 1).and_then(|it| it[1].as_array());
    let are_other_side = other_side.is_some_and(|side| {
        side.len() == nodes.len() && nodes.iter().all(|it| side.contains(&it.as_str().into()))
    });
    plan.targets.is_empty() || are_other_side || nodes.iter().all(|it| plan.targets.contains(it))
}

/// The targets of scripted links: the nodes that are an endpoint of every link. If there is no such
/// node, the endpoints of all the links are the targets.
fn endpoints(links: &Json, nodes: &[NodeView]) -> Option<Vec<NodeId>> {
    let links: Vec<Link> =
        links.as_array()?.iter().filter_map(|it| Link::parse(it.as_str()?)).collect();
    let degree = |id: &NodeId| links.iter().filter(|it| it.from == *id || it.to == *id).count();
    [links.len().max(1), 1].into_iter().find_map(|least| {
        let ids = nodes.iter().map(|node| node.id.clone()).filter(|id| degree(id) >= least);
        Some(Vec::from_iter(ids)).filter(|ids| !ids.is_empty())
    })
}

/// Drops the targets that a plan cannot affect now, such as nodes that are down.
pub fn restrict_to_live(mut plan: Plan, nodes: &[NodeView]) -> Result<Plan, Skip> {
    let of = |id: &NodeId| nodes.iter().find(|node| node.id == *id);
    let up = |id: &NodeId| of(id).is_some_and(|node| node.up);
    let awake = |id: &NodeId| of(id).is_some_and(|node| node.up && !node.paused);

    let affected = match &mut plan.action {
        // These faults also apply to nodes that are down.
        FaultAction::Links(_)
        | FaultAction::Lie(..)
        | FaultAction::Transfer(_)
        | FaultAction::Members(_)
        | FaultAction::Restart(_, Restart::Switch { .. })
        | FaultAction::Act(_) => return Ok(plan),
        FaultAction::Stall(node, _) if up(node) => return Ok(plan),
        FaultAction::Stall(..) => return Err(Skip("its node is down".into())),
        FaultAction::Pause(affected) => {
            plan.targets.retain(awake);
            affected
        }
        FaultAction::Process(affected, name, hit) => {
            let runs_it = |node: &NodeView| node.targets_of(*hit).contains(&&*name);
            plan.targets.retain(|id| of(id).is_some_and(runs_it));
            if plan.targets.is_empty() {
                return Err(Skip(format!("none of its nodes runs the process `{name}`")));
            }
            affected
        }
        FaultAction::Restart(affected, _)
        | FaultAction::Kill(affected)
        | FaultAction::Damage(affected, _)
        | FaultAction::Disk(affected, _)
        | FaultAction::Halt(affected, _)
        | FaultAction::Clock(affected, _) => {
            plan.targets.retain(up);
            affected
        }
    };

    affected.clone_from(&plan.targets);
    match plan.targets.is_empty() {
        true => Err(Skip("none of its nodes is up".into())),
        false => Ok(plan),
    }
}
