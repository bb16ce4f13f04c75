//! `transfer`: the leader is asked to hand the leadership over.
//!
//! Often to the node that is furthest behind: the leader must first bring that node's log up to its own, and
//! takes no commands meanwhile. Or back to the previous leader, which may remember things that hold no more.

use results::fault_group::Group;
use workloads::random::Draw;

use super::targets::is_awake;
use super::{FaultAction, FaultKind, Hooks, Need, Plan, Skip, View};

/// Share of transfers that go to the node that is furthest behind.
const BEHIND_SHARE: f64 = 0.4;
/// Share of the others that go to the previous leader.
const BACK_SHARE: f64 = 0.5;

/// To another node.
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
    let is_free = |node: &usize| is_awake(view, *node) && view.leader != Some(*node);
    let free: Vec<usize> = (0..view.nodes.len()).filter(is_free).collect();
    let wants_behind = draw.chance(BEHIND_SHARE);
    let any = draw.pick(&free).copied();
    let back = view.led_before.filter(|node| draw.chance(BACK_SHARE) && free.contains(node));
    let behind = free.iter().copied().min_by_key(|&node| view.nodes[node].applied);
    let trigger_node = view.trigger_node.filter(|node| free.contains(node));
    let to = trigger_node.or(if wants_behind { behind } else { back.or(any) });
    let to = to.ok_or_else(|| Skip("no other node is up and awake".into()))?;
    let to = view.nodes[to].id.clone();
    Ok(Plan::new(vec![to.clone()], FaultAction::Transfer(to)))
}
