//! `observers.json`: the events that a run's observers supplied, and their failures.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use protocol::state::Quorums;
use serde::{Deserialize, Serialize};

use crate::RunManifest;
use crate::json_file::{self, HasFormat};
use crate::{Error, RunDir, write_atomically};

/// The version of the file's format.
pub const FORMAT: u32 = 1;

/// When an observer sees an event, relative to the fsync of the state that it reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Durability {
    /// The event may be seen before the fsync, so a crash can undo it.
    Early,
    /// The event is seen after the fsync.
    Durable,
}

/// How often a log pattern matched.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PatternMatches {
    /// The event that it emits.
    pub event: String,
    /// Its regular expressions.
    pub pattern: String,
    /// Its constant fields.
    pub fields: serde_json::Map<String, serde_json::Value>,
    /// Whether at least one of the patterns that emit this event must match.
    pub required: bool,
    /// Matching lines, on all nodes.
    pub matches: u64,
}

/// The state of a run's observers. It is written at the start, for each new group, and at the end.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Observed {
    /// See [`FORMAT`].
    pub format: u32,
    /// The observers saw the run to its end.
    pub complete: bool,
    /// Whether each node's events are in the order of its syscalls. If not, events from different
    /// sources may interleave in any order.
    pub ordered: bool,
    /// The events to judge. The traces are complete if these include `start`, and partial
    /// otherwise.
    pub supplies: BTreeMap<String, Durability>,
    /// The cases that the decoder cannot observe, by check.
    pub not_covered: BTreeMap<String, String>,
    /// The names of Raft groups. The index is the argument of [`RunDir::of_group`].
    pub groups: Vec<String>,
    /// The combinations of group, node and incarnation that have no trace. A disaster recovery
    /// starts a new cluster, and an incarnation has traces only for the groups of its own cluster.
    /// With state lines, a group may also live on some nodes only.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub absent: BTreeSet<(Option<usize>, NodeId, u32)>,
    /// The events were derived from state lines.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub from_states: bool,
    /// The quorums that the state lines declare, by the number of voters.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub quorums: BTreeMap<u32, Quorums>,
    /// The log patterns in use.
    pub patterns: Vec<PatternMatches>,
    /// Why observation stopped; the traces are then prefixes, all cut at the same record. Or the
    /// first defect of the state lines.
    pub failure: Option<String>,
}

impl HasFormat for Observed {
    fn format(&self) -> u32 {
        self.format
    }
}

impl Observed {
    /// Reads the file; `None` if the run had no observers.
    ///
    /// # Errors
    /// The file of an observed run is missing, malformed or of a newer format.
    pub fn read(run: &RunDir, manifest: &RunManifest) -> Result<Option<Observed>, Error> {
        let read = || json_file::read(&run.observers(), "observers", FORMAT);
        // The manifest of Maelstrom nodes learns of their state lines only at the end of the run.
        (manifest.observed || run.observers().exists()).then(read).transpose()
    }

    /// Replaces the file atomically.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn write(&self, run: &RunDir) -> Result<(), Error> {
        let text = serde_json::json!(Observed { format: FORMAT, ..self.clone() });
        write_atomically(&run.observers(), format!("{text:#}\n").as_bytes())
    }

    /// Why the traces may lack events that happened; `None` if no events are missing.
    pub fn gap(&self) -> Option<String> {
        let matched =
            |event: &str| self.patterns.iter().any(|it| it.event == event && it.matches > 0);
        let unmatched = self.patterns.iter().find(|it| it.required && !matched(&it.event));
        match (&self.failure, self.complete, unmatched) {
            (Some(failure), ..) => Some(failure.clone()),
            (_, false, _) => Some("the run ended before its observers finished".to_owned()),
            (.., Some(PatternMatches { event, pattern, .. })) => {
                Some(format!("no log line matched the pattern of `{event}`: {pattern}"))
            }
            _ => None,
        }
    }
}
