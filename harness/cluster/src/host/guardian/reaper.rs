//! The reaper: a subreaper between the guardian and one node.
//!
//! A process can leave its session, change its user and overwrite its environment, but it cannot
//! choose its ancestors. Orphans are reparented to the nearest subreaper, so a node's processes are
//! exactly the descendants of its reaper. The reaper exits once it has no children, which proves
//! that none of them is left.

use std::io;
use std::os::fd::{AsRawFd as _, RawFd};
use std::os::unix::net::UnixDatagram;
use std::os::unix::process::ExitStatusExt as _;

use nix::sys::prctl;
use nix::sys::signal::{SigSet, Signal};
use nix::unistd::{ForkResult, Pid, fork, getpid, getppid};
use rustix::process::{PidfdFlags, WaitOptions, pidfd_open, wait};
use serde::{Deserialize, Serialize};

use super::message::ExitStatus;
use super::{family, fds};
use crate::host::stop_signal::is_orderly;

/// A state change of the node's main process, or the end of an orphan. Each is one datagram to the guardian.
#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Report {
    /// Always the first report. `host_pid` is the pid in the harness's namespace.
    Forked {
        pid: i32,
        host_pid: Option<i32>,
    },
    Stopped,
    Continued,
    Exited(ExitStatus),
    /// A process whose parent had exited died of a signal that no shutdown explains.
    OrphanCrashed(ExitStatus),
}

impl Report {
    /// The next pending report on a non-blocking socket.
    pub(super) fn receive(socket: &UnixDatagram) -> Option<Report> {
        let mut buffer = [0; 256];
        let length = socket.recv(&mut buffer).ok()?;
        serde_json::from_slice(&buffer[..length]).ok()
    }

    fn send(&self, socket: &UnixDatagram) {
        // The send fails only if the guardian has exited.
        let _ = socket.send(&serde_json::to_vec(self).expect("a report is JSON"));
    }
}

/// Turns a child of the guardian into a reaper, and forks the node's main process. Returns only in
/// that process, with the reaper's pid. `host_proc` is the harness's `/proc`, in namespace mode.
pub(super) fn fork_main(
    guardian: Pid,
    reports: &UnixDatagram,
    host_proc: Option<RawFd>,
) -> io::Result<Pid> {
    SigSet::all().thread_set_mask()?;
    prctl::set_child_subreaper(true)?;
    // The guardian's death then wakes the reaper, as the exit of a child does.
    prctl::set_pdeathsig(Signal::SIGCHLD)?;

    let reaper = getpid();
    // SAFETY: this process is the forked child of the single-threaded guardian.
    let ForkResult::Parent { child: main } = (unsafe { fork() })? else { return Ok(reaper) };

    let pid = main.as_raw();
    let host_pid = host_proc.map_or(Some(pid), |host_proc| translate(pid, host_proc));
    Report::Forked { pid, host_pid }.send(reports);
    // Otherwise the readers of the node's pipes would never see EOF.
    let _ = fds::close_all_except(&[reports.as_raw_fd()]);

    reap(guardian, pid, reports);
    // SAFETY: _exit(2) takes no pointers. It skips the exit handlers, which are the guardian's.
    unsafe { nix::libc::_exit(0) }
}

/// Reaps children until none is left.
fn reap(guardian: Pid, main: i32, reports: &UnixDatagram) {
    let changes = WaitOptions::NOHANG | WaitOptions::UNTRACED | WaitOptions::CONTINUED;
    // After its exit, an orphan may get the same pid.
    let mut main = Some(main);

    while let Ok(change) = wait(changes) {
        match change {
            Some((pid, status)) if Some(pid.as_raw_pid()) != main => {
                if status.signaled() {
                    let status = std::process::ExitStatus::from_raw(status.as_raw()).into();
                    if !is_orderly(status) {
                        Report::OrphanCrashed(status).send(reports);
                    }
                }
            }
            Some((_, status)) if status.stopped() => Report::Stopped.send(reports),
            Some((_, status)) if status.continued() => Report::Continued.send(reports),
            Some((_, status)) => {
                main = None;
                let status = std::process::ExitStatus::from_raw(status.as_raw());
                Report::Exited(status.into()).send(reports);
            }
            None => {
                if getppid() != guardian {
                    family::kill(getpid().as_raw());
                }
                let _ = SigSet::from(Signal::SIGCHLD).wait();
            }
        }
    }
}

/// A pidfd's fdinfo shows the pid in the namespace of the procfs through which it is read.
fn translate(pid: i32, procfs: RawFd) -> Option<i32> {
    let pidfd = pidfd_open(rustix::process::Pid::from_raw(pid)?, PidfdFlags::empty()).ok()?;
    let path = format!("/proc/self/fd/{procfs}/self/fdinfo/{}", pidfd.as_raw_fd());
    let info = std::fs::read_to_string(path).ok()?;

    let line = info.lines().find_map(|line| line.strip_prefix("Pid:"))?;
    line.trim().parse().ok().filter(|&pid| pid > 0)
}
