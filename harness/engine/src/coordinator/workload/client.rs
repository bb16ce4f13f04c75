//! The state of one client: its pending operation and its timers.

use std::collections::BTreeMap;

use cluster::programs::runner::SqlTurn;
use protocol::NodeId;
use workloads::random::{Draw, Stream};
use workloads::{Operation, Outcome};

use super::op_source::NextOp;
use crate::coordinator::event::{Complete, Nanos, nanos};
use crate::coordinator::limits;

/// The number of random stream positions reserved for each operation, so that operations with
/// different due times do not share draws.
const DRAWS_PER_OPERATION: u64 = 64;

pub struct Client {
    /// The client's current process id in the history.
    pub process: i64,
    /// The client's default target: the last node that served it.
    pub home: usize,
    /// The previous `home`.
    pub former_home: usize,
    routing: Stream,
    routings: u64,
    pub next_msg_id: u64,
    /// When the next operation is due.
    pub due: Nanos,
    /// Whether the next operation is rushed: due at once, regardless of the rate.
    pub rushes: bool,
    /// The node and kind of the rushed operation, if it is aimed at a node.
    pub target: Option<(usize, TargetedOp)>,
    /// A stack of final operations for this client.
    pub queued: Vec<Operation>,
    /// Whether the workload has no final operations left for this client.
    pub is_done: bool,
    pub current: Option<PendingOp>,
    pub sessions: Sessions,
}

/// One client's SQL sessions, and its part in a round.
#[derive(Default)]
pub struct Sessions {
    /// By node: the process whose connection is idle.
    pub idle: BTreeMap<usize, i64>,
    pub begun: i64,
    pub part: Option<Part>,
}

pub struct Part {
    pub next: NextOp,
    /// The due time of the operation that it replaces.
    pub slot: Nanos,
}

/// The kind of an operation that [`super::aim`] directs at a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TargetedOp {
    Read,
    /// The workload's next operation, which may be a write.
    Any,
}

/// An operation that was invoked and has not completed.
#[derive(Clone)]
pub struct PendingOp {
    pub operation: Operation,
    pub deadline: Nanos,
    /// The message ids of its attempts so far.
    pub msg_ids: Vec<u64>,
    /// The node of the current or next attempt.
    pub node: usize,
    /// Leader hints followed so far.
    pub hints: u32,
    /// Back-offs since its invocation, or since the last heal or election.
    pub back_offs: u32,
    pub invoked_at: Nanos,
    /// Whether this is a final operation, which may be repeated until it succeeds.
    pub is_final: bool,
    /// Whether an attempt went unanswered, so that later attempts reuse its message id.
    pub is_resend: bool,
    pub stage: Stage,
    /// Present for an SQL transaction.
    pub turn: Option<SqlTurn>,
}

impl PendingOp {
    /// The outcome if the last attempt definitely had no effect. It is `info` if an earlier attempt
    /// went unanswered. Otherwise all attempts were refused or never sent, and it is `fail`.
    pub fn refused(&self, why: String) -> Outcome {
        match self.is_resend {
            true => Outcome::Info(format!("unanswered, then {why}")),
            false => Outcome::Fail(why),
        }
    }

    /// The operation's completion record. `node` received the last attempt, or replied to it.
    pub fn completion(self, process: i64, outcome: Outcome, node: NodeId) -> Complete {
        let Operation { f, key, value } = self.operation;
        Complete { process, f, key, value, outcome, msg_ids: self.msg_ids, node: Some(node) }
    }
}

/// The state of a pending operation.
#[derive(Clone)]
pub enum Stage {
    InFlight {
        /// When the attempt was abandoned, if it was. The driver still reports its end.
        abandoned: Option<Nanos>,
    },
    /// Waits before the next attempt.
    BackingOff {
        until: Nanos,
        /// Why the last attempt was refused.
        why: String,
    },
}

fn routing(seed: u64, client: usize) -> Stream {
    Stream::new(seed, &format!("routing-{client}"))
}

impl Client {
    pub fn new(seed: u64, number: usize, nodes: usize) -> Self {
        Client {
            process: number as i64,
            home: number % nodes,
            former_home: number % nodes,
            routing: routing(seed, number),
            routings: 0,
            next_msg_id: 1,
            due: 0,
            rushes: false,
            target: None,
            queued: Vec::new(),
            is_done: false,
            current: None,
            sessions: Sessions::default(),
        }
    }

    /// Keys all further routing draws by this seed.
    pub fn reseed(&mut self, seed: u64, number: usize) {
        self.routing = routing(seed, number);
    }

    /// Keys the draws of an operation by its due time alone. Removing one operation from a script
    /// then leaves the draws of the others unchanged.
    pub fn begin_draws(&mut self, at: Nanos) {
        self.routings = at.saturating_mul(DRAWS_PER_OPERATION);
    }

    /// Randomness for the next choice of a node or a pause.
    pub fn next_draw(&mut self) -> Draw {
        self.routings += 1;
        self.routing.at(self.routings)
    }

    /// Called at each invocation to set the due time of the next operation. At a limited rate,
    /// missed slots are skipped, and a rushed operation uses up the next slot.
    pub fn schedule_next(&mut self, now: Nanos, interval: Option<Nanos>) {
        self.rushes = false;
        self.due = match interval.map(|interval| interval.max(1)) {
            None => now,
            Some(interval) => {
                let missed = now.saturating_sub(self.due) / interval;
                self.due.saturating_add(interval.saturating_mul(missed + 1))
            }
        };
    }

    /// The next deadline, if any. `begins` says whether the client may invoke new operations.
    pub fn next_wakeup(&self, begins: bool) -> Option<Nanos> {
        let Some(current) = &self.current else {
            if begins && self.rushes {
                return Some(0);
            }
            return (begins || !self.queued.is_empty()).then_some(self.due);
        };
        Some(match &current.stage {
            Stage::InFlight { abandoned: None } => current.deadline,
            Stage::InFlight { abandoned: Some(at) } => {
                at.saturating_add(nanos(limits::ABANDON_TIMEOUT))
            }
            Stage::BackingOff { until, .. } => (*until).min(current.deadline),
        })
    }

    /// Whether the driver is overdue in reporting the end of an abandoned attempt.
    pub fn is_stuck(&self, now: Nanos) -> bool {
        match &self.current {
            Some(PendingOp { stage: Stage::InFlight { abandoned: Some(at) }, .. }) => {
                now >= at.saturating_add(nanos(limits::ABANDON_TIMEOUT))
            }
            _ => false,
        }
    }
}
