//! Both forms of events, and completions that contradict their invocations.

use super::super::{Isolation, PlainEvents, Transactions, mismatch};
use super::oracle::{Draw, Keys, Step, judge};
use super::tampering::faulty_history;
use crate::history::EventKind;
use crate::value::Value;

#[test]
fn plain_events_give_the_same_judgement() {
    for seed in 1..10 {
        let history = faulty_history(Keys::Lists, &mut Draw::of_seed(seed), None);
        let events = history
            .iter()
            .flat_map(|it| [(it.began, EventKind::Invoke, it), (it.ended, it.kind, it)]);
        let mut events = Vec::from_iter(events);
        events.sort_by_key(|(time, kind, _)| (*time, *kind == EventKind::Invoke));

        let mut plain = PlainEvents::default();
        for (line, (_, kind, one)) in (1..).zip(events) {
            for step in &one.steps {
                match step {
                    Step::Append(key, value) => plain.append(*key as i64, *value),
                    Step::Read(key, _) if kind != EventKind::Ok => plain.unread(*key as i64),
                    Step::Read(key, list) => {
                        plain.read(*key as i64);
                        list.iter().for_each(|item| plain.item(*item));
                    }
                }
            }
            plain.end(line, one.process, kind);
        }

        let (mut transactions, level) = (Transactions::new(), Isolation::default());
        transactions.push_plain(&plain).unwrap();
        let expected = judge(Keys::Lists, &history, level);
        assert_eq!(plain.count(EventKind::Ok), expected.counts[0]);
        assert_eq!(transactions.judge_isolation(level, &|| false), Ok(expected));
    }
}

#[test]
fn a_completion_repeats_its_invocation() {
    let step = |f: &str, key: &str, value: Value| {
        Value::list([Value::list([f.into(), key.into(), value])])
    };
    let (write, read) = (step("w", "x", 1.into()), step("r", "x", 1.into()));
    assert_eq!(mismatch(&step("write", "x", Value::Null), &write), None);
    assert_eq!(mismatch(&step("r", "x", 0.into()), &read), None);

    for other in [read, step("w", "y", 1.into()), step("w", "x", 2.into()), Value::list([])] {
        assert!(
            mismatch(&write, &other).is_some() && mismatch(&other, &write).is_some(),
            "{other}"
        );
    }
}
