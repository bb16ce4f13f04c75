//! Easy histories of many clients are decided in a number of steps proportional to their length.

use std::sync::atomic::{AtomicUsize, Ordering};

use checker::budget::Budget;
use checker::history::{Event, EventKind};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::value::Value;
use checker::verdict::{Method, Verdict};
use checker::verify::{Verification, verify_linearization, verify_violation};

use crate::support::crowd::{Crowd, Load, corrupt_last_read};
use crate::support::generate::{Shape, linearizable, mutate};
use crate::support::random::Random;
use crate::support::{build, histories_wanted, show};

const LOADS: [(Load, usize); 9] = [
    (Load::Counter(1, 1), 2),
    (Load::Counter(1, 5), 10),
    (Load::Counter(-5, -1), 2),
    (Load::Counter(-5, 5), 3),
    (Load::GrowOnly, 20),
    (Load::Set(&["add", "contains"], 300), 20),
    (Load::Set(&["add", "remove", "contains"], 100), usize::MAX),
    (Load::Log, 20),
    (Load::KvAppend, 5),
];

/// Checks offline and as a stream, verifies the result, and returns whether it is valid.
fn is_valid(events: &[Event], kind: ModelKind, holding: usize) -> bool {
    let polls = AtomicUsize::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > 1_000;
    let budget = Budget { should_stop: &stop, bytes_max: 64 << 20 };
    let (spec, history, mut orders) = (ModelSpec::natural(kind), build(events), Vec::new());
    let whole =
        checker::linearize(&history, &spec, &Method::ALL, &budget, &mut |it| orders.push(it));
    let mut stream = StreamChecker::new(spec.clone(), budget).holding(holding);
    events.iter().for_each(|event| stream.push(event.clone()).unwrap());
    match (whole.unwrap(), stream.finish().unwrap()) {
        (Verdict::Valid(_), Verdict::Valid(_)) => {
            verify_linearization(&history, &spec, &orders).unwrap();
            true
        }
        (Verdict::Violation(found), Verdict::Violation(_)) => {
            // For models other than counters and sets, only short histories are verified: long ones
            // have too many orders for the verifier.
            if matches!(kind, ModelKind::Counter | ModelKind::Set) || events.len() < 100 {
                let verification = verify_violation(&history, &spec, &found).unwrap();
                assert!(verification == Verification::Confirmed || events.len() < 100);
            }
            false
        }
        other => panic!("{kind}: {other:?}"),
    }
}

#[test]
fn fifty_clients_are_decided_within_a_small_budget() {
    for (load, read_every) in LOADS {
        let crowd = Crowd { load, operations: 2_000, clients: 50, read_every, timeouts: 3 };
        let mut events = crowd.events(&mut Random::new(1));
        assert!(is_valid(&events, crowd.kind(), 500), "{crowd:?}");
        corrupt_last_read(&mut events);
        assert!(!is_valid(&events, crowd.kind(), 500), "{crowd:?}");
    }
}

#[test]
fn a_contended_lock_is_decided_within_a_small_budget() {
    let (kind, [values, keys, failed, crash]) = (ModelKind::Mutex, [0; 4]);
    let spec = ModelSpec::natural(kind);
    for (operations, processes, seeds) in [(2_000, 50, 1), (30, 10, 20)] {
        for seed in 0..seeds {
            let shape = Shape {
                kind,
                operations,
                processes,
                values,
                keys,
                unknown: 1,
                failed,
                overlap: 70,
                crash,
            };
            let mut events = linearizable(&spec, shape, &mut Random::new(seed));
            assert!(is_valid(&events, kind, 500));
            // Every acquire succeeds and every release fails.
            for event in
                events.iter_mut().skip(operations).filter(|it| it.kind != EventKind::Invoke)
            {
                event.kind = if &*event.f == "acquire" { EventKind::Ok } else { EventKind::Fail };
                (event.value, event.failure) = (Value::Null, None);
            }
            assert!(!is_valid(&events, kind, 500), "seed {seed}");
        }
    }
}

/// These histories are too long for the oracle, and concurrent enough that a stream buffers them.
#[test]
#[ignore = "second tier"]
fn agree_with_the_search_on_crowds() {
    let mut counts = [0; 2];
    for seed in 0..histories_wanted(2_000) as u64 / 10 {
        let random = &mut Random::new(seed);
        let load = LOADS[seed as usize % LOADS.len()].0;
        let crowd = Crowd { load, operations: 16, clients: 9, read_every: 2, timeouts: 10 };
        let mut events = crowd.events(random);
        (0..random.below(4)).for_each(|_| mutate(&mut events, random));
        let (spec, history) = (ModelSpec::natural(crowd.kind()), build(&events));
        let budget = Budget::unlimited();
        let searched = checker::check_with(&history, &spec, &[Method::Search], &budget).unwrap();
        let expected = matches!(searched, Verdict::Valid(_));
        let found = is_valid(&events, spec.kind, 1 + random.below(16));
        assert_eq!(found, expected, "seed {seed}\n{}", show(&events));
        counts[usize::from(expected)] += 1;
    }
    assert!(counts[0] * 10 > counts[1] && counts[1] * 10 > counts[0], "{counts:?}");
}

/// Runs `operations` sequentially, then a read that returns `read`, and returns the explanation of
/// the violation. An operation without a result is indeterminate.
fn why(kind: ModelKind, operations: &[(&str, i64, Option<Value>)], read: Value) -> String {
    let mut events = Vec::new();
    let all = operations.iter().map(|(f, input, result)| (*f, (*input).into(), result.clone()));
    for (process, (f, input, result)) in (0..).zip(all.chain([("read", Value::Null, Some(read))])) {
        let end = result.map_or((EventKind::Info, Value::Null), |result| (EventKind::Ok, result));
        for (kind, value) in [(EventKind::Invoke, input), end] {
            let (line, f) = (events.len() as u64 + 1, f.into());
            events.push(Event { line, process, kind, f, key: None, value, failure: None });
        }
    }
    match checker::check(&build(&events), &ModelSpec::natural(kind), &Budget::unlimited()) {
        Ok(Verdict::Violation(found)) => found.why,
        other => panic!("{other:?}"),
    }
}

#[test]
fn findings_name_bounds_and_elements() {
    let ok = || Some(Value::Null);
    let adds = [("add", 3, ok()), ("add", 4, ok()), ("add", 5, ok()), ("add", -2, None)];
    let found = why(ModelKind::Counter, &adds, 9.into());
    assert!(found.contains("read -> 9 (lines 9-10) is outside the bounds [10, 12]"), "{found}");
    let found = why(ModelKind::Set, &adds, Value::list([4.into()]));
    assert!(found.contains("read (lines 9-10) is missing 2 elements (3, 5)"), "{found}");
    let with_removal = [&adds[..], &[("remove", 4, Some(true.into()))]].concat();
    let found = why(ModelKind::Set, &with_removal, Value::list([4.into()]));
    assert!(
        found.contains("missing 2 elements (3, 5)") && found.contains("found element 4"),
        "{found}"
    );
}
