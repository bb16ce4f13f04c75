//! A revisioned key-value store with transactions, leases, compaction and watches, such as etcd.
//!
//! The guarantees are those of <https://etcd.io/docs/v3.6/learning/api_guarantees/>.
//! `docs/reference/models.md#revisioned-kv` specifies the operations.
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

#![expect(clippy::result_large_err, reason = "formatting a violation costs more than moving it")]

mod candidates;
mod decode;
mod log;
mod lookahead;
mod order;
mod past;
mod replay;
mod request;
mod store;
mod watch;
mod widening;

use std::collections::BTreeSet;

use crate::budget::{Account, Budget, Exhausted, Meter};
use crate::history::{History, Operation};

use log::Log;
use order::Deadlines;
use replay::Replay;
use request::{Key, Requests, Watch};

pub use decode::is_characteristic;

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

/// The maximum number of replays. Each replay omits the watches that earlier replays found faulty.
const REPLAYS_MAX: usize = 32;

/// The maximum number of assumptions that a violation names.
const ASSUMPTIONS_MAX: usize = 3;

/// The result of [`judge`]. The history is valid if it has no violation, no doubt and was not
/// stopped by the budget.
#[derive(Clone, Debug, Default)]
#[non_exhaustive]
pub struct Judgement {
    /// The first violation found.
    pub violation: Option<Violation>,
    /// Further violations, each of another guarantee and at another revision. A violation of the
    /// store's state ends the check, because later responses and events may be its consequences.
    pub others: Vec<Violation>,
    /// If set, the reason why the history is not proved valid even if no violation was found.
    pub doubt: Option<String>,
    /// The part of the budget that ran out.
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

/// A broken guarantee.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct Violation {
    /// The guarantee.
    pub guarantee: Guarantee,
    /// The revision at which the guarantee is broken.
    pub revision: i64,
    /// The key, if the violation concerns one.
    pub key: Option<String>,
    /// The contradiction, as a sentence.
    pub why: String,
    /// The evidence, as indices into [`History::operations`].
    pub operations: Vec<usize>,
    /// The subset of `operations` whose responses show the violation. The others are context.
    pub observers: Vec<usize>,
    /// The outcomes of indeterminate requests that `why` presumes. Every other outcome leads to a
    /// violation too.
    assumed: Vec<Assumption>,
}

/// That an indeterminate request created a revision.
#[derive(Clone, Copy, Debug)]
struct Assumption {
    operation: usize,
    revision: i64,
}

/// A guarantee of the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Guarantee {
    /// Each write creates exactly the next revision, and revisions never fall in real time.
    RevisionOrder,
    /// A response agrees with the state at its revision.
    Linearizable,
    /// A read at an explicit revision returns the state at that revision.
    ReadAtRevision,
    /// Compacted revisions, and only those, are refused as compacted.
    Compaction,
    /// Keys attach to live leases only, and revocation deletes them.
    Lease,
    /// Events are ordered by revision.
    WatchOrdered,
    /// No event is delivered twice.
    WatchUnique,
    /// No event is skipped, altered or invented.
    WatchReliable,
    /// The events of one revision arrive in one response.
    WatchAtomic,
    /// A watch starts at the requested revision.
    WatchResumable,
    /// A progress notification separates the events up to its revision from later ones.
    WatchBookmarkable,
    /// An event's previous key-value pair is the state before it.
    WatchPrevKv,
    /// An event is a creation exactly if the key did not exist.
    WatchIsCreate,
    /// Events match the watch's keys and filters.
    WatchFilter,
    /// A transaction with a refused range has no effect.
    TxnAtomic,
}

impl Guarantee {
    /// The name in findings.
    pub fn name(self) -> &'static str {
        match self {
            Guarantee::RevisionOrder => "revision-order",
            Guarantee::Linearizable => "linearizable",
            Guarantee::ReadAtRevision => "read-at-revision",
            Guarantee::Compaction => "compaction",
            Guarantee::Lease => "lease",
            Guarantee::WatchOrdered => "watch-ordered",
            Guarantee::WatchUnique => "watch-unique",
            Guarantee::WatchReliable => "watch-reliable",
            Guarantee::WatchAtomic => "watch-atomic",
            Guarantee::WatchResumable => "watch-resumable",
            Guarantee::WatchBookmarkable => "watch-bookmarkable",
            Guarantee::WatchPrevKv => "watch-prev-kv",
            Guarantee::WatchIsCreate => "watch-is-create",
            Guarantee::WatchFilter => "watch-filter",
            Guarantee::TxnAtomic => "txn-atomic",
        }
    }

    fn broken(self, revision: i64, why: impl Into<String>) -> Violation {
        Violation {
            guarantee: self,
            revision,
            key: None,
            why: why.into(),
            operations: Vec::new(),
            observers: Vec::new(),
            assumed: Vec::new(),
        }
    }
}

impl Violation {
    fn on(self, key: &Key) -> Violation {
        Violation { key: Some(key.to_string()), ..self }
    }

    /// Adds the latest assumptions to the text and to the evidence.
    fn state_assumptions(&mut self, operations: &[Operation]) {
        let unnamed = self.assumed.len().saturating_sub(ASSUMPTIONS_MAX);
        let mut clauses = Vec::new();
        for &Assumption { operation, revision } in &self.assumed[unnamed..] {
            let Operation { f, invoked, .. } = &operations[operation];
            let line = invoked.line;
            clauses
                .push(format!("the indeterminate {f} of line {line} created revision {revision}"));
            self.operations.push(operation);
        }

        if !clauses.is_empty() {
            self.why += &format!("; this assumes that {}", clauses.join(", and that "));
        }
        if unnamed > 0 {
            self.why += &format!(", after {unnamed} more such assumptions");
        }
    }

    /// Adds operations to the evidence. The first operations that are added become the `observers`.
    fn by(mut self, operations: impl IntoIterator<Item = usize>) -> Violation {
        self.operations.extend(operations);
        if self.observers.is_empty() {
            self.observers.clone_from(&self.operations);
        }
        self
    }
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
    judge_with_window(history, WINDOW, budget)
}

fn judge_with_window(history: &History, window: usize, budget: &Budget<'_>) -> Judgement {
    let account = Account::default();
    let mut judgement = Judgement::default();
    let meter = &mut Meter::new(budget, &account);
    judgement.exhausted = check(history.operations(), window, &mut judgement, meter).err();
    judgement
}

fn check(
    operations: &[Operation],
    window: usize,
    judgement: &mut Judgement,
    meter: &mut Meter<'_>,
) -> Result<(), Exhausted> {
    let Requests { calls, mut watches } = decode::all(operations, judgement, meter)?;
    let mut found = Vec::new();
    match check_requests(operations, calls, &mut watches, window, judgement, &mut found, meter) {
        Err(Stop::Violation(violation)) => found.push(violation),
        Err(Stop::Exhausted(exhausted)) if found.is_empty() => return Err(exhausted),
        Ok(()) | Err(Stop::Exhausted(_)) => {}
    }
    let mut distinct: Vec<Violation> = Vec::new();
    for mut violation in found {
        let Violation { guarantee, revision, .. } = violation;
        if distinct.iter().any(|it| it.guarantee == guarantee || it.revision == revision) {
            continue;
        }
        for watch in &watches {
            if violation.operations.contains(&watch.operation) {
                violation.operations.extend(watch.polls_showing(revision));
            }
        }
        violation.state_assumptions(operations);
        violation.operations.sort_unstable();
        violation.operations.dedup();
        distinct.push(violation);
    }
    let mut distinct = distinct.into_iter();
    (judgement.violation, judgement.others) = (distinct.next(), distinct.collect());
    Ok(())
}

/// Moves the watches that `is_faulty` selects to the end, and returns the others in their order.
fn without(watches: &mut [Watch], is_faulty: impl Fn(&Watch) -> bool) -> &mut [Watch] {
    watches.sort_by_key(&is_faulty);
    let count = watches.partition_point(|it| !is_faulty(it));
    &mut watches[..count]
}

/// Checks the calls and watches, and adds violations to `found`. A violation that prevents all
/// further checks is returned as the error instead.
fn check_requests(
    operations: &[Operation],
    calls: Vec<request::Call>,
    mut watches: &mut [Watch],
    window: usize,
    judgement: &mut Judgement,
    found: &mut Vec<Violation>,
    meter: &mut Meter<'_>,
) -> Result<(), Stop> {
    let atomicity = past::check_atomicity(&calls, watches);
    let mut calls = past::split(calls);

    judgement.keys =
        calls.iter().flat_map(|it| it.request.keys_put()).collect::<BTreeSet<_>>().len();
    judgement.watches = watches.len();
    judgement.watch_events = watches.iter().map(|watch| watch.events.len()).sum();
    let reached = calls.iter().filter_map(request::Call::reached);
    judgement.revision = reached.chain(watches.iter().map(|it| it.last())).max().unwrap_or(1);

    if calls.is_empty() && judgement.revision > 1 {
        judgement.doubt.get_or_insert("there are watches but no requests to compare with".into());
    }
    let is_complete = judgement.doubt.is_none();
    if let Some(operation) = order::place_reads(&mut calls, is_complete) {
        let line = operations[operation].invoked.line;
        judgement.doubt.get_or_insert(format!("line {line}: the response has no revision"));
    }

    let deadlines = Deadlines::new(&calls);
    let start = log::start(&calls, &deadlines);
    if start > 1 {
        judgement.not_covered.insert(format!(
            "revisions up to {start}, which precede the history (the store was not empty)"
        ));
    }

    let polls = watches.iter().filter(|watch| !watch.is_untimed).flat_map(|watch| &watch.polls);
    let watched = polls.filter_map(|poll| {
        Some((operations[poll.operation].completed?.position, poll.reached, poll.operation))
    });
    // Report an atomicity violation first, because it causes other violations. It is certain only
    // if the history has every write: otherwise an unrecorded write could explain the observed put.
    let is_whole = is_complete && start == 1;
    let divergence = (atomicity.err().filter(|_| is_whole))
        .or_else(|| order::revisions(&calls, watched.collect()).err());
    let has_diverged = divergence.is_some();
    found.extend(divergence.or_else(|| order::compactions(&calls, is_whole).err()));

    let mut faulty = BTreeSet::new();
    for watch in watches.iter() {
        if let Err(violation) = watch::check_stream(watch) {
            faulty.insert(watch.operation);
            found.push(violation);
        }
    }
    if has_diverged {
        return Ok(());
    }

    watches = without(watches, |it| faulty.contains(&it.operation));
    for round in 0..REPLAYS_MAX {
        let log = Log::new(&calls, watches, &deadlines, start, is_complete, meter)?;
        let mut replay = Replay::new(&log, meter)?;
        // If a violation was already found, the verdict is certain, so skip the exponential search.
        let result = match found.is_empty() {
            true => replay.decide(window, meter),
            false => replay.screen(window, meter).map(drop),
        };
        let Err(Stop::Violation(violation)) = result else { return result };

        if round == 0 && !watches.is_empty() {
            // A lost write also contradicts the watches. Replay without the watches, so that the
            // lost write is reported rather than its symptom.
            let log = Log::new(&calls, &[], &deadlines, start, is_complete, meter);
            let cause = log.and_then(|log| Replay::new(&log, meter)?.screen(window, meter));
            if let Err(cause @ Stop::Violation(_)) = cause {
                return Err(cause);
            }
        }

        let is_faulty = |watch: &Watch| violation.observers.contains(&watch.operation);
        if !watches.iter().any(is_faulty) {
            return Err(violation.into());
        }
        watches = without(watches, is_faulty);
        found.push(violation);
    }

    Ok(())
}

#[cfg(test)]
mod tests;
