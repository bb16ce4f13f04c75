use cluster::testing::steps;

use super::*;
use crate::testing::{entries, finding, known};

fn accept<'a>(known: &Known, findings: &'a [StoredFinding], cell: &str) -> Acceptance<'a> {
    let violated = Vec::from_iter(findings.iter().map(|it| it.signature.check().to_owned()));
    known.accept(&Vec::from_iter(findings), &violated, &findings[0].reason, cell)
}

fn with_reason(signature: &str, reason: &str) -> StoredFinding {
    StoredFinding { reason: reason.to_owned(), ..finding(signature, "") }
}

const ENTRY: &str = "[[failure]]\nchecks = [\"linearizable\", \"liveness\"]\nonly = \"nodes=3\"\n\
                     contains = \"stale\"\nreason = \"bug 7\"\nuntil = 2027-01-31\n";

#[test]
fn a_run_is_known_only_if_all_its_violations_are() {
    let known = known(ENTRY).unwrap();
    let find = |checks: &[&str], reason: &str, cell: &str| {
        let findings = Vec::from_iter(checks.iter().map(|it| with_reason(it, reason)));
        accept(&known, &findings, cell).entry
    };
    assert_eq!(find(&["linearizable"], "a stale read", "nodes=3 faults=kill"), Some(0));
    assert_eq!(find(&["linearizable", "liveness"], "stale", "nodes=3"), Some(0));
    assert_eq!(find(&["linearizable", "log-matching"], "stale", "nodes=3"), None);
    assert_eq!(find(&["linearizable"], "a lost write", "nodes=3"), None);
    assert_eq!(find(&["linearizable"], "stale", "nodes=31"), None);
}

#[test]
fn an_entry_is_named_if_only_its_text_does_not_match() {
    let by_signature = ENTRY.replace("only =", "signature = 'linearizable: lost-write'\nonly =");
    for known in [ENTRY, &by_signature].map(|it| known(it).unwrap()) {
        let notes = |signature, reason, cell| {
            known.text_mismatches(&with_reason(signature, reason), cell).concat()
        };

        let note = notes("linearizable: lost-write", "Stale", "nodes=3");
        assert!(note.contains("\"bug 7\"") && note.ends_with("contain \"stale\""), "{note}");
        assert_eq!(notes("linearizable: lost-write", "is stale", "nodes=3"), "");
        assert_eq!(notes("linearizable: lost-write", "Stale", "nodes=5"), "");
        assert_eq!(notes("crash: gap", "Stale", "nodes=3"), "");
    }
}

#[test]
fn checks_is_an_alias_of_may_violate() {
    assert_eq!(known(&ENTRY.replace("checks", "may_violate")).unwrap(), known(ENTRY).unwrap());
}

#[test]
fn each_cause_of_a_run_needs_an_entry() {
    let entry = |keys: &str, year: u32| {
        format!("[[failure]]\n{keys}\nreason = \"r\"\nuntil = {year}-01-31\n")
    };
    let known = known(
        &[
            entry(
                "signature = 'crash: gap at 7'\nchecks = ['replicas', 'assertions', 'log-alarms']",
                2030,
            ),
            entry("signature = 'assertions: slow *'", 2029),
            entry("checks = ['g-set']", 2028),
        ]
        .concat(),
    )
    .unwrap();
    for (causes, entry, open) in [
        (&["crash: gap at #"][..], Some(0), 0),
        (&["crash: nil pointer"], None, 1),
        (&["crash: gap at #", "crash: nil pointer"], None, 1),
        (&["crash: gap at #", "replicas"], Some(0), 0),
        (&["replicas"], None, 1),
        (&["crash: gap at #", "linearizable: stale-read"], None, 1),
        (&["crash: gap at #", "assertions: lost"], None, 1),
        (&["crash: gap at #", "assertions: slow apply"], Some(1), 0),
        (&["crash: gap at #", "g-set: lost-element"], Some(2), 0),
        (&["crash: nil pointer", "g-set: lost-element"], None, 2),
    ] {
        let findings = Vec::from_iter(causes.iter().map(|it| finding(it, "")));
        let found = accept(&known, &findings, "default");
        let unaccepted = found.parts.iter().filter(|part| part.entry.is_none()).count();
        assert_eq!((found.entry, unaccepted), (entry, open), "{causes:?}");
    }
}

#[test]
fn a_bug_of_the_system_applies_to_its_cells_and_can_be_switched_off() {
    let bug = toml::from_str("signature = 'crash: gap'\nlink = 'l'").unwrap();
    let bugs = [PlannedBug { bug, is_of_other_build: false, cells: vec!["system=a".to_owned()] }];
    let is_known = |ignores_bugs, cell| {
        let known = Known { ignores_bugs, ..Known::default() }.with_bugs(&bugs);
        accept(&known, &[finding("crash: gap", "")], cell).entry.is_some()
    };
    assert!(is_known(false, "system=a"));
    assert!(!is_known(false, "system=b") && !is_known(true, "system=a"));
}

#[test]
fn entries_that_cannot_match_get_a_warning() {
    let text = ENTRY.replace("liveness", "livenes").replace("nodes=3", "node=3");
    let warnings = known(&text).unwrap().warnings(["nodes=3 faults=all"].into_iter(), &[]);
    assert_eq!(
        warnings,
        [
            "known failure \"bug 7\": no check is called `livenes`",
            "known failure \"bug 7\": no run has `node=3`",
        ]
    );
    assert!(known(ENTRY).unwrap().warnings(["faults=all nodes=3"].into_iter(), &[]).is_empty());
}

#[test]
fn isolation_levels_thresholds_and_custom_workloads_are_checks() {
    for name in ["strict-serializable", "snapshot-isolation", "bank", "outage", "tickets"] {
        let known = known(&ENTRY.replace("liveness", name)).unwrap();
        let warnings = known.warnings(["nodes=3"].into_iter(), &["tickets".to_owned()]);
        assert!(warnings.is_empty(), "{warnings:?}");
    }
}

#[test]
fn an_expired_entry_does_not_shadow_its_renewal() {
    let known = known(&(ENTRY.replace("2027", "2020") + ENTRY)).unwrap();
    assert_eq!(accept(&known, &[with_reason("liveness", "stale")], "nodes=3").entry, Some(1));
}

#[test]
fn days_are_utc_dates_with_or_without_quotes() {
    let until = known(ENTRY).unwrap().failure[0].until.unwrap();
    assert_eq!(until.to_string(), "2027-01-31");
    let noon_ms = 1_801_396_800_000;
    assert_eq!(Day::of(noon_ms), until);
    assert!(Day::of(noon_ms + 86_400_000) > until);
    let quoted = ENTRY.replace("2027-01-31", "\"2027-01-31\"");
    assert_eq!(known(&quoted).unwrap().failure[0].until, Some(until));
}

#[test]
fn an_invalid_entry_is_rejected_with_its_line() {
    for (from, to, expected) in [
        ("until = 2027-01-31\n", "", "known.toml:1:1: missing field `until`"),
        ("2027-01-31", "3", "a date such as"),
        ("2027-01-31", "2027-01-31T12:00:00", "a date such as"),
        ("stale", "restart", "quote more of the finding"),
        ("only", "where", "unknown field `where`"),
        ("only =", "needs =", "a table with `faults` and `operations`"),
        ("only =", "needs.faults = ['kill']\nonly =", "need a `signature`"),
        ("only =", "signature = 'a'\nneeds.faults = ['any restrat']\nonly =", "`any restrat`"),
        ("only =", "signature = 'a'\nrate = 50\nonly =", "from 0 to 1"),
        ("\"linearizable\", \"liveness\"", "", "names no checks"),
    ] {
        let error = known(&ENTRY.replace(from, to)).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
    assert!(known("").unwrap().failure.is_empty());
}

#[test]
fn every_finding_must_have_the_text_and_the_steps_of_an_entry() {
    let known = entries(&[
        "signature = 'stream: lost'\nneeds = { faults = ['any restart'], operations = ['purge'] }",
        "signature = 'log-alarms: error 28'\ncontains = 'error 28'",
        "signature = 'log-alarms: slow'",
        "checks = ['g-set']\ncontains = 'lost'",
    ]);
    let (lost, full) =
        (finding("stream: lost", "kill-all, purge"), finding("log-alarms: error 28", ""));
    let cut = |omitted, it: &StoredFinding| StoredFinding { omitted: Some(omitted), ..it.clone() };
    let slow = finding("log-alarms: slow", "");

    for (second, refusal) in [
        (lost.clone(), None),
        (finding("stream: lost", "kill-one"), Some(Refusal::Lacks(steps("purge")))),
        (finding("log-alarms: error 5", ""), Some(Refusal::Text)),
        (cut(Omitted::Repeats, &slow), None),
        (cut(Omitted::Repeats, &full), Some(Refusal::Unlisted)),
        (cut(Omitted::Repeats, &lost), Some(Refusal::Unlisted)),
        (
            StoredFinding { steps_of_repeats: lost.steps.clone(), ..cut(Omitted::Repeats, &lost) },
            None,
        ),
        (cut(Omitted::Findings, &slow), Some(Refusal::Unlisted)),
    ] {
        let run = [lost.clone(), full.clone(), second];
        assert_eq!(accept(&known, &run, "").entry.is_some(), refusal.is_none(), "{run:?}");
        assert_eq!(known.refusals(&run[2], "").map(|(_, it)| it).next(), refusal);
    }

    let sets = ["g-set: lost", "g-set: invented"].map(|it| finding(it, ""));
    assert_eq!([&sets[..1], &sets].map(|it| accept(&known, it, "").entry), [Some(3), None]);
}

#[test]
fn a_needed_operation_is_ignored_only_if_it_is_a_read_beside_a_write() {
    const NAMES: [&str; 5] = ["send", "take", "poll", "list", "get"];
    let some_names = || proptest::sample::subsequence(&NAMES[..], 0..=NAMES.len());

    proptest::proptest!(|(needed in some_names(), reads in some_names(), done in some_names())| {
        let writes = |all: &[&'static str]| Vec::from_iter(all.iter().copied().filter(|it| !reads.contains(it)));
        let found = StoredFinding { reads: reads.iter().copied().collect(), ..finding("a", &writes(&done).join(", ")) };
        let known = crate::testing::entries(&[&format!("signature = 'a'\nneeds.operations = {needed:?}")]);

        let has_all_writes = writes(&needed).iter().all(|it| done.contains(it));
        let needs_only_reads = writes(&needed).is_empty() && !needed.is_empty();
        assert_eq!(known.identify(&found, "").is_known(), has_all_writes && !needs_only_reads);
    });
}
