//! A core's view of the shell: configuration, keys and the pool, and a record of its outputs.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::crypto::Keys;
use super::pool::{BATCH_MAX, CommandId, Pool};
use super::{Batch, Bug, Certificate, Cluster, Command, Core, Id, Json, Signed, Statement};

/// The argument of every handler of a [`Core`]. No method performs I/O.
pub struct Context<C: Core> {
    /// The replicas, and this one's id.
    pub cluster: Cluster,
    /// The scenario's minimum election timeout, as the base of view timeouts.
    pub timeout: Duration,
    /// The scenario's heartbeat interval, as the base of pacing and retransmission.
    pub heartbeat: Duration,
    pub(super) now: Duration,
    pub(super) applied: u64,
    pub(super) pool: Pool,
    pub(super) outputs: Outputs<C>,
    bugs: Vec<String>,
    keys: Keys,
}

/// The configuration of an incarnation.
pub(super) struct Config {
    pub cluster: Cluster,
    pub incarnation: u64,
    pub timeout: Duration,
    pub heartbeat: Duration,
    pub bugs: Vec<String>,
}

/// The outputs of the current step.
pub(super) struct Outputs<C: Core> {
    pub records: Vec<C::Record>,
    pub events: Vec<Event>,
    /// The messages to send, with their receivers.
    pub messages: Vec<(Vec<Id>, C::Message)>,
    pub loopback: Vec<C::Message>,
    pub replies: Vec<(CommandId, Json)>,
    /// The timers to set. A delay of `None` cancels the timer.
    pub timers: Vec<(&'static str, Option<Duration>)>,
}

/// A trace event.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Event {
    pub term: u64,
    pub name: String,
    pub fields: Json,
}

/// Seeded random numbers (SplitMix64).
pub struct Random(pub(super) u64);

impl<C: Core> Context<C> {
    pub(super) fn new(config: Config) -> Self {
        let Config { cluster, timeout, heartbeat, bugs, .. } = config;
        let (keys, (now, applied, pool, outputs)) = (Keys::new(&cluster), Default::default());
        Context { cluster, timeout, heartbeat, now, applied, pool, outputs, bugs, keys }
    }

    /// The monotonic clock. Its origin differs between replicas and incarnations.
    pub fn now(&self) -> Duration {
        self.now
    }

    /// Whether a seeded bug is enabled.
    pub fn has_bug(&self, bug: Bug) -> bool {
        self.bugs.iter().any(|name| name == bug.name)
    }

    /// Signs a statement with this replica's key. Ed25519 is deterministic.
    pub fn sign<T: Statement>(&mut self, statement: T) -> Signed<T> {
        self.keys.sign(statement)
    }

    /// Whether the signer is a replica and has signed the statement. Valid signatures are cached.
    /// Verifying an uncached signature takes about 50 µs, so discard stale messages first.
    pub fn verify<T: Statement>(&mut self, signed: &Signed<T>) -> bool {
        self.keys.verify(&signed.statement, &[(signed.signer, signed.signature)])
    }

    /// Whether all signatures are valid, however few or repeated they are.
    pub fn verify_signatures<T: Statement>(&mut self, certificate: &Certificate<T>) -> bool {
        self.keys.verify(&certificate.statement, &certificate.signatures)
    }

    /// Whether all signatures are valid, and come from at least `quorum` different replicas.
    pub fn verify_certificate<T: Statement>(&mut self, it: &Certificate<T>, quorum: usize) -> bool {
        it.distinct_signers() >= quorum && self.verify_signatures(it)
    }

    /// Whether a proposed batch is within the size limit, and all its commands are authentic.
    pub fn verify_batch(&mut self, batch: &[Signed<Command>]) -> bool {
        batch.len() <= BATCH_MAX && batch.iter().all(|command| self.verify(command))
    }

    /// The oldest command that this replica knows and has not executed.
    pub fn oldest_pending(&self) -> Option<&Signed<Command>> {
        self.pool.pending().next()
    }

    /// A batch of the oldest pending commands, without those that are `in_flight`. Commands stay
    /// pending until they are executed; proposing one twice is harmless.
    pub fn batch<'a>(&self, in_flight: impl IntoIterator<Item = &'a Signed<Command>>) -> Batch {
        let in_flight: BTreeSet<_> = in_flight.into_iter().map(Signed::id).collect();
        let fresh = self.pool.pending().filter(|command| !in_flight.contains(&command.id()));
        fresh.take(BATCH_MAX).cloned().collect()
    }

    /// Executes a decided batch. Call it in slot order; `slot` becomes `applied` of `status`.
    pub fn execute(&mut self, slot: u64, batch: &[Signed<Command>]) {
        self.applied = slot;
        for command in batch {
            self.outputs.replies.extend(self.pool.execute(command).map(|it| (command.id(), it)));
        }
    }

    /// Appends a record to the journal. A crash keeps all records of a step or none.
    pub fn persist(&mut self, record: C::Record) {
        self.outputs.records.push(record);
    }

    /// Traces an event; `fields` is an object. The shell traces `start`.
    ///
    /// A crash may fall between the sync and the trace. So that no durable vote or proposal is
    /// missing from the trace, the events of the last step that persisted anything are traced
    /// again after `start`, with `"recovered": true`. Checks must tolerate this repetition.
    pub fn trace(&mut self, term: u64, name: &str, fields: Json) {
        self.outputs.events.push(Event { term, name: name.to_owned(), fields });
    }

    /// Sends a message. A message to this replica itself is handled in the same step, after the
    /// current handler.
    pub fn send(&mut self, to: Id, message: C::Message) {
        match to == self.cluster.me {
            true => self.outputs.loopback.push(message),
            false => self.outputs.messages.push((vec![to], message)),
        }
    }

    /// Sends a message to all other replicas.
    pub fn broadcast(&mut self, message: C::Message) {
        self.outputs.messages.push((self.cluster.peers().collect(), message));
    }

    /// Calls [`Core::timer`] once after `delay`. Replaces a pending timer of this name. Names that
    /// begin with `shell-` are reserved.
    pub fn set_timer(&mut self, name: &'static str, delay: Duration) {
        self.outputs.timers.push((name, Some(delay)));
    }

    /// Cancels a timer, if it is pending.
    pub fn cancel_timer(&mut self, name: &'static str) {
        self.outputs.timers.push((name, None));
    }
}

impl<C: Core> Default for Outputs<C> {
    fn default() -> Self {
        let (records, events, messages, loopback, replies, timers) = Default::default();
        Outputs { records, events, messages, loopback, replies, timers }
    }
}

impl Random {
    /// A number below `bound`, which must be positive.
    pub fn below(&mut self, bound: u64) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut bits = self.0;
        bits = (bits ^ (bits >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        bits = (bits ^ (bits >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        (bits ^ (bits >> 31)) % bound
    }

    /// One of the items, unless there is none.
    pub fn pick<T>(&mut self, items: impl IntoIterator<Item = T>) -> Option<T> {
        let mut items = Vec::from_iter(items);
        (!items.is_empty()).then(|| items.swap_remove(self.below(items.len() as u64) as usize))
    }
}
