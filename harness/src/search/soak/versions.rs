//! Decides whether failures of an earlier version of the system under test are fixed.
//!
//! A new digest proves nothing: a comment changes it, too. A failure counts until its seed has
//! passed on the current version, and [`crate::search::recurrence`] finds it gone.

use std::collections::{BTreeMap, BTreeSet};

use results::Overall;

use super::log::Record;
use crate::search::recurrence::Recurrence;
use crate::search::statistics::Rate;

/// A failed run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    pub run: u64,
    pub cell: usize,
    pub version: String,
    /// The matching entry of the known failures.
    pub known: Option<usize>,
}

/// The result of a decided rerun.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Rerun {
    Valid,
    /// Every check was decided, and the only failure is a known one.
    Known,
    Failed,
}

/// Runs and reruns by version.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Versions {
    /// The version that each cell tests now. Empty in a merge, where every failure counts.
    current: Vec<String>,
    /// Decided runs and reruns, by cell and version.
    decided: BTreeMap<usize, BTreeMap<String, u64>>,
    /// Those of them that a crash cut short or that omitted a fault. They are no evidence of a fix.
    cut_short: BTreeMap<(usize, String), u64>,
    /// By version and run.
    reruns: BTreeMap<String, BTreeMap<u64, Rerun>>,
}

impl Versions {
    pub fn set_current(&mut self, current: Vec<String>) {
        self.current = current;
    }

    /// Whether a run tested the current version.
    pub fn is_current(&self, record: &Record) -> bool {
        self.current.get(record.cell).is_none_or(|current| *current == record.system)
    }

    pub fn add(&mut self, record: &Record) {
        if matches!(record.verdict, Overall::Valid | Overall::Violation) {
            let of_cell = self.decided.entry(record.cell).or_default();
            *of_cell.entry(record.system.clone()).or_default() += 1;
            *self.cut_short.entry((record.cell, record.system.clone())).or_default() +=
                u64::from(record.cut_short || !record.omitted.is_empty());
        }
    }

    pub fn add_rerun(&mut self, record: &Record, is_known: bool) {
        let rerun = match record.verdict {
            Overall::Valid => Rerun::Valid,
            Overall::Violation if is_known && record.undecided.is_empty() => Rerun::Known,
            Overall::Violation => Rerun::Failed,
            Overall::Unknown | Overall::HarnessFailure => return,
        };
        let of_version = self.reruns.entry(record.system.clone()).or_default();
        let worst = of_version.entry(record.run).or_insert(rerun);
        if rerun != Rerun::Valid && *worst != Rerun::Failed {
            *worst = rerun;
        }
        self.add(record);
    }

    /// Whether a failure occurred on an earlier version, and has no decided rerun on the current
    /// one.
    pub fn needs_rerun(&self, failure: &Failure) -> bool {
        self.successor(failure).is_some() && self.rerun(failure).is_none()
    }

    /// Whether the seed of a failure has passed on the current version.
    pub fn has_passed(&self, failure: &Failure) -> bool {
        match self.rerun(failure) {
            Some(Rerun::Valid) => true,
            Some(Rerun::Known) => failure.known.is_none(),
            Some(Rerun::Failed) | None => false,
        }
    }

    /// Whether the failures of one group recur. `None` unless all their seeds have passed on a later
    /// version.
    pub fn recurrence(&self, failures: &[&Failure]) -> Option<Recurrence> {
        if failures.is_empty() || !failures.iter().all(|failure| self.has_passed(failure)) {
            return None;
        }

        let origins: BTreeSet<_> = failures.iter().map(|it| (it.cell, &it.version)).collect();
        let cells: BTreeSet<usize> = origins.iter().map(|(cell, _)| *cell).collect();
        let before: u64 = origins.iter().map(|(cell, version)| self.decided(*cell, version)).sum();
        let cut_short =
            |cell: usize| self.cut_short.get(&(cell, self.current[cell].clone())).unwrap_or(&0);
        let after: u64 = cells.iter().map(|cell| self.decided_now(*cell) - cut_short(*cell)).sum();

        let failed = failures.len() as u32;
        let before = Rate { failed, runs: failed.max(before as u32) };
        Some(Recurrence::of(Some(before), Rate { failed: 0, runs: after as u32 }))
    }

    /// Decided runs and reruns of the current versions; `None` in a merge.
    pub fn decided_current(&self) -> Option<u64> {
        let cells = 0..self.current.len();
        (!cells.is_empty()).then(|| cells.map(|cell| self.decided_now(cell)).sum())
    }

    /// A current version that has no decided run, and that replaced a tested version.
    pub fn untested(&self) -> Option<&str> {
        let tested: BTreeSet<&String> = self.decided.values().flat_map(BTreeMap::keys).collect();
        let mut current = self.decided.keys().filter_map(|cell| self.current.get(*cell));
        current.find(|it| !tested.contains(it)).map(String::as_str)
    }

    fn successor(&self, failure: &Failure) -> Option<&String> {
        self.current.get(failure.cell).filter(|current| **current != failure.version)
    }

    fn rerun(&self, failure: &Failure) -> Option<Rerun> {
        self.reruns.get(self.successor(failure)?)?.get(&failure.run).copied()
    }

    fn decided(&self, cell: usize, version: &str) -> u64 {
        self.decided.get(&cell).and_then(|of_cell| of_cell.get(version)).copied().unwrap_or(0)
    }

    fn decided_now(&self, cell: usize) -> u64 {
        self.decided(cell, &self.current[cell])
    }
}

#[cfg(test)]
mod tests {
    use super::super::log::tests::{failed, record};
    use super::*;
    use crate::search::recurrence::Presence;

    #[test]
    fn runs_that_omit_a_fault_or_are_cut_short_are_no_evidence_of_a_fix() {
        let valid = record(0, Overall::Valid, &[]);
        let presence = |later: &Record| {
            let mut versions = Versions::default();
            versions.set_current(vec![valid.system.clone()]);
            versions.add(&Record { system: "old".to_owned(), ..failed(0, &["crash: gap"]) });
            versions.add_rerun(&valid, false);
            (0..100).for_each(|_| versions.add(later));

            let failure = Failure { run: 0, cell: 0, version: "old".to_owned(), known: None };
            versions.recurrence(&[&failure]).unwrap().presence
        };
        assert_eq!(presence(&valid), Presence::Gone);

        let mut damped = valid.clone();
        damped.omitted.insert("crash: gap".into(), "kill".to_owned());
        assert_eq!(presence(&damped), Presence::Undecided);
        assert_eq!(presence(&Record { cut_short: true, ..valid.clone() }), Presence::Undecided);
    }
}
