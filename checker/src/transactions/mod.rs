//! Checks histories of transactions against isolation levels, in the manner of Elle.
//!
//! A transaction is a list of micro-operations ("steps"): `["append", key, value]` and
//! `["r", key, list]` on lists, or `["w", key, value]` and `["r", key, value]` on registers. No
//! value is written twice to a key, so each read identifies its writer. The reads yield a version
//! order, and from it Adya's dependency graph of ww, wr and rw edges. A level is violated by a
//! cycle that it proscribes (G0, G1c, G-single, G2), or by a non-cycle anomaly such as G1a.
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
//! let judgement = transactions.judge_isolation(Level::StrictSerializable.into(), &|| false)?;
//! // The read began after the append had completed, but missed it.
//! assert_eq!(judgement.findings[0].name, "G-single-item-realtime");
//! assert!(judgement.strongest.contains(&Level::StrongSessionSerializable.into()));
//! # Ok::<(), checker::transactions::TransactionError>(())
//! ```

mod access_index;
mod checks;
mod cycles;
mod exclusion;
mod findings;
mod graph;
mod history;
mod judge;
mod levels;
mod lists;
mod reason;
mod registers;
mod schedule;
mod survey;
#[cfg(test)]
mod tests;
mod variants;
pub mod verify;
mod versions;
mod violation;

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
pub use schedule::Witness;
pub use violation::Violation;

use crate::history::Event;
use crate::value::Value;
use history::initial;
use history::record::Record;
use lists::order::Lists;
use registers::accesses::Registers;
use versions::Versions;

/// A history of transactions, built event by event.
#[derive(Debug, Default)]
pub struct Transactions {
    record: Record,
}

impl Transactions {
    /// An empty history of list-append transactions.
    pub fn new() -> Transactions {
        Transactions::default()
    }

    /// An empty history of transactions on registers.
    pub fn of_registers() -> Transactions {
        let mut transactions = Transactions::default();
        transactions.record.has_registers = true;
        transactions
    }

    /// Adds the next event.
    ///
    /// # Errors
    /// The event is malformed, or does not pair with the previous event of its process.
    pub fn push(&mut self, event: Event) -> Result<(), TransactionError> {
        self.record.push(event)
    }

    /// Adds a batch of events.
    ///
    /// # Errors
    /// As for [`Transactions::push`].
    pub fn push_plain(&mut self, events: &PlainEvents) -> Result<(), TransactionError> {
        self.record.push_plain(events)
    }

    /// Checks the history against one level. The result is undecided if `should_stop` ends the
    /// check.
    ///
    /// # Errors
    /// The invocation of a transaction that never completed is malformed.
    pub fn judge_isolation(
        mut self,
        level: Isolation,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Judgement, TransactionError> {
        let requirement = Requirement::default().or(level);
        Ok(self.assess_levels(requirement, &InitialState::Empty, should_stop)?.remove(0).judgement)
    }

    /// The keys of the completed transactions.
    pub fn keys(&self) -> impl Iterator<Item = Value> {
        self.record.keys.iter().map(|key| self.record.codes.value(key.code))
    }

    /// Checks the history against each of [`Requirement::levels`], from an initial state.
    ///
    /// # Errors
    /// As for [`Transactions::judge_isolation`].
    pub fn assess(
        mut self,
        requirement: Requirement,
        initial: &InitialState,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Assessment>, TransactionError> {
        let mut all = self.assess_levels(requirement, initial, should_stop)?;
        if requirement.wants_each_kind {
            for violated in all.iter_mut().filter(|it| it.judgement.holds == Some(false)) {
                survey::complete(&mut self.record, violated, requirement.waivers, should_stop);
            }
        }
        Ok(all)
    }

    fn assess_levels(
        &mut self,
        requirement: Requirement,
        initial: &InitialState,
        should_stop: &(dyn Fn() -> bool + Sync),
    ) -> Result<Vec<Assessment>, TransactionError> {
        self.record.finish()?;
        let collisions = initial::apply(&mut self.record, initial);
        let judge = |record: &Record| {
            judge::judge(&*versions_of(record), requirement, &Isolation::ALL, should_stop)
        };
        let guessed = judge(&self.record);
        let holds = |one: &Assessment| one.judgement.holds == Some(true);
        if collisions.is_empty() || guessed.iter().all(holds) {
            return Ok(guessed);
        }
        // A write equals its register's initial value, so `apply` had to guess whether each read of
        // that value observed the write or the initial version. A guess can prove a level but not
        // refute it, so judge again without the guess.
        initial::make_ambiguous(&mut self.record, &collisions);
        let both = guessed.into_iter().zip(judge(&self.record));
        Ok(both.map(|(guessed, sure)| if holds(&guessed) { guessed } else { sure }).collect())
    }
}

fn versions_of(record: &Record) -> Box<dyn Versions + '_> {
    match record.has_registers {
        true => Box::new(Registers::new(record)),
        false => Box::new(Lists::new(record)),
    }
}
