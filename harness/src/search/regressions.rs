//! Regression tests: saved scenarios with an expected result.
//!
//! A scenario's `mark` says whether it must fail or stay fixed. An unmarked scenario must fail, and
//! if it enables seeded bugs, it must violate nothing without them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use results::scenario::{Mark, Overrides};
use results::{Check, CheckVerdict, PartialSettings, RunDir, RunVerdict, Settings, exit_code};
use serde::Serialize;
use tokio::runtime::Handle;

use super::cpu_meter::CpuMeter;
use super::executor;
use super::statistics::Rate;
use super::variants::Variations;
use crate::host::scratch::Scratch;
use crate::judge::REGRESSION;
use crate::judge::signature::{Signature, causes};
use crate::run::{Prepared, RunResult, UsageError};
use crate::search::launcher::{Launcher, violations};

/// The default maximum number of runs of a marked real-time scenario, whose failure is
/// intermittent.
const REAL_TIME_RUNS_MAX: u32 = 10;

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
    /// Whether the test passed.
    pub ok: bool,
    /// Why the test is undecided, if it is.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
}

/// The reason why a test is undecided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The corresponding exit code.
    #[serde(skip)]
    pub code: u8,
    pub reason: String,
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
                    is_found: expected.find(verdict).is_some(),
                    problem: undecided(verdict, expected.check()),
                    untested: verdict.checks.iter().find(is_untested).map(|it| it.reason.clone()),
                }
            }
        }
    }

    /// Adds the results of the scenario's variations, and returns their failure rate.
    fn vary(
        &mut self,
        RegressionTest { scenario, expected, .. }: &RegressionTest,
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
        let checks = Vec::from_iter(scenario.expect.iter().map(|_| expected.clone()));
        let tally = variations.measure(count, workers, &checks, launcher, |_| ());
        self.is_found |= tally.all.failed > 0;
        for check in tally.examples.keys().flat_map(|checks| checks.split(", ")) {
            if !self.violated.iter().any(|known| known == check) {
                self.violated.push(check.to_owned());
            }
        }
        let code = tally.exit_code(count);
        if !matches!(code, exit_code::VALID | exit_code::VIOLATION) {
            let why = tally.undecided_because.unwrap_or_default();
            let reason = format!("{} of {count} variations are undecided: {why}", tally.undecided);
            self.problem.get_or_insert(Problem { code, reason });
        }
        Some(tally.all)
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

/// Why the run leaves the expected check undecided, if it does.
fn undecided(verdict: &RunVerdict, expected: &str) -> Option<Problem> {
    if let Some(failure) = verdict.harness_failures.first() {
        let reason = format!("harness failure while {}: {}", failure.during, failure.reason);
        return Some(Problem { code: exit_code::HARNESS_FAILURE, reason });
    }
    let problem = |reason: String| Some(Problem { code: exit_code::UNKNOWN, reason });
    let is_open = |name: &str, skipped: bool| {
        let check = verdict.checks.iter().find(|check| check.name == name)?;
        let is_open = check.verdict == CheckVerdict::Unknown
            || (skipped && check.verdict == CheckVerdict::Skipped);
        is_open.then(|| format!("{name} is undecided: {}", check.reason))
    };
    let has_check =
        expected.is_empty() || verdict.checks.iter().any(|check| check.name == expected);
    // Without an expected check, any undecided check may hide the failure. `vacuity` is ignored,
    // because short scenarios are vacuous.
    let mut names = verdict.checks.iter().map(|check| check.name.as_str());
    let mut any = || {
        names.find_map(|it| is_open(it, false).filter(|_| !["vacuity", REGRESSION].contains(&it)))
    };
    let own = if expected.is_empty() { any() } else { is_open(expected, true) };
    match is_open("completed", false).or(own).or_else(|| is_open("outside-files", false)) {
        Some(reason) => problem(reason),
        None if !has_check => problem(format!("there is no check {expected}")),
        None => None,
    }
}

impl Row {
    fn new(case: &RegressionTest, observed: Observed, without: Option<Vec<String>>) -> Row {
        let RegressionTest { name, scenario, expected } = case;
        let untested = observed.untested.map(|reason| Problem { code: exit_code::UNKNOWN, reason });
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

        let mut text = match (self.mark, self.ok, &self.problem) {
            (Some(Mark::MustStayFixed), true, _) => "stays fixed".to_owned(),
            (_, true, _) => format!("fails as expected ({})", self.signature),
            (Some(Mark::MustStayFixed), false, None) => {
                format!("was fixed and fails again: it violates {found}")
            }
            (_, false, Some(problem)) => {
                format!(
                    "must violate {}, but the run was inconclusive: {}",
                    self.signature, problem.reason
                )
            }
            (Some(Mark::MustFail), false, None) => format!(
                "does not violate {} any more (it violates {found}). If the bug is fixed, write \
                 mark = \"must-stay-fixed\" into the file",
                self.signature
            ),
            (_, false, None) => format!("must violate {}, and violates {found}", self.signature),
        };

        if let (Some(Mark::MustStayFixed), Some(problem)) = (self.mark, &self.problem) {
            text = match self.found.is_empty() {
                true => format!("inconclusive: {}", problem.reason),
                false => format!("was fixed and fails again: it violates {found}"),
            };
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
///
/// # Errors
/// [`UsageError`] as for [`read`], or a system cannot be prepared.
pub fn run(
    folder: &Path,
    system: Option<&str>,
    overrides: &Overrides,
    times: Option<u32>,
    jobs: Option<u32>,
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
    let rows = executor::map(scenarios.iter().zip(&prepared), workers, |(case, prepared)| {
        let launcher = Launcher::new(prepared, scratch.path(), runtime);
        row(case, times, variation_workers.max(1), &Launcher { cpu: Some(&cpu), ..launcher })
    });
    Ok((rows, cpu.elapsed()))
}

fn row(case: &RegressionTest, times: Option<u32>, workers: usize, launcher: &Launcher<'_>) -> Row {
    let RegressionTest { scenario, expected, .. } = case;
    let run = |scenario: &Settings| {
        let finished = launcher.run(scenario);
        Observed::of(finished.as_ref().map(|run| &run.result), expected)
    };
    let is_once = scenario.mark.is_none() || launcher.prepared.backend().is_deterministic();
    let times = if is_once { 1 } else { times.unwrap_or(REAL_TIME_RUNS_MAX) };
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
        variants = observed.vary(case, &first.run_dir, count, workers, launcher);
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
    fn a_missing_or_skipped_check_is_undecided() {
        use CheckVerdict::{Skipped, Unknown, Valid};
        let code = |checks: &[(&str, CheckVerdict)]| {
            let checks = checks.iter().map(|(name, it)| Check::new(name, *it, "")).collect();
            undecided(&RunVerdict::new("x", checks, Vec::new()), "a").map(|it| it.code)
        };
        assert_eq!(code(&[("a", Valid), ("vacuity", Unknown)]), None, "a shrunk run shows little");
        assert_eq!(code(&[("a", Skipped)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Unknown)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("b", Valid)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Valid), ("completed", Unknown)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Valid), ("outside-files", Unknown)]), Some(exit_code::UNKNOWN));
        for (open, is_decided) in [("vacuity", true), ("linearizable", false)] {
            let verdict = RunVerdict::new("x", vec![Check::new(open, Unknown, "")], Vec::new());
            assert_eq!(undecided(&verdict, "").is_none(), is_decided, "without [expect]");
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
