//! Inputs and outputs of a machine.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::os::fd::OwnedFd;
use std::path::PathBuf;

use nix::libc;

use crate::network::packet::Packet;
use crate::network::udp::Datagram;

/// Identifies a started program. Programs are numbered from 0.
pub type ProcessId = usize;

/// A host of the machine.
#[derive(Clone, Debug)]
pub struct Host {
    /// Its hostname, listed in every host's `/etc/hosts`.
    pub name: String,
    /// Its IP address.
    pub address: IpAddr,
}

/// A program to start.
#[derive(Debug)]
pub struct Program {
    /// Its argv.
    pub command: Vec<String>,
    /// Its complete environment.
    pub environment: BTreeMap<String, String>,
    /// Its working directory, inside its mount namespace.
    pub directory: PathBuf,
    /// Bind mounts, as (source, target). Determinism requires the same target paths in every run.
    pub folders: Vec<(PathBuf, PathBuf)>,
    /// Its stdin, stdout and stderr.
    pub descriptors: [OwnedFd; 3],
    /// Whether a kill simulates power loss, discarding unsynced writes.
    pub forgets: bool,
    /// Whether its UDP traffic is routed to other hosts. All hosts must then share a /24.
    pub datagrams: bool,
    /// The read end of its stdout, to be reported as [`Output::Printed`].
    pub printed: Option<std::io::PipeReader>,
}

/// An event for the caller.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Output {
    /// A TCP packet to route.
    Packet(Packet),
    /// A UDP datagram to route.
    Datagram(Datagram),
    /// A program wrote to stdout.
    Printed(ProcessId, Vec<u8>),
    /// A program exited, or reached its injected crash point.
    Exited(ProcessId, Exit),
}

/// The signal that led to the end of a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Crash {
    /// The first fault from whose handler the process did not return, or else the fatal signal.
    /// It is 0 in a [`ChildCrash`] that has only an exit code.
    pub signal: i32,
    /// Whether a handler ran for that signal.
    pub was_handled: bool,
    /// The innermost function of the product at that signal, or its file if it has no symbol.
    pub place: String,
    /// Without a symbol: the offset of the instruction in that file.
    pub offset: Option<u64>,
    /// How the process ended.
    pub exit: Exit,
    /// The virtual time of its end.
    pub time: crate::time::Nanos,
}

/// The crash of a process other than the first of its program, or the non-zero exit of a server that
/// has written to stderr.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChildCrash {
    /// The name of its executable.
    pub executable: String,
    /// Whether it runs a server's code: it, or an ancestor with the same executable, is the
    /// program's first process or has listened on a TCP port. So does any process with the
    /// arguments of one that has listened. For shells and interpreters, only the arguments count.
    pub is_of_server: bool,
    /// Whether another process sent the signal.
    pub was_sent: bool,
    /// The signal. Its `place` is empty if no frame belongs to the product.
    pub crash: Crash,
    /// The end of what this process wrote to stderr, wherever that leads.
    pub stderr: String,
    /// The time from the last such write to its end.
    pub silence: crate::time::Nanos,
}

/// An exit status.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// Exited with this code.
    Code(i32),
    /// Killed by this signal.
    Signal(i32),
}

impl Exit {
    pub(crate) fn of(status: i32) -> Exit {
        match libc::WIFEXITED(status) {
            true => Exit::Code(libc::WEXITSTATUS(status)),
            false => Exit::Signal(libc::WTERMSIG(status)),
        }
    }
}
