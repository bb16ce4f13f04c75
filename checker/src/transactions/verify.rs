//! Verifies a reported cycle independently of the checker, using only the transactions in the
//! finding.

use super::findings::{Finding, Shown};
use super::reason::Reason;
use crate::value::Value;

/// The micro-operations, as (is a write, key, value).
fn steps(of: &Shown) -> Vec<(bool, &Value, &Value)> {
    of.steps.as_list().unwrap_or_default().iter().filter_map(parts).collect()
}

fn parts(step: &Value) -> Option<(bool, &Value, &Value)> {
    match step.as_list()? {
        [name, key, value] => Some((matches!(name.as_text(), Some("append" | "w")), key, value)),
        _ => None,
    }
}

fn writes(of: &Shown, key: &Value, value: &Value) -> bool {
    steps(of).contains(&(true, key, value))
}

/// The lists that a transaction read from a key.
fn lists<'a>(of: &'a Shown, key: &Value) -> Vec<&'a [Value]> {
    let steps = steps(of).into_iter();
    let reads = steps.filter(|(is_append, of, _)| !is_append && *of == key);
    reads.filter_map(|(_, _, list)| list.as_list()).collect()
}

/// Checks that the transactions justify every edge of the cycle. An assumed write order needs a
/// second cycle for the opposite order.
///
/// # Errors
/// A description of the first claim that the transactions do not support.
pub fn check_cycle(finding: &Finding) -> Result<(), String> {
    let supposed = check_reasons(finding)?;
    let opposite = finding.otherwise.as_deref().map(check_reasons).transpose()?;
    match (&supposed[..], opposite.as_deref()) {
        ([], None) => Ok(()),
        ([(one, other)], Some([(from, to)])) if (from, to) == (other, one) => Ok(()),
        _ => Err("it is assumed which of two transactions came first".to_owned()),
    }
}

/// Two transactions, identified by their lines.
type Pair = ([u64; 2], [u64; 2]);

/// Checks each edge of a cycle. Returns the edges that are only assumed.
fn check_reasons(finding: &Finding) -> Result<Vec<Pair>, String> {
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
        if !follows(finding, from, to, reason) {
            let to = (at + 1) % length + 1;
            return Err(format!("T{} does not have to come before T{to}: {reason:?}", at + 1));
        }
        if matches!(reason, Reason::CameFirst { .. }) {
            supposed.push((from.lines, to.lines));
        }
    }
    Ok(supposed)
}

fn follows(finding: &Finding, from: &Shown, to: &Shown, reason: &Reason) -> bool {
    // An indeterminate transaction committed if another transaction read its write.
    let took_effect = |one: &Shown| {
        let wrote = |key: &Value, read: &Value| match read.as_list() {
            Some(list) => list.iter().any(|item| writes(one, key, item)),
            None => writes(one, key, read),
        };
        let was_read = || {
            finding.transactions.iter().any(|other| {
                other != one
                    && steps(other)
                        .iter()
                        .any(|(is_append, key, list)| !is_append && wrote(key, list))
            })
        };
        one.is_committed.unwrap_or_else(was_read)
    };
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
                && took_effect(from)
                && took_effect(to)
                && reader.is_some_and(|reader| lists(reader, key).iter().any(shows))
        }
        Reason::WasRead { key, value } => {
            let is_read = || steps(to).contains(&(false, key, value));
            let is_in_list = || lists(to, key).iter().any(|list| list.contains(value));
            writes(from, key, value) && (is_read() || is_in_list())
        }
        Reason::DidNotSee { key, value } => {
            let lacks = |list: &&[Value]| !list.contains(value);
            from.is_committed == Some(true)
                && writes(to, key, value)
                && took_effect(to)
                && lists(from, key).iter().any(lacks)
        }
        Reason::CameFirst { key } => {
            let wrote = |one| steps(one).iter().any(|(is_append, of, _)| *is_append && *of == key);
            wrote(from) && wrote(to) && took_effect(from) && took_effect(to)
        }
        Reason::IsOlder { key, older, newer } => writes(from, key, older) && writes(to, key, newer),
        Reason::ReadOlder { key, older, newer } => {
            steps(from).contains(&(false, key, older)) && writes(to, key, newer)
        }
        Reason::SameProcess => from.process == to.process && ended_before,
        Reason::EndedBefore => ended_before,
    }
}
