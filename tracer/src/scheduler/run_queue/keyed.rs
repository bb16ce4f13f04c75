//! The decisions of a scheduler with [keys](crate::scheduler::keys).
//!
//! A thread draws a priority whenever it wakes up or is preempted, as in partial order sampling
//! (Yuan, Yang and Gu, CAV 2018). Unlike a uniform choice among the runnable threads, this keeps
//! the order of the others if one more thread is runnable.

use super::Scheduler;
use crate::limits::TICK_NS;
use crate::random::Random;
use crate::scheduler::keys::{Keys, Role, Subject};
use crate::scheduler::policy::{Decision, Strategy};
use crate::scheduler::thread::{Pause, PauseKind};
use crate::time::Nanos;

impl Scheduler {
    pub(crate) fn key_draws(&mut self, seed: u64) {
        self.keys = Some(Keys::new(seed));
        if let Strategy::Pct(_) = self.policy.rule {
            self.policy.rule = Strategy::Priorities;
        }
    }

    pub(crate) fn is_keyed(&self) -> bool {
        self.keys.is_some()
    }

    /// Whether the thread belongs to a Go runtime whose draws are keyed.
    pub(crate) fn is_go(&self, at: usize) -> bool {
        self.keys.as_ref().is_some_and(|it| it.is_go(self[at].process))
    }

    pub(crate) fn draw(&mut self, host: usize, subject: Subject) -> Option<Random> {
        Some(self.keys.as_mut()?.draw(host, self.now, subject))
    }

    /// The resolution of timeouts.
    pub(crate) fn tick(&self) -> Nanos {
        if self.is_keyed() { TICK_NS } else { 1 }
    }

    /// The latest deadline that has expired.
    pub(crate) fn last_tick(&self) -> Nanos {
        self.now - self.now % self.tick()
    }

    /// Rounds a deadline of a Go thread up to its coarser tick.
    pub(crate) fn round_for_go(&self, at: usize, deadline: Nanos) -> Nanos {
        let keys = self.keys.as_ref().filter(|_| self.is_go(at));
        keys.map_or(deadline, |it| it.go_tick(self[at].host, deadline))
    }

    pub(super) fn key_birth(&mut self, at: usize) {
        let (Some(keys), thread) = (&mut self.keys, &self.threads[at]) else { return };
        keys.add(thread.host, thread.process, self.now);
        let progress = keys.io(thread.host, thread.process, self.now).clone().next();
        self.rekey(at, Subject::Birth(progress));
    }

    /// Gives a thread a new stream and priority.
    fn rekey(&mut self, at: usize, subject: Subject) {
        let (Some(keys), thread) = (&mut self.keys, &mut self.threads[at]) else { return };
        thread.draws = keys.draw(thread.host, self.now, subject);
        thread.priority = thread.draws.next();
        if self.policy.rule == Strategy::Priorities {
            let lasting = keys.lasting_priority(thread.host, self.now, subject);
            thread.priority = lasting << 32 | thread.priority >> 32;
        }
    }

    fn end_pause(&mut self, at: usize, Pause { since, deadline, kind }: Pause) {
        if since < self.now && kind != PauseKind::Imposed {
            self[at].looping.reset();
        }

        // The length of a timeout tells periodic threads apart, but Go's threads serve all timers.
        let subject = match deadline.is_some_and(|it| it <= self.now) && !self.is_go(at) {
            true => Subject::Timeout(self.now - since),
            false => Subject::Wakeup(kind as u64),
        };
        self.rekey(at, subject);
    }

    pub(super) fn choose_by_keys(&mut self) -> Option<usize> {
        let mut best = None;
        for at in 0..self.threads.len() {
            if !self[at].is_ready() || self.is_paused(&self[at]) {
                continue;
            }
            let pause = self[at].pause.take();
            pause.into_iter().for_each(|it| self.end_pause(at, it));

            // Threads that are born together have one priority, which also decides their order.
            let continues = pause.is_none() && Some(self[at].id) == self.current;
            let order = if self[at].priority & 1 == 0 { at } else { !at };
            best = best.max(Some((continues, self[at].priority, order, at)));
        }
        best.map(|(.., at)| at)
    }

    /// Go's runtime waits and wakes more often if the program allocates more. A delay at such a call
    /// would move the rest of the run.
    fn spares_waits(&self, at: usize) -> bool {
        self.is_go(at) && matches!(self.policy.rule, Strategy::Delay(..))
    }

    pub(super) fn decide_by_keys(&mut self, at: usize) -> Decision {
        let spares_waits = self.spares_waits(at);
        let thread = &mut self.threads[at];
        let random = match (&mut self.keys, thread.role) {
            (Some(keys), Some(Role::Io)) => keys.io(thread.host, thread.process, self.now),
            _ if spares_waits => return Decision::Continue,
            _ => &mut thread.draws,
        };

        let decision = self.policy.rule.decide(random);
        if decision == Decision::Preempt {
            let drawn = random.next();
            thread.priority = if self.policy.rule == Strategy::Priorities { 0 } else { drawn };
        }
        decision
    }

    pub(super) fn keyed_budget(&mut self, at: usize) -> Option<u64> {
        let (rule, thread) = (&self.policy.rule, &self.threads[at]);
        let waits = if self.spares_waits(at) { u64::MAX } else { rule.quiet_calls(&thread.draws) };
        let io = rule.quiet_calls(self.keys.as_mut()?.io(thread.host, thread.process, self.now));
        Some(waits.min(io).min(thread.looping.free_transfers()))
    }

    pub(super) fn spend_keyed_budget(&mut self, at: usize, calls: u64, wakeups: u64) {
        let waits = if self.spares_waits(at) { 0 } else { wakeups };
        let (Some(keys), thread) = (&mut self.keys, &mut self.threads[at]) else { return };
        let io = keys.io(thread.host, thread.process, self.now);
        self.policy.rule.skip(io, calls.saturating_sub(wakeups));
        self.policy.rule.skip(&mut thread.draws, waits);
        thread.looping.skip(calls);
    }
}
