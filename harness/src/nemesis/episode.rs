//! The vocabulary of episodes: the recoveries that are subjects, the faults that are rivals, and
//! the timing of each.

use std::collections::BTreeSet;
use std::time::Duration;

use results::fault_group::Group;
use results::scenario::{Aftermath, Episode};
use serde::{Deserialize, Serialize};
use workloads::random::Draw;

use super::FaultKind;
use super::follow_up::log_uniform;

/// The subject that stands for [`IDLE`], followed by a calm episode of every subject.
pub const SURVEY: &str = "survey";
/// The subject in which nothing happens. No other subject is disturbed at its points.
pub const IDLE: &str = "idle";
/// The key of a fault's recorded trigger that holds the number of its episode.
pub const TRIGGER_KEY: &str = "episode";
/// The file of a run directory that holds its [`Log`].
pub const FILE_NAME: &str = "episodes.json";

/// What a run could do, and what its episodes did.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Log {
    pub menu: Menu,
    pub played: Vec<Played>,
}

impl Log {
    /// `None` if the run had no episodes, or did not end.
    pub fn read(run: &results::RunDir) -> Option<Log> {
        serde_json::from_slice(&std::fs::read(run.path().join(FILE_NAME)).ok()?).ok()
    }
}

/// The parts that episodes can be made of, apart from points.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Menu {
    /// Kinds of operation, or test commands. Each is a subject and a rival.
    pub operations: BTreeSet<String>,
    /// The other subjects.
    pub subjects: BTreeSet<String>,
    /// The faults that are rivals.
    pub faults: BTreeSet<String>,
    pub aftermaths: BTreeSet<Aftermath>,
}

/// The outcome of an episode whose subject began.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Played {
    pub episode: Episode,
    /// When it began, in nanoseconds since the start of the workload.
    pub time: u64,
    /// Whether a node reached the point.
    pub is_reached: bool,
    /// The rivals that were invoked, or that took effect.
    pub rivals: BTreeSet<String>,
    /// The aftermath, if it took place.
    pub aftermath: Option<Aftermath>,
    /// The points that a calm episode reached.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub points: BTreeSet<String>,
}

impl Played {
    /// Whether every part of the episode took place.
    pub fn is_complete(&self) -> bool {
        let has_rivals = self.episode.rivals.iter().all(|it| self.rivals.contains(it));
        self.is_reached && has_rivals && self.aftermath.is_some()
    }
}

/// A part of these episodes that no run could perform. A part that only this seed lacks is none, so
/// any name may be a test command.
pub fn mistake(all: &[Episode], menu: &Menu, has_commands: bool) -> Option<String> {
    let is_operation = |name: &String| has_commands || menu.operations.contains(name);
    let is_fault = |name: &&String| super::by_name(name).is_some();
    all.iter().enumerate().find_map(|(at, Episode { subject, rivals, .. })| {
        let is_subject = is_operation(subject)
            || subject == IDLE
            || subject == SURVEY && at == 0
            || RECOVERIES.iter().any(|it| it.name == subject)
            || is_fault(&subject);
        let why = match rivals.iter().find(|it| !is_operation(it) && !is_fault(it)) {
            _ if !is_subject => format!("`{subject}` cannot be its subject"),
            Some(rival) => format!("its rival `{rival}` is no operation or fault"),
            None if rivals.iter().filter(is_fault).count() > 1 => "it has several faults".into(),
            None => return None,
        };
        let known = Vec::from_iter(menu.operations.iter().map(String::as_str)).join(", ");
        Some(format!("episode {} is impossible: {why} (the operations are {known})", at + 1))
    })
}

/// The node that a subject's fault hits.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Victim {
    Leader,
    Follower,
    Any,
}

/// How long a subject's fault lasts.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outage {
    Brief,
    /// Until the other nodes have served a number of operations.
    Loaded,
    /// Longer than an election.
    Long,
    /// Until the operator's request has been granted.
    Request,
}

/// A subject that a fault causes.
#[derive(Clone, Copy)]
pub struct Recovery {
    pub name: &'static str,
    /// The faults that cause it, of which one is drawn.
    pub kinds: &'static [&'static str],
    pub victim: Victim,
    pub outage: Outage,
    /// Whether the subject begins when the fault is healed, and not when it is injected.
    pub follows_heal: bool,
}

const REMOVALS: &[&str] = &["membership-remove", "membership-demote"];
pub const RESTARTS: &[&str] = &["kill-one", "restart-graceful"];
pub const TRANSFER: &str = "transfer-leader";

const fn recovery(
    name: &'static str,
    kinds: &'static [&'static str],
    victim: Victim,
    outage: Outage,
    follows_heal: bool,
) -> Recovery {
    Recovery { name, kinds, victim, outage, follows_heal }
}

pub const RECOVERIES: [Recovery; 8] = [
    recovery("election", &["partition-one", "kill-one"], Victim::Leader, Outage::Long, false),
    recovery("step-down", &["partition-one", "pause-one"], Victim::Leader, Outage::Long, true),
    recovery("restart", &["kill-one"], Victim::Any, Outage::Loaded, true),
    recovery("cold-start", &["kill-all"], Victim::Any, Outage::Brief, true),
    recovery("catch-up", &["partition-one"], Victim::Follower, Outage::Loaded, true),
    recovery("shutdown", &["restart-graceful"], Victim::Any, Outage::Brief, false),
    recovery("removal", REMOVALS, Victim::Any, Outage::Loaded, false),
    recovery("rejoin", REMOVALS, Victim::Any, Outage::Loaded, true),
];

/// The subject of an operator action or a leadership transfer.
pub const REQUEST: Recovery = recovery("", &[], Victim::Any, Outage::Request, false);

/// The faults that are rivals, by the prefix of their names. Each row has its weight among the
/// rivals of a search, where operations alone have [`OPERATIONS_WEIGHT`].
pub const RIVALS: [(&str, f64); 12] = [
    ("kill-one", 16.0),
    ("kill-all", 4.0),
    ("restart-graceful", 5.0),
    ("pause-one", 3.0),
    ("partition-one", 5.0),
    ("partition-leader", 2.0),
    (TRANSFER, 8.0),
    ("membership-remove", 2.0),
    ("action-", 12.0),
    ("disk-stall", 9.0),
    ("disk-write-error", 2.0),
    ("disk-sync-error", 1.0),
];
pub const OPERATIONS_WEIGHT: f64 = 90.0;

/// The row of [`RIVALS`] that a fault belongs to.
pub fn rival_row(name: &str) -> Option<usize> {
    RIVALS.iter().position(|(row, _)| name == *row || row.ends_with('-') && name.starts_with(row))
}

pub fn needs_peer(fault: &FaultKind) -> bool {
    matches!(fault.group, Some(Group::Partition | Group::Transfer | Group::Membership))
}

/// Whether this rival keeps a running node from its peers for longer than an election.
pub fn is_outage(fault: &FaultKind) -> bool {
    matches!(fault.group, Some(Group::Partition | Group::Pause)) || fault.name == "disk-stall"
}

/// The point at which a node sends a peer this many bytes at once.
pub fn send_point(bytes: usize) -> String {
    let least = 1_usize << bytes.max(1).ilog2();
    format!("send {least}..{} bytes", least * 2)
}

pub fn is_send_point(name: &str) -> bool {
    name.starts_with("send ")
}

/// The point at which a client receives the reply to a subject.
pub fn reply_point(subject: &str) -> String {
    format!("reply to {subject}")
}

pub fn is_reply_point(name: &str) -> bool {
    name.starts_with("reply to ")
}

/// The time scales of a system.
#[derive(Clone, Copy)]
pub struct Scales {
    /// The longest election timeout.
    pub election: Duration,
    pub op_timeout: Duration,
    /// The mean duration of drawn faults.
    pub fault: Duration,
    /// The time limit of the run.
    pub run: Duration,
}

/// The upper bound of a long fault, unless elections take longer. Leases last for seconds.
const LONGEST: Duration = Duration::from_secs(6);
const IDLE_TIME: Duration = Duration::from_secs(2);
/// How long a thread is held for an operator's request at most.
const REQUEST_STALL: Duration = Duration::from_millis(1_500);

/// The course of the rivals at a point.
pub struct Course {
    /// How long the thread is held at most.
    pub stall: Option<Duration>,
    /// Whether the stall ends as soon as the rivals have completed.
    pub is_awaited: bool,
    /// The delay and the duration of the fault.
    pub after: Duration,
    pub lasts: Duration,
}

impl Scales {
    pub fn brief(self, draw: &mut Draw) -> Duration {
        log_uniform(Duration::from_millis(5), Duration::from_millis(300), draw)
    }

    /// A time in which the other nodes elect a leader.
    pub fn election(self) -> Duration {
        (self.election * 5 / 4).max(self.fault / 2)
    }

    /// The limit of a subject's request, and of its outage under load.
    pub fn longest(self) -> Duration {
        LONGEST.min(self.run / 5).max(self.op_timeout.min(LONGEST))
    }

    /// An idle cluster is left alone for this long, and then surveyed for this long.
    pub fn idle(self) -> Duration {
        IDLE_TIME.min(self.run / 16)
    }

    fn long(self, draw: &mut Draw) -> Duration {
        log_uniform(self.election(), self.longest().max(self.election() * 3 / 2), draw)
    }

    /// Draws the course of a rival fault, or of operations alone.
    pub fn course(self, fault: Option<&FaultKind>, draw: &mut Draw) -> Course {
        let (short, brief, long) = (self.op_timeout / 4, self.brief(draw), self.long(draw));
        let (choice, delay) = (draw.unit(), self.brief(draw) / 2);
        let held = |stall, lasts| Course { stall, is_awaited: false, after: Duration::ZERO, lasts };
        let Some(fault) = fault else {
            let stall = if choice < 0.04 { long } else { short };
            return Course { is_awaited: stall == short, ..held(Some(stall), stall) };
        };
        match fault.group {
            Some(Group::Kill) if choice < 0.5 => held(None, brief),
            // Other threads continue, and may persist a state that this one has half changed.
            Some(Group::Kill) if choice < 0.8 => {
                Course { after: delay * 2, ..held(Some(delay * 3), brief) }
            }
            Some(Group::Kill) => Course { after: delay, ..held(None, brief) },
            Some(Group::Restart) => held(Some(log_uniform(delay, REQUEST_STALL, draw)), brief),
            Some(Group::Partition) => {
                held(draw.pick(&[None, Some(short), Some(long + short)]).copied().flatten(), long)
            }
            Some(Group::Pause) => held(None, long),
            Some(Group::Disk) if fault.name == "disk-stall" => {
                held(None, self.long(draw).max(long))
            }
            Some(Group::Disk) => held(None, short),
            _ => Course { is_awaited: true, ..held(Some(REQUEST_STALL), REQUEST_STALL * 2) },
        }
    }
}
