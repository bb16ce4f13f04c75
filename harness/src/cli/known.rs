//! `--known` of `check` and `exec`: reads the file of known failures, and applies it to verdicts.
//!
//! A known failure does not affect the exit code until it expires, so that an open bug does not
//! fail CI while a new one does.

use std::path::Path;

use judge::logs::Excuses;
use judge::triage::known::Known;
use judge::triage::trial::Wanted;
use results::{Overall, PartialSettings, RunDir, RunVerdict};
use search::known;
use search::known::findings::{self, Observed};

use super::output;

/// The entries that have not expired.
pub fn read(path: Option<&Path>) -> Result<Known, String> {
    let (mut known, today) = (known::file::read(path)?, known::file::today());
    for expired in known.failure.extract_if(.., |it| it.is_expired(today)) {
        output::print_note(&format!("the known failure {:?} has expired", expired.reason));
    }
    Ok(known)
}

/// Refuses misspelt names in the entries. An invalid scenario is reported when it is prepared.
pub fn check(known: &Known, scenario: &PartialSettings) -> Result<(), String> {
    if known.failure.is_empty() {
        return Ok(());
    }
    search::run::Vocabulary::of(&search::run::resolve(scenario.clone())).check_known(known)
}

/// What a verdict amounts to once its known violations are set aside. Notes each entry that fails
/// only by its text.
pub fn remainder(known: &Known, verdict: &RunVerdict, run: Option<&RunDir>) -> Overall {
    if verdict.verdict != Overall::Violation || known.failure.is_empty() {
        return verdict.verdict;
    }

    let Observed { observation: seen, text_mismatches, .. } =
        findings::observe(run, verdict, &Wanted::any_of(&[]), known);
    text_mismatches.iter().for_each(|note| output::print_note(note));
    if seen.is_rejected || seen.failures.is_empty() {
        return Overall::Violation;
    }
    if seen.undecided.is_empty() && !seen.has_harness_failure {
        Overall::Valid
    } else {
        Overall::Unknown
    }
}

/// Applies known failures to the clusters of a log.
pub struct KnownExcuses<'a>(pub &'a Known);

impl Excuses for KnownExcuses<'_> {
    fn skips(&self, labels: &str) -> bool {
        self.0.failure.iter().any(|it| it.skips_cluster() && it.applies_to(labels))
    }

    fn accepts(&self, labels: &str, verdict: &RunVerdict) -> bool {
        remainder(&self.0.within(labels), verdict, None) == Overall::Valid
    }
}
