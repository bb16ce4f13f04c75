//! Online checking of a queue with unique values. [`crate::fifo::settle()`] chooses the operations
//! to discard.

use super::buffer::Buffer;
use super::frontier::SavedStart;
use super::settled::Settled;
use crate::fifo;
use crate::model::{ModelError, ModelSpec};
use crate::models::{Queue, Resumable};

/// Settles a queue's buffer. `None` if the unique-values algorithm cannot decide.
pub(super) fn settle(spec: &ModelSpec, buffer: &Buffer) -> Result<Option<Settled>, ModelError> {
    let mut queue = Queue::new(spec.init.as_ref())?;
    let calls = buffer.calls(&mut queue)?;
    let initial = queue.initial_numbers();
    Ok(match fifo::settle(&calls, queue.values(), initial, buffer.relative_horizon()) {
        fifo::Settled::Undecided => None,
        fifo::Settled::Contradiction => Some(Settled::Contradiction),
        fifo::Settled::Discard { calls: over, initial: gone } => {
            let left = initial.iter().zip(gone).filter(|(_, gone)| !gone);
            let left = left.map(|(&value, _)| value).collect();
            // Completed operations that encode to no call are discarded.
            let mut keep = vec![false; buffer.operations().len()];
            for (call, is_obsolete) in calls.iter().zip(over) {
                keep[call.source as usize] = !is_obsolete;
            }
            queue
                .as_initial(&left)
                .map(|init| Settled::Discard { start_state: SavedStart::State(init), keep })
        }
    })
}
