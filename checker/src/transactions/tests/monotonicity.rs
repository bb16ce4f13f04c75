//! More evidence never clears a history, and neither does a stronger level.

use super::levels::{assess, stale_histories};
use super::oracle::{Draw, KEYS, Keys, Step, Transaction, judge};
use super::tampering::faulty_history;
use crate::history::EventKind;
use crate::transactions::{InitialState, Isolation, Level};

/// Transactions of different processes, one after the other.
pub(super) fn in_turn(transactions: impl IntoIterator<Item = Vec<Step>>) -> Vec<Transaction> {
    let transaction = |(at, steps): (usize, _)| {
        let (began, ended) = (2 * at, 2 * at + 1);
        Transaction { process: at as i64, kind: EventKind::Ok, steps, began, ended }
    };
    transactions.into_iter().enumerate().map(transaction).collect()
}

/// A transaction that reads some of the committed writes of a key, in any order.
fn any_read(keys: Keys, history: &[Transaction], draw: &mut Draw) -> Transaction {
    let (key, mut list) = (draw.below(KEYS), Vec::new());
    let shuffles = draw.chance(50);
    for step in history.iter().filter(|it| it.kind == EventKind::Ok).flat_map(|it| &it.steps) {
        if let Step::Append(written, value) = *step
            && written == key
            && draw.chance(85)
        {
            keys.write(&mut list, value);
            let last = list.len() - 1;
            list.swap(last, if shuffles { draw.below(last + 1) } else { last });
        }
    }

    let (began, steps) = (80 + draw.below(100), vec![Step::Read(key, list)]);
    let process = 100 + history.len() as i64;
    Transaction { process, kind: EventKind::Ok, steps, began, ended: began + 5 }
}

#[test]
fn a_further_read_never_turns_a_violation_into_valid() {
    let mut violated = vec![false; Isolation::all().count()];
    for keys in [Keys::Lists, Keys::Registers] {
        for (seed, mut history) in (1..).zip(stale_histories(keys).step_by(3)) {
            let (mut draw, mut refuted) = (Draw::of_seed(seed), vec![false; violated.len()]);
            for _ in 0..4 {
                for (at, one) in assess(keys, &history, &InitialState::Empty).iter().enumerate() {
                    let (level, holds) = (one.judgement.level, one.judgement.holds);
                    assert!(!refuted[at] || holds != Some(true), "{level}: {history:?}");
                    refuted[at] |= holds == Some(false);
                    violated[at] |= refuted[at];
                }
                history.push(any_read(keys, &history, &mut draw));
            }
        }
    }
    assert!(!violated.contains(&false), "some level was never violated");
}

#[test]
fn a_violated_level_refutes_every_level_that_implies_it() {
    for keys in [Keys::Lists, Keys::Registers] {
        for (seed, small) in (1..).zip(stale_histories(keys).step_by(4)) {
            for history in [small, faulty_history(keys, &mut Draw::of_seed(seed), None)] {
                let all = assess(keys, &history, &InitialState::Empty);
                let (violated, others): (Vec<_>, Vec<_>) =
                    all.into_iter().map(|it| it.judgement).partition(|it| it.holds == Some(false));

                for stronger in others {
                    let weaker = violated.iter().find(|it| stronger.level.implies(it.level));
                    assert_eq!(weaker, None, "{stronger:?}: {history:?}");
                }
            }
        }
    }
}

#[test]
fn a_read_observes_every_append_in_its_list() {
    use Step::{Append, Read};
    let history = in_turn([
        vec![Append(0, 1), Append(1, 1)],
        vec![Append(0, 2)],
        vec![Read(0, vec![1, 2]), Read(1, vec![])],
    ]);

    for level in [Isolation::ReadAtomic, Isolation::MonotonicAtomicView] {
        assert_eq!(judge(Keys::Lists, &history, level).holds, Some(false), "{level}");
    }
}

#[test]
fn read_uncommitted_lets_only_an_uncommitted_append_vanish() {
    use Step::{Append, Read};
    let steps = [Append(0, 1), Read(0, vec![1]), Append(0, 2), Read(0, vec![2])];
    let mut history = in_turn(steps.map(|step| vec![step]));

    for (kind, holds) in
        [(EventKind::Fail, Some(true)), (EventKind::Info, Some(true)), (EventKind::Ok, None)]
    {
        history[0].kind = kind;
        assert_eq!(judge(Keys::Lists, &history, Level::ReadUncommitted.into()).holds, holds);
    }
}
