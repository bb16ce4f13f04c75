//! A workload whose anomalies each point to one rule of the node contract. It is unrelated to the
//! model `ledger`, which checks bank transfers.
//!
//! Every node has its own writers and readers, and no refusal is retried. A key is written once,
//! and updated at most once, to a greater value. At the end all keys are read.

use std::collections::VecDeque;

use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};
use workloads::generator::{Generator, Generators, ModelRef};
use workloads::{Keys, Operation, Outcome, ReplyOutcome};

use super::subject::key;

/// The operations that a client issues.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Role {
    /// Writes new keys.
    Inserter,
    /// Takes turns at writing a new key, updating an old one by `cas`, and updating one by `write`.
    Updater,
    /// Reads a recently acknowledged key.
    Reader,
    /// Reads a recently acknowledged key with a `cas` that leaves its value unchanged.
    Comparer,
}

/// Each node has one client of each role.
const ROLES: [Role; 4] = [Role::Inserter, Role::Updater, Role::Reader, Role::Comparer];

pub const CLIENTS_PER_NODE: u32 = ROLES.len() as u32;

pub struct Ledger {
    inner: Generators,
    /// `None` keeps the operations of `inner`.
    keys: Option<Keys>,
    nodes: usize,
    /// Key `n` is written with `2n`, and updated to `2n + 1`.
    written: u64,
    updatable: VecDeque<u64>,
    /// The latest acknowledged values of a first write and of an update.
    latest: [u64; 2],
    turns: Vec<usize>,
    /// Whether each node acknowledged its latest write. Updates are not wasted on nodes that did
    /// not.
    serves: Vec<bool>,
    /// The keys that await their final read.
    unread: Option<Vec<Json>>,
}

impl Ledger {
    pub fn new(inner: Generators, keys: Option<Keys>, nodes: usize) -> Ledger {
        let turns = vec![0; nodes * CLIENTS_PER_NODE as usize];
        Ledger {
            inner,
            keys,
            nodes,
            written: 0,
            updatable: VecDeque::new(),
            latest: [0; 2],
            turns,
            serves: vec![false; nodes],
            unread: None,
        }
    }
}

/// The new value that an operation stores.
pub fn stored(f: &str, value: &Json) -> Option<u64> {
    match f {
        "write" | "add" => value.as_u64(),
        "cas" if value[0] != value[1] => value[1].as_u64(),
        _ => None,
    }
}

fn read(key: Json) -> Operation {
    Operation { f: "read", key: Some(key), value: Json::Null }
}

impl Generator for Ledger {
    fn judged_by(&self) -> ModelRef {
        self.inner.judged_by().next().expect("there is a workload").1
    }

    fn next(&mut self, client: usize) -> Operation {
        let Some(keys) = self.keys else { return self.inner.next(client) };
        self.turns[client] += 1;
        let (role, turn) = (ROLES[client / self.nodes], self.turns[client]);
        let latest = self.latest[turn % 2];
        let (inserts, uses_cas) = (turn % 3 == 1, turn % 3 == 2);
        let updates = role == Role::Updater && !inserts && self.serves[client % self.nodes];
        let update = updates.then(|| self.updatable.pop_front()).flatten();
        let (f, number, value) = match (role, update) {
            (Role::Reader, _) => ("read", latest / 2, Json::Null),
            (Role::Comparer, _) => ("cas", latest / 2, json!([latest, latest])),
            (_, Some(old)) if uses_cas => ("cas", old / 2, json!([old, old + 1])),
            (_, Some(old)) => ("write", old / 2, json!(old + 1)),
            (_, None) => {
                self.written += 1;
                ("write", self.written, json!(2 * self.written))
            }
        };
        Operation { f, key: Some(key(keys, number)), value }
    }

    fn request(&self, client: usize, operation: &Operation) -> AnyRequest {
        self.inner.request(client, operation)
    }

    fn interpret(&self, client: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        match self.inner.interpret(client, operation, reply) {
            ReplyOutcome::Retry(why) if self.unread.is_none() => {
                ReplyOutcome::Done(Outcome::Fail(why))
            }
            other => other,
        }
    }

    fn completed(&mut self, client: usize, operation: &Operation, outcome: &Outcome) {
        if self.keys.is_none() {
            return self.inner.completed(client, operation, outcome);
        }
        if operation.f == "write" {
            self.serves[client % self.nodes] = matches!(outcome, Outcome::Ok(_));
        }
        match (outcome, stored(operation.f, &operation.value)) {
            (Outcome::Ok(_), Some(value)) => {
                self.latest[value as usize % 2] = value;
                self.updatable.extend(value.is_multiple_of(2).then_some(value));
            }
            (Outcome::Ok(_), None) => {}
            _ => self.unread.iter_mut().for_each(|unread| unread.extend(operation.key.clone())),
        }
    }

    fn stays(&self, is_last: bool) -> bool {
        !is_last
    }

    fn probe(&self) -> AnyRequest {
        self.inner.probe()
    }

    fn quiet(&mut self, client: usize) -> Operation {
        self.keys.map_or_else(|| self.inner.quiet(client), |keys| read(key(keys, 0)))
    }

    fn last(&mut self, client: usize) -> Option<Operation> {
        let all = || (1..=self.written).rev().filter_map(|it| Some(key(self.keys?, it))).collect();
        let unread = self.unread.get_or_insert_with(all);
        if self.keys.is_some() { unread.pop().map(read) } else { self.inner.last(client) }
    }

    fn look(&self, _: &Operation) -> Option<Operation> {
        None
    }
}
