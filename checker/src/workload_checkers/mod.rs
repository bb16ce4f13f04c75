//! Checkers for the properties of particular workloads, such as a bank's total or the uniqueness of
//! identifiers.
//!
//! Most follow the Jepsen or Maelstrom checker of the same name. They consume a history event by
//! event. Where Jepsen treats an indeterminate operation as failed, they return
//! [`CheckOutcome::Unknown`].

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use rustc_hash::FxHashMap;

use crate::history::{Event, EventKind, HistoryError, Name, Operation, Outcome, Point};
use crate::value::Value;

use anomaly::Anomalies;

pub use anomaly::Anomaly;
pub use bank::Opening;
pub use pn_counter::Sums;

mod anomaly;
mod attempts;
mod bank;
mod causal_reverse;
mod echo;
mod final_reads;
mod g_set;
mod kafka;
mod lock;
mod long_fork;
mod pn_counter;
mod set_full;
mod total_queue;
mod unique_ids;
mod watch;

/// The built-in workload checkers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum CheckerKind {
    /// Transfers preserve the total, and no balance is negative.
    Bank,
    /// No two reads observe two writes in opposite orders.
    LongFork,
    /// A read that observes a write also observes all writes that preceded it in real time.
    CausalReverse,
    /// A set loses no element.
    SetFull,
    /// Every enqueued element is dequeued.
    TotalQueue,
    /// No identifier is generated twice.
    UniqueIds,
    /// Transfers preserve the total of accounts that start at 0 and may be overdrawn.
    Ledger,
    /// A lock has one holder at a time, and its fencing tokens increase.
    Lock,
    /// All watchers see each change of a log once, in the same order.
    Watch,
    /// Each reply equals its request.
    Echo,
    /// All replicas of a grow-only set converge to the added elements.
    GSet,
    /// All replicas of a counter converge to the sum of the adds.
    PnCounter,
    /// Consumers receive every message of a Kafka-style log, in order.
    Kafka,
}

impl CheckerKind {
    /// Every checker, in display order.
    pub const ALL: [CheckerKind; 13] = [
        CheckerKind::Bank,
        CheckerKind::LongFork,
        CheckerKind::CausalReverse,
        CheckerKind::SetFull,
        CheckerKind::TotalQueue,
        CheckerKind::UniqueIds,
        CheckerKind::Ledger,
        CheckerKind::Lock,
        CheckerKind::Watch,
        CheckerKind::Echo,
        CheckerKind::GSet,
        CheckerKind::PnCounter,
        CheckerKind::Kafka,
    ];

    /// The value of `--model`.
    pub fn name(self) -> &'static str {
        match self {
            CheckerKind::Bank => "bank",
            CheckerKind::LongFork => "long-fork",
            CheckerKind::CausalReverse => "causal-reverse",
            CheckerKind::SetFull => "set-full",
            CheckerKind::TotalQueue => "total-queue",
            CheckerKind::UniqueIds => "unique-ids",
            CheckerKind::Ledger => "ledger",
            CheckerKind::Lock => "lock",
            CheckerKind::Watch => "watch",
            CheckerKind::Echo => "echo",
            CheckerKind::GSet => "g-set",
            CheckerKind::PnCounter => "pn-counter",
            CheckerKind::Kafka => "kafka",
        }
    }

    /// One line for listings: the operations and the property.
    pub fn summary(self) -> &'static str {
        match self {
            CheckerKind::Bank => "transfer, and read of all accounts: the total is invariant",
            CheckerKind::LongFork => {
                "txn of one write or of reads: no two reads disagree on the write order"
            }
            CheckerKind::CausalReverse => {
                "write, and read of all: writes become visible in real-time order"
            }
            CheckerKind::SetFull => "add, and read of all: no element is lost",
            CheckerKind::TotalQueue => "enqueue, dequeue and drain: every element is dequeued",
            CheckerKind::UniqueIds => "generate: no identifier is repeated",
            CheckerKind::Ledger => "as bank, with accounts that start at 0 and may be overdrawn",
            CheckerKind::Lock => "acquire and release with a token: never two holders",
            CheckerKind::Watch => "append and watch: every watcher sees each change once, in order",
            CheckerKind::Echo => "echo: each reply equals its request",
            CheckerKind::GSet => {
                "add or broadcast, and read of a replica: replicas converge to all elements"
            }
            CheckerKind::PnCounter => "add, and read of a replica: replicas converge to the sum",
            CheckerKind::Kafka => "send and poll: messages keep their offsets, and none is skipped",
        }
    }

    /// The names of the workload's operations; `None` if any name is accepted.
    pub fn operations(self) -> Option<&'static [&'static str]> {
        Some(match self {
            CheckerKind::Bank | CheckerKind::Ledger => &["transfer", "read"],
            CheckerKind::LongFork => return None,
            CheckerKind::CausalReverse => &["write", "add", "insert", "read"],
            CheckerKind::SetFull => &["add", "read"],
            CheckerKind::TotalQueue => &["enqueue", "dequeue", "drain"],
            CheckerKind::UniqueIds => &["generate"],
            CheckerKind::Lock => &["acquire", "release"],
            CheckerKind::Watch => &["append", "watch"],
            CheckerKind::Echo => &["echo"],
            CheckerKind::GSet => &["add", "broadcast", "read"],
            CheckerKind::PnCounter => &["add", "read"],
            CheckerKind::Kafka => &["send", "poll", "commit", "committed"],
        })
    }

    /// Whether an operation belongs to the workload, in whitewater's form or Jepsen's.
    pub fn knows(self, f: &str) -> bool {
        let foreign: &[&str] = match self {
            CheckerKind::Kafka => {
                &["txn", "assign", "subscribe", "crash", "debug-topic-partitions"]
            }
            CheckerKind::Lock => &["lock", "try-lock", "try-acquire", "unlock"],
            CheckerKind::SetFull => &["broadcast"],
            _ => &[],
        };
        self.operations().is_none_or(|names| names.contains(&f)) || foreign.contains(&f)
    }

    /// Whether later events can refute a lost element, so that a truncated history proves none.
    pub fn needs_complete_history(self) -> bool {
        matches!(self, CheckerKind::SetFull | CheckerKind::TotalQueue)
    }

    fn checker(self, opening: Option<&Opening>) -> Box<dyn Checker> {
        match self {
            CheckerKind::Bank => Box::new(bank::Bank::without_overdrafts(opening)),
            CheckerKind::Ledger => Box::new(bank::Bank::with_overdrafts(opening)),
            CheckerKind::LongFork => Box::<long_fork::LongFork>::default(),
            CheckerKind::CausalReverse => Box::<causal_reverse::CausalReverse>::default(),
            CheckerKind::SetFull => Box::<set_full::SetFull>::default(),
            CheckerKind::TotalQueue => Box::<total_queue::TotalQueue>::default(),
            CheckerKind::UniqueIds => Box::<unique_ids::UniqueIds>::default(),
            CheckerKind::Lock => Box::<lock::Lock>::default(),
            CheckerKind::Watch => Box::<watch::Watch>::default(),
            CheckerKind::Echo => Box::<echo::Echo>::default(),
            CheckerKind::GSet => Box::<g_set::GSet>::default(),
            CheckerKind::PnCounter => Box::<pn_counter::PnCounter>::default(),
            CheckerKind::Kafka => Box::<kafka::Kafka>::default(),
        }
    }
}

impl fmt::Display for CheckerKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for CheckerKind {
    type Err = String;

    fn from_str(name: &str) -> Result<CheckerKind, String> {
        let found = CheckerKind::ALL.into_iter().find(|kind| kind.name() == name);
        found.ok_or_else(|| {
            let names = CheckerKind::ALL.map(CheckerKind::name).join(", ");
            format!("there is no workload checker {name:?}; there are {names}")
        })
    }
}

/// The result of a workload checker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CheckOutcome {
    /// The property holds. The text summarises the operations checked.
    Holds(String),
    /// The property is violated.
    Violated {
        /// The anomaly, as a sentence.
        why: String,
        /// The operations that prove it.
        operations: Vec<Operation>,
    },
    /// The history is inconclusive, for this reason.
    Unknown(String),
}

/// A result, and the parts of the history that were not checked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Conclusion {
    /// The earliest violation, or else the worst result of any key.
    pub answer: CheckOutcome,
    /// Parts of the history that were not checked, each as a noun phrase.
    pub not_covered: Vec<String>,
    /// The first violation of each kind on each key, the earliest first.
    pub violations: Vec<Anomaly>,
    /// Why a violation may have been missed, even beside those listed.
    pub doubt: Option<String>,
    /// Whether observers disagree about a key's state, so that its later operations are not judged.
    pub has_diverged: bool,
}

/// Maximum length of the lists in a finding or a conclusion.
const LISTED_MAX: usize = 10;

/// Whether the system had enough time to converge before this final read.
type HasSettled<'a> = &'a dyn Fn(&Operation) -> bool;

/// The suffix of a reason when a final read came too early to prove a loss.
const NOT_CONVERGED: &str = ", but the system may not have had time to converge";

/// A summary of the operations checked, or the reason why an anomaly may have been missed.
type Coverage = Result<String, String>;

/// Checks the operations on one key.
trait Checker: Send {
    /// Takes an operation when it completes, or at the end of the history if it never does.
    fn observe(&mut self, operation: Operation);

    /// Takes an operation that ended with `fail` or `info`, and the value of that event: some
    /// clients record partial results there.
    fn observe_unsuccessful(&mut self, operation: Operation, _recorded: Value) {
        self.observe(operation);
    }

    /// Parts of the history that were not checked.
    fn not_covered(&self) -> Vec<String> {
        Vec::new()
    }

    /// Adds the violations to `found`, after the last operation.
    fn finish(self: Box<Self>, has_settled: HasSettled<'_>, found: &mut Anomalies) -> Coverage;
}

/// Runs a workload checker on a stream of events. Each key is checked independently.
pub struct WorkloadChecker {
    kind: CheckerKind,
    opening: Option<Opening>,
    keys: FxHashMap<Option<Value>, Box<dyn Checker>>,
    open: FxHashMap<i64, Operation>,
    next: u64,
    /// The line and name of the first operation that is not part of the workload.
    foreign: Option<(u64, Name)>,
}

impl WorkloadChecker {
    /// A checker that has seen no events.
    pub fn new(kind: CheckerKind) -> WorkloadChecker {
        let (keys, open) = (FxHashMap::default(), FxHashMap::default());
        WorkloadChecker { kind, opening: None, keys, open, next: 0, foreign: None }
    }

    /// Sets the opening balances for [`CheckerKind::Bank`] and [`CheckerKind::Ledger`].
    #[must_use]
    pub fn with_opening(self, opening: Opening) -> WorkloadChecker {
        WorkloadChecker { opening: Some(opening), ..self }
    }

    /// Takes the next event.
    ///
    /// # Errors
    /// The event violates the alternation of invocations and completions in its process.
    pub fn push(&mut self, event: Event) -> Result<(), HistoryError> {
        let point = Point { position: self.next, line: event.line };
        self.next += 1;
        let (line, process) = (event.line, event.process);

        if event.kind == EventKind::Invoke {
            let Event { f, key, value, .. } = event;
            if self.foreign.is_none() && !self.kind.knows(&f) {
                self.foreign = Some((line, f.clone()));
            }
            let operation = Operation {
                process,
                f,
                key,
                input: value,
                outcome: Outcome::Unknown,
                invoked: point,
                completed: None,
            };
            return match self.open.insert(process, operation) {
                None => Ok(()),
                Some(before) => {
                    let f = self.open[&process].f.clone();
                    let open_line = before.invoked.line;
                    Err(HistoryError::TwoAtOnce { line, open_line, process, f })
                }
            };
        }

        let is_open = self.open.get(&process).is_some_and(|open| open.f == event.f);
        if event.kind == EventKind::Info && !is_open {
            // An `info` without an invocation is a client's log message.
            return Ok(());
        }
        let Some(mut operation) = self.open.remove(&process) else {
            let Event { kind, f, .. } = event;
            return Err(HistoryError::NotInvoked { line, process, f, kind, last_line: None });
        };

        let recorded = (event.kind != EventKind::Ok).then(|| event.value.clone());
        operation.outcome = operation.outcome_by(event)?;
        operation.completed = Some(point);

        let checker = self.checker(&operation);
        match recorded {
            Some(recorded) => checker.observe_unsuccessful(operation, recorded),
            None => checker.observe(operation),
        }
        Ok(())
    }

    fn checker(&mut self, operation: &Operation) -> &mut dyn Checker {
        let checker = self.keys.entry(operation.key.clone());
        checker.or_insert_with(|| self.kind.checker(self.opening.as_ref())).as_mut()
    }

    /// The worst result of any key, assuming that the system converged before the final reads.
    pub fn finish(self) -> CheckOutcome {
        self.conclude(&|_| true).answer
    }

    /// The worst result of any key, and the parts of the history that were not checked.
    ///
    /// `has_settled` returns whether the system had enough time to converge before a final read. If
    /// not, data missing from that read makes the result unknown instead of a violation.
    pub fn conclude(mut self, has_settled: &dyn Fn(&Operation) -> bool) -> Conclusion {
        let mut open: Vec<Operation> = std::mem::take(&mut self.open).into_values().collect();
        open.sort_by_key(|operation| operation.invoked);
        open.into_iter().for_each(|operation| self.checker(&operation).observe(operation));
        let limits: BTreeSet<String> =
            self.keys.values().flat_map(|checker| checker.not_covered()).collect();
        let not_covered = limits.into_iter().take(LISTED_MAX).collect();

        let mut found = Anomalies::default();
        let coverage = self.check_keys(has_settled, &mut found);
        let Anomalies { all: mut violations, has_diverged, .. } = found;
        violations.sort_by_key(Anomaly::onset);

        let doubt = coverage.clone().err();
        let answer = match violations.first().cloned() {
            Some(Anomaly { why, operations, .. }) => CheckOutcome::Violated { why, operations },
            None => coverage.map_or_else(CheckOutcome::Unknown, CheckOutcome::Holds),
        };
        Conclusion { answer, not_covered, violations, doubt, has_diverged }
    }

    /// Collects the violations of all keys.
    fn check_keys(self, has_settled: HasSettled<'_>, all: &mut Anomalies) -> Coverage {
        if let (Some((line, f)), Some(names)) = (&self.foreign, self.kind.operations()) {
            // An operation that is not part of the workload may have changed the state in any way.
            let names = names.join(", ");
            return Err(format!(
                "line {line}: {f} is not an operation of {}; expected one of: {names}",
                self.kind
            ));
        }

        let count = self.keys.len();
        let mut keys: Vec<_> = self.keys.into_iter().collect();
        keys.sort_by(|(one, _), (other, _)| one.cmp(other));

        let mut unknown = None;
        let mut holds = None;
        for (key, checker) in keys {
            let place = key.as_ref().map_or_else(String::new, |key| format!("key {key}: "));
            let mut found = Anomalies::default();
            match checker.finish(has_settled, &mut found) {
                Err(why) => _ = unknown.get_or_insert(format!("{place}{why}")),
                Ok(summary) => _ = holds.get_or_insert(summary),
            }

            all.has_diverged |= found.has_diverged;
            for it in found.all {
                all.push_again(Anomaly {
                    why: format!("{place}{}", it.why),
                    key: key.clone().or(it.key),
                    ..it
                });
            }
        }

        match (unknown, holds) {
            (Some(why), _) => Err(why),
            (None, Some(_)) if count > 1 => Ok(format!("{count} keys")),
            (None, Some(summary)) => Ok(summary),
            (None, None) => Err("the history has no operations".to_owned()),
        }
    }
}

/// The result of a successful operation.
fn ok_value(operation: &Operation) -> Option<&Value> {
    match &operation.outcome {
        Outcome::Ok(value) => Some(value),
        Outcome::Failed(_) | Outcome::Unknown => None,
    }
}

/// The elements that a successful read returned; nil is an empty collection.
///
/// # Errors
/// The reason for an unknown result, if the read returned anything else.
fn elements(read: &Operation) -> Result<&[Value], String> {
    match ok_value(read) {
        None | Some(Value::Null) => Ok(&[]),
        Some(word) if word.may_be_nothing() => Ok(&[]),
        Some(value) => value.items().ok_or_else(|| {
            format!("line {}: {} returned {value}, not a collection", read.invoked.line, read.f)
        }),
    }
}

/// Formats values as `1, 2, 3`, and truncates a long list.
fn listed<'a>(values: impl ExactSizeIterator<Item = &'a Value>) -> String {
    let more = values.len().saturating_sub(LISTED_MAX);
    let shown = values.take(LISTED_MAX).map(Value::to_string).collect::<Vec<_>>().join(", ");
    if more == 0 { shown } else { format!("{shown} and {more} more") }
}

#[cfg(test)]
mod tests;
