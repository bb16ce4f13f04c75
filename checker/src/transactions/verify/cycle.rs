//! Verifies the edges of a reported cycle, using only the transactions in the finding.

use rustc_hash::{FxHashMap, FxHashSet};

use super::steps;
use crate::transactions::findings::{Finding, Shown, initial_value_sentence};
use crate::transactions::levels::level::Order;
use crate::transactions::reason::Reason;
use crate::value::Value;

fn writes(of: &Shown, key: &Value, value: &Value) -> bool {
    steps(of).contains(&(true, key, value))
}

/// The keys and values that a transaction read, other than its own earlier writes.
fn external_reads(of: &Shown) -> impl Iterator<Item = (&Value, &Value)> {
    let mut own = FxHashSet::default();
    steps(of).into_iter().filter_map(move |(is_write, key, value)| {
        own.extend(is_write.then_some((key, value)));
        (!own.contains(&(key, value))).then_some((key, value))
    })
}

/// Whether `writer` wrote the value, and `reader` read it: in a list if it was appended.
fn reads_from(reader: &Shown, writer: &Shown, key: &Value, value: &Value) -> bool {
    let append = Value::list(["append".into(), key.clone(), value.clone()]);
    match writer.steps.as_list().unwrap_or_default().contains(&append) {
        true => lists(reader, key).iter().any(|list| list.contains(value)),
        false => writes(writer, key, value) && steps(reader).contains(&(false, key, value)),
    }
}

/// The lists that a transaction read from a key.
fn lists<'a>(of: &'a Shown, key: &Value) -> Vec<&'a [Value]> {
    let steps = steps(of).into_iter();
    let reads = steps.filter(|(is_append, of, _)| !is_append && *of == key);
    reads.filter_map(|(_, _, list)| list.as_list()).collect()
}

/// Checks that the transactions justify every edge of the cycle. An assumed write order needs a
/// second cycle for the opposite order. The version order of registers is derived anew, under the
/// assumptions that the anomaly's name implies.
///
/// # Errors
/// A description of the first claim that the transactions do not support.
pub fn check_cycle(finding: &Finding) -> Result<(), String> {
    check_cycle_under(finding, Order::RealTime)
}

/// The version order may assume no stronger order than `order`, whatever the anomaly's name.
pub(super) fn check_cycle_under(finding: &Finding, order: Order) -> Result<(), String> {
    let supposed = check_reasons(finding, order)?;
    let opposite = finding.otherwise.as_deref().map(|it| check_reasons(it, order)).transpose()?;
    match (&supposed[..], opposite.as_deref()) {
        // A cycle without assumptions is a proof by itself.
        ([], _) | (_, Some([])) => Ok(()),
        ([(one, other)], Some([(from, to)])) if (from, to) == (other, one) => Ok(()),
        _ => Err("it is assumed which of two transactions came first".to_owned()),
    }
}

/// Two transactions, identified by their lines.
type Pair = ([u64; 2], [u64; 2]);

/// Checks each edge of a cycle. Returns the edges that are only assumed.
fn check_reasons(finding: &Finding, order: Order) -> Result<Vec<Pair>, String> {
    let length = finding.reasons.len();
    if length < 2 {
        return Err(format!("{} shows no cycle", finding.name));
    }
    let mut supposed = Vec::new();
    for (at, reason) in finding.reasons.iter().enumerate() {
        let [from, to] = [at, (at + 1) % length].map(|at| finding.transactions.get(at));
        let (Some(from), Some(to)) = (from, to) else {
            return Err("a transaction is missing".to_owned());
        };
        if from == to || !took_effect(finding, from) || !follows(finding, order, from, to, reason) {
            let to = (at + 1) % length + 1;
            return Err(format!("T{} does not have to come before T{to}: {reason:?}", at + 1));
        }
        if matches!(reason, Reason::CameFirst { .. }) {
            supposed.push((from.lines, to.lines));
        }
    }
    Ok(supposed)
}

/// An indeterminate transaction committed if another transaction read its write.
fn took_effect(finding: &Finding, one: &Shown) -> bool {
    let was_read = |(_, key, value)| {
        finding.transactions.iter().any(|other| other != one && reads_from(other, one, key, value))
    };
    one.is_committed.unwrap_or_else(|| steps(one).into_iter().any(was_read))
}

fn follows(finding: &Finding, order: Order, from: &Shown, to: &Shown, reason: &Reason) -> bool {
    let ended_before = from.is_committed == Some(true) && from.span[1] < to.span[0];

    match reason {
        Reason::Wrote { key, earlier, later, reader } => {
            let reader = finding.transactions.get(*reader);
            let shows = |list: &&[Value]| {
                let position = |value: &Value| list.iter().position(|item| item == value);
                position(earlier).is_some_and(|at| position(later).is_none_or(|later| at < later))
            };
            writes(from, key, earlier)
                && writes(to, key, later)
                && reader.is_some_and(|reader| lists(reader, key).iter().any(shows))
        }
        Reason::WasRead { key, value } => reads_from(to, from, key, value),
        Reason::DidNotSee { key, value } => {
            let lacks = |list: &&[Value]| !list.contains(value);
            from.is_committed == Some(true)
                && writes(to, key, value)
                && lists(from, key).iter().any(lacks)
        }
        Reason::CameFirst { key } => {
            let wrote = |one| steps(one).iter().any(|(is_append, of, _)| *is_append && *of == key);
            wrote(from) && wrote(to)
        }
        Reason::IsOlder { key, older, newer } => {
            writes(from, key, older)
                && writes(to, key, newer)
                && precedes(finding, order, key, (Some(from), older), (to, newer))
        }
        Reason::ReadOlder { key, older, newer } => {
            let writer = finding.transactions.iter().find(|one| writes(one, key, older));
            let is_initial = *older == Value::Null && writer.is_none()
                || finding.words.contains(&initial_value_sentence(key, older));
            external_reads(from).any(|read| read == (key, older))
                && writes(to, key, newer)
                && (is_initial || precedes(finding, order, key, (writer, older), (to, newer)))
        }
        Reason::SameProcess => from.process == to.process && ended_before,
        Reason::EndedBefore => ended_before,
    }
}

/// Whether one version of a register must precede another. Each is given with its writer.
///
/// The proof is a path from the older version's writer to the newer version's writer or reader. The
/// opposite order would close that path into a G1c or G-single cycle, respectively. The search
/// takes O(n log n) in the size of the finding.
fn precedes(
    finding: &Finding,
    order: Order,
    key: &Value,
    (source, older): (Option<&Shown>, &Value),
    (target, newer): (&Shown, &Value),
) -> bool {
    // A level that proscribes G0 or G1c may still allow stale reads.
    let reads_are_fresh = !finding.name.starts_with("G0") && !finding.name.starts_with("G1c");
    // Transactions on the same timeline are ordered unless they overlap. Two names lack a suffix
    // even if they depend on process or real-time order.
    let named = match &*finding.name {
        name if name.ends_with("-realtime") || name == "lost-update" => Order::RealTime,
        name if name.ends_with("-process") || name == "cyclic-versions" => Order::Session,
        _ => Order::Any,
    };
    let timeline = |one: &Shown| match named.min(order) {
        Order::RealTime => Some(0),
        Order::Session => Some(one.process),
        Order::Any => None,
    };

    let mut readers: FxHashMap<_, Vec<&Shown>> = FxHashMap::default();
    let mut timelines: FxHashMap<_, Vec<&Shown>> = FxHashMap::default();
    for one in finding.transactions.iter().filter(|one| one.is_committed != Some(false)) {
        external_reads(one).for_each(|read| readers.entry(read).or_default().push(one));
        timelines.entry(timeline(one)).or_default().push(one);
    }
    timelines.remove(&None);
    timelines.values_mut().for_each(|all| all.sort_by_key(|one| one.span[0]));

    // Successors leave the indexes when they are reached, so no entry is scanned twice.
    let mut open = readers.remove(&(key, older)).unwrap_or_default();
    let mut successors = |one| {
        let written = steps(one).into_iter().filter(|(is_write, ..)| *is_write);
        let mut next: Vec<_> =
            written.filter_map(|(_, key, it)| readers.remove(&(key, it))).flatten().collect();
        if one.is_committed == Some(true)
            && let Some(all) = timelines.get_mut(&timeline(one))
        {
            next.extend(all.drain(all.partition_point(|it| it.span[0] <= one.span[1])..));
        }
        next
    };
    open.extend(source.into_iter().flat_map(&mut successors));

    let mut visited = FxHashSet::default();
    while let Some(one) = open.pop() {
        if !visited.insert(one.span) {
            continue;
        }
        if one == target || reads_are_fresh && external_reads(one).any(|it| it == (key, newer)) {
            return source != Some(target);
        }
        open.extend(successors(one));
    }
    false
}
