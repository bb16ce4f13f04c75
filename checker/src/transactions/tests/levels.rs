//! Tests all levels on random histories with arbitrarily stale reads: against each other, and by
//! brute force against the axioms of Cerone, Bernardi and Gotsman.

use super::super::verify::check_violation;
use super::super::{Assessment, InitialState, Isolation, Level, Requirement, Waivers};
use super::oracle::{Draw, Keys, Lists, Step, Transaction, history, recorded};
use crate::history::EventKind;
use crate::value::Value;

/// Committed transactions, each of which sees an arbitrary earlier version of each key.
pub(super) fn stale_histories(keys: Keys) -> impl Iterator<Item = Vec<Transaction>> {
    let count: u64 = std::env::var("HISTORIES").map_or(600, |text| text.parse().unwrap());
    (1..=count).map(move |seed| {
        let mut draw = Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let mut transactions = history(keys, &mut draw);
        let mut states: Vec<Lists> = vec![Lists::default()];
        for one in &mut transactions {
            one.kind = EventKind::Ok;
            let mut state = states[states.len() - 1].clone();
            let mut sees: Lists = std::array::from_fn(|key| match draw.chance(50) {
                true => state[key].clone(),
                false => states[draw.below(states.len())][key].clone(),
            });
            for step in &mut one.steps {
                match step {
                    Step::Read(key, list) => list.clone_from(&sees[*key]),
                    Step::Append(key, value) => {
                        keys.write(&mut state[*key], *value);
                        sees[*key].clone_from(&state[*key]);
                    }
                }
            }
            states.push(state);
        }
        transactions
    })
}

pub(super) fn assess(
    keys: Keys,
    history: &[Transaction],
    initial: &InitialState,
) -> Vec<Assessment> {
    let all = Requirement::new(&Isolation::all().collect::<Vec<_>>(), Waivers::default());
    recorded(keys, history).assess(all, initial, &|| false).unwrap()
}

/// Whether `done` can be extended to an arbitration order that satisfies the level's axioms. Each
/// entry of `done` is a transaction and the bit set of the entries visible to it.
fn explains(history: &[Transaction], level: Isolation, done: &[(usize, u32)]) -> bool {
    let writes = |one: usize| {
        history[one].steps.iter().filter_map(|step| match step {
            Step::Append(key, value) => Some((*key, *value)),
            Step::Read(..) => None,
        })
    };
    let is_legal = |next: usize, visible: u32| {
        let mut state = Lists::default();
        let (mut is_transitive, mut has_conflict) = (true, false);
        for (at, (one, past)) in done.iter().enumerate() {
            if visible & (1 << at) == 0 {
                has_conflict |= writes(*one).any(|(key, _)| writes(next).any(|it| it.0 == key));
            } else {
                is_transitive &= past & !visible == 0;
                writes(*one).for_each(|(key, value)| state[key] = vec![value]);
            }
        }
        for step in &history[next].steps {
            match step {
                Step::Append(key, value) => state[*key] = vec![*value],
                Step::Read(key, list) if *list != state[*key] => return false,
                Step::Read(..) => {}
            }
        }
        match level {
            Isolation::UpdateAtomic => !has_conflict,
            Isolation::CausalCerone => is_transitive,
            Isolation::ParallelSnapshotIsolation => is_transitive && !has_conflict,
            _ => (visible + 1).is_power_of_two(),
        }
    };
    let mut open = (0..history.len()).filter(|one| done.iter().all(|it| it.0 != *one));
    done.len() == history.len()
        || open.any(|next| {
            let mut legal = (0..1 << done.len()).filter(|visible| is_legal(next, *visible));
            legal.any(|visible| explains(history, level, &[done, &[(next, visible)]].concat()))
        })
}

#[test]
fn levels_with_atomic_visibility_agree_with_their_axioms() {
    use Isolation::{CausalCerone, ParallelSnapshotIsolation, Prefix, UpdateAtomic};
    for level in [UpdateAtomic, CausalCerone, ParallelSnapshotIsolation, Prefix] {
        let (mut counts, mut open) = ([0, 0], 0);
        for history in stale_histories(Keys::Registers) {
            let judged = super::oracle::judge(Keys::Registers, &history, level);
            let holds = explains(&history, level, &[]);
            assert_ne!(judged.holds, Some(!holds), "{level}: {history:?} {judged:?}");
            counts[usize::from(holds)] += 1;
            open += u32::from(judged.holds.is_none());
        }
        println!("{level}: {counts:?}, {open} undecided");
        assert!(counts[0] > 0 && open < counts[1] / 20, "{level}: {counts:?}, {open}");
    }
}

#[test]
fn update_atomic_needs_one_version_order_for_both_of_its_axioms() {
    use Step::{Append, Read};
    let steps = [
        vec![Append(1, 4), Append(0, 5)],
        vec![Append(0, 1), Read(1, vec![]), Read(0, vec![1])],
        vec![Read(0, vec![1]), Append(0, 7)],
        vec![Append(0, 8), Read(1, vec![4]), Append(0, 10)],
        vec![Read(0, vec![7]), Read(1, vec![4])],
    ];
    let history = Vec::from_iter((0..).zip(steps).map(|(at, steps)| Transaction {
        process: at as i64,
        kind: EventKind::Ok,
        steps,
        began: 2 * at,
        ended: 2 * at + 1,
    }));

    assert!(!explains(&history, Isolation::UpdateAtomic, &[]));
    assert_ne!(
        super::oracle::judge(Keys::Registers, &history, Isolation::UpdateAtomic).holds,
        Some(true)
    );
}

#[test]
fn verdicts_and_names_respect_the_hierarchy() {
    for keys in [Keys::Lists, Keys::Registers] {
        for history in stale_histories(keys) {
            let all = assess(keys, &history, &InitialState::Empty);
            let holding = || all.iter().map(|it| &it.judgement).filter(|it| it.holds == Some(true));
            for one in all.iter().map(|it| &it.judgement) {
                for finding in &one.findings {
                    let forbids = match &*finding.name {
                        "G0" => Level::ReadUncommitted.into(),
                        "G0-process" => Level::StrongSessionReadUncommitted.into(),
                        "G0-realtime" => Level::StrongReadUncommitted.into(),
                        "G1c" => Level::ReadCommitted.into(),
                        "G1c-process" => Level::StrongSessionReadCommitted.into(),
                        "G1c-realtime" => Level::StrongReadCommitted.into(),
                        "G-single-item" => Isolation::ConsistentView,
                        "G2-item" => Level::Serializable.into(),
                        _ => one.level,
                    };
                    let wrong = holding()
                        .map(|it| it.level)
                        .find(|it| it.implies(one.level) || *it == forbids);
                    assert_eq!(wrong, None, "{}: {finding:?} {history:?}", one.level);
                    if !finding.reasons.is_empty() {
                        assert_eq!(
                            check_violation(finding, one.level),
                            Ok(()),
                            "{}: {finding:?}",
                            one.level
                        );
                    }
                }
            }
        }
    }
}

#[test]
fn an_initial_value_changes_no_verdict() {
    for (keys, value) in [(Keys::Lists, Value::list([0.into()])), (Keys::Registers, 0.into())] {
        let verdicts = |history: &[Transaction], initial| -> Vec<_> {
            assess(keys, history, &initial).iter().map(|it| it.judgement.holds).collect()
        };
        for mut history in stale_histories(keys).step_by(3) {
            let expected = verdicts(&history, InitialState::Empty);
            for step in history.iter_mut().flat_map(|one| &mut one.steps) {
                if let Step::Read(_, list) = step
                    && (keys == Keys::Lists || list.is_empty())
                {
                    list.insert(0, 0);
                }
            }
            for initial in [InitialState::Same(value.clone()), InitialState::Unknown] {
                assert_eq!(verdicts(&history, initial), expected, "{history:?}");
            }
        }
    }
}
