//! The library's optional calls.

use raft::{INVALID_ID, RawNode, StateRole};
use whitewater_node::{Io, Launch};

use crate::is_set;
use crate::log::Log;

fn may_set_priority(launch: &Launch, node: &RawNode<Log>) -> bool {
    is_set(launch, "priorities") && (node.raft.term > 0 || !is_set(launch, "guard_term_zero"))
}

pub fn prefer_last_node(launch: &Launch, node: &mut RawNode<Log>) {
    if node.raft.id == launch.nodes.len() as u64 && may_set_priority(launch, node) {
        node.set_priority(1);
    }
}

/// One call of the option `random_calls`.
pub fn make_one(io: &mut Io, node: &mut RawNode<Log>) {
    let count = io.launch.nodes.len() as u64;
    let peer = io.random(1..count + 1);
    let is_leader = node.raft.state == StateRole::Leader;
    let may_campaign = node.raft.promotable() || !is_set(&io.launch, "guard_campaigns");
    match io.random(0..4) {
        0 if is_leader => node.ping(),
        1 if is_leader && peer != node.raft.id => node.report_unreachable(peer),
        #[cfg(not(feature = "v0_6"))]
        2 if is_leader => {
            node.raft.adjust_max_inflight_msgs(peer, 1 << io.random(0..6));
            node.raft.maybe_free_inflight_buffers();
        }
        3 if is_leader => {
            let groups: Vec<_> = (1..=count).map(|id| (id, io.random(1..3))).collect();
            node.raft.assign_commit_groups(&groups);
            node.raft.enable_group_commit(!node.raft.group_commit());
        }
        // The library may drop either request.
        _ if node.raft.leader_id == INVALID_ID && may_campaign => _ = node.campaign(),
        #[cfg(not(feature = "v0_6"))]
        0 => _ = node.request_snapshot(),
        1 if may_set_priority(&io.launch, node) => node.set_priority((io.random(0..3) == 0).into()),
        _ => {}
    }
}
