//! The result of a check.
//!
//! A verdict has no default and no conversion to `bool`, so callers must handle `Unknown`. Across
//! keys, a violation outranks unknown, which outranks valid.

use std::collections::BTreeMap;
use std::fmt;

use crate::budget::Exhausted;
use crate::history::{Operation, Point};
use crate::value::Value;

/// The conclusion of a check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The history is linearizable.
    Valid(Stats),
    /// The history is not linearizable.
    Violation(Box<Violation>),
    /// The check was not able to decide.
    Unknown(Unknown),
}

/// A legal sequential order of one key's operations that respects real time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Linearization {
    /// The key; `None` where operations have none.
    pub key: Option<Value>,
    /// Indexes into [`crate::history::History::operations`], in linearization order. Omitted
    /// operations had no effect and constrain nothing.
    pub order: Vec<u32>,
}

/// The size of the checked history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stats {
    /// Operations of the history, failed ones included.
    pub operations: u64,
    /// Independently checked keys (1 for a model that does not split by key).
    pub keys: u64,
    /// How many keys each method decided.
    pub methods: BTreeMap<Method, u64>,
}

/// How a key was decided.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Method {
    /// By replaying the order that the caller claimed.
    Witness,
    /// By a near-linear algorithm: for registers and queues with unique values, grow-only sets,
    /// logs and appended strings. Allowing this method also enables the specialised searches for
    /// counters, locks and sets.
    UniqueValues,
    /// By search.
    Search,
}

impl Method {
    /// Every method, the cheapest first.
    pub const ALL: [Method; 3] = [Method::Witness, Method::UniqueValues, Method::Search];

    /// A kebab-case name for reports.
    pub fn name(self) -> &'static str {
        match self {
            Method::Witness => "witness",
            Method::UniqueValues => "unique-values",
            Method::Search => "search",
        }
    }
}

impl fmt::Display for Method {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A counterexample: a part of the history that is not linearizable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The key; `None` where operations have none.
    pub key: Option<Value>,
    /// The operations, sorted by invocation.
    pub operations: Vec<Operation>,
    /// The completion that ends the counterexample. Operations that complete later, or never, are
    /// optional, but keep their results.
    pub cut: Point,
    /// The invocation of the *anchor*, if any: an operation that determines the whole state. The
    /// counterexample then starts from that state. Operations that completed before the anchor
    /// began are omitted, and concurrent ones may precede it.
    pub since: Option<Point>,
    /// Why the operations are not linearizable.
    pub why: String,
    /// Why the omitted operations cannot make the history linearizable.
    pub implies: String,
    /// Whether [`crate::stream`] had already discarded operations that may belong to the
    /// counterexample. The violation is still certain; [`crate::check()`] on the key's history up
    /// to the cut gives a self-contained counterexample.
    pub forgotten: bool,
    /// The write of a value that was observed although that write failed. The proof does not need it.
    pub failed_write: Option<Operation>,
    /// How it was found.
    pub method: Method,
    /// How much had been checked when it was found.
    pub stats: Stats,
}

/// The partial result of an undecided check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unknown {
    /// Why it is undecided.
    pub exhausted: Exhausted,
    /// Totals for the keys that were found valid.
    pub decided: Stats,
    /// The first [`KEYS_NAMED_MAX`] valid keys.
    pub decided_keys: Vec<(Option<Value>, Method)>,
    /// The first [`KEYS_NAMED_MAX`] undecided keys, in order of first appearance.
    pub undecided: Vec<Undecided>,
    /// How many keys were not decided.
    pub undecided_keys: u64,
}

/// An undecided key. The usual cause is many indeterminate operations, each of which may take
/// effect at any later time.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Undecided {
    /// The key; `None` where operations have none.
    pub key: Option<Value>,
    /// The number of its operations.
    pub operations: u64,
    /// How many of them are indeterminate.
    pub unknown: u64,
}

/// How many keys of each kind an [`Unknown`] names.
pub const KEYS_NAMED_MAX: usize = 100;
