//! Online checking of a queue with unique values. [`crate::fifo::settle()`] chooses the operations
//! to discard.

use super::part::Part;
use super::settled::Settled;
use super::ways::Begins;
use crate::fifo;
use crate::model::{ModelError, ModelSpec};
use crate::models::{Lasting, Queue};

/// Settles a queue's buffer. `None` if the unique-values algorithm cannot decide.
pub(super) fn settle(spec: &ModelSpec, part: &Part) -> Result<Option<Settled>, ModelError> {
    let mut queue = Queue::new(spec.init.as_ref())?;
    let calls = part.calls(&mut queue)?;
    let initial = queue.initial_numbers();
    Ok(match fifo::settle(&calls, queue.values(), initial, part.horizon_number()) {
        fifo::Settled::Undecided => None,
        fifo::Settled::Contradiction => Some(Settled::Contradiction),
        fifo::Settled::Over { calls: over, initial: gone } => {
            let left = initial.iter().zip(gone).filter(|(_, gone)| !gone);
            let left = left.map(|(&value, _)| value).collect();
            // Completed operations that encode to no call are discarded.
            let mut keep = vec![false; part.operations().len()];
            for (call, is_over) in calls.iter().zip(over) {
                keep[call.source as usize] = !is_over;
            }
            queue
                .as_initial(&left)
                .map(|init| Settled::Forgets { begins: Begins::With(init), keep })
        }
    })
}
