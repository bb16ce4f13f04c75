//! States why a run without a failure is no evidence that the failure is gone.
//!
//! For example, another failure cut it short, or no fault took effect. Triage decides this, and
//! regression tests and `replay --variants` report the sentence and the exit code given here.

use judge::REGRESSION;
use judge::triage::trial::Doubt;
use results::{RunVerdict, exit_code};
use serde::Serialize;

/// The reason why a run or a test is undecided.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Problem {
    /// The corresponding exit code.
    #[serde(skip)]
    pub code: u8,
    pub reason: String,
}

impl Problem {
    pub fn unknown(reason: String) -> Problem {
        Problem { code: exit_code::UNKNOWN, reason }
    }

    pub fn of(doubt: &Doubt<'_>, verdict: &RunVerdict) -> Problem {
        let reason = match doubt {
            Doubt::HarnessFailure => {
                let first = verdict.harness_failures.iter().take(1);
                let reason =
                    first.map(|it| format!("harness failure while {}: {}", it.during, it.reason));
                return Problem { code: exit_code::HARNESS_FAILURE, reason: reason.collect() };
            }
            Doubt::HiddenBy(other) => format!("another failure cut it short ({other})"),
            Doubt::NoRaceDetector => "no program of this build has a race detector".to_owned(),
            Doubt::NoEffect => "no fault took effect".to_owned(),
            Doubt::Undecided(name) => match verdict.checks.iter().find(|it| it.name == *name) {
                Some(check) if check.name == REGRESSION => check.reason.clone(),
                Some(check) => format!("{} is undecided: {}", check.label(), check.reason),
                None => format!("there is no check {name}"),
            },
        };
        Problem::unknown(reason)
    }
}
