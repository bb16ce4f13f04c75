//! The rules of a link, and the decision of a message's fate.
//!
//! The fate is a pure function of the active rules, the seed, the link's name and the message's
//! number. Each fault has its own random stream, keyed by the link and the fault's id, so removing
//! one fault does not change the decisions of the others.
//!
//! A deliverable message may still be withheld because of its type. A [`TcpEffect`] applies last,
//! to the delivered bytes.

use workloads::random::Stream;

use super::effect::{Delivery, Effect, FaultId, Link, TcpEffect};

/// One effect of one fault on a link.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinkRule {
    pub fault: FaultId,
    pub effect: Effect,
}

/// The fate of a message. Times are in nanoseconds of run time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The message is delivered, possibly late or more than once.
    Deliver {
        /// The earliest delivery time. Later messages wait behind this one.
        delay: Option<(u64, FaultId)>,
        /// The earliest delivery time. Later messages may overtake this one.
        overtaken: Option<(u64, FaultId)>,
        /// The fault that delivers the message twice in a row.
        duplicate: Option<FaultId>,
        /// The time at which a copy is delivered.
        replay: Option<(u64, FaultId)>,
    },
    /// The message waits, with all later messages, until the link is unblocked.
    Hold { fault: FaultId },
    /// The message never arrives.
    Drop { fault: FaultId },
}

impl Fate {
    /// Delivered once, without delay.
    pub const PASS: Fate =
        Fate::Deliver { delay: None, overtaken: None, duplicate: None, replay: None };
}

/// The active rules of one link, each with its random stream.
#[derive(Debug)]
pub struct CompiledRules {
    delivery: Delivery,
    rules: Vec<(LinkRule, Stream)>,
}

impl CompiledRules {
    /// Prepares `rules` for `link`. Rules that [`Effect::refusal`] refuses have no effect.
    pub fn new(rules: &[LinkRule], link: &Link, delivery: Delivery, seed: u64) -> Self {
        let rules = rules
            .iter()
            .filter(|rule| rule.effect.refusal(delivery).is_none())
            .map(|rule| {
                let key = format!("link {link} {} {}", rule.effect.name(), rule.fault);
                (*rule, Stream::new(seed, &key))
            })
            .collect();
        CompiledRules { delivery, rules }
    }

    /// Whether the link has no rules.
    pub fn is_empty(&self) -> bool {
        self.rules.is_empty()
    }

    /// The fate of the link's message with this number, which reached the link at `now_ns`.
    pub fn decide(&self, number: u64, now_ns: u64) -> Fate {
        self.decide_by(number, number, now_ns)
    }

    /// Like [`CompiledRules::decide`], with the draws keyed by `counter`.
    ///
    /// A block takes precedence over a drop, and a drop over everything else. Delays add up.
    pub(crate) fn decide_by(&self, counter: u64, message: u64, now_ns: u64) -> Fate {
        if let Some(fault) = self.blocked_by() {
            return match self.delivery {
                Delivery::Lossy => Fate::Drop { fault },
                Delivery::Stream => Fate::Hold { fault },
            };
        }

        let mut delay: Option<(u64, FaultId)> = None;
        let mut overtaken: Option<(u64, FaultId)> = None;
        let mut duplicate = None;
        let mut replay = None;
        let mut dropped = None;
        // The delays of several faults add up, and are attributed to the first.
        let add = |to: &mut Option<(u64, FaultId)>, by_ns: u64, fault: FaultId| {
            let (until, first) = to.unwrap_or((now_ns, fault));
            *to = Some((until.saturating_add(by_ns), first));
        };

        for (rule, stream) in &self.rules {
            let fault = rule.fault;
            match rule.effect {
                Effect::Drop { probability } => {
                    if stream.at(counter).chance(probability) {
                        dropped = dropped.or(Some(fault));
                    }
                }
                Effect::Delay { min, max, shape } => {
                    let (min, max) = (min.as_nanos() as u64, max.as_nanos() as u64);
                    let drawn = min + shape.draw(max - min, &mut stream.at(counter));
                    add(&mut delay, drawn, fault);
                }
                Effect::Duplicate { probability } => {
                    if stream.at(counter).chance(probability) {
                        duplicate = duplicate.or(Some(fault));
                    }
                }
                Effect::Reorder { probability, max } => {
                    let mut draw = stream.at(counter);
                    if draw.chance(probability) {
                        add(&mut overtaken, draw.below(max.as_nanos() as u64 + 1), fault);
                    }
                }
                Effect::Replay { probability, max } => {
                    let mut draw = stream.at(counter);
                    if draw.chance(probability) && replay.is_none() {
                        let after = draw.below(max.as_nanos() as u64 + 1);
                        replay = Some((now_ns.saturating_add(after), fault));
                    }
                }
                Effect::Tcp(TcpEffect::LoseReply { probability })
                    if self.delivery == Delivery::Lossy
                        && stream.at(counter).chance(probability) =>
                {
                    dropped = dropped.or(Some(fault));
                }
                Effect::DropOne { number } if number == message => {
                    dropped = dropped.or(Some(fault));
                }
                Effect::DelayOne { number, by } if number == message => {
                    add(&mut overtaken, by.as_nanos() as u64, fault);
                }
                // A link of the `Router` has no connection to reset, so a cut drops the message.
                Effect::Cut if self.delivery == Delivery::Lossy => {
                    dropped = dropped.or(Some(fault));
                }
                Effect::Block
                | Effect::Cut
                | Effect::Tcp(_)
                | Effect::Intercept
                | Effect::Withhold { .. }
                | Effect::DropOne { .. }
                | Effect::DelayOne { .. } => {}
            }
        }

        match dropped {
            Some(fault) => Fate::Drop { fault },
            None => Fate::Deliver { delay, overtaken, duplicate, replay },
        }
    }

    /// The first fault that blocks the link.
    pub(crate) fn blocked_by(&self) -> Option<FaultId> {
        self.first(|effect| matches!(effect, Effect::Block))
    }

    /// The first fault that cuts the link's connections.
    pub(crate) fn cut_by(&self) -> Option<FaultId> {
        self.first(|effect| matches!(effect, Effect::Cut))
    }

    /// The first fault that intercepts the link's key exchanges.
    pub(crate) fn intercepted_by(&self) -> Option<FaultId> {
        self.first(|effect| matches!(effect, Effect::Intercept))
    }

    /// The first fault that withholds a message. `kind` returns the message's type, and is called
    /// only if a rule needs the type.
    pub(crate) fn withheld_by<'a>(&self, kind: impl Fn() -> Option<&'a str>) -> Option<FaultId> {
        self.first(|effect| match effect {
            Effect::Withhold { types: "" } => true,
            Effect::Withhold { types } => {
                kind().is_some_and(|it| types.split(' ').any(|of| of == it))
            }
            _ => false,
        })
    }

    /// Whether `fault` has an active rule that delays messages.
    pub fn delays(&self, fault: FaultId) -> bool {
        self.rules.iter().any(|(rule, _)| {
            rule.fault == fault
                && matches!(
                    rule.effect,
                    Effect::Delay { .. }
                        | Effect::Reorder { .. }
                        | Effect::Replay { .. }
                        | Effect::DelayOne { .. }
                        | Effect::Withhold { .. }
                )
        })
    }

    /// The link's TCP faults, each with its random stream.
    pub(super) fn tcp_effects(&self) -> impl Iterator<Item = (FaultId, TcpEffect, &Stream)> {
        self.rules.iter().filter_map(|(rule, stream)| match rule.effect {
            Effect::Tcp(effect) => Some((rule.fault, effect, stream)),
            _ => None,
        })
    }

    pub fn has_tcp_effects(&self) -> bool {
        self.tcp_effects().next().is_some()
    }

    /// The faults that make the link's connections half-open.
    pub(super) fn half_open_by(&self) -> impl Iterator<Item = FaultId> {
        self.tcp_effects()
            .filter(|(_, effect, _)| *effect == TcpEffect::HalfOpen)
            .map(|(fault, ..)| fault)
    }

    fn first(&self, wanted: impl Fn(&Effect) -> bool) -> Option<FaultId> {
        self.rules.iter().find(|(rule, _)| wanted(&rule.effect)).map(|(rule, _)| rule.fault)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use proptest::prelude::*;

    use super::super::effect::DelayShape;
    use super::*;

    const SEED: u64 = 42;
    const MS: u64 = 1_000_000;

    fn rule(fault: u32, effect: Effect) -> LinkRule {
        LinkRule { fault: FaultId(fault), effect }
    }

    fn delay(min: Duration, max: Duration) -> Effect {
        Effect::Delay { min, max, shape: DelayShape::Uniform }
    }

    fn compiled(rules: &[LinkRule], delivery: Delivery) -> CompiledRules {
        CompiledRules::new(rules, &Link::new("n1", "n2"), delivery, SEED)
    }

    fn drops(rules: &[LinkRule], link: &Link, seed: u64) -> Vec<u64> {
        let rules = CompiledRules::new(rules, link, Delivery::Lossy, seed);
        (0..64).filter(|&n| matches!(rules.decide(n, 0), Fate::Drop { .. })).collect()
    }

    /// Saved seeds depend on these values, so they must never change.
    #[test]
    fn golden_decisions() {
        let half = [rule(1, Effect::Drop { probability: 0.25 })];
        assert_eq!(drops(&half, &Link::new("n1", "n2"), SEED), GOLDEN_DROPS);
        let (min, max) = (Duration::from_millis(1), Duration::from_millis(5));
        let delay = compiled(&[rule(2, delay(min, max))], Delivery::Stream);
        let until: Vec<u64> = (0..4)
            .map(|n| match delay.decide(n, 0) {
                Fate::Deliver { delay: Some((until_ns, _)), .. } => until_ns,
                other => panic!("{other:?}"),
            })
            .collect();
        assert_eq!(until, GOLDEN_DELAYS);
    }

    const GOLDEN_DROPS: [u64; 17] =
        [2, 4, 5, 15, 22, 28, 29, 32, 39, 44, 46, 47, 48, 51, 53, 58, 61];
    const GOLDEN_DELAYS: [u64; 4] = [4771075, 3565404, 3242169, 1630684];

    /// The delayed or replayed delivery times of the first eight messages, in microseconds.
    fn times(effect: Effect) -> Vec<Option<u64>> {
        let rules = compiled(&[rule(3, effect)], Delivery::Lossy);
        (0..8)
            .map(|number| match rules.decide(number, 0) {
                Fate::Deliver { delay, overtaken, replay, .. } => {
                    delay.or(overtaken).or(replay).map(|(until_ns, _)| until_ns / 1_000)
                }
                other => panic!("{other:?}"),
            })
            .collect()
    }

    /// Saved seeds depend on these values too.
    #[test]
    fn golden_times() {
        let (min, max) = (Duration::from_millis(1), Duration::from_millis(17));
        let shaped = |shape| times(Effect::Delay { min, max, shape });
        let probability = 0.5;
        assert_eq!(shaped(DelayShape::Exponential), GOLDEN_EXPONENTIAL.map(Some));
        assert_eq!(shaped(DelayShape::HeavyTailed), GOLDEN_HEAVY.map(Some));
        assert_eq!(times(Effect::Reorder { probability, max }), GOLDEN_REORDERED);
        assert_eq!(times(Effect::Replay { probability, max }), GOLDEN_REPLAYED);
    }

    const GOLDEN_EXPONENTIAL: [u64; 8] = [1161, 4431, 3541, 3181, 9533, 8909, 4975, 4200];
    const GOLDEN_HEAVY: [u64; 8] = [1059, 1080, 1108, 1119, 1866, 1261, 1063, 1087];
    const GOLDEN_REORDERED: [Option<u64>; 8] =
        [None, Some(9699), Some(2780), Some(14009), None, None, Some(12247), None];
    const GOLDEN_REPLAYED: [Option<u64>; 8] =
        [None, None, None, None, Some(10744), Some(15054), None, Some(522)];

    #[test]
    fn shapes_differ_in_their_means_and_keep_their_bounds() {
        let range = 16_000_000;
        let stream = Stream::new(SEED, "shapes");
        let mean = |shape: DelayShape| {
            let drawn = (0..4_000).map(|counter| shape.draw(range, &mut stream.at(counter)));
            drawn.inspect(|drawn| assert!(*drawn <= range, "{shape:?}")).sum::<u64>() / 4_000
        };
        let (even, short) = (mean(DelayShape::Uniform), mean(DelayShape::Exponential));
        assert!((range / 2 - range / 20..range / 2 + range / 20).contains(&even), "{even}");
        // The mean is 3/16 of the range.
        assert!((range / 6..range / 5).contains(&short), "{short}");
        let tail = mean(DelayShape::HeavyTailed);
        assert!((range / 100..range / 20).contains(&tail), "{tail}");
        assert_eq!(DelayShape::HeavyTailed.draw(0, &mut stream.at(0)), 0);
    }

    #[test]
    fn single_messages_can_be_picked() {
        let (number, by) = (3, Duration::from_millis(2));
        let rules =
            [rule(1, Effect::DropOne { number }), rule(2, Effect::DelayOne { number: 5, by })];
        let rules = compiled(&rules, Delivery::Lossy);
        for number in 0..8 {
            let late = Some((2 * MS, FaultId(2)));
            match rules.decide(number, 0) {
                Fate::Drop { fault } => assert_eq!((number, fault), (3, FaultId(1))),
                Fate::Deliver { overtaken, .. } => {
                    assert_eq!(overtaken, late.filter(|_| number == 5));
                }
                other => panic!("{other:?}"),
            }
        }
    }

    #[test]
    fn decisions_differ_by_seed_link_direction_and_fault() {
        let rules = [rule(1, Effect::Drop { probability: 0.5 })];
        let there = Link::new("n1", "n2");
        let base = drops(&rules, &there, SEED);
        assert_eq!(base, drops(&rules, &there, SEED));
        assert_ne!(base, drops(&rules, &there, SEED + 1));
        assert_ne!(base, drops(&rules, &there.reversed(), SEED));
        let other = [rule(2, Effect::Drop { probability: 0.5 })];
        assert_ne!(base, drops(&other, &there, SEED));
    }

    #[test]
    fn a_block_drops_messages_and_holds_streams() {
        let rules = [rule(7, Effect::Block), rule(8, Effect::Drop { probability: 1.0 })];
        let fault = FaultId(7);
        assert_eq!(compiled(&rules, Delivery::Lossy).decide(0, 0), Fate::Drop { fault });
        assert_eq!(compiled(&rules, Delivery::Stream).decide(0, 0), Fate::Hold { fault });
    }

    #[test]
    fn delays_of_zero_and_of_an_hour_are_exact() {
        let hour = Duration::from_secs(3600);
        for span in [Duration::ZERO, hour] {
            let delay = compiled(&[rule(1, delay(span, span))], Delivery::Stream);
            let expected = Some((7 + span.as_nanos() as u64, FaultId(1)));
            let Fate::Deliver { delay, overtaken: None, duplicate: None, replay: None } =
                delay.decide(0, 7)
            else {
                panic!("more than a delay");
            };
            assert_eq!(delay, expected);
        }
    }

    fn any_shape() -> impl Strategy<Value = DelayShape> {
        prop_oneof![
            Just(DelayShape::Uniform),
            Just(DelayShape::Exponential),
            Just(DelayShape::HeavyTailed)
        ]
    }

    fn any_effect() -> impl Strategy<Value = Effect> {
        prop_oneof![
            1 => Just(Effect::Block),
            1 => Just(Effect::Cut),
            4 => (0.0..=1.0).prop_map(|probability| Effect::Drop { probability }),
            4 => (0.0..=1.0).prop_map(|probability| Effect::Duplicate { probability }),
            4 => (0..50u64, 0..50u64, any_shape()).prop_map(|(min, more, shape)| Effect::Delay {
                min: Duration::from_millis(min),
                max: Duration::from_millis(min + more),
                shape,
            }),
            2 => ((0.0..=1.0), 0..50u64).prop_map(|(probability, ms)| {
                Effect::Reorder { probability, max: Duration::from_millis(ms) }
            }),
            2 => ((0.0..=1.0), 0..50u64).prop_map(|(probability, ms)| {
                Effect::Replay { probability, max: Duration::from_millis(ms) }
            }),
        ]
    }

    fn any_rules() -> impl Strategy<Value = Vec<LinkRule>> {
        prop::collection::vec(any_effect(), 0..6).prop_map(|effects| {
            effects.into_iter().zip(0..).map(|(effect, fault)| rule(fault, effect)).collect()
        })
    }

    /// The bounds of the delivery time under all delay rules together.
    fn delay_bounds(rules: &[LinkRule], now: u64) -> std::ops::RangeInclusive<u64> {
        let (mut least, mut most) = (now, now);
        for rule in rules {
            if let Effect::Delay { min, max, .. } = rule.effect {
                least += min.as_millis() as u64 * MS;
                most += max.as_millis() as u64 * MS;
            }
        }
        least..=most
    }

    proptest! {
        #[test]
        fn a_stream_never_drops_duplicates_or_reorders(rules in any_rules(), number: u64) {
            let kept_whole = match compiled(&rules, Delivery::Stream).decide(number, 0) {
                Fate::Hold { .. } => true,
                Fate::Deliver { duplicate, overtaken, replay, .. } => {
                    duplicate.is_none() && overtaken.is_none() && replay.is_none()
                }
                Fate::Drop { .. } => false,
            };
            prop_assert!(kept_whole);
        }

        #[test]
        fn every_fate_is_justified_by_a_rule(
            rules in any_rules(), number: u64, now in 0..1u64 << 60,
        ) {
            let asked = |fault: FaultId, names: &[&str]| {
                let mut of_fault = rules.iter().filter(|rule| rule.fault == fault);
                of_fault.any(|rule| names.contains(&rule.effect.name()))
            };
            let blocked = rules.iter().any(|rule| rule.effect == Effect::Block);
            for delivery in [Delivery::Lossy, Delivery::Stream] {
                match compiled(&rules, delivery).decide(number, now) {
                    Fate::Drop { fault } => prop_assert!(asked(fault, &["block", "cut", "drop"])),
                    Fate::Hold { fault } => prop_assert!(asked(fault, &["block"])),
                    Fate::Deliver { delay, overtaken, duplicate, replay } => {
                        prop_assert!(!blocked);
                        let late = [(overtaken, "reorder"), (replay, "replay")];
                        for (until_ns, fault, name) in
                            late.iter().filter_map(|(late, name)| late.map(|(u, f)| (u, f, *name)))
                        {
                            prop_assert!(asked(fault, &[name]));
                            prop_assert!(until_ns >= now && until_ns <= now + 6 * 50 * MS);
                        }
                        prop_assert!(duplicate.is_none_or(|fault| asked(fault, &["duplicate"])));
                        prop_assert!(delay.is_none_or(|(_, fault)| asked(fault, &["delay"])));
                        let until_ns = delay.map_or(now, |(until_ns, _)| until_ns);
                        prop_assert!(delay_bounds(&rules, now).contains(&until_ns));
                    }
                }
            }
        }

        #[test]
        fn removing_a_fault_preserves_the_decisions_of_the_others(
            rules in any_rules(), victim in 0usize..6, number: u64,
        ) {
            // Among drop rules alone, removing a rule causes no new drop, and affects only the
            // messages that this rule had dropped.
            let drops: Vec<LinkRule> = rules
                .into_iter()
                .filter(|rule| matches!(rule.effect, Effect::Drop { .. }))
                .collect();
            let rest: Vec<LinkRule> = drops
                .iter().enumerate().filter(|&(at, _)| at != victim).map(|(_, rule)| *rule).collect();
            let whole = compiled(&drops, Delivery::Lossy).decide(number, 0);
            let fewer = compiled(&rest, Delivery::Lossy).decide(number, 0);
            match (whole, fewer) {
                (Fate::Drop { fault }, Fate::Deliver { .. }) => {
                    prop_assert_eq!(fault, drops[victim].fault);
                }
                (Fate::Deliver { .. }, Fate::Drop { .. }) => prop_assert!(false, "a new loss"),
                _ => {}
            }
        }
    }
}
