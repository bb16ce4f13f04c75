//! The built-in workloads, by name.

use checker::value::Value;
use protocol::NodeId;

use crate::broadcast::Broadcast;
use crate::counter::Counter;
use crate::echo::Echo;
use crate::g_set::GSet;
pub use crate::generator::Start;
use crate::generator::{Generator, Generators};
use crate::live_keys::KeyNames;
use crate::lock::Lock;
use crate::log::Log;
use crate::message_stream::MessageStreams;
use crate::object::{Object, ObjectGenerator};
use crate::pn_counter::{GCounter, PnCounter};
use crate::queue::Queue;
use crate::register::Register;
use crate::revisioned::Revisioned;
use crate::set::{EventualSet, Set};
use crate::transactions::Transactions;
use crate::unique_ids::UniqueIds;
use crate::watch::Watched;
use crate::write_verify::{self, WriteVerify};
use crate::{Description, Keys, Settings, bank, kafka};

/// A generator's constructor.
type Begin = fn(&Start<'_>) -> Box<dyn Generator>;

/// The guarantee that a workload requires. The workload runs only on systems that promise it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// Reads reflect all writes acknowledged before their invocation.
    FreshReads,
    /// Atomic transactions, at the isolation level that the system promises.
    Transactions,
    /// Transactions that read from a consistent snapshot.
    Snapshots,
    /// Acknowledged operations are never lost.
    Acknowledged,
}

impl Need {
    /// Describes the guarantee, in a phrase that completes "it needs …".
    pub fn name(self) -> &'static str {
        match self {
            Need::FreshReads => "linearizable reads",
            Need::Transactions => "atomic transactions",
            Need::Snapshots => "transactions with snapshot isolation or stronger",
            Need::Acknowledged => "that acknowledged operations are never lost",
        }
    }
}

/// A workload of the catalogue.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// Its name, summary and model.
    pub description: Description,
    /// The guarantee that it requires.
    pub need: Need,
    /// The operations that change nothing, each by its `f`. All others count as writes, except a
    /// transaction of reads.
    pub reads: &'static [&'static str],
    /// The prefix of its keys.
    prefix: &'static str,
    /// Whether each node holds a replica of a single object, and each client uses one node only.
    pub is_copied: bool,
    begin: Begin,
    /// The variant for systems with arbitrarily stale reads, if there is one.
    begin_with_stale_reads: Option<Begin>,
}

impl Entry {
    /// Whether the workload can be checked on a system with arbitrarily stale reads.
    pub fn bears_stale_reads(&self) -> bool {
        self.need != Need::FreshReads || self.begin_with_stale_reads.is_some()
    }

    const fn reading(self, reads: &'static [&'static str]) -> Entry {
        Entry { reads, ..self }
    }
}

const fn entry(
    name: &'static str,
    model: &'static str,
    summary: &'static str,
    need: Need,
    prefix: &'static str,
    begin: Begin,
) -> Entry {
    let description = Description { name, summary, model };
    Entry {
        description,
        need,
        reads: &[],
        prefix,
        is_copied: false,
        begin,
        begin_with_stale_reads: None,
    }
}

const fn objects<O: Object>(name: &'static str, summary: &'static str, need: Need) -> Entry {
    let entry = entry(name, O::MODEL, summary, need, name, ObjectGenerator::<O>::begin);
    Entry { is_copied: O::IS_REPLICATED, ..entry }
}

const READ: &[&str] = &["read"];

/// All built-in workloads.
pub const CATALOGUE: &[Entry] = &[
    entry(
        "register",
        "cas-register",
        "reads, writes and compare-and-sets of unique values on a few keys at once",
        Need::FreshReads,
        "k",
        |start| Box::new(Register::new(start.settings, start.names)),
    )
    .reading(READ),
    entry(
        "read-write",
        "cas-register",
        "register reads and writes, for systems without compare-and-set",
        Need::FreshReads,
        "k",
        |start| Box::new(Register::new(start.settings, start.names).without_cas()),
    )
    .reading(READ),
    entry(
        write_verify::NAME,
        write_verify::NAME,
        "writes of new keys, which every node must return after the last heal",
        Need::Acknowledged,
        "w",
        WriteVerify::begin,
    )
    .reading(READ),
    entry(
        "list-append",
        "list-append",
        "transactions that append to lists and read them",
        Need::Transactions,
        "list",
        |start| Transactions::begin("append", "list-append", start),
    ),
    entry(
        "rw-register",
        "rw-register",
        "transactions that write registers and read them",
        Need::Transactions,
        "x",
        |start| Transactions::begin("w", "rw-register", start),
    ),
    entry(
        "bank",
        "ledger",
        "transfers between accounts and reads of all balances; the total is invariant",
        Need::Snapshots,
        "account",
        bank::Bank::begin,
    )
    .reading(READ),
    Entry {
        begin_with_stale_reads: Some(ObjectGenerator::<EventualSet>::begin),
        ..objects::<Set>("set", "adds and reads on sets", Need::FreshReads).reading(READ)
    },
    objects::<Log>("log", "appends and reads on logs", Need::FreshReads).reading(READ),
    objects::<Counter>("counter", "adds and reads on counters", Need::FreshReads).reading(READ),
    objects::<Queue>("queue", "enqueues and dequeues on FIFO queues", Need::Acknowledged),
    objects::<Lock>(
        "lock",
        "acquires and releases of locks with fencing tokens",
        Need::Acknowledged,
    ),
    objects::<Watched>(
        "watch",
        "watches on logs: each client sees every change exactly once, in order",
        Need::Acknowledged,
    )
    .reading(&["watch"]),
    // Maelstrom's workloads.
    objects::<Echo>("echo", "nodes echo each request", Need::Acknowledged).reading(&["echo"]),
    objects::<UniqueIds>("unique-ids", "nodes generate unique identifiers", Need::Acknowledged),
    objects::<Broadcast>(
        "broadcast",
        "broadcast messages eventually reach every node",
        Need::Acknowledged,
    )
    .reading(READ),
    objects::<GSet>("g-set", "adds and reads on a replicated grow-only set", Need::Acknowledged)
        .reading(READ),
    objects::<GCounter>(
        "g-counter",
        "increments and reads on a replicated grow-only counter",
        Need::Acknowledged,
    )
    .reading(READ),
    objects::<PnCounter>(
        "pn-counter",
        "increments, decrements and reads on a replicated counter",
        Need::Acknowledged,
    )
    .reading(READ),
    Entry {
        // Maelstrom's keys are `"0"`, `"1"` and so on.
        prefix: "",
        ..objects::<kafka::Log>(
            "kafka",
            "Kafka-style logs: sends, and polls from an offset",
            Need::Acknowledged,
        )
        .reading(&["poll", "committed"])
    },
    entry(
        checker::revisioned::NAME,
        checker::revisioned::NAME,
        "puts, deletes, ranges, transactions, compactions, leases and watches, as in etcd",
        Need::FreshReads,
        "/",
        Revisioned::begin,
    )
    .reading(&["range", "watch"]),
    entry(
        checker::message_stream::NAME,
        checker::message_stream::NAME,
        "message streams with limits, purges, mirrors and acknowledging consumers",
        Need::Acknowledged,
        "s",
        MessageStreams::begin,
    )
    .reading(&["read", "scan"]),
];

/// Maelstrom's names for workloads.
const ALIASES: [(&str, &str); 3] = [
    ("lin-kv", "register"),
    ("txn-list-append", "list-append"),
    ("txn-rw-register", "rw-register"),
];

/// Looks up a workload by name or alias.
pub fn named(name: &str) -> Option<&'static Entry> {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    let name = alias.map_or(name, |(_, name)| name);
    CATALOGUE.iter().find(|entry| entry.description.name == name)
}

/// The offset between the key numbers of concurrent workloads whose keys could collide.
const KEY_OFFSET: u64 = 1_000_000;

/// The prefix or offset that sets a workload's keys apart from those of concurrent workloads, and
/// the key's own number. `None` if no built-in workload has such a key.
pub fn key_space(key: &Value) -> Option<((&'static str, u64), u64)> {
    if let Some(number) = key.as_int() {
        let number = u64::try_from(number).ok()?;
        return Some((("", number / KEY_OFFSET), number % KEY_OFFSET));
    }
    CATALOGUE.iter().find_map(|it| {
        Some(((it.prefix, 0), key.as_text()?.strip_prefix(it.prefix)?.parse().ok()?))
    })
}

/// The settings that the workloads of a run share.
#[derive(Clone, Debug)]
pub struct Common<'a> {
    /// The settings of the run.
    pub settings: &'a Settings,
    /// The JSON type of keys.
    pub keys: Keys,
    /// The nodes of the cluster.
    pub nodes: &'a [NodeId],
    /// Whether reads may be arbitrarily stale.
    pub has_stale_reads: bool,
}

impl Common<'_> {
    /// The settings of workload `at` of `count`, with its own seed and its share of the clients.
    ///
    /// # Panics
    /// If there are fewer clients than workloads.
    pub fn settings_of(&self, at: usize, count: usize) -> Settings {
        let clients = (self.settings.clients + count - 1 - at) / count;
        assert!(clients > 0, "each workload has a client");
        let seed = self.settings.seed.wrapping_add((at as u64) << 32);
        Settings { clients, seed, ..self.settings.clone() }
    }

    /// Creates the generator of `entries[at]`. A `None` entry stands for an external workload.
    pub fn begin(&self, entries: &[Option<&Entry>], at: usize) -> Option<Box<dyn Generator>> {
        let entry = entries[at]?;
        let mut others = entries[..at].iter().flatten();
        let needs_offset =
            self.keys == Keys::Integers || others.any(|other| other.prefix == entry.prefix);
        let first = if needs_offset { at as u64 * KEY_OFFSET } else { 0 };
        let names = KeyNames { keys: self.keys, prefix: entry.prefix, first };
        let stale = entry.begin_with_stale_reads.filter(|_| self.has_stale_reads);
        let settings = &self.settings_of(at, entries.len());
        let begin = stale.unwrap_or(entry.begin);
        Some(begin(&Start { settings, names, nodes: self.nodes }))
    }
}

/// Creates the generators of concurrent workloads, each with its share of the clients.
///
/// # Panics
/// If `entries` is empty, or there are fewer clients than workloads.
pub fn begin(entries: &[&Entry], common: &Common<'_>) -> Generators {
    let all: Vec<Option<&Entry>> = entries.iter().map(|entry| Some(*entry)).collect();
    let part = |(at, entry): (usize, &&Entry)| {
        Some((entry.description.name.to_owned(), common.begin(&all, at)?))
    };
    Generators::new(entries.iter().enumerate().filter_map(part).collect())
}

#[cfg(test)]
mod tests;
