//! The interface between the harness and a workload.

use std::borrow::Cow;

use checker::value::Value;
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::Value as Json;

use crate::live_keys::KeyNames;
use crate::{Operation, Outcome, ReplyOutcome, Settings};

/// Generates the operations of a workload's clients, and interprets the replies.
///
/// Clients are numbered from 0. A run has three phases: [`next`](Self::next) supplies the main
/// phase, [`quiet`](Self::quiet) the recovery after the last fault is healed, and
/// [`last`](Self::last) the final reads. A generator has no clock and does no I/O, and each random
/// choice is a function of the seed, a stream name and a counter ([`crate::random`]).
pub trait Generator: Send {
    /// The model that checks the history.
    fn judged_by(&self) -> ModelRef;

    /// The client's next operation.
    fn next(&mut self, client: usize) -> Operation;

    /// The kinds of operation that [`draw`](Self::draw) tells apart.
    fn kinds(&self) -> &'static [&'static str] {
        &["request"]
    }

    /// An operation of one of the [`kinds`](Self::kinds), with boundary arguments more often than
    /// [`next`](Self::next) draws them. It uses the same object as `near`, such as its key. `None`
    /// if no such operation is possible now.
    fn draw(&mut self, client: usize, _kind: &str, _near: Option<&Operation>) -> Option<Drawn> {
        Some(Drawn::wanted(self.next(client)))
    }

    /// Conflicting transactions on fresh keys, for several clients to interleave. Empty if the
    /// workload has none.
    fn round(&mut self, _client: usize) -> Vec<Operation> {
        Vec::new()
    }

    /// Switches to this seed for all further operations. The default ignores it.
    fn reseed(&mut self, _seed: u64) {}

    /// Encodes an operation as a request.
    fn request(&self, client: usize, operation: &Operation) -> AnyRequest;

    /// Interprets the reply to an operation's request.
    fn interpret(&self, client: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome;

    /// Called once for each operation, with its outcome.
    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome);

    /// Interprets a reply that arrives after its operation completed as indeterminate, and before
    /// the final reads. The checker then sees this outcome instead.
    ///
    /// The default, `None`, discards the reply. That is necessary if the client's later operations
    /// share state with this one, as the polls of one watch stream do.
    fn interpret_late(
        &mut self,
        _client: usize,
        _operation: &Operation,
        _reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        None
    }

    /// Whether clients are sticky: each uses one node only, because replicas may diverge. `is_last`
    /// is true in the phase of final reads.
    fn stays(&self, _is_last: bool) -> bool {
        false
    }

    /// The node to which the operation is pinned, if any.
    fn node<'a>(&self, _operation: &'a Operation) -> Option<&'a str> {
        None
    }

    /// Whether a key is used again after an operation on it has failed. If so, the recovery waits
    /// for each failing key to be served.
    fn reuses_keys(&self) -> bool {
        true
    }

    /// Whether a pinned operation is about that node's replica, so that no other node may serve it
    /// if the node has crashed.
    fn reads_replicas(&self) -> bool {
        false
    }

    /// Extra keys on which replicas are compared with `local-read` at the end of the run, in
    /// addition to the keys that operations used.
    fn replica_keys(&self) -> Vec<Json> {
        Vec::new()
    }

    /// A health check: a request with no effect on the keys under test.
    fn probe(&self) -> AnyRequest;

    /// The client's next operation while the cluster recovers after the last heal.
    fn quiet(&mut self, client: usize) -> Operation {
        self.next(client)
    }

    /// The client's next final read; `None` when it has finished.
    fn last(&mut self, client: usize) -> Option<Operation>;

    /// Whether a final read leaves acknowledged writes unconfirmed: the read did not succeed, or
    /// its result lacks such a write.
    fn is_unconfirmed(&self, _outcome: &Outcome) -> bool {
        false
    }

    /// Called after all clients have finished, if replicas must converge. [`last`](Self::last) then
    /// supplies reads of the written keys at each of `nodes`. Those in `awaited` are known to serve
    /// clients, so they are asked until [`expire`](Self::expire) even if they refuse.
    fn read_each_node(&mut self, _nodes: &[NodeId], _awaited: &[NodeId]) {}

    /// Like [`node`](Self::node), for a client's pending operation that cannot name its node.
    fn node_of_client(&self, _client: usize) -> Option<&str> {
        None
    }

    /// Called during the final phase, once the nodes have had their time to converge.
    fn expire(&mut self) {}

    /// Whether [`last`](Self::last) also supplies the final operations of a script, in place of
    /// [`look`](Self::look). It must then depend on [`completed`](Self::completed) alone.
    fn finishes_scripts(&self) -> bool {
        false
    }

    /// A read that observes the effect of an operation, if the workload has one.
    fn look(&self, operation: &Operation) -> Option<Operation>;

    /// The error that stopped the generator, if any.
    fn failure(&self) -> Option<String> {
        None
    }
}

/// The result of [`Generator::draw`].
#[derive(Clone, Debug)]
pub struct Drawn {
    /// The operation to invoke.
    pub operation: Operation,
    /// Whether it only prepares one of the wanted kind, for example by creating its object.
    pub is_preparation: bool,
}

impl Drawn {
    /// An operation of the wanted kind.
    pub fn wanted(operation: Operation) -> Drawn {
        Drawn { operation, is_preparation: false }
    }

    /// An operation that precedes the wanted one.
    pub fn preparation(operation: Operation) -> Drawn {
        Drawn { operation, is_preparation: true }
    }
}

/// A model by name, with its initial state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ModelRef {
    /// A name that `whitewater check --model` takes.
    pub model: Cow<'static, str>,
    /// `None` selects the model's default.
    pub init: Option<Value>,
}

impl ModelRef {
    /// The model with its default initial state.
    pub const fn model(name: &'static str) -> ModelRef {
        ModelRef { model: Cow::Borrowed(name), init: None }
    }
}

/// Schedules the reads of the recovery phase and the final phase, for a workload whose final phase
/// reads some keys once each.
pub(crate) struct FinalReads {
    clients: usize,
    /// By client: a stack of outstanding final reads. `None` before the final phase.
    pending: Option<Vec<Vec<Operation>>>,
    quiet_reads: usize,
}

impl FinalReads {
    pub fn new(clients: usize) -> FinalReads {
        FinalReads { clients, pending: None, quiet_reads: 0 }
    }

    /// Cycles through `reads`.
    pub fn quiet(&mut self, reads: &[Operation]) -> Operation {
        self.quiet_reads += 1;
        reads[self.quiet_reads % reads.len()].clone()
    }

    /// The client's next final read. The first call gets the stacks of the first clients.
    pub fn next(
        &mut self,
        client: usize,
        stacks: impl FnOnce(usize) -> Vec<Vec<Operation>>,
    ) -> Option<Operation> {
        let pending = self.pending.get_or_insert_with(|| stacks(self.clients));
        pending.resize_with(self.clients, Vec::new);
        pending[client].pop()
    }

    /// Retries a final read that did not succeed.
    pub fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        if let Some(pending) = &mut self.pending
            && !matches!(outcome, Outcome::Ok(_))
        {
            pending[client].push(operation.clone());
        }
    }
}

/// The first of `reads`, redirected to the key of `operation` if both have a key.
pub(crate) fn read_of(operation: &Operation, reads: Vec<Operation>) -> Option<Operation> {
    let read = reads.into_iter().next()?;
    let key = read.key.map(|own| operation.key.clone().unwrap_or(own));
    Some(Operation { key, ..read })
}

/// Concurrent workloads with disjoint clients: with `n` generators, client `c` belongs to generator
/// `c % n`.
pub struct Generators {
    parts: Vec<(String, Box<dyn Generator>)>,
}

impl Generators {
    /// Combines generators, each with the name of its workload.
    ///
    /// # Panics
    /// If `parts` is empty.
    pub fn new(parts: Vec<(String, Box<dyn Generator>)>) -> Generators {
        assert!(!parts.is_empty(), "a run needs a workload");
        Generators { parts }
    }

    /// The number of generators.
    pub fn count(&self) -> usize {
        self.parts.len()
    }

    /// The name and model of each workload.
    pub fn judged_by(&self) -> impl Iterator<Item = (&str, ModelRef)> {
        self.parts.iter().map(|(name, part)| (name.as_str(), part.judged_by()))
    }

    fn part(&mut self, client: usize) -> (&mut dyn Generator, usize) {
        let count = self.parts.len();
        (self.parts[client % count].1.as_mut(), client / count)
    }

    fn part_of(&self, client: usize) -> &dyn Generator {
        self.parts[client % self.parts.len()].1.as_ref()
    }

    /// [`Generator::next`].
    pub fn next(&mut self, client: usize) -> Operation {
        let (part, client) = self.part(client);
        part.next(client)
    }

    /// [`Generator::kinds`] of the client's workload.
    pub fn kinds(&self, client: usize) -> &'static [&'static str] {
        self.part_of(client).kinds()
    }

    /// [`Generator::draw`].
    pub fn draw(&mut self, client: usize, kind: &str, near: Option<&Operation>) -> Option<Drawn> {
        let (part, client) = self.part(client);
        part.draw(client, kind, near)
    }

    /// [`Generator::round`].
    pub fn round(&mut self, client: usize) -> Vec<Operation> {
        let (part, client) = self.part(client);
        part.round(client)
    }

    /// [`Generator::reseed`].
    pub fn reseed(&mut self, seed: u64) {
        self.parts.iter_mut().for_each(|(_, part)| part.reseed(seed));
    }

    /// [`Generator::request`].
    pub fn request(&self, client: usize, operation: &Operation) -> AnyRequest {
        self.part_of(client).request(client / self.parts.len(), operation)
    }

    /// [`Generator::interpret`].
    pub fn interpret(
        &self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> ReplyOutcome {
        self.part_of(client).interpret(client / self.parts.len(), operation, reply)
    }

    /// [`Generator::completed`].
    pub fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        let (part, client) = self.part(client);
        part.completed(client, operation, outcome);
    }

    /// [`Generator::interpret_late`].
    pub fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        let (part, client) = self.part(client);
        part.interpret_late(client, operation, reply)
    }

    /// The index of a sticky client's node ([`Generator::stays`]). Each workload's clients are
    /// spread over the nodes round-robin.
    pub fn home(&self, client: usize, nodes: usize, is_last: bool) -> Option<usize> {
        self.part_of(client).stays(is_last).then(|| client / self.parts.len() % nodes)
    }

    /// [`Generator::node`].
    pub fn node<'a>(&self, client: usize, operation: &'a Operation) -> Option<&'a str> {
        self.part_of(client).node(operation)
    }

    /// [`Generator::node_of_client`].
    pub fn node_of_client(&self, client: usize) -> Option<&str> {
        self.part_of(client).node_of_client(client / self.parts.len())
    }

    /// [`Generator::read_each_node`].
    pub fn read_each_node(&mut self, workload: usize, nodes: &[NodeId], awaited: &[NodeId]) {
        self.part(workload).0.read_each_node(nodes, awaited);
    }

    /// [`Generator::reuses_keys`].
    pub fn reuses_keys(&self, workload: usize) -> bool {
        self.parts[workload].1.reuses_keys()
    }

    /// [`Generator::reads_replicas`].
    pub fn reads_replicas(&self, client: usize) -> bool {
        self.part_of(client).reads_replicas()
    }

    /// [`Generator::expire`].
    pub fn expire(&mut self, client: usize) {
        self.part(client).0.expire();
    }

    /// [`Generator::replica_keys`] of all workloads.
    pub fn replica_keys(&self) -> Vec<Json> {
        self.parts.iter().flat_map(|(_, part)| part.replica_keys()).collect()
    }

    /// [`Generator::probe`].
    pub fn probe(&self) -> AnyRequest {
        self.part_of(0).probe()
    }

    /// [`Generator::quiet`].
    pub fn quiet(&mut self, client: usize) -> Operation {
        let (part, client) = self.part(client);
        part.quiet(client)
    }

    /// [`Generator::last`].
    pub fn last(&mut self, client: usize) -> Option<Operation> {
        let (part, client) = self.part(client);
        part.last(client)
    }

    /// [`Generator::is_unconfirmed`].
    pub fn is_unconfirmed(&self, client: usize, outcome: &Outcome) -> bool {
        self.part_of(client).is_unconfirmed(outcome)
    }

    /// [`Generator::failure`].
    pub fn failure(&self) -> Option<String> {
        self.parts.iter().find_map(|(_, part)| part.failure())
    }

    /// [`Generator::finishes_scripts`].
    pub fn finishes_scripts(&self, client: usize) -> bool {
        self.part_of(client).finishes_scripts()
    }

    /// [`Generator::look`].
    pub fn look(&self, client: usize, operation: &Operation) -> Option<Operation> {
        self.part_of(client).look(operation)
    }
}

/// The arguments of a generator's constructor.
#[derive(Clone, Copy, Debug)]
pub struct Start<'a> {
    /// The settings of a run.
    pub settings: &'a Settings,
    /// The naming scheme of its keys.
    pub names: KeyNames,
    /// The nodes of the cluster.
    pub nodes: &'a [NodeId],
}
