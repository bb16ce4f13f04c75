//! The protocol-independent part of a replica: clients, cryptography, links, the journal and the
//! trace.
//!
//! A protocol implements [`Core`], a deterministic state machine without I/O. Each handler records
//! its outputs in a [`Context`]. The shell then performs them in a fixed order, whatever the order
//! of the calls: it persists and syncs, then traces, then sends and replies.
//!
//! A core orders [`Batch`]es of client commands, which it takes from the pool. The shell fills the
//! pool on all replicas, executes each command once, and answers clients.

mod cluster;
mod context;
mod crypto;
mod encryption;
mod lie;
mod link;
mod node;
mod pool;
mod replica;
#[cfg(test)]
pub mod simulation;
#[cfg(test)]
mod tests;

use serde::Serialize;
use serde::de::DeserializeOwned;
pub use whitewater_node::{Bug, Json, json};

pub use cluster::{Cluster, Id};
pub use context::{Context, Random};
pub use crypto::{Certificate, Digest, Signature, Signed, Statement, Votes};
pub use encryption::UNAUTHENTICATED_KEY_EXCHANGE;
pub use node::run;
pub use pool::{Batch, Command};

/// A replica of one protocol.
pub trait Core: Sized {
    /// The value of `model.family`.
    const FAMILY: &str;

    /// The seeded bugs, for `describe` and [`Context::has_bug`].
    const BUGS: &[Bug];

    /// A peer message: an enum with `#[serde(tag = "type", rename_all = "snake_case")]`, so that
    /// triggers see its kind. The types `request` and `key_*` and the field `mac` belong to the
    /// shell. Serde cannot read maps with integer keys inside such an enum; use lists.
    type Message: Clone + Serialize + DeserializeOwned;

    /// A record of the journal.
    type Record: Serialize + DeserializeOwned;

    /// Starts an incarnation from the records of all earlier ones, oldest first. The state machine
    /// is empty, so the core must [`Context::execute`] the decided batches again.
    fn start(cx: &mut Context<Self>, records: Vec<Self::Record>) -> Self;

    /// New client commands are in the pool, from this replica's clients or a peer's.
    fn commands_pending(&mut self, cx: &mut Context<Self>);

    /// Handles a message. The link has authenticated `from`, which may be Byzantine: the core must
    /// [`Context::verify`] the signatures inside, and never panic or overflow on any content.
    /// Messages may be lost, duplicated and reordered.
    fn message(&mut self, cx: &mut Context<Self>, from: Id, message: Self::Message);

    /// Handles an expired timer.
    fn timer(&mut self, cx: &mut Context<Self>, name: &str);

    /// The answer to `status`.
    fn status(&self, cluster: &Cluster) -> Status;

    /// While this replica lies: a slightly different `message`, which some peers get instead, or
    /// `None` to leave it as it is. `earlier` holds recent sent and received messages.
    ///
    /// Draw from `random`, [`Context::sign`] altered statements again, and trace `propose` for a
    /// new value. Commands may be omitted or reordered, but never invented or altered.
    fn mutate(
        &self,
        cx: &mut Context<Self>,
        random: &mut Random,
        message: &Self::Message,
        earlier: &[Self::Message],
    ) -> Option<Self::Message>;
}

/// A core's part of `status`. The shell adds `role`, and `applied` from [`Context::execute`].
pub struct Status {
    /// The view or epoch. It never decreases within an incarnation.
    pub term: u64,
    /// The leader of `term`, unless it is unknown or not yet established.
    pub leader: Option<Id>,
    /// The last decided slot.
    pub commit: u64,
}
