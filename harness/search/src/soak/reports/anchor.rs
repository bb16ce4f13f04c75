//! Finds the fragment that opens a run's `report.html` on one of its failures.

use std::path::Path;

use judge::causes::causes;
use judge::signature::Signature;
use results::evidence::FindingRecord;
use results::{RunDir, RunVerdict};

use crate::soak::schedule::observe::Thresholds;

/// The fragment, without `#`, of the run's first finding with this signature or pattern. `None` if
/// the run has no such finding, or cannot be read.
///
/// The page knows a finding by the signature in its record. A soak's signature can differ from that
/// one: it lacks secrets, and is normalised again when the log is read.
pub fn of(run: &Path, signature: &Signature) -> Option<String> {
    // The page adds a check for each crossed threshold. Those have no records.
    if Thresholds::NAMES.contains(&signature.check()) {
        return Some(report::anchor(signature.check()));
    }

    let verdict = RunVerdict::read(&RunDir::open(run).ok()?.verdict()).ok()?;
    // As a pattern, a signature also matches its refinements, which may be earlier.
    let equal = causes(&verdict).into_iter().find(|it| it.signature == *signature);
    let check = equal.or_else(|| signature.find(&verdict))?.check;
    Some(report::anchor(&FindingRecord::of(&check).map_or(check.name, |it| it.signature)))
}
