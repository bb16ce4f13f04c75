//! Explains a dependency edge by the appends and reads behind it.

use super::order::Lists;
use crate::transactions::access_index::UNREAD;
use crate::transactions::graph::{Edge, Kind};
use crate::transactions::history::record::{Status, Step};
use crate::transactions::reason::Reason;

/// An edge's reason, and a third transaction as witness if one is needed.
pub(crate) fn of(lists: &Lists<'_>, edge: Edge) -> Option<(Reason, Option<u32>)> {
    let Edge { from, to, kind } = edge;
    let record = lists.record;
    let value = |element: u32| record.codes.value(record.elements[element as usize].code);
    let name = |key: u32| record.codes.value(record.keys[key as usize].code);
    let appends = |of: u32| {
        record.steps_of(of).iter().filter_map(|step| match *step {
            Step::Append { key, element } if record.is_usable(element) => Some((key, element)),
            _ => None,
        })
    };

    match kind {
        Kind::Ww => {
            let position = |element: u32| lists.positions[element as usize];
            let wrote = |(key, later): (u32, u32)| {
                let is_before = |(other, earlier): &(u32, u32)| {
                    *other == key
                        && position(*earlier) != UNREAD
                        && position(*earlier) < position(later)
                };
                // Cite the source's last append before `later`.
                let (_, earlier) =
                    appends(from).filter(is_before).max_by_key(|it| position(it.1))?;
                let order = &lists.orders[key as usize];
                let reader = record.keys[key as usize].branch(order.branch)?.reader;
                let (key, earlier, later) = (name(key), value(earlier), value(later));
                Some((Reason::Wrote { key, earlier, later, reader: 0 }, Some(reader)))
            };
            let came_first = |(key, _): (u32, u32)| {
                let is_same = appends(from).any(|(other, _)| other == key);
                is_same.then(|| (Reason::CameFirst { key: name(key) }, None))
            };
            appends(to).find_map(wrote).or_else(|| appends(to).find_map(came_first))
        }

        Kind::Wr => record.steps_of(to).iter().find_map(|step| {
            let Step::Read { key, length, branch } = *step else { return None };
            let known = &record.keys[key as usize];
            let list = &known.branch(branch)?.list[..length as usize];
            let mut written = list.iter().rev().filter_map(|code| known.appended.get(code));
            let written = written.find(|it| record.is_usable(**it) && lists.writer(**it) == from);
            Some((Reason::WasRead { key: name(key), value: value(*written?) }, None))
        }),

        Kind::Rw => record.steps_of(from).iter().find_map(|step| {
            let Step::Read { key, length, branch } = *step else { return None };
            lists.orders[key as usize].count(length, branch)?;
            let is_missing = |(other, element): &(u32, u32)| {
                *other == key && lists.positions[*element as usize] >= length
            };
            let (_, missing) = appends(to).find(is_missing)?;
            // For an indeterminate writer, cite a reader as proof that it committed.
            let is_known = record.transactions[to as usize].status == Status::Committed;
            let reason = Reason::DidNotSee { key: name(key), value: value(missing) };
            Some((reason, if is_known { None } else { lists.reader_of(to) }))
        }),

        Kind::Process => Some((Reason::SameProcess, None)),
        Kind::RealTime => Some((Reason::EndedBefore, None)),
        Kind::Virtual => None,
    }
}
