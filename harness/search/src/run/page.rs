//! The HTML report of a run, with the commands to investigate it.

use std::sync::Arc;

use cluster::host::shell::quoted;
use cluster::secrets::Secrets;
use judge::THRESHOLDS_STAT;
use judge::causes::findings;
use judge::signature::RAFT_SUITE;
use results::{Check, HarnessFailure, Overall, RunDir, RunVerdict, ShouldStop, write_atomically};
use serde::Deserialize as _;

use super::symptom::{DEBUG_ADVICE, Moment};

pub const PACK_ADVICE: &str =
    "If you trust its source, replay it, which runs its programs with your rights:";

/// The run's stored verdict. Without one, the run is judged now. If that fails too, the result is a
/// harness failure, so that the remaining records still get a report.
pub fn verdict_of(run: &RunDir) -> RunVerdict {
    let found = judge::stored_verdict(run);
    found.or_else(|_| judge::run_dir(run, judge::Options::default())).unwrap_or_else(|error| {
        let during = "judging the run again".to_owned();
        let failure = HarnessFailure { during, reason: error.to_string() };
        RunVerdict::new(run.id(), Vec::new(), vec![failure])
    })
}

/// The report of a run. Its commands use paths relative to the working directory.
///
/// # Errors
/// The run cannot be read.
pub fn of_run(
    run: &RunDir,
    verdict: &RunVerdict,
    should_stop: &ShouldStop,
) -> Result<String, String> {
    let here = std::env::current_dir().unwrap_or_default();
    let typed = run.path().strip_prefix(&here).unwrap_or(run.path()).display().to_string();
    let mut next = match verdict.verdict {
        Overall::Violation => vec![
            ("Replay the run:", format!("whitewater replay {}", quoted(&typed))),
            (
                "Find the smallest scenario that still fails:",
                format!("whitewater shrink {}", quoted(&typed)),
            ),
        ],
        _ => Vec::new(),
    };
    // The expectation of a case needs its whole script.
    if findings(verdict).iter().all(|it| it.signature.is_of(RAFT_SUITE)) {
        next.truncate(1);
    }
    let first = Moment::all(run, verdict).into_iter().next();
    next.extend(first.map(|it| (DEBUG_ADVICE, it.command(&quoted(&typed)))));
    render(run, verdict, &next, should_stop)
}

/// The report of a run, showing these commands. It includes the thresholds that the run crossed in
/// a soak.
///
/// # Errors
/// As for [`of_run`].
pub fn render(
    run: &RunDir,
    verdict: &RunVerdict,
    next: &[(&'static str, String)],
    should_stop: &ShouldStop,
) -> Result<String, String> {
    let of_soak = with_thresholds(verdict);
    let manifest = cluster::manifest::Manifest::read(&run.manifest()).ok();
    // Ignore an error here: the verdict already reports a history that cannot be judged.
    let histories =
        manifest.and_then(|it| judge::command_histories(run, &it, judge::Options::default()).ok());
    let verdict = of_soak.as_ref().unwrap_or(verdict);
    let page = report::of_run(run, verdict, &histories.unwrap_or_default(), next, should_stop);
    let page = page.map_err(|error| format!("cannot generate the report: {error}"))?;
    Ok(Secrets::of_run(run).mask().html(page))
}

/// The verdict with the checks of [`THRESHOLDS_STAT`] added; `None` if it has none.
fn with_thresholds(verdict: &RunVerdict) -> Option<RunVerdict> {
    let crossed = Vec::<Check>::deserialize(verdict.stats.get(THRESHOLDS_STAT)?).ok()?;
    let mut shown = RunVerdict { verdict: Overall::Violation, ..verdict.clone() };
    shown.stats.remove(THRESHOLDS_STAT);
    shown.checks.extend(crossed);
    Some(shown)
}

/// Writes the report into the run's directory.
///
/// # Errors
/// As for [`of_run`], or it cannot be written.
pub fn keep(run: &RunDir, verdict: &RunVerdict) -> Result<(), String> {
    let page = of_run(run, verdict, &(Arc::new(|| false) as _))?;
    let path = run.path().join(report::FILE_NAME);
    write_atomically(&path, page.as_bytes()).map_err(|error| error.to_string())
}
