//! `action`: operator actions, such as log compaction. A system file declares them, and the client
//! program executes them.

use std::sync::{Mutex, PoisonError};

use workloads::random::Draw;

use crate::nemesis::targets::is_awake;
use crate::nemesis::{FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// The prefix of their fault names.
pub const PREFIX: &str = "action-";

/// The actions of all loaded systems.
static DECLARED: Mutex<Vec<&'static FaultKind>> = Mutex::new(Vec::new());

/// Registers an operator action as a fault kind. Repeating a declaration has no effect.
pub fn declare(name: &str, summary: &str) {
    let mut declared = DECLARED.lock().unwrap_or_else(PoisonError::into_inner);
    let is_same = |kind: &&FaultKind| request(kind) == name && kind.summary == summary;
    if declared.iter().any(is_same) {
        return;
    }
    // The leak is small: a process loads few systems, each with few actions.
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

/// The declared actions.
pub fn kinds() -> Vec<&'static FaultKind> {
    DECLARED.lock().unwrap_or_else(PoisonError::into_inner).clone()
}

/// The action's name, as sent to the client program.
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
