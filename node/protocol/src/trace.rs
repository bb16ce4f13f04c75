//! Trace events, one JSON object per line.
//!
//! Tracing is optional, and enables the invariant checks. A node writes an event *after* the state
//! that it claims is durable, and *before* sending any message that depends on it. `seq` counts
//! from 0 without gaps within an incarnation. `t_ns` is never used to order events of different
//! nodes.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{self, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_json::Value as Json;

use crate::NodeId;

mod fact;
mod parser;

pub use fact::Fact;
pub use parser::TraceParser;

/// Version of the trace format; field `v` of every event.
pub const TRACE_FORMAT: u32 = 1;

/// One event of one incarnation of one node.
#[derive(Clone, Debug, PartialEq)]
pub struct TraceEvent {
    /// The common fields.
    pub head: Head,
    /// The event-specific fields.
    pub kind: TraceKind,
}

/// The fields that every event carries.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Head {
    /// [`TRACE_FORMAT`].
    pub v: u32,
    /// The node.
    pub node: NodeId,
    /// The incarnation: the number of earlier starts of this node in the run.
    pub inc: u32,
    /// 0, 1, 2, … within the incarnation.
    pub seq: u64,
    /// Nanoseconds since `epoch_ns` on the node's clock. Clock skew can make it negative.
    pub t_ns: i64,
    /// The node's current term.
    pub term: u64,
}

/// The chain hash of an entry: hash(previous chain hash, term, kind, payload).
///
/// Entries with equal index and term must have equal hashes. On the wire, an integer or a string of
/// up to 16 hex digits is the value itself, and any other string is hashed to 64 bits. Only
/// equality matters.
#[derive(Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct ChainHash(pub u64);

/// A traced log entry: `[idx, term, kind, ch]`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Entry(
    /// Log index, from 1.
    pub u64,
    /// Term in which it was created.
    pub u64,
    /// `cmd`, `noop`, `cfg` or a system-specific kind.
    pub String,
    /// Chain hash.
    pub ChainHash,
);

/// Identifies the client request in an entry.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RequestId {
    /// The client, as in the request's `src`.
    pub client: NodeId,
    /// The request's `msg_id`.
    pub msg_id: u64,
}

macro_rules! trace_kinds {
    ($($(#[$doc:meta])* $kind:ident = $ev:literal {
        $($(#[$fattr:meta])* $field:ident: $ty:ty,)*
    })*) => {
        $(
            $(#[$doc])*
            #[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
            pub struct $kind { $($(#[$fattr])* pub $field: $ty,)* }
        )*

        /// Each `ev`, with the names of its fields in Rust.
        pub const EVENTS: &[(&str, &[&str])] = &[$(($ev, &[$(stringify!($field),)*]),)*];

        /// The event-specific fields, selected by `ev`.
        #[derive(Clone, Debug, PartialEq)]
        #[expect(missing_docs, reason = "each variant is documented on the struct it holds")]
        pub enum TraceKind {
            $($kind($kind),)*
            /// An unknown event. It stays in the file, but is not checked.
            Other(String),
        }

        impl TraceKind {
            /// The event's `ev`, even if the rest is [unreadable](TraceEvent::parse_head).
            pub fn name(&self) -> &str {
                match self {
                    $(TraceKind::$kind(_) => $ev,)*
                    TraceKind::Other(text) => text.split_once(": ").map_or(text, |(ev, _)| ev),
                }
            }
        }

        $(impl From<$kind> for TraceKind {
            fn from(kind: $kind) -> Self { TraceKind::$kind(kind) }
        })*

        impl TraceEvent {
            /// Parses a line with the derived deserialisers, in three passes: head, tag and body.
            /// This is the slow reference for [`TraceParser`].
            fn parse_by_tag(line: &[u8]) -> Result<TraceEvent, serde_json::Error> {
                #[derive(Deserialize)]
                struct Ev { ev: String }
                let head: Head = serde_json::from_slice(line)?;
                let Ev { ev } = serde_json::from_slice(line)?;
                let kind = match ev.as_str() {
                    $($ev => TraceKind::$kind(serde_json::from_slice(line)?),)*
                    _ => TraceKind::Other(ev),
                };
                Ok(TraceEvent { head, kind })
            }

            /// The event as a line of a trace, newline included.
            pub fn to_line(&self) -> String {
                #[derive(Serialize)]
                struct Line<'a, K> {
                    #[serde(flatten)]
                    head: &'a Head,
                    ev: &'a str,
                    #[serde(flatten)]
                    kind: K,
                }
                #[derive(Serialize)]
                struct Nothing {}
                let head = &self.head;
                let line = match &self.kind {
                    $(TraceKind::$kind(kind) => serde_json::to_string(&Line { head, ev: $ev, kind }),)*
                    TraceKind::Other(ev) =>
                        serde_json::to_string(&Line { head, ev, kind: Nothing {} }),
                };
                let mut line = line.expect("trace events have string keys and plain values");
                line.push('\n');
                line
            }
        }
    };
}

trace_kinds! {
    /// The incarnation starts, with its recovered state.
    Start = "start" {
        /// The recovered vote for `term`.
        vote: Option<NodeId>,
        /// First log index still held (1 if nothing was compacted).
        first: u64,
        /// Last log index held, 0 if none.
        last: u64,
        /// Term of the entry at `last`, 0 if none.
        last_term: u64,
        /// Commit index known at start.
        #[serde(default)]
        commit: u64,
        /// Index up to which the state machine is already applied at start.
        #[serde(default)]
        applied: u64,
        /// Index covered by the snapshot, 0 if none.
        #[serde(default)]
        snap_idx: u64,
        /// Term of the entry at `snap_idx`.
        #[serde(default)]
        snap_term: u64,
        /// The entries kept, `[idx, term, kind, ch]`, from `first` to `last`.
        #[serde(default, deserialize_with = "or_null")]
        tail: Vec<Entry>,
        /// Voters of the current configuration.
        #[serde(default, deserialize_with = "or_null")]
        cfg: Vec<NodeId>,
    }
    /// `term` and `vote` are now durable.
    HardState = "hard" {
        /// Candidate voted for in `term`.
        vote: Option<NodeId>,
    }
    /// The node answered a vote request.
    Vote = "vote" {
        /// The candidate that asked.
        cand: NodeId,
        /// Whether it got the vote.
        granted: bool,
        /// A pre-vote, which binds no node.
        #[serde(default)]
        pre: bool,
        /// Term of the candidate's last entry.
        cand_last_term: u64,
        /// Index of the candidate's last entry.
        cand_last_idx: u64,
    }
    /// The node became leader of `term`.
    Leader = "leader" {
        /// Its last log index at that moment, before any entry of the new term.
        last: u64,
        /// Term of that entry.
        last_term: u64,
        /// The nodes that voted for it, including itself.
        #[serde(deserialize_with = "or_null")]
        granted_by: Vec<NodeId>,
    }
    /// The node enters a role.
    Step = "step" {
        /// `follower`, `candidate`, `leader`.
        role: String,
        /// A short free-text reason.
        #[serde(default)]
        reason: String,
    }
    /// Entries were added at the end of the log (not yet durable).
    Append = "append" {
        /// The leader they came from; the node itself if it leads.
        src: NodeId,
        /// Entries in index order.
        #[serde(deserialize_with = "or_null")]
        ents: Vec<Entry>,
        /// On a follower: the term of the request that carried them, if it is traced.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        request_term: Option<u64>,
    }
    /// Entries were removed from the end of the log.
    Trunc = "trunc" {
        /// First index removed.
        from_idx: u64,
        /// A short free-text reason.
        #[serde(default)]
        reason: String,
    }
    /// The log is durable up to `idx`.
    Synced = "synced" {
        /// Last durable index.
        idx: u64,
    }
    /// The commit index moved.
    Commit = "commit" {
        /// The new commit index.
        idx: u64,
        /// The leader that sent the commit index; the node itself if it leads.
        src: NodeId,
        /// On a leader: the matched index of each voter.
        #[serde(
            default,
            rename = "match",
            skip_serializing_if = "BTreeMap::is_empty",
            deserialize_with = "or_null"
        )]
        matched: BTreeMap<NodeId, u64>,
    }
    /// An entry was applied to the state machine.
    Apply = "apply" {
        /// Its index.
        idx: u64,
        /// Its term.
        entry_term: u64,
        /// Its chain hash.
        ch: ChainHash,
        /// The client request it carries, if any.
        #[serde(default, skip_serializing_if = "Option::is_none")]
        req: Option<RequestId>,
        /// The state machine's result.
        #[serde(default, skip_serializing_if = "Json::is_null")]
        result: Json,
    }
    /// A snapshot was taken, sent or installed.
    Snap = "snap" {
        /// `take`, `send` or `install`.
        op: String,
        /// Last index it covers.
        idx: u64,
        /// Term of the entry there.
        snap_term: u64,
        /// Chain hash of the entry there.
        ch: ChainHash,
        /// Hash of the state machine's content.
        #[serde(default)]
        sm_hash: Json,
        /// Voters of the configuration it holds.
        #[serde(default, deserialize_with = "or_null")]
        cfg: Vec<NodeId>,
    }
    /// A configuration took effect.
    Cfg = "cfg" {
        /// Index of its entry.
        idx: u64,
        /// Voters.
        #[serde(deserialize_with = "or_null")]
        voters: Vec<NodeId>,
        /// In joint consensus: the old voters.
        #[serde(default, deserialize_with = "or_null")]
        voters_old: Vec<NodeId>,
        /// Learners.
        #[serde(default, deserialize_with = "or_null")]
        learners: Vec<NodeId>,
    }
    /// A linearizable read was released.
    Read = "read" {
        /// `index`, `lease` or `log`.
        mode: String,
        /// The read's context.
        #[serde(default)]
        ctx: Json,
        /// The read index.
        idx: u64,
        /// The nodes that confirmed the leadership, including the leader.
        #[serde(default, deserialize_with = "or_null")]
        acks: Vec<NodeId>,
    }
}

/// Accepts null for an empty collection, as Go encodes a nil slice.
pub(crate) fn or_null<'de, D: Deserializer<'de>, T: Deserialize<'de> + Default>(
    deserializer: D,
) -> Result<T, D::Error> {
    Option::deserialize(deserializer).map(Option::unwrap_or_default)
}

impl TraceEvent {
    /// Parses one line. Unknown fields are ignored. A [`TraceParser`] is faster for many lines.
    ///
    /// # Errors
    /// Invalid JSON, or a missing or mistyped field, with its column.
    pub fn parse(line: &[u8]) -> Result<TraceEvent, serde_json::Error> {
        TraceParser::default().parse(line)
    }
}

impl TraceEvent {
    /// Salvages the head and `ev` of a line that [`TraceEvent::parse`] rejects. The kind is
    /// [`TraceKind::Other`] with the event's name and the problem, as in
    /// `synced: a text, not a number`.
    pub fn parse_head(line: &[u8], problem: &str) -> Option<TraceEvent> {
        #[derive(Deserialize)]
        struct Ev {
            ev: String,
        }
        let head: Head = serde_json::from_slice(line).ok()?;
        let Ev { ev } = serde_json::from_slice(line).ok()?;
        Some(TraceEvent { head, kind: TraceKind::Other(format!("{ev}: {problem}")) })
    }
}

impl ChainHash {
    /// The hash was omitted, as null or an empty string. Checks must treat it as unknown, not as
    /// equal to another omitted hash.
    pub const UNSAID: ChainHash = ChainHash(0xcbf2_9ce4_8422_2325);

    fn from_text(text: &str) -> Self {
        let is_hex = !text.is_empty() && text.len() <= 16;
        match u64::from_str_radix(text, 16) {
            Ok(value) if is_hex => ChainHash(value),
            // FNV-1a. The text is opaque, and only compared for equality.
            _ => ChainHash(text.bytes().fold(Self::UNSAID.0, |hash, byte| {
                (hash ^ u64::from(byte)).wrapping_mul(0x0000_0100_0000_01b3)
            })),
        }
    }
}

impl fmt::Display for ChainHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Debug for ChainHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}

impl Serialize for ChainHash {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for ChainHash {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        struct ChainHashVisitor;
        impl Visitor<'_> for ChainHashVisitor {
            type Value = ChainHash;
            fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str("a chain hash: a string, best of 16 hex digits")
            }
            fn visit_str<E: de::Error>(self, text: &str) -> Result<ChainHash, E> {
                Ok(ChainHash::from_text(text))
            }
            fn visit_u64<E: de::Error>(self, value: u64) -> Result<ChainHash, E> {
                Ok(ChainHash(value))
            }
            fn visit_unit<E: de::Error>(self) -> Result<ChainHash, E> {
                Ok(ChainHash::UNSAID)
            }
            fn visit_i64<E: de::Error>(self, value: i64) -> Result<ChainHash, E> {
                Ok(ChainHash(value.cast_unsigned()))
            }
        }
        deserializer.deserialize_any(ChainHashVisitor)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head() -> Head {
        Head { v: TRACE_FORMAT, node: "n1".into(), inc: 0, seq: 3, t_ns: 12, term: 2 }
    }

    #[test]
    fn events_round_trip() {
        let kinds: Vec<TraceKind> = vec![
            HardState { vote: Some("n2".into()) }.into(),
            Append {
                request_term: None,
                src: "n2".into(),
                ents: vec![Entry(1, 2, "noop".into(), ChainHash(u64::MAX))],
            }
            .into(),
            Apply { idx: 1, entry_term: 2, ch: ChainHash(7), req: None, result: Json::Null }.into(),
            TraceKind::Other("gossip".into()),
        ];
        for kind in kinds {
            let event = TraceEvent { head: head(), kind };
            let line = event.to_line();
            assert_eq!(TraceEvent::parse(line.trim_end().as_bytes()).unwrap(), event, "{line}");
        }
    }

    #[test]
    fn the_line_format_matches_protocol_md() {
        let event = TraceEvent { head: head(), kind: Synced { idx: 9 }.into() };
        assert_eq!(
            event.to_line(),
            "{\"v\":1,\"node\":\"n1\",\"inc\":0,\"seq\":3,\"t_ns\":12,\"term\":2,\"ev\":\"synced\",\"idx\":9}\n"
        );
    }

    #[test]
    fn foreign_chain_hashes_stay_distinct() {
        let parse = |text: &str| serde_json::from_str::<ChainHash>(text).unwrap();
        assert_eq!(parse("\"00000000000000ff\""), ChainHash(255));
        assert_eq!(parse("255"), ChainHash(255));
        let long = |tail: &str| parse(&format!("\"sha256:{tail}\""));
        assert_ne!(long("aa"), long("ab"));
    }

    #[test]
    fn a_missing_field_is_named() {
        let error = TraceEvent::parse(
            br#"{"v":1,"node":"n1","inc":0,"seq":0,"t_ns":0,"term":0,"ev":"synced"}"#,
        )
        .unwrap_err();
        assert!(error.to_string().contains("idx"), "{error}");
    }
}
