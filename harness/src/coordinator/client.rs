//! One client: its operation under way, and when something is due for it.

use workloads::random::{Draw, Stream};
use workloads::{Operation, Outcome};

use super::event::{Nanos, nanos};
use super::limits;

/// Operations of one client begin further apart than this many nanoseconds take draws.
const DRAWS_PER_OPERATION: u64 = 64;

pub struct Client {
    /// The process it is now.
    pub process: i64,
    /// The node that served last.
    pub home: usize,
    /// The node that served before it.
    pub former_home: usize,
    routing: Stream,
    routings: u64,
    /// Never used before.
    pub next_msg_id: u64,
    /// When the next operation is due.
    pub due: Nanos,
    /// It does one more at once.
    pub rushes: bool,
    /// The node for that operation, and its kind.
    pub target: Option<(usize, Shot)>,
    /// Final operations given to this client, last one first.
    pub queued: Vec<Operation>,
    /// In the end: whether the workload has nothing left for it.
    pub is_through: bool,
    /// The operation under way.
    pub current: Option<Current>,
}

/// The kind of an aimed operation.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shot {
    Read,
    /// The workload's next one, which may be a write.
    Any,
}

/// The operation under way.
pub struct Current {
    pub operation: Operation,
    /// When it is given up.
    pub deadline: Nanos,
    /// Ids of its tries so far.
    pub msg_ids: Vec<u64>,
    /// Where the last try went, or the next one goes.
    pub node: usize,
    /// Leader hints followed so far.
    pub hints: u32,
    /// When it was invoked.
    pub invoked_at: Nanos,
    /// Whether it is one of the last operations, which are done again until they are answered.
    pub is_final: bool,
    /// Whether its last request was sent and not answered, and is asked again under the same id.
    pub asks_again: bool,
    /// Where it stands.
    pub stage: Stage,
}

impl Current {
    /// What follows when the last try had no effect: neither had the operation, for every try
    /// before was refused, too, or never sent. Unless one was not answered.
    pub fn refused(&self, why: String) -> Outcome {
        match self.asks_again {
            true => Outcome::Info(format!("unanswered, then {why}")),
            false => Outcome::Fail(why),
        }
    }
}

/// Where an operation stands.
pub enum Stage {
    /// A try is under way.
    Trying {
        /// When it was given up, if it was; its end is awaited.
        abandoned: Option<Nanos>,
    },
    /// The next try, at `node`, is due then.
    Pausing {
        /// When.
        until: Nanos,
        /// Why the last try was refused.
        why: String,
    },
}

fn routing(seed: u64, client: usize) -> Stream {
    Stream::new(seed, &format!("routing-{client}"))
}

impl Client {
    /// The client of this number, which has not begun.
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
            is_through: false,
            current: None,
        }
    }

    /// Draws the further routing of the client of this number from this seed.
    pub fn reseed(&mut self, seed: u64, number: usize) {
        self.routing = routing(seed, number);
    }

    /// An operation begins that was due at this time of the workload. What is drawn for it depends
    /// on nothing else, so that taking one operation away leaves what others draw as it was.
    pub fn begin_draws(&mut self, at: Nanos) {
        self.routings = at.saturating_mul(DRAWS_PER_OPERATION);
    }

    /// Randomness for the next choice of a node or a pause.
    pub fn next_draw(&mut self) -> Draw {
        self.routings += 1;
        self.routing.at(self.routings)
    }

    /// An operation begins now: sets when the next one is due. At a limited rate that is the next
    /// of the client's turns to come: turns that were missed are not caught up with, and a client that rushed has
    /// taken the next one already.
    pub fn take_turn(&mut self, now: Nanos, interval: Option<Nanos>) {
        self.rushes = false;
        self.due = match interval.map(|interval| interval.max(1)) {
            None => now,
            Some(interval) => {
                let missed = now.saturating_sub(self.due) / interval;
                self.due.saturating_add(interval.saturating_mul(missed + 1))
            }
        };
    }

    /// When something is due, if anything; `begins` says whether new operations begin.
    pub fn next_wakeup(&self, begins: bool) -> Option<Nanos> {
        let Some(current) = &self.current else {
            if begins && self.rushes {
                return Some(0);
            }
            return (begins || !self.queued.is_empty()).then_some(self.due);
        };
        Some(match &current.stage {
            Stage::Trying { abandoned: None } => current.deadline,
            Stage::Trying { abandoned: Some(at) } => at.saturating_add(nanos(limits::ABANDON)),
            Stage::Pausing { until, .. } => (*until).min(current.deadline),
        })
    }

    /// Whether the end of a try that was given up is long overdue.
    pub fn is_stuck(&self, now: Nanos) -> bool {
        match &self.current {
            Some(Current { stage: Stage::Trying { abandoned: Some(at) }, .. }) => {
                now >= at.saturating_add(nanos(limits::ABANDON))
            }
            _ => false,
        }
    }
}
