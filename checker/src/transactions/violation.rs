//! Locates a finding in the history: its keys and its onset.

use std::collections::BTreeSet;

use super::findings::{Finding, Shown};
use super::reason::Reason;
use crate::value::Value;

/// A finding, and its place in the history.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Violation {
    /// The anomaly and its evidence.
    pub finding: Finding,
    /// The keys that the anomaly concerns. Its transactions may access others too.
    pub keys: BTreeSet<Value>,
    /// The line by which all of its transactions had committed or, without a commit, begun. The
    /// readers that only witness the edges of a cycle do not count.
    pub line: u64,
    /// The name of a related, later finding on the same keys, whose cause it probably shares.
    pub variant_of: Option<String>,
}

impl Violation {
    /// `key` is that of a non-cycle anomaly.
    pub(super) fn new(finding: Finding, key: Option<Value>) -> Violation {
        let (keys, involved) = match (finding.reasons.len(), key) {
            (0, Some(key)) => ([key].into(), finding.transactions.len()),
            (0, None) => (shared_keys(&finding.transactions), finding.transactions.len()),
            (length, _) => {
                let cycles = [&finding].into_iter().chain(finding.otherwise.as_deref());
                let reasons = cycles.flat_map(|it| &it.reasons);
                (reasons.filter_map(Reason::key).cloned().collect(), length)
            }
        };

        // A cyclic version order is the fault of its readers, which are not on the cycle.
        let is_of_readers = finding.name.starts_with("cyclic-versions");
        let involved = if is_of_readers { finding.transactions.len() } else { involved };
        let line = |one: &Shown| one.lines[usize::from(one.is_committed == Some(true))];
        let line = finding.transactions.iter().take(involved).map(line).max().unwrap_or(0);
        Violation { finding, keys, line, variant_of: None }
    }
}

/// The keys that several of the transactions access.
fn shared_keys(transactions: &[Shown]) -> BTreeSet<Value> {
    let (mut accessed, mut shared) = (BTreeSet::new(), BTreeSet::new());
    for one in transactions {
        let steps = one.steps.as_list().unwrap_or_default().iter();
        let keys = BTreeSet::from_iter(steps.filter_map(|step| step.as_list()?.get(1)));
        shared.extend(keys.into_iter().filter(|key| !accessed.insert(*key)).cloned());
    }
    shared
}
