//! The kind of an anomaly: the violated check, and the anomaly names in its evidence.

use std::collections::BTreeSet;
use std::fmt;

use results::{CheckVerdict, RunVerdict};
use serde::Serialize;
use serde_json::Value as Json;

#[derive(Clone, Debug, Serialize)]
pub struct Anomaly {
    pub check: String,
    /// Such as `G1c`; empty if the check does not classify its findings.
    pub names: BTreeSet<String>,
}

impl Anomaly {
    pub fn all(verdict: &RunVerdict) -> Vec<Anomaly> {
        let violated = verdict.checks.iter().filter(|it| it.verdict == CheckVerdict::Violation);
        violated.map(|it| Anomaly { check: it.name.clone(), names: names(&it.evidence) }).collect()
    }

    pub fn is_same_kind(&self, other: &Anomaly) -> bool {
        match self.names.is_empty() {
            true => self.check == other.check,
            false => !self.names.is_disjoint(&other.names),
        }
    }
}

fn names(evidence: &Json) -> BTreeSet<String> {
    match evidence {
        Json::Array(items) => items.iter().flat_map(names).collect(),
        Json::Object(fields) => {
            let own = evidence["anomaly"].as_str().map(str::to_owned);
            fields.values().flat_map(names).chain(own).collect()
        }
        _ => BTreeSet::new(),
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
