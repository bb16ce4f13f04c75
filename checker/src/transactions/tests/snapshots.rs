//! Histories of a snapshot-isolation store with many unread appends and indeterminate transactions.

use super::super::Level;
use super::super::verify::check_cycle;
use super::oracle::{Draw, KEYS, Keys, Step, Transaction, compare, judge, recorded};
use crate::history::EventKind;

/// A store in which the first committer wins, and its workload.
#[derive(Clone, Copy, Debug)]
struct Store {
    transactions: usize,
    clients: usize,
    /// The number of keys in use. A key is replaced once it has `length` elements.
    keys: usize,
    length: usize,
    /// The percentages of reads among the steps, of indeterminate outcomes, and of write conflicts
    /// that the store misses.
    reads: usize,
    indeterminate: usize,
    missed: usize,
}

const USUAL: Store = Store {
    transactions: 3_000,
    clients: 10,
    keys: 8,
    length: 16,
    reads: 50,
    indeterminate: 10,
    missed: 0,
};

impl Store {
    /// Each transaction has four moments: its invocation, snapshot, commit and completion.
    fn history(self, draw: &mut Draw) -> Vec<Transaction> {
        let mut keys: Vec<usize> = (0..self.keys).collect();
        // By key: its elements, each with the time of its commit.
        let mut lists: Vec<Vec<(i64, usize)>> = vec![Vec::new(); self.keys];
        let mut processes: Vec<i64> = (0..self.clients as i64).collect();
        let mut running: Vec<Option<(Transaction, Vec<usize>)>> = vec![None; self.clients];
        let (mut history, mut invoked, mut value) = (Vec::new(), 0, 0);
        for now in 1.. {
            let client = draw.below(self.clients);
            let Some((mut one, mut moments)) = running[client].take() else {
                if history.len() == self.transactions {
                    break;
                }
                let steps = (0..=draw.below(4)).map(|_| {
                    let key = keys[draw.below(self.keys)];
                    value += 1;
                    match draw.chance(self.reads) {
                        true => Step::Read(key, Vec::new()),
                        false => Step::Append(key, value),
                    }
                });
                let (process, kind, steps) = (processes[client], EventKind::Ok, steps.collect());
                let one = Transaction { process, kind, steps, began: now, ended: now };
                running[client] = (invoked < self.transactions).then_some((one, Vec::new()));
                invoked += 1;
                continue;
            };
            match moments[..] {
                [] => {}
                [snapshot] => self.commit(&mut one, [snapshot, now], &mut lists, draw),
                _ => {
                    if draw.chance(self.indeterminate) {
                        one.kind = EventKind::Info;
                        processes[client] += self.clients as i64;
                    }
                    history.push(Transaction { ended: now, ..one });
                    continue;
                }
            }
            for key in &mut keys {
                if lists[*key].len() >= self.length {
                    *key = lists.len();
                    lists.push(Vec::new());
                }
            }
            moments.push(now);
            running[client] = Some((one, moments));
        }
        history
    }

    fn commit(
        self,
        one: &mut Transaction,
        [snapshot, now]: [usize; 2],
        lists: &mut [Vec<(i64, usize)>],
        draw: &mut Draw,
    ) {
        let conflicts = |step: &Step| match step {
            Step::Append(key, _) => lists[*key].iter().any(|it| it.1 > snapshot),
            Step::Read(..) => false,
        };
        if one.steps.iter().any(conflicts) && !draw.chance(self.missed) {
            one.kind = EventKind::Fail;
            return;
        }
        for step in &mut one.steps {
            match step {
                Step::Append(key, value) => lists[*key].push((*value, now)),
                Step::Read(key, list) => {
                    let visible = lists[*key].iter().filter(|it| it.1 < snapshot || it.1 == now);
                    *list = visible.map(|it| it.0).collect();
                }
            }
        }
    }
}

const LEVELS: [Level; 3] = [
    Level::SnapshotIsolation,
    Level::StrongSessionSnapshotIsolation,
    Level::StrongSnapshotIsolation,
];

fn draw(seed: u64) -> Draw {
    Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1)
}

#[test]
#[ignore = "second tier"]
fn unread_appends_agree_with_brute_force() {
    let (open, histories) = compare(Keys::Lists, 10_000, |_, draw| {
        let small = Store { transactions: 6, clients: 4, keys: KEYS, length: usize::MAX, ..USUAL };
        Store { indeterminate: 25, missed: 30, ..small }.history(draw)
    });
    assert!(open <= histories / 1_000, "{open}");
}

#[test]
#[ignore = "second tier"]
fn a_correct_store_with_indeterminate_transactions_is_valid() {
    let stores = [
        USUAL,
        Store { indeterminate: 50, length: 4, ..USUAL },
        Store { reads: 10, ..USUAL },
        Store { clients: 100, keys: 100, length: 3, ..USUAL },
        Store { clients: 50, keys: 200, length: 6, reads: 30, ..USUAL },
    ];
    let seeds: u64 = std::env::var("HISTORIES").map_or(0, |text| text.parse().unwrap());
    for seed in 1..=(seeds / 10_000).max(2) {
        for store in stores {
            let history = store.history(&mut draw(seed));
            for level in LEVELS {
                let holds = judge(Keys::Lists, &history, level.into()).holds;
                assert_eq!(holds, Some(true), "{seed}: {level} {store:?}");
            }
        }
    }
}

/// Two transactions append unread elements to one key, and each misses a write of the other.
#[test]
fn a_conflict_of_unread_appends_is_found_at_the_end_of_a_long_history() {
    let mut history = Store { reads: 10, ..USUAL }.history(&mut draw(1));
    let (began, key) = (history.last().unwrap().ended + 1, 1 << 20);
    for (process, [own, other]) in [(-1, [key + 1, key + 2]), (-2, [key + 2, key + 1])] {
        let steps =
            vec![Step::Read(other, Vec::new()), Step::Append(own, 1), Step::Append(key, process)];
        history.push(Transaction { process, kind: EventKind::Ok, steps, began, ended: began + 1 });
    }
    let judged = judge(Keys::Lists, &history, Level::SnapshotIsolation.into());
    assert_eq!(judged.holds, Some(false));
    assert_eq!(check_cycle(&judged.findings[0]), Ok(()));
}

#[test]
fn an_abandoned_search_is_undecided() {
    let history = recorded(Keys::Lists, &USUAL.history(&mut draw(1)));
    let judged = history.judge_isolation(Level::SnapshotIsolation.into(), &|| true).unwrap();
    assert_eq!(judged.holds, None);
}

#[test]
#[ignore = "second tier"]
fn frequent_anomalies_leave_nothing_unexamined() {
    for (keys, reads) in [(Keys::Lists, 50), (Keys::Lists, 15), (Keys::Registers, 50)] {
        let store = Store { transactions: 1_500, missed: 100, reads, ..USUAL };
        let mut history = store.history(&mut Draw::of_seed(1));
        for step in history.iter_mut().flat_map(|it| &mut it.steps) {
            if let (Keys::Registers, Step::Read(_, list)) = (keys, step) {
                *list = Vec::from_iter(list.last().copied());
            }
        }

        for level in ["strict-serializable", "strong-snapshot-isolation"] {
            let found = super::survey::survey(keys, &history, level, "");
            assert_eq!(
                (found.judgement.holds, found.unexamined),
                (Some(false), None),
                "{keys:?} {reads} {level}"
            );
        }
    }
}
