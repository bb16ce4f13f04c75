//! Supervises the processes of a node: takes [`Request`]s on stdin, and prints [`Report`]s.
//!
//! The first unexpected exit terminates the supervisor, and with it the node.

use std::collections::BTreeSet;
use std::io::{self, Write as _};
use std::os::fd::AsFd as _;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::process::Stdio;

use nix::errno::Errno;
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};
use nix::sys::signal::{SigSet, Signal, kill};
use nix::sys::signalfd::{SfdFlags, SignalFd};
use nix::unistd::{Pid, getpid};
use protocol::framing::{FrameDecoder, Framing};
use rustix::process::{WaitOptions, wait};
use serde::{Deserialize, Serialize};

use super::{ExitCause, Process, Spec, cannot, command, spawn};
use crate::host::guardian::{ExitStatus, descendants_of};
use crate::host::stop_signal::is_orderly;

/// An operation on one process and its descendants.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Operation {
    Kill,
    /// Restarts a killed process, once all its descendants have exited.
    Start,
    Stop,
    Continue,
}

/// A line of the supervisor's input.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    pub process: String,
    pub operation: Operation,
    /// If set, a kill or stop is confirmed under this id.
    pub id: Option<u32>,
}

/// A line of the supervisor's output.
#[derive(Debug, Serialize, Deserialize)]
pub enum Report {
    /// The main process has this pid in the node's namespace.
    MainStarted(i32),
    /// A request took effect.
    Done(Request),
}

/// The state of one configured process.
struct Slot<'a> {
    process: &'a Process,
    /// `None` once reaped. The process leads its own process group.
    pid: Option<Pid>,
    /// Whether the process should be running.
    is_wanted: bool,
    /// The targets of the latest SIGKILL that still exist. A negative pid is a process group.
    victims: BTreeSet<Pid>,
    /// Requests whose effect has not been seen yet.
    unconfirmed: Vec<Request>,
}

struct Supervisor<'a> {
    slots: Vec<Slot<'a>>,
    is_traced: bool,
    checks_daemons: bool,
    is_terminating: bool,
    /// The latest exit status of the main process, unless a process has failed in the shutdown.
    main_status: ExitStatus,
}

/// Runs until a process exits unexpectedly, or all have exited after the stop signal. Returns the
/// cause as the error.
pub(super) fn supervise(spec: &Spec) -> Result<std::convert::Infallible, ExitCause> {
    let stop = spec.stop_signal.signal();
    let mask = SigSet::from_iter([Signal::SIGCHLD, stop]);
    let signals = mask
        .thread_block()
        .and_then(|()| nix::sys::prctl::set_child_subreaper(true))
        .and_then(|()| SignalFd::with_flags(&mask, SfdFlags::SFD_NONBLOCK | SfdFlags::SFD_CLOEXEC));
    let signals = signals.map_err(cannot("watch child processes"))?;

    let slots = spec.processes.iter().map(|process| Slot {
        process,
        pid: None,
        is_wanted: true,
        victims: BTreeSet::new(),
        unconfirmed: Vec::new(),
    });
    let mut this = Supervisor {
        slots: slots.collect(),
        is_traced: spec.is_traced,
        checks_daemons: spec.checks_daemons,
        is_terminating: false,
        main_status: ExitStatus::Code { code: 0 },
    };

    let (stdin, mut lines) = (io::stdin(), FrameDecoder::new(Framing::Lines));
    let mut has_input = true;
    loop {
        this.start_wanted()?;
        let watched = [signals.as_fd()].into_iter().chain(has_input.then(|| stdin.as_fd()));
        let mut fds: Vec<_> = watched.map(|fd| PollFd::new(fd, PollFlags::POLLIN)).collect();
        match poll(&mut fds, PollTimeout::NONE) {
            Ok(_) | Err(Errno::EINTR) => {}
            Err(errno) => return Err(cannot("poll")(errno)),
        }

        while let Ok(Some(signal)) = signals.read_signal() {
            // Every process of the node gets the stop signal, so it is not forwarded.
            this.is_terminating |= signal.ssi_signo == stop as u32;
        }

        // Reap first, so that an earlier crash is not attributed to the next request.
        this.reap()?;
        if fds.get(1).and_then(PollFd::any) == Some(true) {
            let mut buffer = [0; 4096];
            match nix::unistd::read(&stdin, &mut buffer).map_err(cannot("read a request"))? {
                0 => has_input = false,
                length => lines.push(&buffer[..length]),
            }
            while let Ok(Some(line)) = lines.next_frame() {
                this.execute(serde_json::from_slice(line).map_err(cannot("parse a request"))?);
            }
        }
    }
}

impl Supervisor<'_> {
    fn start_wanted(&mut self) -> Result<(), ExitCause> {
        if self.is_terminating {
            let is_over = self.slots.iter().all(|slot| slot.pid.is_none());
            return if is_over { Err(ExitCause::Terminated(self.main_status)) } else { Ok(()) };
        }
        for (at, slot) in self.slots.iter_mut().enumerate() {
            if slot.is_wanted && slot.pid.is_none() && slot.victims.is_empty() {
                let pid = start(slot.process)?;
                slot.pid = Some(pid);
                if at == 0 {
                    report(&Report::MainStarted(pid.as_raw()));
                }
            }
        }
        Ok(())
    }

    fn reap(&mut self) -> Result<(), ExitCause> {
        while let Ok(Some((pid, status))) = wait(WaitOptions::NOHANG | WaitOptions::UNTRACED) {
            let pid = Some(Pid::from_raw(pid.as_raw_nonzero().get()));
            let Some(at) = self.slots.iter().position(|slot| slot.pid == pid) else { continue };
            let slot = &mut self.slots[at];
            if status.stopped() {
                slot.confirm(Operation::Stop);
                continue;
            }
            slot.pid = None;
            let status = ExitStatus::from(std::process::ExitStatus::from_raw(status.as_raw()));
            let sigkill = ExitStatus::Signal { signal: Signal::SIGKILL as i32, core: false };
            if status == sigkill && !slot.victims.is_empty() {
                slot.confirm(Operation::Kill);
            } else if !self.is_terminating {
                return Err(ExitCause::Process { name: slot.process.name.clone(), status });
            }
            slot.unconfirmed.clear();
            if (at == 0 || !is_orderly(status)) && is_orderly(self.main_status) {
                self.main_status = status;
            }
        }
        for slot in &mut self.slots {
            slot.victims.retain(|victim| kill(*victim, None).is_ok());
        }
        Ok(())
    }

    /// Whether a process is beyond the reach of every slot's signals, which cover its descendants
    /// and its process group. Nothing says whose it is.
    fn has_daemon(&self) -> bool {
        if !is_own_proc() {
            return false;
        }
        let slots = BTreeSet::from_iter(self.slots.iter().filter_map(|it| it.pid).map(Pid::as_raw));
        let victims = BTreeSet::from_iter(self.slots.iter().flat_map(|it| &it.victims));

        // Parents are listed before their children.
        let mut in_trees = slots.clone();
        for process in descendants_of(getpid().as_raw()) {
            if in_trees.contains(&process.parent) {
                in_trees.insert(process.pid);
            }
            let is_reached = in_trees.contains(&process.pid) || slots.contains(&process.group);
            let is_victim = [process.pid, -process.group]
                .iter()
                .any(|id| victims.contains(&Pid::from_raw(*id)));
            if process.is_alive() && !is_reached && !is_victim {
                return true;
            }
        }
        false
    }

    fn execute(&mut self, request: Request) {
        let may_miss = self.checks_daemons && request.id.is_some() && self.has_daemon();
        let named = |slot: &&mut Slot<'_>| slot.process.name == request.process;
        let Some(slot) = self.slots.iter_mut().find(named) else { return };
        let operation = request.operation;
        if matches!(operation, Operation::Kill | Operation::Start) {
            slot.is_wanted = operation == Operation::Start;
        }
        let Some(pid) = slot.pid.filter(|_| slot.victims.is_empty()) else { return };
        if may_miss {
            eprintln!(
                "whitewater: the fault on {} does not count, because a daemon may have escaped it; \
                 each of a node's processes must stay in the foreground",
                request.process
            );
        } else {
            slot.unconfirmed.extend(request.id.map(|_| request));
        }

        match operation {
            Operation::Start => {}
            Operation::Kill => {
                // Stop all processes first, so that none can fork or react to another's death.
                slot.victims = signal_family(pid, Signal::SIGSTOP);
                let mut victims = Vec::from_iter(&slot.victims);
                if self.checks_daemons {
                    // A parent's death would wake its children's process group with SIGHUP.
                    victims.reverse();
                }
                for victim in victims {
                    let _ = kill(*victim, Signal::SIGKILL);
                }
            }
            Operation::Stop => {
                signal_family(pid, Signal::SIGSTOP);
                // The tracer deschedules the process at once, but wait(2) does not report a stop,
                // so confirm the request here.
                if self.is_traced {
                    slot.confirm(Operation::Stop);
                }
            }
            Operation::Continue => {
                signal_family(pid, Signal::SIGCONT);
                slot.unconfirmed.clear();
            }
        }
    }
}

impl Slot<'_> {
    fn confirm(&mut self, operation: Operation) {
        for request in self.unconfirmed.extract_if(.., |it| it.operation == operation) {
            report(&Report::Done(request));
        }
    }
}

fn start(process: &Process) -> Result<Pid, ExitCause> {
    let mut command = command(&process.command);
    command.envs(&process.env).stdin(Stdio::null()).stdout(io::stderr()).process_group(0);
    // SAFETY: the closure makes one system call, in the child of a single-threaded process.
    unsafe { command.pre_exec(|| Ok(SigSet::empty().thread_set_mask()?)) };
    Ok(Pid::from_raw(spawn(&mut command)?.id().cast_signed()))
}

/// Signals a child's process group, and the descendants that have left the group. Returns the
/// targets as kill(2) arguments, in which a negative pid is a process group.
fn signal_family(child: Pid, signal: Signal) -> BTreeSet<Pid> {
    let is_own_proc = is_own_proc();
    let group = Pid::from_raw(-child.as_raw());
    let mut signalled = BTreeSet::from([group]);
    let _ = kill(group, signal);
    let mut may_have_more = is_own_proc;
    while may_have_more {
        may_have_more = false;
        for process in descendants_of(child.as_raw()) {
            let pid = Pid::from_raw(process.pid);
            if process.group != child.as_raw() && signalled.insert(pid) {
                let _ = kill(pid, signal);
                // The process may have forked before it stopped, so scan again.
                may_have_more = signal == Signal::SIGSTOP;
            }
        }
    }
    signalled
}

/// In some containers /proc shows the pids of an outer namespace.
fn is_own_proc() -> bool {
    std::fs::read_link("/proc/self").is_ok_and(|link| link.as_os_str() == &*getpid().to_string())
}

fn report(report: &Report) {
    let line = serde_json::to_string(report).expect("a report is JSON") + "\n";
    // The write fails only if the harness has exited, and then the node is about to be killed.
    let _ = io::stdout().write_all(line.as_bytes());
}
