//! The clauses of each invariant that the traces covered.

use std::collections::{BTreeMap, BTreeSet};

use crate::invariants::input::supply::Supply;
use crate::invariants::outcome::finding::{Outcome, list};
use crate::invariants::table::{Clause, Invariant};

/// The clauses that were checked.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage(BTreeSet<Clause>);

impl Coverage {
    pub(crate) fn of(clauses: impl Iterator<Item = Clause>) -> Coverage {
        Coverage(clauses.collect())
    }

    pub(crate) fn remove(&mut self, clause: Clause) {
        self.0.remove(&clause);
    }

    pub(crate) fn add(&mut self, clause: Clause) {
        self.0.insert(clause);
    }

    /// Adds the coverage of another Raft group.
    pub fn extend(&mut self, other: &Coverage) {
        self.0.extend(&other.0);
    }

    /// Descriptions of the invariant's unchecked clauses.
    pub fn missing(&self, invariant: Invariant) -> Vec<&'static str> {
        clauses_of(invariant).filter(|it| !self.0.contains(it)).map(Clause::phrase).collect()
    }

    /// The limitations that an observer declares by check, and the unchecked clauses of the valid
    /// invariants.
    pub fn limits(
        &self,
        valid: impl Iterator<Item = Invariant>,
        mut declared: BTreeMap<String, String>,
    ) -> Vec<String> {
        for invariant in valid {
            let mut missing = self.missing(invariant);
            missing.retain(|clause| {
                declared.get(invariant.name()).is_none_or(|it| !it.contains(clause))
            });

            let missing = missing.join(", ");
            if !missing.is_empty() {
                let limit = declared.entry(invariant.name().to_owned());
                limit.and_modify(|own| *own = format!("{missing}, {own}")).or_insert(missing);
            }
        }
        declared.iter().map(|(check, limit)| format!("{check}: {limit}")).collect()
    }

    /// Turns the outcome into `Skipped` if the partial traces cover no clause of the invariant, and
    /// so could not have shown a violation.
    pub(crate) fn qualify(
        &self,
        invariant: Invariant,
        outcome: Outcome,
        supply: &Supply,
    ) -> Outcome {
        let mut clauses = clauses_of(invariant);
        let stands = match outcome {
            Outcome::Valid => clauses.any(|it| self.0.contains(&it)),
            Outcome::Unknown { .. } => {
                clauses.any(|it| self.0.contains(&it) || supply.can_show(it))
            }
            _ => true,
        };
        if stands {
            return outcome;
        }
        let why = format!("the observed events do not cover {}", list(self.missing(invariant)));
        Outcome::Skipped { why }
    }
}

fn clauses_of(invariant: Invariant) -> impl Iterator<Item = Clause> {
    Clause::ALL.iter().copied().filter(move |it| it.invariant() == invariant)
}
