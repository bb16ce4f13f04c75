//! The event loop of virtual time, and the interface that a driver implements for it.
//!
//! The loop passes events to the coordinator, executes its actions and fires timers. Protocol
//! lockstep and the ptrace driver share it, and implement `Driver` for the way in which their nodes
//! execute. A *turn* is an iteration that advances the run. Interrupts take effect between turns
//! where possible, so that a replay can stop at the same place.

use std::cell::OnceCell;
use std::collections::{BTreeSet, VecDeque};
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use cluster::host::guardian::NodeSignal;
use cluster::host::{cpu_meter, supervisor};
use cluster::manifest::Storm;
use cluster::net::{FaultCounters, FaultId, LinkTable, TableError};
use nix::sys::resource::UsageWho;
use protocol::NodeId;
use protocol::any::AnyRequest;
use tokio::sync::mpsc;
use tracer::SiteWatch;
use tracer::inspect::Request;

use super::freeze::{Debugger, Stopped};
use super::limits;
use super::state::{Sim, Timer};
use crate::coordinator::Snapshot;
use crate::coordinator::event::{
    Action, Change, ClientIndex, ClockSetting, DataChange, Ending, Event, HaltPoint, Note, Report,
};
use crate::driver::Watcher;

/// The wait for a silent node, or for the proof of a storm, raises the limit on syscalls by this factor.
const HANG_FACTOR: u64 = 8;

/// Executes nodes in virtual time. Undocumented methods implement the [`Action`] of their name.
pub(super) trait Driver {
    type Timer;
    /// Loop iterations between checks of the wall clock and of interrupts.
    const HOUSEKEEPING_TURNS: u32;

    /// The shared state.
    fn sim(&mut self) -> &mut Sim<Self::Timer>;
    /// Advances the run. Increments `Sim::turns` unless it only waited for a node.
    /// `is_overdue` tells when an interrupt has waited too long for the turn to end.
    fn turn(&mut self, is_overdue: &dyn Fn() -> bool);
    /// Takes all further draws from this seed.
    fn reseed(&mut self, seed: u64);
    /// Handles an expired timer.
    fn on_timer(&mut self, timer: Self::Timer);
    /// Starts a node. Returns the `Started` event, unless the driver posts that event later.
    fn start(&mut self, at: usize, incarnation: u32) -> Result<Option<Event>, String>;
    fn signal(&mut self, node: &NodeId, incarnation: u32, signal: NodeSignal);
    fn halt(&mut self, node: &NodeId, incarnation: u32, point: HaltPoint);
    fn set_clock(&mut self, at: usize, clock: ClockSetting);
    fn begin_try(&mut self, client: ClientIndex, node: &NodeId, msg_id: u64, request: AnyRequest);
    fn abandon(&mut self, client: ClientIndex, msg_id: u64) -> Option<Event>;
    fn publish_links(&mut self, table: &LinkTable) -> Result<(), TableError>;
    fn counters(&self, fault: FaultId) -> FaultCounters;
    /// Prepares to freeze. Called before any node starts.
    fn inspect(&mut self, at: usize, request: Request);
    /// Stops the inspected node, if the requested moment has come.
    fn freeze(&mut self) -> Result<Option<Stopped>, String>;
    fn fail_disk(&mut self, node: &NodeId, id: FaultId, fault: tracer::DiskFault);
    fn heal_disks(&mut self, id: FaultId);
    /// A reading of the node's CPU clock, which need not go on across its exit.
    fn cpu_time(&mut self, at: usize) -> Duration;

    fn request(&mut self, node: &NodeId, _: &supervisor::Request) {
        self.sim().records.fail(format!("this mode cannot act on single processes of {node}"));
    }

    fn begin_workload(&mut self) {}

    fn sample_stacks(&mut self) {}
    fn dump_threads(&mut self) {}

    /// Adds the stacks of a storm's senders. The run may go on until they send again.
    /// Returns whether the storm went on meanwhile.
    fn sample_senders(&mut self, _: &mut Storm) -> bool {
        true
    }

    /// The TCP addresses on which a node listens.
    fn listeners(&self, _: usize) -> BTreeSet<SocketAddr> {
        BTreeSet::new()
    }

    /// See [`Snapshot::busy_loop`].
    fn busy_loop(&self) -> Option<String> {
        None
    }

    fn watch_sites(&mut self, _: &[SiteWatch]) -> Option<Event> {
        Some(Event::HarnessFailed(
            "code locations need an unmodified binary in lockstep".to_owned(),
        ))
    }

    fn survey(&mut self, _is_on: bool) -> Option<Event> {
        self.watch_sites(&[])
    }

    /// Returns whether a thread is held.
    fn stall(&mut self, _at: usize, _: FaultId) -> bool {
        false
    }

    fn end_stall(&mut self, _: FaultId) {}

    fn flush(&mut self) {
        self.sim().flush();
    }

    /// Checks on helper processes. Called at wall-clock intervals.
    fn supervise(&mut self) {}

    /// Runs until the coordinator finishes.
    fn drive(&mut self, interrupts: &mut mpsc::Receiver<()>, watcher: &mut dyn Watcher) {
        let (began, cpu_before) = (Instant::now(), cpu_meter::usage(UsageWho::RUSAGE_THREAD));
        let (mut flushed, mut shown) = (began, began);
        if let Some((at, request)) = watcher.debugger().map(|it| it.request()) {
            self.inspect(at, request);
        }

        let actions = self.sim().coordinator.begin(0);
        let events: Vec<Event> = actions.into_iter().filter_map(|it| self.execute(it)).collect();
        self.sim().wakeup = self.sim().coordinator.next_wakeup(0);
        for event in events {
            self.dispatch(event);
        }

        let (mut iterations, mut waited) = (0_u32, Duration::ZERO);
        // An interrupt takes effect at the end of a turn, where a replay can repeat it.
        let mut interrupt: Option<Instant> = None;
        let (mut was_interrupted, has_debugger) = (false, watcher.debugger().is_some());
        while self.sim().ending.is_none() {
            iterations = iterations.wrapping_add(1);
            let waiting = self.sim().stats.waiting;
            if iterations.is_multiple_of(Self::HOUSEKEEPING_TURNS)
                || waiting >= waited + limits::FLUSH
            {
                waited = waiting;
                let now = Instant::now();
                if now.duration_since(flushed) >= limits::FLUSH {
                    flushed = now;
                    self.flush();
                    self.supervise();
                    for failure in self.sim().failures() {
                        self.dispatch(failure);
                    }
                }

                if now.duration_since(shown) >= limits::SHOW {
                    shown = now;
                    let snapshot = Snapshot {
                        busy_loop: self.busy_loop(),
                        ..self.sim().coordinator.snapshot()
                    };
                    watcher.show(Duration::from_nanos(self.sim().now), &snapshot);
                }

                let sim = self.sim();
                if interrupts.try_recv().is_ok() && !has_debugger {
                    (interrupt, was_interrupted) = (Some(now), true);
                }
                if interrupt.take_if(|at| now.duration_since(*at) > limits::STOP).is_some() {
                    // The turn takes too long: give up on an exact replay.
                    sim.stopped.take_if(|_| !sim.is_ending);
                    self.dispatch(Event::Interrupted);
                }
            }

            let before = self.sim().turns;
            let awaited_since = OnceCell::new();
            self.turn(&|| {
                let is_awaited = was_interrupted || !has_debugger && !interrupts.is_empty();
                is_awaited && awaited_since.get_or_init(Instant::now).elapsed() > limits::BUSY_TURN
            });
            if let Some(debugger) = watcher.debugger() {
                self.offer(debugger);
            }
            self.enforce_budget();
            self.measure_starts(None);

            let sim = self.sim();
            // A cluster that is stuck needs time to be found so.
            let factor = if sim.coordinator.is_healed() { 2 } else { 1 };
            let is_over = |limit: &mut u64| {
                let used = sim.stats.syscalls / factor;
                let awaits_finding =
                    || sim.coordinator.awaits_silent_node() || sim.budget.suspects_storm();
                used > *limit && (used / HANG_FACTOR > *limit || !awaits_finding())
            };
            let is_spent = sim.syscalls_max.take_if(is_over).is_some();
            if sim.turns != before
                && sim.ending.is_none()
                && (interrupt.take().is_some() || is_spent || sim.stops.contains(&sim.turns))
            {
                sim.stopped.iter_mut().for_each(|stopped| stopped.push(sim.turns));
                if is_spent || self.busy_loop().is_some() {
                    self.sample_stacks();
                }
                self.dispatch(Event::Interrupted);
            }
        }

        let Sim { stats, now, budget, .. } = self.sim();
        budget.log_use();
        stats.real = began.elapsed();
        stats.cpu = cpu_meter::usage(UsageWho::RUSAGE_THREAD).saturating_sub(cpu_before);
        stats.virtual_ns = *now;
        cpu_meter::add_starts_ms(stats.starts.as_millis() as u64);
        tracing::debug!(driver_cpu_ms = stats.cpu.as_millis());
    }

    /// Ends the run if it has exceeded its work budget.
    fn enforce_budget(&mut self) {
        let Sim { budget, coordinator, now, ending, .. } = self.sim();
        if coordinator.is_stopping() || ending.is_some() {
            return;
        }
        budget.advance(*now, coordinator.has_active_fault());
        let Some(mut storm) = budget.storm() else { return };

        if !self.sample_senders(&mut storm) {
            return self.sim().budget.refill();
        }
        self.sim().records.write(|recorder| recorder.update(|it| it.internal.storm = Some(storm)));
        self.dispatch(Event::Interrupted);
    }

    /// Hands the run to the debugger once it is frozen, and then ends it.
    fn offer(&mut self, debugger: &mut dyn Debugger) {
        if let Some(stopped) = self.freeze().transpose() {
            self.flush();
            let (at, _) = debugger.request();
            debugger.inspect(stopped.and_then(|node| self.sim().frozen(at, node)));
        } else if !debugger.is_cancelled() {
            return;
        }
        self.sim().ending = Some(Ending::Unsupported("a frozen run cannot continue".to_owned()));
    }

    /// Fires all expired timers, then wakes the coordinator if its deadline has passed.
    fn fire_timers(&mut self) {
        let now = self.sim().now;
        while self.sim().is_running() {
            match self.sim().timers.pop_expired(now) {
                Some(Timer::Event(event)) => self.dispatch(event),
                Some(Timer::Fork(fork)) => {
                    self.reseed(fork.seed);
                    self.sim().coordinator.fork(now, fork);
                    self.dispatch(Event::Wakeup);
                }
                Some(Timer::Driver(timer)) => self.on_timer(timer),
                None if self.sim().wakeup.is_some_and(|at| at <= now) => {
                    return self.dispatch(Event::Wakeup);
                }
                None => return,
            }
        }
    }

    /// Passes the observer's new events to armed triggers.
    fn report_observed(&mut self) {
        let events = self.sim().observer().map(|observer| observer.take_events());
        for (node, time, event) in events.unwrap_or_default() {
            let late = self.sim().now.saturating_sub(time);
            self.dispatch(Event::Traced { node, event, late });
        }
    }

    /// Passes an event to the coordinator and executes its actions, until no event is left.
    fn dispatch(&mut self, event: Event) {
        let now = self.sim().now;
        let mut events = VecDeque::from([event]);
        while let Some(event) = events.pop_front() {
            self.sim().records.status(now, &event);
            if let Event::Polled { node, report, .. } = &event
                && *report != Report::Silent
            {
                self.measure_starts(Some(node));
            }
            for action in self.sim().coordinator.handle(now, event) {
                events.extend(self.execute(action));
            }
        }
        // Time must advance between wake-ups.
        self.sim().wakeup = self.sim().coordinator.next_wakeup(now).map(|at| at.max(now + 1));
    }

    /// A node's start ends when it listens on a port, or first answers a health check.
    fn measure_starts(&mut self, has_answered: Option<&NodeId>) {
        let mut starting = std::mem::take(&mut self.sim().starting);
        starting.retain(|node, &mut (at, before)| {
            let is_over = has_answered == Some(node) || !self.listeners(at).is_empty();
            if is_over {
                let used = self.cpu_time(at).saturating_sub(before);
                self.sim().stats.starts += used;
            }
            !is_over
        });
        self.sim().starting = starting;
    }

    /// Executes an action, and returns its immediate result.
    fn execute(&mut self, action: Action) -> Option<Event> {
        let sim = self.sim();
        match action {
            Action::Start { node, incarnation } => {
                let (at, began) = (sim.index(&node)?, Instant::now());
                sim.records.recorder.begin_incarnation(&node, incarnation);
                sim.records.recorder.marks.start(sim.now, &node, incarnation);
                sim.mark_output(&node, incarnation);
                if let Some(observer) = sim.observer() {
                    observer.read_log(at, u64::MAX);
                }

                let cpu_before = self.cpu_time(at);
                self.sim().starting.insert(node.clone(), (at, cpu_before));
                let started = self.start(at, incarnation);
                if let Some(observer) = self.sim().observer() {
                    observer.started(at, incarnation);
                }
                self.sim().stats.processes += began.elapsed();
                return started
                    .unwrap_or_else(|why| Some(Event::StartFailed { node, incarnation, why }));
            }

            Action::Signal { node, incarnation, signal } => self.signal(&node, incarnation, signal),
            Action::Supervise { node, request } => self.request(&node, &request),
            Action::Halt { node, incarnation, point } => self.halt(&node, incarnation, point),
            Action::SetClock { node, clock } => {
                let at = sim.index(&node)?;
                self.set_clock(at, clock);
                return Some(Event::ClockSet { node, clock });
            }

            Action::Damage { node, fault, damage } => return Some(sim.damage(node, fault, damage)),
            Action::FailDisk { node, id, fault } => self.fail_disk(&node, id, fault),
            Action::HealDisks(id) => self.heal_disks(id),
            Action::WatchSites(watches) => return self.watch_sites(&watches),
            Action::SampleStacks => self.sample_stacks(),
            Action::DumpThreads => self.dump_threads(),
            Action::Survey(is_on) => return self.survey(is_on),
            Action::Stall { node, fault } => {
                let at = sim.index(&node)?;
                return Some(Event::Stalled { is_held: self.stall(at, fault), node, fault });
            }
            Action::EndStall(fault) => self.end_stall(fault),
            Action::Excuse { node, incarnation } => sim.excuse(&node, incarnation),
            Action::EndExcuse { node, incarnation } => sim.end_excuse(&node, incarnation),

            Action::PrepareRestart { node, change } => {
                sim.records.recorder.statuses.changed(&change);
                let data = sim.create_data_dir(&node);
                let done =
                    data.and_then(|data| sim.launcher.prepare_restart(&node, &change, &data));
                if let (Ok(true), Some(observer)) = (&done, sim.observer()) {
                    observer.wiped(&node);
                }
                match (change, sim.observer()) {
                    (Change::Data(DataChange::Empty | DataChange::Stale), Some(observer)) => {
                        observer.damaged(&node)
                    }
                    (Change::Recover(_), Some(observer)) => observer.recovering(true),
                    (Change::Recovered, Some(observer)) => observer.recovering(false),
                    _ => {}
                }
                return done.err().map(Event::HarnessFailed);
            }

            Action::Repair(node) => sim.repair(&node),
            Action::Attempt { client, node, msg_id, request } => {
                self.begin_try(client, &node, msg_id, request);
            }
            Action::Abandon { client, msg_id } => {
                sim.records.recorder.timed_out(sim.now);
                return self.abandon(client, msg_id);
            }
            Action::PublishLinks(table) => {
                let error = self.publish_links(&table).err()?;
                return Some(Event::HarnessFailed(format!("cannot apply link rules: {error}")));
            }
            // The router delivers its backlog at the heal.
            Action::MeasureBackoff => {}
            Action::Count(fault) => {
                return Some(Event::Counted { fault, counters: self.counters(fault) });
            }

            Action::Invoke(invoke) => {
                sim.budget.add_requests(1);
                sim.records.invoke(sim.now, &invoke);
            }
            Action::Complete(complete) => sim.records.complete(sim.now, &complete),
            // A late completion is not part of the digest: the messages already determine it.
            Action::CompleteLate(late) => sim.records.write(|it| it.complete_late(sim.now, &late)),
            Action::Fault(event) => sim.record_fault(event),
            Action::Flush => self.flush(),
            Action::Note(Note::Unready(mut unready)) => {
                let at = unready.node.as_ref().and_then(|it| sim.index(it));
                unready.listeners = at.map_or_default(|it| self.listeners(it));
                let sim = self.sim();
                sim.records.write(|recorder| recorder.note(sim.now, Note::Unready(unready)));
            }
            Action::Note(note) => {
                let has_begun = note == Note::WorkloadBegan;
                sim.records.write(|recorder| recorder.note(sim.now, note));
                if has_begun {
                    self.begin_workload();
                }
            }
            Action::Finish(ending) => sim.ending = Some(ending),
        }
        None
    }
}
