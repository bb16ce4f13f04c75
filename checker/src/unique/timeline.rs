//! Assigns linearization points for a fixed order of blocks, and fits the failed cas between them.
//!
//! Let t(i) be the time at which value i is written; real time bounds it on both sides. A failed
//! cas on value i with interval [b, d] fits if it can see another value: either `b <= t(i)` or
//! `t(i + 1) < d`. Start with the earliest times. Whenever the second condition fails, the first
//! must hold, so t(i) and all later times are raised to at least b.
//!
//! Invariant: each t(i) is a lower bound on t(i) in every solution. The resulting least fixed point
//! is therefore a solution if the order has any. The method is ours; its work is capped at
//! [`CHECKS_PER_VALUE`] per value.

use super::{Block, Clusters, NEVER, NONE, Time, completed_at, invoked_at};
use crate::models::RegisterOp;

/// The maximum number of checks per value, on average. Once this budget is used up, the remaining
/// failed cas operations are left unplaced.
const CHECKS_PER_VALUE: usize = 16;

/// The interval during which the register holds each value. Calls with equal times are ordered as
/// in the blocks.
#[derive(Clone)]
pub(super) struct Timeline {
    /// When each value was written; `NEVER` if it was not.
    written: Vec<Time>,
    /// When each value was overwritten.
    overwritten: Vec<Time>,
    /// Each value's successor.
    followers: Vec<u32>,
}

impl Timeline {
    /// A timeline that fits all failed cas if one is found, and otherwise the timeline with the
    /// earliest times.
    pub(super) fn new(clusters: &Clusters<'_>, blocks: &[Block]) -> Timeline {
        let earliest = Timeline::earliest(clusters, blocks);
        if !clusters.has_failed_cas || earliest.unplaced_cas(clusters).next().is_none() {
            return earliest;
        }
        let delayed = earliest.delayed(clusters, blocks);
        if delayed.unplaced_cas(clusters).next().is_none() { delayed } else { earliest }
    }

    fn earliest(clusters: &Clusters<'_>, blocks: &[Block]) -> Timeline {
        let count = clusters.clusters.len();
        let mut timeline = Timeline {
            written: vec![NEVER; count],
            overwritten: vec![NEVER; count],
            followers: vec![NONE; count],
        };
        let mut clock = 0;
        let mut last = NONE;
        for block in blocks {
            for value in clusters.chain(block.head) {
                let cluster = clusters.cluster(value);
                if cluster.writer != NONE {
                    clock = clock.max(invoked_at(clusters.call(cluster.writer)));
                }
                timeline.written[value as usize] = clock;
                if last != NONE {
                    timeline.overwritten[last as usize] = clock;
                    timeline.followers[last as usize] = value;
                }
                if cluster.last_read != NONE {
                    clock = clock.max(invoked_at(clusters.call(cluster.last_read)));
                }
                last = value;
            }
        }
        timeline
    }

    /// Delays writes where failed cas require it.
    pub(super) fn delayed(&self, clusters: &Clusters<'_>, blocks: &[Block]) -> Timeline {
        let line: Vec<u32> = blocks.iter().flat_map(|block| clusters.chain(block.head)).collect();
        let mut written: Vec<Time> =
            line.iter().map(|&value| self.written[value as usize]).collect();
        let latest = latest(clusters, &line);
        let failed_cas = FailedCas::gather(clusters, &line);

        let mut to_check: Vec<usize> = (0..line.len()).collect();
        // Only adversarial histories reach this limit; their remaining failed cas stay unplaced.
        let mut checks_left = CHECKS_PER_VALUE * line.len();
        while let Some(place) = to_check.pop()
            && checks_left > 0
        {
            checks_left -= 1;
            let next = written.get(place + 1).copied().unwrap_or(NEVER);
            let required_time = failed_cas.on(place).filter(|&(invoked_at, completed_at)| {
                next >= completed_at && invoked_at > written[place]
            });
            let required_time = required_time
                .map(|(invoked_at, _)| invoked_at)
                .filter(|&invoked_at| invoked_at <= latest[place])
                .max();
            let Some(time) = required_time.filter(|_| line[place] != clusters.initial) else {
                continue;
            };
            let raised = written[place..].partition_point(|&written| written < time);
            written[place..place + raised].fill(time);
            checks_left = checks_left.saturating_sub(raised);
            // The predecessors of the delayed values are now overwritten later.
            to_check.extend(place.saturating_sub(1)..(place + raised).saturating_sub(1));
        }
        let mut delayed = self.clone();
        for (place, &value) in line.iter().enumerate() {
            delayed.written[value as usize] = written[place];
            delayed.overwritten[value as usize] = written.get(place + 1).copied().unwrap_or(NEVER);
        }
        delayed
    }

    /// The failed cas operations that do not fit: the register holds their expected value
    /// throughout their interval.
    pub(super) fn unplaced_cas<'a>(
        &'a self,
        clusters: &'a Clusters<'_>,
    ) -> impl Iterator<Item = u32> + 'a {
        (0_u32..).zip(clusters.calls).filter_map(|(index, call)| match call.op {
            RegisterOp::NotEqual(value)
                if !self.fits(clusters, value, invoked_at(call), completed_at(call)) =>
            {
                Some(index)
            }
            _ => None,
        })
    }

    /// When a value was written; [`NEVER`] if it was not.
    pub(super) fn written_at(&self, value: u32) -> Time {
        self.written[value as usize]
    }

    fn fits(
        &self,
        clusters: &Clusters<'_>,
        value: u32,
        invoked_at: Time,
        completed_at: Time,
    ) -> bool {
        let (written, overwritten) =
            (self.written[value as usize], self.overwritten[value as usize]);
        // A value that is never written is always absent. Otherwise the cas must be linearized
        // before the value is written or after it is overwritten. Only the latter is possible for
        // the initial value.
        written == NEVER
            || (value != clusters.initial && invoked_at <= written)
            || overwritten < completed_at
    }

    /// The linearization.
    pub(super) fn order(&self, clusters: &Clusters<'_>, blocks: &[Block]) -> Vec<u32> {
        let mut reads: Vec<Vec<u32>> = vec![Vec::new(); clusters.clusters.len()];
        for (index, call) in clusters.calls.iter().enumerate() {
            if let RegisterOp::Read(value) = call.op {
                reads[value as usize].push(index as u32);
            }
        }

        // Each entry is a time, a rank within that time, and a call. Odd ranks are reserved for
        // failed cas operations.
        let mut placed: Vec<(Time, u64, u32)> = Vec::new();
        let mut place = 0_u64;
        let mut written_at = vec![0_u64; clusters.clusters.len()];
        let mut clock = 0;
        for block in blocks {
            for value in clusters.chain(block.head) {
                let writer = clusters.cluster(value).writer;
                place += 2;
                written_at[value as usize] = place;
                clock = clock.max(self.written[value as usize]);
                let calls = (writer != NONE).then_some(writer).into_iter();
                for index in calls.chain(reads[value as usize].iter().copied()) {
                    clock = clock.max(invoked_at(clusters.call(index)));
                    placed.push((clock, place, index));
                    place += 2;
                }
            }
        }

        for (index, call) in clusters.calls.iter().enumerate() {
            let RegisterOp::NotEqual(value) = call.op else { continue };
            let (invoked_at, completed_at) = (invoked_at(call), completed_at(call));
            let (written, overwritten) =
                (self.written[value as usize], self.overwritten[value as usize]);

            let at = if written != NEVER
                && value != clusters.initial
                && invoked_at <= written
                && written < completed_at
            {
                // Place the cas directly before the value is written.
                (written, written_at[value as usize] - 1)
            } else if written != NEVER
                && invoked_at <= overwritten
                && overwritten < completed_at
                && !(invoked_at <= written && value != clusters.initial)
            {
                // Place the cas directly after the value is overwritten.
                let follower = self.followers[value as usize];
                (overwritten, written_at[follower as usize] + 1)
            } else {
                // The value is absent when the cas is invoked.
                (invoked_at, u64::MAX)
            };
            placed.push((at.0, at.1, index as u32));
        }

        placed.sort_unstable();
        placed.into_iter().map(|(_, _, index)| index).collect()
    }
}

/// The latest time at which each value of `line` can be written.
fn latest(clusters: &Clusters<'_>, line: &[u32]) -> Vec<Time> {
    let mut latest = vec![NEVER; line.len()];
    let mut bound = NEVER;
    for (place, &value) in line.iter().enumerate().rev() {
        let cluster = clusters.cluster(value);
        for call in [cluster.writer, cluster.first_read] {
            if call != NONE {
                bound = bound.min(completed_at(clusters.call(call)).saturating_sub(1));
            }
        }
        latest[place] = bound;
    }
    latest
}

/// The intervals of the failed cas, grouped by their value's index in the order.
struct FailedCas {
    by_place: Vec<(u32, Time, Time)>,
    /// The offset of each group.
    starts: Vec<u32>,
}

impl FailedCas {
    fn gather(clusters: &Clusters<'_>, line: &[u32]) -> FailedCas {
        let mut place_of = vec![NONE; clusters.clusters.len()];
        for (place, &value) in (0_u32..).zip(line) {
            place_of[value as usize] = place;
        }
        let failed = clusters.calls.iter().filter_map(|call| match call.op {
            RegisterOp::NotEqual(value) if place_of[value as usize] != NONE => {
                Some((place_of[value as usize], invoked_at(call), completed_at(call)))
            }
            _ => None,
        });
        let mut by_place: Vec<(u32, Time, Time)> = failed.collect();
        by_place.sort_unstable();
        let start = |place| by_place.partition_point(|&(other, ..)| other < place) as u32;
        let starts = (0..=line.len() as u32).map(start).collect();
        FailedCas { by_place, starts }
    }

    fn on(&self, place: usize) -> impl Iterator<Item = (Time, Time)> + '_ {
        let range = self.starts[place] as usize..self.starts[place + 1] as usize;
        self.by_place[range].iter().map(|&(_, invoked_at, completed_at)| (invoked_at, completed_at))
    }
}
