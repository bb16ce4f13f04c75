//! Tells the kit which ticks will only count.

use raft::StateRole;

use crate::{Replica, clients};

/// A number of ticks that certainly cause no message, write or trace event.
pub fn idle(replica: &Replica) -> usize {
    let raft = &replica.node.raft;
    #[cfg(not(feature = "v0_6"))]
    if !raft.store().fetches.borrow().is_empty() {
        return 0;
    }
    let has_work = replica.is_batching
        || !replica.unreported.is_empty()
        || replica.clients.has_deadlines()
        || clients::must_leave_joint(&replica.node, &replica.state.members);
    if has_work {
        return 0;
    }

    let until_active = match raft.state {
        StateRole::Leader => {
            let heartbeat = raft.heartbeat_timeout().saturating_sub(raft.heartbeat_elapsed());
            let quorum_check = raft.election_timeout().saturating_sub(raft.election_elapsed);
            heartbeat.min(quorum_check).min(replica.causes.ticks_left())
        }
        // The next tick draws the timeout.
        _ if raft.election_elapsed == 0 => raft.election_timeout(),
        _ => replica.election_ticks.saturating_sub(raft.election_elapsed),
    };
    until_active.saturating_sub(1)
}
