//! Signals all descendants of a process. For a node, that process is its reaper.
//!
//! Errors of single signals are ignored. Callers confirm the effect instead.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::process::{Process, ProcessId, descendants_of};

/// The limit on rescans for processes that were forked while a signal was being sent. A stopped
/// process cannot fork, so two or three rounds suffice in practice.
const ROUNDS_MAX: usize = 100;

/// How long the stop of a tree waits for its parents in all.
const PARENTS_TIMEOUT: Duration = Duration::from_millis(20);
const PARENT_POLL: Duration = Duration::from_micros(100);

/// The living descendants, parents first.
pub(super) fn living(ancestor: i32) -> Vec<Process> {
    descendants_of(ancestor).into_iter().filter(Process::is_alive).collect()
}

/// The descendants that listen on a TCP port. A child that has only inherited the socket is left out.
pub(super) fn listeners(ancestor: i32) -> Vec<ProcessId> {
    let mut seen = BTreeSet::new();
    let mut has_new_socket = |process: &Process| {
        process.listening_sockets().into_iter().filter(|it| seen.insert(*it)).count() > 0
    };
    living(ancestor).iter().filter(|it| has_new_socket(it)).map(Process::id).collect()
}

/// Sends a stop signal once. It spares the processes that a shutdown starts in response.
pub(super) fn terminate(ancestor: i32, signal: Signal) {
    for process in living(ancestor) {
        let _ = process.signal(signal);
    }
}

/// Sends SIGSTOP, and returns the processes that it was sent to.
pub(super) fn stop(ancestor: i32) -> Vec<Process> {
    stop_all(|| living(ancestor))
}

/// Sends SIGCONT, children first: a parent such as su(1) stops itself if it sees a stopped child.
pub(super) fn resume(ancestor: i32) {
    for process in living(ancestor).iter().rev() {
        let _ = process.signal(Signal::CONT);
    }
}

/// Sends SIGKILL, and returns the processes that it was sent to.
pub(super) fn kill(ancestor: i32) -> Vec<Process> {
    kill_all(|| living(ancestor))
}

/// Kills a child process and all its descendants.
pub fn kill_tree(pid: i32) {
    kill_all(|| {
        Process::read(pid).filter(Process::is_alive).into_iter().chain(living(pid)).collect()
    });
}

fn kill_all(scan: impl Fn() -> Vec<Process>) -> Vec<Process> {
    // Stop all processes first, so that none can fork or react to another's death.
    let mut victims = stop_all(scan);

    // Kill children before their parents. Otherwise the kernel sends SIGHUP and SIGCONT to each
    // newly orphaned process group that has stopped members; see _exit(2).
    victims.reverse();
    victims.retain(|process| process.signal(Signal::KILL).unwrap_or(false));
    victims
}

fn stop_all(scan: impl Fn() -> Vec<Process>) -> Vec<Process> {
    let deadline = Instant::now() + PARENTS_TIMEOUT;
    let mut signalled: Vec<Process> = Vec::new();

    for _ in 0..ROUNDS_MAX {
        let mut fresh = scan();
        fresh.retain(|process| signalled.iter().all(|known| known.id() != process.id()));
        if fresh.is_empty() {
            break;
        }

        for process in &fresh {
            let _ = process.signal(Signal::STOP);
            // A parent must stop before it can notice the stop of a child.
            let is_parent = fresh.iter().any(|other| other.parent == process.pid);
            while is_parent && process.is_running() && Instant::now() < deadline {
                std::thread::sleep(PARENT_POLL);
            }
        }
        signalled.extend(fresh);
    }
    signalled
}
