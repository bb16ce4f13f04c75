//! The HTML report of a run, with the commands to investigate it.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use cluster::host::shell::quoted;
use cluster::secrets::Secrets;
use judge::THRESHOLDS_STAT;
use judge::causes::{causes, findings};
use judge::signature::RAFT_SUITE;
use report::{Command, Commands};
use results::evidence::FindingRecord;
use results::{
    Check, HarnessFailure, Overall, RunDir, RunVerdict, ShouldStop, derived, write_atomically,
};
use serde::Deserialize as _;

use super::symptom::{DEBUG_ADVICE, FINDINGS_MAX, Moment};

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

/// Where a report is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Place {
    /// In the run's directory. The report then finds that directory, wherever it is moved.
    InRun,
    Elsewhere,
}

/// The report of a run.
///
/// # Errors
/// The run cannot be read.
pub fn of_run(
    run: &RunDir,
    verdict: &RunVerdict,
    place: Place,
    should_stop: &ShouldStop,
) -> Result<String, String> {
    let is_in_run = place == Place::InRun;
    let here = std::env::current_dir().ok().filter(|_| is_in_run);
    let path = here.and_then(|it| run.path().strip_prefix(it).ok()).unwrap_or(run.path());
    let path = if path.as_os_str().is_empty() { Path::new(".") } else { path };
    let word = quoted(&path.display().to_string()).to_string();

    let command = |purpose, verb| Command {
        purpose,
        line: format!("whitewater {verb} {word}"),
        signature: None,
    };
    let mut all = Vec::new();
    if verdict.verdict == Overall::Violation {
        all.push(command("Replay the run:", "replay"));
        all.push(command("Find the smallest scenario that still fails:", "shrink"));
    }
    let findings = findings(verdict);
    // The expectation of a case needs its whole script.
    if findings.iter().all(|it| it.signature.is_of(RAFT_SUITE)) {
        all.truncate(1);
    }

    all.extend(causes(verdict).iter().take(FINDINGS_MAX).filter_map(|finding| {
        let line = Moment::of(run, &finding.check)?.command(&word);
        let stored = FindingRecord::of(&finding.check).map(|it| it.signature);
        Some(Command {
            purpose: DEBUG_ADVICE,
            line,
            signature: stored.or(Some(finding.check.name.clone())),
        })
    }));
    render(
        run,
        verdict,
        &Commands { run: Some(word), is_in_run, is_scenario: false, all },
        should_stop,
    )
}

/// The report of a shrunk scenario's run, which is then deleted. [`report::relocated`] fills in the
/// scenario's path.
pub fn of_shrunk(run: &RunDir, verdict: &RunVerdict) -> Option<String> {
    let line = "whitewater run SCENARIO".to_owned();
    let all = vec![Command {
        purpose: "Run it again, to get its logs and a debugger:",
        line,
        signature: None,
    }];
    let commands =
        Commands { run: Some("SCENARIO".to_owned()), is_in_run: false, is_scenario: true, all };
    render(run, verdict, &commands, &(Arc::new(|| false) as _)).ok()
}

/// Where that report is written.
pub fn beside(scenario: &Path) -> PathBuf {
    derived::free_name(&scenario.with_extension(report::FILE_NAME), derived::marked(report::MARK))
}

/// The report of a run, showing these commands. It includes the thresholds that the run crossed in
/// a soak.
///
/// # Errors
/// As for [`of_run`].
pub fn render(
    run: &RunDir,
    verdict: &RunVerdict,
    next: &Commands,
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
    let page = of_run(run, verdict, Place::InRun, &(Arc::new(|| false) as _))?;
    let path = run.path().join(report::FILE_NAME);
    write_atomically(&path, page.as_bytes()).map_err(|error| error.to_string())
}
