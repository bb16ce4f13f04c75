//! Reports the known ways in which a leader stays stuck. The signature of a liveness violation does
//! not tell them from new bugs, but that of an assertion does.

use raft::{Raft, StateRole};
use whitewater_node::{Io, json};

use crate::log::Log;

/// The successive ticks for which a cause must hold.
const TICKS: u64 = 400;

/// The ticks for which each cause has held.
#[derive(Default)]
pub struct Causes([u64; 3]);

impl Causes {
    /// The ticks until the next report, at the least.
    pub fn ticks_left(&self) -> usize {
        let unreported = self.0.into_iter().filter(|ticks| *ticks < TICKS);
        (TICKS - unreported.max().unwrap_or(0)) as usize
    }

    pub fn tick(&mut self, io: &mut Io, raft: &Raft<Log>) {
        if raft.state != StateRole::Leader {
            return *self = Causes::default();
        }

        let snapshot = raft.store().snapshot.get_metadata();
        let members = snapshot.get_conf_state();
        let lists = [&members.voters, &members.voters_outgoing, &members.learners];
        let is_listed = |id| lists.iter().any(|it| it.contains(id));
        let peers = || raft.prs().iter();
        let causes = [
            ("a removed leader keeps leading", raft.prs().get(raft.id).is_none()),
            (
                "a member needs a snapshot that does not list it",
                peers().any(|(id, it)| it.matched < snapshot.index && !is_listed(id)),
            ),
            (
                "a follower waits for a snapshot of uncommitted entries",
                peers().any(|(_, it)| it.pending_request_snapshot > raft.raft_log.committed),
            ),
        ];

        for (ticks, (name, holds)) in self.0.iter_mut().zip(causes) {
            *ticks = if holds { *ticks + 1 } else { 0 };
            if *ticks == TICKS {
                io.trace(raft.term, "assert", json!({"kind": "unreachable", "name": name}));
            }
        }
    }
}
