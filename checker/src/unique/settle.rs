//! Garbage collection for the zone algorithm: finds the calls that a stream can discard.
//!
//! The method is ours. One call costs O(n log n) in the buffered calls, plus bounded repairs for
//! failed `cas`.
//!
//! Every pending or future call is invoked at or after the *horizon*. Block A is *obsolete* if real
//! time forces it before a block C that has a completion before the horizon. Discarding A preserves
//! the verdict:
//!
//! - *No future call can observe A.* Such a call is invoked after C's completion, which would force
//!   C before A as well: a violation. Observing a value that no retained call wrote is therefore a
//!   violation, whether or not the value belonged to A. A future failed `cas` on a value of A
//!   constrains nothing, and the value may be written again as if it were new.
//! - *A does not constrain the retained blocks*, because any block B that is forced before A is
//!   obsolete too. Write f for a block's first completion and l for its last invocation. If f(A) is
//!   before the horizon, A itself makes B obsolete. Otherwise f(C) < f(A). C is not forced before
//!   A, so `f(B) < l(A) <= f(C) < f(A) < l(C)`, and C makes B obsolete. The obsolete blocks can
//!   thus be linearized first. The history is linearizable iff the rest is, starting from an
//!   *anonymous* value that no retained call mentions.
//!
//! Failed `cas` limit what can be discarded. A prefix of the obsolete blocks is discarded only if:
//!
//! - each failed `cas` on a value of the prefix is linearized within the prefix, or certainly can
//!   be linearized when the next block starts; and
//! - no failed `cas` on a retained value can depend on the prefix: the `cas` was invoked after the
//!   prefix became obsolete, or its value is forced after the whole prefix.
//!
//! Unobserved indeterminate writes and `cas` are retained, since they may yet be observed. If the
//! discarded order used such a write to explain a failed `cas`, the write is *spent*, and the
//! caller must not use it again. If a spent write is observed later, another unobserved write that
//! was invoked early enough takes its place. If there is no such write, the key is undecided: the
//! discarded calls might have another valid order.
//!
//! A chain of `cas` that is forced before all other blocks can also be cut in the middle. Once a
//! call on one of its values has completed before the horizon, no future call can observe an
//! earlier value of the chain. The retained calls then start from the value at the cut.

use super::{
    Block, Clusters, Evidence, NEVER, NONE, Time, completed_at, invoked_at, repair, timeline,
};
use crate::model::Call;
use crate::models::RegisterOp;

/// The maximum number of unobserved indeterminate cas that one repair assumes to have taken effect.
const UNOBSERVED_CAS_MAX: usize = 64;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Settled {
    /// The calls are not linearizable, whatever follows.
    Violation(Evidence),
    /// A value is written twice.
    NotUnique,
    /// The calls up to the cut are linearizable. The cut may discard nothing.
    Cut(Cut),
}

/// The boundary between discarded and retained calls.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Cut {
    /// For each call, whether to discard it.
    pub(crate) forget: Vec<bool>,
    pub(crate) start_state: InitialValue,
    /// Pairs of a spent write and a call. Any indeterminate write invoked no later than that call
    /// can replace the spent one.
    pub(crate) spent: Vec<(u32, u32)>,
}

/// The register's value before the retained calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum InitialValue {
    Unchanged,
    /// A value that no retained call mentions.
    Anonymous,
    With(u32),
}

/// For each call, whether it certainly took effect. `None` if the values are not unique.
pub(crate) fn happened(
    calls: &[Call<RegisterOp>],
    values: usize,
    initial: u32,
) -> Option<Vec<bool>> {
    let mut clusters = Clusters::new(calls, values, initial);
    if !clusters.gather() {
        return None;
    }
    clusters.propagate_occurrence();
    let seen = |call: &Call<RegisterOp>| match call.op {
        RegisterOp::Write(value) | RegisterOp::Cas(_, value) => clusters.cluster(value).occurred,
        RegisterOp::Read(_) | RegisterOp::NotEqual(_) => true,
    };
    Some(calls.iter().map(seen).collect())
}

/// Checks the calls so far, sorted by invocation, and finds the latest cut. Pending calls count as
/// indeterminate. `barred` marks the pending and the spent calls, which may not explain a failed
/// cas.
pub(crate) fn settle(
    calls: &[Call<RegisterOp>],
    values: usize,
    initial: u32,
    horizon: u32,
    barred: Vec<bool>,
) -> Settled {
    let mut clusters = Clusters::new(calls, values, initial);
    clusters.barred = barred;
    if !clusters.gather() {
        return Settled::NotUnique;
    }
    match clusters.settle(horizon.saturating_add(1)) {
        Ok(cut) => Settled::Cut(cut),
        Err(evidence) => Settled::Violation(evidence),
    }
}

/// Constraints from failed cas, indexed by expected value.
struct FailedCas {
    /// The earliest completion of a failed cas that requires the value to be overwritten.
    overwritten_by: Vec<Time>,
    /// The earliest invocation of a failed cas that may depend on other blocks, because the
    /// register may have held the value throughout that cas.
    first_invocation: Vec<Time>,
    /// Whether some failed cas on the value does not fit the current order.
    pinned: Vec<bool>,
}

impl Clusters<'_> {
    fn settle(&mut self, horizon: Time) -> Result<Cut, Evidence> {
        self.propagate_occurrence();
        self.link()?;
        let mut blocks = self.blocks()?;
        blocks.sort_unstable_by_key(Block::key);
        self.compare(&blocks)?;
        let unobserved = match self.has_failed_cas {
            true => self.repair(&mut blocks)?,
            false => Vec::new(),
        };
        let (count, obsolete) = self.move_obsolete_first(&mut blocks, horizon);
        let failed_cas = self.has_failed_cas.then(|| self.failed_cas(&blocks, &obsolete));
        let past = match &failed_cas {
            Some(failed_cas) => self.discardable_prefix(&blocks, &obsolete[..count], failed_cas),
            None => count,
        };

        let mut gone = vec![false; self.clusters.len()];
        for block in &blocks[..past] {
            if self.did_occur(block) {
                for value in self.chain(block.head) {
                    gone[value as usize] = true;
                }
            }
        }
        let mut start_state = match gone[self.initial as usize] {
            true => InitialValue::Anonymous,
            false => InitialValue::Unchanged,
        };
        if let Some((head, value)) = self.cut_inside(&blocks[past..], failed_cas.as_ref(), horizon)
        {
            for value in self.chain(head).take_while(|&earlier| earlier != value) {
                gone[value as usize] = true;
            }
            start_state = InitialValue::With(value);
        }
        let spent = self.spent(&blocks, &gone, &unobserved);
        let mut forget: Vec<bool> =
            self.calls.iter().map(|call| self.is_discarded(call, &gone, start_state)).collect();
        for &cas in &unobserved {
            forget[cas as usize] = false;
        }
        Ok(Cut { forget, start_state, spent })
    }

    /// Reorders the blocks to fit as many failed cas as possible. Where no write helps, an
    /// unobserved indeterminate cas is assumed to have taken effect. Returns those cas; their
    /// values are added to the blocks.
    fn repair(&mut self, blocks: &mut Vec<Block>) -> Result<Vec<u32>, Evidence> {
        let mut unobserved = Vec::new();
        // If some failed cas expected a value, use the write of that value only as a last resort.
        let barred = self.barred.clone();
        self.bar_expected_values();

        loop {
            let mut timeline = timeline::Timeline::new(self, blocks);
            if repair::repair(self, blocks, &mut timeline) {
                return Ok(unobserved);
            }

            // The assumed cas operations may never have taken effect, so a violation that depends
            // on them must not be reported.
            if unobserved.is_empty()
                && let Some(evidence) = self.spurious_cas_failure()
            {
                return Err(evidence);
            }

            let timeline = timeline.delayed(self, blocks);
            let unplaced_cas: Vec<u32> = timeline.unplaced_cas(self).collect();
            let found =
                unplaced_cas.iter().find_map(|&unplaced| self.unobserved_cas(self.call(unplaced)));
            let Some((cas, expected, new)) =
                found.filter(|_| unobserved.len() < UNOBSERVED_CAS_MAX)
            else {
                if self.barred == barred {
                    return Ok(unobserved);
                }
                self.barred.clone_from(&barred);
                continue;
            };

            self.clusters[expected as usize].consumer = cas;
            self.clusters[new as usize].occurred = true;
            let with_it = self.blocks().and_then(|mut blocks| {
                blocks.sort_unstable_by_key(Block::key);
                self.compare(&blocks).map(|()| blocks)
            });
            match with_it {
                Ok(with_it) => *blocks = with_it,
                Err(_) => {
                    self.clusters[expected as usize].consumer = NONE;
                    self.clusters[new as usize].occurred = false;
                    return Ok(unobserved);
                }
            }
            unobserved.push(cas);
        }
    }

    /// Marks as `barred` the writers of values that some failed cas expected.
    fn bar_expected_values(&mut self) {
        let mut is_expected = vec![false; self.clusters.len()];
        for call in self.calls {
            if let RegisterOp::NotEqual(value) = call.op {
                is_expected[value as usize] = true;
            }
        }
        for (call, barred) in self.calls.iter().zip(&mut self.barred) {
            if let RegisterOp::Write(value) | RegisterOp::Cas(_, value) = call.op {
                *barred |= is_expected[value as usize];
            }
        }
    }

    /// An indeterminate cas that may have replaced the value that `failed` expected: its index,
    /// expected value and new value.
    fn unobserved_cas(&self, failed: &Call<RegisterOp>) -> Option<(u32, u32, u32)> {
        let RegisterOp::NotEqual(value) = failed.op else { return None };
        if self.cluster(value).consumer != NONE {
            return None;
        }
        (0_u32..).zip(self.calls).find_map(|(index, call)| match call.op {
            RegisterOp::Cas(expected, new)
                if expected == value
                    && !call.required
                    && invoked_at(call) < completed_at(failed)
                    && !self.cluster(new).occurred
                    && !self.barred[index as usize] =>
            {
                Some((index, expected, new))
            }
            _ => None,
        })
    }

    /// Whether the block certainly occurred, unlike an unobserved write inserted by a repair.
    fn did_occur(&self, block: &Block) -> bool {
        self.cluster(block.head).occurred || block.head == self.initial
    }

    /// Moves the obsolete blocks to the front. Returns their number, and the time by which each
    /// block is obsolete.
    fn move_obsolete_first(&self, blocks: &mut Vec<Block>, horizon: Time) -> (usize, Vec<Time>) {
        let mut obsolete = obsolete_by(blocks);
        let (mut first, mut last) = (Vec::new(), Vec::new());
        let mut is_obsolete = false;
        for (block, &obsolete) in blocks.iter().zip(&obsolete) {
            // An inserted write stays directly after the value whose failed cas it explains.
            if self.did_occur(block) {
                is_obsolete = obsolete < horizon;
            }
            if is_obsolete { &mut first } else { &mut last }.push((*block, obsolete));
        }
        let count = first.len();
        first.append(&mut last);
        let mut latest = 0;
        let in_time = first.iter().all(|(block, _)| {
            let fits = block.first_completion >= latest;
            latest = latest.max(block.last_invocation);
            fits
        });
        // Only an inserted write can make the new order contradict real time.
        if !in_time {
            return (0, obsolete);
        }
        (*blocks, obsolete) = first.into_iter().unzip();
        (count, obsolete)
    }

    /// The length of the prefix of obsolete blocks that the failed cas allow to be discarded.
    fn discardable_prefix(
        &self,
        blocks: &[Block],
        obsolete: &[Time],
        failed_cas: &FailedCas,
    ) -> usize {
        let pinned =
            |block: &Block| self.chain(block.head).any(|value| failed_cas.pinned[value as usize]);
        let end = blocks[..obsolete.len()].iter().position(pinned).unwrap_or(obsolete.len());

        // Prefix maxima over the blocks: of the time at which each block becomes obsolete, and of
        // each block's first completion.
        let (mut obsolete_up_to, mut done_up_to) =
            (Vec::with_capacity(end), Vec::with_capacity(end));
        let (mut latest_obsolete, mut latest_done) = (0, 0);
        for (block, obsolete) in blocks[..end].iter().zip(obsolete) {
            if self.did_occur(block) {
                latest_obsolete = latest_obsolete.max(*obsolete);
                latest_done = latest_done.max(block.first_completion);
            }
            obsolete_up_to.push(latest_obsolete);
            done_up_to.push(latest_done);
        }

        // For each block whose values some failed cas expected: the block's index, the earliest
        // invocation of such a cas, and the block's last invocation.
        let with_failed_cas: Vec<(usize, Time, Time)> = blocks
            .iter()
            .enumerate()
            .filter_map(|(place, block)| {
                let invoked_at =
                    self.chain(block.head).map(|value| failed_cas.first_invocation[value as usize]);
                let invoked_at = invoked_at.min().filter(|&invoked_at| invoked_at != NEVER)?;
                Some((place, invoked_at, block.last_invocation))
            })
            .collect();

        let mut past = end;
        while past > 0 {
            let before = past;
            for &(place, first_failure, last_invocation) in &with_failed_cas {
                if place >= past {
                    let obsolete_before =
                        obsolete_up_to.partition_point(|&obsolete| obsolete <= first_failure);
                    let all_precede =
                        done_up_to.partition_point(|&completed_at| completed_at < last_invocation);
                    past = past.min(obsolete_before.max(all_precede));
                }
            }

            // A failed cas on the last discarded value is linearized after the next block
            // overwrites that value. Shorten the prefix until such a cas completes only after the
            // next block has certainly started.
            while let Some(last) = past.checked_sub(1) {
                let value = self.chain(blocks[last].head).last().unwrap_or(blocks[last].head);
                let overwritten_by = failed_cas.overwritten_by[value as usize];
                if self.did_occur(&blocks[last])
                    && (overwritten_by == NEVER || obsolete[last] < overwritten_by)
                {
                    break;
                }
                past = last;
            }

            if past == before {
                break;
            }
        }

        past
    }

    /// The unobserved writes that the discarded prefix uses. Each is paired with its deadline: the
    /// last-invoked call among the calls that the order places up to that write.
    fn spent(&self, blocks: &[Block], gone: &[bool], unobserved_cas: &[u32]) -> Vec<(u32, u32)> {
        let Some(last) = blocks.iter().rposition(|block| gone[block.head as usize]) else {
            return Vec::new();
        };
        let mut spent = Vec::new();
        let mut latest = (0, NONE);
        for (place, block) in blocks[..=last].iter().enumerate() {
            for value in self.chain(block.head) {
                let cluster = self.cluster(value);
                for call in [cluster.writer, cluster.last_read] {
                    if call != NONE && (latest.1 == NONE || invoked_at(self.call(call)) > latest.0)
                    {
                        latest = (invoked_at(self.call(call)), call);
                    }
                }
                let is_unobserved = !self.did_occur(block) && place < last;
                if is_unobserved || gone[value as usize] && unobserved_cas.contains(&cluster.writer)
                {
                    spent.push((cluster.writer, latest.1));
                }
            }
        }
        spent
    }

    /// If one block is forced before all others, returns its head and the latest value at which it
    /// can be cut.
    fn cut_inside(
        &self,
        rest: &[Block],
        failed_cas: Option<&FailedCas>,
        horizon: Time,
    ) -> Option<(u32, u32)> {
        let seen = || rest.iter().filter(|block| self.did_occur(block));
        let first = seen().min_by_key(|block| block.first_completion)?;
        let mut others = seen().filter(|other| other.head != first.head);
        if others.any(|other| other.last_invocation <= first.first_completion) {
            return None;
        }

        let values: Vec<u32> = self.chain(first.head).collect();
        if failed_cas
            .is_some_and(|failed_cas| values.iter().any(|&value| failed_cas.pinned[value as usize]))
        {
            return None;
        }

        let mut later_completion = NEVER;
        for place in (1..values.len()).rev() {
            // The retained calls would start from this value, so a failed cas on it must be
            // explained by a later value of the chain.
            let served = |value: u32, later_completion: Time| {
                failed_cas.is_none_or(|failed_cas| {
                    let overwritten_by = failed_cas.overwritten_by[value as usize];
                    overwritten_by == NEVER || later_completion < overwritten_by
                })
            };
            let served_later = served(values[place], later_completion);

            let cluster = self.cluster(values[place]);
            for call in [cluster.writer, cluster.first_read] {
                if call != NONE {
                    later_completion = later_completion.min(completed_at(self.call(call)));
                }
            }

            if served_later
                && served(values[place - 1], later_completion)
                && later_completion < horizon
            {
                return Some((first.head, values[place]));
            }
        }

        None
    }

    /// Whether a call is discarded along with the `gone` values.
    fn is_discarded(
        &self,
        call: &Call<RegisterOp>,
        gone: &[bool],
        start_state: InitialValue,
    ) -> bool {
        match call.op {
            RegisterOp::Read(value) => gone[value as usize],
            RegisterOp::Write(value) => gone[value as usize],
            // An indeterminate cas is retained even if its expected value is discarded, since that
            // value may be written again.
            RegisterOp::Cas(_, new) => gone[new as usize] || start_state == InitialValue::With(new),
            // A failed cas on a value that nothing has written yet is trivially legal.
            RegisterOp::NotEqual(value) => {
                gone[value as usize]
                    || start_state == InitialValue::With(value)
                    || self.cluster(value).writer == NONE && value != self.initial
            }
        }
    }

    /// Collects the constraints of the failed cas under the current order.
    fn failed_cas(&self, blocks: &[Block], obsolete: &[Time]) -> FailedCas {
        let count = self.clusters.len();
        let mut failed_cas = FailedCas {
            overwritten_by: vec![NEVER; count],
            first_invocation: vec![NEVER; count],
            pinned: vec![false; count],
        };
        let timeline = timeline::Timeline::new(self, blocks).delayed(self, blocks);
        for unplaced in timeline.unplaced_cas(self) {
            if let RegisterOp::NotEqual(value) = self.call(unplaced).op {
                failed_cas.pinned[value as usize] = true;
            }
        }
        let certain = self.certain(blocks, obsolete);
        for call in self.calls {
            let RegisterOp::NotEqual(value) = call.op else { continue };
            let (absent_until, overwritten_by) = certain[value as usize];
            if invoked_at(call) > absent_until && completed_at(call) <= overwritten_by {
                let first_invocation = &mut failed_cas.first_invocation[value as usize];
                *first_invocation = invoked_at(call).min(*first_invocation);
            }
            if value == self.initial || timeline.written_at(value) < invoked_at(call) {
                let overwritten_by = &mut failed_cas.overwritten_by[value as usize];
                *overwritten_by = completed_at(call).min(*overwritten_by);
            }
        }
        failed_cas
    }

    /// For each value, a time before which it was certainly absent, and a time by which it was
    /// certainly overwritten.
    fn certain(&self, blocks: &[Block], obsolete: &[Time]) -> Vec<(Time, Time)> {
        let mut certain = vec![(NEVER, NEVER); self.clusters.len()];
        for (block, &obsolete) in blocks.iter().zip(obsolete) {
            let values: Vec<u32> = self.chain(block.head).collect();
            let mut absent_until = 0;
            for &value in &values {
                let writer = self.cluster(value).writer;
                if writer != NONE {
                    absent_until = absent_until.max(invoked_at(self.call(writer)));
                }
                certain[value as usize].0 = absent_until;
            }
            let mut overwritten_by = obsolete;
            for &value in values.iter().rev() {
                certain[value as usize].1 = overwritten_by;
                let cluster = self.cluster(value);
                for call in [cluster.writer, cluster.first_read] {
                    if call != NONE {
                        overwritten_by = overwritten_by.min(completed_at(self.call(call)));
                    }
                }
            }
        }
        certain
    }
}

/// For each block A, the time at which it becomes obsolete: the earliest completion in any other
/// block that real time forces after A.
fn obsolete_by(blocks: &[Block]) -> Vec<Time> {
    let mut by_begun: Vec<(Time, Time, u32)> = blocks
        .iter()
        .map(|block| (block.last_invocation, block.first_completion, block.head))
        .collect();
    by_begun.sort_unstable();
    // The two earliest completions of each suffix, since one may be the block's own.
    let mut earliest = vec![[(NEVER, NONE); 2]; by_begun.len() + 1];
    for (place, &(_, completed_at, head)) in by_begun.iter().enumerate().rev() {
        let [one, two] = earliest[place + 1];
        earliest[place] = match (completed_at < one.0, completed_at < two.0) {
            (true, _) => [(completed_at, head), one],
            (false, true) => [one, (completed_at, head)],
            (false, false) => [one, two],
        };
    }
    let obsolete = |block: &Block| {
        let after_index =
            by_begun.partition_point(|&(invoked_at, ..)| invoked_at <= block.first_completion);
        let [one, two] = earliest[after_index];
        if one.1 == block.head { two.0 } else { one.0 }
    };
    blocks.iter().map(obsolete).collect()
}
