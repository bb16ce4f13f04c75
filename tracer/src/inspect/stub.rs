//! The settings of a gdb stub, and its first stop.

use std::os::unix::net::UnixListener;
use std::path::PathBuf;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, mpsc};

use crate::time::Nanos;

/// A thread's id in the remote protocol, divided by this, is its node's number.
pub const THREAD_IDS_PER_NODE: usize = 1_000_000;

/// The settings of a stub.
pub struct StubOptions {
    /// Accepts one connection, at the first stop.
    pub listener: UnixListener,
    /// The names of the first hosts, whose processes gdb may see.
    pub nodes: Vec<String>,
    /// Restricts gdb to the inspected host.
    pub is_one_node: bool,
    /// A node's server is a process that listens on a TCP port. From this time on, it is any process
    /// of a node without such ports. With 0, ports are ignored.
    pub serving_since: Nanos,
    /// The session ends after this time.
    pub until: Nanos,
    /// At each stop, this is a symbolic link to the root directory of a live process.
    pub root_link: PathBuf,
    /// Receives the first stop. No machine runs until gdb has connected.
    pub origin: mpsc::Sender<Origin>,
    /// Tells the user about a refusal or a limit.
    pub note: fn(&str),
    /// Ends the session when it is set.
    pub cancelled: Arc<AtomicBool>,
}

/// The first stop of a session.
#[derive(Clone, Debug)]
pub struct Origin {
    /// Virtual time.
    pub time: Nanos,
    /// The host of the selected thread.
    pub host: usize,
    /// The process of that thread, in the tracer's PID namespace.
    pub pid: i32,
    /// All processes of that host.
    pub pids: Vec<i32>,
    /// The syscall or signal that matched.
    pub before: Option<String>,
}
