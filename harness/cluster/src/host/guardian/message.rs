//! The protocol between harness and guardian: one JSON object per line, in both directions.

use std::collections::BTreeMap;
use std::fmt;
use std::os::unix::process::ExitStatusExt as _;
use std::path::PathBuf;
use std::str::FromStr;

use protocol::NodeId;
use serde::{Deserialize, Serialize};

use crate::time::ClockSetting;

use crate::host::stop_signal::StopSignal;

/// How the guardian ensures that no process outlives it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Mode {
    /// The guardian is init of a pid namespace, so the kernel kills all processes inside when the
    /// guardian exits.
    Namespace,
    /// The guardian is a subreaper: orphans are reparented to it, and it kills them.
    Subreaper,
}

/// A request from the harness.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuardianCommand {
    /// Starts a node; answered with `Started` or `StartFailed`.
    Start(StartNode),
    /// Signals a node and all its descendants. Answered with `Stopped`, `Continued` or `Exited`
    /// once the kernel confirms it, or with `SignalFailed`. If a continue overtakes a stop, only
    /// the continue is answered.
    Signal {
        node: NodeId,
        /// The target incarnation, so that a late signal never hits its successor.
        incarnation: u32,
        signal: NodeSignal,
    },
    /// Sets the clocks of a node that was started with [`StartNode::sets_clocks`]. The setting
    /// applies to its current and future processes, across restarts, until the next `SetClock`.
    /// Answered with `ClockSet` or `ClockFailed`.
    SetClock { node: NodeId, clock: ClockSetting },
    /// Removes a directory tree after all the guardian's descendants have exited. This frees a
    /// run's tmpfs storage even if the harness is killed. Not answered.
    RemoveAtEnd {
        /// An absolute path.
        directory: PathBuf,
    },
    /// Kills all descendants, reports their exits, and exits.
    Shutdown,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct StartNode {
    pub node: NodeId,
    /// 0 for the node's first start; incremented by each restart.
    pub incarnation: u32,
    /// An absolute path, or a name to look up in `PATH`.
    pub program: PathBuf,
    /// Excludes `argv[0]`.
    pub args: Vec<String>,
    /// Added to the inherited environment.
    pub env: BTreeMap<String, String>,
    pub cwd: PathBuf,
    /// Stderr is appended to this file, and so is stdout unless `is_piped`. Created if absent.
    pub log_path: PathBuf,
    /// Whether the command carries two descriptors, which become the node's stdin and stdout. Set
    /// by [`super::Guardian::start_piped`].
    #[serde(default)]
    pub is_piped: bool,
    /// Set if the node runs in its own network namespace. The command then carries the namespace's
    /// descriptor, after the descriptors of the pipes.
    #[serde(default)]
    pub network: Option<NodeNetwork>,
    /// Whether the node's clock calls are intercepted, as `SetClock` requires.
    #[serde(default)]
    pub sets_clocks: bool,
    /// The signal of [`NodeSignal::Terminate`].
    #[serde(default)]
    pub stop_signal: StopSignal,
    /// Whether its calls that set user and group ids are intercepted, as in a container.
    #[serde(default)]
    pub switches_users: bool,
    /// The file to provide as the library of the Antithesis SDKs.
    #[serde(default)]
    pub sdk_library: Option<PathBuf>,
}

/// The configuration of a node's network namespace.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeNetwork {
    /// The file to mount as `/etc/hosts`.
    pub hosts: PathBuf,
}

/// A signal for a running node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum NodeSignal {
    /// SIGKILL to the node and all its descendants.
    Kill,
    /// SIGSTOP to the node and all its descendants.
    Stop,
    /// SIGCONT to the node and all its descendants.
    Continue,
    /// The node's stop signal, to the node and all its descendants: a graceful shutdown. The node
    /// then exits with the last of them.
    Terminate,
}

/// A process's wait status.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case", tag = "how")]
pub enum ExitStatus {
    Code {
        /// 0 to 255.
        code: i32,
    },
    Signal {
        signal: i32,
        /// Whether the process dumped core.
        core: bool,
    },
}

/// The exit of a node and all its descendants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Exited {
    pub node: NodeId,
    pub incarnation: u32,
    /// The pid in the guardian's namespace.
    pub pid: i32,
    pub status: ExitStatus,
    /// Whether the harness caused the exit: death by SIGKILL after `Kill` or `Shutdown`, or any
    /// exit after `Terminate`. An exit code after `Kill` does not count: a process cannot call
    /// exit(2) after SIGKILL, so it was already exiting.
    pub by_us: bool,
    /// Whether `Kill` followed `Terminate`, and found the process that had listened on a TCP port.
    /// Without a listener, the main process counts.
    pub was_server_killed: bool,
    /// The descendants that were killed with the node or after its exit.
    pub descendants_killed: u32,
    /// The descendants that still existed `LINGER_MAX` after SIGKILL, because they are in
    /// uninterruptible sleep or belong to another user.
    pub descendants_lingering: u32,
}

/// A report from the guardian.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum GuardianEvent {
    /// The guardian accepts commands. Always the first event.
    Ready {
        mode: Mode,
        /// The guardian's pid in the harness's namespace.
        host_pid: i32,
        /// Why the guardian fell back to subreaper mode, or empty.
        note: String,
    },
    /// The kernel denied the requested mode, and the guardian exits. [`super::Guardian::spawn`]
    /// consumes this event, and falls back or fails.
    Refused { why: String },
    /// A node has executed its program.
    Started {
        node: NodeId,
        incarnation: u32,
        /// The pid in the guardian's namespace.
        pid: i32,
        /// The pid in the harness's namespace, if known.
        host_pid: Option<i32>,
    },
    /// A node could not be spawned.
    StartFailed { node: NodeId, incarnation: u32, why: String },
    /// A node's main process is stopped. If the harness requested that, so are all its processes.
    Stopped {
        node: NodeId,
        incarnation: u32,
        /// Its state in `/proc/<pid>/stat`: usually `T`.
        state: char,
        /// Whether the harness requested the stop.
        by_us: bool,
        /// The number of descendants that were also signalled.
        descendants: u32,
    },
    /// A node's process has resumed, or was not stopped.
    Continued {
        node: NodeId,
        incarnation: u32,
        /// Its state in `/proc/<pid>/stat`: anything but `T`.
        state: char,
        /// Whether the harness requested the SIGCONT.
        by_us: bool,
    },
    /// The setting applies to all running processes of the node.
    ClockSet { node: NodeId, clock: ClockSetting },
    /// Some process of the node reads clocks that the guardian does not control.
    ClockFailed { node: NodeId },
    /// A node has exited, and has been reaped.
    Exited(Exited),
    /// A signal could not be sent, or had no effect.
    SignalFailed { node: NodeId, incarnation: u32, signal: NodeSignal, why: String },
    /// The guardian could not parse a command.
    BadCommand { why: String },
    /// The answer to `Shutdown`, once the guardian has no children. The last event.
    Finished {
        /// The number of killed processes that belonged to no running node.
        orphans_killed: u32,
        /// The CPU time of all processes that it has started.
        cpu_ms: u64,
    },
    /// The guardian died unexpectedly, and the harness has swept up its descendants. The last
    /// event.
    Died {
        /// The guardian's exit status, preceded by the protocol error if there was one.
        why: String,
        /// The number of processes that the sweep killed.
        swept: u32,
        /// The number of processes that survived the sweep.
        lingering: u32,
    },
}

impl From<std::process::ExitStatus> for ExitStatus {
    fn from(status: std::process::ExitStatus) -> Self {
        match status.signal() {
            Some(signal) => ExitStatus::Signal { signal, core: status.core_dumped() },
            None => ExitStatus::Code { code: status.code().unwrap_or_default() },
        }
    }
}

impl fmt::Display for Mode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Mode::Namespace => "namespace",
            Mode::Subreaper => "subreaper",
        })
    }
}

impl FromStr for Mode {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "namespace" => Ok(Mode::Namespace),
            "subreaper" => Ok(Mode::Subreaper),
            _ => Err(format!("`{text}` is not a guardian mode; use `namespace` or `subreaper`")),
        }
    }
}

impl fmt::Display for NodeSignal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            NodeSignal::Kill => "kill",
            NodeSignal::Stop => "stop",
            NodeSignal::Continue => "continue",
            NodeSignal::Terminate => "terminate",
        })
    }
}

impl fmt::Display for ExitStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            ExitStatus::Code { code } => write!(f, "exit code {code}"),
            ExitStatus::Signal { signal, core } => {
                match nix::sys::signal::Signal::try_from(signal) {
                    Ok(known) => write!(f, "{known}")?,
                    Err(_) => write!(f, "signal {signal}")?,
                }
                if core { f.write_str(" (core dumped)") } else { Ok(()) }
            }
        }
    }
}
