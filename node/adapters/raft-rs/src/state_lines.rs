//! Prints the library's state, if the environment variable `STATE_LINES` is set.

use std::collections::VecDeque;

use raft::eraftpb::{EntryType, SnapshotMetadata};
use whitewater_node::{Json, Launch, OrExit, StateLines, json};

use crate::{Replica, events};

#[derive(Default)]
pub struct Reporter {
    lines: StateLines,
    /// The latest snapshot that is known to be durable when the next line is printed.
    snapshot: SnapshotMetadata,
    /// Lines, each with the sync that makes its term, vote and snapshot durable.
    queue: VecDeque<(u64, String)>,
}

impl Replica {
    /// Prints the current state once `sync` has completed, and after all earlier states.
    pub fn report_state(&mut self, launch: &Launch, sync: u64) {
        let Some(Reporter { lines, snapshot, queue }) = &mut self.reporter else { return };
        let (raft, log, state) = (&self.node.raft, self.node.store(), &self.state);
        if sync.max(self.sync_completed) >= self.sync_started {
            snapshot.clone_from(log.snapshot.get_metadata());
        }

        let matched =
            raft.prs().iter().filter_map(|(id, it)| Some((launch.name(*id)?, it.matched)));
        let fields = json!({
            "term": raft.term, "vote": launch.name(raft.vote), "role": events::role(raft.state),
            "commit": raft.raft_log.committed, "last": log.last().0, "applied": state.index,
            "snapshot_index": snapshot.index, "snapshot_term": snapshot.term,
            "voters": launch.names(state.members.voters.clone()),
            "voters_old": launch.names(state.members.voters_outgoing.clone()),
            "config_index": state.members_index, "synced": raft.raft_log.persisted,
            "match": (raft.leader_id == raft.id).then(|| Json::from_iter(matched)),
        });
        let entry = |index| {
            let entry = log.entry(index).or_exit("read an entry");
            (entry.term, &entry.data, entry.entry_type != EntryType::EntryNormal)
        };
        lines.emit(fields, entry, |line| queue.push_back((sync, line)));

        while let Some((_, line)) = queue.pop_front_if(|it| it.0 <= self.sync_completed) {
            eprint!("{line}");
        }
    }
}
