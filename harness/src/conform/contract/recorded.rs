//! The manifest and the checks of a finished run, as the conformance experiments read them.
//!
//! A failure of the harness or the machine, such as a full disk, becomes an error here, so that it
//! is not reported as a broken rule.

use anyhow::{Result, bail};
use cluster::manifest::Manifest;
use engine::driver::storage;
use results::manifest::RunOutcome;
use results::{Check, CheckVerdict, RunDir};
use search::run::{Finished, RunResult};

use super::Findings;

/// A finished run.
pub struct Run {
    pub dir: RunDir,
    pub manifest: Manifest,
    pub checks: Vec<Check>,
    /// Whether the nodes rejected the workload.
    pub is_unsupported: bool,
}

impl Run {
    pub fn read(finished: Finished) -> Result<Run> {
        let manifest = Manifest::read(&finished.run_dir.manifest())?;
        if let RunOutcome::Failed { reason } = &manifest.outcome
            && !manifest.internal.client_program_failed
        {
            bail!("run {}: {reason}", finished.run_dir.path().display());
        }
        if let Some(excuse) = manifest.exits.iter().find_map(|exit| exit.excuse.as_ref()) {
            bail!("run {}: {excuse}", finished.run_dir.path().display());
        }
        let is_unsupported = matches!(finished.result, RunResult::Unsupported(_));
        let checks = match finished.result {
            RunResult::Judged(verdict) => {
                let mut reasons = verdict.harness_failures.iter().map(|it| &it.reason);
                if let Some(reason) = reasons.find(|it| storage::lack_of_space(it).is_some()) {
                    bail!("run {}: {reason}", finished.run_dir.path().display());
                }
                verdict.checks
            }
            RunResult::NeverServed(_) | RunResult::Unsupported(_) => Vec::new(),
        };
        Ok(Run { dir: finished.run_dir, manifest, checks, is_unsupported })
    }

    /// The reason of a check, if it has this verdict.
    pub fn reason_if(&self, name: &str, verdict: CheckVerdict) -> Option<&str> {
        self.checks
            .iter()
            .find(|it| it.name == name && it.verdict == verdict)
            .map(|it| it.reason.as_str())
    }

    /// The findings of an experiment, before it has checked any rule.
    pub fn findings(&self) -> Findings {
        let violated = self.checks.iter().find(|it| it.verdict == CheckVerdict::Violation);

        let mut found = Findings::default();
        found.violation = violated.map(|it| format!("{}: {}", it.name, it.reason));
        found.run_dir = Some(self.dir.path().to_owned());
        found
    }
}
