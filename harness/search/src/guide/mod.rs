//! Chooses the runs of a search, for `soak`, `score` and `reproduce` alike.
//!
//! A [`SearchPlan`] says what a search of one scenario may do. The table in `kinds` then decides on
//! each run. Its [`Origin`] and the scenario repeat that run, without anything that the search has
//! learned. `cases` orders the Raft suite, `stages` the workload `api`, and the [`ledger`] the
//! targeted tests.

mod cases;
mod kinds;
pub mod ledger;
mod stages;

pub use judge::triage::origin::Origin;
use results::Settings;
use results::scenario::heuristics::{Change, Changes, Heuristic, Heuristics};

pub use self::cases::{Allowance, Earlier};
pub use self::kinds::{Chooser, Lesson, Turn};
use self::ledger::sequences;
pub(crate) use self::stages::RUNS_PER_GROUP;
use crate::run::{Backend, OpenCases, Prepared, is_scripted};

/// How a search chooses its runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum Search {
    /// Inject faults right after events such as elections, and aim clients at old and new leaders.
    Guided,
    /// Targeted tests: interrupt each of a server's operations, admin actions and recoveries at each of its steps.
    Episodes,
    /// Random runs, and targeted tests that follow each kind of request with each kind of recovery.
    Sequences,
    /// Independent seeds, without the Raft suite. For an unmodified server, each seed also chooses the load, the length and the faults.
    Random,
}

impl Search {
    pub fn name(self) -> &'static str {
        match self {
            Search::Guided => "guided",
            Search::Episodes => "episodes",
            Search::Sequences => "sequences",
            Search::Random => "random",
        }
    }

    /// The default for this kind of system; see docs/internals/search.md#choice-of-defaults.
    /// These commands compare the searches, on the published and on the seeded bugs:
    ///
    /// ```sh
    /// whitewater score results/bugs/real.toml --repeat 1 --cpu 5m --seed 1 --jobs 1
    /// whitewater score --seed 59 --cpu 8s --jobs 1
    /// ```
    fn default_for(prepared: &Prepared, has_corpus: bool) -> Search {
        let search = match prepared.backend() {
            // Any other search would ignore the corpus.
            Backend::TracedLockstep if has_corpus => Search::Episodes,
            Backend::TracedLockstep if prepared.draws(|it| sequences::FAULTS.contains(&it)) => {
                Search::Sequences
            }
            Backend::TracedLockstep => Search::Random,
            _ => Search::Guided,
        };
        if search.obstacle(prepared).is_some() { Search::Random } else { search }
    }

    /// The requirement of this search that the scenario does not meet, if any.
    fn obstacle(self, prepared: &Prepared) -> Option<&'static str> {
        let is_product = prepared.backend() == Backend::TracedLockstep;
        let has_fraction = prepared.scenario().min_ok_fraction.is_some();
        match self {
            Search::Random => None,
            Search::Guided => obstacle(prepared),
            Search::Episodes | Search::Sequences => obstacle(prepared)
                .or((!is_product).then_some("an unmodified server in lockstep"))
                .or(has_fraction.then_some("a scenario without --min-ok-fraction")),
        }
    }
}

/// What the user has said about a search.
#[derive(Clone, Copy, Default)]
pub struct Request<'a> {
    pub search: Option<Search>,
    /// The scenario keys that the user set.
    pub given: &'a [&'a str],
    pub has_corpus: bool,
    /// The faults that a search adds lengthen outages, which would distort performance thresholds.
    pub has_thresholds: bool,
}

/// What a search of one scenario may do.
#[derive(Clone, Debug, PartialEq)]
pub struct SearchPlan {
    pub search: Search,
    /// The heuristics that the guided search omits.
    pub heuristics_off: Heuristics,
    /// The settings that each seed draws, and the heuristics that suit such runs.
    pub profile: Changes,
    pub cases: OpenCases,
}

impl SearchPlan {
    /// # Errors
    /// The scenario does not allow the requested search.
    pub fn new(prepared: &Prepared, request: Request<'_>) -> Result<SearchPlan, String> {
        let Request { given, has_thresholds, .. } = request;
        let thresholds = has_thresholds.then_some("a soak without performance thresholds");
        let search = match request.search {
            None if has_thresholds => Search::Random,
            None => Search::default_for(prepared, request.has_corpus),
            Some(Search::Random) => Search::Random,
            Some(search) => match search.obstacle(prepared).or(thresholds) {
                Some(need) => return Err(format!("--search {} needs {need}", search.name())),
                None => search,
            },
        };

        // The fraction that can succeed depends on the pace and the size.
        let is_fixed = has_thresholds
            || obstacle(prepared).is_some()
            || prepared.scenario().min_ok_fraction.is_some();
        let profile = (!is_fixed).then(|| prepared.open_profile(given, search == Search::Guided));

        let no_cases = match request.search {
            Some(Search::Random) => Some("`--search random` is set"),
            _ => has_thresholds.then_some("a performance threshold is set"),
        };
        Ok(SearchPlan {
            search,
            heuristics_off: switched_off(),
            profile: profile.unwrap_or_default(),
            cases: prepared.open_cases(given, no_cases),
        })
    }

    /// A scenario with the heuristics of the search. Its own `heuristics` take precedence.
    pub fn apply(&self, scenario: &Settings) -> Settings {
        let mut run = match self.search {
            Search::Guided => guided(scenario, self.heuristics_off),
            Search::Episodes | Search::Sequences | Search::Random => scenario.clone(),
        };
        run.suggest(self.profile.list());
        run
    }
}

/// The heuristics that the guided search disables, because they are not worth their CPU time.
/// `bench/ablation.py` estimates the effect of each.
pub fn switched_off() -> Heuristics {
    Heuristics::from_iter([Heuristic::Consequences, Heuristic::Lulls])
}

/// Enables all heuristics except `off`. The scenario's own `heuristics` take precedence.
///
/// The guided search takes no feedback from earlier runs: forking them at rare states found 26 of
/// 30 hard seeded bugs at 23 CPU seconds each, against 27 at 19 without.
pub fn guided(scenario: &Settings, off: Heuristics) -> Settings {
    let mut run = scenario.clone();
    run.suggest([Change::ALL].into_iter().chain(off.iter().map(|it| Change::from(it).reversed())));
    run
}

/// Why a search may not change the runs of this scenario. Episodes and profiles move
/// faults and end the run early, which not every scenario allows.
fn obstacle(prepared: &Prepared) -> Option<&'static str> {
    if !prepared.backend().is_deterministic() {
        Some("--mode lockstep")
    } else if is_scripted(prepared.scenario()) || !prepared.draws(|_| true) {
        Some("random faults, and no scripted faults, operations, branches, episodes or upgrade")
    } else if prepared.promises_quiet_times() {
        Some("a fault schedule without --availability and without a confirmation depth")
    } else {
        None
    }
}
