//! The initial state of registers and lists.
//!
//! Reads of initial values get interned codes of their own, so that they are never attributed to a
//! transaction that writes an equal value.

use rustc_hash::{FxHashMap, FxHashSet};

use super::codes::Code;
use super::record::{Record, Status, Step};
use crate::value::Value;

/// The state before the first transaction. For lists, values are lists or null.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum InitialState {
    /// Null registers, empty lists.
    #[default]
    Empty,
    /// The value of every key.
    Same(Value),
    /// Keys and their values. Other keys are empty.
    PerKey(Vec<(Value, Value)>),
    /// Inferred from reads that no write explains.
    Unknown,
}

/// A write whose value equals the register's initial value. A read of that value may have observed
/// either version.
pub(crate) struct Collision {
    key: u32,
    element: u32,
}

/// Sets the initial value of each key, and returns the collisions. For each collision, this
/// function guesses which of the two versions each read observed.
pub(crate) fn apply(record: &mut Record, state: &InitialState) -> Vec<Collision> {
    let own: FxHashMap<Code, &Value> = match state {
        InitialState::PerKey(all) => all.iter().map(|it| (record.codes.of(&it.0), &it.1)).collect(),
        _ => FxHashMap::default(),
    };
    let other = if let InitialState::Same(value) = state { value } else { &Value::Null };
    let Record { keys, codes, has_registers, .. } = record;
    let given = keys.iter().map(|key| own.get(&key.code).copied().unwrap_or(other));
    if *has_registers {
        let values = match state {
            InitialState::Unknown => infer_registers(record),
            _ => given.map(|value| codes.of(value)).collect(),
        };
        return set_registers(record, &values);
    }
    let list = |it: &Value| it.items().unwrap_or_default().iter().map(|it| codes.of(it)).collect();
    let prefixes = match state {
        InitialState::Empty => Vec::new(),
        InitialState::Unknown => infer_lists(record),
        _ => given.map(list).collect(),
    };
    for (key, prefix) in record.keys.iter_mut().zip(prefixes) {
        key.initial = prefix.iter().map(|code| record.codes.alias(*code)).collect();
        for branch in key.branches.iter_mut().chain(&mut key.longest) {
            let shared = branch.list.iter().zip(&prefix).take_while(|(a, b)| a == b).count();
            branch.list[..shared].copy_from_slice(&key.initial[..shared]);
        }
    }
    Vec::new()
}

/// Undoes the guesses of [`apply`], and marks the colliding writes as ambiguous.
pub(crate) fn make_ambiguous(record: &mut Record, collisions: &[Collision]) {
    let mut codes = FxHashMap::default();
    for Collision { key, element } in collisions {
        let element = &mut record.elements[*element as usize];
        element.is_ambiguous = true;
        codes.insert(record.keys[*key as usize].initial[0], element.code);
    }
    for (_, code) in &mut record.register_reads {
        *code = codes.get(code).copied().unwrap_or(*code);
    }
}

fn set_registers(record: &mut Record, values: &[Code]) -> Vec<Collision> {
    let mut written = FxHashMap::default();
    for ((number, key), value) in (0..).zip(&mut record.keys).zip(values) {
        let element = key.appended.get(value);
        written.extend(element.map(|element| (number, *element)));
        key.initial = vec![if element.is_some() { record.codes.alias(*value) } else { *value }];
    }
    if written.is_empty() {
        return Vec::new();
    }
    let (mut initial_reads, mut collisions) = (Vec::new(), Vec::new());
    let mut own_writes = FxHashSet::default();
    for (step, reader) in record.all_steps() {
        let Some(&element) = written.get(&step.key()) else { continue };
        let Step::ReadRegister { key, slot } = step else {
            own_writes.insert((reader, step.key()));
            continue;
        };
        if record.register_reads[slot as usize].1 != values[key as usize]
            || own_writes.contains(&(reader, key))
        {
            continue;
        }
        let writer = &record.transactions[record.elements[element as usize].transaction as usize];
        let is_aborted = writer.status == Status::Aborted;
        if is_aborted || record.transactions[reader as usize].began <= writer.began {
            initial_reads.push((key, slot));
        }
        if !is_aborted {
            collisions.push(Collision { key, element });
        }
    }
    for (key, slot) in initial_reads {
        record.register_reads[slot as usize].1 = record.keys[key as usize].initial[0];
    }
    collisions
}

/// Whether a value's writer was invoked after the reader completed; `None` if it has no writer.
fn is_written_later(record: &Record, key: u32, code: Code, reader: u32) -> Option<bool> {
    let writer = record.writer(*record.keys[key as usize].appended.get(&code)?)?;
    Some(record.transactions[reader as usize].ended < record.transactions[writer as usize].began)
}

/// Infers each register's initial value: the first value that was read but never written. Failing
/// that, it is the first value read whose write came after the read or aborted.
fn infer_registers(record: &mut Record) -> Vec<Code> {
    let null = record.codes.of(&Value::Null);
    let unread = record.codes.alias(null);
    let mut values = vec![(None, None); record.keys.len()];
    let mut own_writes = FxHashSet::default();
    for (step, reader) in record.all_steps() {
        let Step::ReadRegister { key, slot } = step else {
            own_writes.insert((reader, step.key()));
            continue;
        };
        let ((never, later), code) =
            (&mut values[key as usize], record.register_reads[slot as usize].1);
        match is_written_later(record, key, code, reader) {
            None => *never = never.or(Some(code)),
            Some(true) => *later = later.or(Some(code)),
            Some(false) => {
                let writer =
                    record.elements[record.keys[key as usize].appended[&code] as usize].transaction;
                let is_aborted = record.transactions[writer as usize].status == Status::Aborted;
                if (is_aborted || writer == reader) && !own_writes.contains(&(reader, key)) {
                    *later = later.or(Some(code));
                }
            }
        }
    }
    values.into_iter().map(|(never, later)| never.or(later).unwrap_or(unread)).collect()
}

/// Infers each list's initial value: its shortest read, cut after the last element that no append
/// explains.
fn infer_lists(record: &Record) -> Vec<Vec<Code>> {
    let mut shortest = vec![(u32::MAX, 0, 0); record.keys.len()];
    for (step, reader) in record.all_steps() {
        if let Step::Read { key, length, branch } = step {
            shortest[key as usize] = shortest[key as usize].min((length, reader, branch));
        }
    }
    let prefix = |key: u32, (length, reader, branch): (u32, u32, u32)| {
        let whole = &record.keys[key as usize].branch(branch)?.list;
        let last: FxHashMap<&Code, usize> = whole.iter().zip(0..).collect();
        let end = (0..length as usize).rfind(|&at| {
            last[&whole[at]] > at || is_written_later(record, key, whole[at], reader) != Some(false)
        })?;
        Some(whole[..=end].to_vec())
    };
    (0..).zip(shortest).map(|(key, read)| prefix(key, read).unwrap_or_default()).collect()
}
