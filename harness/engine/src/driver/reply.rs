//! Lenient parsing of replies.
//!
//! Only required fields can make a reply invalid. Third-party nodes use arbitrary message ids,
//! nulls and their own error codes.

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::error_code;
use protocol::lockstep::quoted;
use protocol::message::{Body, Envelope, RaftStatus, Reply};
use serde::Deserialize;
use serde_json::{Map, Value as Json};

use crate::coordinator::event::{BreachKind, ClientIndex, Event};

/// A reply, and the request that it answers.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Answer {
    /// The `msg_id` of the request, if it names one.
    pub(super) in_reply_to: Option<u64>,
    /// The payload.
    pub(super) reply: Reply,
}

impl Answer {
    /// Parses a line.
    ///
    /// # Errors
    /// The line is not a valid reply.
    pub(super) fn parse(line: &[u8]) -> Result<Answer, String> {
        if let Ok(Envelope { body, .. }) = serde_json::from_slice::<Envelope<Body<Reply>>>(line) {
            return Ok(Answer { in_reply_to: body.in_reply_to, reply: body.payload });
        }
        let envelope: Envelope<Map<String, Json>> =
            serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let body = envelope.body;
        let in_reply_to = body.get("in_reply_to").and_then(Json::as_u64);
        let reply = match body.get("type").and_then(Json::as_str) {
            Some("error") => error(&body),
            _ => {
                // Null means absent for optional fields, but is a valid `value`.
                let is_present = |name: &str, value: &Json| name == "value" || !value.is_null();
                let present: Map<String, Json> =
                    body.into_iter().filter(|(name, value)| is_present(name, value)).collect();
                Reply::deserialize(Json::Object(present)).map_err(|error| error.to_string())?
            }
        };
        Ok(Answer { in_reply_to, reply })
    }
}

/// A reply to a client request of any type.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct AnyAnswer {
    /// The `msg_id` of the request, if it names one.
    pub(super) in_reply_to: Option<u64>,
    /// The payload.
    pub(super) reply: AnyReply,
}

/// Whether the contract defines the replies to a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// Only the defined replies are valid.
    Known,
    /// Any body with a `type` is valid.
    Any,
}

impl Expected {
    /// Classifies a request.
    pub fn of(request: &AnyRequest) -> Expected {
        match request {
            AnyRequest::Known(_) => Expected::Known,
            AnyRequest::Other(_) => Expected::Any,
        }
    }

    /// The event for a line from `sender` that answers a request after its timeout.
    pub(super) fn late(
        self,
        client: ClientIndex,
        msg_id: u64,
        sender: &NodeId,
        line: &[u8],
    ) -> Event {
        match self.parse(line) {
            Ok(AnyAnswer { reply, .. }) => Event::AnsweredLate { client, msg_id, reply },
            Err(error) => Event::Breached {
                node: sender.clone(),
                kind: BreachKind::Malformed,
                what: format!("{sender} sent a line that is no reply ({error}): {}", quoted(line)),
            },
        }
    }

    /// Parses a reply line.
    ///
    /// # Errors
    /// The line is not a valid reply.
    pub(super) fn parse(self, line: &[u8]) -> Result<AnyAnswer, String> {
        if self == Expected::Known {
            let Answer { in_reply_to, reply } = Answer::parse(line)?;
            return Ok(AnyAnswer { in_reply_to, reply: reply.into() });
        }
        let envelope: Envelope<Map<String, Json>> =
            serde_json::from_slice(line).map_err(|error| error.to_string())?;
        let body = envelope.body;
        let in_reply_to = body.get("in_reply_to").and_then(Json::as_u64);
        let reply = match body.get("type").and_then(Json::as_str) {
            Some("error") => error(&body).into(),
            Some(_) => AnyReply::Other(body),
            None => return Err("`type` is missing or no string".to_owned()),
        };
        Ok(AnyAnswer { in_reply_to, reply })
    }
}

/// The field `raft` of a reply to `status`. A node may use that name for data of its own, so only
/// an object with a `term` counts.
///
/// # Errors
/// One of its fields has the wrong type.
pub(super) fn raft_status(line: &[u8]) -> Result<Option<RaftStatus>, String> {
    #[derive(Deserialize)]
    struct Fields {
        #[serde(default)]
        raft: Json,
    }
    let raft = serde_json::from_slice::<Envelope<Fields>>(line).ok().map(|it| it.body.raft);
    let raft = raft.filter(|it| it.get("term").is_some()).map(RaftStatus::deserialize);
    raft.transpose().map_err(|error| format!("`raft`: {error}"))
}

/// Parses an error reply whose code or text deviates from Maelstrom's format. An unknown code is
/// indeterminate: the request may have taken effect.
fn error(body: &Map<String, Json>) -> Reply {
    let text = match body.get("text") {
        Some(Json::String(text)) => text.clone(),
        None | Some(Json::Null) => String::new(),
        Some(other) => other.to_string(),
    };
    let leader = body.get("leader").and_then(Json::as_str).map(NodeId::new);
    let code = body.get("code").unwrap_or(&Json::Null);
    match code.as_u64().and_then(|code| u32::try_from(code).ok()) {
        Some(code) => Reply::Error { code, text, leader },
        None => {
            let text = format!("error code {code}: {text}");
            Reply::Error { code: error_code::CRASH, text, leader }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(body: &str) -> Result<Answer, String> {
        Answer::parse(format!(r#"{{"src":"n1","dest":"c1","id":7,"body":{body}}}"#).as_bytes())
    }

    #[test]
    fn what_does_not_matter_makes_no_answer_unreadable() {
        let value = |value: Json| Reply::ReadOk { value };
        for (body, reply) in [
            (r#"{"type":"read_ok","in_reply_to":3,"value":null}"#, value(Json::Null)),
            (
                r#"{"type":"read_ok","in_reply_to":3,"value":null,"msg_id":"a-7"}"#,
                value(Json::Null),
            ),
            (r#"{"type":"read_ok","in_reply_to":3,"value":5,"msg_id":-1}"#, value(5.into())),
            (r#"{"type":"cas_ok","in_reply_to":3,"msg_id":null}"#, Reply::CasOk {}),
        ] {
            assert_eq!(read(body), Ok(Answer { in_reply_to: Some(3), reply }), "{body}");
        }
        let status = r#"{"type":"status_ok","role":"leader","term":2,"leader":null,"commit":null}"#;
        let Ok(Answer { reply: Reply::StatusOk(status), .. }) = read(status) else { panic!() };
        assert_eq!((status.term, status.leader, status.commit), (2, None, 0));
    }

    #[test]
    fn what_the_contract_does_not_name_is_read_as_it_is() {
        let line = |body: &str| format!(r#"{{"src":"n1","dest":"c1","body":{body}}}"#);
        let read = |body: &str| Expected::Any.parse(line(body).as_bytes());
        let answer = read(r#"{"type":"poll_ok","in_reply_to":3,"msgs":{}}"#).unwrap();
        assert_eq!(answer.in_reply_to, Some(3));
        std::assert_matches!(answer.reply, AnyReply::Other(body) if body["type"] == "poll_ok");
        let error = read(r#"{"type":"error","in_reply_to":3,"code":11}"#).unwrap().reply;
        std::assert_matches!(error, AnyReply::Known(Reply::Error { code: 11, .. }));
        assert!(read(r#"{"in_reply_to":3}"#).is_err());
        assert!(Expected::Known.parse(line(r#"{"type":"poll_ok"}"#).as_bytes()).is_err());
    }

    #[test]
    fn an_odd_error_code_proves_nothing() {
        for (code, expected) in [
            ("11", error_code::TEMPORARILY_UNAVAILABLE),
            ("1001", 1001),
            ("-1", error_code::CRASH),
            ("\"11\"", error_code::CRASH),
            ("99999999999", error_code::CRASH),
            ("null", error_code::CRASH),
        ] {
            let body = format!(r#"{{"type":"error","code":{code},"text":["x"],"in_reply_to":3}}"#);
            let Ok(Answer { reply: Reply::Error { code: read, text, .. }, .. }) = read(&body)
            else {
                panic!("{body}")
            };
            assert_eq!(read, expected, "{body}");
            assert!(text.contains("[\"x\"]"), "{text}");
        }
        let bare = Reply::Error {
            code: error_code::CRASH,
            text: "error code null: ".into(),
            leader: None,
        };
        assert_eq!(read(r#"{"type":"error"}"#), Ok(Answer { in_reply_to: None, reply: bare }));
    }

    #[test]
    fn what_says_nothing_understandable_is_no_answer() {
        for body in [r#"{"type":"read_ok","in_reply_to":3}"#, r#"{"type":"value"}"#, "{}", "5"] {
            assert!(read(body).is_err(), "{body}");
        }
        assert!(Answer::parse(b"{\"body\":{\"type\":\"write_ok\"}}").is_err());
    }
}
