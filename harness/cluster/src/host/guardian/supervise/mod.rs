//! The guardian's event loop: executes commands, reaps children, reports events, and shuts down.
//!
//! One thread polls the socket to the harness, a signalfd, and the nodes' reapers and seccomp
//! listeners. It blocks only in `poll`, while spawning a node, and if the harness stops reading.

mod clocks;
mod running;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::fd::{AsFd as _, AsRawFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::resource::UsageWho;
use nix::sys::signalfd::{SfdFlags, SignalFd};
use protocol::NodeId;
use protocol::framing::{FrameDecoder, Framing};
use rustix::process::{WaitOptions, wait};
use tracer::real_time::Clocks;

use super::message::{GuardianCommand, GuardianEvent, Mode, NodeSignal, StartNode};
use super::process::ProcessId;
use super::signals::blocked_signals;
use super::spawn::spawn;
use super::{family, fds};
use running::{LINGER_MAX, Running};

/// The poll timeout while processes are stopping or exiting.
const POLL_INTERVAL: Duration = Duration::from_millis(5);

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
            if readable {
                match self.read_commands()? {
                    Flow::Continue => {}
                    Flow::End => break,
                }
            }
        }
        let orphans_killed = self.kill_all()?;
        for directory in &self.scratch {
            // Errors are ignored, because the harness also removes the directory.
            let _ = fs::remove_dir_all(directory);
        }
        let cpu_ms = crate::host::cpu_meter::usage(UsageWho::RUSAGE_CHILDREN).as_millis() as u64;
        self.emit(&GuardianEvent::Finished { orphans_killed, cpu_ms });
        Ok(())
    }

    fn poll_timeout(&self) -> PollTimeout {
        if self.nodes.values().any(Running::is_changing) {
            PollTimeout::try_from(POLL_INTERVAL).unwrap_or(PollTimeout::ZERO)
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
        let of_nodes = self.nodes.values().map(Running::reports).chain(self.clock_calls());
        fds.extend(of_nodes.map(|fd| PollFd::new(fd, PollFlags::POLLIN)));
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

        let host_proc = self.host_proc.as_ref().map(File::as_raw_fd);
        let started = match (self.nodes.get(&node), pipes, network) {
            (Some(running), ..) => {
                Err(format!("{node} still runs as incarnation {}", running.incarnation))
            }
            (None, Ok(pipes), Ok(network)) => {
                spawn(&start, &tag, pipes, network, &self.scratch, host_proc)
            }
            (None, Err(why), _) => Err(why),
            (None, _, Err(why)) => Err(why.to_owned()),
        };

        match started {
            Ok(mut spawned) => {
                self.register_clocks(&node, spawned.clocks.take());
                let (pid, host_pid) = (spawned.pid, spawned.host_pid);
                self.nodes.insert(node.clone(), Running::new(&start, spawned));
                self.emit(&GuardianEvent::Started { node, incarnation, pid, host_pid });
            }
            Err(why) => self.emit(&GuardianEvent::StartFailed { node, incarnation, why }),
        }
    }

    fn signal(
        &mut self,
        node: &NodeId,
        incarnation: u32,
        signal: NodeSignal,
    ) -> Result<(), String> {
        let Some(running) = self.nodes.get_mut(node) else {
            return Err(format!("{node} is not running"));
        };
        if running.incarnation != incarnation || !running.is_alive() {
            return Err(format!("incarnation {incarnation} of {node} is not running"));
        }

        if let Some(event) = running.signal(signal)? {
            self.emit(&event);
        }
        Ok(())
    }
}

/// Reaping and shutdown.
impl Supervisor {
    /// Reaps children, and reports the nodes' state changes. Returns whether any child is left.
    fn reap(&mut self) -> bool {
        let mut reaped = Vec::new();
        let has_children = loop {
            match wait(WaitOptions::NOHANG) {
                Ok(Some((pid, _))) => reaped.push(pid.as_raw_pid()),
                Ok(None) => break true,
                Err(_) => break false,
            }
        };

        let mut events = Vec::new();
        self.nodes.retain(|_, running| {
            events.extend(running.take_changes(&reaped));
            let Some(exited) = running.exited() else { return true };
            events.push(GuardianEvent::Exited(exited));
            false
        });
        events.iter().for_each(|event| self.emit(event));
        has_children
    }

    /// Kills all descendants, and waits for their exits. Returns the number of those that belonged
    /// to no node, because their reaper was killed.
    fn kill_all(&mut self) -> io::Result<u32> {
        self.nodes.values_mut().for_each(Running::kill);

        let (began, mut orphans) = (Instant::now(), BTreeSet::<ProcessId>::new());
        while self.reap() {
            if self.nodes.is_empty() {
                orphans.extend(family::kill(self.own_pid).iter().map(|process| process.id()));
            }
            if began.elapsed() > 2 * LINGER_MAX {
                break;
            }

            let mut fds = [PollFd::new(self.signals.as_fd(), PollFlags::POLLIN)];
            let limit = PollTimeout::try_from(POLL_INTERVAL).unwrap_or(PollTimeout::ZERO);
            match poll(&mut fds, limit) {
                Ok(_) | Err(Errno::EINTR) => {}
                Err(errno) => return Err(errno.into()),
            }
            self.drain_signals();
        }
        Ok(orphans.len() as u32)
    }

    fn own_host_pid(&self) -> Option<i32> {
        let host_proc = self.host_proc.as_ref()?;
        let link = fs::read_link(format!("/proc/self/fd/{}/self", host_proc.as_raw_fd())).ok()?;
        link.to_str()?.parse().ok()
    }
}
