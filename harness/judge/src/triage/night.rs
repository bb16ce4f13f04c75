//! The runs of one soak, as far as triage needs them. Their order makes no difference.
//!
//! A soak is called a night, because soaks are typically repeated nightly and compared. Equivalent
//! runs are counted together, by cell (configuration), build, outcome, and the reason why they were
//! made. That reason matters, because only the rates of random runs are comparable between soaks.

use std::collections::{BTreeMap, BTreeSet};

use results::scenario::heuristics::Changes;

use super::finding::{Failure, StoredFinding};
use super::known::{Known, KnownFailure, Refusal};
use super::memory::Memory;
use super::origin::Origin;
use super::trial::{Observation, Role, Runs};
use crate::signature::Signature;

/// What a soak tests.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Setting {
    pub began_unix_ms: u64,
    pub first_seed: u64,
    pub cells: Vec<CellSetting>,
    /// The alarms of the system files. A failure is not gone if only its alarm is.
    pub alarms: BTreeSet<String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct CellSetting {
    pub name: String,
    /// The heuristics of its runs, on which every rate depends.
    pub heuristics: Changes,
    /// The checks that its runs have made.
    pub checks: BTreeSet<String>,
}

/// Why a run was made.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    /// A planned run that no search steered. Only these are comparable between soaks.
    Random,
    Steered,
    /// A planned run that omitted a fault.
    Suppressed,
    /// A failed run of this soak, on another build.
    Rerun,
    /// A run that looks for an earlier soak's failure.
    Retry,
    Experiment,
}

/// What equivalent runs have in common.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct RunKind {
    pub cell: usize,
    /// The version of the system under test.
    pub build: String,
    pub source: Source,
    /// Whether it has a verdict, and no known failure left it untested.
    pub is_decided: bool,
    pub observation: Observation,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Run {
    pub number: u64,
    pub origin: Origin,
    pub kind: RunKind,
}

/// The first finding of a failure.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Example {
    pub finding: StoredFinding,
    pub run: Run,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Night {
    pub setting: Setting,
    pub known: Known,
    /// `None` without an earlier soak.
    pub earlier: Option<Memory>,
    /// The build that each cell tests now. Empty in a merge, where every build counts.
    pub current: Vec<String>,
    /// The runs other than reruns and retries.
    pub(super) counts: BTreeMap<RunKind, u32>,
    /// The reruns and retries, whose seeds matter.
    pub(super) repeated: Vec<Run>,
    /// By the entries that match.
    pub(super) examples: BTreeMap<Failure, Example>,
    /// How many seeds its runs span, from the first.
    pub(super) seeds: u64,
}

impl Night {
    /// The lowest number of a retry or an experiment. No plan reaches it.
    pub const FIRST_EXTRA: u64 = 1 << 40;

    pub fn add<'a>(
        &mut self,
        run: Run,
        findings: impl IntoIterator<Item = (Failure, &'a StoredFinding)>,
    ) {
        // A random run represents a failure best, because its cell has a rate for it.
        let rank = |it: &Run| (it.kind.source, it.number);
        for (failure, finding) in findings {
            if self.examples.get(&failure).is_none_or(|first| rank(&run) < rank(&first.run)) {
                self.examples
                    .insert(failure, Example { finding: finding.clone(), run: run.clone() });
            }
        }

        self.seeds = self.seeds.max(run.number % Night::FIRST_EXTRA + 1);
        match run.kind.source {
            Source::Rerun | Source::Retry => self.repeated.push(run),
            _ => *self.counts.entry(run.kind).or_default() += 1,
        }
    }

    pub fn is_current(&self, cell: usize, build: &str) -> bool {
        self.current.get(cell).is_none_or(|current| current == build)
    }

    pub fn has_retried(&self, cell: usize, origin: &Origin) -> bool {
        self.repeated.iter().any(|it| it.kind.cell == cell && it.origin == *origin)
    }

    /// The entries that have this signature and reject its first such finding, and why.
    pub fn refusals(
        &self,
        signature: &Signature,
    ) -> impl Iterator<Item = (&KnownFailure, Refusal)> {
        let first = self.first_rejected(signature).into_iter();
        first.flat_map(|(finding, cell)| self.known.refusals(finding, cell))
    }

    /// [`Known::text_mismatches`] for the same finding.
    pub fn text_mismatches(&self, signature: &Signature) -> Vec<String> {
        let first = self.first_rejected(signature).into_iter();
        first.flat_map(|(finding, cell)| self.known.text_mismatches(finding, cell)).collect()
    }

    /// The first finding with this signature that no entry matches, and the name of its cell.
    fn first_rejected(&self, signature: &Signature) -> Option<(&StoredFinding, &str)> {
        let Example { finding, run } = self.examples.get(&Failure::rejected(signature))?;
        Some((finding, &self.setting.cells.get(run.kind.cell)?.name))
    }

    /// The failure as which nights track one of this soak's.
    pub(super) fn tracked(&self, Example { finding, run }: &Example) -> Failure {
        self.known.track(finding, self.setting.cells.get(run.kind.cell).map_or("", |it| &it.name))
    }

    /// This soak's failures that nights track as this one, and their examples.
    pub(super) fn parts(&self, tracked: &Failure) -> BTreeMap<&Failure, &Example> {
        let named = self.examples.iter().filter(|(it, _)| it.signature == tracked.signature);
        named.filter(|(_, it)| self.tracked(it) == *tracked).collect()
    }

    /// The tracked failure behind a row of the reports.
    pub(super) fn of_row(&self, signature: &Signature, is_known: bool) -> Option<Failure> {
        // A failure that only `may_violate` accepts has no entry of its own.
        let named = self.examples.iter().filter(|(it, _)| it.signature == *signature);
        named.min_by_key(|(it, _)| it.is_known() != is_known).map(|(_, it)| self.tracked(it))
    }

    /// Every kind of run, with its count.
    pub(super) fn kinds(&self) -> impl Iterator<Item = (&RunKind, u32)> + Clone {
        let counted = self.counts.iter().map(|(kind, count)| (kind, *count));
        counted.chain(self.repeated.iter().map(|it| (&it.kind, 1)))
    }

    /// The runs of the current builds to which `role` gives one. It gets reruns and retries singly.
    pub(super) fn runs(&self, role: impl Fn(&RunKind, Option<&Run>) -> Option<Role>) -> Runs {
        let counted = self.counts.iter().map(|(kind, count)| (kind, None, *count));
        let repeated = self.repeated.iter().map(|it| (&it.kind, Some(it), 1));

        let mut all = Runs::new();
        for (kind, run, count) in counted.chain(repeated) {
            if let Some(role) = role(kind, run).filter(|_| self.is_current(kind.cell, &kind.build))
            {
                *all.entry((role, kind.observation.clone())).or_default() += count;
            }
        }
        all
    }
}
