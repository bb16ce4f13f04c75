//! `transfer`: asks the leader to transfer leadership.
//!
//! The target is often the most lagging node: the leader must bring its log up to date first, and
//! accepts no proposals meanwhile. Or it is the previous leader, which may have kept stale state.

use results::fault_group::Group;
use workloads::random::Draw;

use crate::nemesis::targets::is_awake;
use crate::nemesis::{FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// Share of transfers to the most lagging node.
const BEHIND_SHARE: f64 = 0.4;
/// Share of the remaining transfers that go to the previous leader.
const BACK_SHARE: f64 = 0.5;

pub const KINDS: &[&FaultKind] = &[&FaultKind {
    name: "transfer-leader",
    group: Some(Group::Transfer),
    summary: "transfer leadership to a random node, the most lagging one, or the previous leader",
    assumes: None,
    needs: Some(Need::Transfer),
    plan,
    hooks: Hooks::NONE,
}];

fn plan(view: &View<'_>, draw: &mut Draw) -> Result<Plan, Skip> {
    let is_eligible = |node: &usize| is_awake(view, *node) && view.leader != Some(*node);
    let eligible: Vec<usize> = (0..view.nodes.len()).filter(is_eligible).collect();
    let wants_behind = draw.chance(BEHIND_SHARE);
    let any = draw.pick(&eligible).copied();
    let back =
        view.previous_leader.filter(|node| draw.chance(BACK_SHARE) && eligible.contains(node));
    let behind = eligible.iter().copied().min_by_key(|&node| view.nodes[node].applied);
    let trigger_node = view.trigger_node.filter(|node| eligible.contains(node));
    let to = trigger_node.or(if wants_behind { behind } else { back.or(any) });
    let to = to.ok_or_else(|| Skip("no other node is up and awake".into()))?;
    let to = view.nodes[to].id.clone();
    Ok(Plan::new(vec![to.clone()], FaultAction::Transfer(to)))
}
