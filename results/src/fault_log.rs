//! `faults.jsonl`: the injected faults, and the evidence that they took effect.
//!
//! A fault has one `inject`, any number of `evidence` events while it is active, and a `heal`. A
//! fault that could not be applied has a `skip` instead.

use std::path::Path;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

use crate::Error;
use crate::json_log::{JsonLog, JsonLogWriter, read_json_log};

/// The version of the `faults.jsonl` format, recorded in `run.json`.
pub const FAULTS_FORMAT: u32 = 1;

/// The type of a fault event.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum FaultOp {
    /// The fault begins.
    Inject,
    /// The fault was seen to take effect.
    Evidence,
    /// The fault ends.
    Heal,
    /// The fault was due but could not be applied; `evidence` says why.
    Skip,
}

/// One line of `faults.jsonl`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct FaultEvent {
    /// The same for all events of one fault; unique within a run.
    pub id: u64,
    /// Nanoseconds since the run began.
    pub time: u64,
    /// The event type.
    pub op: FaultOp,
    /// The kind of fault, such as `kill` or `partition-bridge`.
    pub fault: String,
    /// The target nodes.
    #[serde(default)]
    pub targets: Vec<NodeId>,
    /// The fault's own parameters, such as a probability or the sides of a partition.
    #[serde(default)]
    pub params: Map<String, Json>,
    /// `schedule`, or `{when, armed_ns, event, late_ns}`: the condition, the workload time at which
    /// it was armed, the matching event, and the delay until the harness saw that event. `expired`
    /// marks a fault that was injected because its trigger timed out.
    #[serde(default)]
    pub trigger: Json,
    /// For an `inject`: the planned duration in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_ns: Option<u64>,
    /// For an `inject` in real time: the last known leader. It is recorded because a replay may
    /// elect a different node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// The observed effect, such as an exit status, a process state, or counts of cut connections
    /// and dropped messages; otherwise null. `"effective": false` means that nothing changed.
    #[serde(default)]
    pub evidence: Json,
}

impl FaultEvent {
    /// An event with all optional fields empty.
    pub fn new(id: u64, time: u64, op: FaultOp, fault: &str) -> FaultEvent {
        FaultEvent {
            id,
            time,
            op,
            fault: fault.to_string(),
            targets: Vec::new(),
            params: Map::new(),
            trigger: Json::Null,
            lasts_ns: None,
            leader: None,
            evidence: Json::Null,
        }
    }

    /// The node whose data directory was replaced, and its first incarnation on the replacement.
    pub fn replaced_data(&self) -> Option<(NodeId, u32)> {
        let incarnation = self.evidence["incarnation"].as_u64()?.try_into().ok()?;
        Some((self.evidence["data_of"].as_str()?.into(), incarnation))
    }

    /// Whether this event proves that its fault changed something.
    pub fn shows_effect(&self) -> bool {
        // A node is killed before its files are corrupted. Evidence of that kill does not show that
        // a bit was flipped.
        let is_preparation =
            self.fault.starts_with("damage-") && self.evidence.get("node").is_some();
        let is_preparation = is_preparation
            || self.fault.starts_with("restart-") && self.evidence.get("node").is_some()
            || self.fault.starts_with("upgrade-") && self.evidence.get("switched").is_none();
        self.op == FaultOp::Evidence
            && !is_preparation
            && !self.evidence.is_null()
            && self.evidence.get("effective") != Some(&Json::Bool(false))
    }
}

/// Writes `faults.jsonl`.
pub type FaultLogWriter = JsonLogWriter<FaultEvent>;

/// Reads `faults.jsonl`.
///
/// # Errors
/// [`Error::Io`]; [`Error::Line`] for a malformed line, except a torn last one.
pub fn read_fault_log(path: &Path) -> Result<JsonLog<FaultEvent>, Error> {
    read_json_log(path, "a fault event {id, time, op, fault, targets, params, trigger, evidence}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample() -> FaultEvent {
        FaultEvent {
            targets: vec!["n3".into()],
            trigger: "schedule".into(),
            evidence: serde_json::from_str(r#"{"signal":9}"#).unwrap(),
            ..FaultEvent::new(4, 1_500, FaultOp::Evidence, "kill")
        }
    }

    #[test]
    fn the_kill_before_a_corruption_is_not_its_effect() {
        let shows = |fault, evidence| {
            FaultEvent { evidence, ..FaultEvent::new(0, 0, FaultOp::Evidence, fault) }
                .shows_effect()
        };
        let killed = serde_json::json!({ "effective": true, "node": "n1", "exit": "SIGKILL" });
        assert!(shows("kill-one", killed.clone()) && !shows("damage-one", killed));
        assert!(shows("damage-one", serde_json::json!({ "effective": true, "files_of": "n1" })));
    }

    #[test]
    fn a_golden_line() {
        assert_eq!(
            serde_json::to_string(&sample()).unwrap(),
            r#"{"id":4,"time":1500,"op":"evidence","fault":"kill","targets":["n3"],"params":{},"trigger":"schedule","evidence":{"signal":9}}"#
        );
    }

    #[test]
    fn a_truncated_file_yields_its_complete_lines() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("faults.jsonl");
        let events = [sample(), FaultEvent::new(5, 2_000, FaultOp::Heal, "pause"), sample()];
        let mut writer = FaultLogWriter::create(&path).unwrap();
        for event in &events {
            writer.write(event).unwrap();
        }
        writer.flush().unwrap();
        let bytes = std::fs::read(&path).unwrap();
        for cut in 0..=bytes.len() {
            std::fs::write(&path, &bytes[..cut]).unwrap();
            let log = read_fault_log(&path).unwrap();
            let ends = bytes[..cut].iter().filter(|&&byte| byte == b'\n').count();
            // A line that lacks only its newline is complete.
            let is_cut_before_newline = bytes.get(cut) == Some(&b'\n');
            let complete = ends + usize::from(is_cut_before_newline);
            assert_eq!(log.records, events[..complete], "cut at {cut}");
            let line_begun = cut > 0 && bytes[cut - 1] != b'\n' && !is_cut_before_newline;
            assert_eq!(log.torn_line.is_some(), line_begun, "cut at {cut}");
        }
    }

    #[test]
    fn a_malformed_line_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("faults.jsonl");
        std::fs::write(&path, "{\"id\":1}\n{}\n").unwrap();
        let error = read_fault_log(&path).unwrap_err().to_string();
        assert!(error.contains("faults.jsonl:1: not a fault event"), "{error}");
        assert!(error.contains("missing field `time`"), "{error}");
    }
}
