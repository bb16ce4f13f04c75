//! Regression tests: saved scenarios with an expected result.
//!
//! A scenario's `mark` says whether it must fail or stay fixed. An unmarked scenario must fail, and
//! if it enables seeded bugs, it must violate nothing without them.
//!
//! On the recorded build, the recorded seed shows the failure. If it does not, something has
//! changed, and [`super::recurrence`] decides from other seeds.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use results::scenario::{Mark, Overrides};
use results::{Check, CheckVerdict, Overall, PartialSettings, RunDir, Settings, exit_code};
use serde::Serialize;
use tokio::runtime::Handle;

use super::early_stop::Question;
use super::executor;
use super::recurrence::{Presence, Recurrence, needed};
use super::statistics::Rate;
use super::undecided::{Problem, undecided};
use super::variants::Variations;
use crate::host::cpu_meter::CpuMeter;
use crate::host::scratch::Scratch;
use crate::judge::REGRESSION;
use crate::judge::signature::{Signature, causes};
use crate::run::{Prepared, RunResult, UsageError};
use crate::search::launcher::{Launcher, violations};
use crate::words::plural;

/// The default maximum number of runs of a marked real-time scenario, whose failure is
/// intermittent.
const REAL_TIME_RUNS_MAX: u32 = 10;
/// The other seeds that a lockstep scenario without evidence gets.
const SEEDS_WITHOUT_EVIDENCE: u32 = 8;
/// The other seeds of a scenario that failed under none before. They can only show its presence.
const SEEDS_WITHOUT_HOPE: u32 = 40;
/// A test gives up after this many runs for each decided run that it needs.
const ATTEMPTS_PER_RUN: u32 = 4;
/// The default time for the other seeds of one scenario.
const BUDGET: Duration = Duration::from_mins(10);

/// The note about a scenario that passed without a usable rate.
pub const WEAK_EVIDENCE: &str = "no failure rate is stored, so a pass may be chance: the file may \
                                 come from another version of whitewater or of the system. To add \
                                 the evidence, run `whitewater shrink FILE` on a build with the \
                                 bug, and keep the result";

/// The result of a regression test.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The stem of the scenario's file name.
    pub name: String,
    /// The expected result; null if the scenario has no mark.
    pub mark: Option<Mark>,
    /// The check that the scenario is known to violate.
    pub expected: String,
    /// The signature of the expected failure, or only the name of its check.
    pub signature: Signature,
    /// The violated checks.
    pub found: Vec<String>,
    /// The signatures of its failures.
    pub signatures: BTreeSet<Signature>,
    /// The checks violated without its seeded bugs; null if it has no seeded bug, or has a mark.
    pub without_bug: Option<Vec<String>>,
    /// The failure rate of its variations, if it has `variants`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variants: Option<Rate>,
    /// What other seeds showed, if the recorded one did not fail.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    /// The number of those seeds with each other failure.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub other_failures: BTreeMap<Signature, u32>,
    /// Whether the expected failure occurred.
    pub is_found: bool,
    /// Whether [`WEAK_EVIDENCE`] applies.
    pub lacks_evidence: bool,
    /// Whether the test passed.
    pub ok: bool,
    /// Why the test is undecided, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
}

/// The combined findings of a scenario's runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Observed {
    violated: Vec<String>,
    signatures: BTreeSet<Signature>,
    /// Whether the expected failure was found.
    is_found: bool,
    /// Why the expected check is undecided, if it is.
    problem: Option<Problem>,
    /// For a `must-stay-fixed` scenario: why no run followed its script.
    untested: Option<String>,
    recurrence: Option<Recurrence>,
    other_failures: BTreeMap<Signature, u32>,
}

impl Observed {
    /// The findings of one run, compared with the expected failure.
    fn of(result: Option<&RunResult>, expected: &Signature) -> Observed {
        let problem = |code: u8, reason: &str| Observed {
            problem: Some(Problem { code, reason: reason.to_owned() }),
            ..Observed::default()
        };
        match result {
            None => problem(exit_code::USAGE, "it could not be run"),
            Some(RunResult::NeverServed(why) | RunResult::Unsupported(why)) => {
                problem(exit_code::USAGE, why)
            }
            Some(RunResult::Judged(verdict)) => {
                let is_untested =
                    |it: &&Check| it.name == REGRESSION && it.verdict == CheckVerdict::Unknown;
                Observed {
                    violated: violations(verdict),
                    signatures: causes(verdict).into_iter().map(|it| it.signature).collect(),
                    is_found: expected.find(verdict).is_some()
                        || expected.check().is_empty() && verdict.verdict == Overall::Violation,
                    problem: undecided(verdict, expected.check()),
                    untested: verdict.checks.iter().find(is_untested).map(|it| it.reason.clone()),
                    ..Observed::default()
                }
            }
        }
    }

    /// Adds the results of the scenario's variations, and returns their failure rate.
    fn vary(
        &mut self,
        scenario: &Settings,
        checks: &[Signature],
        run: &RunDir,
        count: u32,
        workers: usize,
        launcher: &Launcher<'_>,
    ) -> Option<Rate> {
        let variations = match Variations::of(scenario, run, None) {
            Ok(variations) => variations,
            Err(error) => {
                let (code, reason) = (exit_code::HARNESS_FAILURE, error.to_string());
                self.problem.get_or_insert(Problem { code, reason });
                return None;
            }
        };
        let tally = variations.measure(0..count, workers, checks, launcher, |_| true);
        self.is_found |= tally.all.failed > 0;
        self.add_violations(&tally.violated);

        let code = tally.exit_code(count);
        if !matches!(code, exit_code::VALID | exit_code::VIOLATION) {
            let why = tally.undecided_because.unwrap_or_default();
            let reason = format!("{} of {count} variations are undecided: {why}", tally.undecided);
            self.problem.get_or_insert(Problem { code, reason });
        }
        Some(tally.all)
    }

    fn add_violations(&mut self, checks: &BTreeSet<String>) {
        let known = BTreeSet::from_iter(self.violated.clone());
        self.violated.extend(checks - &known);
    }

    /// Runs other seeds, until the failure recurs or is gone. Without the rate `before`, only a
    /// recurrence changes the result.
    fn try_other_seeds(
        &mut self,
        scenario: &Settings,
        checks: &[Signature],
        before: Option<Rate>,
        workers: usize,
        launcher: &Launcher<'_>,
    ) {
        let attempts = match before {
            Some(_) => needed(before).map_or(SEEDS_WITHOUT_HOPE, |it| it * ATTEMPTS_PER_RUN),
            None => SEEDS_WITHOUT_EVIDENCE,
        };
        let tally = Variations::of_test(scenario).measure(
            1..attempts + 1,
            workers,
            checks,
            launcher,
            |it| Recurrence::of(before, it.all).presence == Presence::Undecided,
        );
        let lookalikes =
            tally.count_others(|other| checks.iter().any(|it| it.check() == other.check()));
        let recurrence = Recurrence::of(before, tally.all).despite_lookalikes(lookalikes);

        let code = tally.exit_code_for(recurrence.presence);
        let problem = match (code, &tally.undecided_because) {
            (exit_code::VIOLATION | exit_code::VALID, _) => None,
            _ if recurrence.has_lookalike => Some(recurrence.to_string()),
            _ if recurrence.needed.is_none() => Some(format!(
                "{recurrence}: shrink it on a build with the bug, with a larger --budget"
            )),
            _ if (launcher.should_stop)() => {
                Some(format!("{recurrence}, but the time ran out (--for)"))
            }
            (_, why) => Some(format!(
                "{recurrence}, and {} were undecided: {}",
                tally.undecided,
                why.as_deref().unwrap_or_default()
            )),
        };

        self.is_found = code == exit_code::VIOLATION;
        if self.is_found {
            self.add_violations(&tally.violated);
            self.signatures.extend(checks.iter().cloned());
        }
        if self.is_found || before.is_some() || recurrence.has_lookalike {
            let code = exit_code::worst(code, exit_code::UNKNOWN);
            (self.problem, self.untested) = (problem.map(|reason| Problem { code, reason }), None);
        }
        (self.recurrence, self.other_failures) = (Some(recurrence), tally.other_failures);
    }

    /// The violated checks. If the system never served, returns a placeholder so that the test
    /// fails too.
    fn or_not_run(self) -> Vec<String> {
        match self.problem {
            Some(problem) if problem.code == exit_code::USAGE => vec!["(not run)".to_owned()],
            _ => self.violated,
        }
    }
}

impl Row {
    fn new(case: &RegressionTest, observed: Observed, without: Option<Vec<String>>) -> Row {
        let RegressionTest { name, scenario, expected } = case;
        let untested = observed.untested.map(Problem::unknown);
        let problem = observed.problem.or(untested);
        let ok = match scenario.mark {
            Some(Mark::MustStayFixed) => observed.violated.is_empty() && problem.is_none(),
            _ => observed.is_found && without.as_ref().is_none_or(Vec::is_empty),
        };
        Row {
            name: name.to_owned(),
            mark: scenario.mark,
            expected: scenario.expect.iter().map(|it| it.violation.as_str()).collect(),
            signature: expected.clone(),
            found: observed.violated,
            signatures: observed.signatures,
            without_bug: without,
            variants: None,
            recurrence: observed.recurrence,
            other_failures: observed.other_failures,
            is_found: observed.is_found,
            lacks_evidence: !observed.is_found
                && observed.recurrence.is_none_or(|it| it.before.is_none())
                && problem.is_none(),
            ok,
            problem: problem.filter(|_| !ok),
        }
    }

    /// A false positive or a regression is a violation. An expected failure that did not occur is
    /// only undecided.
    pub fn exit_code(&self) -> u8 {
        if self.ok {
            return exit_code::VALID;
        }
        let has_regressed = self.mark == Some(Mark::MustStayFixed) && !self.found.is_empty();
        let is_false_positive =
            self.without_bug.as_ref().is_some_and(|violated| !violated.is_empty());
        match &self.problem {
            _ if has_regressed || is_false_positive => exit_code::VIOLATION,
            Some(problem) if self.mark.is_some() => problem.code,
            _ => exit_code::UNKNOWN,
        }
    }

    /// The result in one sentence.
    pub fn words(&self) -> String {
        let found = match self.found.is_empty() {
            true => "nothing".to_owned(),
            false if self.signatures.is_empty() => self.found.join(", "),
            false => Vec::from_iter(self.signatures.iter().map(Signature::to_string)).join("; "),
        };

        let (signature, must_pass) = (&self.signature, self.mark == Some(Mark::MustStayFixed));
        let mut text = match &self.problem {
            _ if self.ok && must_pass => "stays fixed".to_owned(),
            _ if self.ok => format!("fails as expected ({signature})"),
            _ if must_pass && self.is_found => {
                format!("was fixed and fails again: it violates {found}")
            }
            _ if must_pass && !self.found.is_empty() => {
                format!("its own failure did not recur, but it violates {found}")
            }
            Some(problem) if must_pass => format!("inconclusive: {}", problem.reason),
            Some(problem) => format!(
                "must violate {signature} (it violates {found}), but is inconclusive: {}",
                problem.reason
            ),
            None if self.mark.is_some() => {
                format!("does not violate {signature} any more (it violates {found})")
            }
            None => format!("must violate {signature}, and violates {found}"),
        };

        match self.recurrence.filter(|_| self.problem.is_none()) {
            Some(it @ Recurrence { before: Some(_), .. }) => text += &format!("; {it}"),
            Some(Recurrence { now, .. }) => {
                text += &format!("; {} of {} other seeds fail", now.failed, now.runs)
            }
            None => {}
        }
        for (failure, count) in &self.other_failures {
            text += &format!("; another failure in {}: {failure}", plural((*count).into(), "run"));
        }
        if let Some(Rate { failed, runs }) = self.variants {
            text += &format!("; {failed} of {runs} variations fail");
        }
        match &self.without_bug {
            Some(violated) if !violated.is_empty() => {
                format!(
                    "{text}. Without its seeded bug the system violates {}",
                    violated.join(", ")
                )
            }
            _ if self.mark == Some(Mark::MustFail) && !self.ok && self.problem.is_none() => {
                format!(
                    "{text}. If the bug is fixed, write mark = \"must-stay-fixed\" into the file"
                )
            }
            _ => text,
        }
    }
}

/// The failure that a scenario file expects, if it has `[expect]`.
///
/// # Errors
/// The table's two keys contradict each other.
pub fn expected(scenario: &Settings, path: &Path) -> Result<Option<Signature>, String> {
    let Some(expect) = &scenario.expect else { return Ok(None) };
    if expect.evidence.as_ref().is_some_and(|it| it.failed > it.runs) {
        return Err(format!(
            "{}: `[expect.evidence]` has more `failed` than `runs`",
            results::shown(path)
        ));
    }

    let signature = Signature::from(expect.signature.as_deref().unwrap_or(&expect.violation));
    match signature.is_of(&expect.violation) {
        true => Ok(Some(signature)),
        false => Err(format!(
            "{}: `[expect]` has the signature `{signature}`, which is no violation of {}",
            results::shown(path),
            expect.violation
        )),
    }
}

/// A regression test.
#[derive(Debug)]
pub struct RegressionTest {
    name: String,
    scenario: Settings,
    /// Empty without `[expect]`.
    expected: Signature,
}

/// Reads the regression tests in a directory, sorted by name.
///
/// # Errors
/// The directory has no scenario, or one is invalid or lacks its seed or expected result.
pub fn read(folder: &Path) -> Result<Vec<RegressionTest>, UsageError> {
    let fail =
        |why: String| UsageError(format!("regression tests in {}: {why}", results::shown(folder)));
    let entries = std::fs::read_dir(folder).map_err(|error| fail(error.to_string()))?;
    let mut paths: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|extension| extension == "toml"));
    paths.sort();
    if paths.is_empty() {
        return Err(fail("no scenario file (*.toml)".to_owned()));
    }
    paths
        .iter()
        .map(|path| {
            let scenario = PartialSettings::read(path)
                .and_then(crate::run::resolve_standalone)
                .map_err(|error| UsageError(error.to_string()))?;
            // A `must-stay-fixed` scenario need not name its original failure.
            let needs_expect = scenario.mark != Some(Mark::MustStayFixed);
            if (needs_expect && scenario.expect.is_none()) || scenario.seed.is_none() {
                let why = format!("{} has no `seed` and `[expect]`", results::shown(path));
                return Err(UsageError(why));
            }
            let name = path.file_stem().map(|stem| stem.to_string_lossy().into_owned());
            let expected = expected(&scenario, path).map_err(UsageError)?.unwrap_or_default();
            Ok(RegressionTest { name: name.unwrap_or_default(), scenario, expected })
        })
        .collect()
}

/// Runs all scenarios, `jobs` runs at a time. Returns their results and their total CPU time.
/// `budget` limits the time of all runs under other seeds.
///
/// # Errors
/// [`UsageError`] as for [`read`], or a system cannot be prepared.
pub fn run(
    folder: &Path,
    system: Option<&str>,
    overrides: &Overrides,
    times: Option<u32>,
    jobs: Option<u32>,
    budget: Option<Duration>,
    runtime: &Handle,
) -> Result<(Vec<Row>, Duration), UsageError> {
    let mut scenarios = read(folder)?;
    for RegressionTest { scenario, .. } in &mut scenarios {
        scenario.apply(overrides);
        if let Some(system) = system {
            system.clone_into(&mut scenario.system);
        }
    }

    let scratch = Scratch::new("regressions")
        .map_err(|error| UsageError(format!("cannot create a temporary directory: {error}")))?;
    let mut prepared: Vec<Prepared> = Vec::new();
    for RegressionTest { name, scenario, .. } in &scenarios {
        // A system is built once.
        let next = match prepared.last().map(|last| last.for_scenario(scenario.clone())) {
            Some(Ok(next)) => next,
            _ => Prepared::new(scenario.clone()).map_err(|error| {
                UsageError(format!(
                    "scenario {name}: {error}; its paths are relative to the working directory, \
                     and --system overrides the system file"
                ))
            })?,
        };
        prepared.push(next);
    }

    let workers = jobs.map_or_else(executor::processors, |jobs| jobs as usize);
    // An explicit `jobs` limit is divided among the scenarios, whose variations run concurrently.
    let variation_workers = if jobs.is_some() { workers / scenarios.len() } else { workers };
    let cpu = CpuMeter::start();
    let (began, waiting) = (Instant::now(), AtomicU32::new(scenarios.len() as u32));
    let rows = executor::map(scenarios.iter().zip(&prepared), workers, |(case, prepared)| {
        // The scenarios that have yet to start share the rest of the budget equally.
        let rounds = waiting.fetch_sub(1, Ordering::Relaxed).div_ceil(workers as u32);
        let share = budget.map_or(BUDGET, |it| it.saturating_sub(began.elapsed()) / rounds);
        let launcher = Launcher::new(prepared, scratch.path(), runtime);
        row(case, times, share, variation_workers.max(1), &launcher)
    });
    Ok((rows, cpu.elapsed()))
}

fn row(
    case: &RegressionTest,
    times: Option<u32>,
    budget: Duration,
    workers: usize,
    launcher: &Launcher<'_>,
) -> Row {
    let (scenario, prepared, began) = (&case.scenario, launcher.prepared, Instant::now());
    let is_lockstep = prepared.backend().is_deterministic();
    let evidence = scenario.expect.as_ref().and_then(|it| it.evidence.as_ref());
    let is_recorded_build = is_lockstep
        && evidence.is_some_and(|it| {
            it.schedule == prepared.schedule_version() && it.binaries == prepared.build()
        });
    let expected =
        &if is_recorded_build { case.expected.clone() } else { case.expected.in_any_build() };
    let checks = Vec::from_iter(scenario.expect.iter().map(|_| expected.clone()));

    let run = |scenario: &Settings| {
        let finished = launcher.run(scenario);
        Observed::of(finished.as_ref().map(|run| &run.result), expected)
    };
    let is_once = scenario.mark.is_none() || is_lockstep;
    let default = if evidence.is_some() { 1 } else { REAL_TIME_RUNS_MAX };
    let times = if is_once { 1 } else { times.unwrap_or(default) };
    let first = launcher.run(scenario);
    let mut observed = Observed::of(first.as_ref().map(|run| &run.result), expected);
    for _ in 1..times {
        if !observed.violated.is_empty() {
            break;
        }
        let next = run(scenario);
        // In real time a trigger need not fire in every run.
        let untested = observed.untested.and(next.untested.clone());
        observed =
            Observed { problem: observed.problem.or(next.problem.clone()), untested, ..next };
    }

    let mut variants = None;
    if let (Some(count), Some(first)) = (scenario.variants.filter(|it| *it > 0), &first) {
        variants = observed.vary(scenario, &checks, &first.run_dir, count, workers, launcher);
    }

    // Where no other seed ever failed, only the recorded seed on the recorded build can decide.
    let usable = evidence.filter(|it| it.failed > 0 || !is_recorded_build);
    let before = usable.map(|it| Rate { failed: it.failed, runs: it.runs });
    let can_run = observed.problem.as_ref().is_none_or(|it| it.code == exit_code::UNKNOWN);
    if !observed.is_found
        && can_run
        && (before.is_some() || is_lockstep && scenario.variants.is_none())
    {
        let should_stop = &|| began.elapsed() >= budget;
        let question = Some(Question { failure: expected, is_cancelled: should_stop });
        let launcher = Launcher { should_stop, question, ..*launcher };
        observed.try_other_seeds(scenario, &checks, before, workers, &launcher);
    }

    if scenario.mark.is_some() {
        return Row { variants, ..Row::new(case, observed, None) };
    }
    let without = (!scenario.bug.is_empty())
        .then(|| run(&update!(Settings { bug: Vec::new(), ..scenario.clone() })).or_not_run());
    let observed = Observed { violated: observed.clone().or_not_run(), ..observed };
    Row { variants, ..Row::new(case, observed, without) }
}

#[cfg(test)]
mod tests {
    use results::script::Expectation;

    use super::*;

    fn names(list: &[&str]) -> Vec<String> {
        list.iter().map(|&name| name.to_owned()).collect()
    }

    fn observed(violated: Vec<String>, problem: Option<Problem>) -> Observed {
        Observed {
            is_found: violated.contains(&"a".to_owned()),
            violated,
            problem,
            ..Observed::default()
        }
    }

    fn case(mark: Option<Mark>) -> RegressionTest {
        let expect = Some(Expectation::new("a".to_owned(), None));
        let scenario = update!(Settings { mark, expect, ..Settings::default() });
        RegressionTest { name: "x".to_owned(), scenario, expected: "a".into() }
    }

    #[test]
    fn an_unmarked_scenario_must_fail_only_with_its_bug() {
        for (found, without, ok, code) in [
            (names(&["a", "b"]), Some(names(&[])), true, exit_code::VALID),
            (names(&["a"]), None, true, exit_code::VALID),
            (names(&["b"]), Some(names(&[])), false, exit_code::UNKNOWN),
            (names(&[]), None, false, exit_code::UNKNOWN),
            (names(&["a"]), Some(names(&["a"])), false, exit_code::VIOLATION),
        ] {
            let observed = observed(found, None);
            let row = Row::new(&case(None), observed, without);
            assert_eq!((row.ok, row.exit_code()), (ok, code), "{row:?}");
        }
    }

    #[test]
    fn a_mark_sets_the_expected_result() {
        use Mark::{MustFail, MustStayFixed};
        let open = || Some(Problem { code: exit_code::HARNESS_FAILURE, reason: "w".to_owned() });
        for (mark, found, problem, code) in [
            (MustFail, &["a"][..], None, exit_code::VALID),
            (MustFail, &["a"], open(), exit_code::VALID),
            (MustFail, &["b"], None, exit_code::UNKNOWN),
            (MustFail, &[], None, exit_code::UNKNOWN),
            (MustFail, &[], open(), exit_code::HARNESS_FAILURE),
            (MustStayFixed, &[], None, exit_code::VALID),
            (MustStayFixed, &["a"], None, exit_code::VIOLATION),
            (MustStayFixed, &["b"], open(), exit_code::VIOLATION),
            (MustStayFixed, &[], open(), exit_code::HARNESS_FAILURE),
        ] {
            let observed = observed(names(found), problem);
            let row = Row::new(&case(Some(mark)), observed, None);
            assert_eq!(row.exit_code(), code, "{row:?}");
            assert_eq!(row.ok, code == exit_code::VALID, "{row:?}");
            assert!(!row.words().is_empty());
        }
    }

    #[test]
    fn a_scenario_that_expects_nothing_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        assert!(read(folder.path()).unwrap_err().to_string().contains("no scenario"));
        let write = |text: &str| std::fs::write(folder.path().join("a.toml"), text).unwrap();
        write("seed = 1\n");
        assert!(read(folder.path()).unwrap_err().to_string().contains("[expect]"));
        write("seed = 1\nmark = \"must-stay-fixed\"\n");
        assert_eq!(read(folder.path()).unwrap()[0].scenario.mark, Some(Mark::MustStayFixed));
        write("seed = 1\n[expect]\nviolation = \"liveness\"\n");
        assert_eq!(read(folder.path()).unwrap()[0].name, "a");
        write("seed = 1\n[expect]\nviolation = 'log-alarms'\nsignature = 'crash: gap 7'\n");
        assert_eq!(read(folder.path()).unwrap()[0].expected.to_string(), "crash: gap #");
        write("seed = 1\n[expect]\nviolation = 'liveness'\nsignature = 'crash: gap'\n");
        assert!(read(folder.path()).unwrap_err().to_string().contains("no violation of liveness"));
    }
}
