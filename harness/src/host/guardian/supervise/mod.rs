//! The guardian's event loop: executes commands, reaps children, reports events, and shuts down.
//!
//! One thread polls the socket to the harness, a signalfd, and the nodes' seccomp listeners. It
//! blocks only in `poll`, while spawning a node, and if the harness stops reading.

mod clocks;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, AsRawFd as _, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::sys::wait::{Id, WaitPidFlag, WaitStatus};
use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use rustix::process::{
    Pid, PidfdFlags, Signal, WaitId, WaitIdOptions, kill_process_group, pidfd_open, waitid,
};
use tracer::real_time::Clocks;

use super::family::{Family, ProcessId};
use super::fds;
use super::message::{
    ExitStatus, Exited, GuardianCommand, GuardianEvent, Mode, NodeSignal, StartNode,
};
use super::process::{Process, descendants_of, process_table};
use super::signals::blocked_signals;
use super::spawn::spawn;

/// How long a node's `Exited` is delayed for killed descendants that have not exited yet.
const LINGER_MAX: Duration = Duration::from_secs(2);

/// The poll timeout while killed processes are exiting.
const EXIT_POLL_INTERVAL: Duration = Duration::from_millis(5);

/// The state of one incarnation.
struct Running {
    incarnation: u32,
    pid: i32,
    /// The value of `NODE_VARIABLE` in its environment, which its descendants inherit.
    tag: String,
    /// Whether SIGKILL was sent.
    killed: bool,
    stop_signal: Signal,
    /// Whether `stop_signal` was sent.
    terminated: bool,
    /// Set while a SIGSTOP is unconfirmed: the descendants that were also signalled.
    stopping: Option<BTreeSet<ProcessId>>,
    /// `Continued` has been sent, so the next WCONTINUED status must not be reported again.
    continue_reported: bool,
    /// Descendants that were sent SIGKILL, by pid and start time.
    victims: BTreeSet<ProcessId>,
    /// Set once the main process has been reaped.
    reaped: Option<Reaped>,
}

struct Reaped {
    status: ExitStatus,
    at: Instant,
}

pub(super) struct Supervisor {
    socket: UnixStream,
    signals: SignalFd,
    decoder: FrameDecoder,
    nodes: BTreeMap<NodeId, Running>,
    /// The prefix of every node's tag.
    run_tag: String,
    mode: Mode,
    /// The harness's `/proc`, in namespace mode.
    host_proc: Option<File>,
    own_pid: i32,
    orphans_killed: BTreeSet<ProcessId>,
    /// Received descriptors whose commands have not been executed yet.
    descriptors: VecDeque<OwnedFd>,
    /// The intercepted clocks. An entry outlives its incarnation, so that the next one inherits the
    /// setting.
    clocks: BTreeMap<NodeId, Clocks>,
    /// The directories to remove at shutdown.
    scratch: Vec<PathBuf>,
}

impl Supervisor {
    pub(super) fn new(
        socket: UnixStream,
        mode: Mode,
        run_tag: String,
        host_proc: Option<File>,
    ) -> io::Result<Self> {
        let flags = SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC;
        Ok(Supervisor {
            socket,
            signals: SignalFd::with_flags(&blocked_signals(), flags)?,
            decoder: FrameDecoder::new(Framing::Lines),
            nodes: BTreeMap::new(),
            run_tag,
            mode,
            host_proc,
            own_pid: std::process::id().cast_signed(),
            orphans_killed: BTreeSet::new(),
            descriptors: VecDeque::new(),
            clocks: BTreeMap::new(),
            scratch: Vec::new(),
        })
    }

    /// Serves commands until `Shutdown` or EOF, then kills all descendants.
    pub(super) fn run(mut self) -> io::Result<()> {
        let host_pid = self.own_host_pid().unwrap_or(self.own_pid);
        self.emit(&GuardianEvent::Ready { mode: self.mode, host_pid, note: String::new() });
        loop {
            let (readable, signalled) = self.wait(self.poll_timeout())?;
            if signalled {
                self.drain_signals();
            }
            self.answer_clock_calls();
            // Reap first, so that an earlier exit is not attributed to the next command.
            self.reap();
            self.report_exits();
            if readable {
                match self.read_commands()? {
                    Flow::Continue => {}
                    Flow::End => break,
                }
            }
        }
        self.kill_all()?;
        for directory in &self.scratch {
            // Errors are ignored, because the harness also removes the directory.
            let _ = fs::remove_dir_all(directory);
        }
        self.emit(&GuardianEvent::Finished { orphans_killed: count(&self.orphans_killed) });
        Ok(())
    }

    fn poll_timeout(&self) -> PollTimeout {
        if self.nodes.values().any(|node| node.reaped.is_some()) {
            PollTimeout::try_from(EXIT_POLL_INTERVAL).unwrap_or(PollTimeout::ZERO)
        } else {
            PollTimeout::NONE
        }
    }

    /// Polls all descriptors. Returns whether the socket is ready, and whether signals are pending.
    fn wait(&self, limit: PollTimeout) -> io::Result<(bool, bool)> {
        let mut fds = vec![
            PollFd::new(self.socket.as_fd(), PollFlags::POLLIN),
            PollFd::new(self.signals.as_fd(), PollFlags::POLLIN),
        ];
        let calls = self.clock_calls().into_iter();
        fds.extend(calls.map(|calls| PollFd::new(calls, PollFlags::POLLIN)));
        match poll(&mut fds, limit) {
            Ok(_) => Ok((fds[0].any().unwrap_or(true), fds[1].any().unwrap_or(true))),
            Err(Errno::EINTR) => Ok((false, false)),
            Err(errno) => Err(errno.into()),
        }
    }

    /// Empties the signalfd. SIGCHLD only wakes the loop, and the other signals are ignored.
    fn drain_signals(&self) {
        while let Ok(Some(_)) = self.signals.read_signal() {}
    }

    fn emit(&mut self, event: &GuardianEvent) {
        // Serialising text and numbers cannot fail. A failed write means that the harness has
        // exited, which the next read detects.
        if let Ok(mut line) = serde_json::to_vec(event) {
            line.push(b'\n');
            let _ = self.socket.write_all(&line);
        }
    }
}

/// Whether the loop continues after a batch of commands.
enum Flow {
    Continue,
    /// `Shutdown`, or the harness has exited.
    End,
}

/// Command handling.
impl Supervisor {
    fn read_commands(&mut self) -> io::Result<Flow> {
        let mut buffer = [0; 1 << 16];
        let read = match fds::receive(self.socket.as_fd(), &mut buffer, &mut self.descriptors) {
            Ok(0) => return Ok(Flow::End),
            Ok(read) => read,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => return Ok(Flow::Continue),
            // ECONNRESET: the harness died with unread events.
            Err(_) => return Ok(Flow::End),
        };
        self.decoder.push(&buffer[..read]);
        loop {
            let command = match self.decoder.next_frame() {
                Ok(Some(line)) => serde_json::from_slice(line),
                Ok(None) => return Ok(Flow::Continue),
                Err(error) => return Err(io::Error::other(format!("a command of {error}"))),
            };
            match command {
                Ok(GuardianCommand::Start(start)) => self.start(start),
                Ok(GuardianCommand::Signal { node, incarnation, signal }) => {
                    self.reap();
                    if let Err(why) = self.signal(&node, incarnation, signal) {
                        self.emit(&GuardianEvent::SignalFailed { node, incarnation, signal, why });
                    }
                }
                Ok(GuardianCommand::SetClock { node, clock }) => self.set_clock(node, clock),
                Ok(GuardianCommand::RemoveAtEnd { directory }) => self.scratch.push(directory),
                Ok(GuardianCommand::Shutdown) => return Ok(Flow::End),
                Err(error) => self.emit(&GuardianEvent::BadCommand { why: error.to_string() }),
            }
        }
    }

    fn start(&mut self, start: StartNode) {
        let (node, incarnation) = (start.node.clone(), start.incarnation);
        let tag = format!("{}/{node}/{incarnation}", self.run_tag);
        // Dequeue the descriptors even if the start fails, or the next command would get them.
        let pipes = match start.is_piped {
            true => match (self.descriptors.pop_front(), self.descriptors.pop_front()) {
                (Some(input), Some(output)) => Ok(Some((input, output))),
                _ => Err("its pipe descriptors were not received".to_owned()),
            },
            false => Ok(None),
        };
        let network = match start.network.is_some() {
            true => self
                .descriptors
                .pop_front()
                .map(Some)
                .ok_or("its network namespace descriptor was not received"),
            false => Ok(None),
        };

        let started = match (self.nodes.get(&node), pipes, network) {
            (Some(running), ..) => Err(format!(
                "{node} still runs as incarnation {} (pid {})",
                running.incarnation, running.pid
            )),
            (None, Ok(pipes), Ok(network)) => spawn(&start, &tag, pipes, network, &self.scratch),
            (None, Err(why), _) => Err(why),
            (None, _, Err(why)) => Err(why.to_owned()),
        };

        match started {
            Ok((pid, clocks)) => {
                self.register_clocks(&node, clocks);
                let host_pid = self.host_pid(pid);
                let running = Running {
                    incarnation,
                    pid,
                    tag,
                    killed: false,
                    stop_signal: Signal::from_named_raw(start.stop_signal.number())
                        .unwrap_or(Signal::TERM),
                    terminated: false,
                    stopping: None,
                    continue_reported: false,
                    victims: BTreeSet::new(),
                    reaped: None,
                };
                self.nodes.insert(node.clone(), running);
                self.emit(&GuardianEvent::Started { node, incarnation, pid, host_pid });
            }
            Err(why) => self.emit(&GuardianEvent::StartFailed { node, incarnation, why }),
        }
    }

    /// Signals a node. The event is sent at once for a continue, and for a node that was already
    /// stopped; otherwise it follows when `waitid` reports the change.
    fn signal(
        &mut self,
        node: &NodeId,
        incarnation: u32,
        signal: NodeSignal,
    ) -> Result<(), String> {
        let Some(running) = self.nodes.get_mut(node) else {
            return Err(format!("{node} is not running"));
        };
        if running.incarnation != incarnation || running.reaped.is_some() {
            return Err(format!("incarnation {incarnation} of {node} is not running"));
        }

        let was_stopped = is_stopped(running.pid);
        let failed = |error: io::Error| format!("cannot {signal} {node}: {error}");
        match signal {
            NodeSignal::Kill => {
                running.killed = true;
                // Kill the main process last. A child with its own session and an overwritten
                // environment, such as a PostgreSQL backend, can be found only while its parent is
                // alive.
                let pid = running.pid;
                signal_group(pid, Signal::STOP).map_err(failed)?;
                self.kill_descendants(node);
                signal_group(pid, Signal::KILL).map_err(failed)?;
            }

            NodeSignal::Terminate => {
                running.terminated = true;
                signal_group(running.pid, running.stop_signal).map_err(failed)?;
            }

            NodeSignal::Stop => {
                signal_group(running.pid, Signal::STOP).map_err(failed)?;
                let signalled = self.signal_descendants(node, Signal::STOP);
                if let Some(running) = self.nodes.get_mut(node) {
                    running.stopping = Some(signalled);
                }
                // `waitid` reports a stop only once, so confirm a repeated stop here.
                if was_stopped {
                    self.confirm_stop(node);
                }
            }

            NodeSignal::Continue => {
                running.stopping = None;
                signal_group(running.pid, Signal::CONT).map_err(failed)?;
                self.signal_descendants(node, Signal::CONT);
                self.confirm_continue(node)?;
            }
        }
        Ok(())
    }

    /// Signals all living descendants of a node, and returns those that were signalled.
    fn signal_descendants(&self, node: &NodeId, signal: Signal) -> BTreeSet<ProcessId> {
        self.with_family(node, |family| family.signal(signal)).unwrap_or_default()
    }

    fn with_family<T>(&self, node: &NodeId, act: impl FnOnce(&Family<'_>) -> T) -> Option<T> {
        let running = self.nodes.get(node)?;
        let mains: BTreeSet<i32> = self
            .nodes
            .values()
            .filter(|running| running.reaped.is_none())
            .map(|running| running.pid)
            .collect();
        let family = Family {
            main: running.pid,
            main_is_unreaped: running.reaped.is_none(),
            tag: &running.tag,
            guardian: self.own_pid,
            mains: &mains,
        };
        Some(act(&family))
    }

    fn kill_descendants(&mut self, node: &NodeId) {
        let killed = self.signal_descendants(node, Signal::KILL);
        if let Some(running) = self.nodes.get_mut(node) {
            running.victims.extend(killed);
        }
    }

    /// SIGCONT takes effect before `kill` returns, so the state can be read at once.
    fn confirm_continue(&mut self, node: &NodeId) -> Result<(), String> {
        let Some(running) = self.nodes.get_mut(node) else { return Ok(()) };
        // Set this even if the node did not appear stopped: the kernel also reports a continue
        // after an incomplete stop. If it reports none, the next stop clears the flag.
        running.continue_reported = true;
        let incarnation = running.incarnation;
        let Some(process) = Process::read(running.pid) else {
            return Err("cannot read its state in /proc".to_owned());
        };
        if matches!(process.state, 'T' | 't') {
            return Err(format!("its state is still {} after SIGCONT", process.state));
        }
        let state = process.state;
        let node = node.clone();
        self.emit(&GuardianEvent::Continued { node, incarnation, state, by_us: true });
        Ok(())
    }

    /// Sends `Stopped` if `/proc` shows the node as stopped.
    fn confirm_stop(&mut self, node: &NodeId) {
        let Some(running) = self.nodes.get(node) else { return };
        let Some(process) = Process::read(running.pid) else { return };
        if process.state != 'T' {
            return;
        }
        let incarnation = running.incarnation;
        let by_us = running.stopping.is_some();
        // A child may have been forked after the scan, and before its parent stopped.
        let late =
            if by_us { self.signal_descendants(node, Signal::STOP) } else { BTreeSet::new() };
        let Some(running) = self.nodes.get_mut(node) else { return };
        let mut signalled = running.stopping.take().unwrap_or_default();
        signalled.extend(late);
        running.continue_reported = false;
        self.emit(&GuardianEvent::Stopped {
            node: node.clone(),
            incarnation,
            state: process.state,
            by_us,
            descendants: count(&signalled),
        });
    }
}

/// Reaping and exit reports.
impl Supervisor {
    /// Collects all pending state changes: first those of nodes, then the exits of orphans.
    fn reap(&mut self) {
        loop {
            let nodes: Vec<(NodeId, i32)> = self
                .nodes
                .iter()
                .filter(|(_, running)| running.reaped.is_none())
                .map(|(node, running)| (node.clone(), running.pid))
                .collect();
            for (node, pid) in &nodes {
                self.reap_node(node, *pid);
            }
            match next_zombie() {
                // This node exited after its check above. The next iteration reaps it.
                Some(pid) if self.is_main(pid) => {}
                Some(pid) => consume_status(pid, WaitIdOptions::EXITED),
                None => return,
            }
        }
    }

    fn is_main(&self, pid: i32) -> bool {
        self.nodes.values().any(|running| running.reaped.is_none() && running.pid == pid)
    }

    fn reap_node(&mut self, node: &NodeId, pid: i32) {
        let Some(id) = Pid::from_raw(pid) else { return };
        let try_wait =
            |options| waitid(WaitId::Pid(id), options | WaitIdOptions::NOHANG).unwrap_or_default();
        if try_wait(WaitIdOptions::STOPPED).is_some() {
            self.confirm_stop(node);
        }
        if try_wait(WaitIdOptions::CONTINUED).is_some() {
            self.on_continued(node);
        }
        // WNOWAIT keeps the zombie, so its pid, pgid and sid stay reserved while its descendants
        // are killed.
        let Some(status) = try_wait(WaitIdOptions::EXITED | WaitIdOptions::NOWAIT) else { return };
        let status = match (status.exit_status(), status.terminating_signal()) {
            (Some(code), _) => ExitStatus::Code { code },
            (None, Some(signal)) => ExitStatus::Signal { signal, core: status.dumped() },
            (None, None) => return,
        };
        let _ = signal_group(pid, Signal::KILL);
        self.kill_descendants(node);
        consume_status(pid, WaitIdOptions::EXITED);
        if let Some(running) = self.nodes.get_mut(node) {
            running.reaped = Some(Reaped { status, at: Instant::now() });
        }
    }

    /// Handles a WCONTINUED status.
    fn on_continued(&mut self, node: &NodeId) {
        let Some(running) = self.nodes.get_mut(node) else { return };
        if std::mem::take(&mut running.continue_reported) {
            return;
        }
        let incarnation = running.incarnation;
        let Some(process) = Process::read(running.pid) else { return };
        if !matches!(process.state, 'T' | 't') {
            let (node, state) = (node.clone(), process.state);
            self.emit(&GuardianEvent::Continued { node, incarnation, state, by_us: false });
        }
    }

    /// Sends `Exited` for each reaped node whose descendants have exited or exceeded
    /// [`LINGER_MAX`].
    fn report_exits(&mut self) {
        let reaped: Vec<NodeId> = self
            .nodes
            .iter()
            .filter(|(_, running)| running.reaped.is_some())
            .map(|(node, _)| node.clone())
            .collect();
        for node in reaped {
            self.kill_descendants(&node);
            let Some(running) = self.nodes.get(&node) else { continue };
            let Some(reaped) = &running.reaped else { continue };
            let remaining = running.victims.iter().filter(|&&victim| still_alive(victim)).count();
            if remaining > 0 && reaped.at.elapsed() < LINGER_MAX {
                continue;
            }
            let killed_by_us = running.killed
                && matches!(reaped.status, ExitStatus::Signal { signal, .. }
                    if signal == Signal::KILL.as_raw());
            let event = Exited {
                node: node.clone(),
                incarnation: running.incarnation,
                pid: running.pid,
                status: reaped.status,
                by_us: killed_by_us || running.terminated,
                descendants_killed: count(&running.victims),
                descendants_lingering: u32::try_from(remaining).unwrap_or(u32::MAX),
            };
            self.nodes.remove(&node);
            self.emit(&GuardianEvent::Exited(event));
        }
    }

    /// Kills all descendants, and waits until this process has no children.
    fn kill_all(&mut self) -> io::Result<()> {
        loop {
            let mut mains = BTreeSet::new();
            for running in self.nodes.values_mut().filter(|running| running.reaped.is_none()) {
                running.killed = true;
                mains.insert(running.pid);
                let _ = signal_group(running.pid, Signal::KILL);
            }
            let nodes: Vec<NodeId> = self.nodes.keys().cloned().collect();
            for node in nodes {
                self.kill_descendants(&node);
            }
            for process in descendants_of(self.own_pid) {
                let victim = (process.pid, process.start_ticks);
                let is_known = mains.contains(&process.pid)
                    || self.nodes.values().any(|running| running.victims.contains(&victim));
                if process.is_alive() && process.signal(Signal::KILL).unwrap_or(false) && !is_known
                {
                    self.orphans_killed.insert(victim);
                }
            }
            self.reap();
            self.report_exits();
            if has_no_child() && self.nodes.is_empty() {
                return Ok(());
            }
            let mut fds = [PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
            let limit = PollTimeout::try_from(EXIT_POLL_INTERVAL).unwrap_or(PollTimeout::ZERO);
            match poll(&mut fds, limit) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
            self.drain_signals();
        }
    }
}

/// Translation of pids to the harness's namespace.
impl Supervisor {
    fn host_pid(&self, pid: i32) -> Option<i32> {
        let Some(host_proc) = &self.host_proc else { return Some(pid) };
        let pidfd = pidfd_open(Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
        // A pidfd's fdinfo shows the pid in the namespace of the procfs through which it is read.
        let path =
            format!("/proc/self/fd/{}/self/fdinfo/{}", host_proc.as_raw_fd(), pidfd.as_raw_fd());
        let info = fs::read_to_string(path).ok()?;
        let line = info.lines().find_map(|line| line.strip_prefix("Pid:"))?;
        line.trim().parse().ok().filter(|&pid| pid > 0)
    }

    fn own_host_pid(&self) -> Option<i32> {
        let host_proc = self.host_proc.as_ref()?;
        let link = fs::read_link(format!("/proc/self/fd/{}/self", host_proc.as_raw_fd())).ok()?;
        link.to_str()?.parse().ok()
    }
}

/// Signals a child's process group. The child must be unreaped, so that the pgid cannot have been
/// reused.
fn signal_group(pid: i32, signal: Signal) -> io::Result<()> {
    let Some(pid) = Pid::from_raw(pid) else { return Ok(()) };
    match kill_process_group(pid, signal) {
        // ESRCH: only zombies are left in the group.
        Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
        Err(errno) => Err(errno.into()),
    }
}

fn is_stopped(pid: i32) -> bool {
    Process::read(pid).is_some_and(|process| process.state == 'T')
}

fn still_alive((pid, start_ticks): ProcessId) -> bool {
    Process::read(pid)
        .is_some_and(|process| process.start_ticks == start_ticks && process.is_alive())
}

/// The pid of any zombie child, without reaping it.
fn next_zombie() -> Option<i32> {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    match nix::sys::wait::waitid(Id::All, flags) {
        Ok(WaitStatus::StillAlive) => None,
        Ok(status) => status.pid().map(nix::unistd::Pid::as_raw),
        // nix cannot represent death by a real-time signal, so search the process table.
        Err(Errno::EINVAL) => {
            let own_pid = std::process::id().cast_signed();
            process_table()
                .into_iter()
                .find(|process| process.parent == own_pid && !process.is_alive())
                .map(|process| process.pid)
        }
        Err(_) => None,
    }
}

/// Whether this process has no children, not even zombies.
fn has_no_child() -> bool {
    let flags = WaitPidFlag::WEXITED | WaitPidFlag::WNOHANG | WaitPidFlag::WNOWAIT;
    nix::sys::wait::waitid(Id::All, flags) == Err(Errno::ECHILD)
}

/// Consumes a child's pending wait status.
fn consume_status(pid: i32, change: WaitIdOptions) {
    if let Some(pid) = Pid::from_raw(pid) {
        let _ = waitid(WaitId::Pid(pid), change | WaitIdOptions::NOHANG);
    }
}

fn count<T>(set: &BTreeSet<T>) -> u32 {
    u32::try_from(set.len()).unwrap_or(u32::MAX)
}
