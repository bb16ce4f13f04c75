//! A finding of one run, and the failure that it is an instance of.

use results::evidence::Omitted;
use serde::{Deserialize, Serialize};

use super::needs::Steps;
use crate::judge::signature::Signature;

/// A finding of a run: one anomaly of one key or object, one exit, or one alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Cause {
    pub signature: Signature,
    /// See [`crate::judge::signature::Finding::by_log`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_log: Option<Signature>,
    pub reason: String,
    /// The reason for reports, if it has a secret. Known failures are matched with the exact one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masked_reason: Option<String>,
    /// The faults before it, and the operations on its keys; empty in older records.
    #[serde(default, skip_serializing_if = "Steps::is_empty")]
    pub steps: Steps,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<Omitted>,
}

impl Cause {
    pub fn shown_reason(&self) -> &String {
        self.masked_reason.as_ref().unwrap_or(&self.reason)
    }
}

/// The findings that cannot be told apart: they have one signature, and match the same entries.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Failure {
    pub signature: Signature,
    /// The indexes of the known failures that name it, expired or not.
    pub entries: Vec<usize>,
}

impl Failure {
    pub fn is_known(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Whether reports show both in one row.
    pub fn shares_row(&self, other: &Failure) -> bool {
        self.signature == other.signature && self.is_known() == other.is_known()
    }
}
