//! Infers the outcome of an operation that is recorded as one JSON object.
//!
//! A record without a status field is a success, because most tools record only operations that
//! returned. A status field must signal success, as a word, a number or a boolean. Any other
//! content, including null, makes the outcome indeterminate. Unlike in Jepsen, even `fail` does not
//! guarantee that the operation had no effect.

use checker::history::Failure;
use checker::value::Value;
use serde_json::Value as Json;

use super::observed;
use super::roles::{Role, field, normalised};
use super::value::json_to_value;

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Outcome {
    Ok(Value),
    Failed(Failure),
    Unknown,
}

/// Status fields, in lower case and without separators.
const STATUS: [&str; 13] = [
    "status",
    "outcome",
    "ok",
    "isok",
    "success",
    "succeeded",
    "successful",
    "ack",
    "acked",
    "acknowledged",
    "code",
    "statuscode",
    "httpstatus",
];

/// Status fields whose numbers are codes: 0 and HTTP's 2xx mean success.
const CODES: [&str; 5] = ["status", "outcome", "code", "statuscode", "httpstatus"];

/// Error fields.
const ERRORS: [&str; 9] = [
    "error",
    "err",
    "errors",
    "errormessage",
    "errormsg",
    "errmsg",
    "errorcode",
    "errno",
    "exception",
];

/// Boolean fields that cast doubt on success when true.
const FAILURE_FLAGS: [&str; 11] = [
    "timeout",
    "timedout",
    "failed",
    "crashed",
    "cancelled",
    "canceled",
    "aborted",
    "unknown",
    "indeterminate",
    "ambiguous",
    "iserror",
];

/// Free-text fields that may describe an error.
const REASONS: [&str; 4] = ["reason", "cause", "detail", "details"];

/// Fields that may hold either a status or data, such as the value that was read.
const MAYBE_STATUS: [&str; 10] =
    ["result", "type", "kind", "state", "output", "out", "response", "answer", "message", "msg"];

const SUCCESS_WORDS: [&str; 18] = [
    "ok",
    "okay",
    "success",
    "succeeded",
    "successful",
    "true",
    "yes",
    "done",
    "complete",
    "completed",
    "finished",
    "committed",
    "applied",
    "ack",
    "acked",
    "acknowledged",
    "created",
    "found",
];

/// Words for a failed or indeterminate outcome.
const FAILURE_WORDS: [&str; 14] = [
    "info",
    "unknown",
    "timeout",
    "timedout",
    "fail",
    "failed",
    "failure",
    "error",
    "false",
    "pending",
    "cancelled",
    "canceled",
    "aborted",
    "crashed",
];

/// Substrings that identify an error message. Never applied to a value that was read.
const ERROR_SUBSTRINGS: [&str; 9] = [
    "error",
    "exception",
    "timeout",
    "timedout",
    "exceeded",
    "unavailable",
    "refused",
    "reset",
    "fail",
];

/// Values of an error field that mean success.
const NO_ERROR: [&str; 6] = ["", "ok", "none", "nil", "null", "success"];

/// Evidence in one field that an operation did not succeed.
enum FailureSign {
    Error(Option<Failure>),
    /// The operation returned false, as a cas does on a mismatch.
    Refused,
}

/// Infers the outcome. `output` is the nested response, or `record` itself if there is none.
pub(super) fn outcome(record: &Json, output: &Json, f: &str) -> Outcome {
    let reads = matches!(f, "get" | "read");
    let returns_value = reads || matches!(f, "dequeue" | "contains" | "remove" | "txn");

    // Some tools nest the result and its status in a further object.
    let inner = field(output, Role::Output).filter(|inner| is_envelope(inner));
    for fields in [Some(record), Some(output), inner].into_iter().flatten() {
        for (name, value) in fields.as_object().into_iter().flatten() {
            match failure_sign(&normalised(name), value, returns_value) {
                None => {}
                Some(FailureSign::Error(Some(Failure::KeyDoesNotExist))) if reads => {
                    return Outcome::Ok(Value::Null);
                }
                Some(FailureSign::Error(Some(failure))) if f == "cas" => {
                    return Outcome::Failed(failure);
                }
                Some(FailureSign::Refused) if is_refusable(f) => {
                    return Outcome::Ok(Value::Bool(false));
                }
                Some(_) => return Outcome::Unknown,
            }
        }
    }

    if !returns_value {
        return match output {
            Json::Bool(false) if is_refusable(f) => Outcome::Ok(Value::Bool(false)),
            Json::Bool(false) => Outcome::Unknown,
            _ => Outcome::Ok(Value::Null),
        };
    }
    if !output.is_object() {
        return Outcome::Ok(json_to_value(output));
    }

    let places = [inner, Some(output)];
    let is_absent = |place: &Json| {
        let is_false = |name: &&str| place.get(*name) == Some(&Json::Bool(false));
        ["exists", "found", "Exists", "Found"].iter().any(is_false)
    };
    if places.iter().flatten().any(|place| is_absent(place)) {
        return Outcome::Ok(Value::Null);
    }

    let is_word =
        |value: &&Json| value.as_str().is_some_and(|it| SUCCESS_WORDS.contains(&&*normalised(it)));
    let mut results = places.iter().flatten().filter_map(|place| {
        let result = field(place, Role::Output);
        let result = result.filter(|result| !is_word(result) && !is_envelope(result));
        result.or_else(|| field(place, Role::Value))
    });
    Outcome::Ok(results.next().map_or(Value::Null, json_to_value))
}

/// Whether an object is a response envelope, as opposed to a value that was read.
fn is_envelope(value: &Json) -> bool {
    let is_known = |name: &String| {
        let name = normalised(name);
        STATUS.contains(&&*name)
            || ERRORS.contains(&&*name)
            || matches!(&*name, "value" | "exists" | "found")
    };
    value.as_object().is_some_and(|fields| fields.keys().any(is_known))
}

/// Whether an operation returns false if its precondition fails.
fn is_refusable(f: &str) -> bool {
    f == "cas" || f.contains("lock") || f.contains("acquire") || f == "release"
}

fn failure_sign(name: &str, value: &Json, returns_value: bool) -> Option<FailureSign> {
    let word = match value {
        Json::String(word) => normalised(word),
        Json::Bool(truth) => truth.to_string(),
        _ => String::new(),
    };
    let error =
        || Some(FailureSign::Error(observed::in_json(value).and_then(observed::Observed::failure)));

    if ERRORS.contains(&name) {
        let is_none = match value {
            Json::Null | Json::Bool(false) => true,
            Json::String(_) => NO_ERROR.contains(&&*word),
            Json::Number(code) => code.as_i64() == Some(0),
            Json::Array(items) => items.is_empty(),
            Json::Object(fields) => fields.is_empty(),
            Json::Bool(true) => false,
        };
        return if is_none { None } else { error() };
    }

    if STATUS.contains(&name) {
        let number = value.as_i64().or_else(|| word.parse().ok());
        let succeeded = match number {
            Some(code) if CODES.contains(&name) => code == 0 || (200..300).contains(&code),
            Some(number) => number != 0,
            None => SUCCESS_WORDS.contains(&&*word),
        };
        return if succeeded { None } else { error() };
    }

    if FAILURE_FLAGS.contains(&name) {
        return if *value == Json::Bool(true) { error() } else { None };
    }
    // These fields may hold a timestamp instead of a boolean, so only `false` signals a failure.
    if matches!(name, "completed" | "finished" | "returned") && *value == Json::Bool(false) {
        return error();
    }
    if matches!(name, "swapped" | "exchanged") && *value == Json::Bool(false) {
        return Some(FailureSign::Refused);
    }

    let mentions_error = || ERROR_SUBSTRINGS.iter().any(|part| word.contains(part));
    if REASONS.contains(&name) {
        return if mentions_error() { error() } else { None };
    }

    if !MAYBE_STATUS.contains(&name) {
        return None;
    }
    let is_result = matches!(name, "result" | "type" | "kind" | "state");
    match value {
        Json::Bool(false) if !is_result && !returns_value => Some(FailureSign::Refused),
        _ if is_result && FAILURE_WORDS.contains(&&*word) => error(),
        Json::String(_) if !returns_value && mentions_error() => error(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn of(f: &str, record: Json) -> Outcome {
        outcome(&record, &record, f)
    }

    #[test]
    fn a_status_field_must_signal_success() {
        for fields in [
            json!({}),
            json!({"ok": true}),
            json!({"ok": 1}),
            json!({"status": "OK"}),
            json!({"status": 200}),
            json!({"status": "committed", "error": null}),
            json!({"Err": "OK"}),
            json!({"error": "", "timeout": false}),
            json!({"error": "<nil>", "result": null}),
            json!({"result": {"ok": true}}),
            json!({"timeout": 5000, "type": "put"}),
        ] {
            assert_eq!(of("write", fields.clone()), Outcome::Ok(Value::Null), "{fields}");
        }
        for fields in [
            json!({"ok": null}),
            json!({"ok": false}),
            json!({"success": 0}),
            json!({"status": "ambiguous"}),
            json!({"reason": "timed out"}),
            json!({"status": "context deadline exceeded"}),
            json!({"status": 503}),
            json!({"error": "x", "ok": true}),
            json!({"exception": "TimeoutException"}),
            json!({"timed_out": true}),
            json!({"type": "info"}),
            json!({"code": 14}),
            json!({"completed": false}),
            json!({"result": "InternalError"}),
            json!({"result": {"error": "timeout"}}),
        ] {
            assert_eq!(of("write", fields.clone()), Outcome::Unknown, "{fields}");
            assert_eq!(of("cas", fields.clone()), Outcome::Unknown, "{fields}");
        }
    }

    #[test]
    fn results_are_found_in_every_position() {
        for (fields, expected) in [
            (json!({"value": 3}), Value::Int(3)),
            (json!({"value": 3, "status": "ok"}), Value::Int(3)),
            (json!({"result": 3}), Value::Int(3)),
            (json!({"result": "ok", "value": 3}), Value::Int(3)),
            (json!({"result": {"value": 3, "ok": true}}), Value::Int(3)),
            (json!({"response": {"ok": true}, "value": 3}), Value::Int(3)),
            (json!({"value": "", "found": false}), Value::Null),
            (json!({"value": "", "Err": "ErrNoKey"}), Value::Null),
            (json!({"status": "not_found"}), Value::Null),
        ] {
            assert_eq!(of("read", fields.clone()), Outcome::Ok(expected), "{fields}");
        }
        let refused = Outcome::Ok(Value::Bool(false));
        assert_eq!(of("cas", json!({"swapped": false})), refused);
        assert_eq!(of("lock", json!({"output": false})), refused);
        assert_eq!(outcome(&json!({}), &json!(false), "cas"), refused);
        let mismatch = json!({"status": "precondition-failed"});
        assert_eq!(of("cas", mismatch), Outcome::Failed(Failure::PreconditionFailed));
    }
}
