use results::Overall;

use super::*;
use crate::soak::plan::Shard;
use crate::soak::store::log::Record;
use crate::soak::tally::Tally;
use crate::soak::testing::{DEFAULTS, failed, plan, record, summary, summary_of};

#[test]
fn the_page_lists_new_known_and_undecided_runs() {
    let text = page(&summary(), Path::new("soaks/x"));
    for expected in [
        "# whitewater soak: failed\n\n100 runs in ",
        ", 1 kind of failure, known ones in 1 run, 1.0 % undecided (limit 1 %).",
        "## linearizable\n\na \\| b &lt;7\n\n- 2 runs: 2.0 % (95 % confidence interval: 0.55 % to 7.0 %)\n",
        "- shrunk to 2 fault events, 7 operations: `whitewater run \
         soaks/x/failures/linearizable/shrunk.toml`",
        "| liveness | 1 | 2999-01-31 | bug &lt;7> | by symptom alone |\n| log-matching | none: does it still occur?",
        "| enough-activity | 1 | 113 |",
        "- Warning: n1 wrote /srv/db",
        "| cell=1 | 50 | 3 | 1 |",
    ] {
        assert!(text.contains(expected), "no {expected:?} in {text}");
    }
}

#[test]
fn each_build_has_its_own_rate() {
    let (plan, mut tally) = (plan(1, None, Shard::WHOLE), Tally::new(1, Default::default()));
    for run in 0..10 {
        let record = match run {
            0..3 => failed(run, &["crash: gap"]),
            _ => record(run, Overall::Valid, &[]),
        };
        let system = if run < 5 { "old" } else { "new" }.to_owned();
        tally.add(&Record { system, ..record }, "default");
    }

    let text = page(&Summary::new(&plan, &tally, State::Ended, 9, DEFAULTS), Path::new("x"));
    assert!(text.contains("- 3 runs: 0 of 5 with new, 3 of 5 with old\n"), "{text}");
    assert!(!text.contains("30 %") && !text.contains("3 of 10"), "{text}");
}

#[test]
fn every_signature_is_on_the_page_and_suggested_by_itself() {
    let both = ["log-matching: different-entries", "stream: lost-message"];
    let text = page(&summary_of(&[&both, &["crash: gap", "replicas: leases"]]), Path::new("x"));
    for expected in [
        "1 kind of failure, known ones in 1 run",
        "it mostly followed `log-matching: different-entries`",
        "## stream: lost-message\n\nwhy stream: lost-message\n",
        "signature = \"stream: lost-message\"\nreason",
        "| replicas: leases | 1 | 101 | x/kept/1 |",
    ] {
        assert!(text.contains(expected), "no {expected:?} in {text}");
    }
    assert!(!text.contains("may_violate ="), "{text}");
}

#[test]
fn a_signature_lists_a_few_of_its_messages_as_they_were() {
    let (plan, mut tally) = (plan(1, None, Shard::WHOLE), Tally::new(1, Default::default()));
    for (run, name) in (0..).zip('a'..='z') {
        let mut record = failed(run, &["crash: gap"]);
        record.causes[0].reason = format!("entry 7 of {name}");
        tally.add(&record, "default");
    }

    let text = page(&Summary::new(&plan, &tally, State::Ended, 9, DEFAULTS), Path::new("x"));
    assert_eq!(text.matches("\n| entry 7 of ").count(), PATTERNS_MAX, "{text}");
}

#[test]
fn paths_stay_inside_their_code_spans() {
    let text = page(&summary(), Path::new("`a``\n\u{1b}"));
    assert!(text.contains(r"failing run: ``` `a``\n\u{1b}/failures/linearizable/9 ```"), "{text}");
    assert!(text.contains(r"``` whitewater run $'`a``\x0a\x1b/failures/"), "{text}");
}

#[test]
fn percentages_have_two_significant_digits() {
    let texts = [0.0, 0.5, 0.034, 0.0021, 0.000_04, 1.0].map(percent);
    assert_eq!(texts, ["0 %", "50 %", "3.4 %", "0.21 %", "0.0040 %", "100 %"]);
}
