//! A schedule of register transactions, which is the witness that a level holds.

use super::findings::{Shown, describe};
use super::levels::level::{CycleClass, Level};
use super::versions::{Action, Versions};
use crate::value::Value;

/// A schedule with the history that it explains, for [`super::verify::check_witness`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Witness {
    /// The level whose rules the schedule follows.
    pub(crate) level: Level,
    /// Each key with its initial value.
    pub(crate) initial: Vec<(Value, Value)>,
    /// All transactions of the history. An action names one by its index.
    pub(crate) transactions: Vec<Shown>,
    pub(crate) actions: Vec<Action>,
}

/// The strongest level that proscribes exactly the cycles of a class.
pub(crate) fn level_of(class: CycleClass) -> Level {
    Level::ALL.into_iter().rfind(|it| it.acyclic() == class).expect("each class has a level")
}

impl Witness {
    pub(crate) fn new(versions: &dyn Versions, level: Level, actions: &[Action]) -> Witness {
        let record = versions.record();
        let value = |code| record.codes.value(code);
        let numbers = 0..record.transactions.len() as u32;
        Witness {
            level,
            initial: record.keys.iter().map(|it| (value(it.code), value(it.initial[0]))).collect(),
            transactions: numbers.map(|one| describe(versions, one)).collect(),
            actions: actions.to_vec(),
        }
    }
}
