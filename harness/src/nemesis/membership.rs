//! `membership`: the cluster is asked to change its members; when the fault is healed, all
//! nodes are to be voters again.
//!
//! A plan is a list of memberships, each asked for once the one before is in force. A node that is
//! no member goes on running and may not know that it was removed, which is what this tests.

use std::collections::BTreeSet;

use protocol::NodeId;
use results::fault_group::Group;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};
use workloads::random::Draw;

use super::targets::{choose, minority, names};
use super::{Context, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// The members of a cluster; both lists in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Members {
    pub voters: Vec<NodeId>,
    /// Nodes that get the log and do not vote.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub learners: Vec<NodeId>,
}

/// Memberships of a churn.
const CHURN: std::ops::Range<u64> = 3..7;
/// Share of a churn's nodes that vote, and of the others that learn.
const VOTES: f64 = 0.6;
const LEARNS: f64 = 0.3;

/// One goes, one takes another's place, most go, some may not vote, or everything at once.
pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "membership-remove",
        summary: "remove one member, often the leader, and add it back later",
        plan: |view, draw| plan(view, draw, remove),
        ..KIND
    },
    &FaultKind {
        name: "membership-replace",
        summary: "remove one member, then swap it for another in a single configuration change",
        plan: |view, draw| plan(view, draw, replace),
        ..KIND
    },
    &FaultKind {
        name: "membership-shrink",
        summary: "remove members one by one until few remain, then add them all back at once",
        plan: |view, draw| plan(view, draw, shrink),
        ..KIND
    },
    &FaultKind {
        name: "membership-demote",
        summary: "demote a minority to learners, promote them later",
        plan: |view, draw| plan(view, draw, demote),
        ..KIND
    },
    &FaultKind {
        name: "membership-churn",
        summary: "make several random membership changes in a row",
        plan: |view, draw| plan(view, draw, churn),
        ..KIND
    },
];

/// What they have in common.
const KIND: FaultKind = FaultKind {
    name: "",
    group: Some(Group::Membership),
    summary: "",
    assumes: None,
    needs: Some(Need::Membership),
    plan: |_, _| Err(Skip(String::new())),
    hooks: Hooks { fit: limit_non_voters, ..Hooks::NONE },
};

type Steps = fn(&View<'_>, &mut Draw) -> Vec<Members>;

fn plan(view: &View<'_>, draw: &mut Draw, steps: Steps) -> Result<Plan, Skip> {
    if view.nodes.len() < 2 {
        return Err(Skip("a cluster of one has nobody to spare".into()));
    }
    Ok(plan_of(view, steps(view, draw)))
}

/// Whether a fault differs from `membership-remove` mainly by removing several nodes at once.
pub fn removes_several(kind: &FaultKind) -> bool {
    matches!(kind.name, "membership-shrink" | "membership-churn")
}

/// Removes or demotes at most `max_non_voters` nodes in each configuration.
fn limit_non_voters(plan: &mut Plan, view: &View<'_>, context: &Context<'_>) {
    let (FaultAction::Members(steps), Some(max)) = (&plan.action, context.max_non_voters) else {
        return;
    };
    let limit = |step: &Members| {
        let out = all(view).into_iter().filter(|&at| !step.voters.contains(&view.nodes[at].id));
        let (learners, gone): (Vec<usize>, Vec<usize>) =
            out.take(max.get()).partition(|&at| step.learners.contains(&view.nodes[at].id));
        without(view, &gone, &learners)
    };
    *plan = plan_of(view, steps.iter().map(limit).collect());
}

fn plan_of(view: &View<'_>, steps: Vec<Members>) -> Plan {
    let moved: BTreeSet<usize> = (0..view.nodes.len())
        .filter(|&node| steps.iter().any(|step| !step.voters.contains(&view.nodes[node].id)))
        .collect();
    let targets = names(view, &moved.into_iter().collect::<Vec<_>>());
    Plan::new(targets, FaultAction::Members(steps))
}

fn remove(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    vec![without(view, &choose(view, draw, all(view), 1), &[])]
}

fn replace(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    let first = choose(view, draw, all(view), 1);
    let others = all(view).into_iter().filter(|node| !first.contains(node)).collect();
    let second = choose(view, draw, others, 1);
    vec![without(view, &first, &[]), without(view, &second, &[])]
}

fn shrink(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    let leave = 1 + draw.below(view.nodes.len() as u64 - 1) as usize;
    let mut gone = choose(view, draw, all(view), leave);
    draw.shuffle(&mut gone);
    (1..=gone.len()).map(|count| without(view, &gone[..count], &[])).collect()
}

fn demote(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    let count = 1 + draw.below(minority(view.nodes.len()).max(1) as u64) as usize;
    vec![without(view, &[], &choose(view, draw, all(view), count))]
}

fn churn(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    (0..draw.range(CHURN)).map(|_| any(view, draw)).collect()
}

fn all(view: &View<'_>) -> Vec<usize> {
    (0..view.nodes.len()).collect()
}

/// All nodes vote but these, of which `learners` go on listening.
fn without(view: &View<'_>, gone: &[usize], learners: &[usize]) -> Members {
    let votes = |node: &usize| !gone.contains(node) && !learners.contains(node);
    let voters: Vec<usize> = all(view).into_iter().filter(votes).collect();
    Members { voters: names(view, &voters), learners: names(view, learners) }
}

/// Any membership that leaves somebody out.
fn any(view: &View<'_>, draw: &mut Draw) -> Members {
    let mut order = all(view);
    draw.shuffle(&mut order);
    let (mut gone, mut learners) = (Vec::new(), Vec::new());
    // The first votes, the last does not.
    for (at, node) in order.iter().copied().enumerate().skip(1) {
        let (votes, learns) = (draw.chance(VOTES), draw.chance(LEARNS));
        if votes && at + 1 < order.len() {
            continue;
        }
        if learns { &mut learners } else { &mut gone }.push(node);
    }
    learners.sort_unstable();
    without(view, &gone, &learners)
}

/// Adds the parameter that spells out the memberships.
pub(super) fn write(steps: &[Members], params: &mut Map<String, Json>) {
    params.insert("members".to_owned(), json!(steps));
}

/// The memberships that parameters spell out.
///
/// # Errors
/// What would be right.
pub(super) fn read(params: &Map<String, Json>) -> Result<Option<Vec<Members>>, String> {
    let Some(steps) = params.get("members") else { return Ok(None) };
    let steps: Vec<Members> = serde_json::from_value(steps.clone()).map_err(|error| {
        format!("`members` must be a list such as [{{ voters = [\"n1\", \"n2\"], learners = [] }}]: {error}")
    })?;
    if steps.is_empty() || steps.iter().any(|step| step.voters.is_empty()) {
        return Err("`members` needs a membership, and each of them a voter".into());
    }
    Ok(Some(steps))
}
