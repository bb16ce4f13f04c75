//! Decodes the requests of clients and the harness, and encodes the replies.

use std::borrow::Cow;

use protocol::NodeId;
use protocol::any::AnyReply;
use protocol::error_code as code;
use protocol::message::{Body, Envelope, Reply, Request};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::{Value as Json, json};

use crate::core::{Answer, ObjectChange, Outcome};

/// The nesting limit for keys and values. Replication wraps them in an entry and an envelope, and
/// serde_json's recursion limit is 128.
const JSON_DEPTH_MAX: usize = 64;

/// A well-formed request.
#[derive(Debug)]
pub struct ClientMessage {
    pub client: NodeId,
    pub msg_id: u64,
    pub request: RequestBody,
}

/// The body of a request.
#[derive(Debug, PartialEq)]
pub enum RequestBody {
    /// A request that the node protocol defines.
    Known(Request),
    /// An object operation.
    Change(ObjectChange),
    /// A read of a log object's unseen elements.
    Watch(Watch),
}

#[derive(Debug, PartialEq, Deserialize)]
pub struct Watch {
    pub key: Json,
    /// The number of elements that the client has seen.
    pub after: u64,
}

/// The request types that the node protocol defines.
const KNOWN: [&str; 8] =
    ["init", "read", "write", "cas", "hello", "status", "transfer_leader", "change_members"];
/// The request types of object operations.
const CHANGES: [&str; 7] = ["txn", "add", "append", "enqueue", "dequeue", "acquire", "release"];

/// The error reply to an invalid request.
#[derive(Debug)]
pub struct Refusal(pub Envelope<Body<AnyReply>>);

/// Decodes a line that a client sent to `node`.
///
/// # Errors
/// The error reply: code 12 if malformed, 10 for an unknown type, 1 for another destination.
pub fn decode(line: &[u8], node: &NodeId) -> Result<ClientMessage, Box<Refusal>> {
    if let Some(message) = decode_fast(line, node) {
        return Ok(message);
    }
    let json: Json = serde_json::from_slice(line).map_err(|error| {
        let text = format!("not a JSON object: {error}");
        refusal(node, &Json::Null, code::MALFORMED_REQUEST, text)
    })?;
    let refuse = |code, text: String| refusal(node, &json, code, text);
    let malformed = |text: &str| refuse(code::MALFORMED_REQUEST, text.to_owned());
    let kind = json.pointer("/body/type").and_then(Json::as_str);
    let kind = kind.ok_or_else(|| malformed("body.type is missing or no string"))?;
    if json["dest"] != node.as_str() {
        let text = format!("this is node {node}, not {}", json["dest"]);
        return Err(refuse(code::NODE_NOT_FOUND, text));
    }
    let is_known = KNOWN.contains(&kind) || CHANGES.contains(&kind) || kind == "watch";
    if !is_known {
        return Err(refuse(code::NOT_SUPPORTED, format!("unknown type {kind:?}")));
    }
    let (src, body) = (&json["src"], &json["body"]);
    let client = src.as_str().ok_or_else(|| malformed("src is missing or no string"))?;
    let msg_id = body["msg_id"]
        .as_u64()
        .ok_or_else(|| malformed("body.msg_id is missing or no integer from 0"))?;
    let request = match kind {
        "watch" => read_body(body).map(RequestBody::Watch),
        kind if KNOWN.contains(&kind) => read_body(body).map(RequestBody::Known),
        _ => read_body(body).map(RequestBody::Change),
    };
    let request = request.map_err(|error| malformed(&format!("not a {kind} request: {error}")))?;
    if parts(&request).into_iter().any(is_too_deep) {
        let text = format!("a key or value is nested more than {JSON_DEPTH_MAX} levels deep");
        return Err(malformed(&text));
    }
    Ok(ClientMessage { client: NodeId::new(client), msg_id, request })
}

fn read_body<T: DeserializeOwned>(body: &Json) -> Result<T, serde_json::Error> {
    serde_json::from_value(body.clone())
}

/// Decodes the common requests in one pass, without an intermediate `Value`. Returns `None` for
/// anything else, including errors, which the slow path diagnoses.
fn decode_fast(line: &[u8], node: &NodeId) -> Option<ClientMessage> {
    let Line { src, dest, body } = serde_json::from_slice(line).ok()?;
    if dest != node.as_str() {
        return None;
    }
    let request = match (&*body.kind, body.key, body.value, body.from, body.to) {
        ("read", Some(key), ..) => Request::Read { key },
        ("write", Some(key), Some(value), ..) => Request::Write { key, value },
        ("cas", Some(key), _, Some(from), Some(to)) => Request::Cas { key, from, to },
        ("status", ..) => Request::Status {},
        _ => return None,
    };
    let request = RequestBody::Known(request);
    let shallow = parts(&request).into_iter().all(|part| !is_too_deep(part));
    shallow.then_some(ClientMessage { client: NodeId::new(src), msg_id: body.msg_id?, request })
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    src: Cow<'a, str>,
    #[serde(borrow)]
    dest: Cow<'a, str>,
    #[serde(borrow)]
    body: LineBody<'a>,
}

#[derive(Deserialize)]
struct LineBody<'a> {
    #[serde(rename = "type", borrow)]
    kind: Cow<'a, str>,
    msg_id: Option<u64>,
    #[serde(default, deserialize_with = "present")]
    key: Option<Json>,
    #[serde(default, deserialize_with = "present")]
    value: Option<Json>,
    #[serde(default, deserialize_with = "present")]
    from: Option<Json>,
    #[serde(default, deserialize_with = "present")]
    to: Option<Json>,
}

/// Distinguishes a null field from an absent one.
fn present<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Json>, D::Error> {
    Json::deserialize(deserializer).map(Some)
}

/// The keys and values of a request.
fn parts(request: &RequestBody) -> Vec<&Json> {
    match request {
        RequestBody::Known(Request::Read { key }) | RequestBody::Watch(Watch { key, .. }) => {
            vec![key]
        }
        RequestBody::Known(Request::Write { key, value }) => vec![key, value],
        RequestBody::Known(Request::Cas { key, from, to }) => vec![key, from, to],
        RequestBody::Known(_) => Vec::new(),
        RequestBody::Change(change) => change.parts(),
    }
}

fn refusal(node: &NodeId, request: &Json, code: u32, text: String) -> Box<Refusal> {
    let client = request.get("src").and_then(Json::as_str).unwrap_or("unknown");
    let in_reply_to = request.pointer("/body/msg_id").and_then(Json::as_u64);
    let payload = Reply::Error { code, text, leader: None }.into();
    let body = Body { msg_id: None, in_reply_to, payload };
    Box::new(Refusal(Envelope { src: node.clone(), dest: NodeId::new(client), body }))
}

fn is_too_deep(json: &Json) -> bool {
    fn depth(json: &Json) -> usize {
        match json {
            Json::Array(items) => 1 + items.iter().map(depth).max().unwrap_or(0),
            Json::Object(map) => 1 + map.values().map(depth).max().unwrap_or(0),
            _ => 0,
        }
    }
    depth(json) > JSON_DEPTH_MAX
}

/// Appends a reply as a line, newline included.
pub fn encode(lines: &mut Vec<u8>, reply: &Envelope<Body<AnyReply>>) {
    serde_json::to_writer(&mut *lines, reply).expect("replies have string keys");
    lines.push(b'\n');
}

/// Converts the core's answer to a protocol reply.
pub fn reply_to(answer: Answer) -> AnyReply {
    let error = |code, text: &str| Reply::Error { code, text: text.to_owned(), leader: None };
    AnyReply::Known(match answer {
        Answer::Applied(Outcome::Done { reply: Json::Object(body) }) => {
            return AnyReply::Other(body);
        }
        Answer::Applied(Outcome::Done { reply }) => unreachable!("{reply} is no body"),
        Answer::Changes(changes) => {
            return AnyReply::new("watch_ok", json!({ "changes": changes }));
        }
        Answer::Read(Some(value)) => Reply::ReadOk { value },
        Answer::Read(None) | Answer::Applied(Outcome::Absent) => {
            error(code::KEY_DOES_NOT_EXIST, "no such key")
        }
        Answer::Applied(Outcome::Written) => Reply::WriteOk {},
        Answer::Applied(Outcome::Swapped) => Reply::CasOk {},
        Answer::Applied(Outcome::Mismatch { found }) => {
            error(code::PRECONDITION_FAILED, &format!("the value is {found:.200}"))
        }
        Answer::NotLeader { leader } => Reply::Error {
            code: code::TEMPORARILY_UNAVAILABLE,
            text: "not the leader".to_owned(),
            leader,
        },
        Answer::Overloaded => {
            error(code::TEMPORARILY_UNAVAILABLE, "too many requests are in flight")
        }
        Answer::Transferring { to } => Reply::Error {
            code: code::TEMPORARILY_UNAVAILABLE,
            text: format!("the leadership is being handed over to {to}"),
            leader: Some(to),
        },
        Answer::Refused(text) => error(code::TEMPORARILY_UNAVAILABLE, &text),
        Answer::MembersChanged => Reply::ChangeMembersOk {},
        Answer::LeaderTransferred => Reply::TransferLeaderOk {},
        Answer::TimedOut => error(code::TIMEOUT, "it did not come about in time, but may yet"),
        Answer::Lost => error(code::CRASH, "the log entry was replaced; the outcome is unknown"),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(line: &str) -> (u32, Option<u64>) {
        let Refusal(envelope) = *decode(line.as_bytes(), &"n1".into()).unwrap_err();
        let AnyReply::Known(Reply::Error { code, .. }) = envelope.body.payload else {
            panic!("no error")
        };
        (code, envelope.body.in_reply_to)
    }

    #[test]
    fn requests_are_read() {
        let line =
            br#"{"src":"c1","dest":"n1","body":{"type":"write","msg_id":3,"key":1,"value":null}}"#;
        let message = decode(line, &"n1".into()).unwrap();
        assert_eq!((message.client, message.msg_id), ("c1".into(), 3));
        let write = Request::Write { key: 1.into(), value: Json::Null };
        assert_eq!(message.request, RequestBody::Known(write));
        let line = br#"{"src":"c1","dest":"n1","body":{"type":"dequeue","msg_id":4,"key":"q"}}"#;
        let change = ObjectChange::Dequeue { key: "q".into() };
        assert_eq!(decode(line, &"n1".into()).unwrap().request, RequestBody::Change(change));
    }

    #[test]
    fn an_invalid_request_gets_an_error_code_and_its_id() {
        let body = |body: &str| format!(r#"{{"src":"c1","dest":"n1","body":{body}}}"#);
        let deep = "[".repeat(65) + &"]".repeat(65);
        let cases = [
            ("no json".to_owned(), (12, None)),
            ("[1,2]".to_owned(), (12, None)),
            (body(r#"{"msg_id":4}"#), (12, Some(4))),
            (body(r#"{"type":"fly","msg_id":4}"#), (10, Some(4))),
            (body(r#"{"type":"write","msg_id":4,"key":"k"}"#), (12, Some(4))),
            (body(r#"{"type":"read","key":"k"}"#), (12, None)),
            (body(r#"{"type":"add","msg_id":4,"key":"k"}"#), (12, Some(4))),
            (body(r#"{"type":"txn","msg_id":4,"txn":[["fly",1,2]]}"#), (12, Some(4))),
            (
                body(&format!(r#"{{"type":"txn","msg_id":4,"txn":[["w",1,{deep}]]}}"#)),
                (12, Some(4)),
            ),
            (body(r#"{"type":"read","msg_id":-4,"key":"k"}"#), (12, None)),
            (body(&format!(r#"{{"type":"read","msg_id":4,"key":{deep}}}"#)), (12, Some(4))),
            (
                r#"{"src":"c1","dest":"n2","body":{"type":"status","msg_id":4}}"#.to_owned(),
                (1, Some(4)),
            ),
            (r#"{"dest":"n1","body":{"type":"status","msg_id":4}}"#.to_owned(), (12, Some(4))),
        ];
        for (line, expected) in cases {
            assert_eq!(refused(&line), expected, "{line}");
        }
    }

    #[test]
    fn only_a_proposed_command_gets_an_indefinite_error() {
        let code_of = |answer| match reply_to(answer) {
            AnyReply::Known(Reply::Error { code, .. }) => code,
            other => panic!("{other:?}"),
        };
        assert_eq!(code_of(Answer::NotLeader { leader: Some("n2".into()) }), 11);
        assert_eq!(code_of(Answer::Overloaded), 11);
        assert_eq!(code_of(Answer::Read(None)), 20);
        assert_eq!(code_of(Answer::Applied(Outcome::Absent)), 20);
        assert_eq!(code_of(Answer::Applied(Outcome::Mismatch { found: 1.into() })), 22);
        assert!(!code::is_definite(code_of(Answer::Lost)));
    }
}
