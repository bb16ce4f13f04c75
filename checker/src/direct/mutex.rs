//! Locks: earliest-deadline-first scheduling, in O(n log n).
//!
//! The algorithm is ours. It changes the lock's state only when it reaches the completion of a call
//! that it has not yet linearized. Each such transition uses the open acquire or release that
//! completes first. Invariant: at each event, every linearization has made at least as many
//! transitions as this greedy order. If a transition is needed and no open call can make it, there
//! is thus no linearization.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use super::{Event, events};
use crate::model::Call;
use crate::models::MutexOp;

/// A linearization, or `None` if there is none.
pub(super) fn order(mut held: bool, calls: &[Call<MutexOp>]) -> Option<Vec<u32>> {
    // Open acquires and open releases.
    let mut transitions = [BinaryHeap::new(), BinaryHeap::new()];
    // Refused calls that observed the opposite of the current state, and wait for a transition.
    let mut waiting = Vec::new();
    let (mut order, mut is_placed) = (Vec::new(), vec![false; calls.len()]);
    for Event { call, completes, .. } in events(calls) {
        let Call { op, until, .. } = calls[call as usize];
        match op {
            _ if completes => {}
            MutexOp::Acquire => transitions[0].push(Reverse((until, call))),
            MutexOp::Release => transitions[1].push(Reverse((until, call))),
            MutexOp::Refused { held: seen } if seen != held => waiting.push(call),
            MutexOp::Refused { .. } => {
                is_placed[call as usize] = true;
                order.push(call);
            }
        }
        while completes && !is_placed[call as usize] {
            let Reverse((_, next)) = transitions[usize::from(held)].pop()?;
            held = !held;
            for placed in std::iter::once(next).chain(waiting.drain(..)) {
                is_placed[placed as usize] = true;
                order.push(placed);
            }
        }
    }
    Some(order)
}
