//! Follows and stops a node's processes for `whitewater debug`, in protocol lockstep.
//!
//! These nodes do not normally run under ptrace. If the request needs a node's syscalls, a follower
//! is attached to its processes. At the requested place they get SIGSTOP, so that a debugger can
//! attach.

use std::time::{Duration, Instant};

use cluster::host::guardian::{Process, descendants_of};
use rustix::process::Signal;
use tracer::inspect::{Follower, Request};

use super::limits;
use super::machine::{Inspection, Lockstep};
use crate::coordinator::event::Nanos;
use crate::driver::sim::freeze::Stopped;

const POLL_INTERVAL: Duration = Duration::from_micros(100);
/// How long a node may take from its answer to its next `read`.
const SETTLE: Duration = Duration::from_millis(200);

impl Inspection {
    pub(super) fn new(node: usize, request: Request) -> Inspection {
        Inspection { node, request, is_due: false, follower: None, failure: None }
    }
}

impl Lockstep {
    /// Attributes the node's next syscalls to its step at `at`.
    pub(super) fn follow_step(&mut self, node: usize, at: Nanos) {
        let Some(mut inspection) = self.inspection.take_if(|it| it.node == node) else { return };
        let incarnation = self.nodes[node].incarnation;
        let follows = inspection.request.follows(at) && self.nodes[node].pipe.is_some();
        inspection.follower.take_if(|it| !follows || it.0 != incarnation);
        if let Some((_, processes, follower)) = &inspection.follower {
            settle(processes);
            follower.set_time(at);
        } else if follows {
            let attached = self.processes(node).and_then(|processes| {
                settle(&processes);
                let pids = processes.iter().map(|it| it.pid).collect();
                let follower = Follower::attach(pids, inspection.request.clone(), at);
                let follower =
                    follower.map_err(|error| format!("cannot trace the node: {error}"))?;
                inspection.follower = Some((incarnation, processes, follower));
                Ok(())
            });
            inspection.failure = attached.err();
        }
        self.inspection = Some(inspection);
    }

    pub(super) fn stop_if_due(&mut self) -> Result<Option<Stopped>, String> {
        let Some(inspection) = &mut self.inspection else { return Ok(None) };
        inspection.failure.take().map_or(Ok(()), Err)?;
        let hit = inspection.follower.as_ref().and_then(|it| it.2.hit());
        if !inspection.is_due && hit.is_none() {
            return Ok(None);
        }
        let node = inspection.node;
        let processes = self.processes(node)?;
        settle(&processes);
        self.inspection = None;
        for process in &processes {
            process
                .signal(Signal::STOP)
                .map_err(|error| format!("cannot stop the node: {error}"))?;
        }
        Ok(Some(Stopped {
            processes: processes.iter().map(|it| it.pid).collect(),
            main: Vec::new(),
            hit,
        }))
    }

    /// The node's processes, parents first.
    fn processes(&mut self, node: usize) -> Result<Vec<Process>, String> {
        let key = (self.nodes[node].id.clone(), self.nodes[node].incarnation);
        let began = Instant::now();
        while began.elapsed() < limits::INIT_TIMEOUT {
            self.drain_guardian();
            if self.nodes[node].pipe.is_none()
                || self.exits.contains_key(&key)
                || self.start_failures.contains_key(&key)
            {
                return Ok(Vec::new());
            }
            match self.host_pids.get(&key) {
                Some(&Some(pid)) => {
                    let all = Process::read(pid).into_iter().chain(descendants_of(pid));
                    return Ok(all.filter(Process::is_alive).collect());
                }
                Some(None) => break,
                None => std::thread::sleep(POLL_INTERVAL),
            }
        }
        Err(format!("the process id of {} is unknown", key.0))
    }
}

/// Waits until the processes block.
fn settle(processes: &[Process]) {
    let began = Instant::now();
    let runs =
        |it: &Process| Process::read(it.pid).is_some_and(|now| matches!(now.state, 'R' | 't'));
    while processes.iter().any(runs) && began.elapsed() < SETTLE {
        std::thread::sleep(POLL_INTERVAL);
    }
}
