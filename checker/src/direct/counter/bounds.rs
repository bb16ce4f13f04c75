//! Bounds on the reads of a counter, in one sweep.
//!
//! The change between two reads is at least the sum of the increments that must lie between them
//! and the decrements that may lie between them. The upper bound is symmetric. The initial value
//! counts as a read before all others, which gives the bounds of Jepsen's counter checker. Every
//! pair of reads is checked, in O(n log n) plus one comparison per concurrent pair. The change must
//! also be a multiple of the greatest common divisor of the amounts.
//!
//! If all amounts are equal, these bounds are Hall's conditions for matching adds to the steps of
//! the counter, so a history that meets them is linearizable.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::{is_read, value};
use crate::budget::{Exhausted, Meter};
use crate::counterexample::brief;
use crate::direct::{Event, Finding, Problem, events};
use crate::models::CounterOp;

/// Two-element arrays are indexed by direction: the counter, then its negation.
const SIGNS: [i128; 2] = [1, -1];

/// How many recent reads are tried as the start of a short counterexample.
const ANCHORS_TRIED: usize = 16;

/// A completed read.
struct Read {
    call: u32,
    until: u32,
    value: i128,
    /// The total increments and decrements acknowledged before the read was invoked, as magnitudes.
    acknowledged: [i128; 2],
    /// The total increments and decrements invoked before the read completed, as magnitudes.
    invoked: [i128; 2],
}

/// The greatest of the lower bounds that the completed reads imply.
///
/// An acknowledged add raises the bound of every read that completed before the add was invoked.
/// The bound of an earlier read thus rises at least as much as the bound of a later read. A later
/// read whose bound is smaller can therefore be dropped.
struct Floor {
    top: i128,
    /// Maps a read's completion to its call, and to the amount by which its bound exceeds that of
    /// the previous entry.
    steps: BTreeMap<u32, (u32, i128)>,
}

impl Floor {
    fn push(&mut self, read: &Read, bound: i128) {
        if bound >= self.top {
            self.steps.insert(read.until, (read.call, bound - self.top));
            self.top = bound;
        }
    }

    fn raise(&mut self, invoked: u32, mut amount: i128) {
        while let Some((&until, (_, step))) = self.steps.range_mut(invoked..).next() {
            if *step >= amount {
                *step -= amount;
                return;
            }
            amount -= *step;
            self.steps.remove(&until);
        }
        self.top += amount;
    }

    /// The bound, and the read that implies it (`None` for the initial value).
    fn best(&self) -> (i128, Option<u32>) {
        (self.top, self.steps.last_key_value().map(|(_, step)| step.0))
    }
}

/// The first read to complete outside its bounds.
pub(super) fn first_violation(
    initial: i128,
    problem: &Problem<'_, CounterOp>,
    meter: &mut Meter<'_>,
) -> Result<Option<Finding>, Exhausted> {
    let mut floors = SIGNS.map(|sign| Floor { top: sign * initial, steps: BTreeMap::new() });
    let (mut invoked, mut acknowledged, mut divisor) = ([0; 2], [0; 2], 0);
    let mut open = FxHashMap::default();
    let mut reads: Vec<Read> = Vec::new();

    for Event { call: index, completes, .. } in events(problem.calls) {
        meter.step()?;
        let call = problem.call(index);
        let value = i128::from(value(call));
        let side = usize::from(value < 0);
        match (is_read(call), completes) {
            (false, false) => {
                invoked[side] += value.abs();
                divisor = gcd(value.abs(), divisor);
            }
            (false, true) => {
                acknowledged[side] += value.abs();
                floors[side].raise(call.invoked, value.abs());
            }
            (true, false) => {
                open.insert(index, (acknowledged, floors.each_ref().map(Floor::best), reads.len()));
            }
            (true, true) => {
                let (acknowledged, best, earlier) = open.remove(&index).expect("it was invoked");
                let read = Read { call: index, until: call.until, value, acknowledged, invoked };
                let (earlier, concurrent) = reads.split_at(earlier);

                let is_below =
                    |&side: &usize| SIGNS[side] * value < best[side].0 - invoked[1 - side];
                if let Some(side) = (0..2).find(is_below) {
                    return Ok(Some(out_of_bounds(initial, problem, &read, earlier, best[side].1)));
                }
                if divisor > 1 && (value - initial) % divisor != 0 {
                    return Ok(Some(indivisible(initial, problem, &read, earlier, divisor)));
                }
                let is_far = |other: &&Read| (value - other.value).abs() > reach(&read, other);
                if let Some(other) = concurrent.iter().find(is_far) {
                    return Ok(Some(too_far_apart(problem, &read, other, earlier)));
                }

                for (side, floor) in floors.iter_mut().enumerate() {
                    floor.push(&read, SIGNS[side] * value + acknowledged[1 - side]);
                }
                reads.push(read);
            }
        }
    }

    Ok(None)
}

fn gcd(one: i128, other: i128) -> i128 {
    if other == 0 { one } else { gcd(other, one % other) }
}

/// By how much two concurrent reads can differ, in either order.
fn reach(one: &Read, other: &Read) -> i128 {
    let (low, high) = if one.value < other.value { (one, other) } else { (other, one) };
    (high.invoked[0] - low.acknowledged[0]).max(low.invoked[1] - high.acknowledged[1])
}

/// The adds that may take effect between the read `since` (`None`: the start) and `read`.
fn adds_between(
    problem: &Problem<'_, CounterOp>,
    since: Option<u32>,
    read: &Read,
) -> impl Iterator<Item = u32> {
    let from = since.map_or(0, |since| problem.call(since).invoked);
    let invoked = (0..).zip(problem.calls).take_while(|(_, call)| call.invoked < read.until);
    invoked.filter(move |(_, call)| !is_read(call) && call.until > from).map(|(index, _)| index)
}

fn finding(
    problem: &Problem<'_, CounterOp>,
    read: &Read,
    since: Option<u32>,
    other: Option<u32>,
    why: &str,
) -> Finding {
    let reads = [Some(read.call), since, other].into_iter().flatten();
    let mut shown: Vec<u32> = adds_between(problem, since, read).chain(reads).collect();
    shown.sort_unstable();
    let why = format!("{} {why}", brief(problem.operation(read.call)));
    Finding { shown, culprit: read.call, since, why }
}

fn out_of_bounds(
    initial: i128,
    problem: &Problem<'_, CounterOp>,
    read: &Read,
    earlier: &[Read],
    anchor: Option<u32>,
) -> Finding {
    let violated = |since: Option<u32>| {
        let start = since.map(|since| problem.call(since));
        let base = start.map_or(initial, |start| value(start).into());
        let (mut low, mut high) = (base, base);
        for add in adds_between(problem, since, read).map(|add| problem.call(add)) {
            let is_certain = add.until < problem.call(read.call).invoked
                && start.is_none_or(|start| start.until < add.invoked);
            let amount = i128::from(value(add));
            low += if is_certain { amount } else { amount.min(0) };
            high += if is_certain { amount } else { amount.max(0) };
        }
        (!(low..=high).contains(&read.value)).then_some((since, low, high))
    };

    let recent = earlier.iter().rev().take(ANCHORS_TRIED).map(|read| Some(read.call));
    let (since, low, high) =
        recent.chain([anchor]).find_map(violated).expect("the anchor implies a violated bound");

    let start = match since {
        Some(since) => brief(problem.operation(since)),
        None if problem.has_full_history => format!("the initial value {initial}"),
        None => format!("the earlier value {initial}"),
    };
    let mut why = format!(
        "is outside the bounds [{low}, {high}] that follow from {start} and the adds since then"
    );
    if since.is_some()
        && problem.has_full_history
        && let Some((_, least, most)) = violated(None)
        && (least, most) != (low, high)
    {
        why += &format!("; all acknowledged and attempted adds alone give [{least}, {most}]");
    }

    finding(problem, read, since, None, &why)
}

fn indivisible(
    initial: i128,
    problem: &Problem<'_, CounterOp>,
    read: &Read,
    earlier: &[Read],
    divisor: i128,
) -> Finding {
    let base = earlier.last().map_or(initial, |last| last.value);
    let why = format!("is unreachable from {base}: every add is a multiple of {divisor}");
    finding(problem, read, earlier.last().map(|last| last.call), None, &why)
}

fn too_far_apart(
    problem: &Problem<'_, CounterOp>,
    read: &Read,
    other: &Read,
    earlier: &[Read],
) -> Finding {
    let since = earlier.iter().rfind(|since| since.until < problem.call(other.call).invoked);
    let why = format!(
        "differs from the concurrent {} by {}, but the adds between them bound the difference to {}",
        brief(problem.operation(other.call)),
        (read.value - other.value).abs(),
        reach(read, other)
    );
    finding(problem, read, since.map(|since| since.call), Some(other.call), &why)
}
