//! Tests the order search on long register histories of a simulated store.

use super::oracle::Draw;
use crate::history::{Event, EventKind};
use crate::transactions::history::initial;
use crate::transactions::registers::accesses::Registers;
use crate::transactions::registers::real_time::{SERIAL, SNAPSHOTS, schedule};
use crate::transactions::{InitialState, Level, Transactions};
use crate::value::Value;

const TRANSACTIONS: usize = 3_000;
const PROCESSES: usize = 12;
/// The number of live keys, and the number of transactions after which they are replaced.
const KEYS: usize = 5;
const KEYS_LAST: usize = 60;

#[derive(Clone)]
enum Step {
    Write(usize, Value),
    Read(usize, Value),
}

/// The state of a process.
#[derive(Clone)]
enum Phase {
    Idle,
    Began(Vec<Step>),
    /// The transaction has read, but not yet written.
    Read(Vec<Step>),
    Ended(Vec<Step>, EventKind),
}

/// The store's concurrency control.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Store {
    /// Transactions execute atomically.
    Serial,
    /// A transaction reads at one instant and writes at a later one. Write-write conflicts between
    /// those instants cause an abort.
    Snapshots,
    /// Like `Serial`, but reads return the initial state while exactly this many transactions have
    /// begun.
    Stale(usize),
}

fn holds(store: Store, seed: u64, level: Level) -> Option<bool> {
    let mut draw = Draw(seed);
    let mut registers = vec![Value::Null; KEYS * (1 + TRANSACTIONS / KEYS_LAST)];
    let mut is_locked = vec![false; registers.len()];
    let mut phases = vec![Phase::Idle; PROCESSES];
    let (mut begun, mut value, mut line) = (0, 0, 0);
    let mut judged = Transactions::of_registers();
    let mut push = |process: usize, kind, steps: &[Step]| {
        let step = |step: &Step| match step {
            Step::Write(key, value) => {
                Value::list(["w".into(), Value::Int(*key as i64), value.clone()])
            }
            Step::Read(key, value) => {
                Value::list(["r".into(), Value::Int(*key as i64), value.clone()])
            }
        };
        line += 1;
        let (f, value) = ("txn".into(), Value::list(steps.iter().map(step)));
        let event =
            Event { line, process: process as i64, kind, f, key: None, value, failure: None };
        judged.push(event).unwrap();
    };
    while begun < TRANSACTIONS || phases.iter().any(|phase| !matches!(phase, Phase::Idle)) {
        let process = draw.below(PROCESSES);
        phases[process] = match phases[process].clone() {
            Phase::Idle if begun == TRANSACTIONS => Phase::Idle,
            Phase::Idle => {
                let mut keys: Vec<usize> = (0..KEYS).collect();
                let steps = (0..1 + draw.below(3)).map(|_| {
                    let key = keys.swap_remove(draw.below(keys.len()));
                    let key = key + KEYS * (begun / KEYS_LAST);
                    value += 1;
                    match draw.chance(50) {
                        true => Step::Write(key, Value::Int(value)),
                        false => Step::Read(key, Value::Null),
                    }
                });
                let steps: Vec<Step> = steps.collect();
                begun += 1;
                push(process, EventKind::Invoke, &steps);
                Phase::Began(steps)
            }
            Phase::Began(mut steps) => {
                let is_stale = store == Store::Stale(begun);
                let mut is_free = true;
                for step in &mut steps {
                    match step {
                        Step::Read(key, value) if !is_stale => value.clone_from(&registers[*key]),
                        Step::Read(..) => {}
                        Step::Write(key, _) => is_free &= !is_locked[*key],
                    }
                }
                for step in &steps {
                    if let Step::Write(key, _) = step {
                        is_locked[*key] |= is_free;
                    }
                }
                if is_free { Phase::Read(steps) } else { Phase::Ended(steps, EventKind::Fail) }
            }
            Phase::Ended(steps, kind) => {
                push(process, kind, &steps);
                Phase::Idle
            }
            reading @ Phase::Read(_) => reading,
        };
        if let Phase::Read(steps) = &phases[process]
            && (store != Store::Snapshots || draw.chance(30))
        {
            for step in steps {
                if let Step::Write(key, value) = step {
                    registers[*key].clone_from(value);
                    is_locked[*key] = false;
                }
            }
            phases[process] = Phase::Ended(steps.clone(), EventKind::Ok);
        }
    }
    judged.judge_isolation(level.into(), &|| false).unwrap().holds
}

#[test]
fn an_order_is_found_for_a_correct_store() {
    for seed in 1..=5 {
        let of_serial = holds(Store::Serial, seed, Level::StrictSerializable);
        let of_snapshots = holds(Store::Snapshots, seed, Level::StrongSnapshotIsolation);
        assert_eq!((of_serial, of_snapshots), (Some(true), Some(true)), "seed {seed}");
    }
}

#[test]
#[ignore = "second tier"]
fn no_order_is_found_after_a_stale_read() {
    // The fault is harmless if the transaction reads nothing, or only unwritten keys.
    let is_noticed = |seed: &u64| {
        let stale = Store::Stale(TRANSACTIONS / 2 + KEYS_LAST / 2);
        holds(stale, *seed, Level::StrictSerializable) != Some(true)
    };
    let noticed = (1..=10).filter(is_noticed).count();
    assert!(noticed >= 3, "only {noticed} of 10 were noticed");
}

#[test]
fn snapshot_isolation_is_not_accepted_as_serializable() {
    assert_eq!(holds(Store::Snapshots, 1, Level::Serializable), Some(false));
}

/// A micro-operation: function, key and value.
type MicroOp = (&'static str, i64, Option<i64>);

/// Whether the real-time search alone finds an order: first for serializability, then for snapshot
/// isolation. A process's first event is its invocation, and its second is the completion.
fn orders(events: [(i64, &[MicroOp]); 4]) -> (bool, bool) {
    let mut transactions = Transactions::of_registers();
    for (at, (process, steps)) in events.iter().enumerate() {
        let is_begun = events[..at].iter().any(|before| before.0 == *process);
        let kind = if is_begun { EventKind::Ok } else { EventKind::Invoke };
        let step = |(name, key, value): &MicroOp| {
            let value = value.filter(|_| is_begun || *name == "w").map_or(Value::Null, Value::Int);
            Value::list([(*name).into(), Value::Int(*key), value])
        };
        let (f, value) = ("txn".into(), Value::list(steps.iter().map(step)));
        let line = at as u64 + 1;
        let event = Event { line, process: *process, kind, f, key: None, value, failure: None };
        transactions.push(event).unwrap();
    }
    transactions.record.finish().unwrap();
    initial::apply(&mut transactions.record, &InitialState::Empty);
    let registers = Registers::new(&transactions.record);
    let has = |parts| schedule(&registers, parts, &|| false).is_some();
    (has(SERIAL), has(SNAPSHOTS))
}

#[test]
fn the_real_time_search_validates_reads() {
    let (write, read) = ([("w", 1, Some(5))], [("r", 1, Some(5))]);
    assert_eq!(orders([(1, &read), (2, &write), (1, &read), (2, &write)]), (true, true));
    assert_eq!(orders([(1, &read), (1, &read), (2, &write), (2, &write)]), (false, false));
    // Write skew, which only snapshot isolation allows.
    let (one, other) = ([("r", 1, None), ("w", 2, Some(5))], [("r", 2, None), ("w", 1, Some(5))]);
    assert_eq!(orders([(1, &one), (2, &other), (1, &one), (2, &other)]), (false, true));
    // Lost update.
    let (one, other) = ([("r", 1, None), ("w", 1, Some(5))], [("r", 1, None), ("w", 1, Some(6))]);
    assert_eq!(orders([(1, &one), (2, &other), (1, &one), (2, &other)]), (false, false));
}
