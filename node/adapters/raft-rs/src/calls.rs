//! The library's optional calls, which the option `random_calls` makes at random.

use raft::{INVALID_ID, RawNode, StateRole};
use whitewater_node::Io;

use crate::log::Log;

pub fn make_one(io: &mut Io, node: &mut RawNode<Log>) {
    let count = io.launch.nodes.len() as u64;
    let peer = io.random(1..count + 1);
    let is_leader = node.raft.state == StateRole::Leader;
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
        _ if node.raft.leader_id == INVALID_ID && node.raft.promotable() => _ = node.campaign(),
        #[cfg(not(feature = "v0_6"))]
        0 => _ = node.request_snapshot(),
        // In term 0, the library panics if it refuses a pre-vote for its priority.
        1 if node.raft.term > 0 => node.set_priority((io.random(0..3) == 0).into()),
        _ => {}
    }
}
