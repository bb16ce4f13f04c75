//! The result of a conformance check: one row per rule or scenario.

use std::collections::BTreeMap;
use std::path::PathBuf;

use judge::signature::Signature;
use results::exit_code;
use search::files::junit;
use serde::Serialize;

use super::raft::costs::Cost;
use super::raft::options::Coverage;

/// The outcome of one row.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// The rule or scenario was exercised, and the system passed.
    Pass,
    Fail,
    /// Every failure of the scenario is in the `--known` file.
    Known,
    /// The rule or scenario needs an optional feature that the system lacks, or the system file
    /// declares that it cannot occur.
    NotOffered,
    /// The rule or scenario applies, but no run exercised it, or a run was undecided.
    NotReached,
    /// The workload did not notice deliberate damage.
    Missed,
}

impl Status {
    pub const ALL: [Status; 6] =
        [Self::Pass, Self::Fail, Self::Known, Self::NotOffered, Self::NotReached, Self::Missed];

    pub fn label(self) -> &'static str {
        match self {
            Self::Pass => "pass",
            Self::Fail => "fail",
            Self::Known => "known",
            Self::NotOffered => "skipped",
            Self::NotReached => "inconclusive",
            Self::Missed => "missed",
        }
    }
}

/// A rule of the contract, or a scenario of the Raft suite.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub id: String,
    pub title: String,
    pub status: Status,
    /// What was observed; may be empty.
    pub detail: String,
    pub fix: Option<String>,
    /// The causes of a violation in the Raft suite.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub signatures: Vec<Signature>,
    /// The run that demonstrates the outcome.
    pub run_dir: Option<PathBuf>,
}

/// The detail of a row that the system file's `impossible_cases` excuses.
pub fn declared_impossible(reason: &str) -> String {
    format!("declared impossible: {reason}")
}

/// All rows for one system.
#[derive(Debug, Serialize)]
pub struct Report {
    pub system: String,
    /// `contract` or `raft`.
    pub suite: &'static str,
    pub seed: u64,
    pub rows: Vec<Row>,
    /// The values of the options that the Raft suite has covered.
    #[serde(skip_serializing_if = "Coverage::is_empty")]
    pub options: Coverage,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub costs: Vec<Cost>,
}

impl Report {
    pub fn count(&self, status: Status) -> usize {
        self.rows.iter().filter(|row| row.status == status).count()
    }

    /// The exit code. It is 0 only if some row passed or is known, and all others were skipped.
    pub fn exit_code(&self) -> u8 {
        let passed = self.count(Status::Pass) + self.count(Status::Known);
        let skipped = self.count(Status::NotOffered);
        if self.count(Status::Fail) > 0 {
            exit_code::VIOLATION
        } else if passed > 0 && passed + skipped == self.rows.len() {
            exit_code::VALID
        } else {
            exit_code::UNKNOWN
        }
    }

    /// The ids of the failed rows, by each of their signatures.
    pub fn failures(&self) -> BTreeMap<&Signature, Vec<&str>> {
        let mut all: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for row in self.rows.iter().filter(|row| row.status == Status::Fail) {
            row.signatures.iter().for_each(|it| all.entry(it).or_default().push(row.id.as_str()));
        }
        all
    }

    /// JUnit XML, with one test case per row.
    pub fn junit(&self) -> String {
        let cases = self.rows.iter().map(|row| (format!("{}: {}", row.id, row.title), row.junit()));
        let name = format!("{}.{}", self.system, self.suite);
        junit::document(&[junit::Suite { name, properties: Vec::new(), cases: cases.collect() }])
    }
}

impl Row {
    fn junit(&self) -> junit::Status {
        let message = format!("{}: {}", self.status.label(), self.detail);
        match self.status {
            Status::Pass => junit::Status::Passed,
            Status::Fail => {
                let fix = self.fix.iter().map(|fix| format!("Fix: {fix}\n"));
                let run = self.run_dir.iter().map(|dir| format!("Run: {}\n", dir.display()));
                let details = fix.chain(run).collect();
                junit::Status::Failed { message: self.detail.clone(), kind: None, details }
            }
            Status::Known | Status::NotOffered => junit::Status::Skipped(message),
            Status::NotReached | Status::Missed => junit::Status::Error(message),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pass_does_not_outweigh_an_undecided_row() {
        for (second, code, element) in [
            (Status::NotOffered, exit_code::VALID, "<skipped"),
            (Status::NotReached, exit_code::UNKNOWN, "<error"),
            (Status::Missed, exit_code::UNKNOWN, "<error"),
            (Status::Fail, exit_code::VIOLATION, "<failure"),
        ] {
            let row = |status| {
                let (id, title, detail) = Default::default();
                Row { id, title, status, detail, fix: None, signatures: Vec::new(), run_dir: None }
            };
            let (system, seed, options, costs) = Default::default();
            let rows = vec![row(Status::Pass), row(second)];
            let report = Report { system, suite: "raft", seed, rows, options, costs };

            assert_eq!(report.exit_code(), code, "{second:?}");
            assert!(report.junit().contains(element), "{second:?}");
        }
    }
}
