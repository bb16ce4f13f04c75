//! The time that a thread sees, through syscalls and through the shared page.

use super::Kernel;
use crate::clock::host::ClockKind;
use crate::clock::readings::Readings;
use crate::limits;
use crate::time::Nanos;

impl Kernel {
    pub(crate) fn key_draws(&mut self, seed: u64) {
        self.scheduler.key_draws(seed);
        self.breakpoints.table.draws_by_name = true;
        self.page.use_readings();
    }

    /// The next readings of the thread's host; `None` unless draws are keyed.
    fn readings(&self, at: usize) -> Option<Readings> {
        let (host, now) = (self.host(at), self.scheduler.now());
        let phase = self.scheduler.keys.as_ref()?.phase(self.scheduler[at].host, now);
        Some(host.readings.at(&host.clock, now, phase))
    }

    /// How far the thread's readings are ahead of its host's clock.
    pub(crate) fn clock_lead(&self, at: usize) -> u64 {
        self.readings(at).map_or(0, |it| it.lead(&self.host(at).clock, self.scheduler.now()))
    }

    /// The virtual time that the thread's readings correspond to.
    pub(crate) fn now_of(&self, at: usize) -> Nanos {
        match self.clock_lead(at) {
            0 => self.scheduler.now(),
            lead => self.host(at).clock.after(self.scheduler.now(), lead),
        }
    }

    /// Unless draws are keyed, a clock read or a poll takes time, so that polling loops end.
    pub(crate) fn charge_look(&mut self) {
        if !self.scheduler.is_keyed() {
            self.scheduler.advance_to(self.scheduler.now() + limits::CLOCK_READ_NS);
        }
    }

    pub(crate) fn read_clock(&mut self, at: usize, kind: ClockKind) -> u64 {
        self.charge_look();
        let Some(readings) = self.readings(at) else {
            return self.host(at).clock.read(kind, self.scheduler.now());
        };
        let host = &mut self.hosts[self.scheduler[at].host];
        host.readings = readings;
        host.readings.take(kind)
    }

    /// Publishes the host's clocks and the syscall budget in the shared page.
    pub(crate) fn prepare_resume(&mut self, at: usize) {
        if std::mem::replace(&mut self.is_page_ahead, true) {
            return;
        }

        let (clock, now) = (self.host(at).clock, self.scheduler.now());
        if let (Some(keys), Some(readings)) = (&self.scheduler.keys, self.readings(at)) {
            self.hosts[self.scheduler[at].host].readings = readings;
            self.page.set_time(readings.monotonic, readings.real);
            self.page.key_go_draws(keys.seed, now);
        } else {
            self.page
                .set_time(clock.read(ClockKind::Monotonic, now), clock.read(ClockKind::Real, now));
        }

        if self.patcher.has_trampolines(self.scheduler[at].process) {
            // On a drifting clock, each stop rounds the cost of clock reads. Bypassing a stop would
            // change the rounding, so the budget is 0.
            let rounds = !self.scheduler.is_keyed() && clock.drifts(now);
            self.page.allow(if rounds { 0 } else { self.scheduler.budget(at) });
        }
    }

    /// Accounts for the thread's vDSO clock reads, which cost virtual time unless draws are keyed.
    pub(crate) fn account_clock_reads(&mut self, at: usize) {
        self.is_page_ahead = false;
        let passed = self.page.take_elapsed();
        if passed > 0 && self.scheduler.is_keyed() {
            self.page.update(&mut self.hosts[self.scheduler[at].host].readings);
        } else if passed > 0 {
            let clock = self.host(at).clock;
            let reading = clock.read(ClockKind::Monotonic, self.scheduler.now()) + passed;
            self.scheduler.advance_to(clock.after(self.scheduler.now(), passed));
            // Rounding must not make the clock go backwards.
            while clock.read(ClockKind::Monotonic, self.scheduler.now()) < reading {
                self.scheduler.advance_to(self.scheduler.now() + 1);
            }
        }
    }
}
