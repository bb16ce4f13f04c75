//! Decides whether failures of an earlier version of the system under test are fixed.
//!
//! A new digest proves nothing: a comment changes it, too. A failure counts until its seed has
//! passed on the current version. In real time a seed does not determine the run, so a rare failure
//! would pass its rerun by chance; there the failure rate must also have dropped significantly.

use std::collections::{BTreeMap, BTreeSet};

use results::Overall;

use super::log::Record;

/// Significance level for a drop in the failure rate.
const SIGNIFICANCE: f64 = 0.05;

/// The system that a cell tests now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Current {
    pub version: String,
    /// Whether a seed determines the run.
    pub is_deterministic: bool,
}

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
    /// By cell. Empty in a merge, where every failure counts.
    current: Vec<Current>,
    /// Decided runs and reruns, by cell and version.
    decided: BTreeMap<usize, BTreeMap<String, u64>>,
    /// By version and run.
    reruns: BTreeMap<String, BTreeMap<u64, Rerun>>,
}

impl Versions {
    pub fn set_current(&mut self, current: Vec<Current>) {
        self.current = current;
    }

    /// Whether a run tested the current version.
    pub fn is_current(&self, record: &Record) -> bool {
        self.current.get(record.cell).is_none_or(|current| current.version == record.system)
    }

    pub fn add(&mut self, record: &Record) {
        if matches!(record.verdict, Overall::Valid | Overall::Violation) {
            let of_cell = self.decided.entry(record.cell).or_default();
            *of_cell.entry(record.system.clone()).or_default() += 1;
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

    /// The number of fixed failures among these, which must belong to one group.
    pub fn fixed(&self, failures: &[&Failure]) -> u64 {
        let passed = failures.iter().copied().filter(|failure| self.has_passed(failure));
        let (exact, real_time): (Vec<&Failure>, Vec<&Failure>) =
            passed.partition(|failure| self.current[failure.cell].is_deterministic);
        let origins: BTreeSet<_> = real_time.iter().map(|it| (it.cell, &it.version)).collect();
        let cells: BTreeSet<usize> = origins.iter().map(|(cell, _)| *cell).collect();
        let before = origins.iter().map(|(cell, version)| self.decided(*cell, version)).sum();
        let after = cells.iter().map(|cell| self.decided_now(*cell)).sum();
        let failed = real_time.len() as u64;
        let has_dropped = p_value(failed, before, after) <= SIGNIFICANCE;
        exact.len() as u64 + if has_dropped { failed } else { 0 }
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
        current.find(|it| !tested.contains(&it.version)).map(|it| it.version.as_str())
    }

    fn successor(&self, failure: &Failure) -> Option<&Current> {
        self.current.get(failure.cell).filter(|current| current.version != failure.version)
    }

    fn rerun(&self, failure: &Failure) -> Option<Rerun> {
        self.reruns.get(&self.successor(failure)?.version)?.get(&failure.run).copied()
    }

    fn decided(&self, cell: usize, version: &str) -> u64 {
        self.decided.get(&cell).and_then(|of_cell| of_cell.get(version)).copied().unwrap_or(0)
    }

    fn decided_now(&self, cell: usize) -> u64 {
        self.decided(cell, &self.current[cell].version)
    }
}

/// Fisher's exact test, one-sided: the probability that all `failed` failures fall among the
/// `before` runs and none among the `after` runs, if both have the same failure rate.
fn p_value(failed: u64, before: u64, after: u64) -> f64 {
    (0..failed.min(before)).map(|at| (before - at) as f64 / (before + after - at) as f64).product()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_p_value_agrees_with_enumeration() {
        for before in 1..=10_u32 {
            for failed in 0..=before {
                let ways =
                    |runs: u32| (0..1_u32 << runs).filter(|it| it.count_ones() == failed).count();
                let expected = ways(before) as f64 / ways(10) as f64;
                let found = p_value(failed.into(), before.into(), (10 - before).into());
                assert!((found - expected).abs() < 1e-12, "{failed} of {before}");
            }
        }
    }
}
