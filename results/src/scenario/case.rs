//! The scenario key `case`.

use serde::{Deserialize, Serialize};

/// A run of a case of the Raft suite.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct CaseRun {
    /// The case, such as `figure-8`.
    pub id: String,
    /// Which of the case's scripts the run gets, from 0. From 2 on, the options of the nodes also
    /// differ from their defaults. Without it, the scenario's own faults and operations are the script.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u64>,
    /// The Raft group that the script steers. Default: the busiest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
}
