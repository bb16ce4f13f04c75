//! Client requests, error replies, and bytes in JSON.

use std::sync::mpsc::Sender;

use crate::{Json, Launch, json};

/// Error codes. A definite error asserts that the request never takes effect.
pub mod code {
    /// Indefinite: the node gave up waiting.
    pub const TIMEOUT: u32 = 0;
    /// Definite: the request is for another node.
    pub const NODE_NOT_FOUND: u32 = 1;
    /// Definite: unknown request type.
    pub const NOT_SUPPORTED: u32 = 10;
    /// Definite: nothing was proposed.
    pub const UNAVAILABLE: u32 = 11;
    /// Definite: invalid request.
    pub const MALFORMED: u32 = 12;
    /// Indefinite: the node lost track of the request.
    pub const CRASH: u32 = 13;
    /// Definite, and checked as a read: the key was never written.
    pub const NO_SUCH_KEY: u32 = 20;
    /// Definite, and checked as a read: `cas` found another value.
    pub const PRECONDITION_FAILED: u32 = 22;
}

/// The body of an error reply.
pub fn error(code: u32, text: &str) -> Json {
    json!({"type": "error", "code": code, "text": text})
}

/// The definite error of a node that is not the leader and has proposed nothing.
pub fn not_leader(leader: Option<&str>) -> Json {
    json!({"type": "error", "code": code::UNAVAILABLE, "text": "not the leader", "leader": leader})
}

/// A client's request. For the types of PROTOCOL.md, the fields have been validated.
#[derive(Clone, Debug)]
pub struct Request {
    /// The sender.
    pub client: String,
    /// The body, with `type` and `msg_id`.
    pub body: Json,
    node: String,
    dest: Json,
    pub(crate) connection: Option<Sender<Json>>,
}

impl Request {
    pub(crate) fn new(launch: &Launch, envelope: &Json, connection: Option<Sender<Json>>) -> Self {
        Request {
            client: envelope["src"].as_str().unwrap_or_default().to_owned(),
            body: envelope["body"].clone(),
            node: launch.id.clone(),
            dest: envelope["dest"].clone(),
            connection,
        }
    }

    /// The request's `type`.
    pub fn kind(&self) -> &str {
        self.body["type"].as_str().unwrap_or_default()
    }

    /// The body with `client` added, as the payload of a log entry. It is unique to this request.
    pub fn command(&self) -> Json {
        let mut command = self.body.clone();
        command["client"] = json!(self.client);
        command
    }

    /// Replies to a request from [`crate::serve_clients`]. A [`crate::Node`] uses `io.reply`.
    pub fn respond(&self, body: Json) {
        let connection = self.connection.as_ref().expect("a Node replies with io.reply");
        // The client may have disconnected.
        let _ = connection.send(self.reply_envelope(body));
    }

    pub(crate) fn reply_envelope(&self, mut body: Json) -> Json {
        if let Some(id) = self.body["msg_id"].as_u64() {
            body["in_reply_to"] = id.into();
        }
        envelope(&self.node, &self.client, body)
    }

    /// The reply to `hello` or to an invalid request, neither of which reaches the node.
    pub(crate) fn built_in_reply(&self, launch: &Launch, features: &[&str]) -> Option<Json> {
        let body = &self.body;
        if self.kind().is_empty() || !body["msg_id"].is_u64() {
            return Some(error(code::MALFORMED, "a request needs `type` and `msg_id`"));
        }
        if self.dest != self.node {
            return Some(error(code::NODE_NOT_FOUND, "`dest` is not this node"));
        }
        let has = |names: &[&str]| names.iter().all(|name| body.get(name).is_some());
        let is_node = |id: &Json| launch.nodes.iter().any(|node| id == node);
        let is_valid = match self.kind() {
            "hello" => {
                let features = [&["hello"], features].concat();
                return Some(json!({"type": "hello_ok", "version": 1, "features": features}));
            }
            "read" => has(&["key"]),
            "write" => has(&["key", "value"]),
            "cas" => has(&["key", "from", "to"]),
            "transfer_leader" => is_node(&body["to"]),
            "change_members" => body["voters"].as_array().is_some_and(|voters| {
                let is_learner = |id| is_node(id) && !voters.contains(id);
                let learners = body["learners"].as_array();
                !voters.is_empty()
                    && voters.iter().all(is_node)
                    && learners.map_or(body["learners"].is_null(), |it| it.iter().all(is_learner))
            }),
            _ => true,
        };
        (!is_valid).then(|| error(code::MALFORMED, "a field is missing or invalid"))
    }
}

pub(crate) fn envelope(src: &str, dest: &str, body: Json) -> Json {
    Json::from_iter([("src", src.into()), ("dest", dest.into()), ("body", body)])
}

/// Encodes bytes as a JSON string, for libraries with binary messages.
pub fn to_hex(bytes: &[u8]) -> Json {
    const DIGITS: &[u8] = b"0123456789abcdef";
    let mut text = String::with_capacity(2 * bytes.len());
    for &byte in bytes {
        text.push(DIGITS[byte as usize >> 4] as char);
        text.push(DIGITS[byte as usize & 15] as char);
    }
    text.into()
}

/// The inverse of [`to_hex`].
pub fn from_hex(text: &Json) -> Option<Vec<u8>> {
    let (pairs, []) = text.as_str()?.as_bytes().as_chunks::<2>() else { return None };
    let digit = |digit: u8| (digit as char).to_digit(16);
    pairs.iter().map(|&[high, low]| Some((digit(high)? * 16 + digit(low)?) as u8)).collect()
}
