//! The totals of one cell of a soak.

use std::collections::{BTreeMap, BTreeSet};

use judge::signature::Signature;
use judge::triage::statistics::Counts;
use results::Overall;

use super::cases::Cases;
use super::ineffective::Ineffective;
use crate::soak::schedule::refusals::Refusals;
use crate::soak::schedule::work_limit::WorkLimit;
use crate::soak::store::log::{FaultTally, Faults, Record};

/// A fault that runs omit to avoid a frequent failure.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Omission {
    pub signature: Signature,
    pub fault: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct CheckTally {
    /// The runs that violated the check.
    pub violations: u64,
    /// How many of them are known failures.
    pub known: u64,
}

/// The totals of one cell.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct CellTally {
    pub counts: Counts,
    /// The runs that no search steered.
    pub unsteered: Counts,
    /// The work of the runs without episodes, and of those with them.
    pub work_limit: [WorkLimit; 2],
    /// By frequent failure and by fault: the runs that omitted it.
    pub omitted: BTreeMap<Omission, u64>,
    pub refusals: Refusals,
    pub cases: Cases,
    /// By check.
    pub violated: BTreeMap<String, CheckTally>,
    /// By check: the runs in which it was undecided.
    pub undecided: BTreeMap<String, u64>,
    /// The protocol properties that no run checked.
    pub unchecked: Option<BTreeSet<String>>,
    /// Runs in which a known failure left nearly nothing tested.
    pub untested: u64,
    /// Whether its scenario asks for faults.
    pub(super) wants_faults: bool,
    /// `None` if no record has fault counts.
    pub faults: Option<Faults>,
    /// Whether a decided run had an effective fault, or has no fault counts.
    may_have_had_fault: bool,
    /// Whether its scenario has scripted faults, which every run must test.
    pub(super) has_script: bool,
    /// By the version of the system. Empty if the scenario has scripted faults.
    pub(super) ineffective: BTreeMap<String, Ineffective>,
}

impl CellTally {
    /// Whether the cell requests faults and has decided runs, but none with an effective fault.
    pub fn lacks_faults(&self) -> bool {
        let Counts { runs, undecided, harness_failed, .. } = self.counts;
        self.wants_faults && !self.may_have_had_fault && runs > undecided + harness_failed
    }

    pub(super) fn add_faults(&mut self, record: &Record) {
        if let Some(faults) = &record.faults {
            add_faults(self.faults.get_or_insert_default(), faults);
        }
        if !self.has_script {
            self.ineffective.entry(record.system.clone()).or_default().add(record);
        }
        let had_fault = record.faults.as_ref().is_none_or(|it| FaultTally::total(it).effective > 0);
        self.may_have_had_fault |=
            had_fault && matches!(record.verdict, Overall::Valid | Overall::Violation);
    }
}

/// Adds counts by kind.
pub fn add_faults(all: &mut Faults, more: &Faults) {
    for (kind, counts) in more {
        let sum = all.entry(kind.clone()).or_default();
        *sum = sum.and(*counts);
    }
}
