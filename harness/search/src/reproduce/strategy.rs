//! Runs candidate scenarios until one shows the history's anomaly or the budget ends.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use cluster::host::cpu_meter::CpuMeter;
use cluster::host::scratch::Scratch;
use judge::HistoryRules;
use judge::causes::findings;
use judge::finding::Finding;
use judge::signature::Signature;
use judge::triage::known::Known;
use judge::triage::trial::Wanted;
use results::fault_log::read_fault_log;
use results::history::HistorySource;
use results::{CheckVerdict, Overall, RunDir, RunVerdict, Settings, vacuity};
use tokio::runtime::Handle;

use super::candidates::Tactic;
use super::turns::{SoakRuns, Turns};
use super::{Anomaly, Reproduction, subject};
use crate::executor::frontend::{Frontend, usage};
use crate::executor::interrupts::Interrupts;
use crate::executor::launcher::{Launcher, Unwatched};
use crate::executor::{Strategy, execute, processors};
use crate::guide::{Lesson, Origin};
use crate::known;
use crate::run::{Finished, Prepared, RunResult, UsageError};

/// The search is abandoned after this many consecutive attempts without a verdict.
const FAILURES_MAX: u32 = 8;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// The bounds of a search.
#[derive(Clone, Copy)]
pub struct Limits {
    pub budget: Duration,
    pub runs: Option<u32>,
    pub jobs: Option<u32>,
}

/// A run with a violation.
pub struct Hit {
    pub run: RunDir,
    pub verdict: Box<RunVerdict>,
    pub tactic: Tactic,
    pub case: Option<String>,
    pub found: Vec<Anomaly>,
    pub relation: Relation,
}

/// What a run's violation has to do with the history's.
#[derive(Clone, Debug, PartialEq)]
pub enum Relation {
    SameKind,
    /// It has a finding that explains the anomaly, with this signature.
    Explains(Signature),
    Unrelated,
}

#[derive(Default)]
pub struct Outcome {
    /// Runs with a verdict.
    pub runs: u32,
    /// Runs whose verdict is `unknown`.
    pub inconclusive: u32,
    /// Why the last of those is undecided.
    pub last_doubt: Option<String>,
    /// The faults that took effect in the runs without a violation, by group.
    pub faults: BTreeMap<String, u64>,
    /// The operations of the runs without a violation: those that succeeded, and all.
    pub operations: [u64; 2],
    /// Attempts without a verdict.
    pub failed: u32,
    pub last_failure: Option<String>,
    pub has_harness_failure: bool,
    /// Runs with only known failures, and the signatures of those.
    pub known: u32,
    pub known_signatures: BTreeSet<Signature>,
    /// The cases of the Raft suite that were tried, and whether a run's records confirm them.
    pub cases: BTreeMap<String, bool>,
    pub hit: Option<Hit>,
}

impl Outcome {
    /// Adds a run without a violation, or with only known ones.
    fn count(&mut self, run: &RunDir, verdict: &RunVerdict) {
        self.runs += 1;
        for (sum, name) in self.operations.iter_mut().zip(["ok", "operations"]) {
            *sum += verdict.stats.get(name).and_then(|it| it.as_u64()).unwrap_or(0);
        }

        let events = read_fault_log(&run.faults()).map_or_default(|it| it.records);
        for count in vacuity::count_faults(&events).iter().filter(|it| it.effective > 0) {
            *self.faults.entry(vacuity::kind_of(&count.fault).into()).or_default() +=
                count.effective;
        }

        self.known += u32::from(verdict.verdict == Overall::Violation);
        self.known_signatures.extend(findings(verdict).into_iter().map(|it| it.signature));
        if verdict.verdict == Overall::Unknown {
            self.inconclusive += 1;
            let undecided = verdict.checks.iter().find(|it| it.verdict == CheckVerdict::Unknown);
            self.last_doubt = undecided.map(|it| format!("{}: {}", it.label(), it.reason));
        }
    }
}

struct Attempt {
    tactic: Tactic,
    origin: Origin,
    scenario: Settings,
}

struct AttemptResult {
    tactic: Tactic,
    origin: Origin,
    finished: Result<Finished, UsageError>,
}

struct Search<'a> {
    reproduction: &'a Reproduction,
    known: &'a Known,
    turns: Turns,
    soak: SoakRuns,
    cpu: CpuMeter,
    first_seed: u64,
    runs_left: u32,
    failures_in_a_row: u32,
    is_done: bool,
    began: Instant,
    budget: Duration,
    interrupts: &'a Interrupts,
    frontend: &'a dyn Frontend,
    shown: Instant,
    outcome: Outcome,
}

impl Search<'_> {
    fn should_stop(&self) -> bool {
        self.is_done || self.interrupts.was_signalled() || self.began.elapsed() >= self.budget
    }

    fn fail(&mut self, why: String) {
        self.outcome.failed += 1;
        self.outcome.last_failure = Some(why);
        self.failures_in_a_row += 1;
        self.is_done |= self.failures_in_a_row >= FAILURES_MAX;
    }
}

impl Strategy for Search<'_> {
    type Job = Attempt;
    type Output = AttemptResult;

    fn next(&mut self) -> Option<Self::Job> {
        self.runs_left = self.runs_left.checked_sub(1).filter(|_| !self.should_stop())?;
        let (tactic, nth) = self.turns.begin();
        // Each tactic counts from the first seed, so the ordinary runs have the seeds of a soak.
        let seed = self.first_seed.wrapping_add(nth.into());
        let (origin, scenario) = match tactic {
            Tactic::Case | Tactic::Random => {
                self.soak.next(tactic == Tactic::Case, nth.into(), seed)
            }
            _ => {
                let scenario = self.reproduction.candidates.scenario(tactic, seed, nth as usize);
                (Origin::fresh(seed), scenario)
            }
        };
        Some(Attempt { tactic, origin, scenario })
    }

    fn observe(&mut self, AttemptResult { tactic, origin, finished }: Self::Output) {
        self.turns.end(tactic, self.cpu.elapsed());
        let finished = match finished {
            Ok(finished) => finished,
            Err(UsageError(why)) => return self.fail(why),
        };
        let lesson = Lesson::of(&finished, &origin, &self.reproduction.prepared);
        self.soak.learn(&origin, &lesson);
        if let Some(id) = origin.case.clone() {
            *self.outcome.cases.entry(id).or_default() |= finished.case_missed().is_none();
        }

        let Finished { run_dir: run, result, .. } = finished;
        match result {
            _ if self.is_done || lesson.unserved_size.is_some() => {}
            RunResult::Judged(verdict) if verdict.verdict == Overall::Violation => {
                self.failures_in_a_row = 0;
                let Some((found, relation)) = self.reproduction.compare(&run, &verdict, self.known)
                else {
                    self.outcome.count(&run, &verdict);
                    let _ = fs::remove_dir_all(run.path());
                    return;
                };

                self.outcome.runs += 1;
                self.is_done = relation != Relation::Unrelated;
                if self.is_done || self.outcome.hit.is_none() {
                    let case = origin.case;
                    self.outcome.hit = Some(Hit { run, verdict, tactic, case, found, relation });
                    return;
                }
            }
            // The run was interrupted.
            _ if self.should_stop() => {}
            RunResult::Judged(verdict) if verdict.harness_failures.is_empty() => {
                self.outcome.count(&run, &verdict);
                self.failures_in_a_row = 0;
            }
            RunResult::Judged(verdict) => {
                self.outcome.has_harness_failure = true;
                self.fail(verdict.harness_failures[0].reason.clone());
            }
            RunResult::NeverServed(why) => self.fail(why),
            RunResult::Unsupported(why) => {
                self.fail(why);
                self.is_done |= self.outcome.runs == 0;
            }
        }
        let _ = fs::remove_dir_all(run.path());
    }

    fn tick(&mut self) {
        if self.should_stop() {
            self.interrupts.end_runs_from(0);
        } else if self.shown.elapsed() >= PROGRESS_INTERVAL {
            self.shown = Instant::now();
            let other = self.outcome.hit.as_ref().map_or("", |_| "; found another kind of anomaly");
            self.frontend.step(&format!("runs so far: {}{other}", self.outcome.runs));
        }
    }
}

impl Reproduction {
    /// Searches within the limits. Only the resulting run is kept, in `out`.
    pub fn search(
        &self,
        first_seed: u64,
        Limits { budget, runs, jobs }: Limits,
        known: &Known,
        out: &Path,
        runtime: &Handle,
        frontend: &'static dyn Frontend,
    ) -> Result<Outcome, UsageError> {
        let failed = |error| usage(format!("cannot write to {}: {error}", results::shown(out)));
        // A killed search leaves this directory, which can be deleted.
        fs::create_dir_all(out).map_err(failed)?;
        let scratch =
            tempfile::Builder::new().prefix(".replay-").tempdir_in(out).map_err(failed)?;

        let interrupts = &self.interrupts;
        let began = Instant::now();
        let soak = SoakRuns::new(self, budget / 2)?;
        let mut search = Search {
            reproduction: self,
            known,
            turns: Turns::new(&self.candidates.tactics(), soak.has_suite()),
            soak,
            cpu: CpuMeter::start(),
            first_seed,
            runs_left: runs.unwrap_or(u32::MAX),
            failures_in_a_row: 0,
            is_done: false,
            began,
            budget,
            interrupts,
            frontend,
            shown: began,
            outcome: Outcome::default(),
        };

        let workers = if self.prepared.backend().is_deterministic() { processors() } else { 1 };
        let workers = jobs.map_or(workers, |it| it as usize);
        execute(&mut search, workers, |Attempt { tactic, origin, scenario }| {
            let seed = origin.seed;
            let run = |it: Prepared| {
                runtime.block_on(it.run(
                    seed,
                    scratch.path(),
                    interrupts.receiver(seed),
                    &mut Unwatched,
                ))
            };
            AttemptResult { tactic, origin, finished: self.prepare(scenario).and_then(run) }
        });

        let mut outcome = search.outcome;
        if let Some(hit) = &mut outcome.hit {
            let kept = out.join(hit.run.id());
            fs::rename(hit.run.path(), &kept).map_err(failed)?;
            hit.run = RunDir::open(&kept).map_err(usage)?;
            hit.verdict
                .stats
                .insert("directory".into(), hit.run.path().display().to_string().into());
            hit.verdict.write(&hit.run.verdict()).map_err(usage)?;
            hit.run.make_latest(out).map_err(usage)?;
        }
        Ok(outcome)
    }

    /// Prepares a scenario. Fails if it exceeds the system's fault model in a way that the user did
    /// not request.
    fn prepare(&self, scenario: Settings) -> Result<Prepared, UsageError> {
        scenario.check().map_err(usage)?;
        let (prepared, requested) =
            (self.prepared.for_scenario(scenario)?, self.prepared.outside_model());
        if let Some(promise) = prepared.outside_model().iter().find(|it| !requested.contains(it)) {
            return Err(usage(format!("the scenario is outside the fault model (`{promise}`)")));
        }
        Ok(prepared)
    }

    /// The anomalies of a failing run, and their relation to the history's. `None` if all are known.
    fn compare(
        &self,
        run: &RunDir,
        verdict: &RunVerdict,
        known: &Known,
    ) -> Option<(Vec<Anomaly>, Relation)> {
        let rejected =
            known::findings::observe(Some(run), verdict, &Wanted::any_of(&[]), known).rejected;
        let (open, accepted): (Vec<Finding>, _) = findings(verdict)
            .into_iter()
            .partition(|it| known.failure.is_empty() || rejected.contains(&it.signature));
        if rejected.is_empty() {
            return None;
        }

        let has =
            |all: &[Finding], it: &Anomaly| all.iter().any(|found| found.check.name == it.check);
        let mut found = self.anomalies(run, verdict);
        found.retain(|it| has(&open, it) || !has(&accepted, it));

        let cause =
            open.iter().find(|it| self.wanted.iter().any(|wanted| wanted.is_explained_by(it)));
        let relation = match cause {
            _ if self.is_among(&found) => Relation::SameKind,
            Some(cause) => Relation::Explains(cause.signature.clone()),
            None => Relation::Unrelated,
        };
        Some((found, relation))
    }

    /// The signature of the finding that has or explains the history's anomaly, which shrinking must
    /// preserve.
    pub fn signature(&self, hit: &Hit) -> Option<Signature> {
        if let Relation::Explains(cause) = &hit.relation {
            return Some(cause.clone());
        }
        let same = hit.found.iter().find(|it| self.is_among(std::slice::from_ref(it)))?;
        let mut of_check = findings(&hit.verdict);
        of_check.retain(|it| it.check.name == same.check);

        let is_wanted = |signature: &Signature| {
            self.wanted.iter().any(|it| it.names.contains(signature.cause()))
        };
        let named = of_check.iter().find(|it| is_wanted(&it.signature));
        named.or(of_check.first()).map(|it| it.signature.clone())
    }

    /// The anomalies of a scenario's run, if it has some but not the history's. A signature does not
    /// tell a stale read of a log from a lost write, so shrinking may turn one into the other.
    pub fn others_in(&self, scenario: Settings, runtime: &Handle) -> Option<Vec<Anomaly>> {
        let scratch = Scratch::new("reproduce").ok()?;
        let prepared = self.prepare(scenario.clone()).ok()?;
        let finished = Launcher::new(&prepared, scratch.path(), runtime).run(&scenario)?;

        let RunResult::Judged(verdict) = &finished.result else { return None };
        let found = self.anomalies(&finished.run_dir, verdict);
        (!found.is_empty() && !self.is_among(&found)).then_some(found)
    }

    fn is_among(&self, found: &[Anomaly]) -> bool {
        found.iter().any(|it| self.wanted.iter().any(|wanted| wanted.is_same_kind(it)))
    }

    /// The anomalies of a failing run. The workload's model may differ from the history's, such as
    /// `lock` for `mutex`. The run is then also checked with the history's model.
    fn anomalies(&self, run: &RunDir, verdict: &RunVerdict) -> Vec<Anomaly> {
        let history = HistorySource::path(&run.history());
        let found = subject::of_run(&history, verdict);
        let is_checked = |wanted: &Anomaly| verdict.checks.iter().any(|it| it.name == wanted.check);
        // Use the history's model only if a violation cites operations. Otherwise, for example
        // after a crash, that model may reject behaviour that the system never promised to avoid.
        let cites_operations = || !subject::cited(verdict).is_empty();
        let has_all_checks = self.wanted.iter().all(|it| is_checked(it) || it.is_loss());
        if self.is_among(&found) || !cites_operations() || has_all_checks {
            return found;
        }

        let rules = HistoryRules { init: None, ..self.rules.clone() };
        let again = judge::history_file(&history, &rules, judge::Options::default()).ok();
        again
            .map(|it| subject::of_run(&history, &it))
            .filter(|it| self.is_among(it))
            .unwrap_or(found)
    }
}
