//! `revisioned-kv`: requests, watches and leases of a store such as etcd. See
//! `node/adapters/etcd/README.md#the-model`.
//!
//! An operation's value is its whole request, so any subset of a run's operations can be replayed
//! as a script.

mod kinds;
mod known;
mod requests;
mod watches;

use checker::revisioned::NAME;
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use serde_json::{Value as Json, json};

use crate::client_streams::ClientStreams;
use crate::generator::{Drawn, Generator, ModelRef, Start};
use crate::random::Stream;
use crate::{Operation, Outcome, ReplyOutcome, reply};
use known::StoreView;
use requests::{Keyspace, everything};
use watches::Watches;

#[derive(Clone, Copy)]
enum Kind {
    Put,
    Delete,
    Txn,
    Range,
    OldRange,
    OldTxn,
    LocalRange,
    Compact,
    Lease,
    Watch,
}

/// Each run draws one weight for each kind. Kinds that can mask bugs may draw 0, so that some runs
/// omit them, as in swarm testing (Groce et al., 2012).
const WEIGHTS: [(Kind, [usize; 4]); 10] = [
    (Kind::Put, [10, 20, 20, 40]),
    (Kind::Delete, [2, 5, 10, 20]),
    (Kind::Txn, [5, 15, 15, 30]),
    (Kind::Range, [20, 20, 30, 40]),
    (Kind::OldRange, [3, 3, 6, 10]),
    (Kind::LocalRange, [3, 3, 6, 10]),
    (Kind::Compact, [0, 2, 3, 6]),
    (Kind::Lease, [0, 8, 12, 20]),
    (Kind::Watch, [12, 15, 15, 25]),
    (Kind::OldTxn, [0, 2, 4, 8]),
];

/// The share of runs in which a transaction that writes may read at an explicit revision. The share
/// is low because, before etcd 3.7, rejecting such a transaction makes the replicas diverge, which
/// masks other bugs.
const REFUSED_WRITES: f64 = 0.1;

/// The share of runs that keep renewing and using a lease after its revocation.
const USES_REVOKED: f64 = 0.25;

/// An outstanding operation of the final phase.
#[derive(Clone)]
enum Final {
    Read(NodeId),
    Watch(NodeId),
    OldRead(NodeId),
    Repeat(Operation),
}

pub(crate) struct Revisioned {
    streams: ClientStreams,
    /// Each kind, repeated by its weight.
    mix: Vec<Kind>,
    has_refused_writes: bool,
    /// Whether the latest operation of an episode granted a lease for the next one.
    is_lease_new: bool,
    /// The share of puts with a lease that renew it first.
    keep_alives: f64,
    keys: Keyspace,
    nodes: Vec<NodeId>,
    known: StoreView,
    watches: Watches,
    /// A stack of the outstanding final operations; `None` before the final phase.
    finals: Option<Vec<Final>>,
}

fn operation(f: &'static str, value: Json) -> Operation {
    Operation { f, key: None, value }
}

fn with(mut object: Json, field: &str, value: impl Into<Json>) -> Json {
    object[field] = value.into();
    object
}

fn items(list: &Json) -> impl Iterator<Item = &Json> {
    list.as_array().into_iter().flatten()
}

impl Revisioned {
    pub fn begin(start: &Start<'_>) -> Box<dyn Generator> {
        let mut draw = Stream::new(start.settings.seed, "revisioned-mix").at(0);
        let mix = WEIGHTS.map(|(kind, weights)| vec![kind; weights[draw.below(4) as usize]]);
        let mut this = Box::new(Revisioned {
            streams: ClientStreams::new(start.settings),
            mix: mix.concat(),
            keys: Keyspace::new(start.settings.keys),
            nodes: start.nodes.to_vec(),
            known: StoreView::default(),
            watches: Watches::new(draw.chance(0.5), draw.chance(0.25)),
            has_refused_writes: draw.chance(REFUSED_WRITES),
            keep_alives: [0.0, 0.3, 0.9][draw.below(3) as usize],
            is_lease_new: false,
            finals: None,
        });
        this.known.keeps_revoked = draw.chance(USES_REVOKED) && this.keep_alives > 0.0;
        this
    }
}

impl Generator for Revisioned {
    fn reseed(&mut self, seed: u64) {
        self.streams.reseed(seed);
    }

    fn judged_by(&self) -> ModelRef {
        ModelRef::model(NAME)
    }

    fn next(&mut self, client: usize) -> Operation {
        let mut context = self.streams.take(client);
        let (keys, known, fresh, draw) = (self.keys, &self.known, context.fresh, &mut context.draw);
        match *draw.pick(&self.mix).expect("some weights are never 0") {
            Kind::Put => operation("put", keys.put(fresh, draw)),
            Kind::Delete => operation("delete", keys.delete(draw)),
            Kind::Txn => operation("txn", keys.txn(known, fresh, draw)),
            Kind::Range => operation("range", keys.range(draw)),
            Kind::OldRange => {
                operation("range", with(keys.range(draw), "revision", known.any_revision(draw)))
            }
            Kind::OldTxn => {
                let revision = known.any_revision(draw);
                let writes = self.has_refused_writes && draw.chance(0.5);
                operation("txn", keys.old_txn(revision, writes.then_some(fresh), draw))
            }
            Kind::LocalRange => operation("range", with(everything(), "serializable", true)),
            Kind::Compact => operation("compact", json!({ "revision": known.compaction(draw) })),
            Kind::Lease => keys.lease(known, fresh, self.keep_alives, draw),
            Kind::Watch => match self.watches.next(keys, known, &self.nodes, draw) {
                Some(watch) => operation("watch", watch),
                None => self.quiet(client),
            },
        }
    }

    fn kinds(&self) -> &'static [&'static str] {
        kinds::KINDS
    }

    fn draw(&mut self, client: usize, kind: &str, near: Option<&Operation>) -> Option<Drawn> {
        self.of_kind(client, kind, near)
    }

    fn request(&self, _: usize, operation: &Operation) -> AnyRequest {
        let mut fields = match &operation.key {
            Some(key) => json!({ "key": key, "value": operation.value }),
            None => operation.value.clone(),
        };
        // Tell the client program how far its `compact` action may compact. Watch requests are left
        // unchanged, because all polls of a watch must be identical.
        if let Some(fields) = fields.as_object_mut().filter(|_| operation.f != "watch") {
            fields.insert("compactable".to_owned(), self.known.compactable().into());
        }
        AnyRequest::new(operation.f, fields)
    }

    fn interpret(&self, _: usize, operation: &Operation, reply: &AnyReply) -> ReplyOutcome {
        reply::of_whole_reply(reply, &format!("{}_ok", operation.f), self.node(operation).is_some())
    }

    fn interpret_late(
        &mut self,
        client: usize,
        operation: &Operation,
        reply: &AnyReply,
    ) -> Option<ReplyOutcome> {
        // After a timeout the stream is reopened, and delivers the same events again.
        (operation.f != "watch").then(|| self.interpret(client, operation, reply))
    }

    fn completed(&mut self, _: usize, operation: &Operation, outcome: &Outcome) {
        self.known.learn(operation, outcome);
        self.watches.completed(&operation.value, outcome);
        self.known.watched(self.watches.passed());
        let Some(finals) = &mut self.finals else { return };
        let request = &operation.value;
        match (outcome, request["node"].as_str()) {
            (Outcome::Ok(response), _) if response["pending"] == true => {
                finals.insert(0, Final::Repeat(operation.clone()));
            }
            (Outcome::Ok(response), Some(node)) => {
                // If the watch was cancelled because its start revision is compacted, watch again.
                // The response has revealed the oldest revision that is still available.
                let is_cancelled = response["compacted"].as_u64() > request["revision"].as_u64();
                if is_cancelled && request["stream"].is_null() {
                    finals.push(Final::Watch(NodeId::new(node)));
                }
            }
            (Outcome::Ok(_), None) => {}
            _ => finals.insert(0, Final::Repeat(operation.clone())),
        }
    }

    fn node<'a>(&self, operation: &'a Operation) -> Option<&'a str> {
        operation.value["node"].as_str().filter(|_| operation.key.is_none())
    }

    fn replica_keys(&self) -> Vec<Json> {
        ["revision", "kvs", "leases"].map(|part| json!({ "store": part })).to_vec()
    }

    fn probe(&self) -> AnyRequest {
        AnyRequest::new("range", everything())
    }

    fn quiet(&mut self, _: usize) -> Operation {
        operation("range", everything())
    }

    fn last(&mut self, _: usize) -> Option<Operation> {
        let finals = self.finals.get_or_insert_with(|| {
            let settle = |it: &Json| operation("watch", with(it.clone(), "settle", true));
            let idle = self.nodes.first().and_then(|node| self.watches.idle(&self.known, node));
            let polls = self.watches.open().chain(&idle).map(settle).map(Final::Repeat);
            let kinds = [Final::OldRead, Final::Watch, Final::Read].into_iter();
            polls.chain(kinds.flat_map(|kind| self.nodes.iter().cloned().map(kind))).collect()
        });
        let at = |node: NodeId| with(everything(), "node", node.as_str());
        let old = |node| with(at(node), "revision", self.known.oldest());
        Some(match finals.pop()? {
            Final::Read(node) => operation("range", at(node)),
            Final::Watch(node) => operation("watch", with(old(node), "prev_kv", true)),
            Final::OldRead(node) => operation("range", old(node)),
            Final::Repeat(operation) => operation,
        })
    }

    fn look(&self, touched: &Operation) -> Option<Operation> {
        let read = self.node(touched).map_or_else(everything, |it| with(everything(), "node", it));
        Some(operation("range", read))
    }
}

#[cfg(test)]
mod tests;
