//! The replicated state and its snapshots.

use raft::eraftpb::{ConfState, Snapshot};
use whitewater_node::{Json, OrExit, Registers, json, serde_json};

#[derive(Default)]
pub struct State {
    pub registers: Registers,
    /// The index, term and chain hash of the last applied entry.
    pub index: u64,
    pub term: u64,
    pub chain: String,
    pub members: ConfState,
    /// The entry that set `members`; 0 for the initial configuration.
    pub members_index: u64,
}

impl State {
    pub fn snapshot(&self) -> Snapshot {
        let data = json!([self.registers.snapshot(), self.chain, self.members_index]);
        let mut snapshot = Snapshot { data: data.to_string().into(), ..Snapshot::default() };
        let metadata = snapshot.mut_metadata();
        (metadata.index, metadata.term) = (self.index, self.term);
        metadata.set_conf_state(self.members.clone());
        snapshot
    }

    pub fn restore(snapshot: &Snapshot) -> State {
        let (registers, chain, members_index): (Json, _, _) =
            serde_json::from_slice(&snapshot.data).or_exit("parse a snapshot");
        let metadata = snapshot.get_metadata();
        State {
            registers: Registers::restore(registers),
            index: metadata.index,
            term: metadata.term,
            chain,
            members: metadata.get_conf_state().clone(),
            members_index,
        }
    }
}
