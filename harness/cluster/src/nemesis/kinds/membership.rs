//! `membership`: requests configuration changes. Healing makes all nodes voters again.
//!
//! A plan is a list of configurations, each requested once the previous one is in effect. A removed
//! node keeps running and may not learn of its removal, which is the case under test.

use std::collections::BTreeSet;

use results::fault_group::Group;
pub use results::fault_log::Members;
use serde_json::{Map, Value as Json};
use workloads::random::Draw;

use crate::nemesis::targets::{choose, minority, names};
use crate::nemesis::{Context, FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// The number of configurations in `membership-churn`.
const CHURN_STEPS: std::ops::Range<u64> = 3..7;
/// In each `membership-churn` configuration, the probability that a node is a voter, and that a
/// non-voter is a learner.
const VOTER_SHARE: f64 = 0.6;
const LEARNER_SHARE: f64 = 0.3;

pub const KINDS: &[&FaultKind] = &[
    &FaultKind {
        name: "membership-remove",
        summary: "remove one member, often the leader, and add it back later",
        plan: |view, draw| plan(view, draw, remove),
        ..KIND
    },
    &FaultKind {
        name: "membership-replace",
        summary: "remove one member; later add it back and remove another in a single configuration change",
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

/// The fields that all membership faults share.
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
        let (learners, removed): (Vec<usize>, Vec<usize>) =
            out.take(max.get()).partition(|&at| step.learners.contains(&view.nodes[at].id));
        without(view, &removed, &learners)
    };
    *plan = plan_of(view, steps.iter().map(limit).collect());
}

fn plan_of(view: &View<'_>, steps: Vec<Members>) -> Plan {
    let non_voters: BTreeSet<usize> = (0..view.nodes.len())
        .filter(|&node| steps.iter().any(|step| !step.voters.contains(&view.nodes[node].id)))
        .collect();
    let targets = names(view, &non_voters.into_iter().collect::<Vec<_>>());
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
    let removals = 1 + draw.below(view.nodes.len() as u64 - 1) as usize;
    let mut removed = choose(view, draw, all(view), removals);
    draw.shuffle(&mut removed);
    (1..=removed.len()).map(|count| without(view, &removed[..count], &[])).collect()
}

fn demote(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    let count = 1 + draw.below(minority(view.nodes.len()).max(1) as u64) as usize;
    vec![without(view, &[], &choose(view, draw, all(view), count))]
}

fn churn(view: &View<'_>, draw: &mut Draw) -> Vec<Members> {
    (0..draw.range(CHURN_STEPS)).map(|_| random_members(view, draw)).collect()
}

fn all(view: &View<'_>) -> Vec<usize> {
    (0..view.nodes.len()).collect()
}

/// The configuration in which all nodes are voters, except `removed` and `learners`.
fn without(view: &View<'_>, removed: &[usize], learners: &[usize]) -> Members {
    let votes = |node: &usize| !removed.contains(node) && !learners.contains(node);
    let voters: Vec<usize> = all(view).into_iter().filter(votes).collect();
    Members::new(names(view, &voters), names(view, learners))
}

/// A random configuration with at least one voter and one non-voter.
fn random_members(view: &View<'_>, draw: &mut Draw) -> Members {
    let mut order = all(view);
    draw.shuffle(&mut order);
    let (mut removed, mut learners) = (Vec::new(), Vec::new());
    // The first node is always a voter, and the last never.
    for (at, node) in order.iter().copied().enumerate().skip(1) {
        let (votes, learns) = (draw.chance(VOTER_SHARE), draw.chance(LEARNER_SHARE));
        if votes && at + 1 < order.len() {
            continue;
        }
        if learns { &mut learners } else { &mut removed }.push(node);
    }
    learners.sort_unstable();
    without(view, &removed, &learners)
}

/// Decodes the configurations; `None` if `members` is missing.
///
/// # Errors
/// `members` is malformed or empty, or a configuration has no voter.
pub(crate) fn read(params: &Map<String, Json>) -> Result<Option<Vec<Members>>, String> {
    let Some(steps) = params.get("members") else { return Ok(None) };
    let steps: Vec<Members> = serde_json::from_value(steps.clone()).map_err(|error| {
        format!("`members` must be a list such as [{{ voters = [\"n1\", \"n2\"], learners = [] }}]: {error}")
    })?;
    if steps.is_empty() || steps.iter().any(|step| step.voters.is_empty()) {
        return Err("`members` needs a membership, and each of them a voter".into());
    }
    Ok(Some(steps))
}
