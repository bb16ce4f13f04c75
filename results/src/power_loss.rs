//! Simulated power loss: the disk models, and the evidence in the fault log.

use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::Error;

/// The key of a [`PowerLoss`] in a kill's evidence, and of its summary in a verdict's `stats`.
pub const KEY: &str = "power_loss";

/// The states that power loss can leave in lockstep under ptrace.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum DiskModel {
    /// The crash states of ext4 or XFS with default mount options.
    #[default]
    Ext4Xfs,
    /// The states of `ext4-xfs`, plus reordered metadata and garbage in unsynced appends.
    Posix,
}

/// The effect of one kill on a node's files.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct PowerLoss {
    /// `Posix` if this outcome is impossible on ext4 and XFS; otherwise `Ext4Xfs`.
    pub model: DiskModel,
    /// Lost writes by file, then lost directory operations.
    pub lost: Vec<String>,
    /// Files that were left intact, with the reason.
    pub not_covered: Vec<String>,
}

impl fmt::Display for DiskModel {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.serialize(f)
    }
}

impl FromStr for DiskModel {
    type Err = Error;

    fn from_str(text: &str) -> Result<DiskModel, Error> {
        serde_json::from_value(text.into())
            .map_err(|_| Error::setting(text, "a disk model: `ext4-xfs` or `posix`"))
    }
}
