//! The inputs that, together with its scenario, repeat a run of a soak.
//!
//! The seed suffices only for a plain random run. A search may also add short experiments
//! (episodes), script a case of the Raft suite, or omit faults and commands. Triage keeps
//! these with a failure, so that its run can be repeated on another build.

use cluster::system::api::{DENSE_LENGTH, DENSE_RATE};
use results::Settings;
use results::scenario::OFF;
use results::scenario::heuristics::Heuristic;
use results::scenario::{CaseRun, Episode, Fork};
use serde::{Deserialize, Serialize};

/// The seed of a run, and what a search has changed in its scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Origin {
    pub seed: u64,
    /// Only stored soaks have these.
    #[serde(
        default,
        deserialize_with = "Fork::read_stored",
        skip_serializing_if = "Vec::is_empty"
    )]
    pub branches: Vec<Fork>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub episodes: Vec<Episode>,
    /// The faults and groups that it does not draw.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub omitted: Vec<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stage: Option<RunKind>,
    /// The command templates that it does not draw.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub damped: Vec<String>,
    /// The case of the Raft suite that replaces its random faults.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(rename = "situation")]
    pub case: Option<String>,
    /// If that case runs as in the suite, and is not varied: see [`CaseRun::attempt`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u64>,
}

/// A run of the workload `api`, or of the SQL client, that does not have all faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RunKind {
    Dense,
    Recoveries,
    Rounds,
}

impl RunKind {
    fn apply(self, run: &mut Settings) {
        // A stage is the run's profile, so the seed draws no other.
        run.take_open();

        match self {
            RunKind::Recoveries => run.suggest([Heuristic::Recoveries]),
            RunKind::Rounds => {
                run.suggest([Heuristic::OnlyRounds]);
                (run.faults, run.rate) = (vec!["none".to_owned()], Some(DENSE_RATE));
            }
            RunKind::Dense => {
                run.faults = vec!["none".to_owned()];
                (run.rate, run.time_limit) = (Some(DENSE_RATE), run.time_limit.min(DENSE_LENGTH));
            }
        }
    }
}

impl Origin {
    pub fn fresh(seed: u64) -> Origin {
        Origin {
            seed,
            branches: Vec::new(),
            episodes: Vec::new(),
            omitted: Vec::new(),
            stage: None,
            damped: Vec::new(),
            case: None,
            attempt: None,
        }
    }

    /// Whether its seed alone determines the run.
    pub fn is_fresh(&self) -> bool {
        *self == Origin::fresh(self.seed)
    }

    /// The run as a scenario.
    pub fn of(&self, scenario: &Settings) -> Settings {
        let omitted = self.omitted.iter().map(|name| format!("{OFF}{name}"));
        let suppressed = self.damped.iter().flat_map(|name| [":", OFF, name]);
        let mut run = Settings {
            workload: [&*scenario.workload].into_iter().chain(suppressed).collect(),
            seed: Some(self.seed),
            faults: scenario.faults.iter().cloned().chain(omitted).collect(),
            branch: self.branches.clone(),
            episode: Some(self.episodes.clone())
                .filter(|it| !it.is_empty())
                .or(scenario.episode.clone()),
            ..scenario.clone()
        };

        match (self.case.clone(), self.attempt) {
            (None, _) => {}
            (case, None) => run.situation = case,
            (Some(id), attempt) => run.case = Some(CaseRun { id, attempt, group: None }),
        }
        self.stage.iter().for_each(|it| it.apply(&mut run));
        run
    }
}
