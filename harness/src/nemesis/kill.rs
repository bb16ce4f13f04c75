//! `kill`: SIGKILL to nodes, and a restart when the fault is healed.
//!
//! Where nodes offer it a kill often strikes within a step, between two of its effects, or when one of
//! the node's syncs is done and the next is not: that is where bugs of persistence live.

use results::fault_group::Group;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use super::targets::{choose, names};
use super::{Assumption, FaultAction, FaultKind, HaltPoint, Hooks, Plan, Skip, View};

/// One node, the largest minority, the smallest majority, all.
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

/// Parameters that name a point of a node's work: effects of its next step that still happen, or that
/// one sync is done and the next is not.
pub const HALT_KEYS: &[&str] = &[AFTER_EFFECTS, BETWEEN_SYNCS];
const AFTER_EFFECTS: &str = "halt_after";
const BETWEEN_SYNCS: &str = "between_syncs";

/// Where kills strike that nothing sets off, as weights: at once, within the next step, between two
/// syncs; and where those that an event sets off do, for which at once is at that very event.
const POINTS: [u64; 3] = [3, 5, 2];
const POINTS_AT_EVENT: [u64; 3] = [4, 3, 3];
/// Effects of that step that still happen.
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
        if view.trigger_node.is_some() { POINTS_AT_EVENT } else { POINTS };
    let (drawn, after) = (draw.below(at_once + in_step + between), draw.range(HALT_AFTER) as u32);
    match drawn {
        drawn if drawn < at_once => None,
        drawn if drawn < at_once + in_step => Some(HaltPoint::Effects(after)),
        _ => Some(HaltPoint::BetweenSyncs),
    }
}

/// Adds the parameter that names the point.
pub(super) fn write(point: HaltPoint, params: &mut Map<String, Json>) {
    let (key, value) = match point {
        HaltPoint::Effects(after) => (AFTER_EFFECTS, after.into()),
        HaltPoint::BetweenSyncs => (BETWEEN_SYNCS, true.into()),
    };
    params.insert(key.to_owned(), value);
}

/// The point that parameters name; `None`: at once.
///
/// # Errors
/// What would be right.
pub(super) fn read(params: &Map<String, Json>) -> Result<Option<HaltPoint>, String> {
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
