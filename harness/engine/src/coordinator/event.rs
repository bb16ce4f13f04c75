//! The coordinator's input (events) and output (actions).
//!
//! Both are plain data. A driver reports [`Event`]s and executes [`Action`]s, so all backends share
//! one coordinator.

use cluster::host::guardian::{ExitStatus, NodeSignal};
use cluster::host::supervisor::Request;
use cluster::manifest::{Absences, LivenessFailure, NodeAnswers};
use cluster::nemesis::schedule::moments::{Condition, SiteVisit};
use cluster::net::{FaultCounters, FaultId, LinkTable};
use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::{RaftStatus, Status};
use results::fault_log::FaultEvent;
use results::fault_log::FaultEvidence;
use results::script::Point;
use serde_json::Value as Json;

pub use cluster::manifest::BreachKind;
pub use cluster::nemesis::{ClockSetting, Damage, HaltPoint};
pub use cluster::time::{Nanos, nanos};

/// Number of a client, from 0.
pub(crate) type ClientIndex = usize;

/// A fault, and the evidence of its effect for the fault log.
pub type Evidence = (FaultId, FaultEvidence);

/// The name of a client in messages and link rules.
pub fn client_name(client: ClientIndex) -> NodeId {
    NodeId::new(format!("c{client}"))
}

/// The event types that triggers wait for, and that the driver must report.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Armed {
    /// Report [`Event::Traced`].
    pub traces: bool,
    /// Report [`Event::Message`].
    pub messages: bool,
}

impl Armed {
    /// Adds the event type that a trigger waits for.
    pub(super) fn with(self, condition: &Condition) -> Armed {
        let (traces, messages) = (condition.is_about_traces(), condition.message_pattern());
        Armed { traces: self.traces || traces, messages: self.messages || messages.is_some() }
    }
}

/// The first file operation of an incarnation that a disk fault affected.
#[derive(Clone, Debug)]
pub struct DiskHit {
    pub node: NodeId,
    pub incarnation: u32,
    pub fault: FaultId,
    /// Relative to the data directory.
    pub file: String,
    /// The operation failed or ended early, as opposed to blocking.
    pub is_error: bool,
}

/// The part of a supervised node that caused its exit.
#[derive(Clone, Debug)]
pub enum Culprit {
    /// The product never ran, because of `user`, `init` or a missing program. Holds the reason.
    Launch(String),
    /// The process of this name.
    Process(String),
    /// A container's command, which signalled `setup_complete` and exited with 0.
    Completed,
}

/// An input of the coordinator.
#[derive(Clone, Debug)]
pub enum Event {
    /// The time that [`super::Coordinator::next_wakeup`] returned has come.
    Wakeup,
    /// A node's process has started.
    Started {
        node: NodeId,
        incarnation: u32,
        /// Its pid, for display only.
        pid: Option<i32>,
    },
    /// A node has begun or completed its `init` command.
    Init { node: NodeId, incarnation: u32, is_done: bool },
    /// A request to a node's supervisor took effect.
    Supervised { node: NodeId, request: Request },
    /// The client program reports a mistake in its configuration, which no retry can mend.
    Misconfigured(String),
    /// A node could not be started.
    StartFailed { node: NodeId, incarnation: u32, why: String },
    /// A node's process is confirmed to be stopped.
    Stopped {
        node: NodeId,
        incarnation: u32,
        /// Its state in `/proc`, `T`.
        state: char,
    },
    /// A stopped process is confirmed to run again.
    Continued { node: NodeId, incarnation: u32 },
    /// A node's process has exited.
    Exited {
        node: NodeId,
        incarnation: u32,
        status: ExitStatus,
        /// Whether the harness caused the exit.
        by_us: bool,
        /// An explanation that is not the node's fault, such as a full disk.
        excuse: Option<String>,
        culprit: Option<Culprit>,
        /// The last lines of its log.
        log_tail: Vec<String>,
    },
    /// A node answered a client's attempt.
    Answered { client: ClientIndex, msg_id: u64, reply: AnyReply },
    /// A node answered an attempt after its [`Event::AttemptEnded`]. This never changes the course
    /// of a run.
    AnsweredLate { client: ClientIndex, msg_id: u64, reply: AnyReply },
    /// A node sent something that breaches the node contract.
    Breached {
        node: NodeId,
        kind: BreachKind,
        /// The received data, and the expected form.
        what: String,
    },
    /// A client's attempt ended without an answer.
    AttemptEnded {
        client: ClientIndex,
        msg_id: u64,
        /// Whether any byte of the request may have been sent.
        sent: bool,
        why: String,
    },
    /// The result of a health check.
    Polled {
        node: NodeId,
        /// Its incarnation when it was asked.
        incarnation: u32,
        report: Report,
        /// The optional part of a status, which is only recorded.
        raft: Option<RaftStatus>,
    },
    /// A node answered the workload's readiness probe, a request of this type, with
    /// `not-supported`.
    ProbeRejected { node: NodeId, request: String },
    /// The reason why a node does not serve has changed since the previous health check.
    Problem {
        node: NodeId,
        /// A phrase to follow the node's name, such as `does not answer`.
        problem: String,
        /// The part of the node contract that it seems to break.
        suspect: Option<BreachKind>,
    },
    /// A node's ports or the health check of its container have changed.
    NodeSurveyed { node: NodeId, survey: NodeSurvey },
    /// A test has asked for a period without faults.
    Quiet(std::time::Duration),
    /// The reply to [`Action::Count`]: a fault's effects on messages and connections so far.
    Counted { fault: FaultId, counters: FaultCounters },
    /// The reply to [`Action::MeasureBackoff`]: the time until every TCP connection has
    /// retransmitted.
    Backoff(std::time::Duration),
    /// A node wrote a trace event. Reported only while [`super::Coordinator::armed`] asks for it.
    /// In lockstep it arrives before the node's next effect; in real time, as soon as it is read.
    Traced {
        node: NodeId,
        event: Json,
        /// The reporting delay, if known.
        late: Nanos,
    },
    /// A message was sent, or is about to be delivered. Reported only while
    /// [`super::Coordinator::armed`] asks for it; in lockstep, before the receiver's step.
    Message {
        src: NodeId,
        dest: NodeId,
        kind: String,
        /// Whether it was sent or is arriving.
        point: Point,
        /// The reporting delay, if known.
        late: Nanos,
    },
    /// A thread has reached a watched site. Holds one visit for each watch that selects the site.
    /// The thread continues after this event's actions, unless one of them is [`Action::Stall`].
    Reached(Vec<SiteVisit>),
    /// The reply to the [`Action::Survey`] that ends a survey: the points that nodes reached.
    Surveyed(std::collections::BTreeSet<String>),
    /// The reply to [`Action::WatchSites`] if the nodes have no sites. Holds the reason.
    NoSites(String),
    /// The reply to [`Action::Stall`]. The thread is not held if its node has just been killed.
    Stalled { node: NodeId, fault: FaultId, is_held: bool },
    /// A node's clock was set.
    ClockSet { node: NodeId, clock: ClockSetting },
    /// Disk faults took effect.
    DiskHits(Vec<DiskHit>),
    /// A node's file was corrupted, unless no file was large enough.
    Damaged { node: NodeId, fault: FaultId, evidence: FaultEvidence },
    /// A probe of the host: the lateness of a timer or the duration of a small fsync, whichever is
    /// longer.
    Probed { late: Nanos },
    /// The user asked to stop.
    Interrupted,
    /// A contract breach makes the rest of the run meaningless. Follows the [`Event::Breached`]
    /// that describes it.
    Unusable,
    /// The harness cannot continue. The run is void, but its records are kept.
    HarnessFailed(String),
}

/// The result of a health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// No process listens, or it does not answer.
    Silent,
    /// The node answers, but does not support `status`.
    NoStatus {
        /// Whether it has served a read.
        serves: bool,
    },
    /// The node implements a different version of the node contract, with this number.
    OtherVersion(u32),
    /// The node's reply to `status`.
    Status(Status),
}

/// An output of the coordinator. The driver executes actions in order.
#[derive(Clone, Debug)]
pub enum Action {
    /// Start a node.
    Start { node: NodeId, incarnation: u32 },
    /// Change how a node that is down starts next.
    PrepareRestart { node: NodeId, change: Change },
    /// Signal a node.
    Signal { node: NodeId, incarnation: u32, signal: NodeSignal },
    /// Act on one process of a node; a request with an id is answered by `Supervised`.
    Supervise { node: NodeId, request: Request },
    /// Kill a node at a crash point of its next step, or wherever it is if it does not reach that
    /// point soon. Reported as `Exited` with `by_us`.
    Halt { node: NodeId, incarnation: u32, point: HaltPoint },
    /// Set a node's clock; answered by `ClockSet`.
    SetClock {
        node: NodeId,
        /// The clock's deviation from the run's time.
        clock: ClockSetting,
    },
    /// Corrupt a file of a node that is down; answered by `Damaged`.
    Damage { node: NodeId, fault: FaultId, damage: Damage },
    /// Undo `Damage`, unless the node has changed the file since.
    Repair(NodeId),
    /// Apply a fault to a node's data directory; its effects are reported as `DiskHits`.
    FailDisk { node: NodeId, id: FaultId, fault: tracer::DiskFault },
    /// Remove a disk fault from all nodes.
    HealDisks(FaultId),
    /// Replace the watches of sites, whose hits are reported as `Reached`.
    WatchSites(Vec<tracer::SiteWatch>),
    /// Begin (`true`) or end a survey of the points that nodes reach.
    Survey(bool),
    /// Record the threads that spin or wait for a lock, and did so at the previous sample too.
    SampleStacks,
    /// Asks each JVM for a thread dump, which the next `SampleStacks` reads.
    DumpThreads,
    /// Hold the thread of the latest `Reached`; answered by `Stalled`.
    Stall { node: NodeId, fault: FaultId },
    /// Release the thread that this stall holds.
    EndStall(FaultId),
    /// Record that a disk fault explains the alarms of this incarnation.
    Excuse { node: NodeId, incarnation: u32 },
    /// Record that it has recovered from that fault.
    EndExcuse { node: NodeId, incarnation: u32 },
    /// Send a client's request to a node. Exactly one of `Answered` and `AttemptEnded` follows.
    Attempt {
        /// The client, which has no other attempt in flight.
        client: ClientIndex,
        node: NodeId,
        /// Unique for this client.
        msg_id: u64,
        request: AnyRequest,
    },
    /// Abandon an attempt. `AttemptEnded` follows, unless `Answered` was already reported.
    Abandon { client: ClientIndex, msg_id: u64 },
    /// Replace the link rules.
    PublishLinks(LinkTable),
    /// Request a fault's counters. `Counted` is reported after the other actions of this batch.
    Count(FaultId),
    /// Request one [`Event::Backoff`].
    MeasureBackoff,
    /// Write to the history.
    Invoke(Invoke),
    /// Write to the history.
    Complete(Complete),
    /// Write to the history the real outcome of an operation that completed as indeterminate.
    CompleteLate(Complete),
    /// Write to the fault log.
    Fault(FaultEvent),
    /// Flush all records to the operating system.
    Flush,
    /// Write to the manifest, at the latest with the next flush.
    Note(Note),
    /// The run is over.
    Finish(Ending),
}

/// A change to a node between two incarnations.
#[derive(Clone, Debug)]
pub enum Change {
    /// A `[restart.NAME]` of the system file.
    Named(String),
    /// Arguments to append to those of the node's restart command.
    Args(Vec<String>),
    /// All nodes are down, and this one recovers the cluster with a `[restart.NAME]`.
    Recover(String),
    /// The node has recovered the cluster, and now starts with the plain command.
    Recovered,
    /// A switch to the version of `upgrade_to`, or back to the initial version.
    Version {
        upgraded: bool,
    },
    Data(DataChange),
}

/// An operation on a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataChange {
    /// Copy the directory to a backup.
    Backup,
    /// Move the directory aside, and start from an empty one.
    Empty,
    /// Move the directory aside, and start from the backup.
    Stale,
    /// Put back the directory that was moved aside.
    Restore,
    /// Delete the directory that was moved aside. The node may be running.
    Commit,
}

/// The invocation of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Invoke {
    pub client: ClientIndex,
    pub process: i64,
    pub f: &'static str,
    pub key: Option<Json>,
    /// The argument.
    pub value: Json,
    /// The message id of the first attempt.
    pub msg_id: u64,
    /// The node of the first attempt.
    pub node: NodeId,
    pub statements: Vec<results::script::ScriptedStatement>,
}

/// The completion of an operation.
#[derive(Clone, Debug, PartialEq)]
pub struct Complete {
    pub process: i64,
    pub f: &'static str,
    pub key: Option<Json>,
    /// The argument, for an outcome that carries no value of its own.
    pub value: Json,
    pub outcome: workloads::Outcome,
    /// The message ids of all attempts.
    pub msg_ids: Vec<u64>,
    /// The node of the last attempt.
    pub node: Option<NodeId>,
}

/// A fact for the manifest.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    States(Box<cluster::manifest::StateResults>),
    Actions(cluster::manifest::ActionResults),
    Silences(cluster::manifest::Silences),
    /// The system does not support this optional operation type.
    Untested(&'static str),
    /// A scripted trigger that the run depends on never fired. Holds the message for the user.
    Unfired(String),
    /// The point, a rival or the aftermath of some episode did not take place.
    PartialEpisodes,
    /// These nodes are about to get their stop signal.
    Shutdown(Vec<NodeId>),
    /// A fault on the leader was due, and nothing had named a leader.
    GuessedLeader,
    /// A fault has left out the node that stops faults.
    SparedSwitch(NodeId),
    /// The outcomes of test commands so far.
    Commands(cluster::manifest::CommandResults),
    /// Whether the nodes served the test commands.
    Service(cluster::manifest::Service),
    /// The nodes were not ready in time.
    Unready(cluster::manifest::Unready),
    /// Why the cluster did not serve yet when the run was interrupted.
    Obstacle(String),
    /// The faults leave no connected majority, for the first time.
    MajorityLost,
    /// After a heal, connections may stay silent for this period.
    Backoff(std::ops::Range<Nanos>),
    Unclear(Vec<cluster::manifest::UnclearOutput>),
    /// The cluster serves; the workload begins.
    WorkloadBegan,
    /// A node exited by itself.
    UnexpectedExit {
        node: NodeId,
        incarnation: u32,
        /// A description of the exit status.
        status: String,
        /// An explanation that is not the node's fault, such as the OOM killer or a full disk.
        excuse: Option<String>,
        /// The last lines of its log.
        log_tail: Vec<String>,
    },
    /// A node broke the contract.
    Breach {
        node: NodeId,
        kind: BreachKind,
        what: String,
    },
    /// All faults are healed, and the wait for progress begins.
    Healed,
    /// The intervals of the fault phase in which probes of the host were late or missing.
    Overloaded(Vec<(Nanos, Nanos)>),
    /// The wait for progress is over.
    Recovery(Recovery),
    /// The final reads of transactions at each node begin. Holds the nodes that take clients.
    ReadsEachNode(Vec<NodeId>),
    /// The result of comparing replicas: the number of keys, and the differing ones.
    Replicas(Json),
}

/// Data between the test commands and a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Traffic {
    pub kind: TrafficKind,
    /// `None` for a Unix socket.
    pub node: Option<NodeId>,
    /// The invocation whose process opened the connection, if that is known.
    pub invocation: Option<u32>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TrafficKind {
    /// An attempt to connect.
    Connect,
    Request,
    Reply,
    /// An HTTP response with a 5xx status.
    ServerError,
    /// A connection to a Unix socket that a node has bound.
    UnixSocket,
}

/// Whether the cluster made progress after the last heal.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovery {
    /// The time from the last heal until all conditions held, or the wait timed out.
    pub waited: Nanos,
    /// The recovery limit.
    pub limit: Nanos,
    /// The liveness conditions that did not hold.
    pub unmet: Vec<String>,
    /// The kind of each item of `unmet`.
    pub failures: Vec<LivenessFailure>,
    /// The nodes that the last items of `unmet` are about.
    pub lagging: Vec<NodeId>,
    pub down: Vec<NodeId>,
    /// Probes of the host during the wait.
    pub probes: u64,
    /// Probes that were late by more than a quarter of the shortest election timeout.
    pub late_probes: u64,
    /// The Byzantine leader to which clients were referred at the end of the wait, if conditions
    /// are unmet.
    pub byzantine_leader: Option<NodeId>,
    /// The wait was extended, because the nodes did not serve within the limit.
    pub is_extended: bool,
    /// The nodes' answers to clients. Answers to test commands are in [`Note::Service`].
    pub answers: NodeAnswers,
    pub refusing: Vec<cluster::manifest::RefusingNode>,
    pub absences: Box<Absences>,
}

/// What an incarnation shows without being asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeSurvey {
    pub incarnation: u32,
    pub listens: bool,
    pub health: Health,
}

/// The state of a container's health check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Health {
    NoCheck,
    /// No incarnation has passed it.
    NeverPassed,
    /// It passed earlier, but not since a restart or the last heal. Holds its last line of output.
    Failing(String),
    /// It passed before the last heal, and has no later result.
    Passed,
    /// It passed after the last heal.
    Recovered,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// As planned.
    Completed,
    /// The user stopped it.
    Interrupted,
    /// A contract breach made further communication with a node impossible.
    ContractBroken,
    /// The cluster did not serve after its first start. Holds the error message.
    NeverServed(String),
    /// The system does not implement the workload. Holds the error message.
    Unsupported(String),
    /// The harness failed. Holds the error message.
    HarnessFailed(String),
}
