//! Executes a schedule on a map of registers, by the operational definitions of the levels.

use rustc_hash::FxHashMap;

use super::steps;
use crate::transactions::findings::Shown;
use crate::transactions::levels::isolation::Isolation;
use crate::transactions::levels::level::{Dependencies, Order};
use crate::transactions::schedule::Witness;
use crate::transactions::versions::Part;
use crate::value::Value;

/// Checks that a schedule proves a level. It must contain every committed transaction once, and no
/// aborted one. Each read must return the value in its snapshot, writers of a key must not overlap,
/// and process or real-time order must hold where the level requires it.
///
/// # Errors
/// A description of the first rule that the schedule breaks.
pub fn check_witness(witness: &Witness, level: Isolation) -> Result<(), String> {
    if !Isolation::from(witness.level).implies(level) {
        return Err(format!("a schedule for {} does not prove {level}", witness.level));
    }

    let (dependencies, order) = witness.level.acyclic();
    let initial = witness.initial.iter().map(|(key, value)| (key, Register { value, time: 0 }));
    let mut store = Store { order, registers: initial.collect(), invoked: FxHashMap::default() };
    let mut phases = vec![Phase::Waiting; witness.transactions.len()];

    for (time, &(number, part)) in (1..).zip(&witness.actions) {
        let one = witness.transactions.get(number as usize).ok_or("a transaction is missing")?;
        let phase = &mut phases[number as usize];
        let executed = match (part, *phase) {
            _ if one.is_committed == Some(false) => Err("it aborted"),
            (Part::Whole, Phase::Waiting) => store.begin(one).and(store.commit(one, time, time)),
            (Part::Reads, Phase::Waiting) if dependencies < Dependencies::All => store.begin(one),
            (Part::Writes, Phase::Running { snapshot }) => store.commit(one, snapshot, time),
            _ => Err("its snapshot or commit is out of place"),
        };
        executed.map_err(|why| format!("the schedule is wrong about {one}: {why}"))?;
        *phase = if part == Part::Reads { Phase::Running { snapshot: time } } else { Phase::Done };
    }

    let mut all = witness.transactions.iter().zip(phases);
    match all.find(|(one, phase)| one.is_committed == Some(true) && *phase != Phase::Done) {
        Some((one, _)) => Err(format!("the schedule omits {one}")),
        None => Ok(()),
    }
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    Waiting,
    Running { snapshot: usize },
    Done,
}

struct Register<'a> {
    value: &'a Value,
    /// The time of the commit that wrote the value.
    time: usize,
}

struct Store<'a> {
    order: Order,
    registers: FxHashMap<&'a Value, Register<'a>>,
    /// By timeline: the latest invocation among the transactions that have taken their snapshots.
    invoked: FxHashMap<i64, u32>,
}

impl<'a> Store<'a> {
    fn latest_invocation(&mut self, one: &Shown) -> &mut u32 {
        let timeline = if self.order == Order::Session { one.process } else { 0 };
        self.invoked.entry(timeline).or_default()
    }

    fn begin(&mut self, one: &Shown) -> Result<(), &'static str> {
        let latest = self.latest_invocation(one);
        *latest = one.span[0].max(*latest);

        let mut own = FxHashMap::default();
        for (is_write, key, value) in steps(one) {
            let visible = own.get(key).copied().or(self.registers.get(key).map(|it| it.value));
            if is_write {
                own.insert(key, value);
            } else if one.is_committed == Some(true) && visible != Some(value) {
                return Err("a read would return another value");
            }
        }
        Ok(())
    }

    fn commit(&mut self, one: &'a Shown, snapshot: usize, time: usize) -> Result<(), &'static str> {
        let is_ordered = self.order != Order::Any && one.is_committed == Some(true);
        if is_ordered && *self.latest_invocation(one) > one.span[1] {
            return Err("a transaction that was invoked after its completion does not observe it");
        }

        for (_, key, value) in steps(one).into_iter().filter(|(is_write, ..)| *is_write) {
            let replaced = self.registers.insert(key, Register { value, time });
            if replaced.is_some_and(|it| (snapshot..time).contains(&it.time)) {
                return Err("a concurrent transaction wrote the same key");
            }
        }
        Ok(())
    }
}
