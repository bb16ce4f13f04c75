//! Weakens the verdict on a history file if the checker could not see all of its events.
//!
//! An operation whose `process` is neither an integer nor the nemesis is skipped, and could
//! overturn either verdict, so the result becomes `unknown`. A torn last line or missing
//! invocations are listed as not covered.

use results::{Check, CheckVerdict};

use super::findings;
use super::tally::Tally;
use crate::finding::Checked;

/// Withdraws verdicts that skipped operations could overturn, and reports what is missing.
pub fn qualify(checks: &mut Vec<Checked>, tally: &Tally) {
    if tally.skipped > 0 {
        let name = checks.first().map_or_default(|check| check.name.clone());
        let mut withdrawn = Check { name, ..findings::of_other_processes(tally.skipped) };
        if tally.invoked > 0 {
            withdrawn.reason =
                format!("operations whose `process` is a name ({}) were not judged", tally.skipped);
        }
        if let Some(found) = checks.iter().find(|it| it.verdict == CheckVerdict::Violation) {
            withdrawn.reason += &format!(", and may explain this: {}", found.reason);
        }
        *checks = vec![withdrawn.into()];
    }
    if let Some(line) = tally.torn_line {
        add_not_covered(
            checks,
            &format!("line {line}, which is torn, and any operations after it"),
        );
    }
    if tally.lacks_invocations {
        let limit = "real-time order between processes (the history has no invocations)";
        add_not_covered(checks, limit);
        for check in checks.iter_mut().filter(|check| check.verdict == CheckVerdict::Violation) {
            check.add_note(
                "the history has no invocations: its lines are taken as the order of completion",
            );
        }
    }
}

fn add_not_covered(checks: &mut Vec<Checked>, limit: &str) {
    match checks.iter_mut().find(|check| check.name == Check::NOT_COVERED) {
        Some(known) => known.reason += &format!("; {limit}"),
        None => checks.extend(Check::not_covered(&[limit.to_owned()]).map(Checked::from)),
    }
}
