//! How long the parts of an episode (a forced race) last: the stall of the held thread, and the
//! delay and duration of the fault that races with it.
//!
//! The long durations derive from the system's own timeouts, so that a partition, for example,
//! lasts long enough for the other nodes to elect a leader.

use std::time::Duration;

use results::fault_group::Group;
use workloads::random::Draw;

use crate::nemesis::FaultKind;
use crate::nemesis::schedule::follow_up::log_uniform;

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
