use results::Overall;

use super::super::criteria::tests::DEFAULTS;
use super::super::log::Record;
use super::super::log::tests::{failed, record};
use super::super::plan::Shard;
use super::super::plan::tests::plan;
use super::*;
use crate::triage::known::tests::known;

/// The summary of runs with these signatures. `crash: gap` is a known failure, whose entry also
/// accepts a violation of the `replicas` check.
pub fn summary_of(runs: &[&[&str]]) -> Summary {
    let entry = "[[failure]]\nsignature = 'crash: gap'\nchecks = ['replicas']\nreason = 'bug 7'\n\
                 until = 2999-01-31\n";
    let plan = plan(1, None, Shard::WHOLE);
    let mut tally = Tally::new(1, known(entry).unwrap());
    for (run, signatures) in (0..).zip(runs) {
        let kept = Some(format!("kept/{run}").into());
        tally.add(&Record { kept, ..failed(run, signatures) }, &plan.cells[0].name);
    }
    Summary::new(&plan, &tally, State::Ended, 1_801_396_800_000, DEFAULTS)
}

/// A summary with a new failure, a known one, an unused entry, and an undecided run.
pub fn summary() -> Summary {
    let known = known(
        "[[failure]]\nchecks = [\"liveness\"]\nreason = \"bug <7>\"\nuntil = 2999-01-31\n\
         [[failure]]\nchecks = [\"log-matching\"]\nreason = \"bug 8\"\nuntil = 2999-01-31\n",
    );
    let plan = plan(2, None, Shard::WHOLE);
    let mut tally = Tally::new(2, known.unwrap());
    tally.caveats.insert("n1 wrote /srv/db".to_owned());
    tally.add_checks(0, ["linearizable", "liveness"].map(str::to_owned));
    for run in 0..100 {
        let (verdict, violated): (_, &[&str]) = match run {
            7 | 9 => (Overall::Violation, &["linearizable"]),
            11 => (Overall::Violation, &["liveness"]),
            13 => (Overall::Unknown, &[]),
            _ => (Overall::Valid, &[]),
        };
        let mut record = record(run, verdict, violated);
        record.cell = plan.cell_of(run);
        record.reason = if violated.is_empty() { String::new() } else { format!("a | b <{run}") };
        record.kept = (run == 9).then(|| "failures/linearizable/9".into());
        if run == 13 {
            record.undecided = vec!["vacuity".to_owned()];
        }
        tally.add(&record, &plan.cells[record.cell].name);
    }
    tally.add_shrink_result(ShrinkResult {
        run: 7,
        violated: vec!["linearizable".to_owned()],
        signature: None,
        runs: 3,
        failed: 3,
        shrunk: Some("failures/linearizable/shrunk.toml".into()),
        fault_events: 2,
        operations: 7,
        ..ShrinkResult::default()
    });
    Summary::new(&plan, &tally, State::Ended, 1_801_396_800_000, DEFAULTS)
}

#[test]
fn new_failures_come_first_with_their_seed_and_cell() {
    let summary = summary();
    assert_eq!((summary.outcome, summary.exit_code), ("failed", 1));
    let groups: Vec<_> = summary
        .groups
        .iter()
        .map(|group| (group.checks.join("+"), group.count, group.counting))
        .collect();
    assert_eq!(groups, [("linearizable".to_owned(), 2, 2), ("liveness".to_owned(), 1, 0)]);
    let first = &summary.groups[0].first;
    assert_eq!((first.run, first.seed, first.cell.as_str()), (7, 107, "cell=1"));
    assert_eq!(summary.groups[0].patterns.len(), 1);
    assert_eq!(summary.groups[1].known, ["bug <7>"]);
    assert_eq!(summary.known_failures[1].count, 0);
    let checks = &summary.cells[1].checks;
    assert_eq!((checks[0].name.as_str(), checks[0].violations), ("linearizable", 2));
}
