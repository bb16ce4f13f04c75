//! All workloads by name.

use protocol::NodeId;

pub use crate::behaviour::Start;
use crate::behaviour::{Behaviour, Behaviours, Plain};
use crate::broadcast::Broadcast;
use crate::counter::Counter;
use crate::echo::Echo;
use crate::g_set::GSet;
use crate::live_keys::Names;
use crate::lock::Lock;
use crate::log::Log;
use crate::object::{Object, Objects};
use crate::pn_counter::{GCounter, PnCounter};
use crate::queue::Queue;
use crate::revisioned::Revisioned;
use crate::set::{EventualSet, Set};
use crate::unique_ids::UniqueIds;
use crate::watch::Watched;
use crate::{
    Description, Keys, ReadWrite, Register, Settings, bank, kafka, list_append, rw_register,
};

/// Puts clients to work.
type Begin = fn(&Start<'_>) -> Box<dyn Behaviour>;

/// What a workload needs from the system. It is not run with a system that does not promise that.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Need {
    /// Reads that show all that was acknowledged before they began.
    FreshReads,
    /// Several steps at one instant, as far as the isolation level goes that the system promises.
    Transactions,
    /// Transactions that read all of one state.
    Snapshots,
    /// Only that nothing acknowledged is lost.
    Acknowledged,
}

impl Need {
    /// As the rest of "it needs …".
    pub fn name(self) -> &'static str {
        match self {
            Need::FreshReads => "linearizable reads",
            Need::Transactions => "atomic transactions",
            Need::Snapshots => "transactions with snapshot isolation or stronger",
            Need::Acknowledged => "that acknowledged operations are never lost",
        }
    }
}

/// A workload.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// What it is called, and does.
    pub description: Description,
    /// What it relies on.
    pub need: Need,
    /// What the names of its keys begin with.
    prefix: &'static str,
    /// Whether each node has a copy of its own, and clients that speak with it alone.
    pub is_copied: bool,
    begin: Begin,
    /// The same where reads may show any old state; `None`: nothing could be judged.
    begin_with_stale_reads: Option<Begin>,
}

impl Entry {
    /// Whether it can be judged where reads may show any old state.
    pub fn bears_stale_reads(&self) -> bool {
        self.need != Need::FreshReads || self.begin_with_stale_reads.is_some()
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
    Entry { description, need, prefix, is_copied: false, begin, begin_with_stale_reads: None }
}

const fn of_objects<O: Object>(name: &'static str, summary: &'static str, need: Need) -> Entry {
    let entry = entry(name, O::MODEL, summary, need, name, Objects::<O>::begin);
    Entry { is_copied: O::IS_COPIED, ..entry }
}

/// All workloads. A new one is a file and an entry here.
pub const CATALOGUE: &[Entry] = &[
    entry(
        "register",
        "cas-register",
        "reads, writes and compare-and-sets of unique values on a few keys at once",
        Need::FreshReads,
        "k",
        |start| {
            let register = Register::with_names(start.settings, start.names);
            Box::new(Plain::new(Box::new(register), start.settings.clients))
        },
    ),
    entry(
        "read-write",
        "cas-register",
        "register reads and writes, for systems without compare-and-set",
        Need::FreshReads,
        "k",
        |start| {
            let register = ReadWrite::with_names(start.settings, start.names);
            Box::new(Plain::new(Box::new(register), start.settings.clients))
        },
    ),
    entry(
        "list-append",
        "list-append",
        "transactions that append to lists and read them",
        Need::Transactions,
        "list",
        list_append::begin,
    ),
    entry(
        "rw-register",
        "rw-register",
        "transactions that write registers and read them",
        Need::Transactions,
        "x",
        rw_register::begin,
    ),
    entry(
        "bank",
        "ledger",
        "transfers between accounts and reads of all balances; the total is invariant",
        Need::Snapshots,
        "account",
        bank::Bank::begin,
    ),
    Entry {
        begin_with_stale_reads: Some(Objects::<EventualSet>::begin),
        ..of_objects::<Set>("set", "adds and reads on sets", Need::FreshReads)
    },
    of_objects::<Log>("log", "appends and reads on logs", Need::FreshReads),
    of_objects::<Counter>("counter", "adds and reads on counters", Need::FreshReads),
    of_objects::<Queue>("queue", "enqueues and dequeues on FIFO queues", Need::Acknowledged),
    of_objects::<Lock>(
        "lock",
        "acquires and releases of locks with fencing tokens",
        Need::Acknowledged,
    ),
    of_objects::<Watched>(
        "watch",
        "watches on logs: each client sees every change exactly once, in order",
        Need::Acknowledged,
    ),
    // Maelstrom's.
    of_objects::<Echo>("echo", "nodes echo each request", Need::Acknowledged),
    of_objects::<UniqueIds>("unique-ids", "nodes give identifiers, none twice", Need::Acknowledged),
    of_objects::<Broadcast>(
        "broadcast",
        "broadcast messages eventually reach every node",
        Need::Acknowledged,
    ),
    of_objects::<GSet>("g-set", "adds and reads on a replicated grow-only set", Need::Acknowledged),
    of_objects::<GCounter>(
        "g-counter",
        "increments and reads on a replicated grow-only counter",
        Need::Acknowledged,
    ),
    of_objects::<PnCounter>(
        "pn-counter",
        "increments, decrements and reads on a replicated counter",
        Need::Acknowledged,
    ),
    Entry {
        // As Maelstrom calls them: `"0"`, `"1"` and so on.
        prefix: "",
        ..of_objects::<kafka::Log>(
            "kafka",
            "Kafka-style logs: sends, and polls from an offset",
            Need::Acknowledged,
        )
    },
    entry(
        checker::revisioned::NAME,
        checker::revisioned::NAME,
        "puts, deletes, ranges, transactions, compactions, leases and watches, as in etcd",
        Need::FreshReads,
        "/",
        Revisioned::begin,
    ),
];

/// Other names, as Maelstrom's users know them.
const ALIASES: [(&str, &str); 3] = [
    ("lin-kv", "register"),
    ("txn-list-append", "list-append"),
    ("txn-rw-register", "rw-register"),
];

/// The workload of this name.
pub fn named(name: &str) -> Option<&'static Entry> {
    let alias = ALIASES.iter().find(|(alias, _)| *alias == name);
    let name = alias.map_or(name, |(_, name)| name);
    CATALOGUE.iter().find(|entry| entry.description.name == name)
}

/// In a run of several workloads, numbers of keys that could be the same begin so far apart.
const KEYS_APART: u64 = 1_000_000;

/// What a run of several workloads has in common.
#[derive(Clone, Debug)]
pub struct Common<'a> {
    /// The settings of the run.
    pub settings: &'a Settings,
    /// What clients call their keys.
    pub keys: Keys,
    /// The nodes of the cluster.
    pub nodes: &'a [NodeId],
    /// Whether reads may show any old state.
    pub has_stale_reads: bool,
}

impl Common<'_> {
    /// The settings of the workload number `at` of `count`, which has its share of the clients.
    ///
    /// # Panics
    /// If there are fewer clients than workloads.
    pub fn settings_of(&self, at: usize, count: usize) -> Settings {
        let clients = (self.settings.clients + count - 1 - at) / count;
        assert!(clients > 0, "each workload has a client");
        let seed = self.settings.seed.wrapping_add((at as u64) << 32);
        Settings { clients, seed, ..self.settings.clone() }
    }

    /// The workload number `at` of these; `None` stands for one that is not from here.
    pub fn begin(&self, entries: &[Option<&Entry>], at: usize) -> Option<Box<dyn Behaviour>> {
        let entry = entries[at]?;
        let mut others = entries[..at].iter().flatten();
        let is_apart =
            self.keys == Keys::Integers || others.any(|other| other.prefix == entry.prefix);
        let first = if is_apart { at as u64 * KEYS_APART } else { 0 };
        let names = Names { keys: self.keys, prefix: entry.prefix, first };
        let stale = entry.begin_with_stale_reads.filter(|_| self.has_stale_reads);
        let settings = &self.settings_of(at, entries.len());
        let begin = stale.unwrap_or(entry.begin);
        Some(begin(&Start { settings, names, nodes: self.nodes }))
    }
}

/// These workloads side by side, each with its share of the clients.
///
/// # Panics
/// If there is none, or fewer clients than workloads.
pub fn begin(entries: &[&Entry], common: &Common<'_>) -> Behaviours {
    let all: Vec<Option<&Entry>> = entries.iter().map(|entry| Some(*entry)).collect();
    let part = |(at, entry): (usize, &&Entry)| {
        Some((entry.description.name.to_owned(), common.begin(&all, at)?))
    };
    Behaviours::new(entries.iter().enumerate().filter_map(part).collect())
}

#[cfg(test)]
mod tests;
