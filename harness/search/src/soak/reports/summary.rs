//! `summary.json`: the current result of a soak. All other reports are rendered from it.

mod names;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::host::shell::quoted;
use cluster::words::{plural, shown};
use judge::signature::{RAFT_SUITE, Signature};
use judge::triage::comparison::Objection;
use judge::triage::known::{Day, Known};
use judge::triage::memory::Memory;
use judge::triage::recurrence::Recurrence;
use results::code_coverage::{self, CodeCoverage};
use results::coverage::{Coverage, Report};
use results::{Settings, exit_code};
use serde::{Deserialize, Serialize};

use self::names::Names;
use super::acceptance::{self, KnownSummary};
use super::causes::{self, CauseSummary, Row};
use super::change::ChangeSummary;
use super::suite::SuiteSummary;
use crate::guide::Search;
use crate::guide::ledger::sequences::SequenceCoverage;
use crate::issue;
use crate::known::file::Suggestion;
use crate::known::update::{Edit, updated};
use crate::run::page;
use crate::soak::criteria::{Criteria, Extent, Outcome};
use crate::soak::plan::Plan;
use crate::soak::plan::Shard;
use crate::soak::schedule::observe::Thresholds;
use crate::soak::store::log::{Experiment, Faults, ShrinkResult};
use crate::soak::tally::contrast::Clue;
use crate::soak::tally::groups::RunSet;
use crate::soak::tally::unexamined::Unexamined;
use crate::soak::tally::{FailureRate, Rates, Tally, add_faults};

/// Version of the `summary.json` format.
pub(crate) const SUMMARY_FORMAT: u32 = 1;
/// The maximum length of the lists of patterns and of undecided groups.
const LISTED_MAX: usize = 50;

/// The lifecycle state of a soak.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// In progress, or killed and not concluded since.
    Running,
    /// The deadline passed, or all planned runs finished.
    Ended,
    /// Stopped by a signal, or by a problem such as a full disk.
    Stopped,
    /// Killed, and concluded by a later soak that did not resume it.
    Interrupted,
    /// The result of `soak merge`.
    Merged,
}

/// The content of `summary.json`.
#[derive(Clone, Debug, Serialize)]
pub struct Summary {
    pub format: u32,
    pub state: State,
    /// `passed`, `failed`, `never-served`, `undecided` or `harness-failed`.
    pub outcome: &'static str,
    pub exit_code: u8,
    pub began_unix_ms: u64,
    pub updated_unix_ms: u64,
    /// Its deadline, while it is running.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ends_unix_ms: Option<u64>,
    pub runs: u64,
    /// The number of planned runs; null without `--runs`.
    pub planned: Option<u64>,
    /// CPU time of the harness, the nodes and all helpers; null if no run recorded it.
    pub cpu_ms: Option<u64>,
    /// How it divides.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cpu_shares: Option<crate::soak::tally::costs::CpuShares>,
    pub violations: u64,
    pub undecided: u64,
    /// The undecided runs that are vacuous episodes or cases, and exempt from `undecided_max`.
    pub vacuous_branches: u64,
    /// Runs that are undecided only because a fault group had no effect, although it took effect in
    /// most runs of their cell. They are exempt from `undecided_max`.
    pub ineffective_runs: u64,
    /// Runs with an accepted failure.
    pub known_runs: u64,
    /// Runs with only known failures that were vacuous, incomplete or cut short by a crash.
    pub untested_runs: u64,
    /// What known failures, or a comparison with the base, cannot vouch for.
    pub unexamined: Unexamined,
    /// Runs with a failure of an earlier version that is fixed.
    #[serde(skip)]
    pub fixed_runs: u64,
    /// Notes on the known failures whose `contains` rejected a finding.
    #[serde(skip)]
    pub text_mismatches: Vec<String>,
    /// The maximum fraction of undecided runs.
    pub undecided_max: f64,
    /// Why the outcome is `undecided`, unless the reason is in `problem` or `change`.
    pub undecided_reason: Option<String>,
    /// Why the soak stopped before completing its plan.
    pub stopped_early: Option<String>,
    /// Why the result is incomplete, such as a full disk or missing runs.
    pub problem: Option<String>,
    pub harness_failures: u64,
    /// The first harness failure.
    pub harness_failure: Option<Example>,
    /// A run that the deadline cancelled, if it had cost many times as much as the others, or none
    /// finished.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cancelled_run: Option<Example>,
    /// Successful operations.
    pub ok: u64,
    /// Successful operations between a run's first effective fault and its last heal; null if no
    /// run counted them.
    pub ok_under_faults: Option<u64>,
    /// Faults by kind; null if no run counted them.
    pub faults: Option<Faults>,
    /// The longest fault, and its effect on clients, for a product without observers.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disruption: Option<judge::Disruption>,
    /// The protocol properties that no run of some cell checked.
    pub unchecked_properties: BTreeSet<String>,
    /// The distinct caveats of the runs, up to a limit.
    pub caveats: BTreeSet<String>,
    /// With `--base`: the failures that no entry matches. They are then not in `causes` and `groups`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub change: Option<ChangeSummary>,
    /// The failures, and those of earlier soaks.
    pub causes: Vec<CauseSummary>,
    /// Those that have a row, as the first screen shows them.
    pub table: Vec<Row>,
    /// The accepted failures that share one row of that table.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub accepted: Vec<Row>,
    pub scope: Scope,
    /// The soak's directory, as the commands in its reports name it.
    pub folder: String,
    /// Failures by signature: new ones first, then the most frequent. A run may be in several.
    pub groups: Vec<GroupSummary>,
    /// The undecided runs, grouped by their undecided checks.
    pub undecided_groups: Vec<UndecidedSummary>,
    pub known_failures: Vec<KnownSummary>,
    /// The known-failures file that accepts this soak, relative to its directory.
    pub known_file: Option<PathBuf>,
    /// Its content, and the file from which that is derived.
    #[serde(skip)]
    pub known_text: Option<String>,
    #[serde(skip)]
    pub known_source: Option<PathBuf>,
    /// The undecided runs that known failures accept.
    #[serde(skip)]
    pub known_suspect_runs: u64,
    /// Whether `known_text` accepts more than `known_source` does.
    #[serde(skip)]
    pub has_edits: bool,
    pub cells: Vec<CellSummary>,
    /// The number of cells without a decided run.
    pub cells_undecided: usize,
    /// The built-in names or files of the systems under test.
    #[serde(skip)]
    pub system_names: BTreeSet<String>,
    #[serde(skip)]
    pub modes: BTreeSet<String>,
    #[serde(skip)]
    pub workloads: BTreeSet<String>,
    #[serde(skip)]
    pub bugs: BTreeSet<String>,
    /// The main settings of each cell. A search may vary them.
    #[serde(skip)]
    pub settings: BTreeSet<String>,
    /// Runs of each version of the system under test.
    pub systems: BTreeMap<String, SystemSummary>,
    /// The situations, `sometimes` assertions and log patterns exercised; null if no run recorded
    /// them.
    pub exercised: Option<Report>,
    /// The functions reached; null if no run was traced.
    pub code_coverage: Option<code_coverage::Report>,
    /// The table behind `code_coverage`.
    #[serde(skip)]
    pub functions: Arc<CodeCoverage>,
    /// Whether a seed alone may not repeat a run, because the search changes its scenario.
    #[serde(skip)]
    pub is_searched: bool,
    /// The combinations that episodes have covered, including those of earlier soaks.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub episodes: Option<crate::guide::ledger::Coverage>,
    /// The requests that each kind of recovery has followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub sequences: Option<SequenceCoverage>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub raft_suite: Option<SuiteSummary>,
    /// The runs of each case of that suite, including its variations.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    #[serde(rename = "situations")]
    pub varied_cases: BTreeMap<String, u64>,
    /// What the next soak compares itself with.
    pub memory: Memory,
}

/// What a soak has tested, and what not, without secrets.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Scope {
    /// Names and their values.
    pub tested: Vec<(String, String)>,
    pub untested: Vec<String>,
}

/// An error that aborts a soak, or makes its result incomplete.
#[derive(Clone, Debug)]
pub struct Problem {
    /// The soak exits with this code, unless its runs give a worse one.
    pub exit_code: u8,
    pub text: String,
}

/// A run that represents a group.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Example {
    pub run: u64,
    pub seed: u64,
    pub cell: String,
    pub reason: String,
    #[serde(skip)]
    pub wording: results::evidence::Wording,
    /// If it is an experiment, the seed and the scenario are those of the run that it repeats.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub experiment: Option<Experiment>,
    /// For a steered run: the scenario file that reproduces it, relative to the soak's directory.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub scenario: Option<PathBuf>,
    /// The content of that file.
    #[serde(skip)]
    pub branch: Option<Settings>,
    /// The seed as reports show it. For a steered run it also names the scenario file.
    #[serde(skip)]
    pub seed_text: String,
}

#[derive(Clone, Debug, Serialize)]
pub struct GroupSummary {
    pub signature: Signature,
    /// All signatures of its runs.
    pub signatures: BTreeSet<Signature>,
    /// Its name in reports.
    #[serde(skip)]
    pub title: String,
    /// The checks that its runs violated.
    pub checks: Vec<String>,
    /// Whether an entry of the known failures matches it, expired or not.
    pub is_known: bool,
    pub count: u64,
    /// Its failures among the runs that no search steered, and the number of those runs.
    pub unsteered: FailureRate,
    /// The faults that it needs, and the runs that omitted each because it is frequent.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub omitted: BTreeMap<String, u64>,
    /// Failures that are neither accepted nor fixed.
    pub counting: u64,
    /// Failures of an earlier version whose seeds pass on the current version.
    pub reruns_passed: u64,
    /// Failures of an earlier version without a decided rerun.
    pub reruns_pending: u64,
    /// Whether it is gone, once all its seeds have passed on the current version.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    /// Failures per run. `interval_95` is its 95% confidence interval.
    pub rate: f64,
    pub interval_95: (f64, f64),
    pub first: Example,
    /// The seeds of its first planned runs.
    pub seeds: Vec<u64>,
    /// The cells in which it occurred.
    pub cells: Vec<String>,
    pub systems: BTreeMap<String, u64>,
    pub patterns: Vec<PatternSummary>,
    /// What is peculiar to its runs.
    pub clues: Vec<Clue>,
    /// The cause under which reports present it.
    pub follows: Option<Signature>,
    #[serde(skip_serializing_if = "Rates::is_empty")]
    pub rates: Rates,
    /// The `reason` of each known failure that matches one of its runs.
    pub known: Vec<String>,
    /// The system file's bugs that can have this signature, and are not accepted.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub candidates: BTreeSet<String>,
    /// The kept directory of a failed run, relative to the soak's directory.
    pub kept: Option<PathBuf>,
    /// The shrunk scenario, or why there is none.
    pub shrunk: Option<ShrinkResult>,
    /// The shrunk scenarios with other needs, which may be other bugs.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub splits: Vec<ShrinkResult>,
    /// Why it counts, although it is known.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub objection: Option<Objection>,
    /// Why the entries with its signature do not accept it.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub remarks: Vec<String>,
    /// The entries that would accept it, and the same as edits of the user's file.
    #[serde(skip)]
    pub suggestions: Vec<Suggestion>,
    #[serde(skip)]
    pub edits: Vec<Edit>,
}

impl GroupSummary {
    /// The page of the shrunk scenario's run, in the soak's `folder`.
    pub fn shrunk_page(&self, folder: &Path) -> Option<PathBuf> {
        let scenario = folder.join(self.shrunk.as_ref()?.shrunk.as_ref()?);
        Some(page::beside(&scenario)).filter(|it| it.is_file())
    }

    /// The bug report of the shrunk scenario, or else of the kept run, in the soak's `folder`.
    pub fn issue_page(&self, folder: &Path) -> Option<PathBuf> {
        let shrunk = self.shrunk.iter().flat_map(|it| &it.shrunk).map(|it| issue::beside(it));
        let names = [issue::file_name_of(&self.signature), issue::FILE_NAME.into()].into_iter();
        let kept = self.kept.as_ref().filter(|_| !self.is_threshold());
        let pages = shrunk.chain(names.filter_map(|it| Some(kept?.join(it))));
        pages.map(|it| folder.join(it)).find(|it| it.is_file())
    }

    pub fn can_be_shrunk(&self) -> bool {
        can_shrink(&self.signature)
    }

    /// Whether the failure is an exceeded threshold. Only soaks check thresholds.
    pub fn is_threshold(&self) -> bool {
        Thresholds::NAMES.contains(&self.signature.check())
    }
}

#[derive(Clone, Debug, Serialize)]
pub struct PatternSummary {
    /// A reason without its numbers.
    pub pattern: String,
    pub count: u64,
    pub first: Example,
}

#[derive(Clone, Debug, Serialize)]
pub struct UndecidedSummary {
    pub checks: Vec<String>,
    pub count: u64,
    pub first: Example,
    pub kept: Option<PathBuf>,
}

#[derive(Clone, Debug, Serialize)]
pub struct CellSummary {
    pub name: String,
    /// The cell's scenario file, relative to the soak's directory.
    pub scenario: PathBuf,
    pub runs: u64,
    pub violations: u64,
    pub undecided: u64,
    pub checks: Vec<CheckSummary>,
    /// The protocol properties that none of its runs checked.
    pub unchecked_properties: BTreeSet<String>,
    /// Faults by kind; null if no run counted them.
    pub faults: Option<Faults>,
}

/// The results of one check in one cell.
#[derive(Clone, Debug, Serialize)]
pub struct CheckSummary {
    pub name: String,
    pub violations: u64,
    /// The violations that are known failures.
    pub known: u64,
    pub undecided: u64,
}

#[derive(Clone, Copy, Debug, Serialize)]
pub struct SystemSummary {
    pub runs: u64,
    pub violations: u64,
}

/// A cell's scenario file, relative to the soak's directory.
pub(crate) fn scenario_of(cell: usize) -> PathBuf {
    PathBuf::from(format!("cells/{cell}.toml"))
}

impl Summary {
    /// The failures that keep the soak from passing, and have a row.
    pub fn counting(&self) -> impl Iterator<Item = &GroupSummary> {
        self.groups.iter().filter(|it| it.counting > 0 && it.follows.is_none())
    }

    /// The failures without a row that have followed this one.
    pub fn consequences(&self, group: &GroupSummary) -> impl Iterator<Item = &Signature> {
        let is_own =
            |it: &&CauseSummary| it.signature == group.signature && it.is_known == group.is_known;
        self.causes.iter().find(is_own).into_iter().flat_map(|it| &it.consequences)
    }

    pub fn new(
        plan: &Plan,
        tally: &Tally,
        state: State,
        now_unix_ms: u64,
        criteria: Criteria,
    ) -> Summary {
        let today = Day::of(now_unix_ms);
        let stopped_early = stopped_early(plan, tally.counts.runs, state);
        let extent = match state {
            State::Stopped | State::Interrupted if stopped_early.is_some() => Extent::Stopped,
            State::Ended | State::Merged if plan.shard == Shard::WHOLE => Extent::Whole,
            _ => Extent::Part,
        };
        let outcome = tally.outcome(today, criteria, extent);

        let names = Names { plan };
        let (followers, comparison) = (tally.followers(today), tally.night.compare());
        let groups = tally.groups.iter().filter(|(_, it)| !tally.is_left_to_base(it));
        let mut groups = Vec::from_iter(groups.map(|(key, group)| GroupSummary {
            follows: followers.get(key).map(|rows| rows[0].signature.clone()),
            ..names.group(key, group, tally, today)
        }));
        groups.sort_by_key(|group| (group.counting == 0, u64::MAX - group.count));

        let mut undecided_groups: Vec<UndecidedSummary> = tally
            .undecided
            .iter()
            .map(|(kind, set)| UndecidedSummary {
                checks: kind.checks.clone(),
                count: set.count,
                first: names.example(set),
                kept: set.first.kept.clone(),
            })
            .collect();
        undecided_groups.sort_by_key(|group| u64::MAX - group.count);
        undecided_groups.truncate(LISTED_MAX);

        let systems = tally.systems.iter().map(|(system, counts)| {
            (system.clone(), SystemSummary { runs: counts.runs, violations: counts.failed })
        });
        let mut faults: Option<Faults> = None;
        for of_cell in tally.cells.iter().filter_map(|cell| cell.faults.as_ref()) {
            add_faults(faults.get_or_insert_default(), of_cell);
        }
        let unproven = groups.iter().filter(|it| it.counting > 0).find_map(|it| {
            Some(format!(
                "`{}` may not be fixed: {}; `replay --variants` on its kept run can supply them",
                it.title, it.recurrence?
            ))
        });
        let unchecked = tally.cells.iter().filter_map(|cell| cell.unchecked.clone());
        let mut causes = causes::all(tally, &comparison, &followers, today);
        causes.retain(|it| it.is_known || plan.base.is_none());

        let mut edits = Vec::from_iter(
            groups.iter().filter(|it| it.counting > 0).flat_map(|it| it.edits.clone()),
        );
        edits.extend(acceptance::edits_for_suspicions(tally, today));
        let rejected = groups.iter().filter(|it| !it.is_known);
        let text_mismatches =
            rejected.flat_map(|it| tally.night.text_mismatches(&it.signature)).collect();
        let is_night = plan.base.is_none() && !plan.cells.is_empty();
        Summary {
            table: Vec::new(),
            accepted: Vec::new(),
            scope: Scope::default(),
            folder: String::new(),
            ends_unix_ms: plan.ends_unix_ms().filter(|_| state == State::Running),
            text_mismatches,
            known_file: None,
            known_text: updated(&tally.known().text, &edits, now_unix_ms).filter(|_| is_night),
            known_suspect_runs: Criteria::known_suspect_runs(tally),
            has_edits: !edits.is_empty(),
            known_source: tally.known().path.clone(),
            change: ChangeSummary::new(plan, tally, criteria, outcome),
            causes,
            memory: Memory { case_runs: case_runs(tally), ..comparison.memory },
            caveats: tally.caveats.clone(),
            ok: tally.ok,
            ok_under_faults: tally.ok_under_faults,
            disruption: tally.disruption,
            faults,
            unchecked_properties: unchecked.flatten().collect(),
            format: SUMMARY_FORMAT,
            state,
            outcome: outcome.as_str(),
            exit_code: outcome.exit_code(),
            began_unix_ms: plan.began_unix_ms,
            updated_unix_ms: now_unix_ms,
            runs: tally.counts.runs,
            planned: if state == State::Merged { plan.runs } else { plan.shard_runs() },
            violations: tally.counts.failed,
            undecided: tally.counts.undecided,
            vacuous_branches: Criteria::searched_runs(tally),
            ineffective_runs: criteria.ineffective_runs(tally),
            known_runs: tally.accepted_runs(today),
            untested_runs: tally.untested_runs(),
            unexamined: tally.unexamined.clone(),
            fixed_runs: tally.runs_in(|key, it| {
                plan.base.is_none() && !key.is_known && tally.counting(it, today) == 0
            }),
            cpu_ms: tally.cpu_ms,
            cpu_shares: tally.costs.shares(),
            undecided_max: criteria.undecided_max,
            undecided_reason: unproven
                .or_else(|| criteria.unmet(tally, extent, today))
                .filter(|_| outcome == Outcome::Undecided),
            stopped_early,
            problem: None,
            harness_failures: tally.counts.harness_failed,
            harness_failure: tally.harness_failures.as_ref().map(|set| names.example(set)),
            cancelled_run: tally
                .suspect_cancelled_run()
                .map(|first| names.example(&RunSet { count: 1, first })),
            groups,
            undecided_groups,
            known_failures: KnownSummary::all(tally, &comparison.absent, now_unix_ms),
            cells_undecided: tally.cells_undecided(),
            system_names: plan
                .cells
                .iter()
                .map(|it| results::system_name(&it.scenario.system).to_owned())
                .collect(),
            modes: plan.cells.iter().map(|it| it.scenario.mode.to_string()).collect(),
            workloads: plan.cells.iter().map(|it| it.scenario.workload.clone()).collect(),
            bugs: plan.cells.iter().flat_map(|it| it.scenario.bug.clone()).collect(),
            settings: plan.cells.iter().map(|it| main_settings(&it.scenario)).collect(),
            cells: (0..plan.cells.len()).map(|cell| names.cell(cell, tally)).collect(),
            systems: systems.collect(),
            exercised: tally.exercised.as_ref().map(Coverage::report),
            code_coverage: tally.code_coverage.report(),
            is_searched: plan.searches().any(|it| it != Search::Random)
                || !plan.profiles.is_empty(),
            episodes: None,
            sequences: None,
            varied_cases: tally.varied_cases.clone(),
            functions: Arc::clone(&tally.code_coverage),
            raft_suite: SuiteSummary::new(plan, tally),
        }
    }

    /// The summary of a soak or merge that failed with a configuration error.
    pub fn not_started(why: &str, state: State, now_unix_ms: u64, criteria: Criteria) -> Summary {
        let tally = Tally::new(0, Known::default());
        Summary::new(&Plan::empty(now_unix_ms), &tally, state, now_unix_ms, criteria)
            .ended_by(&Problem { exit_code: exit_code::USAGE, text: why.to_owned() })
    }

    /// Adds a problem, which may worsen the outcome.
    #[must_use]
    pub fn ended_by(self, problem: &Problem) -> Summary {
        let exit_code = exit_code::worst(self.exit_code, problem.exit_code);
        Summary {
            outcome: Outcome::of(exit_code).as_str(),
            exit_code,
            undecided_reason: self.undecided_reason.filter(|_| exit_code == exit_code::UNKNOWN),
            problem: Some(problem.text.clone()),
            change: self.change.map(|it| it.with_outcome(Outcome::of(exit_code))),
            ..self
        }
    }

    /// The command that reproduces a run, given the soak's directory.
    pub fn command(&self, run: &Example, folder: &Path) -> Option<String> {
        let cell =
            self.cells.iter().find(|cell| cell.name == run.cell && run.experiment.is_none())?;
        let scenario = shown(folder.join(run.scenario.as_ref().unwrap_or(&cell.scenario)));
        let seed = run.scenario.as_ref().map_or(format!(" --seed {}", run.seed), |_| String::new());
        Some(format!("whitewater run {}{seed}", quoted(&scenario)))
    }

    /// What the soak did with the Raft suite, if anything.
    pub fn suite_headline(&self) -> Option<String> {
        let (runs, cases) = (self.varied_cases.values().sum(), self.varied_cases.len() as u64);
        let varied = || format!("{} varied {}", plural(runs, "run"), plural(cases, "case"));
        self.raft_suite.as_ref().map(SuiteSummary::headline).or_else(|| (runs > 0).then(varied))
    }

    /// Every run that the summary cites.
    pub fn examples(&self) -> impl Iterator<Item = &Example> {
        let patterns = self.groups.iter().flat_map(|it| &it.patterns).map(|it| &it.first);
        let undecided = self.undecided_groups.iter().map(|it| &it.first);
        let failures = self.groups.iter().map(|it| &it.first);
        failures
            .chain(patterns)
            .chain(undecided)
            .chain(&self.harness_failure)
            .chain(&self.cancelled_run)
    }

    pub fn to_json(&self) -> String {
        let mut text = serde_json::to_string_pretty(self).expect("a summary has string keys");
        text.push('\n');
        text
    }
}

/// `shrink` checks neither thresholds nor the expectation of a case, which needs its script.
pub fn can_shrink(failure: &Signature) -> bool {
    !Thresholds::NAMES.contains(&failure.check()) && !failure.is_of(RAFT_SUITE)
}

fn main_settings(Settings { nodes, clients, time_limit, faults, .. }: &Settings) -> String {
    format!(
        "--nodes {nodes} --clients {clients} --time-limit {time_limit} --faults {}",
        faults.join(",")
    )
}

/// The runs of each case in this soak and the earlier ones.
fn case_runs(tally: &Tally) -> BTreeMap<String, u64> {
    let mut all = tally.night.earlier.as_ref().map_or_default(|it| it.case_runs.clone());
    let before = all.clone();
    for (id, runs) in tally.cells.iter().flat_map(|cell| cell.cases.runs()) {
        let sum = before.get(&id).map_or(runs, |it| it.saturating_add(runs));
        all.entry(id).and_modify(|it| *it = sum.max(*it)).or_insert(sum);
    }
    all
}

fn stopped_early(plan: &Plan, runs: u64, state: State) -> Option<String> {
    let cause = match state {
        State::Running | State::Merged => return None,
        State::Ended => "it ran out of time and stopped early",
        State::Stopped => "it was stopped early by a signal or an error",
        State::Interrupted => "it was interrupted and stopped early",
    };
    match (plan.shard_runs(), plan.length) {
        (Some(all), _) => (runs < all).then(|| format!("{cause}, after {runs} of {all} runs")),
        (None, Some(length)) if state != State::Ended => {
            Some(format!("{cause}, before its {length} were over"))
        }
        (None, _) => None,
    }
}

#[cfg(test)]
pub mod tests;
