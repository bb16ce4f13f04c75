//! `upgrade`: a rolling restart into another version. These faults are scripted, never random.

use protocol::NodeId;
use results::fault_group::Group;
use results::script::{Roles, ScriptedFault};
use results::{Settings, Span};
use serde_json::Map;
use workloads::random::Stream;

pub use super::restart::{BACK, FORWARD};
use super::restart::{GRACE, Restart, plan};
use crate::nemesis::{FaultKind, Hooks, Need};

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: FORWARD,
        group: Some(Group::Upgrade),
        summary: "SIGTERM one node, restart it with the version of `--upgrade-to`",
        assumes: None,
        needs: Some(Need::Upgrade),
        plan: |view, draw| plan(view, draw, Restart::Switch { grace: GRACE, upgraded: true }),
        hooks: Hooks::NONE,
    },
    &FaultKind {
        name: BACK,
        group: Some(Group::Upgrade),
        summary: "SIGTERM one node, restart it with the initial version",
        assumes: None,
        needs: Some(Need::Upgrade),
        plan: |view, draw| plan(view, draw, Restart::Switch { grace: GRACE, upgraded: false }),
        hooks: Hooks::NONE,
    },
];

/// The id of the first upgrade fault. It is above the ids of drawn and scripted faults.
const FIRST_ID: u32 = 1_000_000_000;

/// The faults that upgrade all nodes, unless the scenario scripts its own. They are evenly spaced,
/// and a double interval at the end leaves time for postponed ones.
pub fn rollout(
    scenario: &Settings,
    seed: u64,
    nodes: &[NodeId],
) -> Vec<(ScriptedFault, &'static FaultKind)> {
    let is_upgrade = |it: &ScriptedFault| Group::of_fault(&it.kind) == Some(Group::Upgrade);
    if scenario.upgrade_to.is_none() || scenario.fault.iter().any(is_upgrade) {
        return Vec::new();
    }
    let passes = if scenario.rollback { KINDS } else { &KINDS[..1] };
    let interval = scenario.time_limit.0 / (passes.len() * nodes.len() + 2) as u32;
    let mut draw = Stream::new(seed, "nemesis-rollout").at(0);
    let mut faults = Vec::new();
    for &kind in passes {
        let mut order = nodes.to_vec();
        draw.shuffle(&mut order);
        for node in order {
            let index = faults.len() as u32;
            let script = ScriptedFault {
                id: Some(FIRST_ID + index),
                kind: kind.name.to_owned(),
                at: Span(interval * (index + 1)),
                when: None,
                patience: None,
                lasts: Some(Span(scenario.fault_duration.0.min(interval / 4))),
                targets: vec![node],
                roles: Roles::default(),
                params: Map::new(),
            };
            faults.push((script, kind));
        }
    }
    faults
}
