//! Groups of runs that have a failure, or another property, in common.

use std::collections::{BTreeMap, BTreeSet};

use super::known::Part;
use super::log::{Followed, Record};
use super::versions::Failure;
use crate::judge::signature::Signature;
use crate::search::guide::Origin;

/// The first run of something, by its number.
#[derive(Clone, Debug, PartialEq)]
pub struct First {
    pub run: u64,
    pub cell: usize,
    pub seed: u64,
    pub origin: Option<Origin>,
    pub reason: String,
    pub kept: Option<std::path::PathBuf>,
}

impl First {
    /// Its seed. That of a branch means nothing without the scenario.
    pub fn seed_text(&self) -> String {
        match self.origin.as_ref().zip(self.scenario()) {
            Some((origin, path)) => format!("{} and {}", origin.seed, path.display()),
            None => self.seed.to_string(),
        }
    }

    /// For a branch: the scenario that repeats it, within the soak's folder.
    pub fn scenario(&self) -> Option<std::path::PathBuf> {
        self.origin.as_ref().map(|_| format!("branches/{}.toml", self.run).into())
    }

    pub(super) fn of(record: &Record) -> First {
        First {
            run: record.run,
            cell: record.cell,
            seed: record.seed,
            origin: record.origin.clone(),
            reason: record.reason.clone(),
            kept: record.kept.clone(),
        }
    }
}

/// Runs with something in common.
#[derive(Clone, Debug, PartialEq)]
pub struct Alike {
    pub count: u64,
    pub first: First,
}

impl Alike {
    pub(super) fn add(&mut self, record: &Record) {
        self.count += 1;
        if record.run < self.first.run {
            self.first = First::of(record);
        }
    }
}

pub(super) fn add_to<K: Ord>(all: &mut BTreeMap<K, Alike>, key: K, record: &Record) {
    match all.get_mut(&key) {
        Some(alike) => alike.add(record),
        None => drop(all.insert(key, Alike { count: 1, first: First::of(record) })),
    }
}

/// What failures of a group have in common. A run is in one group for each of its signatures.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct GroupKey {
    /// Whether the known failures describe them.
    pub is_known: bool,
    /// Their signature.
    pub signature: Option<Signature>,
    /// The violated checks, for records of versions without signatures.
    pub(super) violated: Vec<String>,
}

impl GroupKey {
    pub(super) fn of(record: &Record, part: Part<'_>) -> GroupKey {
        let signature = part.signature().cloned();
        let violated = if signature.is_some() { Vec::new() } else { record.violated.clone() };
        GroupKey { is_known: part.entry.is_some(), signature, violated }
    }

    /// The group's name in reports.
    pub fn title(&self) -> String {
        self.signature.as_ref().map_or_else(|| self.violated.join(", "), Signature::to_string)
    }
}

/// The failures that an entry of the known failures describes.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Accepted {
    pub runs: u64,
    /// Runs by signature.
    pub signatures: BTreeMap<Signature, u64>,
}

/// Failures that have a [`GroupKey`] in common.
#[derive(Clone, Debug, PartialEq)]
pub struct Group {
    pub all: Alike,
    /// The checks that their runs violated: the new ones for a new failure, and otherwise the known.
    pub checks: BTreeSet<String>,
    /// The signatures of their runs, likewise.
    pub signatures: BTreeSet<Signature>,
    /// By run number.
    pub failures: BTreeMap<u64, Failure>,
    /// By what their reasons have in common; of very many the first by the alphabet, which does not
    /// depend on the order of the runs.
    pub patterns: BTreeMap<String, Alike>,
    /// How many there were in each cell.
    pub cells: BTreeMap<usize, u64>,
    /// And with each version of the system.
    pub systems: BTreeMap<String, u64>,
    /// The entries of the known failures that describe them.
    pub known: BTreeSet<usize>,
    /// What became of the first one.
    pub followed: Option<Followed>,
    /// The earliest run that was recorded completely, and where.
    pub kept: Option<(u64, std::path::PathBuf)>,
}

impl Group {
    /// An empty group, to which this run will be added.
    pub(super) fn new(record: &Record) -> Group {
        Group {
            all: Alike { count: 0, first: First::of(record) },
            checks: BTreeSet::new(),
            signatures: BTreeSet::new(),
            failures: BTreeMap::new(),
            patterns: BTreeMap::new(),
            cells: BTreeMap::new(),
            systems: BTreeMap::new(),
            known: BTreeSet::new(),
            followed: None,
            kept: None,
        }
    }
}

/// Patterns of a group that are remembered.
pub(super) const PATTERNS_MAX: usize = 1_000;
