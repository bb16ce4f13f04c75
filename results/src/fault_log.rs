//! `faults.jsonl`: the injected faults, and the evidence that they took effect.
//!
//! A fault has one `inject`, any number of `evidence` events while it is active, and a `heal`. A
//! fault that could not be applied has a `skip` instead.
//!
//! A [`FaultEvent`] keeps its parameters, trigger and evidence as JSON, so that the keys of other
//! versions survive. They are read and written as [`FaultParams`], [`Cause`] and [`FaultEvidence`].

mod cause;
mod counters;
mod evidence;
mod params;

use std::path::Path;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};

pub use cause::{Cause, MatchedEvent};
pub use counters::FaultCounters;
pub use evidence::{FaultEvidence, Healing, SkipReason};
pub use params::{FaultParams, LinkEffect, LinkParams, LinkShape, Members};

use crate::Error;
use crate::fault_group::Group;
use crate::json_log::{JsonLog, JsonLogWriter, read_json_log};
use crate::power_loss::PowerLoss;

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
    /// See [`FaultEvent::parameters`].
    #[serde(default)]
    pub params: Map<String, Json>,
    /// See [`FaultEvent::cause`].
    #[serde(default)]
    pub trigger: Json,
    /// For an `inject`: the planned duration in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts_ns: Option<u64>,
    /// For an `inject` in real time: the last known leader. It is recorded because a replay may
    /// elect a different node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<NodeId>,
    /// See [`FaultEvent::observed`] and [`FaultEvent::healing`].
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

    /// Sets the trigger.
    #[must_use]
    pub fn with_cause(self, cause: &Cause) -> FaultEvent {
        FaultEvent { trigger: without_nulls(cause), ..self }
    }

    /// Sets the evidence of an `evidence` or `skip` event.
    #[must_use]
    pub fn with_evidence(self, evidence: &FaultEvidence) -> FaultEvent {
        FaultEvent { evidence: evidence.encode(self.group()), ..self }
    }

    /// Sets the evidence of a `heal` event.
    #[must_use]
    pub fn with_healing(self, healing: &Healing) -> FaultEvent {
        FaultEvent { evidence: without_nulls(healing), ..self }
    }

    /// The fault's group; `None` for an operator action, or a fault of another version.
    pub fn group(&self) -> Option<Group> {
        Group::of_fault(&self.fault)
    }

    /// The parameters of an `inject` event.
    pub fn parameters(&self) -> FaultParams {
        FaultParams::decode(&self.params, self.group())
    }

    /// The parameters of an `inject` event, which are empty unless the fault acts on links.
    pub fn link_params(&self) -> LinkParams {
        match self.parameters() {
            FaultParams::Links(links) => *links,
            _ => LinkParams::default(),
        }
    }

    /// What made the fault due. An unknown trigger reads as [`Cause::Schedule`].
    pub fn cause(&self) -> Cause {
        Cause::deserialize(&self.trigger).unwrap_or_default()
    }

    /// The evidence of an `evidence` or `skip` event.
    pub fn observed(&self) -> FaultEvidence {
        FaultEvidence::decode(&self.evidence, self.group())
    }

    /// The evidence of a `heal` event.
    pub fn healing(&self) -> Healing {
        Healing::deserialize(&self.evidence).unwrap_or_default()
    }

    /// Why the fault was skipped or aborted, if this event says so.
    pub fn skip_reason(&self) -> Option<SkipReason> {
        let FaultEvidence::Abandoned { reason } = self.observed() else { return None };
        Some(reason)
    }

    /// The node whose data directory was replaced, and its first incarnation on the replacement.
    pub fn replaced_data(&self) -> Option<(NodeId, u32)> {
        match self.observed() {
            FaultEvidence::DataReplaced { data_of, incarnation }
            | FaultEvidence::DataRefused { data_of, incarnation, .. } => {
                Some((data_of, incarnation))
            }
            _ => None,
        }
    }

    /// Whether this event proves that its fault took effect: see [`FaultEvidence::proves`].
    /// Evidence of an unknown form counts, unless it is null or has `"effective": false`.
    pub fn shows_effect(&self) -> bool {
        self.op == FaultOp::Evidence
            && match self.observed() {
                FaultEvidence::Unknown { .. } => self.claims_effect(),
                known => known.proves(self.group()),
            }
    }

    /// The rule for evidence of an unknown form, which other programs write.
    fn claims_effect(&self) -> bool {
        let is_preparation = match self.group() {
            Some(Group::Damage | Group::Restart) => self.evidence.get("node").is_some(),
            Some(Group::Upgrade) => self.evidence.get("switched").is_none(),
            _ => false,
        };
        !is_preparation && !self.evidence.is_null() && self.evidence["effective"] != false
    }
}

impl PowerLoss {
    /// The power loss in a record's evidence.
    pub fn of(event: &FaultEvent) -> Option<PowerLoss> {
        let FaultEvidence::Killed { power_loss, .. } = event.observed() else { return None };
        power_loss
    }
}

/// A value's JSON, in which absent fields have no key.
fn without_nulls(value: &impl Serialize) -> Json {
    let mut json = serde_json::to_value(value).unwrap_or_default();
    json.as_object_mut().into_iter().for_each(|fields| fields.retain(|_, it| !it.is_null()));
    json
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
    fn stored_evidence_round_trips_and_proves_only_its_own_faults() {
        let faults = Group::ALL.iter().map(|it| it.name()).chain(["action-compact"]);
        for (proven, is_change, keys) in [
            ("kill", true, r#""node":"n1","exit":"signal 9""#),
            ("pause", true, r#""node":"n1","state":"T""#),
            ("process", true, r#""node":"n1","process":"db","signal":"SIGKILL""#),
            ("damage", true, r#""files_of":"n1","truncated":{"size":1}"#),
            ("", false, r#""files_of":"n1","flipped":null"#),
            ("damage disk", true, r#""refused_by":"n1","exit":"1""#),
            ("restart", true, r#""refused_by":"n1","exit":"1","data_of":"n1","incarnation":2"#),
            ("restart", true, r#""crashed":"n1","incarnation":2"#),
            ("upgrade", true, r#""switched":"n1","incarnation":2"#),
            ("", false, r#""thread_of":"n1""#),
            ("", false, r#""liar":"n1","lies":0"#),
            ("transfer", true, r#""leads":"n1","said_by":"n2""#),
            ("membership", true, r#""members":{"voters":["n1"]},"said_by":"n2""#),
            ("membership action-compact", true, r#""stop_node":"n1""#),
            ("action-compact", true, r#""said_by":"n2""#),
            ("", false, r#""reason":"the time for faults was over before it came""#),
        ] {
            let evidence: Json = format!(r#"{{"effective":{is_change},{keys}}}"#).parse().unwrap();
            let of = |fault: &str| FaultEvent {
                fault: fault.into(),
                evidence: evidence.clone(),
                ..sample()
            };
            assert_eq!(sample().with_evidence(&of("kill").observed()).evidence, evidence);
            let shown = Vec::from_iter(faults.clone().filter(|it| of(it).shows_effect()));
            assert_eq!(shown.join(" "), proven, "{keys}");
        }
    }

    #[test]
    fn unknown_evidence_keeps_its_meaning_and_unknown_keys_survive() {
        for (evidence, shows) in [
            (r#"{"note":1}"#, true),
            (r#"{"effective":true,"note":1}"#, true),
            (r#"{"effective":false,"exit":"signal 9","node":"n1"}"#, false),
            (r#"{"effective":true,"exit":"signal 9","node":"n1","note":1}"#, true),
        ] {
            let line = format!(
                r#"{{"id":4,"time":1,"op":"evidence","fault":"kill-one","targets":[],"params":{{"a":1}},"trigger":{{"b":1,"episode":2}},"evidence":{evidence}}}"#
            );
            let event: FaultEvent = serde_json::from_str(&line).unwrap();
            assert_eq!(
                (event.shows_effect(), event.cause()),
                (shows, Cause::Episode { episode: 2 })
            );
            assert_eq!(serde_json::to_string(&event).unwrap(), line);
        }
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
