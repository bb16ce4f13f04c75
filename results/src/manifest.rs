//! `run.json`: a run's settings, environment and outcome.
//!
//! It is written when the run begins and updated until it ends. A run that was cut short keeps the
//! outcome `running`, and can still be checked.

mod service_names;

use std::collections::BTreeMap;
use std::ops::Not;
use std::path::Path;

use protocol::NodeId;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json, json};

use crate::fault_log::FAULTS_FORMAT;
use crate::history::HISTORY_FORMAT;
use crate::json_file::{self, HasFormat};
use crate::message_log::MESSAGES_FORMAT;
use crate::ops::Reads;
use crate::scenario::Settings;
use crate::suppressed_output::SuppressedOutput;
use crate::verdict::VERDICT_FORMAT;
use crate::{Error, Span, write_atomically};

/// Version of the `run.json` format.
pub const RUN_FORMAT: u32 = 1;

/// Versions of the formats of a run's files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Formats {
    /// `history.jsonl`.
    pub history: u32,
    /// `faults.jsonl`.
    pub faults: u32,
    /// `messages.jsonl.zst`.
    pub messages: u32,
    /// `nodes/*/trace.*.jsonl`.
    pub trace: u32,
    /// `verdict.json`.
    pub verdict: u32,
}

impl Formats {
    /// Rejects a run whose files have newer formats.
    fn check(self, path: &Path) -> Result<(), Error> {
        let known = Formats::default();
        for (what, found, supported) in [
            ("history", self.history, known.history),
            ("faults", self.faults, known.faults),
            ("messages", self.messages, known.messages),
            ("trace", self.trace, known.trace),
        ] {
            if found > supported {
                return Err(Error::Format { path: path.to_path_buf(), what, found, supported });
            }
        }
        Ok(())
    }
}

impl Default for Formats {
    fn default() -> Self {
        Formats {
            history: HISTORY_FORMAT,
            faults: FAULTS_FORMAT,
            messages: MESSAGES_FORMAT,
            trace: protocol::trace::TRACE_FORMAT,
            verdict: VERDICT_FORMAT,
        }
    }
}

/// The versions of the programs.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Versions {
    /// The harness.
    pub whitewater: String,
    /// The system under test, from its `describe` reply; null without one.
    pub system: Option<String>,
    /// The version of the node contract that the system implements.
    pub protocol: Option<u32>,
}

/// The host.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Machine {
    /// `uname -srm`.
    pub kernel: String,
    /// Processors that the harness may use.
    pub cpus: u32,
    /// Memory in bytes.
    pub memory_bytes: u64,
}

/// The fault model of a system file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema), schemars(rename = "Model"))]
#[serde(deny_unknown_fields)]
pub struct SystemModel {
    /// The protocol family, such as `raft`, or `none`.
    pub family: String,
    /// Whether state survives `kill -9`. Otherwise the default faults kill no node.
    pub durable: bool,
    /// Whether a duplicate request applies once. Clients then retry with the same `msg_id`.
    pub retry_safe: bool,
    /// Whether nodes may forward requests. Unless `retry_safe`, peer messages are then never
    /// duplicated or replayed.
    #[serde(default = "yes")]
    pub forwards: bool,
    /// The delivery guarantee that the system needs from its peer links.
    pub peer_delivery: PeerDelivery,
    /// The maximum skew between two clocks, such as `100ms`. Default: unbounded.
    pub clock_bound: Option<Span>,
    /// Whether a node repairs a flipped bit at startup, or refuses to start.
    #[serde(default)]
    pub notices_damage: bool,
    /// How many nodes may be faulty, as an integer formula of `n`.
    #[serde(default = "minority")]
    pub tolerates: String,
    /// The system needs an operator once it has lost its majority.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub needs_majority: bool,
    /// The operations that may wait for ever by design, each by its `f` in the history.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub blocking: Vec<String>,
    /// The factor by which the budget of messages and wake-ups of a lockstep run is raised.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub work_budget: Option<std::num::NonZeroU32>,
}

fn yes() -> bool {
    true
}

fn minority() -> String {
    "(n-1)/2".to_string()
}

/// Whether the system's peer protocol survives the loss of single messages.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(rename_all = "kebab-case")]
pub enum PeerDelivery {
    /// It relies on an ordered stream; only whole connections may break.
    Fifo,
    /// Messages may be lost, repeated and reordered.
    Lossy,
}

/// The model that the run's history is checked against.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct WorkloadModel {
    /// A model's name, such as `cas-register`.
    pub name: String,
    /// Its initial state; `None` for the model's default. `Some(null)` is an explicit initial value
    /// of null.
    #[serde(default, skip_serializing_if = "Option::is_none", with = "present")]
    pub init: Option<Json>,
}

/// Distinguishes an explicit null from an absent field.
mod present {
    use serde::{Deserialize, Deserializer, Serialize, Serializer};
    use serde_json::Value as Json;

    pub fn serialize<S: Serializer>(value: &Option<Json>, to: S) -> Result<S::Ok, S::Error> {
        value.serialize(to)
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Option<Json>, D::Error> {
        Json::deserialize(from).map(Some)
    }
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "state", rename_all = "kebab-case")]
pub enum RunOutcome {
    /// It has not ended, or the harness was killed.
    Running,
    /// It went through all its phases.
    Completed,
    /// The user stopped it; it was still healed and checked.
    Interrupted,
    /// A breach of the node contract made further communication impossible; see `breaches`. The
    /// records up to then were checked.
    ContractBroken,
    /// The nodes never became ready, so nothing was tested.
    NeverServed {
        /// The symptoms.
        reason: String,
    },
    /// The harness failed.
    Failed {
        /// The cause.
        reason: String,
    },
}

/// The times of a run's phases, in nanoseconds since it began; null until reached.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct TimeMarks {
    /// The cluster served its first request.
    pub ready: Option<u64>,
    /// The first fault was injected.
    pub first_fault: Option<u64>,
    /// The last fault was healed.
    pub healed_at: Option<u64>,
    /// The run ended.
    pub end: Option<u64>,
}

/// The harness's own knowledge of one incarnation of a node.
///
/// The trace checks use this record: an incarnation that sent nothing needs no trace, and a torn
/// last line is ignored if the incarnation was killed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Incarnation {
    /// Whether it sent any byte to a peer or a client; null if unknown. If it is unknown, a missing
    /// trace counts as a gap.
    pub sent: Option<bool>,
    /// Whether the harness killed it, or it was still running at the end. It is `false` only
    /// for an incarnation that exited by itself.
    pub killed: Option<bool>,
}

/// An exit of a node that no fault caused.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UnexpectedExit {
    /// The time, in nanoseconds since the run began.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// Its incarnation.
    pub incarnation: u32,
    /// The exit status, such as `exit code 3` or `SIGSEGV`.
    pub status: String,
    /// A reason to suspect the harness or the host instead of the node, if any.
    pub excuse: Option<String>,
    /// The last lines of its log.
    pub log_tail: Vec<String>,
}

/// A breach of the node contract.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Breach {
    /// The time, in nanoseconds since the run began.
    pub time: u64,
    /// The node.
    pub node: NodeId,
    /// The actual and the expected behaviour.
    pub what: String,
}

/// The recovery phase: the wait for progress after the last heal.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Recovery {
    /// The time from the last heal until all conditions held or the limit expired.
    pub waited_ns: u64,
    /// The limit.
    pub limit_ns: u64,
    /// The conditions that never held.
    pub unmet: Vec<String>,
    /// The number of probes of the host's scheduling and disk latency during the wait.
    pub probes: u64,
    /// The probes that were late because of scheduling or disk latency.
    pub late_probes: u64,
}

/// The content of `run.json`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct RunManifest {
    /// [`RUN_FORMAT`].
    pub format: u32,
    /// The run's id.
    pub id: String,
    /// Versions of the other files' formats.
    pub formats: Formats,
    /// The start time, in nanoseconds since the Unix epoch. All other times are relative to it.
    pub started_at_unix_ns: u64,
    /// How it ended.
    pub outcome: RunOutcome,
    /// The seed of every random choice of workload and schedule.
    pub seed: u64,
    /// The scenario with every default filled in.
    pub scenario: Settings,
    /// The model of the history.
    pub model: WorkloadModel,
    /// The operations that do not write.
    #[serde(default)]
    pub reads: Reads,
    /// The system's fault model.
    pub system_model: SystemModel,
    /// Whether the nodes write traces. Without them, the invariants are skipped.
    pub traces: bool,
    /// The nodes.
    pub nodes: Vec<NodeId>,
    /// Every incarnation of each node by its number; filled in during the run.
    #[serde(default)]
    pub incarnations: BTreeMap<NodeId, Vec<Incarnation>>,
    /// The loopback network that the run holds, such as `127.14.3.0/24`; null without one.
    #[serde(default)]
    pub subnet: Option<String>,
    /// The versions of the programs.
    #[serde(default)]
    pub versions: Versions,
    /// Digests (BLAKE3, hexadecimal) of the programs that ran, by path.
    #[serde(default)]
    pub binaries: BTreeMap<String, String>,
    /// The harness's command line.
    #[serde(default)]
    pub argv: Vec<String>,
    /// The environment variables that affect a run.
    #[serde(default)]
    pub environment: BTreeMap<String, String>,
    /// The machine.
    #[serde(default)]
    pub machine: Machine,
    /// The times of the phases.
    #[serde(default)]
    pub times: TimeMarks,
    /// Unexpected exits of nodes.
    #[serde(default)]
    pub exits: Vec<UnexpectedExit>,
    /// The first few breaches of the node contract.
    #[serde(default)]
    pub breaches: Vec<Breach>,
    /// The recovery phase; null if the run did not reach it.
    #[serde(default)]
    pub recovery: Option<Recovery>,
    /// In lockstep: the digest of the run (`run`) and of its parts, in hexadecimal. Equal digests
    /// mean identical runs.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub digest: BTreeMap<String, String>,
    /// The limits of the fault model that were exceeded by explicitly selected faults.
    #[serde(default)]
    pub outside_model: Vec<String>,
    /// Substrings that must not appear in a node's log.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub alarms: Vec<String>,
    /// Why scripted triggers could not fire.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unsupported_triggers: Vec<String>,
    /// The `name` in the system file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_name: Option<String>,
    /// The `version` of the system with which the nodes started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub system_version: Option<String>,
    /// The backend that executed the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backend: Option<String>,
    /// `model.tolerates`, evaluated for the cluster size.
    #[serde(default)]
    pub tolerated_failures: Option<u32>,
    /// The format version of `checkpoints.jsonl`, if the run has one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoints: Option<u32>,
    /// Whether `status` replies may be inconsistent snapshots. If so, they are used to select fault
    /// targets, but are not checked.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub status_is_a_hint: bool,
    /// Whether observers wrote the traces; `observers.json` describes them.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub observed: bool,
    /// The events that are checked, if the nodes write partial traces.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub trace_events: Option<Vec<String>>,
    /// Maps each twin to the node whose identity and keys it shares.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub twins: BTreeMap<NodeId, NodeId>,
    /// The nodes that are exempt from all checks: twins, their originals, and lying nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub byzantine: Vec<NodeId>,
    /// The Byzantine leader to which correct nodes referred clients at the end of the recovery
    /// phase.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub byzantine_leader: Option<NodeId>,
    /// The system file's `promises.confirmations`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub confirmations: Option<u32>,
    /// The system file's `promises.block_interval`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub block_interval: Option<Span>,
    /// The result of the final comparison of replicas.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Json>,
    /// Optional operation types that the system does not support.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untested: Vec<String>,
    /// Unsupported syscalls that traced programs made, and reasons why the run may not be
    /// reproducible.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub caveats: Vec<String>,
    /// The CPU time of traced programs, which time(1) does not attribute to the harness.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub traced_cpu_ms: Option<u64>,
    /// Whether the nodes report assertions through an Antithesis SDK.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub antithesis: bool,
    /// Node output that is not searched for alarms and assertions.
    #[serde(default, rename = "excused_output", skip_serializing_if = "Vec::is_empty")]
    pub suppressed_output: Vec<SuppressedOutput>,
    /// The wall-clock limit, if the run was stopped by it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_at_wall_limit: Option<Span>,
    /// The nodes' actual maximum election timeout, which may differ from the scenario's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub real_election_timeout_ms_max: Option<u64>,
    /// Their actual minimum.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub real_election_timeout_ms_min: Option<u64>,
    /// Whether a term may have several leaders, ordered by node id.
    #[serde(default, skip_serializing_if = "Not::not")]
    pub several_leaders_a_term: bool,
    /// The service of each node, in a run of a Compose file.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub services: BTreeMap<NodeId, String>,
    /// In traced lockstep: the programs' `CLOCK_REALTIME` at the start, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub virtual_unix_ns: Option<u64>,
    /// Fields that this crate does not interpret, such as those of newer versions.
    #[serde(flatten)]
    pub unknown: Map<String, Json>,
}

impl RunManifest {
    /// The manifest of a run that has just begun, with every optional field empty.
    pub fn new(
        id: &str,
        scenario: Settings,
        model: WorkloadModel,
        system_model: SystemModel,
    ) -> Self {
        let required = json!({
            "format": RUN_FORMAT, "id": id, "formats": Formats::default(), "started_at_unix_ns": 0,
            "outcome": RunOutcome::Running, "seed": scenario.seed.unwrap_or(0), "scenario": {},
            "model": model, "system_model": system_model, "traces": scenario.trace, "nodes": [],
        });
        RunManifest {
            scenario,
            ..Self::deserialize(required).expect("all other fields have defaults")
        }
    }

    /// The cluster's members: all nodes except the twins.
    pub fn members(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|node| !self.twins.contains_key(node)).cloned().collect()
    }

    /// The nodes that are not Byzantine.
    pub fn correct_nodes(&self) -> Vec<NodeId> {
        self.nodes.iter().filter(|node| !self.byzantine.contains(node)).cloned().collect()
    }

    /// A node's service name or id, with a note such as `n5 (twin of n2)` if the node is Byzantine.
    pub fn label(&self, node: &NodeId) -> String {
        if let Some(name) = self.service_name(node.as_str()) {
            return name;
        }
        match self.twins.get(node) {
            Some(original) => format!("{node} (twin of {original})"),
            None if self.correct_nodes().contains(node) => node.to_string(),
            None => format!("{node} (Byzantine)"),
        }
    }

    /// The nodes' maximum election timeout, in milliseconds.
    pub fn election_timeout_ms_max(&self) -> u64 {
        self.real_election_timeout_ms_max.unwrap_or(self.scenario.timing.election_timeout_ms_max)
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// [`Error::Io`]; the previous content is then unchanged.
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        write(self, path)
    }

    /// Reads the file.
    ///
    /// # Errors
    /// [`Error::Io`]; [`Error::Format`] if it or another file of the run has a newer
    /// format; [`Error::Line`] if it is malformed.
    pub fn read(path: &Path) -> Result<RunManifest, Error> {
        let manifest: RunManifest = json_file::read(path, "run", RUN_FORMAT)?;
        manifest.formats.check(path)?;
        Ok(manifest)
    }
}

fn write(manifest: &impl Serialize, path: &Path) -> Result<(), Error> {
    let text = serde_json::to_string_pretty(manifest).expect("a manifest has string keys only");
    write_atomically(path, (text + "\n").as_bytes())
}

/// The fields that a list of runs shows. It parses much faster than the whole manifest.
#[derive(Clone, Debug, PartialEq, Deserialize)]
pub struct RunSummary {
    format: u32,
    formats: Formats,
    /// As in [`RunManifest`].
    pub started_at_unix_ns: u64,
    /// As in [`RunManifest`].
    pub seed: u64,
    /// As in [`RunManifest`].
    pub scenario: Settings,
    /// As in [`RunManifest`].
    #[serde(default)]
    pub versions: Versions,
}

impl HasFormat for RunManifest {
    fn format(&self) -> u32 {
        self.format
    }
}

impl HasFormat for RunSummary {
    fn format(&self) -> u32 {
        self.format
    }
}

impl RunSummary {
    /// Reads the summary from `run.json`.
    ///
    /// # Errors
    /// As for [`RunManifest::read`], but other fields are not validated.
    pub fn read(path: &Path) -> Result<RunSummary, Error> {
        let summary: RunSummary = json_file::read(path, "run", RUN_FORMAT)?;
        summary.formats.check(path)?;
        Ok(summary)
    }
}

/// A file's digest, as stored in `binaries`.
///
/// # Errors
/// [`Error::Io`].
pub fn file_digest(path: &Path) -> Result<String, Error> {
    let file = std::fs::File::open(path).map_err(Error::io("open", path))?;
    let mut hasher = blake3::Hasher::new();
    hasher.update_reader(file).map_err(Error::io("read", path))?;
    Ok(hasher.finalize().to_hex().to_string())
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;

    /// A manifest with sample values.
    pub(crate) fn sample() -> RunManifest {
        let model = WorkloadModel { name: "cas-register".into(), init: Some(Json::Null) };
        let system_model = SystemModel {
            family: "raft".into(),
            durable: true,
            retry_safe: true,
            forwards: false,
            peer_delivery: PeerDelivery::Lossy,
            clock_bound: None,
            notices_damage: true,
            tolerates: minority(),
            needs_majority: false,
            work_budget: None,
            blocking: Vec::new(),
        };
        let id = "20261122T142501.123Z-9f3a2c41";
        RunManifest {
            started_at_unix_ns: 1_795_357_501_123_000_000,
            seed: u64::MAX,
            nodes: vec!["n1".into(), "n2".into()],
            incarnations: BTreeMap::from([(
                "n1".into(),
                vec![Incarnation { sent: Some(true), killed: None }],
            )]),
            subnet: Some("127.14.3.0/24".into()),
            argv: vec!["whitewater".into(), "run".into()],
            times: TimeMarks { first_fault: Some(5), ..TimeMarks::default() },
            ..RunManifest::new(id, Settings::default(), model, system_model)
        }
    }

    #[test]
    fn a_manifest_round_trips_with_every_outcome() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("run.json");
        for outcome in [
            RunOutcome::Running,
            RunOutcome::Completed,
            RunOutcome::Interrupted,
            RunOutcome::ContractBroken,
            RunOutcome::Failed { reason: "no space left".into() },
        ] {
            let mut manifest = RunManifest { outcome, ..sample() };
            manifest.write(&path).unwrap();
            assert_eq!(RunManifest::read(&path).unwrap(), manifest);
            manifest.model.init = None;
            manifest.unknown.insert("later".into(), Json::Bool(true));
            manifest.write(&path).unwrap();
            assert_eq!(RunManifest::read(&path).unwrap(), manifest);
        }
    }

    #[test]
    fn a_file_of_a_newer_format_is_refused() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("run.json");
        let mut manifest = sample();
        manifest.formats.history = 7;
        manifest.write(&path).unwrap();
        let error = RunManifest::read(&path).unwrap_err().to_string();
        assert_eq!(RunSummary::read(&path).unwrap_err().to_string(), error);
        assert!(error.contains("history format 7"), "{error}");
        std::fs::write(&path, "{\"format\": 1,\n \"id\": 3}").unwrap();
        let error = RunManifest::read(&path).unwrap_err().to_string();
        assert!(error.contains("run.json:2: not a run file"), "{error}");
    }

    #[test]
    fn a_digest_depends_on_the_content() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("node");
        std::fs::write(&path, "a").unwrap();
        let first = file_digest(&path).unwrap();
        assert_eq!(first.len(), 64);
        std::fs::write(&path, "b").unwrap();
        assert_ne!(file_digest(&path).unwrap(), first);
    }
}
