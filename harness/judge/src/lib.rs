//! Computes verdicts from recorded files alone, so that a saved run gets the same verdict later.
//!
//! Each check is a function of only the records that it needs. An undecided check is `unknown`, and
//! never masks another. [`triage`] then decides what the failures of many runs mean.
//!
//! This crate never starts a node, and knows nothing of a run but its files.

#![expect(missing_docs, reason = "only the program and its tests use this library")]
#![cfg_attr(not(test), deny(clippy::disallowed_methods))]

pub mod causes;
pub mod finding;
pub mod history;
pub mod inputs;
pub mod logs;
mod run;
pub mod signature;
pub mod testing;
pub mod triage;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use checker::transactions::Requirement;
use results::history::HistorySource;
use results::{BudgetLimits, CheckVerdict, HarnessFailure, RunVerdict};

use history::findings::Extent;
use history::tally::Tally;

pub use history::checker_choice::CheckerChoice;
pub use history::durability::{DURABILITY, WRITE_VERIFY};
pub use history::file::history_file;
pub use history::init::Init;
pub use history::split::workloads as history_workloads;
pub use run::EXCLUSIONS;
use run::apply_order::APPLY_ORDER;
use run::assertions::ASSERTIONS;
pub use run::commands::{COMMANDS, histories as command_histories, sources as command_sources};
pub use run::context::{KNOWN_BUGS, LEAD_UP};
pub use run::database::{SERVER, server_version};
pub use run::disruption::Disruption;
pub use run::integrity::damaged_side_files;
pub use run::parts::{Part, file as history_part, note as note_parts, note_answer};
pub use run::progress::availability::AVAILABILITY;
pub use run::progress::liveness::LIVENESS;
pub use run::progress::stacks::{is_located_hang, is_stuck_alike};
pub use run::progress::wait::{ELECTIONS_MIN, OP_TIMEOUTS_MIN};
pub use run::regression::REGRESSION;
pub use run::replicas::REPLICAS;
pub use run::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
pub use run::stored::{THRESHOLDS_STAT, stored_verdict};
pub use run::suspicions::Suspicion;
pub use run::traces::{keep_unchecked, unchecked_in, unchecked_text};
pub use run::{EXCEPTIONS, OK_UNDER_FAULTS, run_dir};
pub use watch::{Watch, interrupt, is_out_of_budget};

/// An error that prevents any verdict.
#[derive(Debug, thiserror::Error)]
pub enum JudgeError {
    /// A file is missing or malformed. The message names the file and line.
    #[error(transparent)]
    Results(#[from] results::Error),
    /// A history is inconsistent. The message names the file and lines.
    #[error("{}: {problem}", results::shown(path))]
    History {
        /// The file.
        path: PathBuf,
        /// The problem, and how to correct it.
        problem: String,
    },
    /// The run's nodes never served: there is nothing to judge.
    #[error("this run never began: {0}")]
    NeverServed(String),
}

/// The model and requirements for a standalone history.
#[derive(Clone, Debug, Default)]
pub struct HistoryRules {
    /// The model; `None` infers it from the operations.
    pub model: Option<CheckerChoice>,
    /// The initial state; `None` selects the model's default.
    pub init: Option<Init>,
    /// A history with fewer successful operations is vacuous. `None` requires one.
    pub min_ok: Option<u64>,
    /// The isolation level of transactions; `None` selects strict serializability.
    pub level: Option<Requirement>,
}

/// Options that apply to runs and to standalone histories.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The budget of each check; `None` selects the run's own, or the default.
    pub limits: Option<BudgetLimits>,
    /// Whether the independent verifier confirms the checker's results.
    pub verify: bool,
    /// The number of runs or histories that are judged concurrently, each with its own budget.
    pub at_once: usize,
    /// Overrides the isolation level of a run's transactions.
    pub level: Option<Requirement>,
    /// Whether a standalone history's other keys get the whole budget after a violation, as a run's do.
    pub every_key: bool,
}

impl Default for Options {
    fn default() -> Options {
        Options { limits: None, verify: false, at_once: 1, level: None, every_key: false }
    }
}

/// The checks and statistics of a history.
struct HistoryJudged {
    checks: Vec<finding::Checked>,
    failures: Vec<HarnessFailure>,
    tally: Tally,
    extent: Extent,
    stats: serde_json::Map<String, serde_json::Value>,
}

impl HistoryJudged {
    /// Whether the model's own check has this verdict.
    fn is(&self, verdict: CheckVerdict) -> bool {
        self.checks.first().is_some_and(|check| check.verdict == verdict)
    }

    fn is_violated(&self) -> bool {
        self.checks.iter().any(|check| check.verdict == CheckVerdict::Violation)
    }

    fn into_verdict(self, source: &HistorySource) -> RunVerdict {
        let name = source.name().display().to_string();
        RunVerdict { stats: self.stats, ..finding::verdict(&name, self.checks, self.failures) }
    }
}

/// Prepends harness failures to those of a verdict, and recomputes its overall result.
pub fn with_failures(verdict: RunVerdict, mut failures: Vec<HarnessFailure>) -> RunVerdict {
    if failures.is_empty() {
        return verdict;
    }
    failures.extend(verdict.harness_failures);
    RunVerdict {
        stats: verdict.stats,
        faults: verdict.faults,
        ..RunVerdict::new(&verdict.subject, verdict.checks, failures)
    }
}

fn add_duration(stats: &mut serde_json::Map<String, serde_json::Value>, duration: Duration) {
    let seconds = (duration.as_secs_f64() * 1_000.0).round() / 1_000.0;
    stats.insert("check_seconds".to_owned(), seconds.into());
}
