//! Groups of runs that have a failure, or another property, in common.
//!
//! A soak may hit one bug in thousands of runs. It therefore reports and shrinks failures by group:
//! the runs with one signature, kept apart by whether a known failure matches them.

use std::collections::{BTreeMap, BTreeSet};

use cluster::nemesis::needs::{Steps, supplies};
use judge::signature::Signature;
use judge::triage::known::Part;
use judge::triage::reruns::Occurrence;

use super::texts::Texts;
use crate::guide::Origin;
use results::evidence::Wording;

use crate::soak::schedule::observe::Thresholds;
use crate::soak::store::log::{Experiment, Record, ShrinkResult};

/// The lowest-numbered run of a set.
#[derive(Clone, Debug, PartialEq)]
pub struct FirstRun {
    pub run: u64,
    pub cell: usize,
    pub seed: u64,
    pub origin: Option<Origin>,
    pub experiment: Option<Experiment>,
    pub reason: String,
    pub wording: Wording,
    pub kept: Option<std::path::PathBuf>,
}

impl FirstRun {
    /// The seed as reports show it. A steered run also needs its scenario file.
    pub fn seed_text(&self) -> String {
        let Some((origin, path)) = self.origin.as_ref().zip(self.scenario()) else {
            return self.seed.to_string();
        };
        match &origin.case {
            // The soak's directory and the seed suffice to repeat a case.
            Some(id) if path.starts_with("situations") => {
                format!("{} (in the Raft suite's case {id})", origin.seed)
            }
            _ => format!("{} (with the soak's file {})", origin.seed, path.display()),
        }
    }

    /// For a run that a search steered: the scenario file that reproduces it, relative to the soak's directory.
    pub fn scenario(&self) -> Option<std::path::PathBuf> {
        let folder = match self.origin.as_ref()? {
            origin if !origin.episodes.is_empty() => "episodes",
            origin if !origin.omitted.is_empty() || !origin.damped.is_empty() => "damped",
            origin if origin.case.is_some() => "situations",
            origin if origin.stage.is_some() => "stages",
            _ => "branches",
        };
        Some(format!("{folder}/{}.toml", self.run).into())
    }

    pub(crate) fn of(record: &Record) -> FirstRun {
        let reason = record.shown_reason();
        let cause = record.causes.iter().find(|it| it.shown_reason() == reason);
        let wording = cause.and_then(|it| it.wording.clone());
        FirstRun {
            run: record.run,
            cell: record.cell,
            seed: record.seed,
            origin: record.origin.clone(),
            experiment: record.experiment.clone(),
            reason: reason.clone(),
            wording: wording.unwrap_or_else(|| Wording::new(reason)),
            kept: record.kept.clone(),
        }
    }
}

/// A set of runs, represented by its size and its first run.
#[derive(Clone, Debug, PartialEq)]
pub struct RunSet {
    pub count: u64,
    pub first: FirstRun,
}

impl RunSet {
    pub(crate) fn add(&mut self, record: &Record) {
        self.count += 1;
        if record.run < self.first.run {
            self.first = FirstRun::of(record);
        }
    }
}

pub(crate) fn add_to<K: Ord>(all: &mut BTreeMap<K, RunSet>, key: K, record: &Record) {
    match all.get_mut(&key) {
        Some(set) => set.add(record),
        None => drop(all.insert(key, RunSet { count: 1, first: FirstRun::of(record) })),
    }
}

/// Identifies a group of failures. A run is in one group for each of its signatures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    /// Whether an entry of the known failures, expired or not, matches the group's failures.
    pub is_known: bool,
    pub signature: Signature,
}

impl GroupKey {
    pub(crate) fn of(part: Part<'_>) -> GroupKey {
        GroupKey { is_known: part.entry.is_some(), signature: part.signature().clone() }
    }

    /// The group of the findings with this signature that no entry matches.
    pub(crate) fn rejected(signature: &Signature) -> GroupKey {
        GroupKey { is_known: false, signature: signature.clone() }
    }

    pub(crate) fn is_threshold(&self) -> bool {
        Thresholds::NAMES.contains(&self.signature.check())
    }

    /// The group's name in reports.
    pub fn title(&self) -> String {
        self.signature.masked().to_string()
    }
}

/// The failures that one entry of the known failures matches.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Accepted {
    pub runs: u64,
    /// Runs by signature.
    pub signatures: BTreeMap<Signature, u64>,
    pub texts: BTreeMap<Signature, Texts>,
}

/// A run whose directory the soak keeps.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeptRun {
    pub run: u64,
    pub folder: std::path::PathBuf,
}

/// Failures that have a [`GroupKey`] in common.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub all: RunSet,
    /// The number of planned runs among them that no search steered.
    pub unsteered: u64,
    /// By fault: its runs that omitted it.
    pub despite: BTreeMap<String, u64>,
    /// By command template: its runs that had it in their last burst.
    pub last_bursts: BTreeMap<String, u64>,
    /// The checks that the group's runs violated. A group of new failures lists only new
    /// violations, and a group of known failures only known ones.
    pub checks: BTreeSet<String>,
    /// The signatures of their runs, selected like `checks`.
    pub signatures: BTreeSet<Signature>,
    /// By run number.
    pub failures: BTreeMap<u64, Occurrence>,
    /// The runs by normalised reason. Beyond [`PATTERNS_MAX`] reasons, the alphabetically last are
    /// dropped, so that the result does not depend on the order of the runs.
    pub patterns: BTreeMap<String, RunSet>,
    /// The number of failures in each cell.
    pub cells: BTreeMap<usize, u64>,
    /// The number of failures with each version of the system.
    pub systems: BTreeMap<String, u64>,
    /// The indices of the matching entries of the known failures.
    pub known: BTreeSet<usize>,
    /// The number of its findings after each set of steps.
    pub steps: BTreeMap<Steps, u64>,
    /// The results of shrinking, by run. An experiment that splits the group adds one.
    pub shrunk: BTreeMap<u64, ShrinkResult>,
    /// The earliest kept run.
    pub kept: Option<KeptRun>,
}

impl Group {
    /// An empty group, to which this run will be added.
    pub(crate) fn new(record: &Record) -> Group {
        Group {
            all: RunSet { count: 0, first: FirstRun::of(record) },
            unsteered: 0,
            despite: BTreeMap::new(),
            last_bursts: BTreeMap::new(),
            checks: BTreeSet::new(),
            signatures: BTreeSet::new(),
            failures: BTreeMap::new(),
            patterns: BTreeMap::new(),
            cells: BTreeMap::new(),
            systems: BTreeMap::new(),
            known: BTreeSet::new(),
            steps: BTreeMap::new(),
            shrunk: BTreeMap::new(),
            kept: None,
        }
    }

    /// Whether a fault or a group of faults may matter. Shrinking has tried runs without each, which
    /// outweighs any correlation.
    pub fn may_need(&self, fault: &str) -> bool {
        let mut shrunk = self.shrunk.values().filter(|it| it.shrunk.is_some()).peekable();
        let is_supplied = |need: &String| supplies(fault, need) || need.starts_with(fault);
        shrunk.peek().is_none() || shrunk.flat_map(|it| &it.steps.faults).any(is_supplied)
    }

    /// Its smallest result of shrinking.
    pub fn shrink_result(&self) -> Option<&ShrinkResult> {
        self.shrunk.values().min_by_key(|it| it.size())
    }
}

impl ShrinkResult {
    /// A sort key.
    pub(crate) fn size(&self) -> impl Ord {
        (
            self.shrunk.is_none(),
            self.episodes,
            self.fault_events + self.operations,
            self.run,
            &self.shrunk,
        )
    }
}

/// The maximum number of patterns in a group.
pub(crate) const PATTERNS_MAX: usize = 1_000;

/// What undecided runs are grouped by.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Undecided {
    pub checks: Vec<String>,
    pub hang: Option<String>,
}

impl Undecided {
    pub fn of(record: &Record) -> Undecided {
        Undecided { checks: record.undecided.clone(), hang: record.hang.clone() }
    }
}
