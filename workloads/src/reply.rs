//! Reply handling common to all workloads.

use protocol::any::AnyReply;
use protocol::error_code;
use protocol::message::Reply;
use serde_json::{Map, Value as Json};

use crate::{Operation, Outcome, ReplyOutcome};

/// Interprets a reply that must be one of the node protocol's typed messages.
pub(crate) fn of_known(
    operation: &Operation,
    reply: &AnyReply,
    interpret: impl FnOnce(&Operation, &Reply) -> ReplyOutcome,
) -> ReplyOutcome {
    match reply {
        AnyReply::Known(reply) => interpret(operation, reply),
        AnyReply::Other(_) => {
            ReplyOutcome::Breach(format!("{reply:?} in answer to {}", operation.f))
        }
    }
}

/// Interprets a reply whose body should have the type `expected`. `value` extracts the completion's
/// value, or returns `None` if the body is malformed.
pub(crate) fn of_reply(
    reply: &AnyReply,
    expected: &str,
    value: impl FnOnce(&Map<String, Json>) -> Option<Json>,
) -> ReplyOutcome {
    match reply {
        AnyReply::Known(Reply::Error { code, text, .. }) => of_error(*code, text),
        AnyReply::Other(body) if body.get("type").and_then(Json::as_str) == Some(expected) => {
            match value(body) {
                Some(value) => ReplyOutcome::Done(Outcome::Ok(value)),
                None => ReplyOutcome::Breach(format!(
                    "`{expected}` lacks a field, or it is of the wrong type (docs/reference/workloads.md has the list): {}",
                    Json::Object(body.clone())
                )),
            }
        }
        other => {
            let shown = serde_json::to_string(other).unwrap_or_default();
            ReplyOutcome::Breach(format!("`{expected}` was due, and this came: {shown}"))
        }
    }
}

/// Interprets a reply whose fields are the completion's value.
///
/// An operation that is pinned to a node is not retried. If that node is down, retries would keep
/// the client from testing the other nodes.
pub(crate) fn of_whole_reply(reply: &AnyReply, expected: &str, is_pinned: bool) -> ReplyOutcome {
    let result = of_reply(reply, expected, |body| {
        let mut response = body.clone();
        response.retain(|field, _| !matches!(&**field, "type" | "msg_id" | "in_reply_to"));
        Some(response.into())
    });
    match result {
        ReplyOutcome::Retry(why) if is_pinned => ReplyOutcome::Done(Outcome::Fail(why)),
        other => other,
    }
}

/// Interprets an error reply. Only a definite error proves that the operation had no effect.
pub fn of_error(code: u32, text: &str) -> ReplyOutcome {
    if code == error_code::TEMPORARILY_UNAVAILABLE {
        return ReplyOutcome::Retry(describe(code, text));
    }
    ReplyOutcome::Done(match error_code::name(code) {
        Some(name) if error_code::is_definite(code) => Outcome::Fail(name.to_owned()),
        _ => Outcome::Info(describe(code, text)),
    })
}

fn describe(code: u32, text: &str) -> String {
    match error_code::name(code) {
        Some(name) if text.is_empty() => name.to_owned(),
        Some(name) => format!("{name}: {text}"),
        None => format!("error {code}: {text}"),
    }
}
