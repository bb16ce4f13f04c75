//! Verifies a `no-order` finding by trying every interleaving of its snapshots and commits.
//!
//! A valid schedule stays valid without some transactions and the reads of their writes. If the
//! cited transactions have no schedule, the history therefore has none. Indeterminate transactions
//! need no case of their own: one whose writes are unread can always commit last.

use rustc_hash::{FxHashMap, FxHashSet};

use super::steps;
use crate::transactions::findings::{Finding, Shown, initial_value_sentence};
use crate::transactions::levels::isolation::Isolation;
use crate::transactions::levels::level::{CycleClass, Dependencies, Order};
use crate::value::Value;

/// A transaction is waiting, running or committed, so this suffices for any twelve.
const STATES_MAX: usize = 3_usize.pow(12);

/// A bit for each transaction of the finding.
type Set = u64;

/// The result of a brute force that did not refute a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Confirmation {
    /// No schedule is valid.
    Confirmed,
    /// There are too many schedules to try.
    TooLarge,
}

/// Checks that the register transactions of a finding have no schedule that `level` allows. Of the
/// explanation, it uses only the initial values. It assumes that no other transaction wrote the
/// same value to the same key.
///
/// # Errors
/// They have such a schedule, one of them aborted, or the level requires no schedule.
pub fn check_no_order(finding: &Finding, level: Isolation) -> Result<Confirmation, String> {
    let class = match level {
        Isolation::Level(level) => Some(level.acyclic()),
        _ => None,
    };
    let class = class.filter(|(dependencies, _)| *dependencies >= Dependencies::Snapshots);
    let class = class.ok_or_else(|| format!("{level} does not proscribe no-order"))?;
    if let Some(aborted) = finding.transactions.iter().find(|it| it.is_committed == Some(false)) {
        return Err(format!("no-order cites an aborted transaction: {aborted}"));
    }
    if finding.transactions.len() > Set::BITS as usize {
        return Ok(Confirmation::TooLarge);
    }

    let rules = rules(finding, class);
    let (mut open, mut seen) = (vec![State::default()], FxHashSet::default());
    while let Some(state) = open.pop() {
        if state.committed.count_ones() as usize == rules.len() {
            return Err(format!(
                "the transactions of no-order have a schedule that {level} allows"
            ));
        }
        if seen.len() > STATES_MAX {
            return Ok(Confirmation::TooLarge);
        }

        let successors = rules.iter().enumerate().filter_map(|(at, it)| state.advance(1 << at, it));
        open.extend(successors.filter(|next| seen.insert(*next)));
    }
    Ok(Confirmation::Confirmed)
}

/// The conditions under which one transaction may take its snapshot, and commit.
#[derive(Clone, Default)]
struct Rules {
    /// The transactions that its snapshot must include.
    predecessors: Set,
    /// The transactions that it must not overlap.
    conflicts: Set,
    /// The reads of the keys that it writes.
    endangered: FxHashSet<Read>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Read {
    reader: Set,
    /// Empty for an initial value.
    writer: Set,
}

/// Values are unique, so no commit may overwrite one that has yet to be read. That rule makes every
/// read correct, and the state needs no registers.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct State {
    begun: Set,
    committed: Set,
}

impl State {
    /// The state after a transaction's snapshot or commit, whichever is next, if it is allowed.
    fn advance(self, one: Set, rules: &Rules) -> Option<State> {
        let State { begun, committed } = self;
        let have_committed = |set: Set| set & !committed == 0;
        if begun & one == 0 {
            let may_begin = have_committed(rules.predecessors | (rules.conflicts & begun));
            return may_begin.then_some(State { begun: begun | one, committed });
        }

        let is_pending = |read: &Read| have_committed(read.writer) && begun & read.reader == 0;
        let may_commit = !have_committed(one) && !rules.endangered.iter().any(is_pending);
        may_commit.then_some(State { begun, committed: committed | one })
    }
}

fn rules(finding: &Finding, (dependencies, order): CycleClass) -> Vec<Rules> {
    let all = &finding.transactions;
    let writes = Vec::from_iter(all.iter().map(final_writes));
    let select = |is_member: &dyn Fn(usize) -> bool| -> Set {
        (0..all.len()).filter(|it| is_member(*it)).map(|it| 1 << it).sum()
    };

    let mut rules = vec![Rules::default(); all.len()];
    for (at, one) in all.iter().enumerate() {
        let shares_key = |other: usize| writes[at].keys().any(|it| writes[other].contains_key(it));
        rules[at].conflicts = select(&|it| dependencies == Dependencies::All || shares_key(it));
        rules[at].predecessors = select(&|it| precedes(&all[it], one, order));

        for (key, value) in foreign_reads(one) {
            let writer = select(&|it| writes[it].get(key) == Some(&value));
            let is_initial = finding.words.contains(&initial_value_sentence(key, value));
            // A read constrains nothing if its source is uncited or ambiguous.
            if writer.count_ones() + u32::from(is_initial) != 1 {
                continue;
            }

            rules[at].predecessors |= writer;
            for other in (0..all.len()).filter(|it| writes[*it].contains_key(key)) {
                rules[other].endangered.insert(Read { reader: 1 << at, writer });
            }
        }
    }
    rules
}

fn final_writes(of: &Shown) -> FxHashMap<&Value, &Value> {
    let writes = steps(of).into_iter().filter(|(is_write, ..)| *is_write);
    writes.map(|(_, key, value)| (key, value)).collect()
}

/// The keys and values that a committed transaction read, and never wrote itself.
fn foreign_reads(of: &Shown) -> impl Iterator<Item = (&Value, &Value)> {
    let all = FxHashSet::from_iter(steps(of));
    let accesses = steps(of).into_iter().map(|(_, key, value)| (key, value));
    accesses
        .filter(move |&(key, it)| of.is_committed == Some(true) && !all.contains(&(true, key, it)))
}

fn precedes(one: &Shown, other: &Shown, order: Order) -> bool {
    let has_ended = one.is_committed == Some(true) && one.span[1] < other.span[0];
    match order {
        Order::Any => false,
        Order::Session => has_ended && one.process == other.process,
        Order::RealTime => has_ended,
    }
}
