//! Finds the intervals in which the host was overloaded: the driver's probes saw late timers or
//! slow fsyncs.

use protocol::launch::Timing;

use super::event::{Nanos, nanos};
use super::limits;
use super::nodes::ms;

pub struct HostLoad {
    late_after: Nanos,
    last_probe: Nanos,
    overloaded: Vec<(Nanos, Nanos)>,
}

impl HostLoad {
    pub fn new(timing: &Timing) -> HostLoad {
        HostLoad { late_after: late_after(timing), last_probe: 0, overloaded: Vec::new() }
    }

    /// Marks the time since the previous probe as overloaded, if this probe is late or overdue.
    pub fn probed(&mut self, now: Nanos, late: Nanos) {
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

    pub fn end(mut self, now: Nanos) -> Vec<(Nanos, Nanos)> {
        self.probed(now, 0);
        self.overloaded
    }
}

/// The delay above which a probe is late.
pub fn late_after(timing: &Timing) -> Nanos {
    ms(timing.election_timeout_ms_min) / 4
}
