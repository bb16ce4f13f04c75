//! The results that linearizable registers allow for the requests of a script.
//!
//! A reply that merely differs from the recorded one may be just as wrong. The script has no checker,
//! so it gets a list of all allowed results, and passes only if its own are among them.

use std::collections::{BTreeMap, BTreeSet};
use std::iter::zip;

use results::ops::Op;
use rustc_hash::FxHashSet;
use serde_json::Value as Json;

use super::words;

/// The search for a register's linearizations ends after so many states.
const STATES_MAX: usize = 5_000;
/// A script lists at most so many for each register.
const LISTED_MAX: usize = 100;

/// The result of each step, as `observe` in the runtime writes it.
type Results = BTreeMap<usize, String>;

pub struct Registers {
    initial: Json,
    /// By key, in the order of their first use.
    all: Vec<(Json, Vec<Access>)>,
}

struct Access {
    step: usize,
    began: u64,
    /// When the script awaits its reply.
    until: u64,
    kind: Kind,
    /// Whether it is a change that may fail, or take effect after its reply was given up.
    is_optional: bool,
}

enum Kind {
    Read,
    Write(Json),
    Cas { from: Json, to: Json },
}

/// A prefix of a linearization. Results are numbered, so that thousands of states are cheap to copy and compare.
#[derive(Clone, PartialEq, Eq, Hash)]
struct State {
    is_placed: Vec<bool>,
    value: String,
    /// By access.
    results: Vec<usize>,
}

const NO_RESULT: usize = usize::MAX;

impl Registers {
    /// `initial` is the scenario's `init`.
    pub fn new(initial: Option<&str>) -> Registers {
        let initial = initial.and_then(|it| serde_json::from_str(it).ok()).unwrap_or_default();
        Registers { initial, all: Vec::new() }
    }

    /// Adds a step by its operation, and returns the number of its register. `None` if it is no register's operation.
    pub fn add(&mut self, op: &Op, step: usize, began: u64, until: u64) -> Option<usize> {
        let (key, value) = (&op.key, &op.argument);
        let kind = match op.f.as_str() {
            "read" => Kind::Read,
            "write" => Kind::Write(value.clone()),
            "cas" => Kind::Cas { from: value[0].clone(), to: value[1].clone() },
            _ => return None,
        };
        let is_optional = !matches!(kind, Kind::Read) && !op.is_ok();

        let number = self.all.iter().position(|(it, _)| it == key).unwrap_or_else(|| {
            self.all.push((key.clone(), Vec::new()));
            self.all.len() - 1
        });
        self.all[number].1.push(Access { step, began, until, kind, is_optional });
        Some(number)
    }

    /// The calls of `allow`; `None` if there would be too many.
    pub fn code(&self) -> Option<String> {
        let mut code = String::new();
        for (number, (_, accesses)) in self.all.iter().enumerate() {
            for results in allowed(accesses, &self.initial)? {
                let results =
                    Vec::from_iter(results.iter().map(|(step, it)| format!("{step}={it}")));
                code += &format!("allow {number} {}\n", words(results.iter().map(String::as_str)));
            }
        }
        Some(code)
    }
}

impl Access {
    fn precedes(&self, other: &Access) -> bool {
        self.step < other.step && self.until <= other.began
    }

    /// Each possible result, with the value that it leaves.
    fn outcomes(&self, value: &str) -> Vec<(String, String)> {
        let changed = match &self.kind {
            Kind::Read => return vec![(value.to_owned(), value.to_owned())],
            Kind::Write(to) => Some(to),
            Kind::Cas { from, to } => (text(from) == value).then_some(to),
        };

        // A server may refuse a write, but must refuse a compare-and-set only for another value.
        let may_fail =
            self.is_optional && (changed.is_none() || matches!(self.kind, Kind::Write(_)));
        let failure = may_fail.then(|| ("failed".to_owned(), value.to_owned()));
        changed.map(|to| ("ok".to_owned(), text(to))).into_iter().chain(failure).collect()
    }
}

/// An absent value is empty.
fn text(value: &Json) -> String {
    if value.is_null() { String::new() } else { value.to_string() }
}

/// The results of all linearizations, except those that are part of another's.
fn allowed(accesses: &[Access], initial: &Json) -> Option<BTreeSet<Results>> {
    let (is_placed, results) = (vec![false; accesses.len()], vec![NO_RESULT; accesses.len()]);
    let mut pending = vec![State { is_placed, value: text(initial), results }];
    let (mut reached, mut complete) = (FxHashSet::default(), FxHashSet::default());
    let mut texts = Vec::<String>::new();

    while let Some(state) = pending.pop() {
        let with = |is_placed: bool| {
            let all = accesses.iter().enumerate();
            Vec::from_iter(all.filter(|(at, _)| state.is_placed[*at] == is_placed))
        };
        let (placed, open) = (with(true), with(false));
        let required = Vec::from_iter(open.iter().filter(|(_, it)| !it.is_optional));
        if required.is_empty() {
            complete.insert(state.results.clone());
        }

        for (at, access) in &open {
            if required.iter().any(|(_, it)| it.precedes(access)) {
                continue;
            }
            // A change that takes effect after its successor cannot have been acknowledged.
            let is_late = placed.iter().any(|(_, it)| access.precedes(it));
            for (result, value) in access.outcomes(&state.value) {
                let mut next = State { value, ..state.clone() };
                next.is_placed[*at] = true;
                if !is_late {
                    next.results[*at] = number_of(result, &mut texts);
                }
                if reached.insert(next.clone()) {
                    pending.push(next);
                }
            }
            if reached.len() >= STATES_MAX {
                return None;
            }
        }
    }

    let is_part = |part: &[usize], whole: &[usize]| {
        part != whole && zip(part, whole).all(|(part, whole)| *part == NO_RESULT || part == whole)
    };
    let by_step = |results: &Vec<usize>| {
        let all = zip(accesses, results);
        all.filter_map(|(access, it)| Some((access.step, texts.get(*it)?.clone()))).collect()
    };
    let largest = complete.iter().filter(|it| !complete.iter().any(|other| is_part(it, other)));
    let listed = BTreeSet::from_iter(largest.take(LISTED_MAX + 1).map(by_step));
    (listed.len() <= LISTED_MAX).then_some(listed)
}

fn number_of(text: String, texts: &mut Vec<String>) -> usize {
    texts.iter().position(|it| *it == text).unwrap_or_else(|| {
        texts.push(text);
        texts.len() - 1
    })
}

#[cfg(test)]
mod tests {
    use results::ops::Outcome;
    use serde_json::json;

    use super::*;

    /// Each operation is its function, value, outcome and interval.
    fn allowed(ops: &[(&str, Json, &str, [u64; 2])]) -> Vec<String> {
        let mut registers = Registers::new(None);
        for (step, (f, value, outcome, [began, until])) in (1..).zip(ops) {
            let outcome =
                if *outcome == "ok" { Outcome::Ok(value.clone()) } else { Outcome::default() };
            let op = Op { f: (*f).to_owned(), argument: value.clone(), outcome, ..Op::default() };
            registers.add(&op, step, *began, *until);
        }
        let code = registers.code().unwrap().replace('\'', "").replace("allow 0 ", "");
        code.lines().map(str::to_owned).collect()
    }

    #[test]
    fn later_reads_agree_on_the_winner_of_a_race() {
        let write = |value: u8| ("write", json!(value), "ok", [0, 1]);
        let read = |at: u64| ("read", Json::Null, "ok", [at, at + 1]);
        assert_eq!(
            allowed(&[write(7), write(8), read(2), read(4)]),
            ["1=ok 2=ok 3=7 4=7", "1=ok 2=ok 3=8 4=8"]
        );
    }

    #[test]
    fn a_change_that_timed_out_in_the_run_counts_once_it_is_acknowledged() {
        let first = ("write", json!(7), "ok", [0, 1]);
        let read = ("read", Json::Null, "ok", [4, 5]);
        assert_eq!(
            allowed(&[first.clone(), ("write", json!(8), "info", [2, 3]), read.clone()]),
            ["1=ok 2=failed 3=7", "1=ok 2=ok 3=8"]
        );
        assert_eq!(
            allowed(&[first, ("cas", json!([7, 8]), "fail", [2, 3]), read]),
            ["1=ok 2=ok 3=8", "1=ok 3=7"]
        );
    }
}
