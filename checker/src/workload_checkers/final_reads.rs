//! Selects the final reads, which convergence checks examine.
//!
//! A final read is the last read of its process, invoked after all updates have ended. A process
//! has no final read if its last read failed, because the replica may have caught up since the read
//! before. Nor does it have one after an indeterminate operation, because the client continues
//! under a new process number.

use std::collections::BTreeMap;

use crate::history::{Operation, Outcome};

/// The role of an operation in a convergence check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Role {
    Update,
    Read,
    Other,
}

/// The last read of each process.
#[derive(Default)]
pub(super) struct FinalReads {
    by_process: BTreeMap<i64, Operation>,
    /// The position of the last update's completion, or of its invocation if it never completed.
    changed: u64,
}

impl FinalReads {
    pub fn observe(&mut self, operation: &Operation, role: Role) {
        if role == Role::Update {
            let ended = operation.completed.unwrap_or(operation.invoked);
            self.changed = self.changed.max(ended.position);
        }
        match (role, &operation.outcome) {
            (Role::Read, Outcome::Ok(_)) => {
                self.by_process.insert(operation.process, operation.clone());
            }
            (Role::Read, Outcome::Failed(_)) | (_, Outcome::Unknown) => {
                self.by_process.remove(&operation.process);
            }
            _ => {}
        }
    }

    /// The last reads that were invoked after all updates, in completion order.
    pub fn finals(&self) -> Vec<&Operation> {
        let began = |read: &&Operation| read.invoked.position >= self.changed;
        let mut finals = Vec::from_iter(self.by_process.values().filter(began));
        finals.sort_by_key(|read| read.completed);
        finals
    }
}
