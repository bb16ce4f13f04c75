//! Finds the non-cycle anomalies of list-append histories, in one pass over the transactions and
//! one over the keys.

use super::order::{Lists, has_aborted};
use crate::transactions::access_index::UNREAD;
use crate::transactions::history::record::{NO_BRANCH, Record, Status, Step};
use crate::transactions::levels::anomalies::{Anomaly, Occurrence, Report};

/// The current transaction's accesses to one key.
#[derive(Clone, Copy, Debug)]
struct KeyState {
    transaction: u32,
    /// The length of its last read.
    read: Option<u32>,
    /// The length of its longest read.
    longest: u32,
    /// The number of its appends since the last read.
    appended: u32,
    /// The position of the last of these appends.
    last: u32,
    /// Whether these appends are adjacent in the list.
    is_contiguous: bool,
}

impl KeyState {
    fn new(transaction: u32) -> KeyState {
        KeyState { transaction, read: None, longest: 0, appended: 0, last: 0, is_contiguous: true }
    }
}

/// Reports the anomalies, except lost updates.
pub(crate) fn find(lists: &Lists<'_>, report: Report<'_>) {
    let record = lists.record;
    let mut state = vec![KeyState::new(u32::MAX); record.keys.len()];
    for transaction in 0..record.transactions.len() as u32 {
        if record.transactions[transaction as usize].status != Status::Committed {
            continue;
        }
        for step in record.steps_of(transaction) {
            let key = step.key();
            let state = &mut state[key as usize];
            if state.transaction != transaction {
                *state = KeyState::new(transaction);
            }

            let base = |anomaly| Occurrence::new(anomaly, key, transaction);
            match *step {
                Step::Append { element, .. } => {
                    let position = lists.positions[element as usize];
                    if position < state.longest {
                        report(Occurrence { element: Some(element), ..base(Anomaly::FutureRead) });
                    }
                    let follows = state.appended == 0 || position == state.last.wrapping_add(1);
                    state.is_contiguous &= follows && position != UNREAD;
                    state.appended += 1;
                    state.last = position;
                }

                Step::Read { length, branch, .. } => {
                    check_read(lists, transaction, key, length, branch, report);
                    if lists.orders[key as usize].count(length, branch).is_none() {
                        continue;
                    }

                    let own = state.appended;
                    let ends_with_own = own == 0 || state.is_contiguous && state.last + 1 == length;
                    let is_same = state.read.is_none_or(|read| read + own == length);
                    if !ends_with_own || !is_same {
                        report(base(Anomaly::Internal));
                    }
                    let longest = state.longest.max(length);
                    *state = KeyState { read: Some(length), longest, ..KeyState::new(transaction) };
                }
                Step::ReadRegister { .. } => {}
            }
        }
    }

    check_keys(lists, report);
    if record.keys.iter().any(|key| key.branches.len() > 1) {
        first_incompatible_read(record).into_iter().for_each(report);
    }
}

/// The first read that contradicts an earlier one, with the longest read of its key until then.
fn first_incompatible_read(record: &Record) -> Option<Occurrence> {
    let mut longest = vec![(0, 0); record.keys.len()];
    for (step, transaction) in record.all_steps() {
        let Step::Read { key, length, branch } = step else { continue };
        let (known, reader) = longest[key as usize];
        if branch != 0 {
            let base = Occurrence::new(Anomaly::IncompatibleOrder, key, transaction);
            return Some(Occurrence { other: Some(reader), ..base });
        }
        if length > known {
            longest[key as usize] = (length, transaction);
        }
    }
    None
}

/// Finds the anomalies in the longest read of each branch.
fn check_keys(lists: &Lists<'_>, report: Report<'_>) {
    let record = lists.record;
    for (number, key) in (0..).zip(&record.keys) {
        let order = &lists.orders[number as usize];
        let Some(branch) = key.branch(order.branch) else { continue };
        let base = |anomaly| Occurrence::new(anomaly, number, branch.reader);
        let at = |position: u32| key.appended.get(&branch.list[position as usize]).copied();
        if let Some(position) = order.repeated {
            report(Occurrence { element: at(position), ..base(Anomaly::DuplicateElements) });
        }
        for (other, _) in key.branches().filter(|(_, at)| *at != order.branch) {
            let mut read = rustc_hash::FxHashSet::default();
            let mut elements = other.list.iter().filter_map(|code| key.appended.get(code).copied());
            let is_unique = |element: u32| !record.elements[element as usize].is_ambiguous;
            if let element @ Some(_) = elements.find(|it| is_unique(*it) && !read.insert(*it)) {
                let transaction = other.reader;
                report(Occurrence { element, transaction, ..base(Anomaly::DuplicateElements) });
            }
        }
        let committed = |element: &&u32| {
            let writer = lists.writer(**element) as usize;
            record.transactions[writer].status == Status::Committed
        };
        if let Some(position) = order.aborted
            && let Some(over) = (order.elements.iter().filter(committed))
                .find(|it| lists.positions[**it as usize] > position)
        {
            let element = at(position);
            let other = element.map(|element| lists.writer(element));
            let transaction = lists.writer(*over);
            report(Occurrence { element, other, transaction, ..base(Anomaly::DirtyUpdate) });
        }
    }
}

/// Finds the anomalies of one read: a wrong initial prefix, garbage, a duplicate, G1a and G1b.
fn check_read(
    lists: &Lists<'_>,
    transaction: u32,
    key: u32,
    length: u32,
    branch: u32,
    report: Report<'_>,
) {
    let (record, order) = (lists.record, &lists.orders[key as usize]);
    let base = |anomaly| Occurrence::new(anomaly, key, transaction);
    if branch == NO_BRANCH {
        return;
    }

    let known = &record.keys[key as usize];
    let list = known.branch(branch).map_or(&[][..], |it| &it.list[..length as usize]);
    if !list.starts_with(&known.initial) {
        report(base(Anomaly::IncompatibleOrder));
    }
    if list.is_empty() {
        return;
    }

    let (aborted, garbage) = match order.count(length, branch) {
        Some(_) => {
            let within = |position: Option<u32>| position.filter(|position| *position < length);
            (within(order.aborted), within(order.garbage))
        }
        None => {
            let find = |is: &dyn Fn(Option<&u32>) -> bool| {
                let mut positions =
                    (0..list.len()).filter(|at| known.initial.get(*at) != list.get(*at));
                positions.find(|at| is(known.appended.get(&list[*at]))).map(|at| at as u32)
            };
            let is_aborted = |it: Option<&u32>| it.is_some_and(|it| has_aborted(record, *it));
            (find(&is_aborted), find(&|it| it.is_none()))
        }
    };

    if let Some(position) = garbage {
        report(Occurrence { value: Some(list[position as usize]), ..base(Anomaly::GarbageRead) });
    }
    let at = |position: u32| known.appended.get(&list[position as usize]).copied();
    if let Some(position) = order.repeated.filter(|it| branch == order.branch && *it < length) {
        report(Occurrence { element: at(position), ..base(Anomaly::DuplicateElements) });
    }
    if let Some(element) = aborted.and_then(at) {
        let other = Some(lists.writer(element));
        report(Occurrence { other, element: Some(element), ..base(Anomaly::G1a) });
    }

    if let Some(element) = at(length - 1) {
        let last = record.elements[element as usize];
        let is_other = last.transaction != transaction && !last.is_ambiguous;
        if is_other && last.is_intermediate && !has_aborted(record, element) {
            let other = Some(last.transaction);
            report(Occurrence { other, element: Some(element), ..base(Anomaly::G1b) });
        }
    }
}

/// Reports pairs of committed transactions that read the same version of a key, and then both wrote it.
pub(crate) fn lost_updates(record: &Record, report: Report<'_>) {
    let mut updates = rustc_hash::FxHashMap::default();
    let mut read = vec![(u32::MAX, 0, 0); record.keys.len()];
    for transaction in 0..record.transactions.len() as u32 {
        if record.transactions[transaction as usize].status != Status::Committed {
            continue;
        }
        for step in record.steps_of(transaction) {
            match *step {
                Step::Read { key, length, branch } => {
                    let first = &mut read[key as usize];
                    if first.0 != transaction {
                        *first = (transaction, length, branch);
                    }
                }
                Step::Append { key, element } => {
                    let (reader, length, branch) = read[key as usize];
                    // An empty read is a prefix of every branch.
                    let version = (key, length, if length == 0 { 0 } else { branch });
                    if reader != transaction {
                        read[key as usize] = (transaction, u32::MAX, NO_BRANCH);
                    } else if branch != NO_BRANCH
                        && let Some(other) = updates.insert(version, transaction)
                        && other != transaction
                    {
                        let (other, element) = (Some(other), Some(element));
                        let base = Occurrence::new(Anomaly::LostUpdate, key, transaction);
                        report(Occurrence { other, element, ..base });
                    }
                }
                Step::ReadRegister { .. } => {}
            }
        }
    }
}
