//! A brute-force oracle for the visibility levels: it tries every commit order and every visibility
//! relation of small histories.

use super::oracle::{Draw, KEYS, Keys, Lists, Step, Transaction, history, judge};
use crate::history::{Event, EventKind};
use crate::transactions::levels::definition::Scope;
use crate::transactions::verify::check_cycle;
use crate::transactions::{Isolation, Level, Transactions};
use crate::value::Value;

/// A committed transaction.
struct Commit {
    at: usize,
    /// A bit set of the commits visible to it.
    visible: u32,
    /// The state after its commit.
    state: Lists,
}

struct Oracle<'a> {
    keys: Keys,
    transactions: &'a [Transaction],
    scope: Scope,
}

impl Oracle<'_> {
    /// Whether the `open` transactions can commit in some order after those in `done`.
    fn can_complete(&self, open: &[usize], done: &mut Vec<Commit>) -> bool {
        if open.iter().all(|at| self.transactions[*at].kind == EventKind::Info) {
            return true;
        }
        open.iter().any(|&next| {
            let rest: Vec<usize> = open.iter().copied().filter(|at| *at != next).collect();
            let is_late = rest.iter().any(|at| self.scope.session && self.precedes(*at, next));
            !is_late
                && (0..1 << done.len()).rev().any(|visible: u32| {
                    let Some(state) = self.commit(next, visible, done) else { return false };
                    done.push(Commit { at: next, visible, state });
                    let can_complete = self.can_complete(&rest, done);
                    done.pop();
                    can_complete
                })
        })
    }

    /// Whether `one` precedes `other` in process order.
    fn precedes(&self, one: usize, other: usize) -> bool {
        let (one, other) = (&self.transactions[one], &self.transactions[other]);
        one.kind == EventKind::Ok && one.ended <= other.began && one.process == other.process
    }

    fn writes(&self, done: &Commit, key: usize) -> bool {
        let steps = &self.transactions[done.at].steps;
        steps.iter().any(|step| matches!(step, Step::Append(of, _) if *of == key))
    }

    /// The state after a commit with this visible set; `None` if the set contradicts a read or the
    /// scope.
    fn commit(&self, next: usize, visible: u32, done: &[Commit]) -> Option<Lists> {
        let is_visible = |position: usize| visible >> position & 1 == 1;
        for (position, before) in done.iter().enumerate() {
            let is_missing =
                !is_visible(position) && self.scope.session && self.precedes(before.at, next);
            if is_missing
                || is_visible(position) && self.scope.transitive && before.visible & !visible != 0
            {
                return None;
            }
        }
        let newest = done.last().map_or_default(|last| last.state.clone());
        let mut state = newest.clone();
        let mut sees = Lists::default();
        let mut is_complete = [true; KEYS];
        for key in 0..KEYS {
            let wrote = |position: &usize| self.writes(&done[*position], key);
            let last = (0..done.len()).rev().filter(|position| is_visible(*position)).find(wrote);
            if let Some(last) = last {
                sees[key].clone_from(&done[last].state[key]);
                is_complete[key] = (0..last).filter(wrote).all(is_visible);
            }
        }
        let one = &self.transactions[next];
        let mut is_stale = [false; KEYS];
        for step in &one.steps {
            match step {
                Step::Append(key, value) => {
                    // After appending to a stale list, no read of that list can be consistent.
                    is_stale[*key] |= self.keys == Keys::Lists && sees[*key] != state[*key];
                    self.keys.write(&mut sees[*key], *value);
                    self.keys.write(&mut state[*key], *value);
                }
                Step::Read(key, list) if one.kind == EventKind::Ok => {
                    // All writers of a list are visible to its reader.
                    let lacks = self.keys == Keys::Lists && !is_complete[*key];
                    if *list != sees[*key] || is_stale[*key] || lacks {
                        return None;
                    }
                }
                Step::Read(..) => {}
            }
        }
        Some(state)
    }
}

const LEVELS: [Isolation; 3] =
    [Isolation::ReadAtomic, Isolation::StrongSessionReadAtomic, Isolation::Causal];

fn compare(keys: Keys, usual: u64) {
    let histories: u64 = std::env::var("HISTORIES").map_or(usual, |text| text.parse().unwrap());
    let mut held = [0; LEVELS.len()];
    for seed in 1..=histories {
        let transactions = history(keys, &mut Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1));
        let open: Vec<usize> = (0..transactions.len())
            .filter(|at| transactions[*at].kind != EventKind::Fail)
            .collect();
        for (at, level) in LEVELS.into_iter().enumerate() {
            let scope = Scope {
                session: level != Isolation::ReadAtomic,
                transitive: level == Isolation::Causal,
            };
            let oracle = Oracle { keys, transactions: &transactions, scope };
            let explains = oracle.can_complete(&open, &mut Vec::new());
            let judged = judge(keys, &transactions, level);
            held[at] += u64::from(explains);
            if judged.holds != Some(explains) {
                transactions.iter().for_each(|one| println!("  {one:?}"));
                judged.findings.iter().for_each(|it| println!("  {} {:?}", it.name, it.words));
                panic!("{seed}: {level} holds: {explains}, but it says {:?}", judged.holds);
            }
            for finding in judged.findings.iter().filter(|finding| !finding.reasons.is_empty()) {
                check_cycle(finding).unwrap_or_else(|why| panic!("{seed}: {why} {finding:#?}"));
            }
        }
    }
    println!("{keys:?}: held {held:?} of {histories}");
    assert!(held.iter().all(|held| *held > histories / 2 && *held < histories * 999 / 1000));
}

#[test]
fn visibility_on_lists_agrees_with_brute_force() {
    compare(Keys::Lists, 2_000);
}

#[test]
fn visibility_on_registers_agrees_with_brute_force() {
    compare(Keys::Registers, 2_000);
}

/// A process, and the steps of its transaction.
type Txn<'a> = (i64, &'a [(&'a str, &'a str, i64)]);

/// The names and sentences of the findings for a sequential history on registers.
fn registers(history: &[Txn<'_>], level: Isolation) -> Vec<(String, Vec<String>)> {
    let mut transactions = Transactions::of_registers();
    let mut line = 0;
    for (process, steps) in history {
        let value = Value::list(
            steps
                .iter()
                .map(|(f, key, value)| Value::list([(*f).into(), (*key).into(), (*value).into()])),
        );
        for kind in [EventKind::Invoke, EventKind::Ok] {
            line += 1;
            let value = value.clone();
            let event = Event {
                line,
                process: *process,
                kind,
                f: "txn".into(),
                key: None,
                value,
                failure: None,
            };
            transactions.push(event).unwrap();
        }
    }
    let judged = transactions.judge_isolation(level, &|| false).unwrap();
    assert_eq!(judged.holds, Some(judged.findings.is_empty()));
    judged.findings.into_iter().map(|finding| (finding.name, finding.words)).collect()
}

#[test]
fn a_fractured_read_is_explained() {
    let history: &[Txn<'_>] = &[
        (1, &[("w", "x", 1), ("w", "y", 1)]),
        (2, &[("r", "x", 1), ("w", "x", 2), ("w", "y", 2)]),
        (3, &[("r", "y", 2), ("r", "x", 1)]),
    ];
    assert_eq!(registers(history, Level::ReadCommitted.into()), []);
    let found = registers(history, Isolation::ReadAtomic);
    assert_eq!(found[0].0, "G-single-item");
    assert_eq!(
        found[0].1,
        [
            "T1 comes before T2: T1 read 1 in \"x\", which is older than T2's 2",
            "T2 comes before T1: T1 read 2 in \"y\", which T2 wrote",
            "T3 comes before T2: T2 read 1 in \"x\", which T3 wrote",
        ]
    );
}

#[test]
fn only_causal_requires_transitive_visibility() {
    let history: &[Txn<'_>] = &[
        (1, &[("w", "x", 1)]),
        (1, &[("w", "x", 2)]),
        (2, &[("r", "x", 2), ("w", "y", 1)]),
        (3, &[("r", "y", 1), ("r", "x", 1)]),
    ];
    assert_eq!(registers(history, Isolation::StrongSessionReadAtomic), []);
    assert_eq!(registers(history, Isolation::Causal)[0].0, "G-single-item-process");
}

#[test]
fn a_cyclic_version_order_is_reported() {
    let history: &[Txn<'_>] = &[
        (1, &[("w", "x", 1), ("w", "y", 1)]),
        (2, &[("w", "x", 2), ("w", "z", 2)]),
        (3, &[("r", "y", 1), ("r", "x", 2)]),
        (4, &[("r", "z", 2), ("r", "x", 1)]),
    ];
    let found = registers(history, Isolation::ReadAtomic);
    assert_eq!((&found[0].0[..], found[0].1.len()), ("cyclic-versions", 4), "{found:?}");
}

#[test]
fn a_future_read_does_not_make_a_transaction_visible_to_itself() {
    let found = registers(&[(1, &[("r", "x", 1), ("w", "x", 1)])], Isolation::Causal);
    assert_eq!((&found[0].0[..], found.len()), ("future-read", 1));
}
