//! The fault schedule of a system with a confirmation depth: short faults, separated by quiet
//! periods.
//!
//! In a blockchain such as Bitcoin, a block counts as final once the chain has grown by that depth.
//! A long partition lets a competing branch reach the depth too, so even a correct system would
//! revert a final block. This file also decides whether a run's recorded faults stayed within the
//! system's promises.

use std::ops::Range;
use std::time::Duration;

use checker::families::Confirmation;
use results::fault_group::Group;
use results::fault_log::LinkEffect;
use results::{FaultEvent, FaultOp};
use workloads::random::Stream;

use super::{Due, Pace, SHORTEST, schedule};
use crate::nemesis::{FaultAction, Plan};
use crate::net::Effect;

/// Share of faults that are paired with a second fault.
const PAIR_SHARE: f64 = 0.3;

/// The default `fault_interval` and `fault_duration`, with which no schedule exceeds the promises.
pub fn default_pace(promised: Confirmation) -> (Duration, Duration) {
    let longest = promised.disturbance_max();
    (longest + promised.quiet() + promised.block_interval, longest / 2)
}

/// The maximum duration of a fault that is extended because it has had no effect yet. It is below
/// the promised maximum, in case the heal is late.
pub fn extended_max(promised: Confirmation) -> Duration {
    promised.disturbance_max() * 9 / 10
}

/// Retimes the seeded schedule: one or two faults begin exactly every `pace.interval`.
pub fn draw(seed: u64, kinds: usize, pace: Pace) -> impl Iterator<Item = Due> + use<> {
    let pairs = Stream::new(seed, "nemesis-pairs");
    let (mut at, mut is_second) = (pace.interval / 4, false);
    schedule(seed, kinds, Pace { length: Duration::MAX, ..pace }, &[]).map_while(move |due| {
        let left = pace.length.checked_sub(at).filter(|left| *left >= SHORTEST)?;
        let due = Due { at, lasts: due.lasts.min(left), ..due };
        is_second = !is_second && pairs.at(due.id).chance(PAIR_SHARE);
        if !is_second {
            at = at.saturating_add(pace.interval.max(Duration::from_millis(1)));
        }
        Some(due)
    })
}

/// Makes a drawn partition block its connections instead of resetting them. After a reset, the
/// outage would last for the nodes' reconnect back-off, which no schedule bounds.
pub(crate) fn keep_connections(plan: &mut Plan) {
    let FaultAction::Links(links) = &mut plan.action else { return };
    for (_, _, effect) in links.iter_mut().filter(|link| link.2 == Effect::Cut) {
        *effect = Effect::Block;
        plan.params.insert("effect".to_owned(), "block".into());
    }
}

/// Whether the recorded faults stayed within the promises. A fault that was never healed lasted
/// until `end_ns`, and TCP's `backoffs` prolong the partitions that they follow.
pub fn are_tolerated(
    promised: Confirmation,
    faults: &[FaultEvent],
    backoffs: &[Range<u64>],
    end_ns: u64,
) -> bool {
    let delays_blocks = |it: &&FaultEvent| {
        !matches!(Group::of_fault(&it.fault), Some(Group::Clock | Group::ClientLinks))
    };
    let mut spans = std::collections::BTreeMap::new();
    for event in faults.iter().filter(delays_blocks) {
        let time = Duration::from_nanos(event.time);
        match event.op {
            FaultOp::Inject if event.link_params().effect == Some(LinkEffect::Cut) => {
                return false;
            }
            FaultOp::Inject => _ = spans.insert(event.id, time..Duration::from_nanos(end_ns)),
            FaultOp::Heal => _ = spans.entry(event.id).and_modify(|span| span.end = time),
            FaultOp::Evidence | FaultOp::Skip => {}
        }
    }

    let backoffs =
        backoffs.iter().map(|it| Duration::from_nanos(it.start)..Duration::from_nanos(it.end));
    promised.tolerates(spans.into_values().chain(backoffs).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_partition_that_resets_connections_is_neither_drawn_nor_tolerated() {
        let is_tolerated = |plan: &Plan| {
            let mut inject = FaultEvent::new(0, 0, FaultOp::Inject, "partition-one");
            inject.params.clone_from(&plan.params);
            are_tolerated(Confirmation::new(6, Duration::from_secs(1)), &[inject], &[], 1)
        };
        let links = |effect| FaultAction::Links(vec![("n1".into(), "n2".into(), effect)]);
        let plan = |effect| Plan::with_notes(Vec::new(), Default::default(), links(effect));
        let mut drawn = plan(Effect::Cut);
        assert!(!is_tolerated(&drawn));
        keep_connections(&mut drawn);
        assert!(is_tolerated(&drawn));
        assert_eq!(drawn, plan(Effect::Block));
    }

    #[test]
    fn a_backoff_counts_towards_the_length_of_its_partition() {
        let promised = Confirmation::new(6, Duration::from_secs(1));
        let heal = promised.disturbance_max().as_nanos() as u64;
        let faults = [(0, FaultOp::Inject), (heal, FaultOp::Heal)]
            .map(|(time, op)| FaultEvent::new(0, time, op, "partition-one"));
        assert!(are_tolerated(promised, &faults, &[], u64::MAX));
        assert!(!are_tolerated(
            promised,
            &faults,
            std::slice::from_ref(&(heal..heal + 1)),
            u64::MAX
        ));
    }

    #[test]
    fn only_the_default_pace_keeps_every_schedule_within_the_promises() {
        for (depth, block_ms) in [(2, 1_000), (6, 1_000), (6, 100), (12, 600_000)] {
            let promised = Confirmation::new(depth, Duration::from_millis(block_ms));
            let (interval, duration) = default_pace(promised);
            let is_tolerated = |seed, interval, duration| {
                let pace = Pace { length: promised.time() * 50, interval, duration };
                let events = draw(seed, 3, pace).flat_map(|due| {
                    let end = due.at + due.lasts.max(extended_max(promised));
                    [(due.at, FaultOp::Inject), (end, FaultOp::Heal)].map(|(time, op)| {
                        FaultEvent::new(due.id, time.as_nanos() as u64, op, "partition-one")
                    })
                });
                are_tolerated(promised, &events.collect::<Vec<_>>(), &[], u64::MAX)
            };
            assert!((0..20).all(|seed| is_tolerated(seed, interval, duration)));
            assert!(!is_tolerated(1, interval / 2, duration));
            assert!(!is_tolerated(1, interval, duration * 2));
        }
    }
}
