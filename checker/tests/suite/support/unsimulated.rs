//! Random histories without a simulated object. Each generator targets one rare case, and only some
//! of its histories are valid.

use checker::history::{Event, EventKind, Failure};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;

use super::random::Random;

/// An operation's name, value, kind of completion, and failure.
type Operation = (&'static str, Value, EventKind, Option<Failure>);

/// The degree of concurrency.
#[derive(Clone, Copy)]
struct Overlap {
    /// The maximum number of open operations.
    most: usize,
    /// The chance per step that an open operation completes, in percent.
    ends: usize,
}

impl Overlap {
    const SOME: Overlap = Overlap { most: 3, ends: 65 };

    fn any(random: &mut Random) -> Overlap {
        Overlap { most: 1 + random.below(5), ends: 20 + random.below(70) }
    }
}

fn interleave(
    operations: usize,
    overlap: Overlap,
    random: &mut Random,
    mut next: impl FnMut(&mut Random) -> Operation,
) -> Vec<Event> {
    let mut events: Vec<Event> = Vec::new();
    let mut running: Vec<Event> = Vec::new();
    let (mut process, mut left) = (0, 3 + random.below(operations));
    while left > 0 || !running.is_empty() {
        let ends = running.len() == overlap.most
            || left == 0
            || !running.is_empty() && random.chance(overlap.ends);
        let mut event = if ends {
            running.swap_remove(random.below(running.len()))
        } else {
            (left, process) = (left - 1, process + 1);
            let (f, value, kind, failure) = next(random);
            let end = Event { line: 0, process, kind, f: f.into(), key: None, value, failure };
            running.push(end.clone());
            let asks = matches!(f, "read" | "dequeue");
            let value = if asks { Value::Null } else { end.value.clone() };
            Event { kind: EventKind::Invoke, value, failure: None, ..end }
        };
        event.line = events.len() as u64 + 1;
        events.push(event);
    }
    events
}

/// A register with many indeterminate writes, and many cas that fail on a recent value. The verdict
/// mostly depends on whether enough unobserved writes can explain the failures.
pub fn failed_cas(operations: usize, random: &mut Random) -> (ModelSpec, Vec<Event>) {
    let mut newest = 0;
    let events = interleave(operations, Overlap::SOME, random, |random| {
        let recent = Value::Int((newest - random.below(2) as i64).max(0));
        let dice = random.below(100);
        newest += i64::from(dice < 85);
        let cas = Value::list([recent.clone(), newest.into()]);
        match dice {
            0..15 => ("write", newest.into(), EventKind::Ok, None),
            15..40 => ("write", newest.into(), EventKind::Info, None),
            40..72 => ("cas", cas, EventKind::Fail, Some(Failure::PreconditionFailed)),
            72..79 => ("cas", cas, EventKind::Info, None),
            79..85 => ("cas", cas, EventKind::Ok, None),
            _ => ("read", recent, EventKind::Ok, None),
        }
    });
    (ModelSpec { kind: ModelKind::CasRegister, init: Some(0.into()) }, events)
}

/// A queue whose dequeues often skip values or return nothing, which only indeterminate dequeues
/// can explain. Half of the histories repeat values.
pub fn unknown_dequeues(operations: usize, random: &mut Random) -> (ModelSpec, Vec<Event>) {
    let (mut first, mut newest) = (0, 0);
    let values = [i64::MAX, 3][random.below(2)];
    let events = interleave(operations, Overlap::SOME, random, |random| match random.below(100) {
        dice @ 0..45 => {
            newest += 1;
            let kind = if dice < 38 { EventKind::Ok } else { EventKind::Info };
            ("enqueue", Value::Int(newest % values), kind, None)
        }
        45..65 => ("dequeue", Value::Null, EventKind::Info, None),
        65..80 => {
            first = newest;
            ("dequeue", Value::Null, EventKind::Ok, None)
        }
        80..85 => {
            let any = 1 + random.below(1 + newest as usize) as i64;
            ("dequeue", Value::Int(any % values), EventKind::Ok, None)
        }
        _ => {
            first = (first + 1 + i64::from(random.chance(25))).min(newest + 1);
            ("dequeue", Value::Int(first % values), EventKind::Ok, None)
        }
    });
    (ModelSpec::natural(ModelKind::Queue), events)
}

/// Weights of the operation kinds, drawn per history, so that each kind is sometimes absent and
/// sometimes dominant (A. Groce et al., *Swarm testing*, ISSTA 2012).
struct Mix<const N: usize>([usize; N]);

impl<const N: usize> Mix<N> {
    fn new(random: &mut Random) -> Mix<N> {
        let mut weights = std::array::from_fn(|_| [0, 1, 3, 9][random.below(4)]);
        weights[N - 1] += 1;
        Mix(weights)
    }

    fn draw(&self, random: &mut Random) -> usize {
        let mut dice = random.below(self.0.iter().sum());
        let is_hit = |weight: &usize| {
            let is_hit = dice < *weight;
            dice = dice.saturating_sub(*weight);
            is_hit
        };
        self.0.iter().position(is_hit).expect("the dice fall below the sum of the weights")
    }
}

/// A register with a random mix of writes, failed cas and indeterminate operations, at a random
/// concurrency.
pub fn mixed_cas(operations: usize, random: &mut Random) -> (ModelSpec, Vec<Event>) {
    let mut newest = 0;
    let mix = Mix::<7>::new(random);
    let back = 1 + random.below(4);
    let overlap = Overlap::any(random);
    let events = interleave(operations, overlap, random, |random| {
        let recent = Value::Int((newest - random.below(back) as i64).max(0));
        let mut fresh = || {
            newest += 1;
            Value::Int(newest)
        };
        match mix.draw(random) {
            0 => ("write", fresh(), EventKind::Ok, None),
            1 => ("write", fresh(), EventKind::Info, None),
            2 => ("write", fresh(), EventKind::Fail, None),
            3 => {
                let cas = Value::list([recent, Value::Null]);
                ("cas", cas, EventKind::Fail, Some(Failure::PreconditionFailed))
            }
            4 => ("cas", Value::list([recent, fresh()]), EventKind::Info, None),
            5 => ("cas", Value::list([recent, fresh()]), EventKind::Ok, None),
            _ => ("read", recent, EventKind::Ok, None),
        }
    });
    (ModelSpec { kind: ModelKind::CasRegister, init: Some(0.into()) }, events)
}

/// A queue of unique values with a random mix of successful, empty, failed and indeterminate
/// dequeues.
pub fn mixed_dequeues(operations: usize, random: &mut Random) -> (ModelSpec, Vec<Event>) {
    let (mut first, mut newest) = (0, 0);
    let mix = Mix::<6>::new(random);
    let skips = [0, 0, 10, 30][random.below(4)];
    let overlap = Overlap::any(random);
    let events = interleave(operations, overlap, random, |random| {
        let mut fresh = || {
            newest += 1;
            Value::Int(newest)
        };
        match mix.draw(random) {
            0 => ("enqueue", fresh(), EventKind::Ok, None),
            1 => ("enqueue", fresh(), EventKind::Info, None),
            2 => ("dequeue", Value::Null, EventKind::Info, None),
            3 => ("dequeue", Value::Null, EventKind::Ok, None),
            4 => ("dequeue", Value::Null, EventKind::Fail, None),
            _ => {
                first = (first + 1 + i64::from(random.chance(skips))).min(newest + 1);
                ("dequeue", Value::Int(first), EventKind::Ok, None)
            }
        }
    });
    (ModelSpec::natural(ModelKind::Queue), events)
}
