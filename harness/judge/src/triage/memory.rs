//! What a soak passes on to the next. It has only counts, seeds and findings, never a program.
//!
//! With it, the next soak can tell whether a failure is new, more frequent than usual, gone or
//! back, without the earlier run directories. It is stored in the soak's summary.

use std::collections::{BTreeMap, BTreeSet};

use results::scenario::heuristics::Changes;
use serde::{Deserialize, Serialize};

use super::finding::StoredFinding;
use super::origin::Origin;
use super::statistics::Rate;
use crate::signature::Signature;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Memory {
    /// The latest soaks that it covers, the oldest first.
    pub soaks: BTreeSet<Soak>,
    /// The failures that are not forgotten.
    pub failures: Vec<Track>,
    /// When the first soak with each signature began.
    pub first_seen: BTreeMap<Signature, u64>,
    /// The latest first.
    pub baselines: Vec<Baseline>,
    /// How often each case of the Raft suite has run, so that the next soak begins with the others.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub case_runs: BTreeMap<String, u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Soak {
    pub began_unix_ms: u64,
    pub first_seed: u64,
    pub seeds: u64,
    /// Its position in the series, which its shards share, and its planned runs. Both are 0 in older
    /// records.
    #[serde(default)]
    pub number: u32,
    #[serde(default)]
    pub runs: u32,
    /// The version of the schedule, on which its rates depend. Older records have none.
    #[serde(default)]
    pub schedule: Option<u32>,
}

impl Soak {
    /// The number of seeds that both have used.
    pub fn overlap(self, other: Soak) -> u64 {
        let end = |it: Soak| it.first_seed.saturating_add(it.seeds);
        end(self).min(end(other)).saturating_sub(self.first_seed.max(other.first_seed))
    }
}

/// One failure across soaks.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Track {
    /// Each soak matches it against its own entries, which may have changed.
    pub finding: StoredFinding,
    pub seen: Sighting,
    /// The soaks that had it. After each of them, a series of passes had a new chance to end it.
    pub looks: u32,
    pub since: Since,
    #[serde(default)]
    pub course: Course,
}

/// What has become of a failure over the nights.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Course {
    pub is_gone: bool,
    /// How often it has come back to an entry that outlived it.
    pub returns: u32,
    /// Whether the known failures had several bugs for it, when it was last seen.
    pub has_several_bugs: bool,
    /// The latest soaks that had it.
    pub counts: BTreeSet<Count>,
}

/// The planned runs of one soak that had a failure.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Count {
    pub began_unix_ms: u64,
    pub failed: u32,
}

/// A failure up to the latest soak that had it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sighting {
    pub began_unix_ms: u64,
    pub failed: u32,
    pub runs: u32,
    /// The builds that failed.
    pub systems: BTreeSet<String>,
    /// Whether the counts include runs that a search steered, as those of an older soak may.
    pub is_searched: bool,
    /// The heuristics of the runs, on which the rate depends.
    #[serde(default, deserialize_with = "Changes::read_stored")]
    pub heuristics: Changes,
    /// The alarms that the runs looked for.
    #[serde(default)]
    pub alarms: BTreeSet<String>,
    /// A run that had it.
    pub cell: usize,
    pub origin: Origin,
}

impl Sighting {
    pub fn rate(&self) -> Rate {
        Rate { failed: self.failed.min(self.runs), runs: self.runs }
    }
}

/// The soaks after a failure's latest sighting.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Since {
    pub soaks: u32,
    /// Their comparable runs, on any build.
    pub runs: u32,
    /// The passes on builds that never had it.
    pub passes: u32,
    pub lookalikes: u32,
}

/// The usual rate of each signature, in the random runs of one search.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Baseline {
    /// The heuristics of the cells, and the alarms.
    pub search: BTreeSet<String>,
    /// The version of the schedule. Older records have none.
    #[serde(default)]
    pub schedule: Option<u32>,
    /// The rate of every other signature.
    pub unseen: Rate,
    pub rates: BTreeMap<Signature, Rate>,
    /// The rates that were called worse, until a soak shows a lower one. Their usual rates stay fixed.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub risen: BTreeMap<Signature, Rate>,
}

impl Baseline {
    /// Whether its rates are those of such runs.
    pub fn is_comparable(&self, search: &BTreeSet<String>, schedule: Option<u32>) -> bool {
        self.search == *search && self.schedule == schedule
    }
}

impl Memory {
    /// The nights whose rates a summary shows.
    pub const RECENT: usize = 7;

    /// The rates of a failure in the last nights, the oldest first.
    pub fn recent(&self, track: Option<&Track>) -> Vec<Rate> {
        let mut nights = BTreeMap::<u32, Rate>::new();
        for soak in self.soaks.iter().filter(|it| it.runs > 0) {
            let mut counts = track.into_iter().flat_map(|it| &it.course.counts);
            let failed =
                counts.rfind(|it| it.began_unix_ms == soak.began_unix_ms).map_or(0, |it| it.failed);
            let night = nights.entry(soak.number).or_default();
            *night = night.and(Rate { failed, runs: soak.runs });
        }
        let older = nights.len().saturating_sub(Memory::RECENT);
        nights.into_values().skip(older).collect()
    }

    /// Adds the memory of another shard, or of an older soak that this one does not cover.
    pub fn absorb(&mut self, other: Memory) {
        self.soaks.extend(other.soaks);
        for track in other.failures {
            if !self.failures.contains(&track) {
                self.failures.push(track);
            }
        }

        for (signature, time) in other.first_seen {
            self.first_seen.entry(signature).and_modify(|it| *it = time.min(*it)).or_insert(time);
        }
        for (id, runs) in other.case_runs {
            self.case_runs.entry(id).and_modify(|it| *it = runs.max(*it)).or_insert(runs);
        }
        for baseline in other.baselines {
            if !self
                .baselines
                .iter()
                .any(|it| it.is_comparable(&baseline.search, baseline.schedule))
            {
                self.baselines.push(baseline);
            }
        }
    }
}
