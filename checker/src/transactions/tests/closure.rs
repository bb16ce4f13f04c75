//! Compares the pruned searches with transitive closures, on histories too long for brute force.

use super::oracle::{Draw, Keys, Step, Transaction, judge};
use crate::history::EventKind;
use crate::transactions::Isolation;

const LENGTH: usize = 100;
const KEYS: usize = 8;

/// By transaction: a bit set of its predecessors.
type Relation = [u128; LENGTH + 1];

fn union(one: Relation, other: Relation) -> Relation {
    std::array::from_fn(|at| one[at] | other[at])
}

fn compose(first: Relation, then: Relation) -> Relation {
    then.map(|set| (0..=LENGTH).filter(|at| set >> at & 1 == 1).fold(0, |all, at| all | first[at]))
}

fn closure(mut relation: Relation) -> Relation {
    for via in 0..=LENGTH {
        let past = relation[via];
        relation.iter_mut().filter(|set| **set >> via & 1 == 1).for_each(|set| *set |= past);
    }
    relation
}

fn is_irreflexive(relation: Relation) -> bool {
    (0..=LENGTH).all(|at| relation[at] >> at & 1 == 0)
}

struct Execution {
    history: Vec<Transaction>,
    /// By key: its writers, in order. Each writer writes its own transaction number.
    writers: [Vec<usize>; KEYS],
    /// The reader, the key, and the number of writes that it observed.
    reads: Vec<(usize, usize, usize)>,
}

/// Some reads are stale, and the completion order differs from the commit order. Most processes run
/// one transaction. The last transaction reads every key.
fn execution(keys: Keys, draw: &mut Draw) -> Execution {
    let mut all = Execution { history: Vec::new(), writers: Default::default(), reads: Vec::new() };
    let stale = 1 + draw.below(20);
    for number in 0..=LENGTH {
        let (mut steps, first, is_last) = (Vec::new(), draw.below(KEYS), number == LENGTH);
        for key in (first..first + if is_last { KEYS } else { 2 }).map(|key| key % KEYS) {
            let writers = &mut all.writers[key];
            if !is_last && draw.chance(50) {
                writers.push(number);
                steps.push(Step::Append(key, number as i64));
                continue;
            }
            let lag = if !is_last && draw.chance(stale) { 1 + draw.below(3) } else { 0 };
            let (count, mut list) = (writers.len().saturating_sub(lag), Vec::new());
            writers[..count].iter().for_each(|writer| keys.write(&mut list, *writer as i64));
            all.reads.push((number, key, count));
            steps.push(Step::Read(key, list));
        }
        let process = if draw.chance(30) { number % 10 } else { 10 + number } as i64;
        let (began, ended) = (number, number + 1 + draw.below(9));
        all.history.push(Transaction { process, kind: EventKind::Ok, steps, began, ended });
    }
    all
}

impl Execution {
    fn is_causal(&self, keys: Keys, with_sessions: bool) -> bool {
        let process = |one: usize| self.history[one].process;
        let mut direct: Relation = std::array::from_fn(|one| {
            (0..one)
                .filter(|it| with_sessions && process(*it) == process(one))
                .map(|it| 1 << it)
                .sum()
        });
        for &(reader, key, count) in &self.reads {
            let from = if keys == Keys::Lists { 0 } else { count.saturating_sub(1) };
            self.writers[key][from..count].iter().for_each(|it| direct[reader] |= 1 << it);
        }
        let visible = closure(direct);
        for &(reader, key, count) in &self.reads {
            for (position, other) in (1..).zip(&self.writers[key]) {
                if visible[reader] >> other & 1 == 0 || position == count {
                    continue;
                } else if count == 0 || keys == Keys::Lists && position > count {
                    return false;
                }
                direct[self.writers[key][count - 1]] |= 1 << other;
            }
        }
        is_irreflexive(closure(direct))
    }

    fn satisfies(&self, keys: Keys, level: Isolation) -> bool {
        let [mut ww, mut wr, mut rw]: [Relation; 3] = [[0; LENGTH + 1]; 3];
        self.writers.iter().flat_map(|it| it.windows(2)).for_each(|it| ww[it[1]] |= 1 << it[0]);
        for &(reader, key, count) in &self.reads {
            wr[reader] |= self.writers[key][..count].last().map_or(0, |writer| 1 << writer);
            if let Some(next) = self.writers[key].get(count) {
                rw[*next] |= 1 << reader;
            }
        }
        match level {
            Isolation::Prefix => is_irreflexive(closure(union(union(ww, wr), compose(wr, rw)))),
            Isolation::UpdateSerializable => {
                let all = union(union(ww, wr), rw);
                let updates = self.writers.iter().flatten().fold(0, |set, it| set | 1 << it);
                is_irreflexive(compose(all, closure(all.map(|set| set & updates))))
            }
            _ => self.is_causal(keys, level == Isolation::Causal),
        }
    }
}

#[test]
#[ignore = "second tier"]
fn pruned_searches_agree_with_transitive_closures() {
    let count: u64 = std::env::var("HISTORIES").map_or(60, |text| text.parse().unwrap());
    for (keys, level) in [
        (Keys::Lists, Isolation::Prefix),
        (Keys::Lists, Isolation::UpdateSerializable),
        (Keys::Lists, Isolation::Causal),
        (Keys::Lists, Isolation::CausalCerone),
        (Keys::Registers, Isolation::Causal),
        (Keys::Registers, Isolation::CausalCerone),
    ] {
        let mut held = 0;
        for seed in 1..=count {
            let execution =
                execution(keys, &mut Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1));
            let expected = execution.satisfies(keys, level);
            let judged = judge(keys, &execution.history, level);
            assert_eq!(judged.holds, Some(expected), "{keys:?}, seed {seed}: {judged:?}");
            held += u64::from(expected);
        }
        assert!((count / 20..count * 19 / 20).contains(&held), "{keys:?}, {level}: {held} hold");
    }
}
