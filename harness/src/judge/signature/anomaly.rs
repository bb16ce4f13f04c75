//! Builds checks from evidence, for those that do not return [`Findings`] yet.

use results::Check;

use crate::judge::compat::findings::recover;
use crate::judge::finding::Findings;

pub fn add(check: &mut Check, further: impl IntoIterator<Item = Check>) {
    if check.verdict == results::CheckVerdict::Violation {
        *check = combine([check.clone()].into_iter().chain(further)).expect("one");
    }
}

pub fn combine(violations: impl IntoIterator<Item = Check>) -> Option<Check> {
    let all = violations.into_iter().map(|it| Findings::of(&it).unwrap_or_else(|| recover(&it)));
    all.reduce(Findings::and)?.into_check()
}
