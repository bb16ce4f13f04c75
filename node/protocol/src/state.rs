//! State lines: a Raft node logs its state after each change, and a [`Deriver`] turns consecutive
//! lines into trace events.

mod deriver;
mod fields;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::fmt;

use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::NodeId;
use crate::trace::{ChainHash, or_null};

pub use deriver::{Deriver, UNNAMED_LEADER};
pub use fields::Fields;

/// The word that precedes the JSON object in a log line.
pub const MARKER: &str = "whitewater_state";

/// The highest log index, which leaves room for arithmetic.
const INDEX_MAX: u64 = 1 << 62;

/// An error quotes this much of the text before it.
const CONTEXT_BYTES: usize = 40;

/// The state of a node. An unknown field is an error, because a misspelt one would change the
/// meaning of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
#[expect(missing_docs, reason = "PROTOCOL.md defines the fields")]
pub struct StateLine {
    pub seq: u64,
    pub term: u64,
    pub vote: Option<NodeId>,
    pub role: String,
    pub commit: u64,
    pub last: u64,
    #[serde(default, deserialize_with = "or_null", skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<StateEntry>,
    #[serde(default, deserialize_with = "or_null")]
    pub snapshot_index: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub snapshot_term: Option<u64>,
    #[serde(default, deserialize_with = "or_null", skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<NodeId>,
    #[serde(default, deserialize_with = "or_null", skip_serializing_if = "Vec::is_empty")]
    pub voters_old: Vec<NodeId>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub config_index: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub applied: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub synced: Option<u64>,
    #[serde(default, rename = "match", deserialize_with = "or_null")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub matched: BTreeMap<NodeId, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}

/// A log entry: `[index, term, hash, kind]`, of which the last two are optional.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an entry such as [7, 2, \"hash\"]")]
#[non_exhaustive]
pub struct StateEntry {
    /// Counted from 1.
    pub index: u64,
    /// The term in which it was created.
    pub term: u64,
    /// A hash of its payload.
    #[serde(default)]
    pub hash: Option<ChainHash>,
    /// `cfg` for a configuration change.
    #[serde(default)]
    pub kind: Option<String>,
}

impl StateEntry {
    /// An entry, which changes the configuration if `is_config`.
    pub fn new(index: u64, term: u64, hash: Option<ChainHash>, is_config: bool) -> StateEntry {
        StateEntry { index, term, hash, kind: is_config.then(|| "cfg".to_owned()) }
    }
}

impl Serialize for StateEntry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut list = serializer.serialize_seq(None)?;
        [self.index, self.term].iter().try_for_each(|it| list.serialize_element(it))?;
        list.serialize_element(&self.hash)?;
        self.kind.iter().try_for_each(|it| list.serialize_element(it))?;
        list.end()
    }
}

impl StateLine {
    /// The state in a log line, or why it is malformed; `None` for any other line. A logger may
    /// surround the state with text, quote it, or print it as the JSON field [`MARKER`].
    pub fn find(line: &str) -> Option<Result<StateLine, String>> {
        let object = object_in(line)?;
        let parse = |text| StateLine::deserialize(&mut serde_json::Deserializer::from_str(text));
        let unquoted =
            object[1..].trim_start().starts_with("\\\"").then(|| object.replace("\\\"", "\""));

        let text = unquoted.as_deref().unwrap_or(object);
        let line = parse(text).map_err(|error| {
            let read = &text.as_bytes()[..error.column().min(text.len())];
            let near = String::from_utf8_lossy(&read[read.len().saturating_sub(CONTEXT_BYTES)..]);
            format!("after `{near}`: {error}")
        });
        Some(line.map(|mut line| {
            line.vote.take_if(|vote| vote.as_str().is_empty());
            line.role.make_ascii_lowercase();
            line
        }))
    }

    /// Whether a log line is a state line, well-formed or not.
    pub fn is_in(line: &str) -> bool {
        object_in(line).is_some()
    }

    /// The first index that the line lists, or would list.
    fn first(&self) -> u64 {
        self.entries.first().map_or(self.last + 1, |entry| entry.index)
    }

    /// Checks that the line describes some log.
    fn validate(&self) -> Result<(), String> {
        let last = self.last;
        let listed = || self.entries.iter().rev().map(|entry| entry.index);
        if last.max(self.snapshot_index) > INDEX_MAX {
            Err(format!("has an index above {INDEX_MAX}"))
        } else if self.snapshot_index > 0 && self.snapshot_term.is_none() {
            Err("has `snapshot_index` without `snapshot_term`".to_owned())
        } else if self.first() == 0 {
            Err("lists index 0, but the first entry has index 1".to_owned())
        } else if !listed().eq((1..=last).rev().take(self.entries.len())) {
            Err(format!("has `entries` that are not consecutive, or do not end at `last`, {last}"))
        } else {
            Ok(())
        }
    }
}

/// The rest of a log line from the brace that follows the marker.
fn object_in(line: &str) -> Option<&str> {
    let rests = line.match_indices(MARKER).map(|(at, _)| &line[at + MARKER.len()..]);
    let is_decoration = |it: char| it.is_whitespace() || it.is_ascii_punctuation() && it != '{';
    let mut rests = rests.map(|rest| rest.trim_start_matches(is_decoration));
    rests.find(|rest| rest.starts_with('{'))
}

/// The line that a node prints, without its newline.
impl fmt::Display for StateLine {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{MARKER} {}", serde_json::to_string(self).map_err(|_| fmt::Error)?)
    }
}
