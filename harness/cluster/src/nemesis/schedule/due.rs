//! The data types of a fault schedule: a scheduled fault (`Due`), the cluster event that it may
//! wait for, and the mean interval and duration of faults (`Pace`).

use std::time::Duration;

use super::moments::Moment;

/// The timing parameters of a schedule.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Pace {
    /// The length of the fault phase.
    pub length: Duration,
    /// The mean time between the starts of two faults.
    pub interval: Duration,
    /// The mean duration of a fault.
    pub duration: Duration,
}

/// A scheduled fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Due {
    /// Its index in the schedule, in order of `at`. It keys the fault's random draws.
    pub id: u64,
    /// Its start, relative to the start of the workload.
    pub at: Duration,
    /// Its duration.
    pub lasts: Duration,
    /// An index into the schedule's kinds.
    pub kind: usize,
    /// The trigger that the fault waits for, starting at `at`.
    pub moment: Option<DueMoment>,
    /// If set, the fault starts this long after the previous fault and hits the same node, unless
    /// `at` comes first.
    pub joins_after: Option<Duration>,
    /// If set, the fault heals this long after the event, unless `lasts` expires first.
    pub ends_with: Option<(&'static Moment, Duration)>,
    /// The fault's role in a rolling crash. Such a fault is postponed until earlier
    /// victims have recovered.
    pub turn: Option<Turn>,
}

/// The trigger of a scheduled fault.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DueMoment {
    pub moment: &'static Moment,
    /// The awaited occurrence of the event, from 1.
    pub count: u32,
    /// The delay from the event to the injection.
    pub after: Duration,
    /// If set, the fault hits the other endpoint of the triggering message instead of the node that
    /// caused the event. If the event is not a message, the target is drawn at random.
    pub spares_actor: bool,
    /// The timeout of the wait. A scheduled fault is then injected anyway; a follow-up lapses.
    pub patience: Duration,
}

/// The victims of one step of a rolling crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Turn {
    /// A follower, which stays down until the `Leader` step.
    First,
    /// A second follower.
    Follower,
    /// The largest minority, including the leader and avoiding the node that restarted last.
    Leader,
}
