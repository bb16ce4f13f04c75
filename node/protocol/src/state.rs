//! State lines: a Raft node logs its state after each change, and a [`Deriver`] turns consecutive
//! lines into trace events.

mod deriver;
mod fields;
mod numbering;
#[cfg(test)]
mod tests;
mod values;

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::ser::SerializeSeq as _;
use serde::{Deserialize, Serialize, Serializer};

use crate::NodeId;
use crate::trace::{ChainHash, or_null};

pub use deriver::{Deriver, UNNAMED_LEADER, lacks_payload};
pub use fields::Fields;

/// The word that precedes the JSON object in a log line.
pub const MARKER: &str = "whitewater_state";

/// The highest log index, which leaves room for arithmetic.
const INDEX_MAX: u64 = 1 << 62;

/// The backslashes before a quotation mark that three loggers have quoted.
const ESCAPES_MAX: usize = 7;

/// An error quotes this much of the text before it.
const CONTEXT_BYTES: usize = 40;

/// The state of a node. An unknown field is an error, because a misspelt one would change the
/// meaning of the others.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
#[expect(missing_docs, reason = "PROTOCOL.md defines the fields")]
pub struct StateLine {
    pub seq: u64,
    pub term: u64,
    #[serde(default, deserialize_with = "values::id")]
    pub vote: Option<NodeId>,
    pub role: String,
    #[serde(deserialize_with = "values::index")]
    pub commit: u64,
    #[serde(deserialize_with = "values::index")]
    pub last: u64,
    #[serde(default, deserialize_with = "or_null", skip_serializing_if = "Vec::is_empty")]
    pub entries: Vec<StateEntry>,
    #[serde(default, deserialize_with = "values::index_or_zero")]
    pub snapshot_index: u64,
    #[serde(
        default,
        deserialize_with = "values::optional_index",
        skip_serializing_if = "Option::is_none"
    )]
    pub snapshot_term: Option<u64>,
    #[serde(default, deserialize_with = "values::ids", skip_serializing_if = "Vec::is_empty")]
    pub voters: Vec<NodeId>,
    #[serde(default, deserialize_with = "values::ids", skip_serializing_if = "Vec::is_empty")]
    pub voters_old: Vec<NodeId>,
    #[serde(
        default,
        deserialize_with = "values::optional_index",
        skip_serializing_if = "Option::is_none"
    )]
    pub config_index: Option<u64>,
    #[serde(
        default,
        deserialize_with = "values::optional_index",
        skip_serializing_if = "Option::is_none"
    )]
    pub applied: Option<u64>,
    #[serde(
        default,
        deserialize_with = "values::optional_index",
        skip_serializing_if = "Option::is_none"
    )]
    pub synced: Option<u64>,
    #[serde(default, rename = "match", deserialize_with = "values::indexes")]
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub matched: BTreeMap<NodeId, u64>,
    #[serde(default, deserialize_with = "values::name", skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    #[serde(default, deserialize_with = "values::name", skip_serializing_if = "Option::is_none")]
    pub cluster: Option<String>,
    #[serde(default, deserialize_with = "values::name", skip_serializing_if = "Option::is_none")]
    pub instance: Option<String>,
    #[serde(default, deserialize_with = "values::id", skip_serializing_if = "Option::is_none")]
    pub node: Option<NodeId>,
    #[serde(default, deserialize_with = "or_null", skip_serializing_if = "std::ops::Not::not")]
    pub fresh: bool,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub quorums: Option<Quorums>,
}

/// The numbers of voters that a system requires in place of a majority.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Quorums {
    /// The replicas that commit an entry.
    pub commit: u32,
    /// The votes that elect a leader.
    pub election: u32,
}

impl Quorums {
    /// Whether each election quorum of so many voters intersects every other quorum.
    fn intersect(self, voters: usize) -> bool {
        let (commit, election) = (self.commit as usize, self.election as usize);
        commit.max(election) <= voters && commit.min(election) + election > voters
    }
}

/// A log entry: `[index, term, hash, kind]`, of which the last two are optional.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields, expecting = "an entry such as [7, 2, \"hash\"]")]
pub struct StateEntry {
    /// Its position in the log.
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
        StateLine::json_in(line).map(|text| StateLine::parse(&text))
    }

    /// The rest of a log line from the opening brace of its state, unquoted.
    pub fn json_in(line: &str) -> Option<Cow<'_, str>> {
        let mut text = Cow::Borrowed(object_in(line)?);
        for _ in 0..ESCAPES_MAX {
            if !text[1..].trim_start().starts_with('\\') {
                break;
            }
            text = text.replace("\\\"", "\"").into();
        }
        Some(text)
    }

    /// Parses the result of [`StateLine::json_in`].
    ///
    /// # Errors
    /// The state is malformed.
    pub fn parse(text: &str) -> Result<StateLine, String> {
        let line = StateLine::deserialize(&mut serde_json::Deserializer::from_str(text));
        let mut line = line.map_err(|error| {
            let read = &text.as_bytes()[..error.column().min(text.len())];
            let near = String::from_utf8_lossy(&read[read.len().saturating_sub(CONTEXT_BYTES)..]);
            format!("after `{near}`: {error}")
        })?;

        line.vote.take_if(|vote| matches!(vote.as_str(), "" | "-1"));
        line.role.make_ascii_lowercase();
        if matches!(&*line.role, "stateleader" | "statecandidate" | "statefollower") {
            line.role.drain(.."state".len());
        }
        Ok(line)
    }

    /// Removes a vote for 0, which means none unless a node has that id. `is_node` says whether
    /// another line has shown such a node.
    pub fn clear_zero_vote(&mut self, is_node: bool) {
        let mut members = self.node.iter().chain(&self.voters).chain(&self.voters_old);
        self.vote.take_if(|vote| vote.as_str() == "0" && !is_node && !members.any(|it| it == vote));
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
        } else if !self.voters.is_empty()
            && self.quorums.is_some_and(|it| !it.intersect(self.voters.len()))
        {
            Err("has `quorums` that exceed its `voters`, or need not intersect".to_owned())
        } else if !listed().eq((1..=last).rev().take(self.entries.len())) {
            Err(format!("has `entries` that are not consecutive, or do not end at `last`, {last}"))
        } else {
            Ok(())
        }
    }
}

/// The rest of a log line from the brace that follows the marker.
fn object_in(line: &str) -> Option<&str> {
    // Readers pass a text that begins with the marker, and a search is slow to set up.
    let rest = line.strip_prefix(MARKER).map(str::trim_ascii_start);
    if rest.is_some_and(|it| it.starts_with('{')) {
        return rest;
    }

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
