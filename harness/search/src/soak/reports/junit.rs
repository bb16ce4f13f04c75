//! A soak's `junit.xml`: a suite for each cell, with a test case for each check.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::Path;

use super::summary::{CellSummary, CheckSummary, GroupSummary, State, Summary};
use crate::files::junit::{Status, Suite, document};
use crate::soak::store::log::FaultTally;

/// `folder` is the soak's directory, as it should appear in commands.
pub fn xml(summary: &Summary, folder: &Path) -> String {
    let mut suites = Vec::from_iter(summary.cells.iter().map(|cell| suite(summary, cell)));
    suites.extend(summary.change.iter().map(|it| it.junit(folder)));
    let errors =
        errors(summary).into_iter().map(|(name, why)| (name.to_owned(), Status::Error(why)));
    let stopped = summary.stopped_early.clone();
    let stopped = stopped.map(|why| ("the plan was completed".to_owned(), Status::Skipped(why)));
    let cases = Vec::from_iter(errors.chain(stopped));
    if !cases.is_empty() {
        suites.push(Suite { name: "soak".to_owned(), properties: Vec::new(), cases });
    }
    document(&suites)
}

/// The problems of the soak as a whole, each as the name of a test case and a message.
pub fn errors(summary: &Summary) -> Vec<(&'static str, String)> {
    let problem = summary.problem.clone().map(|problem| ("the soak is whole", problem));
    let harness = summary.harness_failure.as_ref().map(|failure| {
        let (runs, seed, reason) = (summary.harness_failures, &failure.seed_text, &failure.reason);
        ("no failure of the harness", format!("{runs} runs, first seed {seed}: {reason}"))
    });
    let undecided = summary.undecided_reason.clone().map(|why| ("the soak is decided", why));
    let running = (summary.state == State::Running)
        .then(|| ("the soak has ended", "it is still running, or it was killed".to_owned()));
    [problem, harness, undecided, running].into_iter().flatten().collect()
}

fn suite(summary: &Summary, cell: &CellSummary) -> Suite {
    let mut properties = vec![("runs".to_owned(), cell.runs)];
    if let Some(faults) = &cell.faults {
        let total = ("faults".to_owned(), FaultTally::total(faults));
        let kinds = faults.iter().map(|(kind, counts)| (format!("faults.{kind}"), *counts));
        for (name, counts) in [total].into_iter().chain(kinds) {
            properties.push((format!("{name}.injected"), counts.injected));
            properties.push((format!("{name}.effective"), counts.effective));
        }
    }
    let checked = cell.checks.iter().map(|it| (it.name.clone(), status(summary, cell, it)));
    let unchecked = (cell.unchecked_properties.iter())
        .map(|name| (name.clone(), Status::Skipped("not checked in any run".to_owned())));
    Suite { name: cell.name.clone(), properties, cases: checked.chain(unchecked).collect() }
}

/// Whether some rerun of the failure passed. A flaky failure still counts.
pub fn is_flaky(group: &GroupSummary) -> bool {
    group.shrunk.as_ref().is_some_and(|shrink_result| shrink_result.failed < shrink_result.runs)
}

fn flaky(group: &GroupSummary) -> &'static str {
    if is_flaky(group) { " (flaky: it does not fail every time)" } else { "" }
}

fn status(summary: &Summary, cell: &CellSummary, check: &CheckSummary) -> Status {
    let has = |group: &&GroupSummary| {
        group.checks.contains(&check.name) && group.cells.contains(&cell.name)
    };
    let mut groups: Vec<&GroupSummary> = summary.groups.iter().filter(has).collect();
    // A check without a signature of its own failed as a consequence of the others.
    let is_own = |group: &&GroupSummary| group.signature.is_of(&check.name);
    if groups.iter().any(is_own) {
        groups.retain(is_own);
    }

    // The summary sorts unaccepted groups first.
    match groups.first() {
        Some(group) if group.counting > 0 => Status::Failed {
            message: format!("{} of {} runs{}", check.violations, cell.runs, flaky(group)),
            kind: Some(if is_flaky(group) { "flaky" } else { "violation" }),
            details: Vec::from_iter(groups.iter().map(|it| details(it))).join("\n"),
        },
        Some(group) if !group.is_known => Status::Skipped(format!(
            "failed in {} runs of an earlier version; fixed",
            check.violations
        )),
        Some(_) => {
            let reasons = BTreeSet::from_iter(groups.iter().flat_map(|it| it.known.clone()));
            let reasons = Vec::from_iter(reasons).join("; ");
            let signatures = groups.iter().map(|it| &it.signature);
            let signatures: String = signatures.map(|it| format!(" [{}]", it.masked())).collect();
            Status::Skipped(format!(
                "known failure in {} runs: {reasons}{signatures}",
                check.violations
            ))
        }
        None if check.violations > 0 && summary.change.is_some() => Status::Skipped(format!(
            "violated in {} runs: see the suite `change`",
            check.violations
        )),
        None if check.violations > 0 => Status::Skipped(format!(
            "known failure in {} runs that have a new one too",
            check.violations
        )),
        None if check.undecided > 0 => {
            let group = summary.undecided_groups.iter().find(|it| it.checks.contains(&check.name));
            let reason = group.map(|group| &group.first.reason).filter(|reason| !reason.is_empty());
            let why = reason.map_or(String::new(), |reason| format!(": {reason}"));
            Status::Skipped(format!("undecided in {} of {} runs{why}", check.undecided, cell.runs))
        }
        None => Status::Passed,
    }
}

fn details(group: &GroupSummary) -> String {
    let first = &group.first;
    let mut text =
        format!("{}\nFirst seen with seed {} ({}).\n", first.reason, first.seed_text, first.cell);
    let status = if group.counting == 0 { " (accepted or fixed)" } else { "" };
    let _ = writeln!(text, "Signature: {}{status}", group.signature.masked());
    group.remarks.iter().for_each(|it| _ = writeln!(text, "Note: {it}"));
    if let Some(path) = group.shrunk.as_ref().and_then(|it| it.shrunk.as_ref()) {
        let _ = writeln!(text, "Smallest scenario that fails: {}", path.display());
    }
    if let Some(path) = &group.kept {
        let _ = writeln!(text, "Complete record: {}", path.display());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::soak::testing::{summary, summary_of};

    #[test]
    fn each_check_of_each_cell_is_a_case() {
        let text = xml(&summary(), "".as_ref());
        assert!(
            text.contains("<testsuites name=\"whitewater\" tests=\"5\" failures=\"1\""),
            "{text}"
        );
        assert!(text.contains("<testcase name=\"liveness\" classname=\"cell=0\""), "{text}");
        assert!(text.contains("<failure message=\"2 of 50 runs\" type=\"violation\">a | b &lt;7"));
        assert!(
            text.contains(
                "<skipped message=\"known failure in 1 runs: bug &lt;7&gt; [liveness]\"/>"
            )
        );
        assert!(text.contains("<skipped message=\"undecided in 1 of 50 runs\"/>"), "{text}");
    }

    #[test]
    fn each_signature_is_in_the_case_of_its_own_check() {
        let new = ["log-matching: different-entries", "stream: a", "stream: b"];
        let text = xml(&summary_of(&[&new, &["crash: gap", "replicas: leases"]]), "".as_ref());
        let case = |name| text.split("<testcase ").find(|it| it.starts_with(name)).unwrap();
        let stream = case("name=\"stream\"");
        assert_eq!(new.map(|it| stream.contains(it)), [false, true, true], "{text}");
        assert!(case("name=\"replicas\"").contains("bug 7 [replicas: leases]"), "{text}");
    }

    #[test]
    fn text_of_nodes_stays_text() {
        let mut summary = summary();
        summary.problem = Some("</failure> \"&\u{1b}[1m".to_owned());
        assert!(xml(&summary, "".as_ref()).contains("&lt;/failure&gt; &quot;&amp;\\u{1b}[1m"));
    }
}
