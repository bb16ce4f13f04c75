use checker::history::{Operation, Outcome, Point};
use checker::invariants::Witness;
use checker::value::Value;
use serde_json::{Value as Json, json};

use super::*;
use crate::CheckVerdict;

fn check(evidence: Json) -> Check {
    Check::new("own", CheckVerdict::Violation, "why").with_evidence(evidence)
}

fn operation(f: &str, input: Value, outcome: Outcome) -> Operation {
    let point = |line| Point { position: line, line };
    let (key, invoked, completed) = (Some(Value::text("k1")), point(9), Some(point(10)));
    Operation { process: 3, f: f.into(), key, input, outcome, invoked, completed }
}

fn witness(seq: u64, what: &str) -> Witness {
    Witness { node: "n2".into(), incarnation: 1, seq, term: Some(3), what: what.to_owned() }
}

/// The evidence as it is read from a verdict that lacks these fields.
fn without(evidence: &Evidence, fields: &[&str]) -> Evidence {
    let mut json = evidence.to_fields();
    json.retain(|name, _| !fields.contains(&name.as_str()));
    Evidence::of(&check(json.into()))
}

#[test]
#[expect(deprecated, reason = "released functions must keep working")]
fn fields_take_precedence_over_sentences() {
    let evidence = of_operations(vec!["a write".into(), "a read".into()], &[vec![9, 10], vec![19]]);
    assert_eq!(lines(&evidence), [vec![9, 10], vec![19]]);
    let place = EventPlace { node: "n2".into(), incarnation: 1, seq: 642 };
    let evidence = of_events(vec!["n2 leads".into()], std::slice::from_ref(&place));
    assert_eq!(places(&evidence), [place]);
    assert!(lines(&Json::Null).is_empty() && places(&Json::Null).is_empty());
}

#[test]
fn old_verdicts_are_read_from_their_sentences() {
    let evidence = Evidence::of(&check(json!({
        "operations": ["line 9-10: process 0 write key \"k0\" 5 -> ok", "line 19: process 1 read", "others"],
        "events": ["n2 (incarnation 1, event 642, term 3): leads term 3", "n1 (incarnation 0, event 7): starts"],
    })));
    assert_eq!(evidence.lines, [vec![9, 10], vec![19]]);
    let place = |node: &str, incarnation, seq| EventPlace { node: node.into(), incarnation, seq };
    assert_eq!(evidence.places, [place("n2", 1, 642), place("n1", 0, 7)]);
}

#[test]
fn calls_agree_with_their_sentences() {
    let operations = [
        operation("write", Value::Int(5), Outcome::Ok(Value::Int(5))),
        operation("read", Value::Null, Outcome::Ok(Value::Null)),
        operation("write", Value::Int(6), Outcome::Failed(None)),
        Operation {
            key: None,
            completed: None,
            ..operation("add", Value::Int(7), Outcome::Unknown)
        },
    ];
    let mut evidence = Evidence::of_operations(&operations);
    evidence.add_notes([Some("1.1505 to 1.1532 s at n2"), None]);
    for (sentence, call) in evidence.operations.iter().zip(&evidence.calls) {
        assert!(sentence.ends_with(&format!(": process 3 {call}")), "{sentence}: {call}");
    }
    for absent in [&["calls", "lines"][..], &["operations"]] {
        let read = without(&evidence, absent);
        assert_eq!((&read.calls, &read.lines), (&evidence.calls, &evidence.lines));
    }
}

#[test]
fn summaries_and_places_agree_with_their_sentences() {
    let events = [witness(6, "the first leader"), witness(64, "its log ends at index 4")];
    let evidence = Evidence::of_events(&events, &[witness(5, "votes"), witness(6, "leads term 3")]);
    let expected = ["n2 leads term 3 (the first leader)", "n2: its log ends at index 4"];
    assert_eq!(evidence.summaries, expected);
    assert_eq!(evidence.events_in_around, [1]);
    for absent in [&["places", "summaries", "around_places"][..], &["events", "around"]] {
        let read = without(&evidence, absent);
        assert_eq!(read.summaries, expected);
        assert_eq!(
            (&read.places, &read.around_places),
            (&evidence.places, &evidence.around_places)
        );
    }
}

#[test]
fn released_fields_are_written_even_if_empty() {
    let mut evidence = Evidence::of_operations([]);
    evidence.method = Some("search".to_owned());
    let expected =
        json!({ "operations": [], "lines": [], "method": "search", "key": null, "marked": null });
    assert_eq!(Json::from(evidence), expected);
    let expected = json!({ "events": [], "places": [], "around": [], "events_in_around": [] });
    assert_eq!(Json::from(Evidence::of_events(&[], &[])), expected);
    let expected = json!({ "events": [], "places": [], "basis": "sampled" });
    assert_eq!(Json::from(Evidence::of_samples(&[])), expected);
}

#[test]
fn foreign_evidence_is_readable_and_survives() {
    for json in [json!(7), json!("text"), json!([1, [2], { "time": "noon" }])] {
        let check = check(json.clone()).implied().with_headline("Bad.").with_advice("Retry.");
        assert_eq!(check.evidence, json);
        assert!(Evidence::of(&check).records().iter().all(|it| *it == Record::default()));
    }
    let check = check(json!({ "lines": "many", "marked": -1, "anomaly": "G0", "own": [null] }));
    assert_eq!(Json::from(Evidence::of(&check)), json!({ "anomaly": "G0" }));
    let expected =
        json!({ "lines": "many", "marked": -1, "anomaly": "G0", "own": [null], "to_do": "Retry." });
    assert_eq!(check.with_advice("Retry.").evidence, expected);
}
