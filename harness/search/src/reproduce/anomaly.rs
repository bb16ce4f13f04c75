//! The anomalies of a history or run, by violated check.
//!
//! `reproduce` compares those of each run with those of the given history, to decide whether the
//! run shows the same kind of failure, or one that explains it.

use std::collections::BTreeSet;
use std::fmt;

use judge::causes::findings;
use judge::finding::Finding;
use judge::signature::Signature;
use results::RunVerdict;
use serde::Serialize;

pub const LINEARIZABLE: &str = "linearizable";
pub const STALE_READ: &str = "stale-read";
pub const LOST_WRITE: &str = "lost-write";
pub const DIRTY_READ: &str = "dirty-read";
pub const DUPLICATE: &str = "duplicate";

/// The violations that show a committed entry to be gone. A wrong step that may lead there, such as
/// a second leader, does not.
const LOST_ENTRIES: [&str; 3] =
    ["leader-completeness: missing-entry", REPLACED_ENTRIES[0], "monotonicity: truncated-commit"];
/// Those that show a node to apply an entry that is later replaced, to serve a read from an old
/// state, and to apply a request twice.
const REPLACED_ENTRIES: [&str; 1] = ["state-machine-safety: different-entries"];
const OLD_READS: [&str; 1] = ["read-safety"];
const REPEATED_REQUESTS: [&str; 1] = ["exactly-once"];

#[derive(Clone, Debug, Serialize)]
pub struct Anomaly {
    pub check: String,
    /// Such as `G1c` or `stale-read`; empty if the check does not classify its findings.
    pub names: BTreeSet<String>,
    #[serde(skip)]
    signatures: Vec<Signature>,
    /// Whether it is known to be none of the anomalies that its check names.
    #[serde(skip)]
    pub excludes_named: bool,
    /// For a stale read: whether a write is still missing at the end, and so may be lost.
    #[serde(skip)]
    pub may_be_loss: bool,
}

impl Anomaly {
    pub fn all(verdict: &RunVerdict) -> Vec<Anomaly> {
        let findings = findings(verdict);
        let by_check = findings.chunk_by(|one, other| one.check.name == other.check.name);
        by_check
            .map(|found| {
                let signatures = Vec::from_iter(found.iter().map(|it| it.signature.recurrence()));
                let names = signatures.iter().map(|it| it.cause().to_owned());
                let names = names.filter(|name| !name.is_empty()).collect();
                let check = found[0].check.name.clone();
                Anomaly { check, names, signatures, excludes_named: false, may_be_loss: false }
            })
            .collect()
    }

    /// Whether only the rest of the history can tell if it is a stale read or a lost write.
    pub fn is_ambiguous(&self) -> bool {
        self.check == LINEARIZABLE && self.names.iter().all(|it| it == STALE_READ)
    }

    pub fn rename(&mut self, names: &BTreeSet<&str>) {
        self.signatures = names.iter().map(|name| Signature::new(&self.check, *name)).collect();
        self.names = names.iter().map(|name| (*name).to_owned()).collect();
    }

    /// Whether an acknowledged write is lost, in whatever data type.
    pub fn is_loss(&self) -> bool {
        [LOST_WRITE, "lost-element", "lost-append", "lost-message (no copy)"]
            .iter()
            .any(|it| self.names.contains(*it))
    }

    /// Whether a violation of an invariant is, seen from inside, what the clients saw.
    pub fn is_explained_by(&self, finding: &Finding) -> bool {
        let is_among = |all: &[&str]| all.iter().any(|it| finding.matches(&Signature::from(*it)));
        let has = |name: &str| self.names.contains(name);

        (self.is_loss() || self.may_be_loss) && is_among(&LOST_ENTRIES)
            || self.may_be_loss && is_among(&["durability: lost-write"])
            || has(STALE_READ) && is_among(&OLD_READS)
            || has(DIRTY_READ) && is_among(&REPLACED_ENTRIES)
            || has(DUPLICATE) && is_among(&REPEATED_REQUESTS)
    }

    pub fn is_same_kind(&self, other: &Anomaly) -> bool {
        if self.excludes_named && !other.names.is_empty() {
            return false;
        }
        self.is_loss() && other.is_loss()
            || self
                .signatures
                .iter()
                .any(|it| other.signatures.iter().any(|found| it.matches(found)))
    }
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<&str> = self.names.iter().map(String::as_str).collect();
        match names.is_empty() {
            true => f.write_str(&self.check),
            false => write!(f, "{} ({})", self.check, names.join(", ")),
        }
    }
}
