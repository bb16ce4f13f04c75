use judge::testing::{entries, known};
use proptest::prelude::*;

use super::super::criteria::{Criteria, Extent, Outcome};
use super::*;
use crate::soak::testing::{DEFAULTS, failed, record};

const KNOWN: &str = "[[failure]]\nchecks = [\"a\"]\nreason = \"bug 7\"\nuntil = 2027-01-31\n";

fn tally(records: &[Record]) -> Tally {
    let mut tally = Tally::new(3, known(KNOWN).unwrap());
    records.iter().for_each(|record| tally.add(record, "default"));
    tally
}

#[test]
fn the_outcome_follows_from_verdicts_and_known_failures() {
    use Overall::{HarnessFailure, Unknown, Valid, Violation};
    let (before, after) = (Day::of(1_801_396_800_000), Day::of(1_801_483_200_000));
    let valid: Vec<Record> = (0..99).map(|run| record(run, Valid, &[])).collect();
    let with = |more: &[Record]| tally(&[&valid[..], more].concat());
    let outcome = |more: &[Record]| with(more).outcome(before, DEFAULTS, Extent::Part);
    assert_eq!(outcome(&[]), Outcome::Passed);
    assert_eq!(outcome(&[record(99, Unknown, &[])]), Outcome::Passed, "1 of 100");
    let two = [record(99, Unknown, &[]), record(100, Unknown, &[])];
    assert_eq!(outcome(&two), Outcome::Undecided);
    assert_eq!(outcome(&[record(99, HarnessFailure, &[])]), Outcome::HarnessFailed);
    let known = record(99, Violation, &["a"]);
    assert_eq!(outcome(std::slice::from_ref(&known)), Outcome::Passed);
    assert_eq!(
        with(std::slice::from_ref(&known)).outcome(after, DEFAULTS, Extent::Part),
        Outcome::Failed,
        "for too long"
    );
    let new = record(100, Violation, &["a", "b"]);
    assert_eq!(outcome(&[known, new]), Outcome::Failed);
    assert_eq!(
        tally(&[]).outcome(before, DEFAULTS, Extent::Part),
        Outcome::Undecided,
        "nothing was run"
    );
    assert_eq!(
        with(&[]).outcome(before, DEFAULTS, Extent::Whole),
        Outcome::Undecided,
        "two cells of three"
    );
}

fn on(version: &str, run: u64, verdict: Overall, violated: &[&str]) -> Record {
    Record { system: version.to_owned(), ..record(run, verdict, violated) }
}

fn outcome_on(tally: &mut Tally, version: &str) -> Outcome {
    tally.night.current = vec![version.to_owned()];
    tally.outcome(Day::of(0), DEFAULTS, Extent::Part)
}

#[test]
fn a_failure_counts_until_its_seed_passes_on_the_current_version() {
    use Overall::{HarnessFailure, Unknown, Valid, Violation};
    for (verdict, violated, expected, pending) in [
        (Valid, &[][..], Outcome::Passed, 0),
        (Violation, &["a"], Outcome::Passed, 0),
        (Violation, &["b"], Outcome::Failed, 0),
        (Violation, &["c"], Outcome::Failed, 0),
        (Unknown, &[], Outcome::Failed, 1),
        (HarnessFailure, &[], Outcome::Failed, 1),
    ] {
        let mut tally = tally(&[on("old", 0, Violation, &["b"]), on("new", 1, Valid, &[])]);
        (2..50).for_each(|run| tally.add(&on("new", run, Valid, &[]), "default"));
        assert_eq!(outcome_on(&mut tally, "new"), Outcome::Failed);
        tally.add_rerun(&on("new", 0, verdict, violated), "default");
        assert_eq!(outcome_on(&mut tally, "new"), expected, "{verdict:?} {violated:?}");
        assert_eq!(tally.pending_reruns(Day::of(0)).len(), pending);
        assert_eq!(tally.counts.runs, 50);
        assert_eq!(outcome_on(&mut tally, "old"), Outcome::Failed, "a revert");
        assert_eq!(outcome_on(&mut tally, "newer"), Outcome::Failed);
    }
}

#[test]
fn one_lucky_rerun_is_no_fix() {
    use Overall::{Valid, Violation};
    let mut tally = tally(&[on("old", 0, Violation, &["b"]), on("old", 1, Valid, &[])]);
    tally.add_rerun(&on("new", 0, Valid, &[]), "default");
    assert_eq!(outcome_on(&mut tally, "new"), Outcome::Undecided);
    (2..82).for_each(|run| tally.add(&on("new", run, Valid, &[]), "default"));
    assert_eq!(outcome_on(&mut tally, "new"), Outcome::Passed);
}

#[test]
fn runs_of_an_earlier_version_do_not_pass_the_current_one() {
    let mut tally = tally(&[on("old", 0, Overall::Valid, &[])]);
    assert_eq!(outcome_on(&mut tally, "new"), Outcome::Undecided);
    tally.add(&on("new", 1, Overall::Valid, &[]), "default");
    let with_min =
        |runs_min| tally.outcome(Day::of(0), Criteria { runs_min, ..DEFAULTS }, Extent::Part);
    assert_eq!([1, 2].map(with_min), [Outcome::Passed, Outcome::Undecided]);
}

#[test]
fn a_known_failure_hides_no_undecided_check() {
    for (check, expected) in [("linearizable", Outcome::Undecided), ("vacuity", Outcome::Passed)] {
        let run =
            Record { undecided: vec![check.to_owned()], ..record(0, Overall::Violation, &["a"]) };
        let runs = [run, record(1, Overall::Valid, &[])];
        assert_eq!(tally(&runs).outcome(Day::of(0), DEFAULTS, Extent::Part), expected);
    }
}

#[test]
fn a_soak_is_undecided_if_known_failures_left_most_runs_untested() {
    let known = |run| record(run, Overall::Violation, &["a"]);
    let open = |run, check: &str| Record { undecided: vec![check.to_owned()], ..known(run) };
    let cut = |run| Record { cut_short: true, ..known(run) };
    let passes = |criteria: Criteria, runs: &[Record]| {
        tally(runs).outcome(Day::of(0), criteria, Extent::Part) == Outcome::Passed
    };
    for untested in [cut(0), open(0, "vacuity"), open(0, "completed")] {
        assert!(passes(DEFAULTS, &[untested.clone(), known(1)]));
        assert!(!passes(Criteria { runs_min: 2, ..DEFAULTS }, &[untested.clone(), known(1)]));
        let most = [untested, known(1), cut(2)];
        assert!(!passes(DEFAULTS, &most));
        assert!(passes(Criteria { undecided_max: 1.0, ..DEFAULTS }, &most));
    }
    let cells = [known(0), Record { cell: 1, ..known(1) }, Record { cell: 2, ..cut(2) }];
    assert_eq!(tally(&cells).outcome(Day::of(0), DEFAULTS, Extent::Whole), Outcome::Undecided);
}

#[test]
fn a_run_counts_for_each_of_its_signatures() {
    let text = "[[failure]]\nsignature = 'crash: gap'\nreason = 'r'\nuntil = 2999-01-31\n\
                [[failure]]\nchecks = ['assertions']\nreason = 'r'\nuntil = 2999-01-31\n";
    let mut tally = Tally::new(1, known(text).unwrap());
    for (run, causes) in (0..).zip([
        &["crash: nil"][..],
        &["crash: nil", "replicas"],
        &["crash: range"],
        &["crash: gap"],
        &["crash: gap", "replicas"],
        &["assertions: one"],
        &["assertions: other"],
    ]) {
        tally.add(&failed(run, causes), "default");
    }
    let new = tally.groups.iter().filter(|(key, _)| !key.is_known);
    let new = Vec::from_iter(new.map(|(key, it)| (key.title(), it.all.count, it.checks.len())));
    let expected = [("crash: nil", 2, 2), ("crash: range", 1, 1), ("replicas", 2, 2)];
    assert_eq!(new, expected.map(|(title, runs, checks)| (title.to_owned(), runs, checks)));
    let known = tally.groups.iter().find(|(key, _)| key.title() == "crash: gap").unwrap();
    assert_eq!((known.0.is_known, known.1.all.count, known.1.checks.len()), (true, 2, 1));
    assert_eq!(tally.runs_in(|key, _| !key.is_known), 4);
    let accepted = tally.accepted.values().map(|it| (it.runs, it.signatures.len()));
    assert_eq!(Vec::from_iter(accepted), [(2, 1), (2, 2)]);

    tally.add_rerun(&failed(Record::FIRST_RETRY, &["crash: gap"]), "default");
    assert_eq!(tally.accepted_runs(Day::of(0)), 4, "a retry is no run");
}

proptest! {
    #[test]
    fn the_order_of_runs_makes_no_difference(
        runs in proptest::collection::vec((0..4_u8, 0..3_usize, 0..3_u8, 0..3_u8), 0..40),
        swaps in proptest::collection::vec((0..40_usize, 0..40_usize), 0..40),
    ) {
        let verdicts =
            [Overall::Valid, Overall::Violation, Overall::Unknown, Overall::HarnessFailure];
        let mut records: Vec<Record> = (0..).zip(&runs).map(|(run, (verdict, cell, checks, text))| {
            let violated = [&["a"][..], &["b"], &["a", "b"]][usize::from(*checks)];
            let verdict = verdicts[usize::from(*verdict)];
            let is_failure = verdict == Overall::Violation;
            Record {
                cell: *cell,
                system: format!("{}", checks % 2),
                reason: format!("reason {}", ["x", "y", "5"][usize::from(*text)]),
                kept: (text % 2 == 0).then(|| format!("{run}").into()),
                ..record(run, verdict, if is_failure { violated } else { &[] })
            }
        }).collect();
        let one = tally(&records);
        for (from, to) in swaps {
            if !records.is_empty() {
                let count = records.len();
                records.swap(from % count, to % count);
            }
        }
        prop_assert_eq!(tally(&records), one);
    }
}

#[test]
fn runs_that_omit_a_fault_or_are_cut_short_are_no_evidence_of_a_fix() {
    let valid = record(0, Overall::Valid, &[]);
    let outcome = |later: &Record| {
        let mut tally = tally(&[Record { system: "old".to_owned(), ..failed(0, &["crash: gap"]) }]);
        tally.add_rerun(&valid, "");
        (1..100).for_each(|run| tally.add(&Record { run, ..later.clone() }, ""));
        outcome_on(&mut tally, &valid.system)
    };
    assert_eq!(outcome(&valid), Outcome::Passed);

    let mut suppressed = valid.clone();
    suppressed.omitted.insert("crash: gap".into(), "kill".to_owned());
    assert_eq!(outcome(&suppressed), Outcome::Undecided);
    assert_eq!(outcome(&Record { cut_short: true, ..valid.clone() }), Outcome::Undecided);
}

#[test]
fn a_known_crash_that_now_precedes_a_failure_is_no_fix() {
    let mut tally = Tally::new(1, entries(&["signature = 'crash: nil'"]));
    for run in 0..4 {
        tally.add(&Record { system: "old".to_owned(), ..failed(run, &["crash: gap"]) }, "");
        tally.add_rerun(&failed(run, &["crash: nil"]), "");
    }
    (4..14).for_each(|run| tally.add(&record(run, Overall::Valid, &[]), ""));

    assert_eq!(outcome_on(&mut tally, "1.0"), Outcome::Undecided);
}

#[test]
fn a_run_counts_for_every_entry_that_matches_it() {
    let mut tally = Tally::new(1, entries(&["signature = 'crash: gap'"; 2]));
    tally.add(&failed(0, &["crash: gap"]), "");
    assert_eq!(Vec::from_iter(tally.accepted.values().map(|it| it.runs)), [1, 1]);
}

#[test]
fn a_failure_that_an_entry_without_a_signature_accepts_can_be_worse() {
    let outcome = |keys: &str| {
        let mut tally = Tally::new(1, entries(&[keys]));
        (0..20).for_each(|run| tally.add(&failed(run, &["stream: lost"]), ""));
        outcome_on(&mut tally, "1.0")
    };
    assert_eq!(outcome("checks = ['stream']\nrate = 0.1"), Outcome::Failed);
    assert_eq!(outcome("checks = ['stream']\nrate = 0.9"), Outcome::Passed);
}
