//! Failures that are known: a file that says which, why, and until when.

use std::path::Path;

use checker::invariants::Invariant;
use checker::transactions::Isolation;
use serde::Deserialize;

use super::observe::Thresholds;
use crate::judge::By;

/// Checks that belong to no catalogue.
const CHECKS: &[&str] = &[
    "linearizable",
    "liveness",
    "assertions",
    "availability",
    "confidentiality",
    "replicas",
    "log-alarms",
    "node-contract",
    "unexpected-exit",
    "completed",
    "upgrade",
    "vacuity",
];

/// Whether a run can have a built-in check of this name.
pub fn is_built_in(name: &str) -> bool {
    CHECKS.contains(&name)
        || name == By::Revisioned.name()
        || Thresholds::NAMES.contains(&name)
        || Invariant::ALL.iter().any(|invariant| invariant.name() == name)
        || checker::families::ALL.iter().flat_map(|it| it.properties()).any(|it| it.name == name)
        || name.parse::<Isolation>().is_ok_and(|level| level.name() == name)
        || matches!(name.parse(), Ok(By::Question(_)))
}

/// The content of the file.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Known {
    /// The entries, in their order.
    #[serde(default)]
    pub failure: Vec<KnownFailure>,
}

/// A failure that is known.
#[derive(Clone, Debug, PartialEq, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct KnownFailure {
    /// Checks that it violates: a failure that violates another one, too, is another failure.
    pub checks: Vec<String>,
    /// Text that the reason of the first violated check contains; empty: any.
    #[serde(default)]
    pub contains: String,
    /// Varied values that it needs, such as `nodes=3`; empty: any.
    #[serde(default)]
    pub only: String,
    /// Why it is accepted, such as a link to the bug report.
    pub reason: String,
    /// The last day on which it is accepted.
    pub until: Day,
}

/// A day of the calendar (UTC), as TOML writes it: `2027-01-31`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Day {
    year: u16,
    month: u8,
    day: u8,
}

impl Day {
    /// The day of a moment, given in milliseconds since 1970.
    pub fn of(unix_ms: u64) -> Day {
        // Ids of runs begin with their day.
        let id = results::RunId::new(unix_ms, 0);
        let number = |range: std::ops::Range<usize>| id.as_str()[range].parse::<u16>().unwrap_or(0);
        Day { year: number(0..4), month: number(4..6) as u8, day: number(6..8) as u8 }
    }
}

impl std::fmt::Display for Day {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:04}-{:02}-{:02}", self.year, self.month, self.day)
    }
}

impl<'de> Deserialize<'de> for Day {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Day, D::Error> {
        let wrong = || serde::de::Error::custom("expected a date such as 2027-01-31");
        // With or without quotes.
        let value = toml::Value::deserialize(deserializer)?;
        let date = match &value {
            toml::Value::Datetime(date) => *date,
            toml::Value::String(text) => text.parse().map_err(|_| wrong())?,
            _ => return Err(wrong()),
        };
        match (date.date, date.time) {
            (Some(date), None) => Ok(Day { year: date.year, month: date.month, day: date.day }),
            _ => Err(wrong()),
        }
    }
}

impl Known {
    /// Reads the file.
    ///
    /// # Errors
    /// What is wrong with it, with its line.
    pub fn read(path: &Path) -> Result<Known, String> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| format!("{}: {error}", results::shown(path)))?;
        let known: Known =
            results::scenario::parse_toml(&text, path).map_err(|error| error.to_string())?;
        match known.failure.iter().find(|failure| failure.checks.is_empty()) {
            None => Ok(known),
            Some(failure) => Err(format!(
                "{}: the failure with the reason {:?} names no checks",
                results::shown(path),
                failure.reason
            )),
        }
    }

    /// What looks like a slip, in sentences: entries that can describe no failure of these cells.
    /// `own_checks`: the names of users' workloads, which are also the names of their checks.
    pub fn doubts<'a>(
        &self,
        cells: impl Iterator<Item = &'a str>,
        own_checks: &[String],
    ) -> Vec<String> {
        let values: Vec<&str> = cells.flat_map(|name| name.split(' ')).collect();
        let is_check = |name: &String| is_built_in(name) || own_checks.contains(name);
        let mut doubts = Vec::new();
        for known in &self.failure {
            for check in known.checks.iter().filter(|check| !is_check(check)) {
                doubts.push(format!(
                    "known failure \"{}\": no check is called `{check}`",
                    known.reason
                ));
            }
            for value in known.only.split_whitespace().filter(|value| !values.contains(value)) {
                doubts.push(format!("known failure \"{}\": no run has `{value}`", known.reason));
            }
        }
        doubts
    }

    /// The matching entry that expires last, so that an expired one does not shadow its renewal.
    pub fn find(&self, violated: &[String], reason: &str, cell: &str) -> Option<usize> {
        let matching = self.failure.iter().enumerate().filter(|(_, known)| {
            violated.iter().all(|check| known.checks.contains(check))
                && reason.contains(&known.contains)
                && known.only.split_whitespace().all(|value| cell.split(' ').any(|it| it == value))
        });
        matching.rev().max_by_key(|(_, known)| known.until).map(|(entry, _)| entry)
    }
}

#[cfg(test)]
pub mod tests {
    use super::*;

    /// What a file with this content says.
    pub fn known(text: &str) -> Result<Known, String> {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("known.toml");
        std::fs::write(&path, text).unwrap();
        Known::read(&path)
    }

    const ENTRY: &str = "[[failure]]\nchecks = [\"linearizable\", \"liveness\"]\nonly = \"nodes=3\"\n\
                         contains = \"stale\"\nreason = \"bug 7\"\nuntil = 2027-01-31\n";

    #[test]
    fn a_failure_is_known_if_all_of_it_is() {
        let known = known(ENTRY).unwrap();
        let find = |checks: &[&str], reason: &str, cell: &str| {
            let checks: Vec<String> = checks.iter().map(|check| (*check).to_owned()).collect();
            known.find(&checks, reason, cell)
        };
        assert_eq!(find(&["linearizable"], "a stale read", "nodes=3 faults=kill"), Some(0));
        assert_eq!(find(&["linearizable", "liveness"], "stale", "nodes=3"), Some(0));
        assert_eq!(find(&["linearizable", "log-matching"], "stale", "nodes=3"), None);
        assert_eq!(find(&["linearizable"], "a lost write", "nodes=3"), None);
        assert_eq!(find(&["linearizable"], "stale", "nodes=31"), None);
    }

    #[test]
    fn entries_that_can_describe_nothing_are_pointed_out() {
        let text = ENTRY.replace("liveness", "livenes").replace("nodes=3", "node=3");
        let doubts = known(&text).unwrap().doubts(["nodes=3 faults=all"].into_iter(), &[]);
        assert_eq!(
            doubts,
            [
                "known failure \"bug 7\": no check is called `livenes`",
                "known failure \"bug 7\": no run has `node=3`",
            ]
        );
        assert!(known(ENTRY).unwrap().doubts(["faults=all nodes=3"].into_iter(), &[]).is_empty());
    }

    #[test]
    fn levels_questions_and_own_workloads_are_checks() {
        for name in ["strict-serializable", "snapshot-isolation", "bank", "outage", "tickets"] {
            let known = known(&ENTRY.replace("liveness", name)).unwrap();
            let doubts = known.doubts(["nodes=3"].into_iter(), &["tickets".to_owned()]);
            assert!(doubts.is_empty(), "{doubts:?}");
        }
    }

    #[test]
    fn an_expired_entry_does_not_shadow_its_renewal() {
        let known = known(&(ENTRY.replace("2027", "2020") + ENTRY)).unwrap();
        assert_eq!(known.find(&["liveness".to_owned()], "stale", "nodes=3"), Some(1));
    }

    #[test]
    fn days_are_those_of_the_calendar() {
        let until = known(ENTRY).unwrap().failure[0].until;
        assert_eq!(until.to_string(), "2027-01-31");
        let noon_ms = 1_801_396_800_000;
        assert_eq!(Day::of(noon_ms), until);
        assert!(Day::of(noon_ms + 86_400_000) > until);
        let quoted = ENTRY.replace("2027-01-31", "\"2027-01-31\"");
        assert_eq!(known(&quoted).unwrap().failure[0].until, until);
    }

    #[test]
    fn a_file_that_says_too_little_is_refused_with_its_line() {
        for (from, to, expected) in [
            ("until = 2027-01-31\n", "", "known.toml:1:1: missing field `until`"),
            ("2027-01-31", "3", "a date such as"),
            ("only", "where", "unknown field `where`"),
            ("\"linearizable\", \"liveness\"", "", "names no checks"),
        ] {
            let error = known(&ENTRY.replace(from, to)).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        assert!(known("").unwrap().failure.is_empty());
    }
}
