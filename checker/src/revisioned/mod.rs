//! A revisioned key-value store with transactions, leases, compaction and watches, such as etcd.
//!
//! The guarantees are those of <https://etcd.io/docs/v3.6/learning/api_guarantees/>.
//! `node/adapters/etcd/README.md#the-model` specifies the operations.
//!
//! Every write creates the next revision and every response carries one, so the responses fix the
//! linearization order. Only *gaps* remain open: revisions that no acknowledged write claims. Each
//! gap must have been created by a different indeterminate request. The method is our own. It
//! searches only if several requests fit a gap. In the worst case, the search is exponential in the
//! number of such gaps.
//!
//! | module | job |
//! |---|---|
//! | `object`, `decode`, `request` | operations as typed requests and responses |
//! | `past` | transactions with ranges at explicit revisions |
//! | `order` | revisions and compactions against real time |
//! | `log` | the writer and the observers of each revision |
//! | `store` | the sequential specification, on a partially known state |
//! | `watch` | the watch guarantees |
//! | `candidates`, `lookahead` | the requests that may fill a gap, and their ranking |
//! | `widening` | the state after a gap, whichever request fills it |
//! | `replay` | executes the log and searches the gaps |
//! | `examination` | runs the checks, and goes on after each violation |
//! | `cut`, `excused` | the observations that a violation withdraws from later replays |
//! | `overwritten` | lost writes after a divergence, judged by their values alone |
//! | `violation`, `unexplained` | the findings and their sentences |

#![expect(clippy::result_large_err, reason = "formatting a violation costs more than moving it")]

mod candidates;
mod cut;
mod decode;
mod examination;
mod excused;
mod log;
mod lookahead;
mod order;
mod overwritten;
mod past;
mod replay;
mod request;
mod store;
mod unexplained;
mod violation;
mod watch;
mod widening;

use std::collections::BTreeSet;

use crate::budget::{Budget, Exhausted};
use crate::history::History;

use violation::{Assumption, Mistake};

pub use decode::is_characteristic;
pub use violation::{Guarantee, Violation};

/// The model's name in flags and verdicts.
pub const NAME: &str = "revisioned-kv";

/// The names of the model's operations.
pub const OPERATIONS: [&str; 9] = [
    "put",
    "delete",
    "range",
    "txn",
    "compact",
    "lease-grant",
    "lease-revoke",
    "defragment",
    "watch",
];

/// The request field in which a recorder names the observations that it omitted.
pub const OMITTED: &str = "omitted";

/// The number of recent indeterminate requests that are tried in a gap before all others.
const WINDOW: usize = 32;

/// The result of [`judge`]. The history is valid if it has no violation, no doubt and was not
/// stopped by the budget.
#[derive(Clone, Debug, Default)]
pub struct Judgement {
    /// The violation at the lowest revision.
    pub violation: Option<Violation>,
    /// Further violations, by revision: the first of each kind on each key.
    pub others: Vec<Violation>,
    /// The revision from which a violation left the history undefined, for example because replicas
    /// number their writes differently from there on.
    pub divergence: Option<i64>,
    /// The number of operations that were not fully checked, because they follow the divergence or a
    /// violation on their key.
    pub unexamined: usize,
    /// Whether a limit or the budget ended the search for further violations.
    pub is_partial: bool,
    /// If set, the reason why the history is not proved valid even if no violation was found.
    pub doubt: Option<String>,
    /// The part of the budget that ran out before any violation was found.
    pub exhausted: Option<Exhausted>,
    /// Observations in the history that were not checked.
    pub not_covered: BTreeSet<String>,
    /// The highest revision observed.
    pub revision: i64,
    /// The number of keys that requests put.
    pub keys: usize,
    /// The number of watches.
    pub watches: usize,
    /// The number of events that the watches delivered.
    pub watch_events: usize,
}

/// Why a check ends early.
enum Stop {
    Violation(Violation),
    Exhausted(Exhausted),
}

impl From<Violation> for Stop {
    fn from(violation: Violation) -> Stop {
        Stop::Violation(violation)
    }
}

impl From<Exhausted> for Stop {
    fn from(exhausted: Exhausted) -> Stop {
        Stop::Exhausted(exhausted)
    }
}

/// Judges a history. An operation that cannot be decoded may have had any effect. It sets
/// [`Judgement::doubt`], and a violation is then reported only if that operation cannot explain it.
pub fn judge(history: &History, budget: &Budget<'_>) -> Judgement {
    examination::judge(history.operations(), WINDOW, budget)
}

#[cfg(test)]
mod tests;
