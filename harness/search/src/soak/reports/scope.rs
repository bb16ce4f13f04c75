//! What a soak has tested, and what it has not, in short lines for the terminal and the viewer.

use std::collections::BTreeSet;

use cluster::secrets::seen::masked;
use cluster::words::successes;

use super::markdown::{faults, unchecked};
use super::summary::{Scope, Summary};

/// The most cases or combinations of settings that a line names.
const NAMED_MAX: usize = 6;
/// How a caveat begins that names something untested.
pub const NOT_COVERED: &str = "not covered: ";

pub(super) fn of(summary: &Summary) -> Scope {
    let of_runs = |text: String| if summary.runs > 0 { text } else { String::new() };
    let settings = summary.cells.iter().map(|it| &it.name).filter(|it| it.contains('='));
    let tested = [
        ("system", named(&summary.system_names)),
        ("build", named(summary.systems.keys())),
        ("mode", named(&summary.modes)),
        ("workload", named(&summary.workloads)),
        ("seeded bugs", named(&summary.bugs)),
        ("settings", named(&summary.settings)),
        ("varied settings", named(settings)),
        ("operations", of_runs(successes(summary.ok, summary.ok_under_faults))),
        ("faults", of_runs(faults(summary))),
        ("Raft suite", summary.suite_headline().unwrap_or_default()),
    ];
    let tested = tested.into_iter().filter(|(_, value)| !value.is_empty());
    Scope {
        tested: tested.map(|(name, value)| (name.to_owned(), masked(&value))).collect(),
        untested: untested(summary).iter().map(|it| masked(it)).collect(),
    }
}

/// The cases of the Raft suite that apply, but whose situation no run has reached.
pub fn missed_cases(summary: &Summary) -> Option<String> {
    let suite = summary.raft_suite.as_ref()?;
    let lists = [
        ("cases not reached", named(suite.not_reached.keys())),
        ("cases not run", named(&suite.not_run)),
    ];
    let lists = lists.iter().filter(|(_, names)| !names.is_empty());
    let text = Vec::from_iter(lists.map(|(what, names)| format!("{what}: {names}"))).join("; ");
    (!text.is_empty()).then_some(text)
}

fn untested(summary: &Summary) -> Vec<String> {
    let mut lines = Vec::from_iter(summary.unexamined.clauses());
    lines.extend(unchecked(summary).map(|it| format!("not checked {it}")));
    lines.extend(missed_cases(summary));
    lines.extend(summary.caveats.iter().filter(|it| it.starts_with(NOT_COVERED)).cloned());
    lines.extend(summary.exercised.iter().flat_map(|it| it.omissions()));
    lines
}

fn named<'a>(all: impl IntoIterator<Item = &'a String>) -> String {
    let all = BTreeSet::from_iter(all.into_iter().map(String::as_str).filter(|it| !it.is_empty()));
    let text = Vec::from_iter(all.iter().copied().take(NAMED_MAX)).join(", ");
    match all.len().saturating_sub(NAMED_MAX) {
        0 => text,
        more => format!("{text} and {more} more"),
    }
}
