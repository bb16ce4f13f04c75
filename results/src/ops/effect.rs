//! Decides whether an operation writes. An operation that nothing declares a read is a write.

use std::collections::{BTreeSet, btree_set};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::RunDir;
use crate::script::micro_operations;

/// The reads of a history whose workload declares none, such as the history of test commands.
const USUAL_READS: [&str; 12] = [
    "committed",
    "contains",
    "echo",
    "get",
    "list",
    "poll",
    "query",
    "range",
    "read",
    "scan",
    "select",
    "watch",
];

/// These succeed on an empty queue or stream, or by a branch that only reads.
const CONDITIONAL_WRITES: [&str; 4] = ["dequeue", "drain", "fetch", "txn"];

/// What an operation does to the state.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// It only observes.
    Read,
    /// It may change the state, but its success does not prove that it did, as with a `dequeue`.
    MayWrite,
    /// Its success shows that the system accepts writes.
    Write,
}

/// The operations that a run's workloads declare as reads, each by its `f`. The default has the
/// usual names, such as `read` and `get`.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reads(BTreeSet<String>);

impl Default for Reads {
    fn default() -> Reads {
        Reads::from_iter(USUAL_READS)
    }
}

impl<Name: Into<String>> FromIterator<Name> for Reads {
    fn from_iter<Names: IntoIterator<Item = Name>>(names: Names) -> Reads {
        Reads(names.into_iter().map(Into::into).collect())
    }
}

impl IntoIterator for Reads {
    type Item = String;
    type IntoIter = btree_set::IntoIter<String>;

    fn into_iter(self) -> Self::IntoIter {
        self.0.into_iter()
    }
}

impl Reads {
    /// The field `reads` of a run's manifest.
    pub fn of_run(run: &RunDir) -> Reads {
        #[derive(Deserialize)]
        struct Manifest {
            reads: Reads,
        }
        let bytes = std::fs::read(run.manifest()).unwrap_or_default();
        serde_json::from_slice(&bytes).map_or_else(|_| Reads::default(), |it: Manifest| it.reads)
    }

    /// Whether these are the default.
    pub fn are_usual(&self) -> bool {
        self.0.iter().eq(USUAL_READS)
    }

    /// The effect of an operation. That of a transaction follows from its micro-operations.
    pub fn effect(&self, f: &str, argument: &Json) -> Effect {
        match micro_operations(argument) {
            Some(steps) if steps.iter().all(|step| step[0] == "r") => Effect::Read,
            Some(_) if !self.has(f) => Effect::Write,
            _ => self.effect_of_kind(f),
        }
    }

    /// The effect of an operation of which only the name is known.
    pub fn effect_of_kind(&self, f: &str) -> Effect {
        let is_conditional = CONDITIONAL_WRITES.iter().any(|it| it.eq_ignore_ascii_case(f));
        // `get-balance` probably reads, and `get-and-set` writes. Neither may make a run valid.
        let is_named_like_read = f.split(['-', '_']).any(|word| self.has(word));

        if self.has(f) {
            Effect::Read
        } else if is_conditional || is_named_like_read {
            Effect::MayWrite
        } else {
            Effect::Write
        }
    }

    fn has(&self, f: &str) -> bool {
        self.0.iter().any(|it| it.eq_ignore_ascii_case(f))
    }
}
