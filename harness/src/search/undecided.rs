//! Why a run without a failure is no evidence that the failure is gone.

use results::{Check, CheckVerdict, RunVerdict, exit_code};
use serde::Serialize;

use crate::judge::REGRESSION;
use crate::judge::signature::{Signature, causes};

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
}

/// Why a variation says nothing about the `wanted` failures. That of a regression test must have
/// followed its script, and any other must not be vacuous.
pub fn of_variation(verdict: &RunVerdict, wanted: &[Signature], is_test: bool) -> Option<Problem> {
    let mut others = causes(verdict).into_iter().map(|it| it.signature);
    let hiding = others.find(|other| wanted.iter().any(|it| other.may_hide(it)));
    if let Some(other) = hiding.filter(|_| verdict.harness_failures.is_empty()) {
        return Some(Problem::unknown(format!("another failure cut it short ({other})")));
    }

    let mut checks = wanted.iter().map(Signature::check).chain(wanted.is_empty().then_some(""));
    if let Some(problem) = checks.find_map(|check| undecided(verdict, check)) {
        return Some(problem);
    }

    let is_open =
        |it: &&Check| it.verdict == CheckVerdict::Unknown && (it.name == REGRESSION) == is_test;
    let open = verdict.checks.iter().find(is_open).map(|it| format!("{}: {}", it.name, it.reason));
    let is_idle = !verdict.faults.is_empty() && verdict.faults.iter().all(|it| it.effective == 0);
    open.or(is_idle.then(|| "no fault took effect".to_owned())).map(Problem::unknown)
}

/// Why the run leaves the expected check undecided, if it does.
pub fn undecided(verdict: &RunVerdict, expected: &str) -> Option<Problem> {
    if let Some(failure) = verdict.harness_failures.first() {
        let reason = format!("harness failure while {}: {}", failure.during, failure.reason);
        return Some(Problem { code: exit_code::HARNESS_FAILURE, reason });
    }
    let problem = |reason: String| Some(Problem::unknown(reason));
    let is_open = |name: &str, skipped: bool| {
        let check = verdict.checks.iter().find(|check| check.name == name)?;
        let is_open = check.verdict == CheckVerdict::Unknown
            || (skipped && check.verdict == CheckVerdict::Skipped);
        is_open.then(|| format!("{name} is undecided: {}", check.reason))
    };
    let has_check =
        expected.is_empty() || verdict.checks.iter().any(|check| check.name == expected);
    // Without an expected check, any undecided check may hide the failure. `vacuity` is ignored,
    // because short scenarios are vacuous.
    let mut names = verdict.checks.iter().map(|check| check.name.as_str());
    let mut any = || {
        names.find_map(|it| is_open(it, false).filter(|_| !["vacuity", REGRESSION].contains(&it)))
    };
    let own = if expected.is_empty() { any() } else { is_open(expected, true) };
    match is_open("completed", false).or(own).or_else(|| is_open("outside-files", false)) {
        Some(reason) => problem(reason),
        None if !has_check => problem(format!("there is no check {expected}")),
        None => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_or_skipped_check_is_undecided() {
        use CheckVerdict::{Skipped, Unknown, Valid};
        let code = |checks: &[(&str, CheckVerdict)]| {
            let checks = checks.iter().map(|(name, it)| Check::new(name, *it, "")).collect();
            undecided(&RunVerdict::new("x", checks, Vec::new()), "a").map(|it| it.code)
        };
        assert_eq!(code(&[("a", Valid), ("vacuity", Unknown)]), None, "a shrunk run shows little");
        assert_eq!(code(&[("a", Skipped)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Unknown)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("b", Valid)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Valid), ("completed", Unknown)]), Some(exit_code::UNKNOWN));
        assert_eq!(code(&[("a", Valid), ("outside-files", Unknown)]), Some(exit_code::UNKNOWN));
        for (open, is_decided) in [("vacuity", true), ("linearizable", false)] {
            let verdict = RunVerdict::new("x", vec![Check::new(open, Unknown, "")], Vec::new());
            assert_eq!(undecided(&verdict, "").is_none(), is_decided, "without [expect]");
        }
    }
}
