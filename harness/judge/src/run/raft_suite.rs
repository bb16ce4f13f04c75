//! The check `raft-suite`: the expectation of a case of the Raft suite that no other check covers.

use cluster::manifest::{CaseOutcome, CaseResult, Manifest};
use results::evidence::Evidence;
use results::{Check, CheckVerdict};

use super::progress::availability::AVAILABILITY;
use crate::finding::{Checked, Examined, Finding};
use crate::signature::{RAFT_SUITE, Signature};

/// Adds the check to the `checks` so far, if the run was one of a case.
pub(super) fn add(manifest: &Manifest, checks: &mut Vec<Checked>) {
    let Some(CaseResult { outcome, evidence, cause }) = &manifest.internal.case else { return };
    let skipped = |name, why: &str| Check::new(name, CheckVerdict::Skipped, why).into();

    // The loss of a majority of the replicas explains an outage, and no other violation.
    if *outcome == CaseOutcome::LacksReplica {
        let outages = checks.iter_mut().filter(|it| it.name == AVAILABILITY);
        outages.for_each(|it| *it = skipped(AVAILABILITY, evidence));
    }

    // Another violation explains a lack of progress.
    let is_explained = checks.iter().any(|it| matches!(it, Checked::Violated(_)));
    let violation = || {
        let signature = Signature::new(RAFT_SUITE, cause);
        Finding::new(RAFT_SUITE, signature, evidence, Evidence::default()).alone(Examined::Whole)
    };
    checks.push(match outcome {
        CaseOutcome::Held => Check::new(RAFT_SUITE, CheckVerdict::Valid, evidence).into(),
        CaseOutcome::Violated => violation(),
        CaseOutcome::StalledAgain if !is_explained => violation(),
        CaseOutcome::Stalled | CaseOutcome::StalledByChance => {
            skipped(RAFT_SUITE, &format!("{evidence}, which may be chance"))
        }
        _ => skipped(RAFT_SUITE, evidence),
    });
}
