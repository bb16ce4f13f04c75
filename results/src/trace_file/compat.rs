//! The predecessors of [`assess`] and [`Assessment`], without Raft groups and coverage.

#![expect(deprecated, reason = "defines the deprecated items")]

use checker::invariants::{Finding, Timing, Witness};

use super::{Assessment, assess, stories_until};
use crate::manifest::AsRunManifest;
use crate::{Error, RunDir};

/// The result of checking a run's traces.
#[derive(Clone, Debug)]
#[deprecated(note = "use `trace_file::Assessment`")]
pub struct Judged {
    /// One finding per invariant. All are skipped if the run has no traces.
    pub findings: Vec<Finding>,
    /// Protocol timings; `None` if no trace shows a leader.
    pub timing: Option<Timing>,
}

/// Judges the invariants.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
#[deprecated(note = "use `trace_file::assess`")]
pub fn judge(run: &RunDir, manifest: &impl AsRunManifest) -> Result<Judged, Error> {
    judge_until(run, manifest, &|| false)
}

/// Like [`judge`]. If `should_stop` returns true, the unread events become a gap.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
#[deprecated(note = "use `trace_file::assess`")]
pub fn judge_until(
    run: &RunDir,
    manifest: &impl AsRunManifest,
    should_stop: &dyn Fn() -> bool,
) -> Result<Judged, Error> {
    let Assessment { findings, timing, .. } = assess(run, manifest, should_stop)?;
    Ok(Judged { findings: findings.into_iter().map(|it| it.finding).collect(), timing })
}

/// The events around each violation; empty for other findings.
///
/// # Errors
/// [`Error::Io`] if an existing file cannot be read.
#[deprecated(note = "use `Assessment::stories`")]
pub fn stories(
    run: &RunDir,
    manifest: &impl AsRunManifest,
    findings: &[Finding],
) -> Result<Vec<Vec<Witness>>, Error> {
    stories_until(run, manifest, findings, &|| false)
}
