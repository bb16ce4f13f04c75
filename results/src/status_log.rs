//! `status.jsonl`: periodic samples of each node's self-reported status.
//!
//! Nodes that support `status` are polled a few times per second, over a connection that is exempt
//! from faults. Without traces, the samples are the only view of a node's internal state.

use std::collections::BTreeMap;
use std::path::Path;

use checker::invariants::{Sample, Samples};
use protocol::NodeId;
use protocol::message::RaftStatus;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::fault_log::{FaultEvent, FaultOp};
use crate::json_log::read_json_log;

/// Version of the `status.jsonl` format; field `v` of every line.
pub const STATUS_FORMAT: u32 = 1;

/// The fields that every line of `status.jsonl` has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRecord {
    /// [`STATUS_FORMAT`].
    pub v: u32,
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// The incarnation that replied.
    pub incarnation: u32,
    /// `leader`, `follower`, `candidate`, or a role specific to the system.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// Index of the last entry applied.
    pub applied: u64,
}

/// One line of `status.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusLine {
    /// The required fields.
    #[serde(flatten)]
    pub record: StatusRecord,
    /// The state of the node's log, if it reported that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub raft: Option<RaftStatus>,
}

impl StatusLine {
    /// A line with these fields.
    pub fn new(record: StatusRecord, raft: Option<RaftStatus>) -> StatusLine {
        StatusLine { record, raft }
    }
}

/// Reads the records of a run. The result is empty if none were recorded.
///
/// # Errors
/// As for [`read_samples`].
pub fn read_status_log(path: &Path) -> Result<Vec<StatusRecord>, Error> {
    read(path)
}

/// Like [`read_status_log`], with the optional fields.
///
/// # Errors
/// As for [`read_samples`].
pub fn read_status_lines(path: &Path) -> Result<Vec<StatusLine>, Error> {
    read(path)
}

fn read<T: DeserializeOwned>(path: &Path) -> Result<Vec<T>, Error> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let what = "a sample {v, time, node, incarnation, role, term, commit, applied}";
    Ok(read_json_log(path, what)?.records)
}

/// Reads the samples of a run for the checker. A node's indexes may regress across a `process-kill`
/// in `faults`.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a malformed line, except a torn last one.
pub fn read_samples(path: &Path, faults: &[FaultEvent]) -> Result<Samples, Error> {
    // The process restarts only once the fault has healed and the exit has been observed. These can
    // happen in either order, so every event of the fault resets the index comparison.
    let mut kills =
        faults.iter().filter(|it| it.fault == "process-kill" && it.op != FaultOp::Skip).peekable();
    let (mut samples, mut resets) = (Samples::default(), BTreeMap::new());
    for record in read_status_log(path)? {
        while let Some(kill) = kills.next_if(|it| it.time <= record.time) {
            let killed = kill.observed().signalled_node().cloned();
            // Reset the comparison before each of the next two samples, because the first may be a
            // late reply from the old process.
            resets.extend(kill.targets.iter().cloned().chain(killed).map(|node| (node, 2)));
        }
        if let Some(left @ 1..) = resets.get_mut(&record.node) {
            *left -= 1;
            samples.restart(&record.node);
        }
        samples.push(&Sample {
            leads: record.role == "leader",
            node: record.node,
            incarnation: record.incarnation,
            term: record.term,
            commit: record.commit,
            applied: record.applied,
        });
    }
    Ok(samples)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_may_regress_only_after_its_own_process_restarts() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("status.jsonl");
        let mut writer = crate::json_log::JsonLogWriter::<StatusRecord>::create(&path).unwrap();
        for (time, commit) in (0..).zip([7, 7, 7, 7, 7, 0, 0]) {
            let (node, role) = ("n1".into(), String::new());
            let (v, incarnation, term, applied) = (STATUS_FORMAT, 0, 1, 0);
            let record = StatusRecord { v, time, node, incarnation, role, term, commit, applied };
            writer.write(&record).unwrap();
        }
        writer.flush().unwrap();
        let findings = |(time, node): (u64, &str)| {
            let heal = FaultEvent::new(0, time, FaultOp::Heal, "process-kill");
            let faults = [FaultEvent { targets: vec![node.into()], ..heal }];
            read_samples(&path, &faults)
                .unwrap()
                .violations(checker::invariants::Invariant::Monotonicity)
                .len()
        };
        assert_eq!([(5, "n1"), (4, "n1"), (3, "n1"), (5, "n2")].map(findings), [0, 0, 1, 1]);
    }

    #[test]
    fn a_golden_line_and_a_file_that_is_missing() {
        let record = StatusRecord {
            v: STATUS_FORMAT,
            time: 5,
            node: "n1".into(),
            incarnation: 2,
            role: "leader".into(),
            term: 3,
            commit: 7,
            applied: 6,
        };
        assert_eq!(
            serde_json::to_string(&record).unwrap(),
            r#"{"v":1,"time":5,"node":"n1","incarnation":2,"role":"leader","term":3,"commit":7,"applied":6}"#
        );
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("status.jsonl");
        assert_eq!(read_samples(&path, &[]).unwrap().count(), 0);
        let mut writer = crate::json_log::JsonLogWriter::<StatusRecord>::create(&path).unwrap();
        writer.write(&record).unwrap();
        writer.write(&StatusRecord { commit: 2, ..record }).unwrap();
        writer.flush().unwrap();
        assert_eq!(read_samples(&path, &[]).unwrap().count(), 2);
    }
}
