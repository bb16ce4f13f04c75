//! What repeats a run.

use results::Settings;
use results::scenario::{Branch, Episode};
use serde::{Deserialize, Serialize};

use crate::nemesis::heuristics::OFF;

/// The seed, and the branches or episodes, that determine a run of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub seed: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub branches: Vec<Branch>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub episodes: Vec<Episode>,
    /// The faults and groups that it does not draw.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
}

impl Origin {
    pub fn fresh(seed: u64) -> Origin {
        Origin { seed, branches: Vec::new(), episodes: Vec::new(), omitted: Vec::new() }
    }

    /// Whether its seed alone determines the run.
    pub fn is_fresh(&self) -> bool {
        *self == Origin::fresh(self.seed)
    }

    /// The run as a scenario.
    pub fn of(&self, scenario: &Settings) -> Settings {
        let omitted = self.omitted.iter().map(|name| format!("{OFF}{name}"));
        update!(Settings {
            seed: Some(self.seed),
            faults: scenario.faults.iter().cloned().chain(omitted).collect(),
            branch: self.branches.clone(),
            episode: Some(self.episodes.clone())
                .filter(|it| !it.is_empty())
                .or(scenario.episode.clone()),
            ..scenario.clone()
        })
    }
}
