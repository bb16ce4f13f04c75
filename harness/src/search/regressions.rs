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

/// Runs of a marked scenario in real time, where a bug shows now and then: until it fails, and no more
/// than this.
const TIMES_IN_REAL_TIME: u32 = 10;

/// What became of a scenario.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Row {
    /// The scenario's name: its file's.
    pub name: String,
    /// What it must do; null if it has no mark.
    pub mark: Option<Mark>,
    /// The check that it is known to violate.
    pub expected: String,
    /// The signature of that failure, or only the check.
    pub signature: Signature,
    /// What it violates.
    pub found: Vec<String>,
    /// The signatures of its failures.
    pub signatures: BTreeSet<Signature>,
    /// What it violates without its seeded bugs; null if it has none, or a mark.
    pub without_bug: Option<Vec<String>>,
    /// The failure rate of its variations, if it has `variants`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub variants: Option<Rate>,
    /// Whether all is as it should be.
    pub ok: bool,
    /// Why it could not be decided, if so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub problem: Option<Problem>,
}

/// Why it cannot be decided whether a scenario fails.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The exit code that says it.
    #[serde(skip)]
    pub code: u8,
    /// In words.
    pub reason: String,
}

/// What runs of a scenario showed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct Seen {
    /// Checks that were violated.
    violated: Vec<String>,
    signatures: BTreeSet<Signature>,
    /// Whether the expected failure is among them.
    is_found: bool,
    /// Why the expected check did not decide, if so.
    problem: Option<Problem>,
    /// Why a `must-stay-fixed` scenario did not happen as written in any run.
    untested: Option<String>,
}

impl Seen {
    /// What a run says, of which this failure is expected.
    fn of(result: Option<&RunResult>, expected: &Signature) -> Seen {
        let problem = |code: u8, reason: &str| Seen {
            problem: Some(Problem { code, reason: reason.to_owned() }),
            ..Seen::default()
        };
        match result {
            None => problem(exit_code::USAGE, "it could not be run"),
            Some(RunResult::NeverServed(why) | RunResult::Unsupported(why)) => {
                problem(exit_code::USAGE, why)
            }
            Some(RunResult::Judged(verdict)) => {
                let is_untested =
                    |it: &&Check| it.name == REGRESSION && it.verdict == CheckVerdict::Unknown;
                Seen {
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

    /// What was violated. A system that does not even serve is not as it should be either.
    fn or_not_run(self) -> Vec<String> {
        match self.problem {
            Some(problem) if problem.code == exit_code::USAGE => vec!["(not run)".to_owned()],
            _ => self.violated,
        }
    }
}

/// Why the run does not tell whether this check holds, if it does not.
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
    let is_made = expected.is_empty() || verdict.checks.iter().any(|check| check.name == expected);
    // Without an expected check, any of them may be the one that would fail. Short scenarios are vacuous.
    let mut names = verdict.checks.iter().map(|check| check.name.as_str());
    let mut any = || {
        names.find_map(|it| is_open(it, false).filter(|_| !["vacuity", REGRESSION].contains(&it)))
    };
    let own = if expected.is_empty() { any() } else { is_open(expected, true) };
    match is_open("completed", false).or(own).or_else(|| is_open("outside-files", false)) {
        Some(reason) => problem(reason),
        None if !is_made => problem(format!("there is no check {expected}")),
        None => None,
    }
}

impl Row {
    fn new(case: &RegressionTest, seen: Seen, without: Option<Vec<String>>) -> Row {
        let RegressionTest { name, scenario, expected } = case;
        let untested = seen.untested.map(|reason| Problem { code: exit_code::UNKNOWN, reason });
        let problem = seen.problem.or(untested);
        let ok = match scenario.mark {
            Some(Mark::MustStayFixed) => seen.violated.is_empty() && problem.is_none(),
            _ => seen.is_found && without.as_ref().is_none_or(Vec::is_empty),
        };
        Row {
            name: name.to_owned(),
            mark: scenario.mark,
            expected: scenario.expect.iter().map(|it| it.violation.as_str()).collect(),
            signature: expected.clone(),
            found: seen.violated,
            signatures: seen.signatures,
            without_bug: without,
            variants: None,
            ok,
            problem: problem.filter(|_| !ok),
        }
    }

    /// A correct system that is accused, or a bug that is back, is worse than a failure that is not
    /// seen again.
    pub fn exit_code(&self) -> u8 {
        if self.ok {
            return exit_code::VALID;
        }
        let is_back = self.mark == Some(Mark::MustStayFixed) && !self.found.is_empty();
        let is_accused = self.without_bug.as_ref().is_some_and(|violated| !violated.is_empty());
        match &self.problem {
            _ if is_back || is_accused => exit_code::VIOLATION,
            Some(problem) if self.mark.is_some() => problem.code,
            _ => exit_code::UNKNOWN,
        }
    }

    /// What became of it, in a sentence.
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

/// The scenarios of a folder, by name.
///
/// # Errors
/// [`UsageError`]: there is none, one is wrong, or one does not say what it leads to.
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
            // One that must hold need not say how it once failed.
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
    // Concurrent scenarios share an explicit limit for their variations.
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
        Seen::of(finished.as_ref().map(|run| &run.result), expected)
    };
    let is_once = scenario.mark.is_none() || launcher.prepared.backend().is_deterministic();
    let times = if is_once { 1 } else { times.unwrap_or(TIMES_IN_REAL_TIME) };
    let first = launcher.run(scenario);
    let mut seen = Seen::of(first.as_ref().map(|run| &run.result), expected);
    for _ in 1..times {
        if !seen.violated.is_empty() {
            break;
        }
        let next = run(scenario);
        // In real time a trigger need not fire in every run.
        let untested = seen.untested.and(next.untested.clone());
        seen = Seen { problem: seen.problem.or(next.problem.clone()), untested, ..next };
    }
    let mut variants = None;
    if let (Some(count), Some(first)) = (scenario.variants.filter(|it| *it > 0), &first) {
        variants = seen.vary(case, &first.run_dir, count, workers, launcher);
    }
    if scenario.mark.is_some() {
        return Row { variants, ..Row::new(case, seen, None) };
    }
    let without = (!scenario.bug.is_empty())
        .then(|| run(&update!(Settings { bug: Vec::new(), ..scenario.clone() })).or_not_run());
    let seen = Seen { violated: seen.clone().or_not_run(), ..seen };
    Row { variants, ..Row::new(case, seen, without) }
}

#[cfg(test)]
mod tests {
    use results::script::Expectation;

    use super::*;

    fn names(list: &[&str]) -> Vec<String> {
        list.iter().map(|&name| name.to_owned()).collect()
    }

    fn seen(violated: Vec<String>, problem: Option<Problem>) -> Seen {
        Seen { is_found: violated.contains(&"a".to_owned()), violated, problem, ..Seen::default() }
    }

    fn case(mark: Option<Mark>) -> RegressionTest {
        let expect = Some(Expectation::new("a".to_owned(), None));
        let scenario = update!(Settings { mark, expect, ..Settings::default() });
        RegressionTest { name: "x".to_owned(), scenario, expected: "a".into() }
    }

    #[test]
    fn what_counts_as_right() {
        for (found, without, ok, code) in [
            (names(&["a", "b"]), Some(names(&[])), true, exit_code::VALID),
            (names(&["a"]), None, true, exit_code::VALID),
            (names(&["b"]), Some(names(&[])), false, exit_code::UNKNOWN),
            (names(&[]), None, false, exit_code::UNKNOWN),
            (names(&["a"]), Some(names(&["a"])), false, exit_code::VIOLATION),
        ] {
            let seen = seen(found, None);
            let row = Row::new(&case(None), seen, without);
            assert_eq!((row.ok, row.exit_code()), (ok, code), "{row:?}");
        }
    }

    #[test]
    fn a_mark_decides_what_is_right() {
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
            let seen = seen(names(found), problem);
            let row = Row::new(&case(Some(mark)), seen, None);
            assert_eq!(row.exit_code(), code, "{row:?}");
            assert_eq!(row.ok, code == exit_code::VALID, "{row:?}");
            assert!(!row.words().is_empty());
        }
    }

    #[test]
    fn a_check_that_was_not_made_does_not_hold() {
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
