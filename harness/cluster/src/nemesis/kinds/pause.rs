//! `pause`: SIGSTOP to nodes, SIGCONT when the fault is healed.
//!
//! A paused node keeps its connections. A paused leader resumes without knowing that it was
//! deposed.

use results::fault_group::Group;
use workloads::random::Draw;

use crate::nemesis::targets::{choose, names};
use crate::nemesis::{FaultAction, FaultKind, Hooks, Plan, Skip, View};

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "pause-one",
        group: Some(Group::Pause),
        summary: "SIGSTOP one node, SIGCONT it later",
        assumes: None,
        needs: None,
        plan: |view, draw| plan(view, draw, 1),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "pause-minority",
        group: Some(Group::Pause),
        summary: "SIGSTOP the largest minority, SIGCONT them later",
        assumes: None,
        needs: None,
        plan: |view, draw| plan(view, draw, view.minority().max(1)),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "pause-majority",
        group: Some(Group::Pause),
        summary: "SIGSTOP the smallest majority, SIGCONT them later",
        assumes: None,
        needs: None,
        plan: |view, draw| plan(view, draw, view.majority()),
        hooks: Hooks::NONE,
    },
];

fn plan(view: &View<'_>, draw: &mut Draw, count: usize) -> Result<Plan, Skip> {
    let awake: Vec<usize> = (0..view.nodes.len())
        .filter(|&node| view.nodes[node].up && !view.nodes[node].paused)
        .collect();
    if awake.is_empty() {
        return Err(Skip("no node is up and awake".into()));
    }
    let targets = names(view, &choose(view, draw, awake, count));
    Ok(Plan::new(targets.clone(), FaultAction::Pause(targets)))
}
