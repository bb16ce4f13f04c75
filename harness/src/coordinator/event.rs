//! The coordinator's input (events) and output (actions).
//!
//! Both are plain data: a driver turns what happens into [`Event`]s and carries [`Action`]s out.
//! All backends drive the same coordinator.

use protocol::NodeId;
use protocol::any::{AnyReply, AnyRequest};
use protocol::message::Status;
use results::fault_log::FaultEvent;
use results::script::Point;
use serde_json::Value as Json;

use crate::host::guardian::{ExitStatus, NodeSignal};
use crate::host::supervisor::Request;
pub use crate::host::time::{Nanos, nanos};
pub use crate::nemesis::{ClockSetting, Damage, HaltPoint};
use crate::net::{FaultCounters, FaultId, LinkTable};

/// Number of a client, from 0.
pub type ClientIndex = usize;

/// The name of a client in messages and link rules.
pub fn client_name(client: ClientIndex) -> NodeId {
    NodeId::new(format!("c{client}"))
}

/// What triggers wait for: events of these kinds are to be reported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Armed {
    /// `Traced`.
    pub traces: bool,
    /// `Message`.
    pub messages: bool,
}

/// The first operation of an incarnation that a disk fault affected.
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
    /// The product never ran, because of `user`, `init` or a missing program; why.
    Launch(String),
    /// The process of this name.
    Process(String),
}

/// Something happened.
#[derive(Clone, Debug)]
pub enum Event {
    /// The time that [`super::Coordinator::next_wakeup`] asked for has come.
    Wakeup,
    /// A node's process runs.
    Started {
        node: NodeId,
        incarnation: u32,
        /// Its pid, as people see it.
        pid: Option<i32>,
    },
    /// A node that was started runs its `init`, or has completed it.
    Init { node: NodeId, incarnation: u32, is_done: bool },
    /// A request to a node's supervisor took effect.
    Supervised { node: NodeId, request: Request },
    /// A node could not be started.
    StartFailed { node: NodeId, incarnation: u32, why: String },
    /// A node's process was seen stopped.
    Stopped {
        node: NodeId,
        incarnation: u32,
        /// Its state in `/proc`, `T`.
        state: char,
    },
    /// A node's process was seen running again.
    Continued { node: NodeId, incarnation: u32 },
    /// A node's process is gone.
    Exited {
        node: NodeId,
        incarnation: u32,
        /// How it ended.
        status: ExitStatus,
        /// Whether it ended as the harness asked.
        by_us: bool,
        /// Whether something of the harness's own making explains it (a full disk).
        excuse: Option<String>,
        culprit: Option<Culprit>,
        /// The last lines of its log.
        log_tail: Vec<String>,
    },
    /// A node answered a client's try.
    Answered {
        client: ClientIndex,
        /// The try.
        msg_id: u64,
        /// What it said.
        reply: AnyReply,
    },
    /// A node sent something that is no answer of the contract.
    Breached {
        node: NodeId,
        /// What came, and what would be right.
        what: String,
    },
    /// A client's try ended without an answer.
    TryEnded {
        client: ClientIndex,
        /// The try.
        msg_id: u64,
        /// Whether a byte of the request may have left.
        sent: bool,
        /// Why, in a few words.
        why: String,
    },
    /// A node was asked for its status.
    Polled {
        node: NodeId,
        /// Its incarnation when it was asked.
        incarnation: u32,
        /// What came of it.
        report: Report,
    },
    /// A node answered the workload's readiness probe, a request of this type, with `not-supported`.
    ProbeRejected { node: NodeId, request: String },
    /// What keeps a node from serving has changed, as far as a health check shows it.
    Problem {
        node: NodeId,
        /// A clause about the node that does not name it: `does not answer`.
        problem: String,
    },
    /// What a fault did to messages and connections so far, as asked for.
    Counted { fault: FaultId, counters: FaultCounters },
    /// A node wrote this to its trace. Asked for only while [`super::Coordinator::armed`] says so; in
    /// lockstep in the order of the node's effects, before what follows it leaves the node; in real
    /// time as soon as it is read.
    Traced {
        node: NodeId,
        /// The event, whole.
        event: Json,
        /// How long ago that was, as far as known.
        late: Nanos,
    },
    /// A message was handed over by its sender, or is about to be handed to its receiver. Asked for
    /// only while [`super::Coordinator::armed`] says so; in lockstep before the step that it leads
    /// to is sent.
    Message {
        /// Its sender.
        src: NodeId,
        /// Its addressee.
        dest: NodeId,
        /// Its type.
        kind: String,
        /// Which of the two.
        point: Point,
        /// How long ago that was, as far as known.
        late: Nanos,
    },
    /// A node's clock was set.
    ClockSet { node: NodeId, clock: ClockSetting },
    /// Disk faults took effect.
    DiskHits(Vec<DiskHit>),
    /// A node's file was corrupted.
    Damaged {
        node: NodeId,
        /// The fault that asked for it.
        fault: FaultId,
        /// Which bit, for the record; nothing if the node had no file that holds enough.
        what: Option<Json>,
    },
    /// A probe of the machine: how late a timer of the harness fired, or how long a small fsync
    /// took, whichever is longer.
    Probed { late: Nanos },
    /// The user asked to stop.
    Interrupted,
    /// A node broke the contract in a way after which nothing can be trusted to be its own doing; what
    /// it did was reported before ([`Event::Breached`]).
    Unusable,
    /// The harness itself cannot go on: the run is void, what was recorded stays.
    HarnessFailed(String),
}

/// What came of asking a node for its status.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// No process listens, or it does not answer.
    Silent,
    /// It is there, but offers no `status`.
    Plain {
        /// Whether it has served a read.
        serves: bool,
    },
    /// It speaks this other version of the node contract.
    OtherVersion(u32),
    /// Its view of itself.
    Status(Status),
}

/// Something is to be done. Actions are carried out in order.
#[derive(Clone, Debug)]
pub enum Action {
    /// Start a node.
    Start { node: NodeId, incarnation: u32 },
    /// Change how a node that is down starts next.
    PrepareRestart { node: NodeId, change: Change },
    /// Signal a node.
    Signal {
        node: NodeId,
        /// The incarnation meant.
        incarnation: u32,
        /// What to do.
        signal: NodeSignal,
    },
    /// Act on one process of a node; a request with an id is answered by `Supervised`.
    Supervise { node: NodeId, request: Request },
    /// The node is killed at this point of what it does next. Its end is reported as `Exited`, by us. A
    /// node that does not come to that point soon is killed as it is.
    Halt {
        node: NodeId,
        /// The incarnation meant.
        incarnation: u32,
        point: HaltPoint,
    },
    /// Set a node's clock; answered by `ClockSet`.
    SetClock {
        node: NodeId,
        /// How it differs from the run's time from now on.
        clock: ClockSetting,
    },
    /// Corrupt a file of a node that is down; answered by `Damaged`.
    Damage {
        node: NodeId,
        /// The fault that asks for it.
        fault: FaultId,
        damage: Damage,
    },
    /// Put right what `Damage` did, as far as the node has left it as it was.
    Mend(NodeId),
    /// Apply a fault to a node's data directory; its effects are reported as `DiskHits`.
    FailDisk { node: NodeId, id: FaultId, fault: tracer::DiskFault },
    /// Remove a disk fault from all nodes.
    HealDisks(FaultId),
    /// Record that a disk fault explains the alarms of this incarnation.
    Excuse { node: NodeId, incarnation: u32 },
    /// Send a client's request to a node; ends in `Answered` or `TryEnded`, exactly one of them.
    Try {
        /// The client; it has no other try under way.
        client: ClientIndex,
        node: NodeId,
        /// Unique for this client.
        msg_id: u64,
        request: AnyRequest,
    },
    /// Give up a client's try; `TryEnded` says whether it had been sent, unless `Answered` came
    /// first.
    Abandon {
        client: ClientIndex,
        /// The try.
        msg_id: u64,
    },
    /// These link rules hold from now on.
    PublishLinks(LinkTable),
    /// Report what a fault did to messages and connections, in a `Counted` that is handed over
    /// after the actions that stand beside this one have been carried out.
    Count(FaultId),
    /// Write to the history.
    Invoke(Invoke),
    /// Write to the history.
    Complete(Complete),
    /// Write to the fault log.
    Fault(FaultEvent),
    /// Bring everything recorded so far to the operating system.
    Flush,
    /// Note something about the run in its manifest, at once.
    Note(Note),
    /// The run is over.
    Finish(Ending),
}

/// A change to a node between two incarnations.
#[derive(Clone, Debug)]
pub enum Change {
    /// A `[restart.NAME]` of the system file.
    Named(String),
    /// The version of `upgrade_to`, or the initial one.
    Version {
        upgraded: bool,
    },
    Data(DataChange),
}

/// An operation on a node's data directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DataChange {
    /// Copy it.
    Backup,
    /// Set it aside for an empty one.
    Empty,
    /// Set it aside for the backup.
    Stale,
    /// Put the original back.
    Restore,
    /// Delete the original. The node may be running.
    Commit,
}

/// An operation begins.
#[derive(Clone, Debug, PartialEq)]
pub struct Invoke {
    pub client: ClientIndex,
    pub process: i64,
    /// The function.
    pub f: &'static str,
    pub key: Option<Json>,
    /// The argument.
    pub value: Json,
    /// Message id of the first try.
    pub msg_id: u64,
    /// Where it goes.
    pub node: NodeId,
}

/// An operation ends.
#[derive(Clone, Debug, PartialEq)]
pub struct Complete {
    pub process: i64,
    /// The function.
    pub f: &'static str,
    pub key: Option<Json>,
    /// The argument, for an outcome that carries no value of its own.
    pub value: Json,
    /// How it ended.
    pub outcome: workloads::Outcome,
    /// All message ids tried.
    pub msg_ids: Vec<u64>,
    /// The node of the last try.
    pub node: Option<NodeId>,
}

/// A fact for the manifest.
#[derive(Clone, Debug, PartialEq)]
pub enum Note {
    /// The system does not support this optional operation type.
    Untested(&'static str),
    /// The cluster serves; the workload begins.
    WorkloadBegan,
    /// A node ended unprompted.
    UnexpectedExit {
        node: NodeId,
        incarnation: u32,
        /// How, in words.
        status: String,
        /// Whether it is held against the harness (out of memory, full disk) and why.
        excuse: Option<String>,
        /// The last lines of its log.
        log_tail: Vec<String>,
    },
    /// A node broke the contract.
    Breach {
        node: NodeId,
        /// What it did.
        what: String,
    },
    /// Everything is healed; progress is waited for.
    Healed,
    /// The intervals under faults in which probes of the host were late or missing.
    Overloaded(Vec<(Nanos, Nanos)>),
    /// The wait for progress is over.
    Recovery(Recovery),
    /// What nodes hold was compared: how many keys, and those that differ.
    Replicas(Json),
}

/// How a condition in [`Recovery::unmet`] continues after the id of a node that lags.
pub const LAGS: &str = " has applied up to ";
/// The same for a node that is silent.
pub const IS_SILENT: &str = " does not answer `status`";

/// Whether the cluster made progress after the last heal.
#[derive(Clone, Debug, PartialEq)]
pub struct Recovery {
    /// From the last heal until all conditions held, or the wait was given up.
    pub waited: Nanos,
    /// How long was allowed.
    pub limit: Nanos,
    /// Conditions that did not come true; empty if all did.
    pub unmet: Vec<String>,
    /// Probes of the machine during the wait, and how many of them were late.
    pub probes: u64,
    /// Probes that were later than a quarter of the shortest election timeout.
    pub late_probes: u64,
    /// The Byzantine leader on which clients depended in the end, if conditions are unmet.
    pub byzantine_leader: Option<NodeId>,
}

/// How a run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Ending {
    /// As planned.
    Completed,
    /// The user stopped it.
    Interrupted,
    /// A node broke the contract, and no conversation with it was possible any more.
    ContractBroken,
    /// Nodes never served at first start; a sentence for the user.
    NeverServed(String),
    /// The system does not implement the workload; a sentence for the user.
    Unsupported(String),
    /// The harness failed; why.
    HarnessFailed(String),
}
