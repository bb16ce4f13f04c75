//! Known failures: the entries of a `--known` file, and the open bugs that a system file lists.

use std::path::Path;
use std::time::Duration;

use jiff::civil;
use results::Overall;
use serde::{Deserialize, Serialize};

use super::log::{Cause, Record};
use crate::judge::signature::Signature;
use crate::search::failure_pattern::{FailurePattern, is_check};
use crate::system::KnownBug;

/// The known failures of a soak.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// In file order, followed by the system files' bugs.
    #[serde(default)]
    pub failure: Vec<KnownFailure>,
    /// `--no-known-bugs`.
    #[serde(skip)]
    pub ignores_bugs: bool,
}

/// A failure that a soak accepts.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(from = "FileEntry")]
pub struct KnownFailure {
    /// The pattern has at most one signature. If it has none, the entry accepts every violation of
    /// the checks in `may_violate`.
    pub pattern: FailurePattern,
    /// The varied values that a cell must have, such as `nodes=3`; empty for any cell.
    only: String,
    /// Why the failure is accepted, such as a link to the bug report.
    pub reason: String,
    /// The last day on which it is accepted. A system file's bug is limited by version instead.
    pub until: Option<Day>,
    /// For a system file's bug: the names of the cells that test an affected version.
    cells: Option<Vec<String>>,
}

/// A `[[failure]]` table of a `--known` file.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct FileEntry {
    signature: Option<Signature>,
    #[serde(default, alias = "checks")]
    may_violate: Vec<String>,
    #[serde(default)]
    contains: String,
    #[serde(default)]
    only: String,
    reason: String,
    until: Day,
}

impl From<FileEntry> for KnownFailure {
    fn from(entry: FileEntry) -> KnownFailure {
        let FileEntry { signature, may_violate, contains, only, reason, until } = entry;
        let pattern = FailurePattern { shown_by: Vec::from_iter(signature), may_violate, contains };
        KnownFailure { pattern, only, reason, until: Some(until), cells: None }
    }
}

/// An open bug of a system under test. It is stored in `plan.json`, because a merge does not load
/// system files.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct PlannedBug {
    pub bug: KnownBug,
    /// The names of the cells that test an affected version.
    pub cells: Vec<String>,
}

/// The result of matching a failed run against the known failures.
#[derive(Debug, PartialEq)]
pub struct Acceptance<'a> {
    /// If every failure of the run is accepted: the index of the entry that expires first.
    pub entry: Option<usize>,
    /// The run's failures, most specific first. Empty unless the run is a violation.
    pub parts: Vec<Part<'a>>,
}

/// One failure of a run.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Part<'a> {
    /// `None` for an older record without causes, which counts as a single failure.
    pub cause: Option<&'a Cause>,
    /// The index of the entry that accepts it.
    pub entry: Option<usize>,
}

impl<'a> Part<'a> {
    pub fn signature(self) -> Option<&'a Signature> {
        self.cause.map(|cause| &cause.signature)
    }

    /// Whether `check` may have reported this failure.
    pub fn is_of(self, check: &str) -> bool {
        self.signature().is_none_or(|signature| signature.is_of(check))
    }
}

/// Whether `other` can be a consequence of the failure `cause`, and so be accepted with it. A
/// crash, alarm or assertion is never treated as a consequence, because its message identifies a
/// separate bug.
fn may_accompany(cause: &Signature, other: &Signature) -> bool {
    !other.is_message() && other.check() != cause.check()
}

impl KnownFailure {
    fn applies_to(&self, cell: &str) -> bool {
        self.only.split_whitespace().all(|value| cell.split(' ').any(|it| it == value))
            && self.cells.as_ref().is_none_or(|cells| cells.iter().any(|name| name == cell))
    }

    /// A sort key. Entries without an expiry date come last.
    fn expiry(&self) -> (bool, Option<Day>) {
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
    /// Reads a `--known` file.
    ///
    /// # Errors
    /// The file is unreadable or invalid.
    pub fn read(path: &Path) -> Result<Known, String> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| format!("{}: {error}", results::shown(path)))?;
        let known: Known =
            results::scenario::parse_toml(&text, path).map_err(|error| error.to_string())?;
        match known.failure.iter().find(|KnownFailure { pattern, .. }| {
            pattern.may_violate.is_empty() && pattern.checks().all(str::is_empty)
        }) {
            None => Ok(known),
            Some(failure) => Err(format!(
                "{}: the failure with the reason {:?} names no checks and no signature",
                results::shown(path),
                failure.reason
            )),
        }
    }

    /// Warnings about likely typos: entries that name an unknown check, or a value that no cell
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
        let entry = |PlannedBug { bug, cells }: &PlannedBug| KnownFailure {
            pattern: bug.into(),
            only: String::new(),
            reason: bug.name(),
            until: None,
            cells: Some(cells.clone()),
        };
        if !self.ignores_bugs {
            self.failure.extend(bugs.iter().filter(|it| !it.bug.candidate).map(entry));
        }
        self
    }

    /// The matching entry that expires last, so that an expired one does not shadow its renewal.
    fn latest(&self, cell: &str, is_match: impl Fn(&KnownFailure) -> bool) -> Option<usize> {
        let entries = self.failure.iter().enumerate();
        let matching = entries.filter(|(_, known)| known.applies_to(cell) && is_match(known));
        matching.rev().max_by_key(|(_, known)| known.expiry()).map(|(entry, _)| entry)
    }

    /// Matches a failed run of the named cell against the entries. A cause is accepted by an entry
    /// with its signature. It is also accepted by an entry that matches another cause of the run
    /// and lists the first cause's check in `may_violate`. All remaining causes must match a single
    /// entry without a signature.
    pub fn accept<'a>(&self, record: &'a Record, cell: &str) -> Acceptance<'a> {
        let shows = |known: &KnownFailure, cause: &Cause| {
            let mut signatures = cause.by_log.iter().chain([&cause.signature]);
            signatures.any(|it| known.pattern.matches_logged(it, &cause.reason))
        };
        let mut parts = Vec::new();
        for cause in &record.causes {
            let accompanies = |known: &KnownFailure| {
                let explains =
                    |it: &Cause| shows(known, it) && may_accompany(&it.signature, &cause.signature);
                known.pattern.may_violate.iter().any(|check| cause.signature.is_of(check))
                    && record.causes.iter().any(explains)
            };
            let own = self.latest(cell, |known| shows(known, cause));
            let entry = own.or_else(|| self.latest(cell, accompanies));
            parts.push(Part { cause: Some(cause), entry });
        }
        if parts.is_empty() && record.verdict == Overall::Violation {
            parts.push(Part { cause: None, entry: None });
        }
        let open = || parts.iter().filter(|part| part.entry.is_none());
        let is_partly_known = open().count() < parts.len();
        let is_open = |check: &&String| !is_partly_known || open().any(|part| part.is_of(check));
        let rest: Vec<&String> = record.violated.iter().filter(is_open).collect();
        let reason = open().find_map(|part| Some(&part.cause?.reason)).filter(|_| is_partly_known);
        let by_checks = self.latest(cell, |KnownFailure { pattern, .. }| {
            pattern.shown_by.is_empty()
                && rest.iter().all(|check| pattern.may_violate.contains(check))
                && [Some(&record.reason), reason]
                    .iter()
                    .flatten()
                    .any(|it| pattern.matches_reason(it))
        });
        parts.iter_mut().for_each(|part| part.entry = part.entry.or(by_checks));
        let entries: Option<Vec<usize>> = parts.iter().map(|part| part.entry).collect();
        let entry = entries.into_iter().flatten().min_by_key(|entry| self.failure[*entry].expiry());
        Acceptance { entry, parts }
    }
}

#[cfg(test)]
pub mod tests {
    use results::Overall::Violation;

    use super::super::log::tests::{failed, record};
    use super::*;

    /// Parses the text of a `--known` file.
    pub fn known(text: &str) -> Result<Known, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("known.toml");
        std::fs::write(&path, text).unwrap();
        Known::read(&path)
    }

    const ENTRY: &str = "[[failure]]\nchecks = [\"linearizable\", \"liveness\"]\nonly = \"nodes=3\"\n\
                         contains = \"stale\"\nreason = \"bug 7\"\nuntil = 2027-01-31\n";

    #[test]
    fn a_run_is_known_only_if_all_its_violations_are() {
        let known = known(ENTRY).unwrap();
        let find = |checks: &[&str], reason: &str, cell: &str| {
            let record = Record { reason: reason.to_owned(), ..record(0, Violation, checks) };
            known.accept(&record, cell).entry
        };
        assert_eq!(find(&["linearizable"], "a stale read", "nodes=3 faults=kill"), Some(0));
        assert_eq!(find(&["linearizable", "liveness"], "stale", "nodes=3"), Some(0));
        assert_eq!(find(&["linearizable", "log-matching"], "stale", "nodes=3"), None);
        assert_eq!(find(&["linearizable"], "a lost write", "nodes=3"), None);
        assert_eq!(find(&["linearizable"], "stale", "nodes=31"), None);
    }

    #[test]
    fn checks_is_an_alias_of_may_violate() {
        assert_eq!(known(&ENTRY.replace("checks", "may_violate")).unwrap(), known(ENTRY).unwrap());
    }

    #[test]
    fn each_cause_of_a_run_needs_an_entry() {
        let entry = |keys: &str, year: u32| {
            format!("[[failure]]\n{keys}\nreason = \"r\"\nuntil = {year}-01-31\n")
        };
        let known = known(
            &[
                entry("signature = 'crash: gap at 7'\nchecks = ['replicas', 'assertions', 'log-alarms']", 2030),
                entry("signature = 'assertions: slow *'", 2029),
                entry("checks = ['g-set']", 2028),
            ]
            .concat(),
        )
        .unwrap();
        for (causes, entry, open) in [
            (&["crash: gap at #"][..], Some(0), 0),
            (&["crash: nil pointer"], None, 1),
            (&["crash: gap at #", "crash: nil pointer"], None, 1),
            (&["crash: gap at #", "replicas"], Some(0), 0),
            (&["replicas"], None, 1),
            (&["crash: gap at #", "linearizable: stale-read"], None, 1),
            (&["crash: gap at #", "assertions: lost"], None, 1),
            (&["crash: gap at #", "assertions: slow apply"], Some(1), 0),
            (&["crash: gap at #", "g-set: lost-element"], Some(2), 0),
            (&["crash: nil pointer", "g-set: lost-element"], None, 2),
        ] {
            let record = failed(0, causes);
            let found = known.accept(&record, "default");
            let unaccepted = found.parts.iter().filter(|part| part.entry.is_none()).count();
            assert_eq!((found.entry, unaccepted), (entry, open), "{causes:?}");
        }
    }

    #[test]
    fn a_bug_of_the_system_applies_to_its_cells_and_can_be_switched_off() {
        let bug = toml::from_str("signature = 'crash: gap'\nlink = 'l'").unwrap();
        let bugs = [PlannedBug { bug, cells: vec!["system=a".to_owned()] }];
        let is_known = |ignores_bugs, cell| {
            let known = Known { ignores_bugs, ..Known::default() }.with_bugs(&bugs);
            known.accept(&failed(0, &["crash: gap"]), cell).entry.is_some()
        };
        assert!(is_known(false, "system=a"));
        assert!(!is_known(false, "system=b") && !is_known(true, "system=a"));
    }

    #[test]
    fn entries_that_cannot_match_get_a_warning() {
        let text = ENTRY.replace("liveness", "livenes").replace("nodes=3", "node=3");
        let warnings = known(&text).unwrap().warnings(["nodes=3 faults=all"].into_iter(), &[]);
        assert_eq!(
            warnings,
            [
                "known failure \"bug 7\": no check is called `livenes`",
                "known failure \"bug 7\": no run has `node=3`",
            ]
        );
        assert!(known(ENTRY).unwrap().warnings(["faults=all nodes=3"].into_iter(), &[]).is_empty());
    }

    #[test]
    fn isolation_levels_thresholds_and_custom_workloads_are_checks() {
        for name in ["strict-serializable", "snapshot-isolation", "bank", "outage", "tickets"] {
            let known = known(&ENTRY.replace("liveness", name)).unwrap();
            let warnings = known.warnings(["nodes=3"].into_iter(), &["tickets".to_owned()]);
            assert!(warnings.is_empty(), "{warnings:?}");
        }
    }

    #[test]
    fn an_expired_entry_does_not_shadow_its_renewal() {
        let known = known(&(ENTRY.replace("2027", "2020") + ENTRY)).unwrap();
        let record = Record { reason: "stale".to_owned(), ..record(0, Violation, &["liveness"]) };
        assert_eq!(known.accept(&record, "nodes=3").entry, Some(1));
    }

    #[test]
    fn days_are_utc_dates_with_or_without_quotes() {
        let until = known(ENTRY).unwrap().failure[0].until.unwrap();
        assert_eq!(until.to_string(), "2027-01-31");
        let noon_ms = 1_801_396_800_000;
        assert_eq!(Day::of(noon_ms), until);
        assert!(Day::of(noon_ms + 86_400_000) > until);
        let quoted = ENTRY.replace("2027-01-31", "\"2027-01-31\"");
        assert_eq!(known(&quoted).unwrap().failure[0].until, Some(until));
    }

    #[test]
    fn an_invalid_entry_is_rejected_with_its_line() {
        for (from, to, expected) in [
            ("until = 2027-01-31\n", "", "known.toml:1:1: missing field `until`"),
            ("2027-01-31", "3", "a date such as"),
            ("2027-01-31", "2027-01-31T12:00:00", "a date such as"),
            ("only", "where", "unknown field `where`"),
            ("\"linearizable\", \"liveness\"", "", "names no checks"),
        ] {
            let error = known(&ENTRY.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(known("").unwrap().failure.is_empty());
    }
}
