//! The semantics of `read`, `write` and `cas` on one key, shared by all stores.

use protocol::error_code;
use serde_json::{Map, Value as Json, json};

/// A request for one key.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Request {
    /// The key, serialised as JSON, so that `1` and `"1"` differ.
    pub(super) key: String,
    kind: Kind,
}

#[derive(Clone, Debug, PartialEq)]
enum Kind {
    Read,
    Write(Json),
    Cas { from: Json, to: Json, creates: bool },
}

/// The result of applying a request.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Applied {
    /// The reply body.
    pub(super) reply: Json,
    /// The key's new value, if the request sets it.
    pub(super) change: Option<Json>,
}

impl Request {
    /// Returns `None` if `kind` is not `read`, `write` or `cas`.
    pub(super) fn parse(kind: &str, body: &Map<String, Json>) -> Option<Request> {
        let field = |name: &str| body.get(name).cloned().unwrap_or_default();
        let kind = match kind {
            "read" => Kind::Read,
            "write" => Kind::Write(field("value")),
            "cas" => Kind::Cas {
                from: field("from"),
                to: field("to"),
                creates: field("create_if_not_exists") == true,
            },
            _ => return None,
        };
        Some(Request { key: field("key").to_string(), kind })
    }
}

/// Applies a request to a key whose current value is `value`.
pub(super) fn answer(request: &Request, value: Option<&Json>) -> Applied {
    let (reply, change) = match (&request.kind, value) {
        (Kind::Write(new), _) => (json!({ "type": "write_ok" }), Some(new.clone())),
        (Kind::Cas { to, creates: true, .. }, None) => {
            (json!({ "type": "cas_ok" }), Some(to.clone()))
        }
        (Kind::Read | Kind::Cas { .. }, None) => {
            (error(error_code::KEY_DOES_NOT_EXIST, "key does not exist".into()), None)
        }
        (Kind::Read, Some(value)) => (json!({ "type": "read_ok", "value": value }), None),
        (Kind::Cas { from, to, .. }, Some(value)) if from == value => {
            (json!({ "type": "cas_ok" }), Some(to.clone()))
        }
        (Kind::Cas { from, .. }, Some(value)) => {
            let text = format!("current value {value} is not {from}");
            (error(error_code::PRECONDITION_FAILED, text), None)
        }
    };
    Applied { reply, change }
}

fn error(code: u32, text: String) -> Json {
    json!({ "type": "error", "code": code, "text": text })
}
