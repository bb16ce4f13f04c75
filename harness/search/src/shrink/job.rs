//! The input of shrinking: the failing run or scenario, and the limits of the search.

use std::ops::Range;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::host::cpu_meter::CpuMeter;
use cluster::manifest::Manifest;
use judge::signature::{RAFT_SUITE, Signature};
use results::scenario::Mark;
use results::{PartialSettings, RunDir, RunVerdict, Settings};

use super::shrinker::Progress;
use crate::executor;
use crate::executor::frontend::Frontend;
use crate::executor::launcher::{Launcher, recurrences};
use crate::run::Prepared;

/// The default time budget for nodes that implement the lockstep protocol.
pub const BUDGET: Duration = Duration::from_mins(1);
/// The default budget in real time and under the tracer, where a run takes seconds.
const SLOW_BUDGET: Duration = Duration::from_mins(10);

/// The failure could not be reproduced; exit code 3.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct NotReproduced(pub String);

/// Shows progress until it is dropped.
pub type Display = Box<dyn Fn(&Progress) + Sync>;

/// A run directory, with its manifest and its verdict.
pub struct RecordedRun {
    pub run: RunDir,
    pub manifest: Manifest,
    pub verdict: RunVerdict,
}

/// The scenario or run to shrink.
pub struct Target {
    pub scenario: Settings,
    /// The failing run, unless the target is a scenario file.
    pub run: Option<RecordedRun>,
    /// The failures of the run, or the one in the scenario's `[expect]`.
    pub violated: Vec<Signature>,
}

impl Target {
    /// The run with its faults and operations scripted, or else the scenario.
    pub fn scripted(&self) -> Settings {
        let run = self.run.as_ref().filter(|_| self.scenario.episodes().is_empty());
        let scripted = run.and_then(|it| super::explicit::of_run(&it.run, &it.manifest).ok());
        scripted.unwrap_or_else(|| self.scenario.clone())
    }
}

/// Measures how much of a budget is spent.
#[derive(Clone, Copy)]
pub struct Stopwatch {
    wall: Instant,
    /// Counts CPU time instead, but at least this share of the wall-clock time.
    cpu: Option<(CpuMeter, f64)>,
}

impl Stopwatch {
    pub fn since(wall: Instant) -> Stopwatch {
        Stopwatch { wall, cpu: None }
    }

    /// For a budget of CPU time that must be spent `within` a wall-clock time.
    pub fn of_cpu(budget: Duration, within: Duration) -> Stopwatch {
        let share = budget.div_duration_f64(within.max(Duration::from_secs(1)));
        Stopwatch { wall: Instant::now(), cpu: Some((CpuMeter::start(), share)) }
    }

    pub fn elapsed(&self) -> Duration {
        let wall = self.wall.elapsed();
        self.cpu.map_or(wall, |(meter, share)| meter.elapsed().max(wall.mul_f64(share)))
    }

    /// When the budget is spent at the latest.
    pub fn deadline(&self, budget: Duration) -> Instant {
        let slowed =
            self.cpu.filter(|(_, share)| *share > 0.0).map(|(_, share)| budget.div_f64(share));
        self.wall + slowed.unwrap_or(budget)
    }
}

/// One invocation of `shrink`.
pub struct Job<'a> {
    pub frontend: &'a dyn Frontend,
    /// Creates the display for a check, a start time and a budget.
    pub display: fn(&str, Stopwatch, Duration) -> Display,
    pub check: Option<&'a Signature>,
    /// Seeds to search, if there is no failing lockstep run yet.
    pub seeds: &'a Range<u64>,
    pub jobs: Option<u32>,
    pub target: &'a Target,
    pub prepared: &'a Prepared,
    /// Runs candidates. Each phase copies it with its own stop condition.
    pub launcher: Launcher<'a>,
    /// The scenario file to write.
    pub out: &'a Path,
    /// The expected result of that scenario as a regression test.
    pub mark: Option<Mark>,
    pub began: Stopwatch,
    pub budget: Option<Duration>,
    pub is_interrupted: &'a (dyn Fn() -> bool + Sync),
}

impl Job<'_> {
    /// The requested time budget, or the backend's default.
    pub fn budget(&self) -> Duration {
        let backend = self.prepared.backend();
        let is_slow = !backend.is_deterministic() || backend.is_traced();
        self.budget.unwrap_or(if is_slow { SLOW_BUDGET } else { BUDGET })
    }

    /// Parallel runs in lockstep.
    pub fn workers(&self) -> usize {
        self.jobs.map_or_else(executor::processors, |jobs| jobs as usize)
    }

    /// Whether the user has interrupted, or no more than `reserve` of the budget remains.
    pub fn is_over(&self, reserve: Duration) -> bool {
        (self.is_interrupted)() || self.began.elapsed() + reserve >= self.budget()
    }

    /// The scenario with the mark for the output file: its expected result as a regression test.
    pub fn marked(&self, scenario: &Settings) -> Settings {
        // A seeded bug gets no default mark: `run --regressions` tests it with and without the bug.
        let default = self.target.scenario.bug.is_empty().then_some(Mark::MustFail);
        Settings { mark: self.mark.or(self.target.scenario.mark).or(default), ..scenario.clone() }
    }

    /// The failure to preserve, if it is known yet.
    pub fn check(&self) -> Option<Signature> {
        self.check.cloned().or_else(|| self.choose(&self.target.violated))
    }

    /// Selects the failure to preserve: one that the seeded bug is expected to cause, or else the
    /// first.
    pub fn choose(&self, violated: &[Signature]) -> Option<Signature> {
        let properties = self.prepared.properties(&self.target.scenario.bug);
        let is_seeded = |found: &&Signature| properties.iter().any(|check| found.is_of(check));
        violated.iter().find(is_seeded).or(violated.first()).cloned()
    }
}

/// Reads a run directory or a scenario file.
pub fn target(path: &Path) -> Result<Target, String> {
    let text = |error: results::Error| error.to_string();
    if path.is_dir() {
        let run = RunDir::open(path).map_err(text)?;
        let manifest = Manifest::read(&run.manifest()).map_err(text)?;
        let verdict = match judge::stored_verdict(&run) {
            Ok(verdict) => verdict,
            Err(_) => judge::run_dir(&run, judge::Options::default())
                .map_err(|error| error.to_string())?,
        };
        let mut violated = recurrences(&verdict);
        if violated.is_empty() {
            return Err(format!("run {} violates nothing: there is nothing to shrink", run.id()));
        }
        violated.retain(|it| !it.is_of(RAFT_SUITE));
        if violated.is_empty() {
            let why = "which needs the whole script of its case: use `replay`";
            return Err(format!("run {} violates only `{RAFT_SUITE}`, {why}", run.id()));
        }

        let scenario =
            Settings { seed: Some(manifest.seed), case: None, ..manifest.scenario.clone() };
        return Ok(Target {
            scenario,
            run: Some(RecordedRun { run, manifest, verdict }),
            violated,
        });
    }
    let scenario = PartialSettings::read(path).and_then(crate::run::resolve).map_err(text)?;
    let violated = Vec::from_iter(crate::regressions::expected(&scenario, path)?);
    // A case without its script has yet to be run. One with it is only a script to the passes.
    let scenario = Settings { case: scenario.case.filter(|it| it.attempt.is_some()), ..scenario };
    Ok(Target { scenario, run: None, violated })
}
