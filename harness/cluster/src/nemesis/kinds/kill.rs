//! `kill`: SIGKILL to nodes, and a restart when the fault is healed.
//!
//! If the nodes support crash points, most kills land between two effects of a step or between two
//! syncs, where durability bugs are exposed.

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, names};
use crate::nemesis::{Assumption, FaultAction, FaultKind, HaltPoint, Hooks, Plan, Skip, View};

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "kill-one",
        group: Some(Group::Kill),
        summary: "SIGKILL one node, restart it later",
        assumes: Some(Assumption::Durable),
        needs: None,
        plan: |view, draw| plan(view, draw, 1),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "kill-minority",
        group: Some(Group::Kill),
        summary: "SIGKILL the largest minority at once, restart them later",
        assumes: Some(Assumption::Durable),
        needs: None,
        plan: |view, draw| plan(view, draw, view.minority().max(1)),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "kill-majority",
        group: Some(Group::Kill),
        summary: "SIGKILL the smallest majority at once, restart them later",
        assumes: Some(Assumption::Durable),
        needs: None,
        plan: |view, draw| plan(view, draw, view.majority()),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: "kill-all",
        group: Some(Group::Kill),
        summary: "SIGKILL every node at once, restart them later",
        assumes: Some(Assumption::Durable),
        needs: None,
        plan: |view, draw| plan(view, draw, view.nodes.len()),
        hooks: Hooks::NONE,
    },
];

/// The parameters that select a crash point ([`HaltPoint`]).
pub const HALT_KEYS: &[&str] = &[AFTER_EFFECTS, BETWEEN_SYNCS];
const AFTER_EFFECTS: &str = "halt_after";
const BETWEEN_SYNCS: &str = "between_syncs";

/// The relative weights of an immediate kill, a kill within the next step, and a kill between two
/// syncs. A triggered kill is more often immediate, so that it coincides with its trigger event.
const WEIGHTS: [u64; 3] = [3, 5, 2];
const TRIGGERED_WEIGHTS: [u64; 3] = [4, 3, 3];
/// The number of effects of the step that precede the crash.
const HALT_AFTER: std::ops::Range<u64> = 0..12;

fn plan(view: &View<'_>, draw: &mut Draw, count: usize) -> Result<Plan, Skip> {
    let up: Vec<usize> = (0..view.nodes.len()).filter(|&node| view.nodes[node].up).collect();
    if up.is_empty() {
        return Err(Skip("no node is up".into()));
    }
    let chosen = choose(view, draw, up, count);
    let targets = names(view, &chosen);
    let point = point(view, draw).filter(|_| view.can_halt);
    let action = match point {
        None => FaultAction::Kill(targets.clone()),
        Some(point) => FaultAction::Halt(targets.clone(), point),
    };
    Ok(Plan::new(targets, action))
}

fn point(view: &View<'_>, draw: &mut Draw) -> Option<HaltPoint> {
    let [at_once, in_step, between] =
        if view.trigger_node.is_some() { TRIGGERED_WEIGHTS } else { WEIGHTS };
    let (drawn, after) = (draw.below(at_once + in_step + between), draw.range(HALT_AFTER) as u32);
    match drawn {
        drawn if drawn < at_once => None,
        drawn if drawn < at_once + in_step => Some(HaltPoint::Effects(after)),
        _ => Some(HaltPoint::BetweenSyncs),
    }
}

/// Decodes the crash point; `None` for an immediate kill.
///
/// # Errors
/// A parameter is invalid, or both are given.
pub(crate) fn read(params: &Map<String, Json>) -> Result<Option<HaltPoint>, String> {
    match (params.get(AFTER_EFFECTS), params.get(BETWEEN_SYNCS)) {
        (None, None) => Ok(None),
        (Some(after), None) => {
            let after = after.as_u64().and_then(|after| u32::try_from(after).ok());
            let after = after.ok_or("`halt_after` must be a whole number from 0")?;
            Ok(Some(HaltPoint::Effects(after)))
        }
        (None, Some(Json::Bool(true))) => Ok(Some(HaltPoint::BetweenSyncs)),
        (None, Some(_)) => Err("`between_syncs` can only be true".to_owned()),
        (Some(_), Some(_)) => {
            Err("a kill has `halt_after` or `between_syncs`, not both".to_owned())
        }
    }
}
