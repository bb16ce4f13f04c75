//! Records the threads and goroutines that stay stuck, grouped by function.
//!
//! A timeout shows that a node hangs, but not where. The tracer samples the stacks, and only tasks
//! that were stuck at every sample are kept. The judge names a hang by them, which tells different
//! hangs apart.

use cluster::manifest::Stack;
use protocol::NodeId;
use tracer::TraceError;
use tracer::hang::{Frame, Obstacle, Task};

use super::machine::Traced;
use crate::coordinator::event::Event;

/// The groups that are kept of each node, and the frames of each group.
const STACKS_MAX: usize = 12;
const FRAMES_MAX: usize = 12;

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

    pub(super) fn record_stacks(&mut self) {
        let mut stacks = Vec::new();
        for node in &mut self.nodes {
            let may_be_stuck = node.blocked.as_ref().is_none_or(|it| !it.is_empty());
            let program = node.program.filter(|_| may_be_stuck);
            let mut tasks = program.map(|it| self.machine.blocked_tasks(it)).unwrap_or_default();
            if let Some(earlier) = &mut node.blocked {
                earlier.sort_by_key(|it| it.id);
                tasks.retain_mut(|task| {
                    earlier
                        .binary_search_by_key(&task.id, |it| it.id)
                        .is_ok_and(|at| has_stayed(task, &earlier[at]))
                });
            }

            stacks.extend(grouped(&node.id, &tasks));
            node.blocked = Some(tasks);
        }
        self.sim.records.write(|recorder| recorder.update(|it| it.internal.stacks = stacks));
    }
}

/// A spinning task keeps only the functions that it has not left.
fn has_stayed(task: &mut Task, earlier: &Task) -> bool {
    if [task.obstacle, earlier.obstacle] != [Obstacle::Spin; 2] {
        return task.obstacle == earlier.obstacle && task.frames == earlier.frames;
    }

    let both = task.frames.iter().rev().zip(earlier.frames.iter().rev());
    let shared = both.take_while(|(one, other)| one.function == other.function).count();
    task.frames.drain(..task.frames.len() - shared);
    true
}

fn grouped(node: &NodeId, tasks: &[Task]) -> Vec<Stack> {
    let function = |frames: &[Frame]| frames.first().map(|it| it.function.clone());
    let mut stacks: Vec<Stack> = Vec::new();
    for Task { obstacle, is_goroutine, lock, frames, .. } in tasks {
        let is_same =
            |it: &&mut Stack| it.obstacle == *obstacle && function(&it.frames) == function(frames);
        match stacks.iter_mut().find(is_same) {
            Some(stack) => stack.count += 1,
            None => stacks.push(Stack {
                node: node.clone(),
                obstacle: *obstacle,
                count: 1,
                are_goroutines: *is_goroutine,
                lock: *lock,
                frames: frames.iter().take(FRAMES_MAX).cloned().collect(),
            }),
        }
    }

    stacks.truncate(STACKS_MAX);
    stacks
}
