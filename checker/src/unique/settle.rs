//! Garbage collection for the zone algorithm: finds the calls that a stream can discard.
//!
//! The method is ours. One call costs O(n log n) in the buffered calls, plus bounded repairs for
//! failed `cas`.
//!
//! Every pending or future call is invoked at or after the *horizon*. Block A is *obsolete* if real
//! time forces it before a block C that has a completion before the horizon. Discarding A preserves
//! the verdict:
//!
//! - *No future call can use A.* Such a call is invoked after C's completion, which forces C before
//!   A: a violation. So observing a value that no retained call wrote is a violation, whether or
//!   not A had it. A future failed `cas` on a value of A constrains nothing, and the value may be
//!   written again as if it were new.
//! - *A does not constrain the retained blocks.* Write f for the first completion and l for the
//!   last invocation. If B is forced before A, then f(B) < l(A) <= f(C), so B is obsolete as well.
//!   The obsolete blocks can thus go first. The history is linearizable if and only if the rest is,
//!   starting from an *anonymous* value that no retained call mentions.
//!
//! Failed `cas` restrict this. A prefix of the obsolete blocks is discarded only if:
//!
//! - each failed `cas` on its values is linearized within it, or certainly can be when the next
//!   block starts; and
//! - no failed `cas` on a retained value can depend on it: the `cas` was invoked after the prefix
//!   became obsolete, or its value is forced after the whole prefix.
//!
//! Unobserved indeterminate writes and `cas` are retained, since they may yet be observed. If the
//! discarded order used such a write to explain a failed `cas`, the write is *spent*, and the
//! caller must not use it again. If it is observed later, any other one that was invoked early
//! enough replaces it. Only if there is none might the discarded calls need another order.
//!
//! A chain of `cas` that is forced before all other blocks is cut internally: a completion before
//! the horizon makes all earlier values of the chain unreachable. The rest starts with the value at
//! the cut.

use super::{Block, Clusters, Evidence, Moment, NEVER, NONE, begun, done, repair, timeline};
use crate::model::Call;
use crate::models::RegisterOp;

/// The maximum number of unobserved indeterminate cas that one repair assumes to have taken effect.
const UNSEEN_CAS_MAX: usize = 64;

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
    pub(crate) begins: Begins,
    /// Pairs of a spent write and a call. Any indeterminate write invoked no later than that call
    /// can replace the spent one.
    pub(crate) spent: Vec<(u32, u32)>,
}

/// The register's value before the retained calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Begins {
    Unchanged,
    /// A value that no retained call mentions.
    Nameless,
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
    clusters.spread_need();
    let seen = |call: &Call<RegisterOp>| match call.op {
        RegisterOp::Write(value) | RegisterOp::Cas(_, value) => clusters.cluster(value).needed,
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
struct Missed {
    /// The earliest completion of a failed cas that requires the value to be overwritten.
    gone_by: Vec<Moment>,
    /// The earliest invocation of a failed cas that may depend on other blocks, because the value
    /// may have been present throughout it.
    begun_first: Vec<Moment>,
    /// Whether some failed cas on the value does not fit the current order.
    pinned: Vec<bool>,
}

impl Clusters<'_> {
    fn settle(&mut self, horizon: Moment) -> Result<Cut, Evidence> {
        self.spread_need();
        self.link()?;
        let mut blocks = self.blocks()?;
        blocks.sort_unstable_by_key(Block::key);
        self.compare(&blocks)?;
        let unseen = match self.has_not_equal {
            true => self.repair(&mut blocks)?,
            false => Vec::new(),
        };
        let (count, over) = self.put_over_first(&mut blocks, horizon);
        let missed = self.has_not_equal.then(|| self.missed(&blocks, &over));
        let past = match &missed {
            Some(missed) => self.first_without(&blocks, &over[..count], missed),
            None => count,
        };

        let mut gone = vec![false; self.clusters.len()];
        for block in &blocks[..past] {
            if self.is_seen(block) {
                for value in self.chain(block.head) {
                    gone[value as usize] = true;
                }
            }
        }
        let mut begins = match gone[self.initial as usize] {
            true => Begins::Nameless,
            false => Begins::Unchanged,
        };
        if let Some((head, value)) = self.cut_inside(&blocks[past..], missed.as_ref(), horizon) {
            for value in self.chain(head).take_while(|&earlier| earlier != value) {
                gone[value as usize] = true;
            }
            begins = Begins::With(value);
        }
        let spent = self.spent(&blocks, &gone, &unseen);
        let mut forget: Vec<bool> =
            self.calls.iter().map(|call| self.forgets(call, &gone, begins)).collect();
        for &cas in &unseen {
            forget[cas as usize] = false;
        }
        Ok(Cut { forget, begins, spent })
    }

    /// Reorders the blocks to fit as many failed cas as possible. Where no write helps, an
    /// unobserved indeterminate cas is assumed to have taken effect. Returns those cas; their
    /// values are added to the blocks.
    fn repair(&mut self, blocks: &mut Vec<Block>) -> Result<Vec<u32>, Evidence> {
        let mut unseen = Vec::new();
        // Use a write of a value that some failed cas expected only as a last resort.
        let barred = self.barred.clone();
        self.bar_missed();
        loop {
            let mut timeline = timeline::Timeline::new(self, blocks);
            if repair::repair(self, blocks, &mut timeline) {
                return Ok(unseen);
            }
            // A violation that rests on an assumed cas would be unsound.
            if unseen.is_empty()
                && let Some(evidence) = self.not_equal_in_vain()
            {
                return Err(evidence);
            }
            let timeline = timeline.delayed(self, blocks);
            let misfits: Vec<u32> = timeline.misfits(self).collect();
            let found = misfits.iter().find_map(|&misfit| self.unseen_cas(self.call(misfit)));
            let Some((cas, expected, new)) = found.filter(|_| unseen.len() < UNSEEN_CAS_MAX) else {
                if self.barred == barred {
                    return Ok(unseen);
                }
                self.barred.clone_from(&barred);
                continue;
            };
            self.clusters[expected as usize].consumer = cas;
            self.clusters[new as usize].needed = true;
            let with_it = self.blocks().and_then(|mut blocks| {
                blocks.sort_unstable_by_key(Block::key);
                self.compare(&blocks).map(|()| blocks)
            });
            match with_it {
                Ok(with_it) => *blocks = with_it,
                Err(_) => {
                    self.clusters[expected as usize].consumer = NONE;
                    self.clusters[new as usize].needed = false;
                    return Ok(unseen);
                }
            }
            unseen.push(cas);
        }
    }

    /// Bars the writers of values that some failed cas expected.
    fn bar_missed(&mut self) {
        let mut is_missed = vec![false; self.clusters.len()];
        for call in self.calls {
            if let RegisterOp::NotEqual(value) = call.op {
                is_missed[value as usize] = true;
            }
        }
        for (call, barred) in self.calls.iter().zip(&mut self.barred) {
            if let RegisterOp::Write(value) | RegisterOp::Cas(_, value) = call.op {
                *barred |= is_missed[value as usize];
            }
        }
    }

    /// An indeterminate cas that may have replaced the value that `failed` expected: its index,
    /// expected value and new value.
    fn unseen_cas(&self, failed: &Call<RegisterOp>) -> Option<(u32, u32, u32)> {
        let RegisterOp::NotEqual(missed) = failed.op else { return None };
        if self.cluster(missed).consumer != NONE {
            return None;
        }
        (0_u32..).zip(self.calls).find_map(|(index, call)| match call.op {
            RegisterOp::Cas(expected, new)
                if expected == missed
                    && !call.required
                    && begun(call) < done(failed)
                    && !self.cluster(new).needed
                    && !self.barred[index as usize] =>
            {
                Some((index, expected, new))
            }
            _ => None,
        })
    }

    /// Whether the block certainly occurred, unlike an unobserved write inserted by a repair.
    fn is_seen(&self, block: &Block) -> bool {
        self.cluster(block.head).needed || block.head == self.initial
    }

    /// Moves the obsolete blocks to the front. Returns their number, and the time by which each
    /// block is obsolete.
    fn put_over_first(&self, blocks: &mut Vec<Block>, horizon: Moment) -> (usize, Vec<Moment>) {
        let mut over = over_by(blocks);
        let (mut first, mut last) = (Vec::new(), Vec::new());
        let mut is_over = false;
        for (block, &over) in blocks.iter().zip(&over) {
            // An inserted write stays directly after the value whose failed cas it explains.
            if self.is_seen(block) {
                is_over = over < horizon;
            }
            if is_over { &mut first } else { &mut last }.push((*block, over));
        }
        let count = first.len();
        first.append(&mut last);
        let mut latest = 0;
        let in_time = first.iter().all(|(block, _)| {
            let fits = block.done_first >= latest;
            latest = latest.max(block.begun_last);
            fits
        });
        // Only an inserted write can make the new order contradict real time.
        if !in_time {
            return (0, over);
        }
        (*blocks, over) = first.into_iter().unzip();
        (count, over)
    }

    /// The length of the prefix of obsolete blocks that the failed cas allow to be discarded.
    fn first_without(&self, blocks: &[Block], over: &[Moment], missed: &Missed) -> usize {
        let pinned =
            |block: &Block| self.chain(block.head).any(|value| missed.pinned[value as usize]);
        let end = blocks[..over.len()].iter().position(pinned).unwrap_or(over.len());
        // Prefix maxima of the obsolescence times and of the first completions.
        let (mut over_up_to, mut done_up_to) = (Vec::with_capacity(end), Vec::with_capacity(end));
        let (mut latest_over, mut latest_done) = (0, 0);
        for (block, over) in blocks[..end].iter().zip(over) {
            if self.is_seen(block) {
                latest_over = latest_over.max(*over);
                latest_done = latest_done.max(block.done_first);
            }
            over_up_to.push(latest_over);
            done_up_to.push(latest_done);
        }
        // For each block with failed cas: its index, their first invocation, and its last
        // invocation.
        let with_missed: Vec<(usize, Moment, Moment)> = blocks
            .iter()
            .enumerate()
            .filter_map(|(place, block)| {
                let begun = self.chain(block.head).map(|value| missed.begun_first[value as usize]);
                let begun = begun.min().filter(|&begun| begun != NEVER)?;
                Some((place, begun, block.begun_last))
            })
            .collect();
        let mut past = end;
        while past > 0 {
            let before = past;
            for &(place, missed_first, begun_last) in &with_missed {
                if place >= past {
                    let over_before = over_up_to.partition_point(|&over| over <= missed_first);
                    let all_precede = done_up_to.partition_point(|&done| done < begun_last);
                    past = past.min(over_before.max(all_precede));
                }
            }
            // A failed cas on the last discarded value must still be open when the next block has
            // certainly started.
            while let Some(last) = past.checked_sub(1) {
                let value = self.chain(blocks[last].head).last().unwrap_or(blocks[last].head);
                let gone_by = missed.gone_by[value as usize];
                if self.is_seen(&blocks[last]) && (gone_by == NEVER || over[last] < gone_by) {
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

    /// The unobserved writes used in the discarded prefix, each with the last invoked call up to
    /// its position.
    fn spent(&self, blocks: &[Block], gone: &[bool], unseen_cas: &[u32]) -> Vec<(u32, u32)> {
        let Some(last) = blocks.iter().rposition(|block| gone[block.head as usize]) else {
            return Vec::new();
        };
        let mut spent = Vec::new();
        let mut latest = (0, NONE);
        for (place, block) in blocks[..=last].iter().enumerate() {
            for value in self.chain(block.head) {
                let cluster = self.cluster(value);
                for call in [cluster.writer, cluster.read_begun_last] {
                    if call != NONE && (latest.1 == NONE || begun(self.call(call)) > latest.0) {
                        latest = (begun(self.call(call)), call);
                    }
                }
                let is_unseen = !self.is_seen(block) && place < last;
                if is_unseen || gone[value as usize] && unseen_cas.contains(&cluster.writer) {
                    spent.push((cluster.writer, latest.1));
                }
            }
        }
        spent
    }

    /// The head of the block that is forced before all others, and the latest value at which it can
    /// be cut.
    fn cut_inside(
        &self,
        rest: &[Block],
        missed: Option<&Missed>,
        horizon: Moment,
    ) -> Option<(u32, u32)> {
        let seen = || rest.iter().filter(|block| self.is_seen(block));
        let first = seen().min_by_key(|block| block.done_first)?;
        let mut others = seen().filter(|other| other.head != first.head);
        if others.any(|other| other.begun_last <= first.done_first) {
            return None;
        }
        let values: Vec<u32> = self.chain(first.head).collect();
        if missed.is_some_and(|missed| values.iter().any(|&value| missed.pinned[value as usize])) {
            return None;
        }
        let mut done_behind = NEVER;
        for place in (1..values.len()).rev() {
            // The retained calls start with this value, so a failed cas on it must be explained by
            // a later value.
            let served = |value: u32, done_behind: Moment| {
                missed.is_none_or(|missed| {
                    let gone_by = missed.gone_by[value as usize];
                    gone_by == NEVER || done_behind < gone_by
                })
            };
            let served_behind = served(values[place], done_behind);
            let cluster = self.cluster(values[place]);
            for call in [cluster.writer, cluster.read_done_first] {
                if call != NONE {
                    done_behind = done_behind.min(done(self.call(call)));
                }
            }
            if served_behind && served(values[place - 1], done_behind) && done_behind < horizon {
                return Some((first.head, values[place]));
            }
        }
        None
    }

    /// Whether a call is discarded along with the `gone` values.
    fn forgets(&self, call: &Call<RegisterOp>, gone: &[bool], begins: Begins) -> bool {
        match call.op {
            RegisterOp::Read(value) => gone[value as usize],
            RegisterOp::Write(value) => gone[value as usize],
            // An indeterminate cas is retained even if its expected value is discarded, since that
            // value may be written again.
            RegisterOp::Cas(_, new) => gone[new as usize] || begins == Begins::With(new),
            // A failed cas on a value that nothing has written yet is trivially legal.
            RegisterOp::NotEqual(value) => {
                gone[value as usize]
                    || begins == Begins::With(value)
                    || self.cluster(value).writer == NONE && value != self.initial
            }
        }
    }

    /// Collects the constraints of the failed cas under the current order.
    fn missed(&self, blocks: &[Block], over: &[Moment]) -> Missed {
        let count = self.clusters.len();
        let mut missed = Missed {
            gone_by: vec![NEVER; count],
            begun_first: vec![NEVER; count],
            pinned: vec![false; count],
        };
        let timeline = timeline::Timeline::new(self, blocks).delayed(self, blocks);
        for misfit in timeline.misfits(self) {
            if let RegisterOp::NotEqual(value) = self.call(misfit).op {
                missed.pinned[value as usize] = true;
            }
        }
        let certain = self.certain(blocks, over);
        for call in self.calls {
            let RegisterOp::NotEqual(value) = call.op else { continue };
            let (came_after, gone_by) = certain[value as usize];
            if begun(call) > came_after && done(call) <= gone_by {
                let begun_first = &mut missed.begun_first[value as usize];
                *begun_first = begun(call).min(*begun_first);
            }
            if value == self.initial || timeline.came_at(value) < begun(call) {
                let gone_by = &mut missed.gone_by[value as usize];
                *gone_by = done(call).min(*gone_by);
            }
        }
        missed
    }

    /// For each value, a time before which it was certainly absent, and a time by which it was
    /// certainly overwritten.
    fn certain(&self, blocks: &[Block], over: &[Moment]) -> Vec<(Moment, Moment)> {
        let mut certain = vec![(NEVER, NEVER); self.clusters.len()];
        for (block, &over) in blocks.iter().zip(over) {
            let values: Vec<u32> = self.chain(block.head).collect();
            let mut came_after = 0;
            for &value in &values {
                let writer = self.cluster(value).writer;
                if writer != NONE {
                    came_after = came_after.max(begun(self.call(writer)));
                }
                certain[value as usize].0 = came_after;
            }
            let mut gone_by = over;
            for &value in values.iter().rev() {
                certain[value as usize].1 = gone_by;
                let cluster = self.cluster(value);
                for call in [cluster.writer, cluster.read_done_first] {
                    if call != NONE {
                        gone_by = gone_by.min(done(self.call(call)));
                    }
                }
            }
        }
        certain
    }
}

/// For each block, the earliest completion in any other block that it is forced before.
fn over_by(blocks: &[Block]) -> Vec<Moment> {
    let mut by_begun: Vec<(Moment, Moment, u32)> =
        blocks.iter().map(|block| (block.begun_last, block.done_first, block.head)).collect();
    by_begun.sort_unstable();
    // The two earliest completions of each suffix, since one may be the block's own.
    let mut earliest = vec![[(NEVER, NONE); 2]; by_begun.len() + 1];
    for (place, &(_, done, head)) in by_begun.iter().enumerate().rev() {
        let [one, two] = earliest[place + 1];
        earliest[place] = match (done < one.0, done < two.0) {
            (true, _) => [(done, head), one],
            (false, true) => [one, (done, head)],
            (false, false) => [one, two],
        };
    }
    let over = |block: &Block| {
        let behind = by_begun.partition_point(|&(begun, ..)| begun <= block.done_first);
        let [one, two] = earliest[behind];
        if one.1 == block.head { two.0 } else { one.0 }
    };
    blocks.iter().map(over).collect()
}
