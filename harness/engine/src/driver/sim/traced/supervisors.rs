//! Handles reports from the supervisors of nodes that run under ptrace.
//!
//! A *supervisor* is a process of the harness inside a node, and the parent of the node's processes
//! if it has several. It confirms the signals of faults on single processes. It also names the main
//! process, which `whitewater debug` needs to know.

use cluster::host::guardian::descendants_of;
use cluster::host::supervisor::Report;

use super::machine::Traced;
use crate::coordinator::event::Event;
use crate::driver::sim::event_loop::Driver as _;
use crate::driver::supervised;

impl Traced {
    pub(super) fn take_reports(&mut self, program: usize, output: &[u8]) {
        let Some(at) = self.nodes.iter().position(|it| it.program == Some(program)) else { return };
        for report in supervised::reports(output) {
            match report {
                Report::MainStarted(pid) => {
                    self.nodes[at].main_pid = Some(pid);
                    self.machine.set_main_process(at, pid.cast_unsigned());
                }
                Report::Done(request) => {
                    self.dispatch(Event::Supervised { node: self.nodes[at].id.clone(), request });
                }
            }
        }
    }

    /// The main process of the inspected node and its descendants, if the node has several.
    pub(super) fn main_family(&self, processes: &[i32]) -> Vec<i32> {
        let wanted = self.inspected.and_then(|at| self.nodes[at].main_pid);
        let main = processes.iter().find(|pid| wanted.is_some() && innermost_pid(**pid) == wanted);
        let family = |pid: &i32| descendants_of(*pid).into_iter().map(|it| it.pid).chain([*pid]);
        main.into_iter().flat_map(family).collect()
    }
}

/// The pid of a process in its own PID namespace.
fn innermost_pid(pid: i32) -> Option<i32> {
    let status = std::fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    let pids = status.lines().find_map(|line| line.strip_prefix("NSpid:"))?;
    pids.split_whitespace().last()?.parse().ok()
}
