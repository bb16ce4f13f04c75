//! Decides whether the failures of an earlier build are fixed, when a soak is resumed after a rebuild.
//!
//! A new binary proves nothing: a comment changes it, too. A failure still fails the soak until its
//! seeds were rerun on the current build, and [`super::recurrence`] finds it gone.

use std::collections::BTreeSet;

use super::finding::Failure;
use super::night::{Night, Run, RunKind, Source};
use super::recurrence::{Measurement, Recurrence};
use super::statistics::Rate;
use super::trial::{Role, Trial, Wanted};

/// A failure in one run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Occurrence {
    pub run: u64,
    pub cell: usize,
    pub build: String,
    pub failure: Failure,
    /// The entry of the known failures that accepts it, unless that has expired.
    pub entry: Option<usize>,
    /// If so, it says nothing about the rate in ordinary runs.
    pub is_of_experiment: bool,
}

impl Occurrence {
    fn wanted(&self) -> Wanted {
        Wanted::exactly(self.failure.clone())
    }
}

impl Night {
    /// Whether a failure occurred on an earlier build, and has no decided rerun on the current one.
    pub fn needs_rerun(&self, failed: &Occurrence) -> bool {
        !self.is_current(failed.cell, &failed.build) && self.reruns(failed).next().is_none()
    }

    /// Whether the seed of a failure has passed on the current build.
    pub fn has_passed(&self, failed: &Occurrence) -> bool {
        let passes = |it: &Run| failed.wanted().classify(&it.kind.observation) == Trial::Pass;
        self.reruns(failed).next().is_some() && self.reruns(failed).all(passes)
    }

    /// Whether the failures of one group are gone. `None` unless all their seeds were rerun on a later
    /// build, and none failed so again.
    pub fn after_reruns(&self, group: &[&Occurrence]) -> Option<Recurrence> {
        let first = group.first()?;
        if group.iter().any(|failed| self.reruns(failed).next().is_none()) {
            return None;
        }

        // The earlier rate comes from all decided runs of the builds that failed.
        let builds = BTreeSet::from_iter(group.iter().map(|it| (it.cell, &it.build)));
        let faulty = self.decided().filter(|(kind, _)| builds.contains(&(kind.cell, &kind.build)));

        let failed = group.iter().filter(|it| !it.is_of_experiment).count() as u32;
        let before =
            Rate { failed, runs: failed.max(faulty.clone().map(|(_, count)| count).sum()) };
        let failures = faulty.flat_map(|(kind, _)| &kind.observation.failures);
        let wanted = Wanted {
            companions: failures.map(|it| it.signature.clone()).collect(),
            ..first.wanted()
        };

        // A run that omits a fault, or repeats another failure, can show this one but not its absence.
        let own = BTreeSet::from_iter(group.iter().map(|it| it.run));
        let sample = wanted.sample(&self.runs(|kind, run| match kind.source {
            _ if builds.iter().all(|(cell, _)| *cell != kind.cell) => None,
            Source::Rerun if run.is_some_and(|it| own.contains(&it.number)) => Some(Role::OwnSeed),
            Source::Random | Source::Steered | Source::Rerun => Some(Role::Independent),
            Source::Suppressed | Source::Retry | Source::Experiment => Some(Role::Biased),
        }));
        if sample.decided.failed > 0 {
            return None;
        }
        Some(Recurrence::of_sample(Some(Measurement::current(before)), sample, 1))
    }

    /// Decided runs and reruns of the current builds; `None` in a merge.
    pub fn decided_current(&self) -> Option<u64> {
        let current = self.decided().filter(|(kind, _)| self.is_current(kind.cell, &kind.build));
        (!self.current.is_empty()).then(|| current.map(|(_, count)| u64::from(count)).sum())
    }

    /// A current build that has no decided run, and that replaced a tested build.
    pub fn untested(&self) -> Option<&str> {
        let tested = BTreeSet::from_iter(self.decided().map(|(kind, _)| &kind.build));
        let mut current = self.decided().filter_map(|(kind, _)| self.current.get(kind.cell));
        current.find(|it| !tested.contains(it)).map(String::as_str)
    }

    /// Retries and experiments are left out: they must not help a soak to meet its criteria.
    fn decided(&self) -> impl Iterator<Item = (&RunKind, u32)> + Clone {
        self.kinds().filter(|(it, _)| {
            it.is_decided && !matches!(it.source, Source::Retry | Source::Experiment)
        })
    }

    fn reruns(&self, failed: &Occurrence) -> impl Iterator<Item = &Run> {
        let successor = self.current.get(failed.cell).filter(|it| **it != failed.build);
        let reruns = self.repeated.iter().take_while(move |_| successor.is_some());
        reruns.filter(move |Run { number, kind, .. }| {
            *number == failed.run && kind.is_decided && Some(&kind.build) == successor
        })
    }
}
