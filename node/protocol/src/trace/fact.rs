//! Trace events whose fields are all optional.

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Deserializer};

use super::{ChainHash, Entry, Head, TraceEvent, TraceKind, or_null};
use crate::NodeId;

/// An event of a partial trace. In a complete trace, it supplements [`TraceKind`] with `ack` events
/// and the `fresh` field of `start`. PROTOCOL.md defines the fields.
#[derive(Clone, Debug, Default, PartialEq, Deserialize)]
#[serde(default)]
#[expect(missing_docs, reason = "the fields are those of the events of the same name")]
pub struct Fact {
    pub ev: String,
    pub idx: Option<u64>,
    pub from_idx: Option<u64>,
    pub entry_term: Option<u64>,
    pub ch: Option<ChainHash>,
    pub last: Option<u64>,
    pub last_term: Option<u64>,
    #[serde(deserialize_with = "name_or_number")]
    pub vote: Option<NodeId>,
    #[serde(deserialize_with = "name_or_number")]
    pub cand: Option<NodeId>,
    /// In a `ballot` event: the node whose vote has arrived.
    #[serde(deserialize_with = "name_or_number")]
    pub voter: Option<NodeId>,
    pub cand_last_idx: Option<u64>,
    pub cand_last_term: Option<u64>,
    pub granted: Option<bool>,
    #[serde(deserialize_with = "or_null")]
    pub pre: bool,
    #[serde(deserialize_with = "or_null")]
    pub fresh: bool,
    #[serde(deserialize_with = "name_or_number")]
    pub to: Option<NodeId>,
    #[serde(deserialize_with = "or_null")]
    pub ents: Vec<Entry>,
    #[serde(rename = "match", deserialize_with = "or_null")]
    pub matched: BTreeMap<NodeId, u64>,
    #[serde(deserialize_with = "or_null")]
    pub granted_by: Vec<NodeId>,
    #[serde(deserialize_with = "or_null")]
    pub acks: Vec<NodeId>,
    #[serde(deserialize_with = "or_null")]
    pub voters: Vec<NodeId>,
    #[serde(deserialize_with = "or_null")]
    pub voters_old: Vec<NodeId>,
    /// In a leader's `cfg` event: the voters that the new configuration replaces.
    #[serde(deserialize_with = "or_null")]
    pub prev_voters: Vec<NodeId>,
    /// In a leader's `cfg` event: the index of the change that introduced `prev_voters`.
    pub prev_cfg_idx: Option<u64>,
    /// In a leader's `cfg` event: the index of the first entry of the leader's term.
    pub term_first_idx: Option<u64>,
    /// In a leader's `cfg` event: the leader's commit index when it created the entry.
    pub leader_commit: Option<u64>,
    pub mode: Option<String>,
    pub op: Option<String>,
    pub role: Option<String>,
    /// The event is the first of its state line, so the state before it was printed.
    #[serde(skip)]
    pub begins_line: bool,
}

/// Accepts a name or a number, because a log pattern may capture a product's numeric member id.
fn name_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<NodeId>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a node id")]
    enum Id {
        Name(NodeId),
        Number(u64),
    }
    Ok(Option::deserialize(deserializer)?.map(|id| match id {
        Id::Name(name) => name,
        Id::Number(number) => number.to_string().as_str().into(),
    }))
}

impl Fact {
    /// Parses a line of a trace. The event has the line's head, and the kind [`TraceKind::Other`].
    ///
    /// # Errors
    /// The head or `ev` is missing, or a field has the wrong type.
    pub fn parse(line: &[u8]) -> Result<(TraceEvent, Fact), serde_json::Error> {
        let head: Head = serde_json::from_slice(line)?;
        let fact: Fact = serde_json::from_slice(line)?;
        if fact.ev.is_empty() {
            return Err(serde::de::Error::missing_field("ev"));
        }
        Ok((TraceEvent { head, kind: TraceKind::Other(fact.ev.clone()) }, fact))
    }

    /// The data in a complete trace's `line` that its parsed `event` cannot represent, if any.
    pub fn supplementing(event: &TraceEvent, line: &[u8]) -> Option<Fact> {
        let parse = || serde_json::from_slice::<Fact>(line).ok();
        match event.kind.name() {
            "ack" => parse(),
            "start" if event.head.inc > 0 || event.head.seq > 0 => {
                parse().filter(|fact| fact.fresh)
            }
            _ => None,
        }
    }

    /// The candidate, if this is a granted vote other than a pre-vote.
    pub fn binding_vote(&self) -> Option<&NodeId> {
        self.cand.as_ref().filter(|_| self.ev == "vote" && self.granted == Some(true) && !self.pre)
    }

    /// Whether the node rejoins with an empty disk, under a new identity.
    pub fn is_fresh(&self) -> bool {
        self.ev == "fresh" || self.ev == "start" && self.fresh
    }

    fn verb(&self) -> String {
        let vote = if self.pre { "pre-vote" } else { "vote" };
        match (self.ev.as_str(), self.op.as_deref()) {
            _ if self.is_fresh() => "rejoins with an empty disk".into(),
            ("start", _) => "starts".into(),
            ("leader", _) => "leads the term".into(),
            ("vote", _) if self.granted == Some(true) => format!("grants its {vote}"),
            ("vote", _) if self.granted == Some(false) => format!("refuses its {vote}"),
            ("ballot", _) => "receives a vote".into(),
            ("current", _) => "is in the term".into(),
            ("hard", _) => "persists its term".into(),
            ("step", _) => format!("becomes {}", self.role.as_deref().unwrap_or("another role")),
            ("append", _) => "holds entries".into(),
            ("trunc", _) => "truncates its log".into(),
            ("synced", _) => "persists its log".into(),
            ("ack", _) => "acknowledges entries".into(),
            ("commit", _) => "commits".into(),
            ("apply", _) => "applies entries".into(),
            ("read", _) => "releases a read".into(),
            ("cfg", _) => "changes its configuration".into(),
            ("snap", Some(op @ ("take" | "send" | "install"))) => format!("{op}s a snapshot"),
            (other, _) => format!("traces `{other}`"),
        }
    }
}

/// Formats a verb phrase from the fields that are present: `commits up to index 7 of term 2`.
impl fmt::Display for Fact {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fn field<T: ToString>(label: &str, values: impl IntoIterator<Item = T>) -> String {
            let values: Vec<String> = values.into_iter().map(|it| it.to_string()).collect();
            if values.is_empty() { String::new() } else { format!("{label} {}", values.join(", ")) }
        }
        let entry = |entry: &Entry| format!("{} (term {})", entry.0, entry.1);
        let fields = [
            field(" to", self.cand.iter().chain(&self.to)),
            field(" from", &self.voter),
            field(" from index", self.from_idx),
            field(" from index", self.ents.first().map(entry)),
            field(" to", self.ents.last().map(entry)),
            field(if self.ev == "read" { " at index" } else { " up to index" }, self.idx),
            field(" of term", self.entry_term),
            field(", with a vote for", &self.vote),
            field(", whose log ends at index", self.cand_last_idx),
            field(", last term", self.cand_last_term),
            field(", granted by", &self.granted_by),
            field(", confirmed by", &self.acks),
            field("; its log reaches index", self.last),
            field(", last term", self.last_term),
            field("; matched:", self.matched.iter().map(|(node, idx)| format!("{node} {idx}"))),
        ];
        write!(f, "{}{}", self.verb(), fields.concat())
    }
}
