//! `episodes.json`: which episodes (forced races) a run could perform, and what each one did.
//!
//! An episode may not go as planned: for example, no thread may reach the location at which it was
//! to be held. The search reads this record to learn which combinations were really tried, and the
//! shrinker reads it too.

use std::collections::BTreeSet;

use results::json_log::FormatOne;
use results::scenario::{Aftermath, Episode};
use serde::{Deserialize, Serialize};

/// The file of a run directory that holds its [`Log`].
pub const FILE_NAME: &str = "episodes.json";

/// What a run could do, and what its episodes did.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Log {
    #[serde(default)]
    pub format: FormatOne,
    pub menu: Menu,
    /// `trigger.episode` in `faults.jsonl` is a position in this list, from 1.
    pub played: Vec<Played>,
}

impl Log {
    /// `None` if the run had no episodes, or did not end.
    pub fn read(run: &results::RunDir) -> std::io::Result<Option<Log>> {
        let path = run.path().join(FILE_NAME);
        path.exists().then(|| Ok(serde_json::from_slice(&std::fs::read(path)?)?)).transpose()
    }
}

/// The parts that episodes can be made of, apart from points.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Menu {
    /// Kinds of operation, or test commands. Each is a subject and a rival.
    pub operations: BTreeSet<String>,
    /// Those of them that the system rejected as not supported.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unsupported: BTreeSet<String>,
    /// The other subjects.
    pub subjects: BTreeSet<String>,
    /// The faults that are rivals.
    pub faults: BTreeSet<String>,
    pub aftermaths: BTreeSet<Aftermath>,
}

/// The outcome of an episode whose subject began.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Played {
    pub episode: Episode,
    /// When it began, in nanoseconds since the start of the workload.
    pub time: u64,
    /// Whether a node reached the point.
    pub is_reached: bool,
    /// The rivals that were invoked, or that took effect.
    pub rivals: BTreeSet<String>,
    /// The aftermath, if it took place.
    pub aftermath: Option<Aftermath>,
    /// The points that a calm episode reached.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub points: BTreeSet<String>,
}

impl Played {
    /// Whether every part of the episode took place.
    pub fn is_complete(&self) -> bool {
        let has_rivals = self.episode.rivals.iter().all(|it| self.rivals.contains(it));
        self.is_reached && has_rivals && self.aftermath.is_some()
    }
}
