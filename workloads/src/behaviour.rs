//! What clients do in a run.

use std::borrow::Cow;

use checker::value::Value;
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::Value as Json;

use crate::live_keys::Names;
use crate::{Meaning, Operation, Outcome, Settings, Workload};

/// What clients do to a system, and what its answers mean.
///
/// Clients are counted from 0. A behaviour knows neither time nor sockets, and its randomness is keyed
/// ([`crate::random`]). [`Workload`] is the simpler form, for what `read`, `write` and `cas` can ask;
/// [`Plain`] makes a behaviour of one.
pub trait Behaviour: Send {
    /// What its history is judged by.
    fn judged_by(&self) -> JudgedBy;

    /// The client's next operation.
    fn next(&mut self, client: usize) -> Operation;

    /// Draws all further operations from this seed. By default they keep the initial one.
    fn reseed(&mut self, _seed: u64) {}

    /// The request that asks a node for the operation.
    fn request(&self, client: usize, operation: &Operation) -> AnyRequest;

    /// What a reply to that request means.
    fn interpret(&self, client: usize, operation: &Operation, reply: &AnyReply) -> Meaning;

    /// The client's operation ended so; called once for each.
    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome);

    /// Whether each client speaks with one node only, because nodes have copies of their own. `is_last`: whether only
    /// the last looks are still to come.
    fn stays(&self, _is_last: bool) -> bool {
        false
    }

    /// The only node at which the operation may be tried, if it names one.
    fn node<'a>(&self, _operation: &'a Operation) -> Option<&'a str> {
        None
    }

    /// Keys for the final comparison of replicas by `local-read`, besides those of operations.
    fn replica_keys(&self) -> Vec<Json> {
        Vec::new()
    }

    /// A request that changes nothing that counts: its answer shows whether a node serves.
    fn probe(&self) -> AnyRequest;

    /// What the client does while the cluster is to be left in peace, after the last heal.
    fn quiet(&mut self, client: usize) -> Operation {
        self.next(client)
    }

    /// In the end every client looks at what is left, one operation after the other until there is none.
    fn last(&mut self, client: usize) -> Option<Operation>;

    /// Whether this final read has yet to confirm acknowledged writes: it failed, or it lacks one.
    fn is_unconfirmed(&self, _outcome: &Outcome) -> bool {
        false
    }

    /// An operation that shows what this one may have changed, if there is any.
    fn look(&self, operation: &Operation) -> Option<Operation>;

    /// Why it can do no more, if that is so.
    fn failure(&self) -> Option<String> {
        None
    }
}

/// What a history is judged by.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JudgedBy {
    /// A name that `whitewater check --model` takes.
    pub model: Cow<'static, str>,
    /// The initial state; `None`: the model's natural one.
    pub init: Option<Value>,
}

impl JudgedBy {
    /// A model in its natural initial state.
    pub const fn model(name: &'static str) -> JudgedBy {
        JudgedBy { model: Cow::Borrowed(name), init: None }
    }
}

/// A [`Workload`] as a behaviour.
pub struct Plain {
    workload: Box<dyn Workload>,
    /// The last reads still to be done, by client; the next one last.
    last: Option<Vec<Vec<Operation>>>,
    clients: usize,
    /// How many quiet reads there were.
    quiet: usize,
}

impl Plain {
    /// The workload of so many clients.
    pub fn new(workload: Box<dyn Workload>, clients: usize) -> Plain {
        Plain { workload, last: None, clients, quiet: 0 }
    }
}

impl Behaviour for Plain {
    fn reseed(&mut self, seed: u64) {
        self.workload.reseed(seed);
    }

    fn judged_by(&self) -> JudgedBy {
        let spec = self.workload.model();
        JudgedBy { init: spec.init, ..JudgedBy::model(spec.kind.name()) }
    }

    fn next(&mut self, client: usize) -> Operation {
        self.workload.next(client)
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        self.workload.request(operation).into()
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> Meaning {
        match reply {
            AnyReply::Known(reply) => self.workload.interpret(operation, reply),
            AnyReply::Other(_) => {
                Meaning::Breach(format!("{reply:?} in answer to {}", operation.f))
            }
        }
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        self.workload.completed(operation, outcome);
        // A last read that was not answered is done again.
        if let Some(last) = &mut self.last
            && !matches!(outcome, Outcome::Ok(_))
        {
            last[client].push(operation.clone());
        }
    }

    fn probe(&self) -> AnyRequest {
        let reads = self.workload.final_operations();
        let read = reads.first().expect("a workload looks at everything in the end");
        self.request(0, read)
    }

    fn quiet(&mut self, _: usize) -> Operation {
        let reads = self.workload.final_operations();
        self.quiet += 1;
        reads[self.quiet % reads.len()].clone()
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        let last =
            self.last.get_or_insert_with(|| shares(self.workload.final_operations(), self.clients));
        last[client].pop()
    }

    fn look(&self, operation: &Operation) -> Option<Operation> {
        let read = self.workload.final_operations().into_iter().next()?;
        match read.key.is_some() && operation.key.is_some() {
            true => Some(Operation { key: operation.key.clone(), ..read }),
            false => Some(read),
        }
    }
}

/// Deals things out to clients.
pub(crate) fn shares<T>(all: Vec<T>, clients: usize) -> Vec<Vec<T>> {
    let mut shares: Vec<Vec<T>> = (0..clients).map(|_| Vec::new()).collect();
    for (at, one) in all.into_iter().enumerate() {
        shares[at % clients].push(one);
    }
    shares
}

/// Behaviours side by side, each with clients of its own: of `n`, client `c` belongs to number `c % n`.
pub struct Behaviours {
    parts: Vec<(String, Box<dyn Behaviour>)>,
}

impl Behaviours {
    /// These, with the names of their workloads.
    ///
    /// # Panics
    /// If there is none.
    pub fn new(parts: Vec<(String, Box<dyn Behaviour>)>) -> Behaviours {
        assert!(!parts.is_empty(), "clients do something");
        Behaviours { parts }
    }

    /// How many there are.
    pub fn count(&self) -> usize {
        self.parts.len()
    }

    /// The workloads' names, and what their histories are judged by.
    pub fn judged_by(&self) -> impl Iterator<Item = (&str, JudgedBy)> {
        self.parts.iter().map(|(name, part)| (name.as_str(), part.judged_by()))
    }

    fn part(&mut self, client: usize) -> (&mut dyn Behaviour, usize) {
        let count = self.parts.len();
        (self.parts[client % count].1.as_mut(), client / count)
    }

    fn part_of(&self, client: usize) -> &dyn Behaviour {
        self.parts[client % self.parts.len()].1.as_ref()
    }

    /// [`Behaviour::next`].
    pub fn next(&mut self, client: usize) -> Operation {
        let (part, client) = self.part(client);
        part.next(client)
    }

    /// [`Behaviour::reseed`].
    pub fn reseed(&mut self, seed: u64) {
        self.parts.iter_mut().for_each(|(_, part)| part.reseed(seed));
    }

    /// [`Behaviour::request`].
    pub fn request(&self, client: usize, operation: &Operation) -> AnyRequest {
        self.part_of(client).request(client / self.parts.len(), operation)
    }

    /// [`Behaviour::interpret`].
    pub fn interpret(&self, client: usize, operation: &Operation, reply: &AnyReply) -> Meaning {
        self.part_of(client).interpret(client / self.parts.len(), operation, reply)
    }

    /// [`Behaviour::completed`].
    pub fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        let (part, client) = self.part(client);
        part.completed(client, operation, outcome);
    }

    /// The node, of so many, with which the client stays, if it does: see [`Behaviour::stays`]. The clients of a
    /// workload reach all nodes.
    pub fn home(&self, client: usize, nodes: usize, is_last: bool) -> Option<usize> {
        self.part_of(client).stays(is_last).then(|| client / self.parts.len() % nodes)
    }

    /// [`Behaviour::node`].
    pub fn node<'a>(&self, client: usize, operation: &'a Operation) -> Option<&'a str> {
        self.part_of(client).node(operation)
    }

    /// [`Behaviour::replica_keys`] of all workloads.
    pub fn replica_keys(&self) -> Vec<Json> {
        self.parts.iter().flat_map(|(_, part)| part.replica_keys()).collect()
    }

    /// [`Behaviour::probe`].
    pub fn probe(&self) -> AnyRequest {
        self.part_of(0).probe()
    }

    /// [`Behaviour::quiet`].
    pub fn quiet(&mut self, client: usize) -> Operation {
        let (part, client) = self.part(client);
        part.quiet(client)
    }

    /// [`Behaviour::last`].
    pub fn last(&mut self, client: usize) -> Option<Operation> {
        let (part, client) = self.part(client);
        part.last(client)
    }

    /// [`Behaviour::is_unconfirmed`].
    pub fn is_unconfirmed(&self, client: usize, outcome: &Outcome) -> bool {
        self.part_of(client).is_unconfirmed(outcome)
    }

    /// [`Behaviour::failure`].
    pub fn failure(&self) -> Option<String> {
        self.parts.iter().find_map(|(_, part)| part.failure())
    }

    /// [`Behaviour::look`].
    pub fn look(&self, client: usize, operation: &Operation) -> Option<Operation> {
        self.part_of(client).look(operation)
    }
}

/// What a workload begins with.
#[derive(Clone, Copy, Debug)]
pub struct Start<'a> {
    /// The settings of a run.
    pub settings: &'a Settings,
    /// What its keys are called.
    pub names: Names,
    /// The nodes of the cluster.
    pub nodes: &'a [NodeId],
}
