//! Regression tests: saved scenarios with an expected result, and the variations that repeat a failure.
//!
//! A scenario's `mark` says whether it must fail or stay fixed. An unmarked scenario must fail, and
//! if it enables seeded bugs, it must violate nothing without them.
//!
//! On the recorded build, the recorded seed shows the failure. If it does not, something has
//! changed, and [`judge::triage`] decides from other seeds.

pub(crate) mod repetition;
pub(crate) mod roles;
mod row;
mod series;
pub(crate) mod undecided;
pub mod variants;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use cluster::host::cpu_meter::CpuMeter;
use cluster::host::scratch::Scratch;
use engine::driver::copy_tree;
use judge::signature::Signature;
use judge::triage::known::{Known, PlannedBug};
use results::scenario::{Mark, Overrides};
use results::{PartialSettings, Settings};
use tokio::runtime::Handle;

use super::executor::frontend::Frontend;
use super::executor::launcher::Launcher;
use super::regressions::variants::FailedRun;
use super::{executor, known};
use crate::run::{Prepared, UsageError};
pub use row::Row;
use series::Series;

/// The default time for the other seeds of one scenario.
const BUDGET: Duration = Duration::from_mins(10);

/// The note about a scenario that passed without a usable rate.
pub const WEAK_EVIDENCE: &str = "no failure rate is stored for this schedule, so a pass may be \
                                 chance: the file may come from another version of whitewater or \
                                 of the system. To add the evidence, run `whitewater shrink FILE` \
                                 on a build with the bug, and keep the result";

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

/// Reads the regression tests in a directory, sorted by name, or the one in a file.
///
/// # Errors
/// The directory has no scenario, or one is invalid or lacks its seed or expected result.
pub fn read(folder: &Path) -> Result<Vec<RegressionTest>, UsageError> {
    let fail =
        |why: String| UsageError(format!("regression tests in {}: {why}", results::shown(folder)));
    let mut paths: Vec<PathBuf> = match folder.is_file() {
        true => vec![folder.to_owned()],
        false => {
            let entries = std::fs::read_dir(folder).map_err(|error| fail(error.to_string()))?;
            entries.flatten().map(|entry| entry.path()).collect()
        }
    };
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

/// The flags of `run --regressions`.
#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub folder: &'a Path,
    /// Overrides the system that the scenarios name.
    pub system: Option<&'a str>,
    pub overrides: &'a Overrides,
    pub known: Option<&'a Path>,
    /// The most runs of a marked real-time scenario.
    pub times: Option<u32>,
    pub jobs: Option<u32>,
    /// The time for all runs under other seeds.
    pub budget: Option<Duration>,
    /// Where the run that fails a test is kept.
    pub out: &'a Path,
}

/// The results of all scenarios.
pub struct Report {
    pub rows: Vec<Row>,
    /// Their total CPU time.
    pub cpu: Duration,
}

/// Runs all scenarios.
///
/// # Errors
/// [`UsageError`] as for [`read`], or a system cannot be prepared.
pub fn run(
    request: Request<'_>,
    runtime: &Handle,
    frontend: &dyn Frontend,
) -> Result<Report, UsageError> {
    let Request { folder, system, overrides, known, times, jobs, budget, out } = request;
    let known = accepted(known, frontend)?;
    let mut scenarios = read(folder)?;
    for RegressionTest { scenario, .. } in &mut scenarios {
        scenario.apply(overrides);
        if let Some(system) = system {
            system.clone_into(&mut scenario.system);
        }
    }
    let vocabulary = crate::run::Vocabulary::of(scenarios.iter().map(|it| &it.scenario));
    vocabulary.check_known(&known).map_err(UsageError)?;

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
        let series = Series {
            case,
            launcher: Launcher::new(prepared, scratch.path(), runtime),
            known: known.clone().with_bugs(&open_bugs(prepared)),
            times,
            has_other_settings: *overrides
                != Overrides::new(overrides.binary.clone(), Default::default()),
            budget: share,
            began: Instant::now(),
            workers: variation_workers.max(1),
            frontend,
        };

        let row = series.run();
        Row { run: row.run.and_then(|it| keep(it, out, frontend)), ..row }
    });
    Ok(Report { rows, cpu: cpu.elapsed() })
}

/// The entries of `--known` that have not expired.
fn accepted(path: Option<&Path>, frontend: &dyn Frontend) -> Result<Known, UsageError> {
    let mut known = known::file::read(path).map_err(UsageError)?;
    for expired in known.failure.extract_if(.., |it| it.is_expired(known::file::today())) {
        frontend.note(&format!("the known failure {:?} has expired", expired.reason));
    }
    Ok(known)
}

fn open_bugs(prepared: &Prepared) -> Vec<PlannedBug> {
    let (cells, is_of_other_build) = (vec![String::new()], prepared.is_other_build());
    prepared
        .known_bugs()
        .map(|it| PlannedBug { bug: it.clone(), cells: cells.clone(), is_of_other_build })
        .collect()
}

/// Copies a run from the scratch directory to `out`. Only a whole copy gets the run's name.
fn keep(run: FailedRun, out: &Path, frontend: &dyn Frontend) -> Option<FailedRun> {
    let path = out.join(run.path.file_name()?);
    let partial = out.join(format!(".{}", run.path.file_name()?.display()));
    let copied = std::fs::create_dir_all(out)
        .and_then(|()| copy_tree(&run.path, &partial, &mut { u64::MAX }))
        .and_then(|()| std::fs::rename(&partial, &path));

    if let Err(error) = copied {
        let _ = std::fs::remove_dir_all(partial);
        let (seed, out) = (run.seed.unwrap_or_default(), results::shown(out));
        frontend
            .note(&format!("the failed run, with seed {seed}, cannot be kept in {out}: {error}"));
        return None;
    }
    Some(FailedRun { path, ..run })
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(read(&folder.path().join("a.toml")).unwrap()[0].name, "a");
        write("seed = 1\n[expect]\nviolation = 'log-alarms'\nsignature = 'crash: gap 7'\n");
        assert_eq!(read(folder.path()).unwrap()[0].expected.to_string(), "crash: gap #");
        write("seed = 1\n[expect]\nviolation = 'liveness'\nsignature = 'crash: gap'\n");
        assert!(read(folder.path()).unwrap_err().to_string().contains("no violation of liveness"));
    }
}
