//! From what was recorded to a verdict, from the files alone: the same at the end of a run and
//! years later.
//!
//! Each check lies in a function of its own and sees only the records it needs. A check that
//! cannot be made says so; none masks another.

pub mod compat;
pub mod history;
mod run;
pub mod signature;
pub(super) mod subjects;
mod watch;

use std::path::PathBuf;
use std::time::Duration;

use checker::transactions::Requirement;
use results::{BudgetLimits, Check, CheckVerdict, HarnessFailure, RunVerdict};

use history::findings::Extent;
use history::tally::Tally;

pub use history::by::By;
pub use history::durability::DURABILITY;
pub use history::file::history_file;
pub use history::init::Init;
pub use run::availability::AVAILABILITY;
pub use run::outside_files::{Access, OUTSIDE_FILES, OutsideFile};
pub use run::parts::{Part, file as history_part, note as note_parts, note_answer};
pub use run::regression::REGRESSION;
pub use run::run_checks::{ELECTIONS_MIN, LIVENESS, OP_TIMEOUTS_MIN};
pub use run::traces::{keep_unchecked, unchecked_in, unchecked_text};
pub use run::{OK_UNDER_FAULTS, run_dir};
pub use watch::{Watch, interrupt, is_out_of_budget};

/// Why something cannot be judged at all.
#[derive(Debug, thiserror::Error)]
pub enum JudgeError {
    /// A file is missing or not what it should be; the text names file and line.
    #[error(transparent)]
    Results(#[from] results::Error),
    /// A history contradicts itself; the text names file and lines.
    #[error("{}: {problem}", results::shown(path))]
    History {
        /// The file.
        path: PathBuf,
        /// What is wrong, and what would be right.
        problem: String,
    },
    /// The run's nodes never served: there is nothing to judge.
    #[error("this run never began: {0}")]
    NeverServed(String),
}

/// What a history file that belongs to no run is judged by.
#[derive(Clone, Debug, Default)]
pub struct HistoryRules {
    /// The model; `None`: guessed from the operations.
    pub model: Option<By>,
    /// The initial state; `None`: the model's natural one.
    pub init: Option<Init>,
    /// Fewer operations than this that succeeded show nothing.
    pub min_ok: Option<u64>,
    /// What transactions are judged by; `None`: strict serializability.
    pub level: Option<Requirement>,
}

/// How something is judged.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// What the checks may use; `None`: the run's own limits, or the default.
    pub limits: Option<BudgetLimits>,
    /// Have the checker's answers checked by the independent verifier.
    pub verify: bool,
    /// How many are judged at the same time, each within the limits.
    pub at_once: usize,
    /// What a run's transactions are judged by; `None`: the level that the run was given.
    pub level: Option<Requirement>,
}

impl Default for Options {
    fn default() -> Options {
        Options { limits: None, verify: false, at_once: 1, level: None }
    }
}

/// What was found out about a history.
struct HistoryJudged {
    checks: Vec<Check>,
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
}

/// The same verdict with failures of the harness beside it, first.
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

fn add_duration(verdict: &mut RunVerdict, duration: Duration) {
    let seconds = (duration.as_secs_f64() * 1_000.0).round() / 1_000.0;
    verdict.stats.insert("check_seconds".to_owned(), seconds.into());
}
