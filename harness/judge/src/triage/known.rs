//! Decides whether the failures of a run are known, and so do not fail a soak.
//!
//! A product with open bugs would fail every night. The user lists those in a `--known` file, and a
//! system file may list more. An entry that matches too much hides new bugs, so every finding of a run
//! must be matched, usually by its signature, and optionally by its text and by the faults and
//! operations that preceded it. [`Known::accept`] has the rule.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use cluster::nemesis::needs::{self, Steps};
use cluster::system::{KnownBug, vague_quotation};
use jiff::civil;
use results::evidence::Omitted;
use serde::{Deserialize, Serialize};

use super::finding::{Failure, StoredFinding};
use super::pattern::{FailurePattern, is_check};
use crate::signature::Signature;

/// An entry follows its source line this far. Beyond that, another bug is likelier.
const LINES_MOVED_MAX: u32 = 30;

/// How the reason of a suggested entry begins. The word is split, because the sources may not have it.
pub const BLANK_REASON: &str = concat!("TO", "DO: link to the issue");
/// Another placeholder for a reason, which users' files may have.
const OTHER_BLANK_REASON: &str = "where it is being fixed";
pub const GUESSED_REASON: &str = "may be: ";

/// The known failures of a soak or a regression test.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The accepted failures.
    #[serde(default)]
    #[cfg_attr(feature = "schema", schemars(with = "Vec<FileEntry>"))]
    pub failure: Vec<KnownFailure>,
    /// `--no-known-bugs`.
    #[serde(skip)]
    pub ignores_bugs: bool,
    /// The file that holds the first entries, and its text.
    #[serde(skip)]
    pub path: Option<PathBuf>,
    #[serde(skip)]
    pub text: String,
}

/// A failure that a soak accepts.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "FileEntry")]
pub struct KnownFailure {
    /// The pattern has at most one signature. If it has none, the entry accepts every violation of
    /// the checks in `may_violate`.
    pub pattern: FailurePattern,
    /// What must precede each finding. Without that, the entry matches by symptom alone.
    pub needs: Steps,
    /// The accepted share of the random runs, if that of earlier soaks is lower.
    pub rate: Option<f64>,
    /// How often the failure may have returned after it was gone.
    pub returns: u32,
    /// The varied values that a cell must have, such as `nodes=3`; empty for any cell.
    pub only: String,
    /// Why the failure is accepted, such as a link to the bug report.
    pub reason: String,
    /// The last day on which it is accepted. A system file's bug is limited by version instead.
    pub until: Option<Day>,
    /// For a system file's bug: the names of the cells that test an affected version.
    cells: Option<Vec<String>>,
}

/// A `[[failure]]` table of a `--known` file.
#[derive(Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
#[cfg_attr(feature = "schema", schemars(rename = "Failure"))]
struct FileEntry {
    /// The signature of the accepted findings, as a soak prints it. Without it, the entry accepts
    /// every run that violates only the checks in `may_violate`, which can hide new bugs.
    #[cfg_attr(feature = "schema", schemars(with = "Option<String>"))]
    signature: Option<Signature>,
    /// Other checks that the failure may violate in the same run.
    #[serde(default, alias = "checks")]
    may_violate: Vec<String>,
    /// Text that the finding must contain.
    #[serde(default)]
    contains: String,
    /// The faults and operations that must precede the finding. It requires `signature`.
    #[serde(default)]
    needs: Steps,
    /// The accepted share of the random runs, from 0 to 1. It replaces a lower or missing baseline
    /// of earlier soaks.
    rate: Option<f64>,
    /// How often the failure may have returned after a soak had called it gone.
    #[serde(default)]
    returns: u32,
    /// Limits the entry to runs with a value of `--vary`, such as `nodes=3`, or to a `test=NAME` or `cluster=NAME` in logs.
    #[serde(default)]
    only: String,
    /// Why the failure is accepted, such as a link to the bug report.
    reason: String,
    /// The last day on which the failure is accepted, in UTC, such as `2027-01-31`.
    #[cfg_attr(feature = "schema", schemars(with = "results::Date"))]
    until: Day,
}

impl From<FileEntry> for KnownFailure {
    fn from(entry: FileEntry) -> KnownFailure {
        let FileEntry {
            signature,
            may_violate,
            contains,
            needs,
            rate,
            returns,
            only,
            reason,
            until,
        } = entry;
        let pattern = FailurePattern { shown_by: Vec::from_iter(signature), may_violate, contains };
        KnownFailure {
            pattern,
            needs,
            rate,
            returns,
            only,
            reason,
            until: Some(until),
            cells: None,
        }
    }
}

/// An open bug of a system under test. It is stored in `plan.json`, because a merge does not load
/// system files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedBug {
    pub bug: KnownBug,
    /// The names of the cells that test an affected version.
    pub cells: Vec<String>,
    /// Whether they run another binary, which may have fixed it. It is then named, and not accepted.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_of_other_build: bool,
}

impl PlannedBug {
    pub fn is_accepted(&self) -> bool {
        // A stored plan has not passed the validation of system files.
        let is_vague = vague_quotation(&self.bug.contains).is_some();
        !self.bug.candidate && !self.is_of_other_build && !is_vague
    }
}

/// Why an entry with a finding's signature does not accept it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The reason lacks `contains`.
    Text,
    Lacks(Steps),
    /// The check reached a limit, so that some findings cannot be matched.
    Unlisted,
}

/// The result of matching a failed run against the known failures.
#[derive(Debug, PartialEq)]
pub struct Acceptance<'a> {
    /// If every failure of the run is accepted: the index of the entry that expires first.
    pub entry: Option<usize>,
    /// The run's findings, the earliest first. Empty unless the run is a violation.
    pub parts: Vec<Part<'a>>,
}

/// One finding of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Part<'a> {
    pub cause: &'a StoredFinding,
    /// The index of the entry that accepts it.
    pub entry: Option<usize>,
}

impl<'a> Part<'a> {
    pub fn signature(self) -> &'a Signature {
        &self.cause.signature
    }

    /// Whether `check` may have reported this failure.
    pub fn is_of(self, check: &str) -> bool {
        self.signature().is_of(check)
    }
}

/// Whether `other` can be a consequence of the failure `cause`, and so be accepted with it. A
/// crash, alarm or assertion is never treated as a consequence, because its message identifies a
/// separate bug.
fn may_accompany(cause: &Signature, other: &Signature) -> bool {
    !other.is_message() && other.check() != cause.check()
}

/// Whether a crash is the same but for a small change of its source line, as after an edit above it.
fn has_moved(own: &Signature, found: &Signature) -> bool {
    let (Some(from), Some(to)) = (own.line(), found.line()) else { return false };
    from.abs_diff(to) <= LINES_MOVED_MAX && own.in_any_build().matches(found)
}

impl KnownFailure {
    pub fn applies_to(&self, cell: &str) -> bool {
        self.only.split_whitespace().all(|value| cell.split(' ').any(|it| it == value))
            && self.cells.as_ref().is_none_or(|cells| cells.iter().any(|name| name == cell))
    }

    /// Whether the finding has its signature, perhaps on a nearby source line.
    fn names(&self, cause: &StoredFinding) -> bool {
        cause.names().any(|found| {
            self.pattern.shown_by.iter().any(|own| own.accepts(found) || has_moved(own, found))
        })
    }

    /// Why it does not accept a finding that has its signature.
    fn refusal(&self, cause: &StoredFinding) -> Option<Refusal> {
        if !self.pattern.matches_reason(&cause.reason) {
            return Some(Refusal::Text);
        }
        let needs = self.needs.without_reads(&cause.reads);
        if !cause.steps.meet(&needs) {
            return Some(Refusal::Lacks(cause.steps.lack(&needs)));
        }

        // A check lists only some of its findings. The others match only if nothing can differ.
        let do_repeats_match =
            self.pattern.contains.is_empty() && cause.common_steps().meet(&needs);
        match cause.omitted {
            None => None,
            Some(Omitted::Repeats) if do_repeats_match => None,
            Some(_) => Some(Refusal::Unlisted),
        }
    }

    fn matches(&self, cause: &StoredFinding) -> bool {
        self.names(cause) && self.refusal(cause).is_none()
    }

    /// Whether it matches one of a run's `findings`, and lists the check of `other` in `may_violate`.
    fn tolerates(&self, other: &StoredFinding, findings: &[&StoredFinding]) -> bool {
        if !self.pattern.may_violate.iter().any(|check| other.signature.is_of(check)) {
            return false;
        }
        findings
            .iter()
            .any(|cause| may_accompany(&cause.signature, &other.signature) && self.matches(cause))
    }

    /// Whether it has no signature, and accepts these findings of these checks.
    fn accepts_checks(
        &self,
        checks: &[&String],
        first_reasons: &[&str],
        findings: &[&StoredFinding],
    ) -> bool {
        let pattern = &self.pattern;
        if !pattern.shown_by.is_empty() || !checks.iter().all(|it| pattern.may_violate.contains(it))
        {
            return false;
        }
        if pattern.contains.is_empty() {
            return true;
        }

        // The first finding must have the text, and so must all others of its check.
        if !first_reasons.iter().any(|it| pattern.matches_reason(it)) {
            return false;
        }
        let quoted = findings.iter().find(|it| pattern.matches_reason(&it.reason));
        let check = quoted.map(|it| it.signature.check());
        findings.iter().all(|it| Some(it.signature.check()) != check || self.refusal(it).is_none())
    }

    /// Whether it matches all that the other does, because it differs at most in having fewer needs.
    pub fn covers(&self, other: &KnownFailure) -> bool {
        (&self.pattern, &self.only) == (&other.pattern, &other.only)
            && other.needs.meet(&self.needs)
    }

    /// Whether it names nothing but a test or cluster in logs, which is then not judged.
    pub fn skips_cluster(&self) -> bool {
        let FailurePattern { shown_by, may_violate, contains } = &self.pattern;
        let is_named = ["test=", "cluster="].iter().any(|it| self.only.starts_with(it));
        is_named && shown_by.is_empty() && may_violate.is_empty() && contains.is_empty()
    }

    pub fn is_expired(&self, today: Day) -> bool {
        self.until.is_some_and(|until| until < today)
    }

    /// Why the entry is invalid, if it is.
    fn flaw(&self) -> Option<String> {
        let KnownFailure { pattern, needs, rate, .. } = self;
        if pattern.may_violate.is_empty()
            && pattern.checks().all(str::is_empty)
            && !self.skips_cluster()
        {
            return Some("names no checks and no signature".to_owned());
        }
        if pattern.shown_by.is_empty() && !needs.is_empty() {
            return Some("has `needs`, which need a `signature`".to_owned());
        }
        if let Some(flaw) = vague_quotation(&pattern.contains) {
            return Some(flaw);
        }
        if rate.is_some_and(|it| !(0.0..=1.0).contains(&it)) {
            return Some("has a `rate` that is no share from 0 to 1".to_owned());
        }
        let fault = needs.faults.iter().find_map(|it| needs::check_fault(it).err())?;
        Some(format!("is invalid: {fault}"))
    }

    /// A sort key. Entries without an expiry date come last.
    pub fn expiry(&self) -> (bool, Option<Day>) {
        (self.until.is_none(), self.until)
    }
}

/// A UTC date. Unlike [`results::Date`], it supports years after 2199, so that users can write
/// `until = 2999-01-01`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day(civil::Date);

/// The UTC date and time of a Unix timestamp.
pub fn utc(unix_ms: u64) -> civil::DateTime {
    civil::datetime(1970, 1, 1, 0, 0, 0, 0).saturating_add(Duration::from_millis(unix_ms))
}

impl Day {
    pub fn of(unix_ms: u64) -> Day {
        Day(utc(unix_ms).date())
    }
}

impl std::fmt::Display for Day {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.fmt(f)
    }
}

impl<'de> Deserialize<'de> for Day {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Day, D::Error> {
        let text = match toml::Value::deserialize(deserializer)? {
            toml::Value::Datetime(date) => date.to_string(),
            toml::Value::String(text) => text,
            _ => String::new(),
        };
        // jiff also parses other ISO 8601 forms, such as a date with a time.
        let day = text.parse().ok().map(Day).filter(|day| day.to_string() == text);
        day.ok_or_else(|| serde::de::Error::custom("expected a date such as 2027-01-31"))
    }
}

impl Known {
    /// Parses the text of the `--known` file at `path`.
    ///
    /// # Errors
    /// The text is invalid.
    pub fn parse(text: &str, path: &Path) -> Result<Known, String> {
        let known: Known =
            results::scenario::parse_toml(text, path).map_err(|error| error.to_string())?;
        match known.failure.iter().find_map(|it| Some((&it.reason, it.flaw()?))) {
            None => Ok(known),
            Some((reason, flaw)) => Err(format!(
                "{}: the failure with the reason {reason:?} {flaw}",
                results::shown(path)
            )),
        }
    }

    /// Warnings about entries that may be meant for another soak: they name an unknown check, or a value that no cell
    /// has. `own_checks` are the names of custom workloads, which also name their checks.
    pub fn warnings<'a>(
        &self,
        cells: impl Iterator<Item = &'a str>,
        own_checks: &[String],
    ) -> Vec<String> {
        let values: Vec<&str> = cells.flat_map(|name| name.split(' ')).collect();
        let mut warnings = Vec::new();
        for known in &self.failure {
            for check in known.pattern.checks().filter(|check| !is_check(check, own_checks)) {
                warnings.push(format!(
                    "known failure \"{}\": no check is called `{check}`",
                    known.reason
                ));
            }
            for value in known.only.split_whitespace().filter(|value| !values.contains(value)) {
                warnings.push(format!("known failure \"{}\": no run has `{value}`", known.reason));
            }
        }
        warnings
    }

    /// Adds the bugs of the systems under test, unless they are switched off.
    #[must_use]
    pub fn with_bugs(mut self, bugs: &[PlannedBug]) -> Known {
        let entry = |PlannedBug { bug, cells, .. }: &PlannedBug| KnownFailure {
            pattern: bug.into(),
            needs: bug.needs.clone(),
            rate: None,
            returns: 0,
            only: String::new(),
            reason: bug.name(),
            until: None,
            cells: Some(cells.clone()),
        };
        if !self.ignores_bugs {
            self.failure.extend(bugs.iter().filter(|it| it.is_accepted()).map(entry));
        }
        self
    }

    /// The entries that apply to the named cell, as if it were the only one.
    #[must_use]
    pub fn within(&self, cell: &str) -> Known {
        let own = self.failure.iter().filter(|it| it.applies_to(cell));
        let failure = own.map(|it| KnownFailure { only: String::new(), ..it.clone() }).collect();
        Known { failure, ..Known::default() }
    }

    /// The matching entry that expires last, so that an expired one does not shadow its renewal.
    fn latest(&self, cell: &str, is_match: impl Fn(&KnownFailure) -> bool) -> Option<usize> {
        let entries = self.failure.iter().enumerate();
        let matching = entries.filter(|(_, known)| known.applies_to(cell) && is_match(known));
        matching.rev().max_by_key(|(_, known)| known.expiry()).map(|(entry, _)| entry)
    }

    /// The entries with the signature of a finding in the named cell, and their indexes.
    pub fn naming(
        &self,
        cause: &StoredFinding,
        cell: &str,
    ) -> impl Iterator<Item = (usize, &KnownFailure)> {
        self.failure
            .iter()
            .enumerate()
            .filter(move |(_, it)| it.applies_to(cell) && it.names(cause))
    }

    /// Those of them that do not accept it, and why.
    pub fn refusals(
        &self,
        cause: &StoredFinding,
        cell: &str,
    ) -> impl Iterator<Item = (&KnownFailure, Refusal)> {
        self.naming(cause, cell).filter_map(move |(_, it)| Some((it, it.refusal(cause)?)))
    }

    /// A note on each entry that names a finding, by its signature or else by its check, but quotes a
    /// text that the finding lacks.
    pub fn text_mismatches(&self, cause: &StoredFinding, cell: &str) -> Vec<String> {
        let lists_check = |FailurePattern { shown_by, may_violate, .. }: &FailurePattern| {
            shown_by.is_empty() && may_violate.iter().any(|it| cause.signature.is_of(it))
        };
        let is_mismatch = |entry: &&KnownFailure| {
            entry.applies_to(cell)
                && (entry.names(cause) || lists_check(&entry.pattern))
                && !entry.pattern.matches_reason(&cause.reason)
        };
        let note = |KnownFailure { reason, pattern, .. }: &KnownFailure| {
            format!(
                "the known failure {reason:?} does not accept `{}`: the finding does not contain {:?}",
                cause.signature.masked(),
                pattern.contains
            )
        };
        self.failure.iter().filter(is_mismatch).map(note).collect()
    }

    pub fn identify(&self, cause: &StoredFinding, cell: &str) -> Failure {
        let matching = self.naming(cause, cell).filter(|(_, it)| it.refusal(cause).is_none());
        Failure {
            signature: cause.signature.clone(),
            entries: matching.map(|(entry, _)| entry).collect(),
        }
    }

    /// The key under which nights track a finding: its signature, whichever entry matches. Only a
    /// text that every entry rejects gets a separate key.
    pub fn track(&self, cause: &StoredFinding, cell: &str) -> Failure {
        let has_text =
            self.naming(cause, cell).any(|(_, it)| it.pattern.matches_reason(&cause.reason));
        let entries = self.naming(cause, cell).filter(|_| has_text).map(|(entry, _)| entry);
        Failure { signature: cause.signature.clone(), entries: entries.collect() }
    }

    /// Whether the entries of a failure describe several bugs, because they give different reasons.
    pub(crate) fn has_several_bugs(&self, failure: &Failure) -> bool {
        let reasons = failure.entries.iter().map(|it| &self.failure[*it].reason);
        let given = reasons.filter(|it| {
            ![BLANK_REASON, OTHER_BLANK_REASON].contains(&it.as_str())
                && !it.starts_with(GUESSED_REASON)
        });
        BTreeSet::from_iter(given).len() > 1
    }

    /// Whether only a moved line matches a crash, although one build has it on more lines than there
    /// are entries.
    pub fn is_other_line(&self, signature: &Signature, of_build: &BTreeSet<&Failure>) -> bool {
        let own =
            of_build.iter().filter(|it| it.signature == *signature && signature.line().is_some());
        let entries = BTreeSet::from_iter(own.flat_map(|it| &it.entries));
        let patterns =
            BTreeSet::from_iter(entries.iter().flat_map(|it| &self.failure[**it].pattern.shown_by));

        let rivals =
            of_build.iter().filter(|it| it.entries.iter().any(|entry| entries.contains(entry)));
        let lines = BTreeSet::from_iter(rivals.map(|it| &it.signature));
        lines.len() > patterns.len() && !patterns.iter().any(|it| it.matches(signature))
    }

    /// Matches every finding of a run against the entries. The run violated these checks, for this
    /// first reason, in the named cell.
    ///
    /// A finding is accepted by an entry that matches it. It is also accepted by an entry that matches
    /// another finding of the run, and lists the first one's check in `may_violate`. All remaining
    /// findings must match a single entry without a signature.
    pub fn accept<'a>(
        &self,
        findings: &[&'a StoredFinding],
        violated: &[String],
        reason: &str,
        cell: &str,
    ) -> Acceptance<'a> {
        let mut parts = Vec::new();
        for &cause in findings {
            let entry = self
                .latest(cell, |known| known.matches(cause))
                .or_else(|| self.latest(cell, |known| known.tolerates(cause, findings)));
            parts.push(Part { cause, entry });
        }

        let by_checks = self.by_checks(&parts, violated, reason, cell);
        for part in &mut parts {
            // No entry can accept findings that the check had no room to list.
            let has_unlisted = part.cause.omitted == Some(Omitted::Findings);
            part.entry = if has_unlisted { None } else { part.entry.or(by_checks) };
        }

        // The run is accepted only if every part is, and only until the first of their entries expires.
        let entries: Option<Vec<usize>> = parts.iter().map(|part| part.entry).collect();
        let entry = entries.into_iter().flatten().min_by_key(|entry| self.failure[*entry].expiry());
        Acceptance { entry, parts }
    }

    /// The entry without a signature that accepts all the parts that no other entry does.
    fn by_checks(
        &self,
        parts: &[Part<'_>],
        violated: &[String],
        reason: &str,
        cell: &str,
    ) -> Option<usize> {
        let open = Vec::from_iter(parts.iter().filter(|part| part.entry.is_none()));
        let findings = Vec::from_iter(open.iter().map(|part| part.cause));
        let mut checks = Vec::from_iter(violated);
        let mut first_reasons = vec![reason];

        // If other entries accept a part of the run, this one need only describe the rest.
        if open.len() < parts.len() {
            checks.retain(|check| open.iter().any(|part| part.is_of(check)));
            let most_specific = findings.iter().min_by_key(|it| it.signature.rank());
            first_reasons.extend(most_specific.map(|it| it.reason.as_str()));
        }

        self.latest(cell, |known| known.accepts_checks(&checks, &first_reasons, &findings))
    }
}

#[cfg(test)]
pub mod tests;
