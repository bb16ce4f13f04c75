//! `status.jsonl`: what nodes said of themselves when they were asked.
//!
//! Nodes that offer `status` are asked a few times a second, on a connection that no fault touches.
//! Where there is no trace, this is what can be judged of the inside of a node.

use std::path::Path;

use checker::invariants::{Sample, Samples};
use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::Error;
use crate::json_log::{JsonLogWriter, read_json_log};

/// Version of the `status.jsonl` format; field `v` of every line.
pub const STATUS_FORMAT: u32 = 1;

/// One line of `status.jsonl`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusRecord {
    /// [`STATUS_FORMAT`].
    pub v: u32,
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// The incarnation that answered.
    pub incarnation: u32,
    /// `leader`, `follower`, `candidate` or a word of the system's own.
    pub role: String,
    /// Its term.
    pub term: u64,
    /// Its commit index.
    pub commit: u64,
    /// Index of the last entry applied.
    pub applied: u64,
}

/// Writes `status.jsonl`.
pub type StatusLogWriter = JsonLogWriter<StatusRecord>;

/// Reads the records of a run; none if they were not recorded.
///
/// # Errors
/// As for [`read_samples`].
pub fn read_status_log(path: &Path) -> Result<Vec<StatusRecord>, Error> {
    if !path.exists() {
        return Ok(Vec::new());
    }
    let what = "a sample {v, time, node, incarnation, role, term, commit, applied}";
    Ok(read_json_log(path, what)?.records)
}

/// Hands the samples of a run to the judge; none if they were not recorded.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a line that is no sample (a cut last line is left out).
pub fn read_samples(path: &Path) -> Result<Samples, Error> {
    let mut samples = Samples::default();
    for record in read_status_log(path)? {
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
        assert_eq!(read_samples(&path).unwrap().count(), 0);
        let mut writer = StatusLogWriter::create(&path).unwrap();
        writer.write(&record).unwrap();
        writer.write(&StatusRecord { commit: 2, ..record }).unwrap();
        writer.flush().unwrap();
        assert_eq!(read_samples(&path).unwrap().count(), 2);
    }
}
