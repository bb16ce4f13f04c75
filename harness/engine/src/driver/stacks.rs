//! Reduces samples of a node's threads to the stacks that a run records.
//!
//! A timeout shows that a node hangs, but not where. Only tasks that were stuck at every sample are
//! kept. The judge names a hang by them, which tells different hangs apart.

use cluster::manifest::Stack;
use protocol::NodeId;
use tracer::hang::{Frame, Obstacle, Task};

/// The groups that are kept of each node, and the frames of each group.
const STACKS_MAX: usize = 12;
pub(super) const FRAMES_MAX: usize = 12;

/// Keeps the tasks that an earlier sample found in the same place.
pub(super) fn keep_stuck(tasks: &mut Vec<Task>, earlier: &mut [Task]) {
    earlier.sort_by_key(|it| it.id);
    tasks.retain_mut(|task| {
        earlier
            .binary_search_by_key(&task.id, |it| it.id)
            .is_ok_and(|at| has_stayed(task, &earlier[at]))
    });
}

/// A task that spins, or goes on while it holds up others, keeps only the functions that it has not left.
fn has_stayed(task: &mut Task, earlier: &Task) -> bool {
    let holds_on = task.lock.is_none() && task.holder.is_some() && earlier.holder.is_some();
    if [task.obstacle, earlier.obstacle] != [Obstacle::Spin; 2] && !holds_on {
        return task.obstacle == earlier.obstacle && task.frames == earlier.frames;
    }

    let both = task.frames.iter().rev().zip(earlier.frames.iter().rev());
    let shared = both.take_while(|(one, other)| one.function == other.function).count();
    task.frames.drain(..task.frames.len() - shared);
    true
}

pub(super) fn grouped(node: &NodeId, tasks: &[Task]) -> Vec<Stack> {
    let function = |frames: &[Frame]| frames.first().map(|it| it.function.clone());
    let mut stacks: Vec<Stack> = Vec::new();
    for Task { obstacle, is_goroutine, lock, holder, frames, .. } in tasks {
        let is_same = |it: &&mut Stack| {
            (it.obstacle, &it.holder) == (*obstacle, holder)
                && function(&it.frames) == function(frames)
        };
        match stacks.iter_mut().find(is_same) {
            Some(stack) => stack.count += 1,
            None => stacks.push(Stack {
                node: node.clone(),
                obstacle: *obstacle,
                count: 1,
                are_goroutines: *is_goroutine,
                lock: *lock,
                holder: holder.clone(),
                frames: frames.iter().take(FRAMES_MAX).cloned().collect(),
            }),
        }
    }

    stacks.truncate(STACKS_MAX);
    stacks
}
