//! The verifier rejects forged cycles, and confirms the checker's cycles at every level.

use super::super::verify::{check_cycle, check_violation};
use super::super::{Finding, InitialState, Isolation, Reason, Requirement, Shown, Waivers};
use super::oracle::{Draw, Keys, Step, Transaction, recorded};
use crate::history::EventKind;
use crate::value::Value;

/// A committed transaction that overlaps no transaction with another `time`.
fn shown(time: u32, process: i64, steps: &[(&str, &str, i64)]) -> Shown {
    let steps = steps.iter().map(|&(f, key, it)| Value::list([f.into(), key.into(), it.into()]));
    let (span, steps) = ([2 * time, 2 * time + 1], Value::list(steps));
    Shown { lines: span.map(u64::from), span, process, steps, is_committed: Some(true) }
}

/// Whether the verifier confirms a cycle of `first` and a wr edge on y.
fn confirms(name: &str, first: &Reason, transactions: &[&Shown]) -> bool {
    let finding = Finding {
        name: name.to_owned(),
        transactions: transactions.iter().copied().cloned().collect(),
        reasons: vec![first.clone(), Reason::WasRead { key: "y".into(), value: 1.into() }],
        words: Vec::new(),
        otherwise: None,
    };
    check_cycle(&finding).is_ok()
}

#[test]
fn a_forged_version_order_is_rejected_in_an_rw_edge() {
    let rw = Reason::ReadOlder { key: "x".into(), older: 1.into(), newer: 2.into() };
    let reader = shown(3, 0, &[("r", "x", 1), ("r", "y", 1)]);
    let newer = shown(1, 1, &[("w", "x", 2), ("w", "y", 1)]);
    let names = ["G-single-item", "G-single-item-process", "G-single-item-realtime"];

    for (time, process, expected) in
        [(2, 1, [false; 3]), (0, 2, [false, false, true]), (0, 1, [false, true, true])]
    {
        let older = shown(time, process, &[("w", "x", 1)]);
        assert_eq!(names.map(|name| confirms(name, &rw, &[&reader, &newer, &older])), expected);
    }

    // Omitting its writer does not make a version the initial one.
    assert!(!confirms(names[2], &rw, &[&reader, &newer]));
}

#[test]
fn a_forged_version_order_is_rejected_in_a_ww_edge() {
    let ww = Reason::IsOlder { key: "x".into(), older: 1.into(), newer: 2.into() };
    let newer = shown(0, 0, &[("w", "x", 2), ("w", "y", 1)]);
    let older = shown(1, 1, &[("r", "x", 2), ("r", "y", 1), ("w", "x", 1), ("w", "z", 1)]);
    assert!(!confirms("cyclic-versions", &ww, &[&older, &newer]));

    // Read committed allows this read to be stale.
    let reader = shown(2, 2, &[("r", "z", 1), ("r", "x", 2)]);
    assert!(confirms("cyclic-versions", &ww, &[&older, &newer, &reader]));
    assert!(!confirms("G1c", &ww, &[&older, &newer, &reader]));
}

#[test]
fn a_forged_wr_edge_is_rejected() {
    let wr = Reason::WasRead { key: "y".into(), value: 1.into() };
    let own = shown(0, 0, &[("w", "y", 1), ("r", "y", 1)]);
    assert!(!confirms("G1c", &wr, &[&own, &own]));

    let (reader, writer) = (shown(0, 0, &[("r", "y", 1)]), shown(1, 1, &[("w", "y", 1)]));
    let is_cycle = |both: [&Shown; 2]| confirms("G1c-realtime", &Reason::EndedBefore, &both);
    assert!(is_cycle([&reader, &writer]));
    assert!(!is_cycle([&reader, &Shown { is_committed: Some(false), ..writer.clone() }]));

    // A register that holds [1] does not hold 1.
    let steps = Value::list([Value::list(["r".into(), "y".into(), Value::list([1.into()])])]);
    assert!(!is_cycle([&Shown { steps, ..reader }, &writer]));
}

#[test]
fn a_true_cycle_is_rejected_at_a_level_that_allows_it() {
    let violates =
        |finding: &Finding, level: &str| check_violation(finding, level.parse().unwrap()).is_ok();
    let rw = |key: &str| Reason::ReadOlder { key: key.into(), older: 0.into(), newer: 1.into() };
    let write_skew = Finding {
        name: "G-single-item".to_owned(),
        transactions: vec![
            shown(1, 0, &[("r", "x", 0), ("w", "y", 1)]),
            shown(0, 1, &[("r", "y", 0), ("w", "x", 1)]),
        ],
        reasons: vec![rw("x"), rw("y")],
        words: ["x", "y"].map(|key| format!("0 is the initial value of {key:?}")).into(),
        otherwise: None,
    };
    let stale_read = Finding { reasons: vec![rw("x"), Reason::EndedBefore], ..write_skew.clone() };

    let levels = ["serializable", "strong-snapshot-isolation", "causal", "strong-read-committed"];
    assert_eq!(levels.map(|it| violates(&write_skew, it)), [true, false, false, false]);
    assert_eq!(levels.map(|it| violates(&stale_read, it)), [false, true, false, false]);
}

/// A history too long for brute force, whose reads may be stale, aborted or from the future.
pub(super) fn faulty_history(
    keys: Keys,
    draw: &mut Draw,
    initial: Option<i64>,
) -> Vec<Transaction> {
    let mut latest = vec![0; 2 + draw.below(6)];
    let (staleness, mut free) = ([5, 20, 50][draw.below(3)], vec![0; 2 + draw.below(6)]);
    let transaction = |number: usize| {
        let steps = (0..1 + draw.below(4)).map(|_| {
            let key = draw.below(latest.len());
            if draw.chance(40) {
                latest[key] += i64::from(!draw.chance(2));
                return Step::Append(key, latest[key]);
            }
            let lag = if draw.chance(staleness) { 1 + draw.below(2) as i64 } else { 0 };
            let value = latest[key] - lag + i64::from(draw.chance(2));
            let mut read = Vec::from_iter(initial);
            (1..=value).for_each(|value| keys.write(&mut read, value));
            Step::Read(key, read)
        });
        let steps = steps.collect();

        let kind =
            *[EventKind::Fail, EventKind::Info].get(draw.below(15)).unwrap_or(&EventKind::Ok);
        let process = draw.below(free.len());
        let began = free[process].max(10 * number);
        free[process] = began + 1 + draw.below(40);
        Transaction { process: process as i64, kind, steps, began, ended: free[process] }
    };
    (0..16).map(transaction).collect()
}

#[test]
#[ignore = "second tier"]
fn inferred_version_orders_are_confirmed_at_every_level() {
    let count: u64 = std::env::var("HISTORIES").map_or(1_000, |text| text.parse().unwrap());
    let levels: Vec<_> = Isolation::all().collect();
    let mut cycles = 0;
    for seed in 1..=count {
        let mut draw = Draw(seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1);
        let keys = if seed % 4 == 0 { Keys::Lists } else { Keys::Registers };
        let initial = (keys == Keys::Registers && draw.chance(30)).then_some(0);
        let history = recorded(keys, &faulty_history(keys, &mut draw, initial));
        let initial = initial.map_or(InitialState::Empty, |it| InitialState::Same(it.into()));
        let waived = ["lost-update", "G-single", "G2"].into_iter().filter(|_| draw.chance(20));
        let waivers = waived.map(|name| name.parse::<Waivers>().unwrap()).collect();

        for one in history.assess(Requirement::new(&levels, waivers), &initial, &|| false).unwrap()
        {
            let (level, findings) = (one.judgement.level, one.judgement.findings);
            for cycle in findings.iter().chain(&one.waived).filter(|it| !it.reasons.is_empty()) {
                assert_eq!(check_violation(cycle, level), Ok(()), "{seed}: {level}: {cycle:?}");
                cycles += 1;
            }
        }
    }

    println!("{cycles} cycles in {count} histories");
    assert!(cycles > count);
}
