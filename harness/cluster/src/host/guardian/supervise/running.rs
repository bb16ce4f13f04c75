//! One incarnation of a node: sends its signals, and confirms their effects.

use std::collections::BTreeSet;
use std::os::fd::{AsFd as _, BorrowedFd};
use std::os::unix::net::UnixDatagram;
use std::time::{Duration, Instant};

use protocol::NodeId;
use rustix::process::Signal;

use crate::host::guardian::family;
use crate::host::guardian::message::{ExitStatus, Exited, GuardianEvent, NodeSignal, StartNode};
use crate::host::guardian::process::{Process, ProcessId};
use crate::host::guardian::reaper::Report;
use crate::host::guardian::spawn::Spawned;

/// How long a node's `Exited` is delayed for killed descendants that have not exited yet.
pub(super) const LINGER_MAX: Duration = Duration::from_secs(10);

const KILLED: ExitStatus = ExitStatus::Signal { signal: nix::libc::SIGKILL, core: false };

#[derive(Clone, Copy, PartialEq, Eq)]
enum State {
    Running,
    /// SIGSTOP was sent, and some process may still run.
    Stopping,
    /// `Stopped` was reported.
    Stopped,
    /// The main process has exited, and the others are being killed.
    Exited {
        status: ExitStatus,
        at: Instant,
    },
}

pub(super) struct Running {
    node: NodeId,
    pub(super) incarnation: u32,
    /// The main process.
    pid: i32,
    /// `None` once the reaper has exited.
    reaper: Option<i32>,
    reports: UnixDatagram,
    state: State,
    main_exit: Option<ExitStatus>,
    /// The crash of a server whose wrapper had died of the stop signal.
    crash_in_shutdown: Option<ExitStatus>,
    stop_signal: Signal,
    /// Whether SIGKILL was sent.
    killed: bool,
    /// Whether `stop_signal` was sent.
    terminated: bool,
    /// The processes that were listening then, and whether SIGKILL found one.
    servers: Vec<ProcessId>,
    was_server_killed: bool,
    /// The descendants that were sent SIGKILL.
    victims: BTreeSet<ProcessId>,
}

impl Running {
    pub(super) fn new(start: &StartNode, spawned: Spawned) -> Running {
        Running {
            node: start.node.clone(),
            incarnation: start.incarnation,
            pid: spawned.pid,
            reaper: Some(spawned.reaper),
            reports: spawned.reports,
            state: State::Running,
            main_exit: None,
            crash_in_shutdown: None,
            stop_signal: Signal::from_named_raw(start.stop_signal.number()).unwrap_or(Signal::TERM),
            killed: false,
            terminated: false,
            servers: Vec::new(),
            was_server_killed: false,
            victims: BTreeSet::new(),
        }
    }

    /// The socket to its reaper, for `poll`.
    pub(super) fn reports(&self) -> BorrowedFd<'_> {
        self.reports.as_fd()
    }

    /// Whether the main process is alive, or the others are finishing a graceful shutdown.
    pub(super) fn is_alive(&self) -> bool {
        !matches!(self.state, State::Exited { .. })
    }

    /// Whether a change is awaited that no descriptor announces.
    pub(super) fn is_changing(&self) -> bool {
        matches!(self.state, State::Stopping | State::Exited { .. })
    }

    /// All living processes of the node.
    pub(super) fn processes(&self) -> Vec<Process> {
        self.reaper.map_or_default(family::living)
    }

    /// Signals all processes. Returns the confirmation if the effect is immediate; otherwise
    /// [`Running::take_changes`] or [`Running::exited`] gives it later.
    pub(super) fn signal(&mut self, signal: NodeSignal) -> Result<Option<GuardianEvent>, String> {
        let Some(reaper) = self.reaper else { return Ok(None) };
        match signal {
            NodeSignal::Kill => {
                self.kill();
                Ok(None)
            }
            NodeSignal::Terminate => {
                self.terminated = true;
                self.servers = family::listeners(reaper);
                family::terminate(reaper, self.stop_signal);
                Ok(None)
            }
            NodeSignal::Stop => {
                self.state = State::Stopping;
                Ok(self.stop())
            }
            NodeSignal::Continue => {
                // SIGCONT takes effect before `kill` returns, so the state can be read at once.
                family::resume(reaper);
                self.state = State::Running;
                let continued = self.continued(true);
                continued.map(Some).ok_or_else(|| "it does not run after SIGCONT".to_owned())
            }
        }
    }

    pub(super) fn kill(&mut self) {
        if self.is_alive() {
            self.killed = true;
            self.was_server_killed |= match &self.servers[..] {
                [] => self.terminated && self.main_exit.is_none(),
                servers => self.processes().iter().any(|it| servers.contains(&it.id())),
            };
            // A shutdown that needs SIGKILL was not graceful, however the main process ended.
            self.main_exit = self.main_exit.map(|_| KILLED);
        }
        let victims = self.reaper.map_or_default(family::kill);
        self.victims.extend(victims.iter().filter(|it| it.pid != self.pid).map(Process::id));
    }

    /// Sends SIGSTOP, and confirms the pause if no process runs any longer.
    fn stop(&mut self) -> Option<GuardianEvent> {
        let signalled = family::stop(self.reaper?);
        if signalled.iter().any(Process::is_running) {
            return None;
        }

        // A process may have forked after the last scan, and before it stopped.
        let is_signalled = |it: &Process| signalled.iter().any(|known| known.id() == it.id());
        if !self.processes().iter().all(is_signalled) {
            return None;
        }

        let first = Process::read(signalled.first()?.pid).filter(Process::is_alive)?;
        Some(self.stopped(first.state, true, signalled.len() - 1))
    }

    fn stopped(&mut self, state: char, by_us: bool, descendants: usize) -> GuardianEvent {
        self.state = State::Stopped;
        let (node, incarnation) = (self.node.clone(), self.incarnation);
        GuardianEvent::Stopped { node, incarnation, state, by_us, descendants: descendants as u32 }
    }

    /// `None` unless `/proc` shows that the main process, or one that outlives it, is not stopped.
    fn continued(&mut self, by_us: bool) -> Option<GuardianEvent> {
        let process = match self.main_exit {
            None => Process::read(self.pid),
            Some(_) => self.processes().pop(),
        };
        let state = process.filter(|it| !matches!(it.state, 'T' | 't'))?.state;
        self.state = State::Running;
        let (node, incarnation) = (self.node.clone(), self.incarnation);
        Some(GuardianEvent::Continued { node, incarnation, state, by_us })
    }

    /// Reads the reaper's reports, and follows up on a pending stop or exit. `reaped` lists the
    /// guardian's children that have just exited.
    pub(super) fn take_changes(&mut self, reaped: &[i32]) -> Vec<GuardianEvent> {
        self.reaper.take_if(|reaper| reaped.contains(reaper));

        // The reports on our own stops and continues are ignored, because the state has changed.
        let mut events = Vec::new();
        while let Some(report) = Report::receive(&self.reports) {
            match (report, self.state) {
                (Report::Exited(status), _) => self.main_exit = Some(status),
                (Report::OrphanCrashed(status), _) if self.terminated => {
                    self.crash_in_shutdown.get_or_insert(status);
                }
                (Report::Stopped, State::Running) if !self.killed => {
                    let is_current = Process::read(self.pid).is_some_and(|it| it.state == 'T');
                    events.extend(is_current.then(|| self.stopped('T', false, 0)));
                }
                (Report::Continued, State::Stopped) => events.extend(self.continued(false)),
                _ => {}
            }
        }

        if self.is_alive()
            && let Some(status) = self.final_status()
        {
            self.state = State::Exited { status, at: Instant::now() };
        }
        match self.state {
            State::Exited { .. } => self.kill(),
            State::Stopping => events.extend(self.stop()),
            State::Running | State::Stopped => {}
        }
        events
    }

    /// The node's exit status, once none of its processes has a reason to go on.
    fn final_status(&self) -> Option<ExitStatus> {
        // Without a report, the reaper was killed, and the main process got its parent-death signal.
        if self.reaper.is_none() {
            return Some(self.main_exit.unwrap_or(KILLED));
        }

        // A wrapper may die of the stop signal at once, while its daemon still saves its state.
        let is_shutting_down = self.terminated && !self.killed;
        self.main_exit.filter(|_| !is_shutting_down)
    }

    /// The node's exit, once all its processes have exited or exceeded [`LINGER_MAX`].
    pub(super) fn exited(&self) -> Option<Exited> {
        let State::Exited { status, at } = self.state else { return None };
        let lingering = match self.reaper {
            None => 0,
            Some(_) if at.elapsed() < LINGER_MAX => return None,
            // The reaper has a child, even if `/proc` hides it.
            Some(_) => self.processes().len().max(1),
        };

        Some(Exited {
            node: self.node.clone(),
            incarnation: self.incarnation,
            pid: self.pid,
            status: self.crash_in_shutdown.unwrap_or(status),
            by_us: self.terminated || (self.killed && status == KILLED),
            was_server_killed: self.was_server_killed,
            descendants_killed: self.victims.len() as u32,
            descendants_lingering: lingering as u32,
        })
    }
}
