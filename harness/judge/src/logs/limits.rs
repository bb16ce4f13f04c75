//! Says what the logs left unchecked.
//!
//! Logs from outside a run may lack lines, nodes or optional fields. The verdict lists these limits
//! under `not covered`, so that `valid` claims no more than the logs show.

use std::collections::BTreeMap;

use checker::invariants::{Coverage, Invariant, Outcome};

use super::clusters::{Cluster, Link};
use super::file::LogFile;
use super::invariants::{Checked, hides_changes};

const GAP: &str = "missing lines, the states across them, and that cluster's election quorums";
const SILENT: &str = "nodes without lines, and their cluster's election quorums";
const CHANGES: &str = "commit quorums and membership, since a change may be among missing lines";
const KILLED: &str = "lines of killed instances, and terms that only a last candidacy shows";
const CONFUSED: &str = "lines that may be a killed instance's, and need `instance`";
const IDLE: &str = "clusters with one node's lines, or without a leader or a commit";

struct Cases {
    first: String,
    count: u64,
}

#[derive(Default)]
pub struct Limits {
    cases: BTreeMap<&'static str, Cases>,
    /// By check, the most that the lines of an active cluster lack for it.
    fields: BTreeMap<String, String>,
    pub coverage: Coverage,
}

impl Limits {
    pub fn note(&mut self, what: &'static str, count: u64, example: impl FnOnce() -> String) {
        self.cases.entry(what).or_insert_with(|| Cases { first: example(), count: 0 }).count +=
            count;
    }

    pub fn add(&mut self, cluster: &Cluster<'_>, checked: &Checked, files: &[LogFile]) {
        for (node, parts) in &cluster.nodes {
            for part in parts {
                let segment = part.segment;
                let place = || files[segment.file].place(segment.first_number);
                if part.link == Link::Unknown {
                    self.note(GAP, 1, || format!("{node} before {}", place()));
                }
                if segment.late_lines > 0 {
                    self.note(KILLED, 1, || format!("{node} of {}", place()));
                }
                if segment.is_confused {
                    self.note(CONFUSED, 1, || format!("{node} after {}", place()));
                }
            }
        }

        for node in &cluster.silent {
            self.note(SILENT, 1, || cluster.about(node.as_str()));
        }
        if hides_changes(cluster) {
            self.note(CHANGES, 1, || cluster.name.clone());
        }

        self.coverage.extend(&checked.coverage);
        let completeness = &checked.findings[Invariant::LeaderCompleteness as usize];
        if let Outcome::Skipped { .. } = completeness.outcome {
            return self.note(IDLE, 1, || cluster.name.clone());
        }
        for (check, lacking) in checked.fields.not_covered() {
            let known = self.fields.entry(check).or_default();
            if lacking.len() > known.len() {
                *known = lacking;
            }
        }
    }

    /// The limits of these valid invariants, after those of the logs.
    pub fn sentences(self, valid: impl Iterator<Item = Invariant>) -> Vec<String> {
        let of_logs = self.cases.iter().map(|(what, Cases { first, count })| match count {
            _ if first.is_empty() => (*what).to_owned(),
            1 => format!("{what} ({first})"),
            _ => format!("{what} ({first}, and {} more)", count - 1),
        });
        of_logs.chain(self.coverage.limits(valid, self.fields)).collect()
    }
}
