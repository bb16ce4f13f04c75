//! Finds the intervals in which the host was overloaded: the driver's probes saw late timers or
//! slow fsyncs.

use crate::coordinator::event::{Nanos, Note, nanos};
use crate::coordinator::limits;
use crate::coordinator::nodes::ms;
use crate::coordinator::plan::{Plan, Schedule};

pub struct HostLoad {
    /// The delay above which a probe is late.
    pub late_after: Nanos,
    /// Whether the host is probed under faults too, and not only in the recovery.
    pub is_probed_early: bool,
    /// The probes since the last heal.
    pub probes: u64,
    pub late_probes: u64,
    last_probe: Nanos,
    overloaded: Vec<(Nanos, Nanos)>,
}

impl HostLoad {
    pub fn new(plan: &Plan) -> HostLoad {
        let checks_availability = matches!(plan.faults.schedule, Schedule::Availability(..));
        HostLoad {
            late_after: ms(plan.timing.election_timeout_ms_min) / 4,
            is_probed_early: checks_availability && !plan.is_deterministic,
            probes: 0,
            late_probes: 0,
            last_probe: 0,
            overloaded: Vec::new(),
        }
    }

    /// Marks the time since the previous probe as overloaded, if this probe is late or overdue.
    pub fn probed(&mut self, now: Nanos, late: Nanos) {
        self.probes += 1;
        self.late_probes += u64::from(late > self.late_after);

        let since = std::mem::replace(&mut self.last_probe, now);
        if late <= self.late_after && now.saturating_sub(since) <= nanos(limits::PROBE_GAP) {
            return;
        }
        let is_full = self.overloaded.len() >= limits::OVERLOADS_KEPT;
        match self.overloaded.last_mut() {
            Some((_, end)) if *end == since || is_full => *end = now,
            _ => self.overloaded.push((since, now)),
        }
    }

    /// The overloads under faults, if the host was probed then.
    pub fn healed(&mut self, now: Nanos) -> Option<Note> {
        self.probed(now, 0);
        (self.probes, self.late_probes) = (0, 0);
        self.is_probed_early.then(|| Note::Overloaded(self.overloaded.clone()))
    }
}
