use checker::history::{Operation, Outcome, Point};
use checker::invariants::Witness;
use checker::value::Value;
use serde_json::{Value as Json, json};

use super::*;
use crate::{Check, CheckVerdict};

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
}

#[test]
fn a_terse_claim_is_summarised_with_its_action() {
    let events = [witness(6, "the first leader"), witness(64, "its log ends at index 4")];
    let evidence = Evidence::of_events(&events, &[witness(5, "votes"), witness(6, "leads term 3")]);
    let expected = ["n2, in term 3, leads term 3", "n2: its log ends at index 4"];
    assert_eq!(evidence.summaries, expected);
    assert_eq!(evidence.events_in_around, [1]);
}

#[test]
fn documented_fields_are_written_even_if_empty() {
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
