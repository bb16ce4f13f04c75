//! `action`: what operators do with a system, such as compacting its log. A system file lists them, and the program
//! that speaks with the nodes for clients does them.

use std::sync::{Mutex, PoisonError};

use workloads::random::Draw;

use super::targets::is_awake;
use super::{FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// What the names of these faults begin with.
const PREFIX: &str = "action-";

/// Those of all systems that were loaded.
static DECLARED: Mutex<Vec<&'static FaultKind>> = Mutex::new(Vec::new());

/// Makes a fault of something that operators do. The same again is the same fault.
pub fn declare(name: &str, summary: &str) {
    let mut declared = DECLARED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_same = |kind: &&FaultKind| request(kind) == name && kind.summary == summary;
    if declared.iter().any(is_same) {
        return;
    }
    // A process deals with a few systems, and each has a few of them.
    declared.retain(|kind| request(kind) != name);
    declared.push(Box::leak(Box::new(FaultKind {
        name: Box::leak(format!("{PREFIX}{name}").into()),
        group: None,
        summary: Box::leak(summary.into()),
        assumes: None,
        needs: Some(Need::Action),
        plan,
        hooks: Hooks::NONE,
    })));
}

/// All that were declared.
pub fn kinds() -> Vec<&'static FaultKind> {
    DECLARED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// What a node is asked to do.
pub fn request(kind: &FaultKind) -> &'static str {
    kind.name.strip_prefix(PREFIX).unwrap_or(kind.name)
}

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let awake: Vec<usize> = (0..view.nodes.len()).filter(|node| is_awake(view, *node)).collect();
    let node = view.trigger_node.filter(|node| awake.contains(node));
    let node = node.or_else(|| draw.pick(&awake).copied());
    let node = node.ok_or_else(|| Skip("no node is up and awake".into()))?;
    let node = view.nodes[node].id.clone();
    Ok(Plan::new(vec![node.clone()], FaultAction::Act(node)))
}
