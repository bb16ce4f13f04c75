//! The runs of one regression test: its own seed, its variations, and then other seeds.
//!
//! Any change to a binary or its host can move the schedule, so the recorded seed may pass although
//! the bug remains. The further runs tell that from a fix.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use judge::signature::Signature;
use judge::triage::known::Known;
use judge::triage::recurrence::{Measurement, Presence, Recurrence, needed};
use judge::triage::trial::{Role, Wanted};
use results::scenario::Mark;
use results::{RunDir, Settings, exit_code};

use super::RegressionTest;
use super::row::Row;
use crate::executor::early_stop::Question;
use crate::executor::frontend::Frontend;
use crate::executor::launcher::Launcher;
use crate::known::findings;
use crate::regressions::undecided::Problem;
use crate::regressions::variants::{Judged, Kind, VariationResults, Variations};
use crate::run::RunResult;

/// The default maximum number of runs of a marked real-time scenario, whose failure is
/// intermittent.
const REAL_TIME_RUNS_MAX: u32 = 10;
/// The other seeds that a lockstep scenario without evidence gets.
const SEEDS_WITHOUT_EVIDENCE: u32 = 8;
/// The other seeds of a scenario that failed under none before. They can only show its presence.
const SEEDS_WITHOUT_HOPE: u32 = 40;
/// A test gives up after this many runs for each decided run that it needs.
const ATTEMPTS_PER_RUN: u32 = 4;
/// A test that must fail gives up after this multiple of the passes that show a fix. Whatever its
/// measured rate, chance then makes it miss its bug about once in 10,000 tries, and not once in 300.
const MUST_FAIL_FACTOR: u32 = 3;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(10);

pub struct Series<'a> {
    pub case: &'a RegressionTest,
    pub launcher: Launcher<'a>,
    pub known: Known,
    /// `--repeat`.
    pub times: Option<u32>,
    /// Whether flags change the settings with which the scenario failed.
    pub has_other_settings: bool,
    /// The time after which no other seed starts.
    pub budget: Duration,
    pub began: Instant,
    pub workers: usize,
    pub frontend: &'a dyn Frontend,
}

impl Series<'_> {
    pub fn run(&self) -> Row {
        let (scenario, prepared) = (&self.case.scenario, self.launcher.prepared);
        let is_lockstep = prepared.backend().is_deterministic();
        let evidence = scenario.expect.as_ref().and_then(|it| it.evidence.as_ref());
        let repeats_exactly = is_lockstep
            && evidence.is_some_and(|it| {
                it.schedule == prepared.schedule_version() && it.binaries == prepared.build()
            });
        let expected = if repeats_exactly {
            self.case.expected.clone()
        } else {
            self.case.expected.in_any_build()
        };

        let patterns = Vec::from_iter(scenario.expect.iter().map(|_| expected.clone()));
        let wanted = Wanted { is_test: true, ..findings::wanted(&patterns, prepared) };
        let mut results = VariationResults::new(wanted, self.known.clone());
        let default = if evidence.is_some() { 1 } else { REAL_TIME_RUNS_MAX };
        let is_once = scenario.mark.is_none() || is_lockstep;
        let first = self.own_seed(
            scenario,
            if is_once { 1 } else { self.times.unwrap_or(default) },
            &mut results,
        );
        let mut row = Row { problem: problem_of(&results), ..Row::default() };

        if let (Some(count @ 1..), Some(first)) = (scenario.variants, &first) {
            results = self.vary(first, count, results.recounted(), &mut row);
        }

        // The digests omit libraries and the host, whose changes also move the schedule. So even with
        // equal digests, a pass of the recorded seed needs the support of other seeds.
        let before = evidence.map(Measurement::stored);
        let can_run = row.problem.as_ref().is_none_or(|it| it.code == exit_code::UNKNOWN);
        let needs_seeds = before.is_some() || is_lockstep && scenario.variants.is_none();
        if can_run && needs_seeds && self.is_open(&results) {
            // If a run that repeats exactly has passed, something has changed after all.
            let is_same_build = !repeats_exactly
                && !self.has_other_settings
                && evidence.is_some_and(|it| prepared.has_digests(&it.binaries));
            results = self.other_seeds(&expected, before, results.recounted());
            self.weigh(&results, before, is_same_build, &mut row);
        }
        self.conclude(results, row)
    }

    /// A seeded bug is meant to break the system, in whatever way.
    fn tolerates_others(&self) -> bool {
        !self.case.scenario.bug.is_empty() && self.must_fail()
    }

    fn must_fail(&self) -> bool {
        self.case.scenario.mark != Some(Mark::MustStayFixed)
    }

    /// Whether no run has decided the test yet. Another failure does not say whether a bug that must
    /// occur still does.
    fn is_open(&self, results: &VariationResults) -> bool {
        results.first_recurrence.is_none() && (results.unexpected.is_empty() || self.must_fail())
    }

    /// Runs a scenario as it is, until it fails. Returns its first run.
    fn own_seed(
        &self,
        scenario: &Settings,
        times: u32,
        results: &mut VariationResults,
    ) -> Option<RunDir> {
        let mut first = None;
        for _ in 0..times {
            let Some(finished) = self.launcher.run(scenario) else {
                results.undecide(exit_code::USAGE, "it could not be run".to_owned());
                break;
            };
            match &finished.result {
                RunResult::Judged(verdict) => {
                    let run = Judged { verdict, dir: Some(&finished.run_dir), seed: scenario.seed };
                    let role = if first.is_none() { Role::OwnSeed } else { Role::Independent };
                    results.add(Kind::Unchanged, role, run);
                }
                RunResult::NeverServed(why) => results.never_served(why),
                RunResult::Unsupported(why) => results.undecide(exit_code::USAGE, why.clone()),
            }

            first.get_or_insert(finished.run_dir);
            if !self.is_open(results) {
                break;
            }
        }
        first
    }

    fn vary(
        &self,
        first: &RunDir,
        count: u32,
        mut results: VariationResults,
        row: &mut Row,
    ) -> VariationResults {
        let variations = match Variations::of(&self.case.scenario, first, None) {
            Ok(variations) => variations,
            Err(error) => {
                row.problem.get_or_insert(Problem {
                    code: exit_code::HARNESS_FAILURE,
                    reason: error.to_string(),
                });
                return results;
            }
        };

        // A variation need not follow the script, but must not be vacuous.
        results.wanted.is_test = false;
        results = variations.measure(0..count, self.workers, results, &self.launcher, |_| true);
        results.wanted.is_test = true;

        let code = results.exit_code(count);
        if !matches!(code, exit_code::VALID | exit_code::VIOLATION) {
            let why = results
                .suspicion
                .as_deref()
                .or(results.undecided_because.as_deref())
                .unwrap_or_default();
            let reason = format!("{} of {count} reruns are undecided: {why}", results.undecided);
            row.problem.get_or_insert(Problem { code, reason });
        }
        row.variants = Some(results.all);
        results
    }

    fn is_late(&self) -> bool {
        self.began.elapsed() >= self.budget
    }

    /// Runs other seeds, until one fails or the failure is gone.
    fn other_seeds(
        &self,
        expected: &Signature,
        before: Option<Measurement>,
        results: VariationResults,
    ) -> VariationResults {
        let factor = if self.must_fail() && before.is_some() { MUST_FAIL_FACTOR } else { 1 };
        let attempts = match before {
            Some(_) => {
                needed(before).map_or(SEEDS_WITHOUT_HOPE, |it| it * factor * ATTEMPTS_PER_RUN)
            }
            None => SEEDS_WITHOUT_EVIDENCE,
        };
        let should_stop = &|| self.is_late();
        let question = Some(Question { failure: expected, is_cancelled: should_stop });
        let launcher = Launcher { should_stop, question, ..self.launcher };

        let mut shown: Option<Instant> = None;
        let goes_on = |results: &VariationResults| {
            let Recurrence { presence, now, needed, .. } = results.recurrence(before);
            let needed = needed.map(|it| it * factor);
            let lacks_passes = presence == Presence::Undecided || needed > Some(now.runs);
            let goes_on = self.is_open(results) && lacks_passes;
            if goes_on && shown.is_none_or(|it| it.elapsed() >= PROGRESS_INTERVAL) {
                shown = Some(Instant::now());
                let all = before.and(needed).unwrap_or(attempts + 1);
                self.frontend
                    .step(&format!("{}: {} of {all} seeds have passed", self.case.name, now.runs));
            }
            goes_on
        };

        // The variations have used the first seeds.
        let first = self.case.scenario.variants.unwrap_or(0).max(1);
        Variations::of_test(&self.case.scenario).measure(
            first..first.saturating_add(attempts),
            self.workers,
            results,
            &launcher,
            goes_on,
        )
    }

    /// Adds what the other seeds show. Without the rate `before`, they can only make the result worse.
    fn weigh(
        &self,
        results: &VariationResults,
        before: Option<Measurement>,
        is_same_build: bool,
        row: &mut Row,
    ) {
        let recurrence = results.recurrence(before);
        let recurrence = if is_same_build { recurrence.on_the_same_build() } else { recurrence };
        row.recurrence = Some(recurrence);

        let code = results.exit_code_for(recurrence.presence);
        let reason = match code {
            exit_code::VIOLATION | exit_code::VALID => None,
            _ if results.suspicion.is_some() => results.suspicion.clone(),
            _ if is_same_build => Some(format!(
                "{recurrence}: if the fix is elsewhere, remove `binaries` from `[expect.evidence]`"
            )),
            _ if recurrence.has_lookalike => Some(recurrence.to_string()),
            _ if recurrence.needed.is_none() => Some(format!(
                "{recurrence}: shrink it on a build with the bug, with a larger --budget"
            )),
            _ if self.is_late() => Some(format!("{recurrence}, but the time ran out (--for)")),
            _ => Some(format!(
                "{recurrence}, and {} were undecided: {}",
                results.undecided,
                results.undecided_because.as_deref().unwrap_or_default()
            )),
        };
        let has_failed = [exit_code::VIOLATION, exit_code::HARNESS_FAILURE].contains(&code);
        if has_failed || before.is_some() || recurrence.has_lookalike {
            let code = exit_code::worst(code, exit_code::UNKNOWN);
            row.problem = reason.map(|reason| Problem { code, reason });
        }
    }

    fn conclude(&self, results: VariationResults, row: Row) -> Row {
        let RegressionTest { name, scenario, expected } = self.case;
        let without = (scenario.mark.is_none() && !scenario.bug.is_empty()).then(|| {
            let mut results = VariationResults::new(Wanted::default(), self.known.clone());
            self.own_seed(&Settings { bug: Vec::new(), ..scenario.clone() }, 1, &mut results);
            results
        });

        let all = [&results].into_iter().chain(&without);
        for note in BTreeSet::from_iter(all.flat_map(|it| &it.text_mismatches)) {
            self.frontend.note(&format!("{name}: {note}"));
        }

        let counts = !self.tolerates_others();
        let regression = results
            .first_recurrence
            .as_ref()
            .filter(|_| scenario.mark == Some(Mark::MustStayFixed));
        let run = regression
            .or(results.first_unexpected.as_ref().filter(|_| counts))
            .or_else(|| without.as_ref()?.first_recurrence.as_ref());

        let row = Row {
            name: name.clone(),
            mark: scenario.mark,
            expected: scenario.expect.iter().map(|it| it.violation.as_str()).collect(),
            signature: expected.clone(),
            found: violated(&results, scenario.mark.is_none()),
            is_found: results.first_recurrence.is_some(),
            without_bug: without.as_ref().map(|it| violated(it, true)),
            run: run.cloned(),
            signatures: results.signatures,
            other_failures: results.other_failures,
            unexpected: results.unexpected.into_iter().filter(|_| counts).collect(),
            problem: row.problem.clone().or(results.suspicion.map(Problem::unknown)),
            ..row
        };
        row.concluded()
    }
}

/// Why the recorded seed decided nothing. In real time, a trigger need not fire in every run.
fn problem_of(results: &VariationResults) -> Option<Problem> {
    let code = results.worst_undecided;
    let reason = results
        .undecided_because
        .clone()
        .filter(|_| results.all.runs == 0 || code != exit_code::UNKNOWN)?;
    Some(Problem { code, reason })
}

/// The violated checks, unless every failure is known. With `must_run`, a system that never served
/// has a placeholder, so that the test fails too.
fn violated(results: &VariationResults, must_run: bool) -> Vec<String> {
    if must_run && results.worst_undecided == exit_code::USAGE {
        return vec!["(not run)".to_owned()];
    }
    let has_failed = results.first_recurrence.is_some() || !results.signatures.is_empty();
    results.violated.iter().filter(|_| has_failed).cloned().collect()
}
