//! Reads of one list with incompatible orders.

use super::super::{Judgement, Level, Transactions};
use super::notation::parse;
use super::oracle::{Keys, judge};
use crate::history::{Event, EventKind};
use crate::value::Value;

/// Appends `count` values, reads each as a singleton list, and finally reads a value that was never
/// written.
fn contradicting(count: i64, level: Level) -> Judgement {
    let step = |name: &str, value: Value| Value::list([name.into(), Value::Int(1), value]);
    let appends = (1..=count).map(|it| [step("append", it.into()), step("append", it.into())]);
    let reads = (1..=count)
        .chain([999])
        .map(|it| [step("r", Value::Null), step("r", Value::list([Value::Int(it)]))]);
    let mut judged = Transactions::new();
    let events =
        appends.chain(reads).flatten().zip([EventKind::Invoke, EventKind::Ok].into_iter().cycle());
    for (line, (step, kind)) in (1..).zip(events) {
        let (f, value) = ("txn".into(), Value::list([step]));
        let event = Event { line, process: 0, kind, f, key: None, value, failure: None };
        judged.push(event).unwrap();
    }
    judged.judge_isolation(level.into(), &|| false).unwrap()
}

#[test]
fn a_garbage_read_among_many_incompatible_orders_never_passes() {
    assert_eq!(contradicting(10, Level::ReadUncommitted).holds, Some(false));
    let many = contradicting(100, Level::ReadUncommitted);
    assert_eq!((many.holds, many.strongest), (None, Vec::new()));
    assert_eq!(contradicting(100, Level::ReadCommitted).holds, Some(false));
}

#[test]
fn incompatible_order_names_the_first_difference() {
    let history = parse("wx1; wx2; wx3; wy1; ry1 rx123; rx1 rx132");
    let findings = judge(Keys::Lists, &history, Level::ReadCommitted.into()).findings;
    assert_eq!(
        findings[0].words,
        ["T1 and T2 read lists of 3 of which neither is a prefix of the other: \
          they first differ at index 1, where T1 read 3 and T2 read 2"]
    );
}
