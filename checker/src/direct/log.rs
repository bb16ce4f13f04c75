//! Logs: earliest-deadline-first scheduling, in O(n log n) plus the size of the reads.
//!
//! The algorithm is ours. It fills the log index by index. If an append returned the index, that
//! append is chosen. Otherwise the candidates are the open appends of the value that the longest
//! read has at this index, or all open appends if that read is too short. The candidate that
//! completes first is chosen.
//!
//! Invariant: if a linearization exists, some linearization starts with the choices so far, because
//! any other candidate can be swapped with the chosen one.

use std::collections::BTreeSet;

use crate::model::Call;
use crate::models::{Chain, Log, LogOp};
use crate::witness;

/// A linearization, or `None` if there is none. The index of an indeterminate append is ignored.
pub(super) fn order(log: &Log, initial: &Chain, mut calls: Vec<Call<LogOp>>) -> Option<Vec<u32>> {
    for call in calls.iter_mut().filter(|call| !call.required) {
        if let LogOp::Append(_, index) = &mut call.op {
            *index = None;
        }
    }
    witness::order_from(log, initial.clone(), &calls, &appends(initial.len(), &calls)?)
}

/// The order of the appends to a log of `start` entries.
fn appends(start: usize, calls: &[Call<LogOp>]) -> Option<Vec<u32>> {
    let mut owners = vec![None; calls.len() + 1];
    // `deadlines[n]` is the position by which `n` appends must have taken effect.
    let mut deadlines = vec![u32::MAX; calls.len() + 2];
    let mut longest: &[u32] = &[];
    let mut unindexed = Vec::new();
    for (index, call) in (0_u32..).zip(calls) {
        let count = match &call.op {
            LogOp::Append(value, None) => {
                unindexed.push((index, *value, call));
                continue;
            }
            LogOp::Append(_, Some(at)) => {
                let slot = usize::try_from(*at).ok()?.checked_sub(start)?;
                *owners.get_mut(slot)? = Some(index);
                slot + 1
            }
            LogOp::Read(items, _) => {
                longest = if items.len() > longest.len() { items } else { longest };
                items.len().checked_sub(start)?
            }
        };
        deadlines[count] = call.until.min(*deadlines.get(count)?);
    }

    for count in (1..deadlines.len()).rev() {
        deadlines[count - 1] = deadlines[count - 1].min(deadlines[count]);
    }

    let mut unindexed = unindexed.into_iter().peekable();
    let (mut open, mut by_value) = (BTreeSet::<(u32, u32, u32)>::new(), BTreeSet::new());
    let mut order = Vec::new();
    for (slot, owner) in owners.into_iter().enumerate() {
        if let Some(owner) = owner {
            order.push(owner);
            continue;
        }

        let mut deadline = open.first().map_or(u32::MAX, |first| first.0).min(deadlines[slot + 1]);
        while let Some((index, value, call)) = unindexed.next_if(|next| next.2.invoked < deadline) {
            open.insert((call.until, value, index));
            by_value.insert((value, call.until, index));
            deadline = deadline.min(call.until);
        }
        if deadline == u32::MAX {
            break;
        }

        let wanted = longest.get(start + slot).copied().unwrap_or(open.first()?.1);
        let &(value, until, index) =
            by_value.range((wanted, 0, 0)..).next().filter(|next| next.0 == wanted)?;
        open.remove(&(until, value, index));
        by_value.remove(&(value, until, index));
        order.push(index);
    }

    Some(order)
}
