//! The violations that workload checkers report.

use std::collections::hash_map::Entry;

use rustc_hash::FxHashMap;

use super::ok_value;
use crate::history::{Operation, Point};
use crate::value::Value;

/// The refinements of an anomaly in which a read returns an unexpected value.
pub(super) const NEVER_WRITTEN: &str = "never written";
pub(super) const FAILED_WRITE: &str = "failed write";
pub(super) const LATER_WRITE: &str = "later write";

/// A violation of a workload's property.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Anomaly {
    /// Its name, such as `lost-element`; empty if the checker has only one kind of violation. Names
    /// are stable, because they are part of the signatures in users' files.
    pub name: &'static str,
    /// The mistake, if the name covers several.
    pub refinement: Option<&'static str>,
    /// The key of its operations, or the log that their micro-operations name.
    pub key: Option<Value>,
    /// The anomaly, as a sentence.
    pub why: String,
    /// The operations that prove it.
    pub operations: Vec<Operation>,
}

impl Anomaly {
    pub(super) fn new(name: &'static str, why: String, operations: Vec<Operation>) -> Anomaly {
        Anomaly { name, refinement: None, key: None, why, operations }
    }

    pub(super) fn refined(self, refinement: &'static str) -> Anomaly {
        Anomaly { refinement: Some(refinement), ..self }
    }

    /// The event by which all of its operations had succeeded or, without success, begun.
    pub fn onset(&self) -> Option<Point> {
        let point = |it: &Operation| ok_value(it).and(it.completed).unwrap_or(it.invoked);
        self.operations.iter().map(point).max()
    }
}

/// An anomaly's name, refinement and key.
type Kind = (&'static str, Option<&'static str>, Option<Value>);

/// The earliest anomaly of each kind on each key.
#[derive(Default)]
pub(super) struct Anomalies {
    pub all: Vec<Anomaly>,
    indices: FxHashMap<Kind, usize>,
    /// Whether observers disagree about a key's state, so that its later operations are not judged.
    pub has_diverged: bool,
}

impl Anomalies {
    pub fn push(&mut self, new: Anomaly) {
        match self.indices.entry((new.name, new.refinement, new.key.clone())) {
            Entry::Vacant(entry) => {
                entry.insert(self.all.len());
                self.all.push(new);
            }
            Entry::Occupied(entry) => {
                let known = &mut self.all[*entry.get()];
                if new.onset() < known.onset() {
                    *known = new;
                }
            }
        }
    }

    /// Adds an anomaly even if its kind is listed, because it rests on other evidence.
    pub(crate) fn push_again(&mut self, new: Anomaly) {
        self.all.push(new);
    }

    pub fn extend(&mut self, new: impl IntoIterator<Item = Anomaly>) {
        new.into_iter().for_each(|it| self.push(it));
    }

    pub fn has(&self, name: &str) -> bool {
        self.all.iter().any(|it| it.name == name)
    }
}
