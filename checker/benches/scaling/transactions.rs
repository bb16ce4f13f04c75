//! Histories of a multi-version store, which shows anomalies that the level permits.

use checker::budget::Budget;
use checker::history::Event;
use checker::transactions::{Isolation, Level, Transactions};
use checker::value::Value;

use super::clients::{CLIENTS, Call, Turn, append, concurrent};
use super::compare;
use crate::random::Random;

/// The number of keys in use. Registers stay in use, and a full list is replaced.
const KEYS: usize = 24;
const LIST_MAX: usize = 32;

#[derive(Clone, Copy, PartialEq)]
enum Mode {
    /// Each read takes a new snapshot, which permits read skew and lost updates.
    Statements,
    /// Each transaction takes one snapshot, which permits lost updates.
    Snapshots,
    /// Read-only transactions miss independent writers, which permits long forks.
    Forks,
    /// Snapshots include the conflicting writers, which still permits write skew.
    FirstCommitterWins,
    /// Only read-only transactions use old snapshots, which permits stale reads.
    StaleQueries,
}

impl Mode {
    /// The weakest mode that provides the level.
    fn of(level: Isolation) -> Mode {
        use Isolation::{
            Causal, MonotonicView, ParallelSnapshotIsolation, Pram, Prefix, UpdateSerializable,
            WritesFollowReads,
        };
        let provided: [(Mode, &[Isolation]); 4] = [
            (
                Mode::Statements,
                &[Level::StrongReadCommitted.into(), MonotonicView, Pram, WritesFollowReads],
            ),
            (Mode::Snapshots, &[Causal, Prefix]),
            (Mode::Forks, &[UpdateSerializable, ParallelSnapshotIsolation]),
            (Mode::FirstCommitterWins, &[Level::StrongSnapshotIsolation.into()]),
        ];
        let found = provided.iter().find(|(_, levels)| levels.iter().any(|it| it.implies(level)));
        found.map_or(Mode::StaleQueries, |(mode, _)| *mode)
    }
}

/// A key, with the values that were read or the value that is written.
enum Step {
    Read(usize, Vec<usize>),
    Write(usize, usize),
}

fn call(steps: &[Step], has_lists: bool) -> Call {
    let int = |number: &usize| Value::Int(*number as i64);
    let [input, output] = [false, true].map(|has_results| {
        Value::list(steps.iter().map(|step| {
            let (f, key, value) = match step {
                Step::Write(key, value) => {
                    (if has_lists { "append" } else { "w" }, key, int(value))
                }
                Step::Read(key, _) if !has_results => ("r", key, Value::Null),
                Step::Read(key, all) if has_lists => ("r", key, Value::list(all.iter().map(int))),
                Step::Read(key, all) => ("r", key, all.last().map_or(Value::Null, int)),
            };
            Value::list([f.into(), int(key), value])
        }))
    });
    ("txn", input, output)
}

struct Store {
    mode: Mode,
    has_lists: bool,
    /// Whether a snapshot includes every commit before the transaction's invocation. Otherwise it
    /// is only guaranteed to include the client's own last commit.
    is_strong: bool,
    active: Vec<usize>,
    /// For each key, the turns that wrote it. Each write uses its turn number as the value.
    versions: Vec<Vec<usize>>,
    /// For each turn, the keys that its transaction accessed; empty for a read-only transaction.
    accessed: Vec<Vec<usize>>,
}

impl Store {
    /// Picks the turns to hide from a snapshot: random recent turns, and all turns that depend on
    /// them.
    fn unreplicated(&self, now: usize, random: &mut Random) -> Vec<usize> {
        let (mut turns, mut keys) = (Vec::new(), Vec::new());
        let first = now.saturating_sub(4 * CLIENTS);
        for (turn, accessed) in (first..).zip(&self.accessed[first..now]) {
            if random.chance(30) || accessed.iter().any(|key| keys.contains(key)) {
                turns.push(turn);
                keys.extend_from_slice(accessed);
            }
        }
        turns
    }

    fn execute(&mut self, turn: Turn, random: &mut Random) -> Call {
        let (now, is_query) = (turn.number, random.chance(40));
        let count = if is_query { 6 } else { 1 + random.below(3) };
        (0..count).for_each(|at| self.active.swap(at, at + random.below(KEYS - at)));
        let keys = self.active[..count].to_vec();
        let written = &keys[..if is_query { 0 } else { 1 + random.below(count) }];
        let lag = if self.is_strong { turn.waited } else { random.below(CLIENTS) };
        let (mut snapshot, mut hidden) = (now.saturating_sub(lag), Vec::new());
        match self.mode {
            Mode::Forks if is_query => (snapshot, hidden) = (now, self.unreplicated(now, random)),
            Mode::Forks | Mode::StaleQueries if !is_query => snapshot = now,
            Mode::FirstCommitterWins => {
                let conflicts = written.iter().filter_map(|key| self.versions[*key].last());
                snapshot = conflicts.fold(snapshot, |snapshot, turn| snapshot.max(turn + 1));
            }
            _ => {}
        }
        let mut steps = Vec::new();
        for &key in &keys[random.below(written.len() + 1)..] {
            let all = &self.versions[key];
            let last = all.iter().rposition(|turn| *turn < snapshot && !hidden.contains(turn));
            let seen = last.map(|last| all[if self.has_lists { 0 } else { last }..=last].to_vec());
            steps.push(Step::Read(key, seen.unwrap_or_default()));
            if self.mode == Mode::Statements {
                snapshot += random.below(3);
            }
        }
        steps.extend(written.iter().map(|key| Step::Write(*key, now)));
        for (at, &key) in written.iter().enumerate().filter(|_| turn.takes_effect) {
            self.versions[key].push(now);
            if self.has_lists && self.versions[key].len() == LIST_MAX {
                self.active[at] = self.versions.len();
                self.versions.push(Vec::new());
            }
        }
        self.accessed.push(if is_query { Vec::new() } else { keys });
        call(&steps, self.has_lists)
    }
}

fn holds(level: Isolation, has_lists: bool, events: &[Event], budget: &Budget<'_>) -> Option<bool> {
    let mut all = if has_lists { Transactions::new() } else { Transactions::of_registers() };
    events.iter().for_each(|event| all.push(event.clone()).expect("the event is well-formed"));
    all.judge_isolation(level, budget.should_stop).expect("the history is well-formed").holds
}

/// Returns the first of these anomalies that the level forbids: a causality violation, a fractured
/// read, a lost update, a garbage read. The calls use the keys `x` to `x + 2`.
fn violation(level: Isolation, has_lists: bool, x: usize) -> Vec<Call> {
    let (y, z) = (x + 1, x + 2);
    let (write, read) = (|key| Step::Write(key, 1), |key| Step::Read(key, vec![1]));
    let miss = || Step::Read(x, Vec::new());
    let anomalies: [&[[Step; 2]]; 4] = [
        &[[write(x), write(y)], [read(y), write(z)], [read(z), miss()]],
        &[[write(x), write(y)], [read(y), miss()]],
        &[[miss(), write(x)], [miss(), Step::Write(x, 2)]],
        &[[read(x), read(y)]],
    ];
    let all = anomalies.map(|it| it.iter().map(|steps| call(steps, has_lists)).collect());
    let is_forbidden = |calls: &Vec<Call>| {
        let mut events = Vec::new();
        append(&mut events, calls.clone());
        holds(level, has_lists, &events, &Budget::unlimited()) == Some(false)
    };
    all.into_iter().find(is_forbidden).expect("every level forbids garbage reads")
}

pub fn run() {
    for (model, has_lists) in [("list-append", true), ("rw-register", false)] {
        for level in Isolation::all() {
            let generate = |length, is_valid: bool| {
                let mut store = Store {
                    mode: Mode::of(level),
                    has_lists,
                    is_strong: level.implies(Level::StrongSnapshotIsolation.into()),
                    active: (0..KEYS).collect(),
                    versions: vec![Vec::new(); KEYS],
                    accessed: Vec::new(),
                };
                let mut events = concurrent(length, |turn, random| store.execute(turn, random));
                if !is_valid {
                    append(&mut events, violation(level, has_lists, store.versions.len()));
                }
                events
            };
            compare(&format!("{model}/{level}"), &generate, &|events, budget| {
                holds(level, has_lists, events, budget)
            });
        }
    }
}
