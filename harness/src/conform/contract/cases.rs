//! The requests that test the rules of the node contract, with their acceptable replies. `probes`
//! sends them to a cluster without faults.

use serde_json::{Value as Json, json};
use workloads::Keys;

use super::subject::key;
use super::{Rule, Subject};

/// A request, and a list of patterns. The reply must match one of the patterns.
pub type Step = (Json, Vec<Json>);

pub struct Case {
    pub rule: Rule,
    pub steps: Vec<Step>,
    /// The system need not implement the request.
    pub is_optional: bool,
}

/// Replaces the placeholder in a step's `key` field with a real key. The placeholder specifies the
/// form of the key.
pub fn fill_key(form: &Json, keys: Keys, number: u64) -> Json {
    match form.as_str() {
        Some("number") => json!(number),
        Some("digits") => json!(number.to_string()),
        Some("nested") => json!([{ "k": number }]),
        Some("other") => key(keys, 1),
        _ => key(keys, number),
    }
}

fn ok(request: Json) -> Step {
    let kind = format!("{}_ok", request["type"].as_str().unwrap_or_default());
    (request, vec![json!({ "type": kind })])
}

fn error(step: Step, code: u32) -> Step {
    (step.0, vec![json!({ "type": "error", "code": code })])
}

fn with(mut step: Step, field: &str, value: &str) -> Step {
    step.0[field] = value.into();
    step
}

fn or(mut step: Step, reply: Json) -> Step {
    step.1.push(reply);
    step
}

pub fn write(value: impl Into<Json>) -> Step {
    ok(json!({ "type": "write", "key": null, "value": value.into() }))
}

fn read(value: impl Into<Json>) -> Step {
    (
        json!({ "type": "read", "key": null }),
        vec![json!({ "type": "read_ok", "value": value.into() })],
    )
}

fn cas(from: impl Into<Json>, to: impl Into<Json>) -> Step {
    ok(json!({ "type": "cas", "key": null, "from": from.into(), "to": to.into() }))
}

/// The cases that apply to the subject. Cases that may crash a node come last.
pub fn all(subject: &Subject) -> Vec<Case> {
    let (nodes, is_product) = (&subject.nodes, subject.is_product());
    let (mut absent, mut absent_cas) = (error(read(0), 20), error(cas(1, 2), 20));
    if is_product || subject.is_plain() {
        // The workloads of products and of plain Maelstrom nodes never store null, so a null value
        // also means that the key is absent.
        absent = or(absent, json!({ "type": "read_ok", "value": null }));
    }
    if is_product {
        absent_cas = or(or(absent_cas, json!({ "code": 22 })), json!({ "code": 10 }));
    }

    let mut members = json!({ "type": "change_members", "voters": nodes });
    if subject.system.membership.is_some() {
        (members["learners"], members["nodes"], members["stopped"]) =
            (json!([]), json!(nodes), json!([]));
    }

    let nested = || json!({ "a": [1, null, true], "b": "é \"\n" });
    let keyed = |form, step| with(step, "key", form);
    let extended = |step| with(step, "x-unknown", "ignored");
    let malformed = |request| vec![error(ok(request), 12)];
    let cases = [
        (Rule::ReadWrite, vec![write(1), read(1), write(0), read(0)]),
        (Rule::MissingKey, vec![keyed("other", write(1)), absent.clone(), absent_cas, absent]),
        (
            Rule::Cas,
            vec![
                write(1),
                cas(1, 2),
                read(2),
                or(error(cas(1, 3), 22), json!({ "type": "error" })),
                read(2),
            ],
        ),
        (Rule::Mismatch, vec![write(1), error(cas(2, 3), 22)]),
        (Rule::Hint, vec![or(write(1), json!({})); nodes.len()]),
        (
            Rule::Hello,
            vec![(
                json!({ "type": "hello", "version": 1 }),
                vec![json!({ "type": "hello_ok", "version": 1 })],
            )],
        ),
        (Rule::Status, vec![ok(json!({ "type": "status" }))]),
        (
            Rule::LocalRead,
            vec![
                write(1),
                or(
                    or(ok(json!({ "type": "local-read", "key": null })), json!({ "code": 20 })),
                    json!({ "type": "read_ok" }),
                ),
            ],
        ),
        (Rule::RequestFields, [write(1), read(1)].map(extended).into()),
        (
            Rule::AnyJson,
            vec![
                write(nested()),
                read(nested()),
                cas(nested(), ()),
                read(()),
                cas((), "1"),
                error(cas(1, 2), 22),
            ],
        ),
        (
            Rule::AnyJson,
            vec![
                keyed("number", write(1)),
                keyed("digits", write(2)),
                keyed("nested", write(3)),
                keyed("number", read(1)),
                keyed("nested", read(3)),
            ],
        ),
        (Rule::Members, vec![ok(members)]),
        (Rule::Transfer, vec![ok(json!({ "type": "transfer_leader", "to": nodes.last() }))]),
        (Rule::UnknownType, vec![error(ok(json!({ "type": "x-unknown" })), 10)]),
        (Rule::Malformed, malformed(json!({ "type": "write", "key": null }))),
        (Rule::Malformed, malformed(json!({ "type": "cas", "key": null, "from": 1 }))),
        (Rule::Malformed, malformed(json!({ "type": "read" }))),
    ];

    let case = |(rule, steps)| {
        let is_optional = match rule {
            Rule::Hello => !subject.offers("hello"),
            Rule::Status => !subject.offers("status"),
            Rule::Cas | Rule::Mismatch => is_product,
            _ => false,
        };
        Case { rule, steps, is_optional }
    };
    cases.into_iter().filter(|(rule, _)| subject.applies(*rule)).map(case).collect()
}
