//! Client commands: pending ones, and their execution.
//!
//! The replica that receives a request stands in for the client: it signs the command, relays it to
//! all replicas, and replies once it has executed it. Reads are ordered like writes.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use whitewater_node::{Json, Registers};

use super::{Id, Signed, Statement};

/// The most commands in a batch.
pub const BATCH_MAX: usize = 64;

/// A replica refuses its clients while this many commands are pending.
const PENDING_MAX: usize = 1024;

/// A client's `read`, `write` or `cas`. Its signer, incarnation and number identify it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Command {
    pub(super) incarnation: u64,
    pub(super) number: u64,
    /// The request as JSON text. Unlike parsed JSON numbers, the text is the same on every replica.
    pub(super) body: String,
}

/// The commands of one slot or block. An empty batch is a no-op.
pub type Batch = Vec<Signed<Command>>;

pub(super) type CommandId = (Id, u64, u64);

impl Statement for Command {
    const DOMAIN: &str = "command";
}

impl Signed<Command> {
    pub(super) fn id(&self) -> CommandId {
        (self.signer, self.statement.incarnation, self.statement.number)
    }
}

/// The pending commands and the state machine.
#[derive(Default)]
pub(super) struct Pool {
    /// By order of arrival.
    pending: BTreeMap<u64, Signed<Command>>,
    arrival: BTreeMap<CommandId, u64>,
    arrivals: u64,
    /// `arrivals` at the previous call of `overdue`.
    overdue_before: u64,
    executed: BTreeSet<CommandId>,
    registers: Registers,
}

impl Pool {
    pub fn is_full(&self) -> bool {
        self.pending.len() >= PENDING_MAX
    }

    pub fn is_new(&self, command: &Signed<Command>) -> bool {
        !self.arrival.contains_key(&command.id()) && !self.executed.contains(&command.id())
    }

    /// Adds a new, verified command.
    pub fn insert(&mut self, command: Signed<Command>) {
        self.arrival.insert(command.id(), self.arrivals);
        self.pending.insert(self.arrivals, command);
        self.arrivals += 1;
    }

    /// Oldest first.
    pub fn pending(&self) -> impl Iterator<Item = &Signed<Command>> {
        self.pending.values()
    }

    /// The oldest commands that were already pending at the previous call.
    pub fn overdue(&mut self) -> Batch {
        let before = std::mem::replace(&mut self.overdue_before, self.arrivals);
        self.pending.range(..before).take(BATCH_MAX).map(|(_, it)| it.clone()).collect()
    }

    /// Executes a command and returns its reply, or `None` if the command was executed before.
    pub fn execute(&mut self, command: &Signed<Command>) -> Option<Json> {
        if let Some(arrival) = self.arrival.remove(&command.id()) {
            self.pending.remove(&arrival);
        }
        let body = || command.statement.body.parse().unwrap_or_default();
        self.executed.insert(command.id()).then(|| self.registers.apply(&body()))
    }
}
