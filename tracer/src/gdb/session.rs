//! Decides at which events the cluster stops for gdb, and when the run must be replayed.

mod origin;
mod reverse;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::SeqCst;
use std::time::{Duration, Instant};

use gdbstub::common::{Signal, Tid};
use gdbstub::target::ext::base::reverse_exec::ReplayLogPosition;
use gdbstub::target::ext::breakpoints::WatchKind;
use nix::libc;

pub(crate) use self::origin::Due;
use self::origin::Start;
use self::reverse::{Found, Rewind};
use super::cluster::Cluster;
use super::connection::{Connection, Reason};
use super::history::{Event, Position, Trap};
use super::inferior::Snapshot;
use super::target::{Points, Resume, Target};
use super::traps::{Traps, Wanted};
use super::watchpoints::{Access, Watch};
use crate::inspect::stub::StubOptions;
use crate::process::table::ProcessIndex;
use crate::scheduler::thread::Thread;
use crate::time::Nanos;
use crate::tracee::Stop;

/// The interval at which a running cluster checks for Ctrl-C.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Where the cluster stops next.
enum Goal {
    /// The requested moment, at which the executable is chosen. It is `overdue` if no server was
    /// running then.
    Origin {
        is_overdue: bool,
    },
    Start(Start),
    /// Wherever gdb has asked for.
    Forward,
    Backward(Rewind),
    /// Nowhere: the session is over.
    End,
}

/// Why the cluster has stopped.
#[derive(Clone, Copy)]
enum Cause {
    Breakpoint,
    Watch(Access),
    Signal(Signal),
    NoHistory,
}

impl Cause {
    const STEP: Cause = Cause::Signal(Signal::SIGTRAP);

    fn of_thread(self, tid: Tid) -> Reason {
        match self {
            Cause::Breakpoint => Reason::SwBreak(tid),
            Cause::Watch(Access { watch: Watch { alias, includes_reads, .. }, .. }) => {
                let kind = if includes_reads { WatchKind::ReadWrite } else { WatchKind::Write };
                Reason::Watch { tid, kind, addr: alias }
            }
            Cause::Signal(signal) => Reason::SignalWithThread { tid, signal },
            Cause::NoHistory => Reason::ReplayLog { tid: Some(tid), pos: ReplayLogPosition::Begin },
        }
    }
}

/// The state that ends with a machine.
#[derive(Default)]
struct Replay {
    /// The inspected host.
    host: usize,
    traps: Traps,
    /// The latest event, or the start of the tick.
    here: Position,
    /// Whether a thread has been resumed since then.
    has_moved: bool,
    /// The number of hidden stops in this tick, since the latest watchdog interrupt.
    hidden_stops: u64,
    /// The main process of each host that has several, as a PID in its namespace.
    main_processes: BTreeMap<usize, u32>,
    /// The process from which gdb has read its list of libraries.
    listed_by: Option<ProcessIndex>,
    is_abandoned: bool,
    /// The time of the latest pause.
    now: Nanos,
    /// The last tick in which a thread of the inferior ran.
    last_tick: u64,
    /// The state at the latest event, if one of `Session::accessors` was next.
    snapshot: Option<Snapshot>,
}

pub(crate) struct Session {
    options: StubOptions,
    target: Target,
    connection: Option<Connection>,
    goal: Goal,
    replay: Replay,
    /// The result of the latest search, until the cluster moves on.
    found: Option<Found>,
    /// The instructions at which the latest search saw watched memory accessed.
    accessors: BTreeSet<u64>,
    /// The position from which gdb is going back.
    left: Option<Position>,
    polled: Instant,
    noted: BTreeSet<String>,
}

impl Session {
    pub(super) fn new(options: StubOptions) -> Session {
        Session {
            target: Target::new(options.nodes.clone(), options.note),
            options,
            connection: None,
            goal: Goal::Origin { is_overdue: false },
            replay: Replay::default(),
            found: None,
            accessors: BTreeSet::new(),
            left: None,
            polled: Instant::now(),
            noted: BTreeSet::new(),
        }
    }

    /// Takes a new machine.
    pub(crate) fn begin(&mut self, host: usize) {
        self.replay = Replay { host, ..Replay::default() };
        self.target.inferior.forget_machine();
    }

    pub(crate) fn is_abandoned(&self) -> bool {
        self.replay.is_abandoned
    }

    pub(super) fn wants_replay(&self) -> bool {
        self.is_abandoned() && !matches!(self.goal, Goal::End)
    }

    pub(super) fn finish(&mut self, code: u8) {
        if !self.is_abandoned() {
            self.stop_at_end();
        }
        if self.wants_replay() {
            return;
        }

        if let Some(mut connection) = self.connection.take() {
            connection.serve(&mut self.target, Reason::Exited(code));
        }
    }

    /// Freezes the machine.
    fn abandon(&mut self, goal: Goal) {
        (self.goal, self.replay.is_abandoned) = (goal, true);
    }

    fn disconnect(&mut self) {
        self.connection = None;
        self.abandon(Goal::End);
    }

    pub(crate) fn set_main_process(&mut self, host: usize, pid: u32) {
        self.replay.main_processes.insert(host, pid);
    }

    /// Called before the tracer patches the code of a process.
    pub(crate) fn lift_breakpoints(&mut self, process: ProcessIndex) {
        self.replay.traps.lift_all(process);
    }

    pub(crate) fn take_hidden_stops(&mut self) -> u64 {
        std::mem::take(&mut self.replay.hidden_stops)
    }

    /// Called at events that occur in each replay, and at least between two threads' time slices.
    pub(crate) fn tick(&mut self) {
        let replay = &mut self.replay;
        replay.here = Position::start_of(replay.here.tick + 1);
        (replay.has_moved, replay.hidden_stops) = (false, 0);
    }

    fn is_shown(&self, host: usize) -> bool {
        host == self.replay.host || !self.options.is_one_node && host < self.options.nodes.len()
    }

    /// Whether a thread belongs to the inferior.
    fn covers(&mut self, cluster: Cluster, thread: &Thread) -> bool {
        let code = &self.target.inferior.code;
        let is_eligible = code.executable.is_some() && self.is_shown(thread.host);
        is_eligible && self.replay.traps.covers(cluster, thread, code)
    }

    fn say(&mut self, line: &str) {
        self.connection.iter_mut().for_each(|it| it.say(line));
    }

    fn note_once(&mut self, text: String) {
        if !self.noted.contains(&text) {
            (self.options.note)(&text);
            self.noted.insert(text);
        }
    }

    /// Arms the traps of a thread that is about to run. Returns whether it must be single-stepped.
    pub(crate) fn on_resume(&mut self, cluster: Cluster, thread: &Thread) -> bool {
        self.replay.has_moved = true;
        if !self.covers(cluster, thread) {
            let process = &cluster.processes[thread.process];
            if process.has_listened && self.connection.is_some() && self.is_shown(thread.host) {
                let (node, name) = (&self.options.nodes[thread.host], &process.name);
                self.note_once(format!(
                    "gdb does not see {name} on {node}: it is another executable"
                ));
            }
            return false;
        }

        self.replay.last_tick = self.replay.here.tick;
        let (Target { inferior, points, resume, .. }, none) = (&self.target, Points::default());
        let step = resume.task.filter(|_| resume.is_step).map(|it| Trap::Step(it.number));
        let (points, extra) = match &self.goal {
            _ if self.replay.is_abandoned => (&none, None),
            Goal::Origin { .. } | Goal::End => (&none, None),
            Goal::Start(start) => (&none, Some(Trap::Breakpoint(start.address))),
            Goal::Forward => (points, step),
            Goal::Backward(rewind) => (points, rewind.seek.trap(self.replay.here.tick)),
        };

        let needs_snapshots =
            matches!(&self.goal, Goal::Backward(it) if it.ends_at_access(self.replay.here.tick));
        let with_accessors = needs_snapshots.then(|| &points.breakpoints | &self.accessors);
        let wanted = Wanted {
            code: &inferior.code,
            breakpoints: with_accessors.as_ref().unwrap_or(&points.breakpoints),
            watches: &points.watches,
            extra,
            begins_tick: self.replay.here.path.is_empty(),
        };
        let must_step = self.replay.traps.arm(cluster, thread, &wanted);
        if let Some(problem) = self.replay.traps.problem.take() {
            self.note_once(problem);
        }
        must_step
    }

    /// Handles a ptrace stop first. Returns whether the tracer must not see it.
    pub(crate) fn on_stop(&mut self, cluster: Cluster, thread: &Thread, stop: Stop) -> bool {
        let caught = self.replay.traps.catch(cluster, thread, stop);
        self.replay.hidden_stops += u64::from(caught.is_hidden);
        let Some(event) = caught.event else { return caught.is_hidden };

        self.replay.here.advance(&event);
        self.replay.has_moved = false;
        match self.goal {
            Goal::Start(_) => self.on_entry(cluster, thread),
            Goal::Forward => self.report(cluster, thread, &event),
            Goal::Backward(_) => self.rewind_to_event(cluster, thread, &event),
            Goal::Origin { .. } | Goal::End => {}
        }
        caught.is_hidden
    }

    /// The accesses that gdb watches.
    fn watched(&self, accesses: &[Access]) -> Vec<Access> {
        let watches = &self.target.points.watches;
        accesses.iter().copied().filter(|it| watches.contains(&it.watch)).collect()
    }

    fn expects(&self, thread: &Thread) -> bool {
        let Resume { task, is_locked, .. } = self.target.resume;
        !is_locked || task.is_none_or(|it| it.number == thread.number)
    }

    fn report(&mut self, cluster: Cluster, thread: &Thread, event: &Event) {
        let Target { inferior, points, resume, .. } = &mut self.target;
        let has_stepped = resume.is_step && resume.task.map(|it| it.number) == event.stepped;
        let mut breakpoint = event.ip.filter(|it| points.breakpoints.contains(it));
        if breakpoint.is_some_and(|it| inferior.code.is_in_loader(it)) {
            // gdb would drop the libraries that a new process has not loaded yet.
            if self.replay.listed_by == Some(thread.process)
                || inferior.code.is_loaded_in(thread.id)
            {
                inferior.code.learn(thread.id);
                self.replay.listed_by = Some(thread.process);
            } else {
                breakpoint = None;
            }
        }

        let cause = match self.watched(&event.accesses).first() {
            _ if !self.expects(thread) => return,
            Some(access) => Cause::Watch(*access),
            None if has_stepped => Cause::STEP,
            None if breakpoint.is_some() => Cause::Breakpoint,
            None => return,
        };
        self.stop(cluster, thread, cause);
    }

    /// Stops before the delivery of a signal that indicates a crash.
    pub(crate) fn on_signal(&mut self, cluster: Cluster, thread: &Thread, signal: i32) {
        let signal = match signal {
            libc::SIGSEGV => Signal::SIGSEGV,
            libc::SIGBUS => Signal::SIGBUS,
            libc::SIGILL => Signal::SIGILL,
            libc::SIGFPE => Signal::SIGFPE,
            libc::SIGABRT => Signal::SIGABRT,
            _ => return,
        };
        if matches!(self.goal, Goal::Forward)
            && self.expects(thread)
            && self.covers(cluster, thread)
        {
            self.stop(cluster, thread, Cause::Signal(signal));
        }
    }

    /// Called often while no thread runs. `due` is set from the requested moment on.
    pub(crate) fn on_pause(&mut self, cluster: Cluster, due: Option<Due>) {
        let now = cluster.scheduler.now();
        self.replay.now = now;
        if self.options.cancelled.load(SeqCst) {
            self.disconnect();
        }
        match self.goal {
            _ if self.replay.is_abandoned => return,
            Goal::Origin { is_overdue } => self.find_origin(cluster, due, is_overdue),
            Goal::Start(_) => self.find_start(cluster),
            Goal::Forward if now > self.options.until => self.abandon(Goal::End),
            Goal::Backward(_) => self.rewind_to_pause(cluster),
            Goal::Forward | Goal::End => {}
        }

        if !self.replay.is_abandoned && self.polled.elapsed() >= POLL_INTERVAL {
            self.polled = Instant::now();
            self.check_interrupt(cluster);
        }
    }

    fn check_interrupt(&mut self, cluster: Cluster) {
        let Some(connection) = &mut self.connection else { return };
        if connection.poll(&mut self.target).is_none() {
            return self.disconnect();
        }

        if !connection.is_interrupted {
            return;
        }
        if let Some(left) = self.left.take() {
            self.take_interrupt();
            self.return_to(left);
        } else if let Some(thread) = self.any_thread(cluster) {
            self.take_interrupt();
            self.stop(cluster, thread, Cause::Signal(Signal::SIGINT));
        }
    }

    fn take_interrupt(&mut self) -> bool {
        self.connection.as_mut().is_some_and(|it| std::mem::take(&mut it.is_interrupted))
    }

    /// A thread to report a stop for, preferably the one that ran last.
    fn any_thread<'a>(&mut self, cluster: Cluster<'a>) -> Option<&'a Thread> {
        let threads = cluster.threads().filter(|it| self.expects(it) && self.covers(cluster, it));
        threads.min_by_key(|it| Some(it.id) != cluster.scheduler.current())
    }

    /// Shows the cluster to gdb, with this thread selected.
    fn show(&mut self, cluster: Cluster, thread: &Thread) {
        let mut threads = vec![thread];
        threads
            .extend(cluster.threads().filter(|it| it.id != thread.id && self.covers(cluster, it)));

        let Target { inferior, resume, selected, .. } = &mut self.target;
        let is_awaited = resume.is_step || resume.is_locked;
        let awaited = resume.task.filter(|it| is_awaited && it.number == thread.number);
        inferior.stop(&threads, awaited.map(|it| it.id), cluster.scheduler.now());
        inferior.undo(
            &self.replay.here.undone,
            self.replay.snapshot.take().filter(|_| !self.replay.here.undone.is_empty()),
        );
        *selected = None;

        let link = &self.options.root_link;
        if !link.exists() {
            // If this fails, gdb names the libraries that it cannot find.
            let _ = std::fs::remove_file(link);
            let _ = std::os::unix::fs::symlink(format!("/proc/{}/root", thread.id), link);
        }
    }

    /// Answers gdb until the cluster must run, or be replayed.
    fn stop(&mut self, cluster: Cluster, thread: &Thread, cause: Cause) {
        (self.goal, self.left) = (Goal::Forward, None);
        self.show(cluster, thread);

        let mut next = Some(cause);
        while let Some(cause) = next {
            if matches!(cause, Cause::Watch(Access { is_by_syscall: true, .. })) {
                self.say(
                    "The kernel wrote this, in this syscall or in an earlier one such as mmap.",
                );
            }

            let reason = cause.of_thread(self.target.inferior.tasks[0].id);
            self.target.removed = None;
            if self.connection.as_mut().and_then(|it| it.serve(&mut self.target, reason)).is_none()
            {
                return self.disconnect();
            }
            next = self.resume(cause);
        }
    }

    /// Acts on gdb's order to resume. Returns the next stop, if no thread has to run for it.
    fn resume(&mut self, stopped_by: Cause) -> Option<Cause> {
        let Resume { is_step, is_locked, is_reverse, .. } = self.target.resume;
        match (is_reverse, is_step) {
            _ if !is_locked && self.take_interrupt() => Some(Cause::Signal(Signal::SIGINT)),
            (true, true) => Some(self.step_back()),
            (true, false) => {
                self.go_back(stopped_by);
                None
            }
            (false, _) => self.redo(),
        }
    }
}
