//! Samples the threads and goroutines of traced nodes that seem stuck.

use std::time::Duration;

use tracer::TraceError;
use tracer::hang::Obstacle;

use super::machine::Traced;
use crate::coordinator::event::Event;
use crate::driver::stacks::{grouped, keep_stuck};

impl Traced {
    /// An endless loop in a node ends the run early. Any other error is the harness's.
    pub(super) fn explain_failure(&mut self, error: &TraceError) -> Event {
        if matches!(error, TraceError::Stuck { .. }) {
            self.nodes.iter_mut().for_each(|it| it.blocked = None);
            self.record_stacks();
            let mut tasks = self.nodes.iter().flat_map(|it| it.blocked.iter().flatten());
            if tasks.any(|it| it.obstacle == Obstacle::EndlessLoop) {
                return Event::Interrupted;
            }
        }
        Event::HarnessFailed(error.to_string())
    }

    /// The standard output of a stdio node carries its messages, so it can take no dump.
    pub(super) fn request_thread_dumps(&mut self) {
        for node in self.nodes.iter().filter(|_| self.stdio.is_none()) {
            let Some(program) = node.program else { continue };
            let pids = self.machine.process_ids(program);
            for pid in self.thread_dumps.prepare(
                &node.id,
                &pids,
                Duration::ZERO,
                &self.sim.launcher.run_dir,
                &mut self.sim.records,
            ) {
                self.machine.quit(program, pid);
            }
        }
    }

    pub(super) fn record_stacks(&mut self) {
        let mut stacks = Vec::new();
        for node in &mut self.nodes {
            let may_be_stuck = node.blocked.as_ref().is_none_or(|it| !it.is_empty());
            let program = node.program.filter(|_| may_be_stuck);
            let mut tasks = program.map_or_default(|it| self.machine.blocked_tasks(it));
            if let Some(earlier) = &mut node.blocked {
                keep_stuck(&mut tasks, earlier);
            }

            let mut all = [&tasks[..], &self.thread_dumps.blocked(&node.id)].concat();
            all.sort_by_key(|it| it.obstacle);
            stacks.extend(grouped(&node.id, &all));
            node.blocked = Some(tasks);
        }
        self.sim.records.write(|recorder| recorder.update(|it| it.internal.stacks = stacks));
    }
}
