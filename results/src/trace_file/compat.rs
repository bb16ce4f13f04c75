//! Views of [`assess`] without Raft groups and coverage.

use checker::invariants::{Finding, Timing};

use super::{Assessment, assess};
use crate::manifest::Manifest;
use crate::{Error, RunDir};

/// What the traces of a run say.
#[derive(Clone, Debug)]
pub struct Judged {
    /// Of each invariant; skipped if the run has no traces.
    pub findings: Vec<Finding>,
    /// How long things took; `None` if no trace shows a leader.
    pub timing: Option<Timing>,
}

/// What the traces of a run say of the invariants, and how long things took.
///
/// # Errors
/// [`Error::Io`] when a file that is there cannot be read.
pub fn judge(run: &RunDir, manifest: &Manifest) -> Result<Judged, Error> {
    judge_until(run, manifest, &|| false)
}

/// The same, but no more is read once `should_stop` says so: what was not read is a gap.
///
/// # Errors
/// [`Error::Io`] when a file that is there cannot be read.
pub fn judge_until(
    run: &RunDir,
    manifest: &Manifest,
    should_stop: &dyn Fn() -> bool,
) -> Result<Judged, Error> {
    let Assessment { findings, timing, .. } = assess(run, manifest, should_stop)?;
    Ok(Judged { findings: findings.into_iter().map(|it| it.finding).collect(), timing })
}
