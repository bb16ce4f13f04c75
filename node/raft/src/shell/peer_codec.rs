//! Encodes peer messages as JSON lines, in the same envelope as client messages.

use std::borrow::Cow;
use std::io::{self, Write as _};
use std::sync::Arc;

use protocol::NodeId;
use protocol::trace::ChainHash;
use serde::Deserialize;
use serde_json::value::RawValue;

use crate::core::{
    AppendResult, Base, Campaign, Command, Entry, Index, Members, Message, MessageBody,
    NotACommand, NotAConfiguration, Payload, Snapshot, Term,
};

/// The reason why a line is not a valid peer message.
#[derive(Debug, thiserror::Error)]
pub enum PeerLineError {
    #[error("not a peer message: {0}")]
    Json(#[from] serde_json::Error),
    #[error("not a peer message: unknown type {0:?}")]
    Type(String),
    /// A required field is absent.
    #[error("not a peer message: a {kind} has {field}")]
    Missing { kind: String, field: &'static str },
    #[error("not an entry: expected [term, \"noop\"] or [term, command]: {0:.200}")]
    Entry(String),
    #[error(transparent)]
    Command(#[from] NotACommand),
    #[error(transparent)]
    Configuration(#[from] NotAConfiguration),
    #[error("{0} is not a peer of this node")]
    UnknownSender(String),
    #[error("a message for {0}")]
    WrongDestination(String),
}

#[derive(Deserialize)]
struct Line<'a> {
    #[serde(borrow)]
    src: Cow<'a, str>,
    #[serde(borrow)]
    dest: Cow<'a, str>,
    #[serde(borrow)]
    body: Body<'a>,
}

/// The union of all message types' fields. This is the node's hot path: serde reads a flat struct
/// in one pass, but would buffer an internally tagged enum first.
#[derive(Deserialize)]
struct Body<'a> {
    #[serde(rename = "type", borrow)]
    kind: Cow<'a, str>,
    term: u64,
    last_index: Option<u64>,
    last_term: Option<u64>,
    granted: Option<bool>,
    prev_index: Option<u64>,
    prev_term: Option<u64>,
    #[serde(borrow)]
    entries: Option<Vec<(u64, &'a RawValue)>>,
    commit: Option<u64>,
    round: Option<u64>,
    matched: Option<u64>,
    hint_index: Option<u64>,
    hint_term: Option<u64>,
    pre: Option<bool>,
    transfer: Option<bool>,
    index: Option<u64>,
    ch: Option<u64>,
    cfg_index: Option<u64>,
    #[serde(borrow)]
    cfg: Option<&'a RawValue>,
    sm_hash: Option<u64>,
    bytes: Option<usize>,
    offset: Option<usize>,
    #[serde(borrow)]
    chunk: Option<Cow<'a, str>>,
    received: Option<usize>,
}

impl Body<'_> {
    fn need<T>(&self, field: &'static str, value: Option<T>) -> Result<T, PeerLineError> {
        value.ok_or_else(|| PeerLineError::Missing { kind: self.kind.to_string(), field })
    }
}

/// Decodes a line sent to `node`, and returns its sender and message.
///
/// # Errors
/// The line is malformed, is not from a peer, or is for another node.
pub fn decode(
    line: &[u8],
    node: &NodeId,
    peers: &[NodeId],
) -> Result<(NodeId, Message), PeerLineError> {
    let Line { src, dest, body } = serde_json::from_slice(line)?;
    let from = peers.iter().find(|peer| peer.as_str() == src);
    let from = from.ok_or_else(|| PeerLineError::UnknownSender(src.to_string()))?;
    if dest != node.as_str() {
        return Err(PeerLineError::WrongDestination(dest.to_string()));
    }
    Ok((from.clone(), decode_body(&body)?))
}

fn decode_body(body: &Body<'_>) -> Result<Message, PeerLineError> {
    let index = |field, value| body.need(field, value).map(Index);
    let term = |field, value| body.need(field, value).map(Term);

    let decoded = match &*body.kind {
        "request_vote" => MessageBody::RequestVote {
            kind: match (body.pre, body.transfer) {
                (Some(true), _) => Campaign::PreVote,
                (_, Some(true)) => Campaign::Transfer,
                _ => Campaign::Election,
            },
            last_index: index("last_index", body.last_index)?,
            last_term: term("last_term", body.last_term)?,
        },
        "vote" => MessageBody::Vote {
            granted: body.need("granted", body.granted)?,
            pre: body.pre.unwrap_or(false),
        },
        "append_entries" => MessageBody::AppendEntries {
            prev_index: index("prev_index", body.prev_index)?,
            prev_term: term("prev_term", body.prev_term)?,
            entries: body
                .need("entries", body.entries.as_ref())?
                .iter()
                .map(decode_entry)
                .collect::<Result<_, _>>()?,
            commit: index("commit", body.commit)?,
            round: body.need("round", body.round)?,
        },
        "append_ok" => MessageBody::AppendReply {
            round: body.need("round", body.round)?,
            result: AppendResult::Matched(index("matched", body.matched)?),
        },
        "append_conflict" => MessageBody::AppendReply {
            round: body.need("round", body.round)?,
            result: AppendResult::Conflict {
                prev_index: index("prev_index", body.prev_index)?,
                hint_index: index("hint_index", body.hint_index)?,
                hint_term: body.hint_term.map(Term),
            },
        },
        "install_snapshot" => MessageBody::InstallSnapshot {
            snapshot: Arc::new(decode_snapshot(body)?),
            total_bytes: body.need("bytes", body.bytes)?,
            offset: body.need("offset", body.offset)?,
            chunk: body.need("chunk", body.chunk.as_ref())?.to_string(),
            round: body.need("round", body.round)?,
        },
        "snapshot_reply" => MessageBody::SnapshotReply {
            round: body.need("round", body.round)?,
            index: index("index", body.index)?,
            received: body.need("received", body.received)?,
        },
        "timeout_now" => MessageBody::TimeoutNow,
        other => return Err(PeerLineError::Type(other.to_owned())),
    };
    Ok(Message { term: Term(body.term), body: decoded })
}

/// Decodes a snapshot's metadata. The snapshot's state arrives separately, in chunks.
fn decode_snapshot(body: &Body<'_>) -> Result<Snapshot, PeerLineError> {
    let configuration = body.need("cfg", body.cfg)?;
    Ok(Snapshot {
        last: Base {
            index: Index(body.need("index", body.index)?),
            term: Term(body.need("last_term", body.last_term)?),
            hash: ChainHash(body.need("ch", body.ch)?),
        },
        configuration: Members::parse(configuration.get())?.configuration,
        configuration_index: Index(body.need("cfg_index", body.cfg_index)?),
        state: String::new(),
        state_hash: body.need("sm_hash", body.sm_hash)?,
    })
}

fn decode_entry((term, payload): &(u64, &RawValue)) -> Result<Entry, PeerLineError> {
    let payload = match payload.get() {
        "\"noop\"" => Payload::Noop,
        text if text.starts_with('{') => Payload::Members(Arc::new(Members::parse(text)?)),
        text if text.starts_with('[') => Payload::Command(Arc::new(Command::parse(text)?)),
        other => return Err(PeerLineError::Entry(other.to_owned())),
    };
    Ok(Entry { term: Term(*term), payload })
}

/// Appends the message and a newline. The JSON is written directly, because commands are already
/// serialised.
pub fn encode(lines: &mut Vec<u8>, src: &NodeId, dest: &NodeId, message: &Message) {
    encode_to(lines, src, dest, message).expect("writing to memory does not fail");
}

fn encode_to(line: &mut Vec<u8>, src: &NodeId, dest: &NodeId, message: &Message) -> io::Result<()> {
    line.extend_from_slice(b"{\"src\":");
    serde_json::to_writer(&mut *line, src)?;
    line.extend_from_slice(b",\"dest\":");
    serde_json::to_writer(&mut *line, dest)?;
    write!(line, r#","body":{{"term":{},"type":"#, message.term)?;

    match &message.body {
        MessageBody::RequestVote { kind, last_index, last_term } => {
            write!(line, r#""request_vote","last_index":{last_index},"last_term":{last_term}"#)?;
            match kind {
                Campaign::PreVote => line.extend_from_slice(b",\"pre\":true"),
                Campaign::Election => {}
                Campaign::Transfer => line.extend_from_slice(b",\"transfer\":true"),
            }
        }
        MessageBody::Vote { granted, pre } => {
            write!(line, r#""vote","granted":{granted}"#)?;
            if *pre {
                line.extend_from_slice(b",\"pre\":true");
            }
        }

        MessageBody::AppendEntries { prev_index, prev_term, entries, commit, round } => {
            write!(line, r#""append_entries","prev_index":{prev_index},"prev_term":{prev_term},"#)?;
            write!(line, r#""commit":{commit},"round":{round},"entries":["#)?;
            encode_entries(line, entries)?;
            line.push(b']');
        }
        MessageBody::AppendReply { round, result: AppendResult::Matched(index) } => {
            write!(line, r#""append_ok","round":{round},"matched":{index}"#)?;
        }
        MessageBody::AppendReply {
            round,
            result: AppendResult::Conflict { prev_index, hint_index, hint_term },
        } => {
            write!(line, r#""append_conflict","round":{round},"prev_index":{prev_index},"#)?;
            write!(line, r#""hint_index":{hint_index}"#)?;
            if let Some(term) = hint_term {
                write!(line, r#","hint_term":{term}"#)?;
            }
        }

        MessageBody::InstallSnapshot { snapshot, total_bytes, offset, chunk, round } => {
            let Base { index, term, hash } = snapshot.last;
            write!(line, r#""install_snapshot","round":{round},"index":{index},"#)?;
            write!(line, r#""last_term":{term},"ch":{},"#, hash.0)?;
            write!(line, r#""cfg_index":{},"cfg":"#, snapshot.configuration_index)?;
            serde_json::to_writer(&mut *line, &*snapshot.configuration)?;
            write!(line, r#","sm_hash":{},"bytes":{total_bytes},"#, snapshot.state_hash)?;
            write!(line, r#""offset":{offset},"chunk":"#)?;
            serde_json::to_writer(&mut *line, chunk)?;
        }
        MessageBody::SnapshotReply { round, index, received } => {
            write!(line, r#""snapshot_reply","round":{round},"index":{index},"#)?;
            write!(line, r#""received":{received}"#)?;
        }
        MessageBody::TimeoutNow => line.extend_from_slice(b"\"timeout_now\""),
    }

    line.extend_from_slice(b"}}\n");
    Ok(())
}

fn encode_entries(line: &mut Vec<u8>, entries: &[Entry]) -> io::Result<()> {
    for (nth, entry) in entries.iter().enumerate() {
        let comma = if nth == 0 { "" } else { "," };
        let payload = match &entry.payload {
            Payload::Noop => "\"noop\"",
            Payload::Command(command) => command.as_text(),
            Payload::Members(members) => members.as_text(),
        };
        write!(line, "{comma}[{},{payload}]", entry.term)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::core::{Change, Configuration};

    #[test]
    fn every_message_round_trips() {
        let change = Change::Cas { key: "k\"\n".into(), from: json!([1, 0.1]), to: json!(null) };
        let mut members = Configuration::of_voters(["n\"1".into(), "n2".into()]);
        members.learners.push("n3".into());
        let command = Payload::Command(Arc::new(Command::new("c\"1".into(), u64::MAX, change)));
        let entries = vec![
            Entry { term: Term(1), payload: Payload::Noop },
            Entry { term: Term(u64::MAX), payload: command },
            Entry {
                term: Term(2),
                payload: Payload::Members(Arc::new(Members::new(members.clone()))),
            },
        ];
        let header = Snapshot {
            last: Base { index: Index(9), term: Term(2), hash: ChainHash(u64::MAX) },
            configuration: Arc::new(members),
            configuration_index: Index(4),
            state: String::new(),
            state_hash: 7,
        };
        let campaigns = [Campaign::PreVote, Campaign::Election, Campaign::Transfer];
        let asks = campaigns.map(|kind| MessageBody::RequestVote {
            kind,
            last_index: Index(3),
            last_term: Term(2),
        });
        let bodies = [
            MessageBody::Vote { granted: true, pre: false },
            MessageBody::Vote { granted: false, pre: true },
            MessageBody::TimeoutNow,
            MessageBody::SnapshotReply { round: 2, index: Index(9), received: 17 },
            MessageBody::InstallSnapshot {
                snapshot: Arc::new(header),
                total_bytes: 40,
                offset: 17,
                chunk: "\"é\n".into(),
                round: 3,
            },
            MessageBody::AppendEntries {
                prev_index: Index(1),
                prev_term: Term(1),
                entries,
                commit: Index(1),
                round: 9,
            },
            MessageBody::AppendReply { round: 9, result: AppendResult::Matched(Index(4)) },
            MessageBody::AppendReply {
                round: 9,
                result: AppendResult::Conflict {
                    prev_index: Index(3),
                    hint_index: Index(2),
                    hint_term: Some(Term(1)),
                },
            },
            MessageBody::AppendReply {
                round: 0,
                result: AppendResult::Conflict {
                    prev_index: Index(3),
                    hint_index: Index(2),
                    hint_term: None,
                },
            },
        ];
        for body in bodies.into_iter().chain(asks) {
            let message = Message { term: Term(7), body };
            let (src, dest) = (NodeId::new("n1"), NodeId::new("n\"2"));
            let mut line = Vec::new();
            encode(&mut line, &src, &dest, &message);
            assert_eq!(line.iter().filter(|&&byte| byte == b'\n').count(), 1);
            let decoded = decode(&line, &dest, &["n3".into(), src.clone()]).unwrap();
            assert_eq!(decoded, (src, message));
        }
    }

    #[test]
    fn garbage_is_refused() {
        let cases: [&[u8]; 8] = [
            b"",
            b"\xff\xfe",
            br#"{"src":"n1","dest":"n2","body":{"type":"vote","term":-1,"granted":true}}"#,
            br#"{"src":"n1","dest":"n2","body":{"type":"snapshot","term":1}}"#,
            br#"{"src":"n1","dest":"n2","body":{"type":"vote","term":1}}"#,
            br#"{"src":"n3","dest":"n2","body":{"type":"vote","term":1,"granted":true}}"#,
            br#"{"src":"n1","dest":"n3","body":{"type":"vote","term":1,"granted":true}}"#,
            br#"{"src":"n1","dest":"n2","body":{"type":"append_entries","term":1,"prev_index":0,
                "prev_term":0,"commit":0,"round":0,"entries":[[1,"cfg"]]}}"#,
        ];
        let good = br#"{"src":"n1","dest":"n2","body":{"type":"vote","term":1,"granted":true}}"#;
        assert!(decode(good, &"n2".into(), &["n1".into()]).is_ok());
        for line in cases {
            assert!(decode(line, &"n2".into(), &["n1".into()]).is_err());
        }
    }
}
