//! Isolation of transactions: which levels a history of reads and appends allows.
//!
//! A transaction is a list of steps, `["append", key, value]` or `["r", key, list]`, done by a process as
//! one operation. No value is appended to a key twice. What was read shows in which order transactions
//! must have happened ([`lists`](self)); a level is violated if that order has a cycle of a kind that it
//! forbids, or if something was read that it never shows.
//!
//! ```
//! use checker::history::{Event, EventKind};
//! use checker::transactions::{Level, Transactions};
//! use checker::value::Value;
//!
//! let step = |f: &str, key: i64, value: Value| Value::list([f.into(), key.into(), value]);
//! let mut transactions = Transactions::new();
//! for (line, process, kind, steps) in [
//!     (1, 0, EventKind::Invoke, vec![step("append", 1, 7.into())]),
//!     (2, 0, EventKind::Ok, vec![step("append", 1, 7.into())]),
//!     (3, 1, EventKind::Invoke, vec![step("r", 1, Value::Null)]),
//!     (4, 1, EventKind::Ok, vec![step("r", 1, Value::list([]))]),
//! ] {
//!     let (f, value) = ("txn".into(), Value::list(steps));
//!     transactions.push(Event { line, process, kind, f, key: None, value, failure: None })?;
//! }
//! let judgement = transactions.judge(Level::StrictSerializable, &|| false)?;
//! // The read came later, and saw nothing of the append.
//! assert_eq!(judgement.findings[0].name, "G-single-item-realtime");
//! assert!(judgement.strongest.contains(&Level::StrongSessionSerializable));
//! # Ok::<(), checker::transactions::TransactionError>(())
//! ```

mod checks;
mod cycles;
mod findings;
mod graph;
mod history;
mod judge;
mod levels;
mod lists;
mod reason;
mod registers;
mod sight;
#[cfg(test)]
mod tests;
pub mod verify;
mod versions;

pub use findings::{Finding, Shown};
pub(crate) use history::completion::mismatch;
pub use history::initial::InitialState;
pub use history::plain::{PLAIN_MAX, PlainEvents};
pub use history::record::TransactionError;
pub use judge::{Assessment, Judgement};
pub use levels::anomalies::Anomaly;
pub use levels::isolation::{Isolation, UnknownLevel};
pub use levels::level::{Dependencies, Level, Order};
pub use levels::requirement::{Requirement, UnknownAnomaly, Waivers};
pub use reason::Reason;

use crate::history::Event;
use crate::value::Value;
use history::initial;
use history::record::Record;
use lists::order::Lists;
use registers::accesses::Registers;

/// A history of transactions, taken event by event.
#[derive(Debug, Default)]
pub struct Transactions {
    record: Record,
}

impl Transactions {
    /// A history without events.
    pub fn new() -> Transactions {
        Transactions::default()
    }

    /// A history of transactions that write registers (`["w", key, value]`) and read them.
    pub fn of_registers() -> Transactions {
        let mut transactions = Transactions::default();
        transactions.record.has_registers = true;
        transactions
    }

    /// Takes the next event.
    ///
    /// # Errors
    /// It is no event of such a history.
    pub fn push(&mut self, event: Event) -> Result<(), TransactionError> {
        self.record.push(event)
    }

    /// Takes many events at once.
    ///
    /// # Errors
    /// One of them is no event of such a history.
    pub fn push_plain(&mut self, events: &PlainEvents) -> Result<(), TransactionError> {
        self.record.push_plain(events)
    }

    /// Judges what was taken. Once `should_stop` says so it ends, undecided.
    ///
    /// # Errors
    /// As for [`Transactions::push`], of transactions that never ended.
    pub fn judge(
        self,
        level: Level,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Judgement, TransactionError> {
        let all = Level::ALL.map(Isolation::Level);
        let Judgement { holds, strongest, findings, doubt, counts, keys, .. } =
            self.judge_among(level.into(), &all, should_stop)?;
        let strongest =
            Level::ALL.into_iter().filter(|it| strongest.contains(&(*it).into())).collect();
        Ok(Judgement { level, holds, strongest, findings, doubt, counts, keys })
    }

    /// The same for any level.
    ///
    /// # Errors
    /// As for [`Transactions::judge`].
    pub fn judge_isolation(
        self,
        level: Isolation,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Judgement<Isolation>, TransactionError> {
        self.judge_among(level, &Isolation::ALL, should_stop)
    }

    /// The keys of the completed transactions.
    pub fn keys(&self) -> impl Iterator<Item = Value> {
        self.record.keys.iter().map(|key| self.record.codes.value(key.code))
    }

    /// Judges by each of [`Requirement::levels`], from an initial state.
    ///
    /// # Errors
    /// As for [`Transactions::judge`].
    pub fn assess(
        self,
        requirement: Requirement,
        initial: &InitialState,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Assessment>, TransactionError> {
        self.assess_among(requirement, initial, &Isolation::ALL, should_stop)
    }

    fn judge_among(
        self,
        level: Isolation,
        all: &[Isolation],
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Judgement<Isolation>, TransactionError> {
        let requirement = Requirement::default().or(level);
        let mut one = self.assess_among(requirement, &InitialState::Empty, all, should_stop)?;
        Ok(one.remove(0).judgement)
    }

    fn assess_among(
        mut self,
        requirement: Requirement,
        initial: &InitialState,
        all: &[Isolation],
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Assessment>, TransactionError> {
        self.record.finish()?;
        let collisions = initial::apply(&mut self.record, initial);
        let judge = |record: &Record| match record.has_registers {
            true => judge::judge(&Registers::new(record), requirement, all, should_stop),
            false => judge::judge(&Lists::new(record), requirement, all, should_stop),
        };
        let guessed = judge(&self.record);
        let holds = |one: &Assessment| one.judgement.holds == Some(true);
        if collisions.is_empty() || guessed.iter().all(holds) {
            return Ok(guessed);
        }
        // A guessed attribution of reads can prove a level, but not refute it.
        initial::make_ambiguous(&mut self.record, &collisions);
        let both = guessed.into_iter().zip(judge(&self.record));
        Ok(both.map(|(guessed, sure)| if holds(&guessed) { guessed } else { sure }).collect())
    }
}
