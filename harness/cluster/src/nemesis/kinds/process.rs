//! `process`: kills or pauses one process of a node that has several.

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, is_awake, names};
use crate::nemesis::{
    Assumption, Context, FaultAction, FaultKind, Hooks, Need, NodeView, Plan, Skip, View,
};

pub const KINDS: &[&FaultKind] = &[&KILL, &PAUSE];

const KILL: FaultKind = FaultKind {
    name: "process-kill",
    group: Some(Group::Process),
    summary: "SIGKILL one process of a node, restart it later",
    assumes: Some(Assumption::Durable),
    needs: Some(Need::ProcessRestarts),
    plan: |view, draw| plan(view, draw, Hit::Kill),
    hooks: Hooks { narrow, ..Hooks::NONE },
};
const PAUSE: FaultKind = FaultKind {
    name: "process-pause",
    group: Some(Group::Process),
    summary: "SIGSTOP one process of a node, SIGCONT it later",
    assumes: None,
    needs: Some(Need::Processes),
    plan: |view, draw| plan(view, draw, Hit::Pause),
    hooks: Hooks { narrow, ..Hooks::NONE },
};

/// The parameter that names the process.
pub const KEY: &str = "process";

/// The kind of a process fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hit {
    Kill,
    Pause,
}

/// A supervised process as a fault sees it.
#[derive(Clone, Debug)]
pub struct ProcessView {
    pub name: String,
    /// Its active fault, if any.
    pub hit: Option<Hit>,
}

impl NodeView {
    /// The names of the processes that can be hit now. A paused one can still be killed.
    pub fn targets_of(&self, hit: Hit) -> Vec<&String> {
        let is_eligible =
            |it: &&ProcessView| it.hit.is_none_or(|now| now == Hit::Pause && now != hit);
        self.processes.iter().filter(|_| self.up).filter(is_eligible).map(|it| &it.name).collect()
    }
}

/// If a script names a process, hides all other processes, so that the draw picks a node that has
/// the named one.
fn narrow(node: &mut NodeView, context: &Context<'_>) {
    if let Some(name) = context.params.get(KEY) {
        node.processes.retain(|it| *name == it.name);
    }
}

fn plan(view: &View<'_>, draw: &mut Draw, hit: Hit) -> Result<Plan, Skip> {
    let is_eligible =
        |at: &usize| is_awake(view, *at) && !view.nodes[*at].targets_of(hit).is_empty();
    let chosen = choose(view, draw, (0..view.nodes.len()).filter(is_eligible).collect(), 1);
    let eligible = chosen.first().map_or_default(|at| view.nodes[*at].targets_of(hit));
    let process = draw.pick(&eligible).ok_or_else(|| Skip("no such process runs".into()))?;
    let targets = names(view, &chosen);
    Ok(Plan::new(targets.clone(), FaultAction::Process(targets, (*process).clone(), hit)))
}

/// Decodes the process name and the kind of the named fault; `None` if `process` is missing.
///
/// # Errors
/// The parameter is not a string.
pub fn read(fault: &str, params: &Map<String, Json>) -> Result<Option<(String, Hit)>, String> {
    let hit = if fault == KILL.name { Hit::Kill } else { Hit::Pause };
    match params.get(KEY) {
        None => Ok(None),
        Some(Json::String(name)) => Ok(Some((name.clone(), hit))),
        Some(_) => Err(format!("`{KEY}` must be the name of a process")),
    }
}
