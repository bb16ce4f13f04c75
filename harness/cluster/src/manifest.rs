//! `run.json`, including the fields that only the harness interprets.
//!
//! These fields are part of the stored format, so old values must stay readable, but they are not
//! part of the `results` API. The methods of their types are in the modules that use them.

mod breach;
mod case;
mod hangs;
mod host;
mod migrate;
mod quorum;
mod rejections;
mod service;
mod start;
mod states;
mod storm;
mod unmet;

use std::collections::{BTreeMap, BTreeSet};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};

use protocol::NodeId;
use results::scenario::heuristics::Heuristics;
use results::{CheckVerdict, Error, RunManifest, Span};
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use workloads::Keys;

pub use breach::BreachKind;
pub use case::{CaseOutcome, CaseResult};
pub use hangs::{Silence, Silences, Stack, UnfinishedStep};
pub use host::{Entry, Host, Interface, Listing};
pub use quorum::Quorum;
pub use rejections::REJECTIONS;
pub use results::ops::is_observation;
pub use service::{
    Absences, BlindSpot, LivenessFailure, NodeAnswers, Outcomes, Periods, RefusingNode, Response,
    Responses, Service, Unhealthy,
};
pub use start::{OMITTED, Start, suggests_secret};
pub use states::{
    ActionResults, DifferingField, Divergence, FinalState, StateResults, Unrestored, record_attempt,
};
pub use storm::{Flow, Storm, Traffic};
pub use unmet::Unmet;

/// The error in the history for a command that was killed so that an `eventually_` command
/// could run, or because it is an entrypoint.
pub const STOPPED: &str = "stopped";

/// The kind of a `txn` with a write.
pub(crate) const WRITING_TXN: &str = "txn that writes";

/// The kind under which an operation's outcomes are counted: its `f`, except that transactions
/// which write are a kind of their own.
pub fn operation_kind<'a>(f: &'a str, value: &Json) -> &'a str {
    let mut steps = value.as_array().into_iter().flatten();
    if f == "txn" && steps.any(|step| step[0] != "r") { WRITING_TXN } else { f }
}

/// A [`RunManifest`], to which it dereferences, and the harness's own fields.
#[derive(Clone, Debug, PartialEq)]
pub struct Manifest {
    public: RunManifest,
    pub internal: Internal,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Internal {
    /// The commit of whitewater, if it was known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commit: Option<String>,
    /// The version of the schedule.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub schedule: Option<u32>,
    /// The heuristics that were in effect.
    pub heuristics: Heuristics,
    /// What `shrink` measured, if the scenario came from its file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub evidence: Option<results::script::FailureEvidence>,
    /// The type of the clients' keys. Default: text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub keys: Option<Keys>,
    /// The files and programs that the run depends on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub inputs: Option<Inputs>,
    /// Whether the run was given secrets, and so has their fingerprints; unknown for earlier versions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub has_secrets: Option<bool>,
    /// How each workload's history is checked; empty if `model` suffices.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub judged: Vec<Part>,
    /// The results of users' checkers, by workload.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub answers: BTreeMap<String, Answer>,
    /// The parameters of the availability check.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub availability: Option<Terms>,
    /// The intervals before the last heal in which the probes of the host's scheduling and disk
    /// latency were late or missing, in nanoseconds.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host_overloaded: Option<Vec<(u64, u64)>>,
    /// The first accesses to files outside a node's directory, per node and kind.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub outside_files: Vec<OutsideFile>,
    /// Absent if the harness was never suspended.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stood_still: Option<Suspensions>,
    /// For each early stop of a lockstep run, the number of steps and events before it. A replay
    /// stops at the same points.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stopped_after_turns: Vec<u64>,
    /// The limit on syscalls at which a soak stopped the run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub stopped_after_syscalls: Option<u64>,
    /// The version of the digest. Default: 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub digest_format: Option<u32>,
    /// Whether kills discard state by design: the system is not durable, or does not promise to
    /// survive the power loss of this run.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub kills_discard_state: bool,
    /// Whether `status.jsonl` has the field `raft`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub samples_logs: bool,
    /// Present if the workload consists of test commands.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub commands: Option<CommandResults>,
    /// Present if the workload is `api`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub states: Option<Box<StateResults>>,
    /// Present if the system file has the commands of actions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub actions: Option<ActionResults>,
    #[serde(default, skip_serializing_if = "HistoryModel::is_inferred")]
    pub history_model: HistoryModel,
    /// Whether the run ended because the client program exited, or could not be started.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub client_program_failed: bool,
    /// Present if the nodes were not ready in time.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unready: Option<Unready>,
    /// Evidence of whether the nodes served.
    pub service: Service,
    /// Whether the history has events of [`results::history::LATE_PROCESS`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_late_replies: bool,
    /// Whether some episodes did not take place in full.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_partial_episodes: bool,
    /// The kind of each item of `breaches`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub breach_kinds: Vec<BreachKind>,
    /// In traced lockstep: what must be equal for the seed to repeat.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub repeats_with: Option<String>,
    /// In traced lockstep.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<Box<Host>>,
    /// The options that differ from their defaults, each as a sentence.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub changed_options: Vec<String>,
    /// The system file's known bugs of the version under test.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub known_bugs: Vec<OpenBug>,
    /// From the heal of each real-time partition until TCP had retransmitted, if a check needs it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub backoffs: Vec<std::ops::Range<u64>>,
    /// Whether a fault on the leader was due while nothing had named a leader.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub guessed_leader: bool,
    /// The node that got no faults, because it stops them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spared_switch: Option<NodeId>,
    /// The assertions in the Python sources of each node, and of the client program.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub catalogues: BTreeMap<NodeId, Catalogue>,
    /// The parts of a project, or the effects of faults, that the run does not test.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub untested_parts: Vec<String>,
    /// Whether the nodes log each command that they hand to their state machine.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_apply_lines: bool,
    /// The nodes' Go programs whose runtime the tracer did not recognise.
    #[serde(default, skip_serializing_if = "std::collections::BTreeSet::is_empty")]
    pub unkeyed_programs: std::collections::BTreeSet<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub node_reads: Option<NodeReads>,
    /// The requests that stayed unanswered.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub silences: Option<Silences>,
    /// The system file's `allow_uncaught`.
    #[serde(default)]
    pub allow_uncaught: Vec<String>,
    /// By node: the messages of its crashes. The rules for exits have judged them.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub crash_messages: BTreeMap<NodeId, Vec<String>>,
    /// By node: the parts of its log that follow a stop signal.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub shutdowns: BTreeMap<NodeId, Vec<Shutdown>>,
    /// When a request or a health check was first given up, which closes its connection.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first_timeout: Option<u64>,
    /// The length of each log before its JVM was asked for a thread dump.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub log_bytes_before_dump: BTreeMap<NodeId, u64>,
    /// At the end of a run that seemed stuck. A node's likeliest cause comes first.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub stacks: Vec<Stack>,
    /// The nodes that must be up for the cluster to serve.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub quorum: Option<Quorum>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unfinished_step: Option<UnfinishedStep>,
    /// Present if the run was stopped because it exceeded its work budget.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub storm: Option<Storm>,
    /// For a scenario with the key `case`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub case: Option<CaseResult>,
    /// `model.needs_majority`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub needs_majority: bool,
    /// Whether the client is that of `[client.sql]`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_sql: bool,
    /// When the faults first left no connected majority of nodes that had rejoined.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub majority_lost_at: Option<u64>,
    /// The signals that the tracer saw before some of the `exits`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub crashes: Vec<Crash>,
    /// The first crash at each place that a node survived.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub child_crashes: Vec<ChildCrash>,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub unclear_outputs: Vec<UnclearOutput>,
    /// Why the cluster did not serve yet, if the run was interrupted during its start.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub obstacle: Option<String>,
    /// In a run of a pack: the recorded name of each copy that the scenario refers to.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub originals: BTreeMap<String, String>,
    /// Fields of newer versions.
    #[serde(flatten)]
    unknown: Map<String, Json>,
}

impl Manifest {
    pub fn has_images(&self) -> bool {
        self.internal
            .inputs
            .iter()
            .flat_map(|it| it.programs.keys())
            .any(|it| it.starts_with("image "))
    }

    /// Says that the run's history depends on its exact build, if it does.
    pub fn fragility(&self) -> Option<String> {
        let program = self.internal.unkeyed_programs.first()?;
        Some(format!(
            "the Go runtime of {program} was not recognised, so even a harmless change of the build may change the history"
        ))
    }

    /// The id of the node with this id or service name.
    pub fn node_named<'a>(&'a self, name: &'a str) -> &'a str {
        let is_named = |it: &&NodeId| {
            self.services.get(it).is_some_and(|service| service == name || self.label(it) == name)
        };
        let is_id = self.nodes.iter().any(|it| it.as_str() == name);
        self.nodes.iter().find(is_named).filter(|_| !is_id).map_or(name, NodeId::as_str)
    }

    /// The nodes, followed by the client program if its log has the output of test commands.
    pub fn logging(&self) -> Vec<NodeId> {
        let runner =
            self.internal.commands.as_ref().map(|_| results::assertions::CLIENT_PROGRAM.into());
        self.nodes.iter().cloned().chain(runner).collect()
    }

    pub fn new(public: RunManifest) -> Manifest {
        Manifest { public, internal: Internal::default() }
    }

    /// # Errors
    /// As for [`RunManifest::read`].
    pub fn read(path: &Path) -> Result<Manifest, Error> {
        let mut public = RunManifest::read(path)?;
        migrate::migrate(&mut public);
        let internal =
            Internal::deserialize(std::mem::take(&mut public.unknown)).map_err(|error| {
                let source = std::io::Error::other(format!("not a run file: {error}"));
                Error::Io { doing: "read", path: path.to_owned(), source }
            })?;
        Ok(Manifest { public, internal })
    }

    /// # Errors
    /// As for [`RunManifest::write`].
    pub fn write(&self, path: &Path) -> Result<(), Error> {
        let Ok(Json::Object(unknown)) = serde_json::to_value(&self.internal) else {
            unreachable!("a struct with string keys is a JSON object")
        };
        let mut all = self.public.clone();
        all.unknown = unknown;
        all.write(path)
    }
}

impl Deref for Manifest {
    type Target = RunManifest;

    fn deref(&self) -> &RunManifest {
        &self.public
    }
}

impl DerefMut for Manifest {
    fn deref_mut(&mut self) -> &mut RunManifest {
        &mut self.public
    }
}

/// A known bug that a verdict names if a finding matches it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OpenBug {
    pub signature: String,
    /// Text that the finding's reason must contain.
    pub contains: String,
    /// Whether other bugs can have this signature too.
    pub is_candidate: bool,
    /// Its title and link.
    pub name: String,
}

/// The signal that led to a node's exit. The last four fields are those of `tracer::Crash`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Crash {
    pub node: NodeId,
    pub incarnation: u32,
    /// For a child that panicked, its exit code, as in `exit code 2`.
    pub signal: String,
    pub was_handled: bool,
    pub place: String,
    pub offset: Option<u64>,
}

/// The crash of a process whose node kept running.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct ChildCrash {
    pub time: u64,
    pub executable: String,
    pub crash: Crash,
    /// Why it is no finding.
    pub excuse: Option<String>,
    /// Whether that excuse is only a lack of evidence against the server.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_undecided: bool,
    pub log_tail: Vec<String>,
}

/// The output of a node from its stop signal to its next start, as offsets in its log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Shutdown {
    pub from: u64,
    pub to: Option<u64>,
    /// When SIGKILL ended it, if the process that serves was still there.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub server_killed_at: Option<u64>,
}

impl Shutdown {
    pub fn covers(self, offset: u64) -> bool {
        self.from <= offset && self.to.is_none_or(|to| offset < to)
    }
}

/// Similar outputs of successful reads, which may be values or error texts.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct UnclearOutput {
    pub example: String,
    pub count: u64,
    /// How many of them came outside faults and recovery.
    pub while_calm: u64,
}

impl UnclearOutput {
    /// The built-in clients report such an output as an error whose text begins with this.
    pub const PREFIX: &str = "neither a value nor a known error, ";
}

/// Assertions, by their messages.
pub type Catalogue = BTreeMap<String, Declaration>;

/// The kind of an assertion in a catalogue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Declaration {
    Always,
    Sometimes,
    /// It holds if it is never reached.
    Optional,
}

/// Why the nodes were not ready in time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Unready {
    /// Every node answers its clients.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub all_answer: bool,
    /// The first node that was waited for.
    pub node: Option<NodeId>,
    /// The part of the node contract that the nodes seem to break.
    pub suspect: Option<BreachKind>,
    /// The TCP addresses on which that node listened. The driver sets them.
    #[serde(default, skip_serializing_if = "std::collections::BTreeSet::is_empty")]
    pub listeners: std::collections::BTreeSet<std::net::SocketAddr>,
}

/// The outcomes of a run's test commands.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct CommandResults {
    /// The number of invocations, by command name.
    pub invocations: BTreeMap<String, u64>,
    /// Whether any invoked command has a failure mode that counts as a violation.
    pub can_fail: bool,
    /// The number of driver invocations that received data from a node before the last heal, and
    /// then succeeded or were stopped by the harness.
    pub worked: u64,
    /// The latest time at which an invocation counted in `worked` received data.
    pub worked_until: u64,
    /// The invocations that exited with 0, although no node served them.
    #[serde(default)]
    pub idle: u64,
    /// The number of failures that do not affect the verdict.
    pub tolerated: u64,
    /// The invocations that died of a signal.
    pub killed: u64,
    /// The length of the commands' history file when the earliest killed invocation began.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub history_bytes_before_kill: Option<u64>,
    /// The first failure for each combination of command, exit status and verdict.
    pub failures: Vec<CommandFailure>,
    /// The `finally_` command that did not run, because a driver was killed with its node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub left_out: Option<String>,
    /// The signs of readiness that the run went on without.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub notes: BTreeSet<String>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct CommandFailure {
    pub time: u64,
    pub name: String,
    pub invocation: u32,
    pub status: String,
    /// `valid` if the failure is tolerated.
    pub verdict: CheckVerdict,
    pub log_tail: Vec<String>,
}

/// The flags of `check` for the history that test commands write.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct HistoryModel {
    /// Whether a run is undecided if the commands wrote no history. Setting any other key implies
    /// this flag.
    #[serde(default)]
    pub required: bool,
    /// The model, as for `check --model`.
    pub model: Option<String>,
    /// The initial state, as for `check --init`.
    pub init: Option<String>,
    /// The isolation level, as for `check --consistency`.
    pub consistency: Option<String>,
}

impl HistoryModel {
    pub fn is_inferred(&self) -> bool {
        *self == HistoryModel::default()
    }
}

/// The total duration of the harness's suspensions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspensions {
    /// In the whole run.
    pub run_ns: u64,
    /// After the last heal.
    pub healed_ns: u64,
}

/// The parameters of the availability check: a limit on faults, and the progress that is required
/// within that limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Terms {
    /// `model.tolerates` for this cluster.
    pub tolerates: usize,
    /// Whether the system promises progress under partial partitions.
    pub partial_partitions: bool,
    /// Whether it promises progress while a disk blocks.
    #[serde(default)]
    pub disk_stalls: bool,
    /// The outage limit: the longest time for which the majority may complete no operation.
    #[serde(rename = "stall_limit")]
    pub outage_limit: Span,
    /// The Byzantine nodes as a bit set. They count as down.
    #[serde(default)]
    pub byzantine: u64,
    /// How many of the nodes are twins, which add nothing to the cluster's size.
    #[serde(default)]
    pub twins: usize,
}

/// How the history of one workload is judged.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Part {
    /// The workload's name.
    pub workload: String,
    /// A name that `--model` takes.
    pub model: String,
    /// The initial state; absent for the model's default.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub init: Option<Json>,
    /// The isolation level of transactions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub consistency: Option<String>,
    /// The staleness bound of reads; absent if they are linearizable.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reads_within: Option<Span>,
    /// How long final reads may lack an acknowledged write. If absent, `durability` is not
    /// checked.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub durable_within: Option<Span>,
    /// The value of `promises.reads`, if it allows stale reads and no check enforces its limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unchecked_reads: Option<String>,
    /// Whether neither the isolation level nor `durability` would notice a lost write.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_lose_writes: bool,
}

/// The final reads of transactions at each node.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct NodeReads {
    /// When they began.
    pub since: u64,
    /// The nodes that take clients.
    pub nodes: Vec<NodeId>,
}

/// The JSON object that a user's checker prints.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Answer {
    /// `valid`, `violation` or `unknown`.
    pub verdict: CheckVerdict,
    /// Why, in a sentence.
    #[serde(default)]
    pub reason: String,
    /// For each operation of the counterexample, its lines in the history.
    #[serde(default)]
    pub lines: Vec<Vec<u64>>,
}

/// An access to a file outside a node's directory.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct OutsideFile {
    pub node: NodeId,
    pub path: String,
    #[serde(flatten)]
    pub access: Access,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(tag = "access", rename_all = "kebab-case")]
pub enum Access {
    /// A read of data from before the run, in a file that the run changes.
    ReadLeftover,
    /// A read of another node's data.
    ReadShared {
        writer: NodeId,
    },
    /// A read of data that the node wrote before a power loss.
    ReadAfterPowerLoss,
    Write,
}

/// The files and programs that a run depends on, besides whitewater itself.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Inputs {
    pub bundles: Vec<Bundle>,
    /// Digests by file name; `None` for a program that was not found.
    pub programs: BTreeMap<String, Option<String>>,
}

impl Inputs {
    /// The digest in `programs` of a variable that a Compose file uses.
    pub fn variable_digest(value: Option<&String>) -> String {
        blake3::hash(format!("{value:?}").as_bytes()).to_hex().to_string()
    }

    /// Identifies a build of the system by abbreviated digests, given the manifest's `binaries`.
    /// Users commit them, so variables, which may be secrets, are omitted.
    pub fn build(
        &self,
        binaries: &BTreeMap<String, String>,
        version: Option<&String>,
    ) -> BTreeMap<String, String> {
        let files = self.bundles.iter().flat_map(|it| &it.files).map(|it| (&it.path, &it.digest));
        let known = files.chain(&self.programs).filter_map(|(name, it)| Some((name, it.as_ref()?)));
        let all = known
            .chain(binaries)
            .filter(|it| it.0 != "whitewater" && !it.0.starts_with("variable "));
        // The digests miss a product that a script imports.
        let version = version.map(|it| ("version".to_owned(), it.clone()));
        all.map(|(name, digest)| (name.clone(), format!("{digest:.24}"))).chain(version).collect()
    }
}

/// A system file or workload file, followed by the files that it refers to.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Bundle {
    /// The first file, as the scenario names it.
    pub name: String,
    /// The common ancestor directory of the original files.
    pub root: String,
    pub files: Vec<Input>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Input {
    /// Relative to the bundle's root.
    pub path: String,
    pub digest: Option<String>,
    pub executable: bool,
    /// Why the file was not copied into the run directory.
    pub omitted: Option<String>,
}

impl Bundle {
    /// The directory of the copies of a run's bundle, by the bundle's index.
    pub fn directory(at: usize) -> PathBuf {
        format!("inputs/{at}").into()
    }
}

impl Input {
    /// Two of the reasons for omitting a file.
    pub const SECRET: &str = "may hold a secret";
    pub const IRREGULAR: &str = "not a regular file";
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn own_and_unknown_fields_survive_a_rewrite_and_a_malformed_one_is_an_error() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("run.json");
        let mut manifest = crate::testing::manifest();
        manifest.internal.digest_format = Some(2);
        manifest.internal.unknown.insert("later".into(), true.into());
        manifest.write(&path).unwrap();
        assert_eq!(Manifest::read(&path).unwrap(), manifest);
        manifest.internal.unknown.insert("judged".into(), 7.into());
        manifest.write(&path).unwrap();
        assert!(Manifest::read(&path).unwrap_err().to_string().contains("not a run file"));
    }
}
