mod findings;

use super::*;
use crate::history::Failure;
use EventKind::{Fail, Info, Invoke, Ok as Done};

/// Checks a history of (process, event type, `f`, value) events.
fn check(checker_kind: CheckerKind, events: &[(i64, EventKind, &str, Value)]) -> CheckOutcome {
    let mut checker = WorkloadChecker::new(checker_kind);
    for (line, (process, kind, f, value)) in (1..).zip(events) {
        let (process, kind, f, value) = (*process, *kind, (*f).into(), value.clone());
        checker.push(Event { line, process, kind, f, key: None, value, failure: None }).unwrap();
    }
    checker.finish()
}

/// A successful operation of process 0, with no concurrent events.
fn done(
    f: &'static str,
    given: Value,
    answer: Value,
) -> [(i64, EventKind, &'static str, Value); 2] {
    [(0, Invoke, f, given), (0, Done, f, answer)]
}

fn list<const N: usize>(items: [i64; N]) -> Value {
    Value::list(items.map(Value::Int))
}

fn why(answer: CheckOutcome) -> (String, Vec<u64>) {
    match answer {
        CheckOutcome::Violated { why, operations } => {
            (why, operations.iter().map(|operation| operation.invoked.line).collect())
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_violation_hides_no_other_kind() {
    let found = |kind, steps: &[(&str, &'static str, Value, Value)]| {
        let mut checker = WorkloadChecker::new(kind);
        for (key, f, input, output) in steps {
            for (process, kind, f, value) in done(f, input.clone(), output.clone()) {
                let (f, key) = (f.into(), Some(Value::text(key)));
                let event = Event { line: 1, process, kind, f, key, value, failure: None };
                checker.push(event).unwrap();
            }
        }
        let start = |it: Anomaly| it.why.split(' ').skip(2).take(2).collect::<Vec<_>>().join(" ");
        Vec::from_iter(checker.conclude(&|_| true).violations.into_iter().map(start)).join(", ")
    };
    let add = |key, element| (key, "add", Value::Int(element), Value::Int(element));
    let read = |key, value| (key, "read", Value::Null, value);
    let set = [add("a", 1), add("a", 2), read("a", list([1, 1, 7])), read("a", list([1]))];
    let expected = "duplicate element:, unexpected element:, lost elements:";
    assert_eq!(found(CheckerKind::SetFull, &set), expected);
    let invented = [add("a", 1), read("a", list([1, 7])), read("a", list([1]))];
    assert_eq!(found(CheckerKind::SetFull, &invented), "unexpected element:");
    let keys = [add("a", 1), read("a", list([])), read("b", list([7]))];
    assert_eq!(found(CheckerKind::GSet, &keys), "lost elements:, unexpected element:");
    let bank = [read("a", list([5, 5])), read("a", list([-1, 5]))];
    assert_eq!(found(CheckerKind::Bank, &bank), "wrong total:, account 0");
    let acquire = |token| ("a", "acquire", Value::Null, Value::Int(token));
    let release = |token| ("a", "release", Value::Int(token), Value::Null);
    let lock = [acquire(5), acquire(6), release(5), release(6), acquire(2), release(2), acquire(1)];
    assert_eq!(found(CheckerKind::Lock, &lock), "mutual exclusion, fencing tokens");
}

#[test]
fn bank_requires_a_constant_total_and_no_overdraft() {
    let read = |text: &str| done("read", Value::Null, Value::Other(text.into()));
    let check =
        |reads: &[[(i64, EventKind, &str, Value); 2]]| check(CheckerKind::Bank, &reads.concat());
    let first = read("{\"0\":100,\"a:b, \\\"c\":0}");
    let moved = read("{\"0\":93,\"a:b, \\\"c\":7}");
    std::assert_matches!(check(&[first.clone(), moved.clone()]), CheckOutcome::Holds(_));
    let (reason, lines) = why(check(&[first.clone(), moved, read("{\"0\":93,\"a:b, \\\"c\":8}")]));
    assert_eq!(
        (&*reason, &lines[..]),
        ("wrong total: the balances summed to 100, and later to 101", &[1, 5][..])
    );
    assert!(why(check(&[read("{0 101, 7 -1}")])).0.contains("account 7 holds -1"));
    std::assert_matches!(check(&[first.clone(), read("{\"0\":100}")]), CheckOutcome::Holds(_));
    assert!(why(check(&[first, read("{\"9\":100}")])).0.contains("unexpected account"));
    std::assert_matches!(check(&[]), CheckOutcome::Unknown(_));
    // Decimals are summed exactly, and any value can name an account. A non-numeric balance is not
    // a violation.
    let halves = [read("{[:a,1] 7.5,[:a,2] 2.50M}"), read("{[:a,1] 9.9,[:a,2] 0.1}")];
    std::assert_matches!(check(&halves), CheckOutcome::Holds(_));
    let lost = [read("{:a 7.5}"), read("{:a 7.25}")];
    assert!(why(check(&lost)).0.ends_with("summed to 7.5, and later to 7.25"));
    std::assert_matches!(check(&[read("{:a \"7\"}")]), CheckOutcome::Unknown(_));
    // Accounts may be created late, but must not disappear.
    std::assert_matches!(check(&[read("{}"), read("{:a 1}")]), CheckOutcome::Holds(_));
    assert!(why(check(&[read("{:a 1}"), read("{}")])).0.contains("summed to 1, and later to 0"));
}

#[test]
fn long_fork_finds_incomparable_reads() {
    let step = |f: &str, key: &str, value: Value| Value::list([f.into(), key.into(), value]);
    let read = |x: Value, y: Value| {
        done("read", Value::Null, Value::list([step("r", "x", x), step("r", "y", y)]))
    };
    let check = |reads: &[[(i64, EventKind, &str, Value); 2]]| {
        check(CheckerKind::LongFork, &reads.concat())
    };
    let (none, one) = (|| Value::Null, || Value::Int(1));
    let growing = [read(none(), none()), read(one(), none()), read(one(), one())];
    std::assert_matches!(check(&growing), CheckOutcome::Holds(_));
    assert_eq!(why(check(&[read(one(), none()), read(none(), one())])).1, [1, 3]);
    let write = || {
        done("write", Value::list([step("w", "x", one())]), Value::list([step("w", "x", one())]))
    };
    std::assert_matches!(check(&[write(), read(one(), none())]), CheckOutcome::Holds(_));
    std::assert_matches!(check(&[write(), write(), read(one(), none())]), CheckOutcome::Unknown(_));
}

#[test]
fn causal_reverse_finds_a_write_visible_before_its_predecessor() {
    let write = |value: i64| done("write", value.into(), value.into());
    let read = |value: Value| done("read", Value::Null, value);
    let check = |parts: &[[(i64, EventKind, &str, Value); 2]]| {
        check(CheckerKind::CausalReverse, &parts.concat())
    };
    std::assert_matches!(
        check(&[write(1), write(2), read(list([1])), read(list([2, 1]))]),
        CheckOutcome::Holds(_)
    );
    assert_eq!(why(check(&[write(1), write(2), read(list([2]))])).1, [1, 3, 5]);
    // An indeterminate write took effect if a read observed it.
    let unknown = [(1, Invoke, "write", 2.into()), (1, Info, "write", 2.into())];
    assert_eq!(why(check(&[write(1), unknown, read(list([2]))])).1, [1, 3, 5]);
    std::assert_matches!(check(&[write(1), write(1), read(list([1]))]), CheckOutcome::Unknown(_));
    // Concurrent writes may become visible in either order.
    let events = [
        (0, Invoke, "write", 1.into()),
        (1, Invoke, "write", 2.into()),
        (0, Done, "write", 1.into()),
        (1, Done, "write", 2.into()),
        (0, Invoke, "read", Value::Null),
        (0, Done, "read", list([2])),
    ];
    std::assert_matches!(
        super::tests::check(CheckerKind::CausalReverse, &events),
        CheckOutcome::Holds(_)
    );
}

#[test]
fn set_full_finds_lost_and_duplicate_elements() {
    let add = |value: i64| done("add", value.into(), value.into());
    let read = |value: Value| done("read", Value::Null, value);
    let check =
        |parts: &[[(i64, EventKind, &str, Value); 2]]| check(CheckerKind::SetFull, &parts.concat());
    // An element that becomes visible late is not lost.
    std::assert_matches!(
        check(&[add(1), read(list([])), add(2), read(list([1, 2]))]),
        CheckOutcome::Holds(_)
    );
    let (reason, lines) = why(check(&[add(1), add(2), read(list([1, 2])), read(list([1]))]));
    assert!(reason.starts_with("lost elements: the last read lacks 2,"), "{reason}");
    assert_eq!(lines, [3, 7]);
    assert!(why(check(&[add(1), read(list([1, 1]))])).0.contains("twice"));
    std::assert_matches!(check(&[add(1)]), CheckOutcome::Unknown(_));
}

#[test]
fn total_queue_finds_lost_and_unexpected_elements() {
    let put = |value: i64| done("enqueue", value.into(), value.into());
    let take = |value: Value| done("dequeue", Value::Null, value);
    let drain = |value: Value| done("drain", Value::Null, value);
    let check = |parts: &[[(i64, EventKind, &str, Value); 2]]| {
        check(CheckerKind::TotalQueue, &parts.concat())
    };
    std::assert_matches!(
        check(&[put(1), put(2), take(2.into()), drain(list([1]))]),
        CheckOutcome::Holds(_)
    );
    // Duplicates are allowed.
    std::assert_matches!(
        check(&[put(1), take(1.into()), drain(list([1]))]),
        CheckOutcome::Holds(_)
    );
    assert_eq!(why(check(&[put(1), put(2), drain(list([1]))])).1, [3]);
    assert!(why(check(&[put(1), take(7.into())])).0.contains("never added"));
    std::assert_matches!(check(&[put(1), put(2), take(1.into())]), CheckOutcome::Unknown(_));
    // A value may be enqueued twice. A loss is certain only if the queue was found empty
    // afterwards.
    assert_eq!(why(check(&[put(1), put(1), drain(list([1]))])).1, [3]);
    let refused = [(1, Invoke, "dequeue", Value::Null), (1, Fail, "dequeue", Value::Null)];
    std::assert_matches!(check(&[put(1), refused]), CheckOutcome::Unknown(_));
    let lost = [(1, Invoke, "dequeue", Value::Null), (1, Info, "dequeue", Value::Null)];
    std::assert_matches!(
        check(&[put(1), lost, take(Value::Null), put(2)]),
        CheckOutcome::Unknown(_)
    );
    let crashed = [(1, Invoke, "dequeue", Value::Null), (1, Info, "dequeue", Value::Null)];
    std::assert_matches!(
        check(&[put(1), crashed.clone(), drain(list([]))]),
        CheckOutcome::Unknown(_)
    );
    std::assert_matches!(
        check(&[put(1), put(2), crashed, drain(list([]))]),
        CheckOutcome::Violated { .. }
    );
    let failed = [(1, Invoke, "enqueue", 1.into()), (1, Fail, "enqueue", 1.into())];
    std::assert_matches!(check(&[failed, put(2), drain(list([2]))]), CheckOutcome::Holds(_));
}

#[test]
fn a_foreign_operation_makes_the_result_unknown() {
    let read = done("read", Value::Null, list([]));
    let events =
        [done("add", 1.into(), 1.into()), done("remove", 1.into(), 1.into()), read].concat();
    let CheckOutcome::Unknown(why) = check(CheckerKind::SetFull, &events) else { panic!() };
    assert!(why.starts_with("line 3: remove is not an operation of set-full"), "{why}");
}

#[test]
fn unique_ids_finds_a_duplicate() {
    let give = |value: i64| done("generate", Value::Null, value.into());
    let check = |parts: &[[(i64, EventKind, &str, Value); 2]]| {
        check(CheckerKind::UniqueIds, &parts.concat())
    };
    std::assert_matches!(check(&[give(1), give(2)]), CheckOutcome::Holds(_));
    assert_eq!(
        why(check(&[give(1), give(2), give(1)])),
        ("1 was generated twice".to_owned(), vec![1, 5])
    );
}

#[test]
fn keys_are_checked_independently() {
    let mut checker = WorkloadChecker::new(CheckerKind::UniqueIds);
    for (line, (key, kind)) in (1..).zip([(1, Invoke), (1, Done), (2, Invoke), (2, Done)]) {
        let value = if kind == Done { 7.into() } else { Value::Null };
        let key = Some(Value::Int(key));
        checker
            .push(Event { line, process: 0, kind, f: "generate".into(), key, value, failure: None })
            .unwrap();
    }
    assert_eq!(checker.finish(), CheckOutcome::Holds("2 keys".to_owned()));
    assert!("set".parse::<CheckerKind>().unwrap_err().contains("set-full"));
}

fn acquire(process: i64, token: i64) -> [(i64, EventKind, &'static str, Value); 2] {
    [(process, Invoke, "acquire", Value::Null), (process, Done, "acquire", Value::Int(token))]
}

fn release(process: i64, token: i64) -> [(i64, EventKind, &'static str, Value); 2] {
    let token = Value::Int(token);
    [(process, Invoke, "release", token.clone()), (process, Done, "release", token)]
}

#[test]
fn a_lock_has_one_holder_at_a_time() {
    let check = |parts: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(CheckerKind::Lock, &parts.concat())
    };
    let valid = [acquire(0, 1), release(0, 1), acquire(1, 2), release(1, 2), acquire(0, 5)];
    std::assert_matches!(check(&valid), CheckOutcome::Holds(_));
    let (reason, lines) = why(check(&[acquire(0, 1), acquire(1, 2), release(0, 1)]));
    assert!(reason.starts_with("mutual exclusion violated"), "{reason}");
    assert_eq!(lines, [1, 3]);
    // The finding cites the holder that has not released, not an earlier one.
    let nested = [acquire(0, 3), release(0, 3), acquire(1, 4), acquire(2, 5)];
    assert_eq!(why(check(&nested)).1, [5, 7]);
    let again = [acquire(0, 2), release(0, 2), acquire(1, 1), release(1, 1)];
    assert!(
        why(check(&again)).0.starts_with("fencing tokens do not increase: 2 was followed by 1")
    );
    std::assert_matches!(check(&[]), CheckOutcome::Unknown(_));
}

#[test]
fn an_indeterminate_release_may_free_the_lock() {
    let events = |end: EventKind| {
        let token = Value::Int(1);
        let first = [(0, Invoke, "release", token.clone()), (0, end, "release", token)];
        [acquire(0, 1), first, acquire(1, 2)].concat()
    };
    std::assert_matches!(check(CheckerKind::Lock, &events(Info)), CheckOutcome::Holds(_));
    // A failed release does not free the lock.
    assert_eq!(why(check(CheckerKind::Lock, &events(Fail))).1, [1, 5]);
}

#[test]
fn a_refusal_requires_a_possible_holder() {
    let judged = |parts: &[&[(i64, EventKind, &'static str, Value)]]| {
        let mut checker = WorkloadChecker::new(CheckerKind::Lock);
        for (line, (process, kind, f, value)) in (1..).zip(parts.concat()) {
            let failure = (kind == Fail).then_some(Failure::PreconditionFailed);
            checker
                .push(Event { line, process, kind, f: f.into(), key: None, value, failure })
                .unwrap();
        }
        checker.finish()
    };
    let refused = [(5, Invoke, "acquire", Value::Null), (5, Fail, "acquire", Value::Null)];
    let (held, free) = (acquire(0, 1), release(0, 1));
    std::assert_matches!(judged(&[&held, &refused, &free]), CheckOutcome::Holds(_));
    // The refused acquire overlaps the release.
    let during = [refused[0].clone(), free[0].clone(), free[1].clone(), refused[1].clone()];
    std::assert_matches!(judged(&[&held, &during]), CheckOutcome::Holds(_));
    assert_eq!(why(judged(&[&held, &free, &refused])).1, [5]);
    assert_eq!(why(judged(&[&refused])).1, [1]);
    // An indeterminate acquire may hold the lock.
    let unknown = [(7, Invoke, "acquire", Value::Null), (7, Info, "acquire", Value::Null)];
    std::assert_matches!(judged(&[&unknown, &held, &free, &refused]), CheckOutcome::Holds(_));
}

fn changes(first: i64, values: &[i64]) -> Value {
    Value::list(
        (first..).zip(values).map(|(number, value)| list([number, *value])).collect::<Vec<_>>(),
    )
}

#[test]
fn watchers_see_every_change_once_in_one_order() {
    let append = |value: i64| done("append", Value::Int(value), Value::Int(value));
    let watch = |after: i64, seen: Value| done("watch", Value::Int(after), seen);
    let check = |parts: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(CheckerKind::Watch, &parts.concat())
    };
    let appends = [append(10), append(20), append(30)];
    let with = |watches: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(&[&appends, watches].concat())
    };
    let valid =
        [watch(0, changes(1, &[10, 20])), watch(2, changes(3, &[30])), watch(1, changes(2, &[20]))];
    std::assert_matches!(with(&valid), CheckOutcome::Holds(_));
    for (watches, expected) in [
        (vec![watch(0, changes(2, &[20]))], "after 0 changes, change 2 was returned"),
        (vec![watch(0, changes(1, &[10])), watch(0, changes(1, &[20]))], "change 1 was 10 for one"),
        (vec![watch(0, changes(1, &[10, 20, 10]))], "10 was delivered twice"),
        (
            vec![watch(0, changes(1, &[10, 40]))],
            "40 was seen as change 2, but it was never appended",
        ),
        (vec![watch(0, changes(1, &[20, 10]))], "10 was appended before 20, and seen after it"),
        (vec![watch(0, changes(1, &[10, 30]))], "20 was appended before 30, and was never seen"),
    ] {
        let (reason, _) = why(with(&watches));
        assert!(reason.contains(expected), "{reason}");
    }
    // A hole in the observed sequence may hide the missing changes.
    std::assert_matches!(with(&[watch(1, changes(2, &[30]))]), CheckOutcome::Holds(_));
    let early = [watch(0, changes(1, &[10])), append(10)];
    assert!(why(check(&early)).0.contains("seen before it was appended"));
}

#[test]
fn an_unseen_change_is_lost_only_after_convergence() {
    let append = done("append", 10.into(), 10.into());
    let nothing = done("watch", 0.into(), list([]));
    let events = [append, nothing].concat();
    let judged = |has_settled: bool| {
        let mut checker = WorkloadChecker::new(CheckerKind::Watch);
        for (line, (process, kind, f, value)) in (1..).zip(events.clone()) {
            let event = Event { line, process, kind, f: f.into(), key: None, value, failure: None };
            checker.push(event).unwrap();
        }
        checker.conclude(&|_| has_settled).answer
    };
    assert!(why(judged(true)).0.contains("still lacks 10"));
    std::assert_matches!(judged(false), CheckOutcome::Unknown(_));
}

#[test]
fn ledger_requires_a_total_of_zero() {
    let read = |text: &str| done("read", Value::Null, Value::Other(text.into()));
    let check =
        |reads: &[[(i64, EventKind, &str, Value); 2]]| check(CheckerKind::Ledger, &reads.concat());
    let valid =
        [read("{\"a\":null}"), read("{\"a\":-4,\"b\":4}"), read("{\"a\":0,\"b\":1,\"c\":-1}")];
    std::assert_matches!(check(&valid), CheckOutcome::Holds(_));
    // The total must be 0, not merely constant.
    assert!(why(check(&[read("{\"a\":-4}"), read("{\"a\":-4}")])).0.ends_with("and later to -4"));
}

#[test]
fn g_set_and_pn_counter_require_convergence() {
    let add = |value: i64| done("add", value.into(), value.into());
    let read = |process: i64, value: Value| {
        [(process, Invoke, "read", Value::Null), (process, Done, "read", value)]
    };
    let failed = |process: i64| {
        [(process, Invoke, "read", Value::Null), (process, Fail, "read", Value::Null)]
    };
    let set = |parts: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(CheckerKind::GSet, &parts.concat())
    };
    // Only final reads must be complete.
    let valid = [add(1), read(1, list([])), add(2), read(1, list([2])), read(1, list([2, 1]))];
    std::assert_matches!(set(&valid), CheckOutcome::Holds(_));
    let lost = [add(1), add(2), read(1, list([1, 2])), read(2, list([2]))];
    assert!(why(set(&lost)).0.contains("lacks 1 of 2 elements, such as 1"));
    assert!(why(set(&[add(1), read(1, list([1, 3]))])).0.contains("3, which was never added"));
    // The replica may have caught up before the read that failed.
    std::assert_matches!(set(&[add(1), read(1, list([])), failed(1)]), CheckOutcome::Unknown(_));
    // An indeterminate add took effect if a read observed it.
    let unknown = [(5, Invoke, "add", 7.into()), (5, Info, "add", 7.into())];
    std::assert_matches!(set(&[unknown.clone(), read(1, list([]))]), CheckOutcome::Holds(_));
    assert!(why(set(&[unknown, read(1, list([7])), read(2, list([]))])).0.contains("such as 7"));

    let counter = |parts: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(CheckerKind::PnCounter, &parts.concat())
    };
    std::assert_matches!(counter(&[add(3), add(-1), read(1, 2.into())]), CheckOutcome::Holds(_));
    let (reason, _) = why(counter(&[add(3), read(1, 2.into())]));
    assert!(reason.contains("returned 2, but adds totalling 3 were acknowledged"), "{reason}");
    let indeterminate = [(5, Invoke, "add", 7.into()), (5, Info, "add", 7.into())];
    for (sum, holds) in [(3, true), (10, true), (7, false)] {
        let answer = counter(&[add(3), indeterminate.clone(), read(1, sum.into())]);
        assert_eq!(matches!(answer, CheckOutcome::Holds(_)), holds, "{sum}");
    }
    std::assert_matches!(counter(&[read(1, Value::Null)]), CheckOutcome::Holds(_));
}

#[test]
fn kafka_checks_offsets_polls_and_commits() {
    let send = |value: i64, offset: i64| done("send", value.into(), offset.into());
    let poll = |from: i64, messages: Value| done("poll", from.into(), messages);
    let check = |parts: &[[(i64, EventKind, &'static str, Value); 2]]| {
        check(CheckerKind::Kafka, &parts.concat())
    };
    let sends = [send(10, 0), send(20, 1), send(30, 4)];
    let with =
        |polls: &[[(i64, EventKind, &'static str, Value); 2]]| check(&[&sends, polls].concat());
    let pairs =
        |pairs: &[[i64; 2]]| Value::list(pairs.iter().map(|pair| list(*pair)).collect::<Vec<_>>());
    // Offsets may have gaps, and a poll may return only a prefix.
    let valid =
        [poll(0, pairs(&[[0, 10]])), poll(1, pairs(&[[1, 20], [4, 30]])), poll(5, list([]))];
    std::assert_matches!(with(&valid), CheckOutcome::Holds(_));
    for (polls, expected) in [
        (vec![poll(0, pairs(&[[0, 10], [4, 30]]))], "skipped offset 1"),
        (vec![poll(0, pairs(&[[0, 20]]))], "offset 0 has two messages"),
        (vec![poll(0, pairs(&[[0, 10], [1, 20], [2, 10]]))], "10 appears twice"),
        (vec![poll(0, pairs(&[[1, 20], [0, 10]]))], "offsets out of order"),
        (vec![poll(5, pairs(&[[7, 70]]))], "70 was polled, but was never sent"),
        (vec![poll(1, list([]))], "is empty, but offset 1 has 20"),
    ] {
        let (reason, _) = why(with(&polls));
        assert!(reason.contains(expected), "{reason}");
    }
    assert!(
        why(check(&[poll(0, pairs(&[[0, 10]])), send(10, 0)])).0.contains("before it was sent")
    );
    let commit = |offset: i64| done("commit", offset.into(), offset.into());
    let committed = |offset: i64| done("committed", Value::Null, offset.into());
    // Some systems store the last offset read, others the next offset to read.
    let valid = [committed(0), commit(1), committed(1), committed(2), committed(0)];
    std::assert_matches!(with(&valid), CheckOutcome::Holds(_));
    let unknown = [(1, Invoke, "commit", 4.into()), (1, Info, "commit", 4.into())];
    std::assert_matches!(with(&[unknown, committed(4)]), CheckOutcome::Holds(_));
    assert!(why(with(&[commit(1), committed(4)])).0.contains("had committed offset 1 at most"));
    assert!(why(with(&[committed(1), commit(1)])).0.contains("had committed nothing"));
    // A retried send makes the message ambiguous.
    let failed = [(1, Invoke, "send", 10.into()), (1, Fail, "send", 10.into())];
    std::assert_matches!(
        check(&[send(10, 0), failed, poll(0, pairs(&[[0, 10]]))]),
        CheckOutcome::Unknown(_)
    );
}

#[test]
fn sums_agree_with_the_enumeration_of_subsets() {
    let deltas = [-7, -2, 0, 1, 2, 5];
    for code in 0..deltas.len().pow(4) {
        let perhaps = [0, 1, 2, 3].map(|at| deltas[code / deltas.len().pow(at) % deltas.len()]);
        let sum = |subset: i128| (0..4).map(|at| (subset >> at & 1) * perhaps[at]).sum::<i128>();
        let (all, sums) = (Vec::from_iter((0..16).map(sum)), super::Sums::new(3, &perhaps));
        assert!((-30..30).all(|it| sums.have(3 + it) == all.contains(&it)), "{perhaps:?}");
    }
    // With too many subset sums to enumerate, only the least and the greatest sum are checked.
    let even = |count| super::Sums::new(0, &Vec::from_iter((1..=count).map(|bit| 1 << bit)));
    assert!(!even(13).have(1) && even(14).have(1) && !even(14).have(-1));
}
