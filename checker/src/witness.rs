//! Witness replay: validates a claimed order, such as the apply order from a trace.
//!
//! State-changing calls are applied in the claimed order. Each observer goes into the first gap
//! between them that real time allows and whose state matches its result; this greedy choice leaves
//! later observers the most gaps. An order is returned only if it respects real time and every
//! result, so the claim need not be trusted. A failure proves nothing, since the claim may be
//! wrong.
//!
//! Each gap costs one step per waiting observer, so the time is linear for bounded concurrency.

use crate::model::{Call, Effect, Model};

/// A linearization that follows `claimed`, a list of distinct calls. Observers in `claimed` are
/// ignored.
pub(crate) fn order<M: Model>(
    model: &M,
    calls: &[Call<M::Op>],
    claimed: &[u32],
) -> Option<Vec<u32>> {
    order_from(model, model.initial(), calls, claimed)
}

/// Like [`order`], starting in `state`.
pub(crate) fn order_from<M: Model>(
    model: &M,
    mut state: M::State,
    calls: &[Call<M::Op>],
    claimed: &[u32],
) -> Option<Vec<u32>> {
    let call = |index: u32| &calls[index as usize];
    let observes = |index: u32| model.effect(&call(index).op) == Effect::Observe;
    let mut is_placed = vec![false; calls.len()];
    let changing: Vec<u32> = claimed.iter().copied().filter(|&index| !observes(index)).collect();

    // For each gap, the earliest completion among the claimed calls after it.
    let mut later_deadline = vec![u32::MAX; changing.len() + 1];
    for (gap, &index) in changing.iter().enumerate().rev() {
        later_deadline[gap] = later_deadline[gap + 1].min(deadline(call(index)));
    }

    let mut waiting: Vec<u32> =
        (0..calls.len() as u32).filter(|&index| observes(index) && call(index).required).collect();
    // Reversed, so that `pop` yields the earliest invocation.
    waiting.reverse();

    let mut ready: Vec<u32> = Vec::new();
    let mut last_invocation = 0;
    let mut order = Vec::with_capacity(calls.len());
    for (gap, &later_deadline) in later_deadline.iter().enumerate() {
        // An observer may enter this gap unless a later claimed call precedes it in real time.
        while let Some(&index) = waiting.last()
            && call(index).invoked < later_deadline
        {
            ready.push(index);
            waiting.pop();
        }

        // `ready` is sorted by invocation, so one pass suffices. An observer that must wait blocks
        // all observers that were invoked after it completed.
        let mut blocked_after = u32::MAX;
        ready.retain(|&index| {
            let fits = call(index).invoked <= blocked_after
                && model.step(&state, &call(index).op).is_some();
            if fits {
                order.push(index);
                is_placed[index as usize] = true;
                last_invocation = last_invocation.max(call(index).invoked);
            } else {
                blocked_after = blocked_after.min(deadline(call(index)));
            }
            !fits
        });

        let Some(&index) = changing.get(gap) else { break };
        let next = call(index);
        last_invocation = last_invocation.max(next.invoked);
        let late = deadline(next) < last_invocation
            || ready.iter().any(|&index| deadline(call(index)) < last_invocation)
            || std::mem::replace(&mut is_placed[index as usize], true);
        if late {
            return None;
        }

        state = model.step(&state, &next.op)?;
        order.push(index);
    }

    let all = calls.iter().zip(is_placed).all(|(call, placed)| placed || !call.required);
    all.then_some(order)
}

/// The position by which a call must have taken effect.
fn deadline<Op>(call: &Call<Op>) -> u32 {
    if call.required { call.until } else { u32::MAX }
}
