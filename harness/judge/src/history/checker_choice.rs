//! The checkers that `--model` can select.

use std::collections::BTreeSet;
use std::fmt;
use std::str::FromStr;

use checker::model::ModelKind;
use checker::workload_checkers::CheckerKind;
use checker::{message_stream, revisioned};
use results::spelling;

use super::model::Model;

/// A value of `--model`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CheckerChoice {
    /// Linearizability with respect to an object's sequential model.
    Object(Model),
    /// An isolation level, for list-append transactions.
    ListAppend,
    /// An isolation level, for read-write register transactions.
    RwRegister,
    /// A key-value store with revisions and watches, such as etcd.
    Revisioned,
    /// Message streams with retention rules and consumers.
    Stream,
    /// Writes that the final reads at every node must return.
    WriteVerify,
    /// A workload-specific checker, such as `bank`.
    Workload(CheckerKind),
}

impl CheckerChoice {
    /// All choices, in display order.
    pub fn all() -> impl Iterator<Item = CheckerChoice> {
        Model::all()
            .map(CheckerChoice::Object)
            .chain([
                CheckerChoice::ListAppend,
                CheckerChoice::RwRegister,
                CheckerChoice::Revisioned,
                CheckerChoice::Stream,
                CheckerChoice::WriteVerify,
            ])
            .chain(CheckerKind::ALL.map(CheckerChoice::Workload))
    }

    /// The name that flags and files use.
    pub fn name(self) -> &'static str {
        match self {
            CheckerChoice::Object(model) => model.name(),
            CheckerChoice::ListAppend => "list-append",
            CheckerChoice::RwRegister => "rw-register",
            CheckerChoice::Revisioned => revisioned::NAME,
            CheckerChoice::Stream => message_stream::NAME,
            CheckerChoice::WriteVerify => "write-verify",
            CheckerChoice::Workload(question) => question.name(),
        }
    }

    /// The distinct operation names of all checkers.
    pub fn operations() -> impl Iterator<Item = &'static str> {
        let of_objects = ModelKind::ALL.into_iter().flat_map(ModelKind::operations);
        let of_workloads =
            CheckerKind::ALL.into_iter().filter_map(CheckerKind::operations).flatten().copied();
        let all: BTreeSet<&str> = of_objects
            .chain(of_workloads)
            .chain(message_stream::OPERATIONS)
            .chain(revisioned::OPERATIONS)
            .collect();
        all.into_iter()
    }

    /// A one-line description of its operations.
    pub fn summary(self) -> &'static str {
        match self {
            CheckerChoice::Object(model) => model.summary(),
            CheckerChoice::ListAppend => {
                "txn of appends to lists and reads of them, by --consistency"
            }
            CheckerChoice::RwRegister => {
                "txn of writes to registers and reads of them, by --consistency"
            }
            CheckerChoice::Revisioned => {
                "put, delete, range, txn, compact, leases and watch, as in etcd"
            }
            CheckerChoice::Stream => {
                "publish, read, purge, fetch and ack: no retained message is lost"
            }
            CheckerChoice::WriteVerify => "write, and final reads at each node: no write is lost",
            CheckerChoice::Workload(question) => question.summary(),
        }
    }
}

impl fmt::Display for CheckerChoice {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for CheckerChoice {
    type Err = String;

    fn from_str(name: &str) -> Result<CheckerChoice, String> {
        CheckerChoice::all().find(|choice| choice.name() == name).ok_or_else(|| {
            let known = CheckerChoice::all().map(CheckerChoice::name);
            let hint = spelling::hint(name, known, "`whitewater list models`");
            format!("unknown model {name:?}: {hint}")
        })
    }
}
