//! The decoder protocol: records in, outputs back. node/protocol/PROTOCOL.md specifies it.
//!
//! A decoder is an external program that knows a product's formats. It gets the nodes' traffic,
//! file writes and log lines as JSON records, and answers with the trace events that they imply.

use std::borrow::Cow;
use std::collections::BTreeMap;

use base64::Engine as _;
use protocol::NodeId;
use results::observers::Durability;
use serde::{Deserialize, Serialize, Serializer};
use serde_json::{Map, Value as Json};

/// The name of the client program as an end of a connection.
pub const CLIENT: &str = "client";

/// One direction of a connection.
#[derive(Clone, Debug, Serialize)]
pub struct Direction {
    pub conn: u64,
    pub from: NodeId,
    pub to: NodeId,
}

/// A line of the decoder's input, without its time.
#[derive(Debug, Serialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub enum Record<'a> {
    Init(&'a Json),
    File {
        node: &'a NodeId,
        path: Cow<'a, str>,
        size: u64,
        offset: u64,
        data: Base64<'a>,
    },
    Start {
        node: &'a NodeId,
        inc: u32,
    },
    Exit {
        node: &'a NodeId,
    },
    Wipe {
        node: &'a NodeId,
    },
    Damage {
        node: &'a NodeId,
    },
    Log {
        node: &'a NodeId,
        line: &'a str,
    },
    Open {
        #[serde(flatten)]
        direction: &'a Direction,
        port: &'a str,
    },
    Send {
        #[serde(flatten)]
        direction: &'a Direction,
        data: Base64<'a>,
    },
    Deliver {
        #[serde(flatten)]
        direction: &'a Direction,
        bytes: usize,
    },
    Close(&'a Direction),
    Write {
        node: &'a NodeId,
        path: Cow<'a, str>,
        offset: u64,
        data: Base64<'a>,
    },
    Truncate {
        node: &'a NodeId,
        path: Cow<'a, str>,
        size: u64,
    },
    Sync {
        node: &'a NodeId,
        path: Cow<'a, str>,
    },
    Rename {
        node: &'a NodeId,
        path: Cow<'a, str>,
        to: Cow<'a, str>,
    },
    Unlink {
        node: &'a NodeId,
        path: Cow<'a, str>,
    },
    Recovery,
    End,
}

#[derive(Serialize)]
pub(super) struct Timed<'a> {
    #[serde(flatten)]
    pub record: &'a Record<'a>,
    pub time: u64,
}

/// Bytes that serialize as base64.
#[derive(Debug)]
pub struct Base64<'a>(pub &'a [u8]);

impl Serialize for Base64<'_> {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(&base64::engine::general_purpose::STANDARD.encode(self.0))
    }
}

/// An element of the decoder's answer.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", rename_all = "lowercase")]
pub(super) enum Output {
    Supplies {
        events: BTreeMap<String, Durability>,
        not_covered: Option<BTreeMap<String, String>>,
    },
    Event(Map<String, Json>),
    Message {
        kind: String,
        #[serde(default)]
        bytes: usize,
        fields: Option<Map<String, Json>>,
    },
    Error {
        what: String,
    },
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fields_of_a_message_may_be_null() {
        let message = r#"{"type": "message", "kind": "PING", "fields": null}"#;
        assert!(matches!(serde_json::from_str(message), Ok(Output::Message { fields: None, .. })));
    }
}
