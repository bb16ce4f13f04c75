//! `reverse-continue`: one replay finds the previous hit, and a second stops there.
//!
//! The second also finds the hit before that one, so going back further takes one replay each time.
//!
//! A watchpoint traps after its instruction, but gdb must see the state before it. So the second
//! replay also breaks at that instruction, and saves the registers and the nearby memory.

use std::time::{Duration, Instant};

use gdbstub::common::Signal;
use gdbstub::target::ext::base::reverse_exec::ReplayLogPosition;

use super::origin::Start;
use super::{Cause, Goal, Session};
use crate::gdb::cluster::Cluster;
use crate::gdb::connection::Reason;
use crate::gdb::history::{Event, Position, Seek};
use crate::gdb::inferior::Snapshot;
use crate::gdb::target::Points;
use crate::scheduler::thread::Thread;
use crate::time::{Nanos, SECOND};

/// The inferior then exits, so that a script which continues in a loop ends.
const END_STOPS_MAX: usize = 20;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, PartialEq, Eq)]
enum Purpose {
    /// To find the last hit before the position.
    Search,
    /// To stop at that hit.
    Hit,
    /// To undo an interrupted `reverse-continue`.
    Return,
}

/// A replay on the way back.
pub(super) struct Rewind {
    pub(super) seek: Seek,
    purpose: Purpose,
    /// The time at which the previous replay ended.
    from: Nanos,
    shown: Option<Instant>,
}

impl Rewind {
    /// Whether it stops just before an access in this tick.
    pub(super) fn ends_at_access(&self, tick: u64) -> bool {
        self.purpose != Purpose::Search
            && self.seek.to.tick == tick
            && !self.seek.to.undone.is_empty()
    }
}

/// The last hit of these points before the current position.
pub(super) struct Found {
    points: Points,
    hit: Option<Position>,
}

impl Session {
    fn is_users_breakpoint(&self, address: u64) -> bool {
        let target = &self.target;
        target.points.breakpoints.contains(&address) && !target.inferior.code.is_in_loader(address)
    }

    fn rewind(&mut self, to: Position, purpose: Purpose) {
        let from = self.replay.now;
        self.abandon(Goal::Backward(Rewind { seek: Seek::new(to), purpose, from, shown: None }));
    }

    /// Begins a `reverse-continue`.
    pub(super) fn go_back(&mut self, stopped_by: Cause) {
        let Points { breakpoints, watches } = &self.target.points;
        let can_hit =
            !watches.is_empty() || breakpoints.iter().any(|it| self.is_users_breakpoint(*it));
        let here = match self.replay.has_moved {
            true if matches!(stopped_by, Cause::Signal(Signal::SIGINT)) => {
                self.say("An interrupted computation has no position, so its hits are skipped.");
                self.replay.here.clone()
            }
            true => Position::start_of(self.replay.here.tick + 1),
            false => self.replay.here.clone(),
        };

        self.left = Some(here.clone());
        match self.found.take().filter(|it| it.points == self.target.points) {
            Some(found) => self.go_to(found.hit),
            None if can_hit => {
                self.accessors.clear();
                self.rewind(here, Purpose::Search)
            }
            None => self.go_to(None),
        }
    }

    pub(super) fn return_to(&mut self, left: Position) {
        self.rewind(left, Purpose::Return);
    }

    /// Reports the end of the history, from which gdb can still go back.
    pub(super) fn stop_at_end(&mut self) {
        if let Goal::Backward(Rewind { seek, purpose: Purpose::Search, .. }) = &mut self.goal {
            let hit = seek.last_hit.take();
            return self.go_to(hit);
        }

        for _ in 0..END_STOPS_MAX {
            self.say(
                "The replay has ended, and its processes are gone. reverse-continue goes back.",
            );
            let Some(connection) = &mut self.connection else { return };
            self.target.inferior.end(self.replay.now);
            let tid = self.target.inferior.tasks.first().map(|it| it.id);
            if connection
                .serve(&mut self.target, Reason::ReplayLog { tid, pos: ReplayLogPosition::End })
                .is_none()
            {
                return self.disconnect();
            }

            if self.target.resume.is_reverse {
                (self.replay.here, self.replay.has_moved) =
                    (Position::start_of(self.replay.last_tick + 1), false);
                return self.go_back(Cause::NoHistory);
            }
        }
    }

    fn go_to(&mut self, hit: Option<Position>) {
        match hit {
            Some(hit) => self.rewind(hit, Purpose::Hit),
            None => self.abandon(Goal::Start(Start::new(self.target.inferior.code.entry, 0))),
        }
    }

    pub(super) fn rewind_to_event(&mut self, cluster: Cluster, thread: &Thread, event: &Event) {
        let accesses = self.watched(&event.accesses);
        let is_at_breakpoint = event.ip.is_some_and(|it| self.is_users_breakpoint(it));
        let inferior = &self.target.inferior;
        let accessor = accesses.first().and_then(|it| inferior.instruction_of(thread.id, it));
        self.accessors.extend(accessor.filter(|it| inferior.code.contains(*it)));

        let Goal::Backward(Rewind { seek, purpose, .. }) = &mut self.goal else { return };
        if !seek.arrives(&self.replay.here, event, accesses, is_at_breakpoint) {
            let next = event.ip.filter(|it| self.accessors.contains(it));
            self.replay.snapshot =
                next.and_then(|_| Snapshot::take(thread.id, &self.target.points.watches));
            return;
        }

        let hit = seek.last_hit.take();
        if *purpose == Purpose::Search {
            return self.go_to(hit);
        }
        let cause = match seek.to.undone.first() {
            _ if *purpose == Purpose::Return => Cause::Signal(Signal::SIGINT),
            Some(access) => Cause::Watch(*access),
            None => Cause::Breakpoint,
        };
        self.replay.here.undone = std::mem::take(&mut seek.to.undone);
        self.found = Some(Found { points: self.target.points.clone(), hit });

        self.replay.snapshot.take_if(|it| Some(it.ip()) != accessor);
        if matches!(cause, Cause::Watch(_)) && self.replay.snapshot.is_none() {
            self.say("This access cannot be undone, so you see the state just after it.");
        }
        self.stop(cluster, thread, cause);
    }

    pub(super) fn rewind_to_pause(&mut self, cluster: Cluster) {
        let Goal::Backward(Rewind { seek, purpose, from, shown }) = &mut self.goal else {
            return;
        };
        if !seek.is_over(self.replay.here.tick) {
            let [now, from] = [cluster.scheduler.now(), *from].map(|it| it as f64 / SECOND as f64);
            let line = match shown {
                None if *purpose == Purpose::Search => {
                    "Replaying to find the previous hit.".to_owned()
                }
                None if *purpose == Purpose::Return => {
                    "Returning to the last stop. Another Ctrl-C stops at once.".to_owned()
                }
                None => "Replaying to the previous hit.".to_owned(),
                Some(time) if time.elapsed() < PROGRESS_INTERVAL => return,
                Some(_) => format!("  {now:.1}s of {from:.1}s"),
            };
            *shown = Some(Instant::now());
            return self.say(&line);
        }

        let is_missed = *purpose == Purpose::Hit;
        if *purpose == Purpose::Search {
            let hit = seek.last_hit.take();
            self.go_to(hit);
        } else if let Some(thread) = self.any_thread(cluster) {
            if is_missed {
                self.say(
                    "That hit did not repeat, as happens in a spin loop. This is just after it.",
                );
            }
            self.stop(cluster, thread, Cause::Signal(Signal::SIGINT));
        }
    }

    /// gdb leaves a breakpoint with one reverse step, before it continues. Any other address
    /// satisfies it, so that step needs no replay.
    pub(super) fn step_back(&mut self) -> Cause {
        let (inferior, breakpoints) = (&mut self.target.inferior, &self.target.points.breakpoints);
        let ip = inferior.registers(inferior.tasks[0].id).map(|it| it.ip);
        let left = self.target.removed.filter(|it| Some(*it) == ip);
        let Some(earlier) = left.and_then(|ip| (0..ip).rfind(|it| !breakpoints.contains(it)))
        else {
            self.say("There is no reverse stepping: set a breakpoint, and use reverse-continue.");
            return Cause::NoHistory;
        };
        inferior.show_ip(earlier);
        Cause::STEP
    }

    /// Goes forward over the instruction that was shown as not yet executed, if there is one.
    /// Returns the stop that it causes.
    pub(super) fn redo(&mut self) -> Option<Cause> {
        self.found = None;
        let undone =
            Some(std::mem::take(&mut self.replay.here.undone)).filter(|it| !it.is_empty())?;
        let inferior = &mut self.target.inferior;
        inferior.undo(&[], None);

        let (id, resume) = (inferior.tasks[0].id, self.target.resume);
        let ip = inferior.registers(id)?.ip;
        match self.watched(&undone).first() {
            Some(access) => Some(Cause::Watch(*access)),
            None if resume.is_step && resume.task.is_some_and(|it| it.id == id) => {
                Some(Cause::STEP)
            }
            None => self.is_users_breakpoint(ip).then_some(Cause::Breakpoint),
        }
    }
}
