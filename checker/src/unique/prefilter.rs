//! A fast path of the zone algorithm for registers without cas: one pass, and one zone per value.
//!
//! Long histories are limited by memory traffic, so this pass stores no calls. Without cas each
//! value is its own block, and a violation involves one or two values. The operations on those
//! values are not linearizable by themselves, so only they are passed on to the full algorithm,
//! which builds the counterexample.

use super::zone::{Zone, contradiction};
use super::{NEVER, completed_at, invoked_at};
use crate::encode::calls_of;
use crate::history::Operation;
use crate::models::{Register, RegisterOp};

#[derive(Clone, Copy)]
struct ValueZone {
    zone: Zone,
    written: bool,
}

const UNUSED: ValueZone =
    ValueZone { zone: Zone { first_completion: NEVER, last_invocation: 0 }, written: false };

/// A subset of one register's operations that is linearizable if and only if the full set is. The
/// subset is empty if the fast path finds no violation.
pub(crate) fn prefilter(
    register: &Register,
    operations: &[Operation],
    indexes: Vec<u32>,
) -> Vec<u32> {
    let suspects = match find_suspects(&mut register.clone(), operations, &indexes) {
        Some(suspects) if suspects.is_empty() => return Vec::new(),
        Some(suspects) => suspects,
        None => return indexes,
    };
    // A fresh clone interns the values to the same numbers.
    let mut about_suspects = Vec::new();
    calls_of(operations, &indexes, &mut register.clone()).flatten().for_each(|call| {
        if let RegisterOp::Read(value) | RegisterOp::Write(value) = call.op
            && suspects.contains(&value)
        {
            about_suspects.push(call.source);
        }
    });
    about_suspects
}

/// The values involved in a violation; empty if there is none. `None` if the fast path does not
/// apply: there is a cas or an operation that cannot be encoded, or the values are not unique.
fn find_suspects(
    register: &mut Register,
    operations: &[Operation],
    indexes: &[u32],
) -> Option<Vec<u32>> {
    let initial = register.initial_number();
    let mut values = vec![UNUSED; initial as usize + 1];
    // The initial value precedes every event.
    values[initial as usize] =
        ValueZone { zone: Zone { first_completion: 0, last_invocation: 0 }, written: true };

    let mut read_too_early = None;
    // Internal iteration, as in `encode`, halves the time.
    calls_of(operations, indexes, register).try_for_each(|call| {
        let call = call.ok()?;
        let (value, writes) = match call.op {
            RegisterOp::Read(value) => (value, false),
            RegisterOp::Write(value) => (value, true),
            RegisterOp::NotEqual(_) | RegisterOp::Cas(..) => return None,
        };

        if value as usize >= values.len() {
            // Numbers can be skipped: an indeterminate no-op cas interns its value but yields no
            // call.
            values.resize(value as usize + 1, UNUSED);
        }

        let entry = &mut values[value as usize];
        if writes {
            if entry.written {
                return None;
            }
            entry.written = true;
            // Only reads have contributed to the zone so far, so this tests whether a read
            // completed before the write was invoked.
            if entry.zone.first_completion < invoked_at(&call) {
                read_too_early = Some(value);
            }
        }

        entry.zone.first_completion = entry.zone.first_completion.min(completed_at(&call));
        // Calls are sorted by invocation.
        entry.zone.last_invocation = invoked_at(&call);
        Some(())
    })?;

    let never_written = |entry: &ValueZone| !entry.written && entry.zone.last_invocation > 0;
    let unwritten =
        || (0..).zip(&values).find_map(|(at, entry)| never_written(entry).then_some(at));
    if let Some(value) = read_too_early.or_else(unwritten) {
        return Some(vec![value]);
    }

    let pair = contradiction(values.len(), |value| values[value as usize].zone);
    Some(pair.map_or(Vec::new(), |pair| pair.to_vec()))
}
