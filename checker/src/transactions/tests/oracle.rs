//! A brute-force oracle for serializability and snapshot isolation, on small random histories.
//!
//! The oracle uses no dependency graph. It tries every commit order, and every snapshot for each
//! transaction. Under serializability the snapshot is the state just before the commit. Under
//! snapshot isolation it is any earlier state with no conflicting write since.

use super::super::verify::{check_violation, check_witness};
use super::super::{InitialState, Isolation, Judgement, Level, Requirement, Transactions};
use crate::history::{Event, EventKind};
use crate::value::Value;

/// Random numbers: G. Marsaglia, "Xorshift RNGs" (Journal of Statistical Software 8(14), 2003).
pub(super) struct Draw(pub u64);

impl Draw {
    pub fn of_seed(seed: u64) -> Draw {
        Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
    }

    pub fn below(&mut self, limit: usize) -> usize {
        self.0 ^= self.0 << 13;
        self.0 ^= self.0 >> 7;
        self.0 ^= self.0 << 17;
        (self.0 >> 20) as usize % limit
    }

    pub fn chance(&mut self, percent: usize) -> bool {
        self.below(100) < percent
    }
}

pub(super) const KEYS: usize = 2;

pub(super) type Lists = [Vec<i64>; KEYS];

#[derive(Clone, Debug)]
pub(super) enum Step {
    Append(usize, i64),
    Read(usize, Vec<i64>),
}

#[derive(Clone, Debug)]
pub(super) struct Transaction {
    pub process: i64,
    pub kind: EventKind,
    pub steps: Vec<Step>,
    pub began: usize,
    pub ended: usize,
}

/// The data type of the keys.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) enum Keys {
    Lists,
    /// Modelled as lists of at most one element.
    Registers,
}

impl Keys {
    pub fn write(self, list: &mut Vec<i64>, value: i64) {
        if self == Keys::Registers {
            list.clear();
        }
        list.push(value);
    }
}

/// Executes the steps on a snapshot, filling in the results of reads.
fn run(keys: Keys, steps: &mut [Step], sees: &mut Lists) {
    for step in steps {
        match step {
            Step::Append(key, value) => keys.write(&mut sees[*key], *value),
            Step::Read(key, list) => list.clone_from(&sees[*key]),
        }
    }
}

/// A history of a store that is usually correct.
pub(super) fn history(keys: Keys, draw: &mut Draw) -> Vec<Transaction> {
    let count = 2 + draw.below(4);
    let mut states: Vec<Lists> = vec![Default::default()];
    let mut value = 0;
    let mut transactions = Vec::new();
    let looseness = [0, 0, 30, 60][draw.below(4)];
    for number in 0..count {
        let mut steps = Vec::new();
        for _ in 0..1 + draw.below(3) {
            let key = draw.below(KEYS);
            value += 1;
            steps.push(match draw.chance(50) {
                true => Step::Append(key, value),
                false => Step::Read(key, Vec::new()),
            });
        }
        // The transaction may read a stale snapshot, but writes to the latest state.
        let newest = states.len() - 1;
        let snapshot = if draw.chance(looseness) { draw.below(newest + 1) } else { newest };
        run(keys, &mut steps, &mut states[snapshot].clone());
        let kind = match draw.below(10) {
            0 => EventKind::Fail,
            1 => EventKind::Info,
            _ => EventKind::Ok,
        };
        let happens = match kind {
            EventKind::Fail => draw.chance(5),
            EventKind::Info => draw.chance(50),
            _ => !draw.chance(2),
        };
        let mut state = states[newest].clone();
        if happens {
            for step in &steps {
                if let Step::Append(key, value) = step {
                    keys.write(&mut state[*key], *value);
                }
            }
        }
        states.push(state);
        // Neighbouring transactions often overlap, and a few spans are much wider.
        let reach = if draw.chance(10) { 40 } else { 15 };
        let middle = 100 + 10 * number;
        let (began, ended) = (middle - draw.below(reach), middle + 1 + draw.below(reach));
        transactions.push(Transaction { process: 0, kind, steps, began, ended });
    }
    // A process is sequential, and stops after an indeterminate transaction.
    transactions.sort_by_key(|one| one.began);
    let mut free: Vec<usize> = Vec::new();
    for one in &mut transactions {
        let process = free.iter().position(|free| *free < one.began).unwrap_or(free.len());
        let until = if one.kind == EventKind::Info { usize::MAX } else { one.ended };
        match free.get_mut(process) {
            Some(free) => *free = until,
            None => free.push(until),
        }
        one.process = process as i64;
    }
    transactions
}

pub(super) fn judge(keys: Keys, transactions: &[Transaction], level: Isolation) -> Judgement {
    let mut requirement = Requirement::default().or(level);
    requirement.wants_witness = true;
    let assessed =
        recorded(keys, transactions).assess(requirement, &InitialState::Empty, &|| false);
    let assessment = assessed.unwrap().remove(0);

    if let Some(witness) = &assessment.witness {
        assert_eq!(check_witness(witness, level), Ok(()), "{witness:?}");
    }
    assessment.judgement
}

pub(super) fn recorded(keys: Keys, transactions: &[Transaction]) -> Transactions {
    let steps = |one: &Transaction, with_results: bool| {
        Value::list(one.steps.iter().map(|step| match step {
            Step::Append(key, value) => {
                let name = if keys == Keys::Lists { "append" } else { "w" };
                Value::list([name.into(), (*key as i64).into(), (*value).into()])
            }
            Step::Read(key, list) => {
                let list = match keys {
                    Keys::Lists => Value::list(list.iter().copied().map(Value::Int)),
                    Keys::Registers => list.first().copied().map_or(Value::Null, Value::Int),
                };
                let list = if with_results { list } else { Value::Null };
                Value::list(["r".into(), (*key as i64).into(), list])
            }
        }))
    };
    let mut events = Vec::new();
    for one in transactions {
        events.push(((one.began, 1), one.process, EventKind::Invoke, steps(one, false)));
        let value = steps(one, one.kind == EventKind::Ok);
        events.push(((one.ended, 0), one.process, one.kind, value));
    }
    events.sort_by_key(|event| event.0);
    let mut judged = match keys {
        Keys::Lists => Transactions::new(),
        Keys::Registers => Transactions::of_registers(),
    };
    for (line, (_, process, kind, value)) in (1..).zip(events) {
        let event = Event { line, process, kind, f: "txn".into(), key: None, value, failure: None };
        judged.push(event).unwrap();
    }
    judged
}

/// The order that the oracle enforces in addition to the reads.
#[derive(Clone, Copy, PartialEq)]
enum ExtraOrder {
    Nothing,
    Session,
    RealTime,
}

struct Oracle<'a> {
    keys: Keys,
    transactions: &'a [Transaction],
    before: ExtraOrder,
    is_snapshot: bool,
}

impl Oracle<'_> {
    fn explains(&self) -> bool {
        let open: Vec<usize> = (0..self.transactions.len())
            .filter(|at| self.transactions[*at].kind != EventKind::Fail)
            .collect();
        self.can_complete(&open, &mut vec![Default::default()], &mut Vec::new())
    }

    fn must_precede(&self, one: usize, other: usize) -> bool {
        let (one, other) = (&self.transactions[one], &self.transactions[other]);
        let has_ended = one.kind == EventKind::Ok && one.ended <= other.began;
        match self.before {
            ExtraOrder::Nothing => false,
            ExtraOrder::Session => has_ended && one.process == other.process,
            ExtraOrder::RealTime => has_ended,
        }
    }

    /// Whether the `open` transactions can commit in some order after those in `done`.
    fn can_complete(&self, open: &[usize], states: &mut Vec<Lists>, done: &mut Vec<usize>) -> bool {
        // Indeterminate transactions need not commit.
        if open.iter().all(|at| self.transactions[*at].kind == EventKind::Info) {
            return true;
        }
        for &next in open {
            let rest: Vec<usize> = open.iter().copied().filter(|at| *at != next).collect();
            if rest.iter().any(|at| self.must_precede(*at, next)) {
                continue;
            }
            let one = &self.transactions[next];
            let oldest = if self.is_snapshot { 0 } else { done.len() };
            for snapshot in (oldest..=done.len()).rev() {
                let is_too_old = done[snapshot..].iter().any(|at| self.must_precede(*at, next));
                let Some(state) = self.commit(one, &states[snapshot], &states[done.len()]) else {
                    continue;
                };
                if is_too_old {
                    continue;
                }
                states.push(state);
                done.push(next);
                let explains = self.can_complete(&rest, states, done);
                done.pop();
                states.pop();
                if explains {
                    return true;
                }
            }
        }
        false
    }

    /// The state after a commit; `None` if a read contradicts the snapshot, or on a write-write
    /// conflict.
    fn commit(&self, one: &Transaction, snapshot: &Lists, newest: &Lists) -> Option<Lists> {
        let (mut sees, mut state) = (snapshot.clone(), newest.clone());
        for step in &one.steps {
            match step {
                Step::Append(key, value) => {
                    if snapshot[*key] != newest[*key] {
                        return None;
                    }
                    self.keys.write(&mut sees[*key], *value);
                    self.keys.write(&mut state[*key], *value);
                }
                Step::Read(key, list) => {
                    if one.kind == EventKind::Ok && *list != sees[*key] {
                        return None;
                    }
                }
            }
        }
        Some(state)
    }
}

/// The levels that the oracle decides.
const LEVELS: [(Level, ExtraOrder, bool); 6] = [
    (Level::Serializable, ExtraOrder::Nothing, false),
    (Level::StrongSessionSerializable, ExtraOrder::Session, false),
    (Level::StrictSerializable, ExtraOrder::RealTime, false),
    (Level::SnapshotIsolation, ExtraOrder::Nothing, true),
    (Level::StrongSessionSnapshotIsolation, ExtraOrder::Session, true),
    (Level::StrongSnapshotIsolation, ExtraOrder::RealTime, true),
];

/// Compares the checker with the oracle on `HISTORIES` histories. Returns the numbers of undecided
/// verdicts and of histories.
pub(super) fn compare(
    keys: Keys,
    usual: u64,
    history: fn(Keys, &mut Draw) -> Vec<Transaction>,
) -> (u64, u64) {
    let histories: u64 = std::env::var("HISTORIES").map_or(usual, |text| text.parse().unwrap());
    let (mut held, mut open) = ([0; LEVELS.len()], 0);
    for seed in 1..=histories {
        let transactions = history(keys, &mut Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1));
        for (at, (level, before, is_snapshot)) in LEVELS.into_iter().enumerate() {
            let judged = judge(keys, &transactions, level.into());
            let explains =
                Oracle { keys, transactions: &transactions, before, is_snapshot }.explains();
            held[at] += u64::from(explains);
            open += u64::from(judged.holds.is_none());
            if judged.holds.is_some_and(|holds| holds != explains) {
                transactions.iter().for_each(|one| println!("  {one:?}"));
                judged.findings.iter().for_each(|it| println!("  {} {:?}", it.name, it.words));
                panic!("{seed}: {level} holds: {explains}, but it says {:?}", judged.holds);
            }
            for finding in judged.findings.iter().filter(|finding| !finding.reasons.is_empty()) {
                check_violation(finding, level.into())
                    .unwrap_or_else(|why| panic!("{seed}: {why} {finding:#?}"));
            }
        }
    }
    println!("{keys:?}: held {held:?} of {histories}, {open} verdicts open");
    assert!(held.iter().all(|held| *held > histories / 2 && *held < histories * 999 / 1000));
    (open, histories)
}

#[test]
#[ignore = "second tier"]
fn lists_agree_with_brute_force() {
    let (open, histories) = compare(Keys::Lists, 3_000, history);
    assert!(open <= histories / 10_000, "{open}");
}

#[test]
#[ignore = "second tier"]
fn registers_agree_with_brute_force() {
    let (open, _) = compare(Keys::Registers, 3_000, history);
    assert_eq!(open, 0);
}
