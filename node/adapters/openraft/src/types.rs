//! The replicated state, and the contract's view of the library's types.

use openraft::{EmptyNode, EntryPayload};
use whitewater_node::{Json, OrExit, Registers, chain_hash, json};

use crate::api::{Entry, LeaderId, LogId, SnapshotMeta, StoredMembership};

pub type Membership = openraft::Membership<u64, EmptyNode>;

#[derive(Default)]
pub struct State {
    pub last_applied: Option<LogId>,
    pub membership: StoredMembership,
    /// The chain hash of the last applied entry.
    pub chain: String,
    pub registers: Registers,
}

impl State {
    pub fn snapshot_text(&self) -> String {
        json!([self.chain, self.registers.snapshot()]).to_string()
    }

    pub fn restore(meta: &SnapshotMeta, text: &str) -> State {
        let (chain, registers): (_, Json) = serde_json::from_str(text).or_exit("parse a snapshot");
        State {
            last_applied: meta.last_log_id,
            membership: meta.last_membership.clone(),
            chain,
            registers: Registers::restore(registers),
        }
    }
}

/// Encodes a leader id as a term of the node contract. openraft's own term cannot be used, because
/// one such term can have several successive leaders.
pub fn number(leader: &LeaderId) -> u64 {
    leader.term * 100 + leader.node_id
}

/// The contract's index of an entry: openraft counts from 0, the contract from 1.
pub fn index(log_id: &Option<LogId>) -> u64 {
    log_id.map_or(0, |log_id| log_id.index + 1)
}

/// The contract's term of an entry.
pub fn term(log_id: &Option<LogId>) -> u64 {
    log_id.map_or(0, |log_id| number(&log_id.leader_id))
}

pub fn kind(entry: &Entry) -> &'static str {
    match entry.payload {
        EntryPayload::Blank => "noop",
        EntryPayload::Normal(_) => "cmd",
        EntryPayload::Membership(_) => "cfg",
    }
}

pub fn membership(entry: &Entry) -> Option<&Membership> {
    match &entry.payload {
        EntryPayload::Membership(membership) => Some(membership),
        EntryPayload::Blank | EntryPayload::Normal(_) => None,
    }
}

pub fn chain(previous: &str, entry: &Entry) -> String {
    let payload = json!(entry.payload).to_string();
    chain_hash(previous, number(&entry.log_id.leader_id), kind(entry), payload.as_bytes())
}
