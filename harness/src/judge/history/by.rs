//! What a history can be judged by: an object that does one operation at a time, or a question of its own.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use checker::model::ModelKind;
use checker::questions::Question;
use checker::revisioned;

use super::model::Model;

/// What `--model` names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum By {
    /// An object: what clients saw must be linearizable.
    Object(Model),
    /// Transactions that append to lists and read them, by an isolation level.
    ListAppend,
    /// Transactions that write registers and read them, by an isolation level.
    RwRegister,
    /// A key-value store with revisions and watches, such as etcd.
    Revisioned,
    /// A question that is asked of the history as a whole.
    Question(Question),
}

impl By {
    /// All, in the order in which lists show them.
    pub fn all() -> impl Iterator<Item = By> {
        Model::all()
            .map(By::Object)
            .chain([By::ListAppend, By::RwRegister, By::Revisioned])
            .chain(Question::ALL.map(By::Question))
    }

    /// The name that flags and files use.
    pub fn name(self) -> &'static str {
        match self {
            By::Object(model) => model.name(),
            By::ListAppend => "list-append",
            By::RwRegister => "rw-register",
            By::Revisioned => revisioned::NAME,
            By::Question(question) => question.name(),
        }
    }

    /// The names of all operations that something judges, once each.
    pub fn operations() -> impl Iterator<Item = &'static str> {
        let of_objects = ModelKind::ALL.into_iter().flat_map(ModelKind::operations);
        let asked = Question::ALL.into_iter().filter_map(Question::operations).flatten().copied();
        let all: BTreeSet<&str> = of_objects.chain(asked).chain(revisioned::OPERATIONS).collect();
        all.into_iter()
    }

    /// One line for lists: the operations it knows.
    pub fn summary(self) -> &'static str {
        match self {
            By::Object(model) => model.summary(),
            By::ListAppend => "txn of appends to lists and reads of them, by --consistency",
            By::RwRegister => "txn of writes to registers and reads of them, by --consistency",
            By::Revisioned => "put, delete, range, txn, compact, leases and watch, as in etcd",
            By::Question(question) => question.summary(),
        }
    }
}

impl fmt::Display for By {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for By {
    type Err = String;

    fn from_str(name: &str) -> Result<By, String> {
        By::all().find(|by| by.name() == name).ok_or_else(|| {
            let names: Vec<&str> = By::all().map(By::name).collect();
            format!("there is no model {name:?}; there are {}", names.join(", "))
        })
    }
}
