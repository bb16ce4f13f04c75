//! Requests and replies of any type.
//!
//! [`Request`] and [`Reply`] are the types that the protocol defines. Workloads add others, such as
//! transactions and queue operations, as plain JSON objects with a `type`.

use serde::Serialize;
use serde_json::{Map, Value as Json};

use crate::message::{Reply, Request};

/// A request body of any type.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum AnyRequest {
    /// A request that the protocol defines.
    Known(Request),
    /// Any other object with a `type`.
    Other(Map<String, Json>),
}

/// A reply body of any type.
#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(untagged)]
pub enum AnyReply {
    /// A reply that the protocol defines, including errors.
    Known(Reply),
    /// Any other object with a `type`.
    Other(Map<String, Json>),
}

impl AnyRequest {
    /// A request of type `kind`. `fields` is ignored unless it is an object.
    pub fn new(kind: &str, fields: Json) -> AnyRequest {
        AnyRequest::Other(body(kind, fields))
    }

    /// The request's `type`.
    pub fn kind(&self) -> &str {
        match self {
            AnyRequest::Known(request) => request.kind(),
            AnyRequest::Other(body) => kind(body),
        }
    }
}

impl AnyReply {
    /// A reply of type `kind`. `fields` is ignored unless it is an object.
    pub fn new(kind: &str, fields: Json) -> AnyReply {
        AnyReply::Other(body(kind, fields))
    }
}

impl From<Request> for AnyRequest {
    fn from(request: Request) -> AnyRequest {
        AnyRequest::Known(request)
    }
}

impl From<Reply> for AnyReply {
    fn from(reply: Reply) -> AnyReply {
        AnyReply::Known(reply)
    }
}

fn body(kind: &str, fields: Json) -> Map<String, Json> {
    let mut body = match fields {
        Json::Object(fields) => fields,
        _ => Map::new(),
    };
    body.insert("type".to_owned(), kind.into());
    body
}

fn kind(body: &Map<String, Json>) -> &str {
    body.get("type").and_then(Json::as_str).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::message::{Body, Envelope};

    #[test]
    fn custom_and_known_bodies_share_the_envelope_format() {
        let line = |payload: AnyRequest| {
            let body = Body { msg_id: Some(3), in_reply_to: None, payload };
            serde_json::to_value(Envelope { src: "c1".into(), dest: "n1".into(), body }).unwrap()
        };
        let txn = AnyRequest::new("txn", json!({ "txn": [["r", 1, null]] }));
        assert_eq!(txn.kind(), "txn");
        let expected = json!({ "type": "txn", "msg_id": 3, "txn": [["r", 1, null]] });
        assert_eq!(line(txn)["body"], expected);
        let read = AnyRequest::from(Request::Read { key: 1.into() });
        assert_eq!(read.kind(), "read");
        assert_eq!(line(read)["body"], json!({ "type": "read", "msg_id": 3, "key": 1 }));
    }
}
