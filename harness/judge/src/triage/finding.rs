//! A finding of one run, and the failure that it is an instance of.
//!
//! A `StoredFinding` keeps enough to be matched against the known failures (entries) without its
//! run directory. Two bugs can share a signature, so a `Failure` is identified by its signature
//! together with the entries that match it.

use cluster::nemesis::needs::Steps;
use cluster::secrets::seen;
use results::evidence::{Examined, Omitted, Wording};
use results::ops::Reads;
use serde::{Deserialize, Serialize};

use crate::Suspicion;
use crate::signature::Signature;

/// A finding of a run: one anomaly of one key or object, one exit, or one alarm.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct StoredFinding {
    pub signature: Signature,
    /// See [`crate::finding::Finding::aliases`]. The first is stored as `by_log`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by_log: Option<Signature>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub further_aliases: Vec<Signature>,
    pub reason: String,
    /// The reason for reports, if it has a secret. Known failures are matched with the exact one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub masked_reason: Option<String>,
    /// Its parts for reports, without secrets; `None` if the reason stands for itself.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub wording: Option<Wording>,
    /// The faults before it, and the operations on its keys; empty if they are unknown.
    #[serde(default, skip_serializing_if = "Steps::is_empty")]
    pub steps: Steps,
    /// The operations that its run's workload calls reads.
    #[serde(default, skip_serializing_if = "Reads::are_usual")]
    pub reads: Reads,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub omitted: Option<Omitted>,
    /// The steps that all of its omitted repeats have too.
    #[serde(default, skip_serializing_if = "Steps::is_empty")]
    pub steps_of_repeats: Steps,
    /// How far its check examined, if that was recorded.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub examined: Option<Examined>,
    /// For an alarm or a crash: its line of the log, without secrets.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub text: Option<String>,
}

impl From<Suspicion> for StoredFinding {
    fn from(Suspicion { signature, reason }: Suspicion) -> StoredFinding {
        let masked_reason = Some(seen::masked(&reason)).filter(|it| *it != reason);
        StoredFinding { signature, reason, masked_reason, ..StoredFinding::default() }
    }
}

impl StoredFinding {
    /// Its signature and its aliases.
    pub fn names(&self) -> impl Iterator<Item = &Signature> {
        [&self.signature].into_iter().chain(&self.by_log).chain(&self.further_aliases)
    }

    /// Stands in for a later finding with the same signature, which is not recorded.
    pub fn absorb(&mut self, later: &StoredFinding) {
        let has = |cause: &StoredFinding, step| {
            cause.steps.has(step) && (cause.omitted.is_none() || cause.steps_of_repeats.has(step))
        };
        self.steps_of_repeats =
            self.steps.iter().filter(|it| has(self, *it) && has(later, *it)).collect();
        self.omitted = self.omitted.max(later.omitted).max(Some(Omitted::Repeats));
    }

    /// The steps that it shares with its omitted repeats. A later alarm has all the steps of the
    /// first, but an anomaly of another key may not.
    pub fn common_steps(&self) -> &Steps {
        if self.omitted.is_none() || self.signature.is_message() {
            &self.steps
        } else {
            &self.steps_of_repeats
        }
    }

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
    /// The findings with this signature that no entry matches.
    pub fn rejected(signature: &Signature) -> Failure {
        Failure { signature: signature.clone(), entries: Vec::new() }
    }

    pub fn is_known(&self) -> bool {
        !self.entries.is_empty()
    }

    /// Whether reports show both in one row.
    pub(crate) fn shares_row(&self, other: &Failure) -> bool {
        self.signature == other.signature && self.is_known() == other.is_known()
    }
}
