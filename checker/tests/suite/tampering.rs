//! The verifier rejects corrupted linearizations and forged counterexamples. Also tests that real
//! counterexamples are small.

use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::generate::{Shape, initial, linearizable, mutate};
use crate::support::random::Random;
use crate::support::{build, histories_wanted, oracle, show, try_build};

use checker::budget::Budget;
use checker::history::{Event, EventKind, History, Operation, Outcome, Point};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Linearization, Method, Stats, Verdict, Violation};
use checker::verify::{Verification, verify_linearization, verify_violation};

fn shape(kind: ModelKind, random: &mut Random) -> Shape {
    Shape {
        kind,
        operations: 2 + random.below(6),
        processes: 1 + random.below(4),
        values: random.below(4),
        keys: random.below(3),
        unknown: [0, 20][random.below(2)],
        failed: [0, 20][random.below(2)],
        overlap: 40,
        crash: 0,
    }
}

/// Applies one random corruption.
fn tamper(orders: &mut Vec<Linearization>, operations: usize, random: &mut Random) {
    if orders.is_empty() {
        return;
    }
    let place = random.below(orders.len());
    let order = &mut orders[place].order;
    let at = random.below(order.len().max(1));
    match random.below(6) {
        0 | 1 if order.len() > 1 => {
            let other = random.below(order.len());
            order.swap(at, other);
        }
        2 if !order.is_empty() => drop(order.remove(at)),
        3 => order.insert(at, random.below(operations) as u32),
        // Two orders for one key.
        4 if at > 0 => {
            let rest = order.split_off(at);
            let key = orders[place].key.clone();
            orders.push(Linearization { key, order: rest });
        }
        5 => drop(orders.remove(place)),
        _ => {}
    }
}

#[test]
fn corrupted_linearizations_are_rejected() {
    let (mut accepted, mut refused) = (0, 0);
    for seed in 0..histories_wanted(2_000) as u64 {
        let mut random = Random::new(seed ^ 0x7a3b);
        let kind = ModelKind::ALL[random.below(ModelKind::ALL.len())];
        let spec = initial(kind, &mut random);
        let events = linearizable(&spec, shape(kind, &mut random), &mut random);
        let history = build(&events);
        let mut orders = Vec::new();
        let mut sink = |linearization| orders.push(linearization);
        let budget = Budget::unlimited();
        checker::linearize(&history, &spec, &Method::ALL, &budget, &mut sink).unwrap();
        for _ in 0..1 + random.below(2) {
            tamper(&mut orders, history.operations().len(), &mut random);
        }
        let found = verify_linearization(&history, &spec, &orders);
        let wrong = oracle::linearization_flaw(history.operations(), &spec, &orders);
        assert_eq!(
            found.is_err(),
            wrong.is_some(),
            "seed {seed}, {kind}: {found:?} against {wrong:?}\n{}{orders:?}",
            show(&events)
        );
        *if found.is_ok() { &mut accepted } else { &mut refused } += 1;
    }
    assert!(accepted > 0 && refused > accepted, "{accepted} accepted, {refused} refused");
}

/// Offers a random part of a history as a counterexample. The verifier must accept it exactly if
/// the oracle does, and never for a valid history.
#[test]
fn forged_counterexamples_are_rejected() {
    let (mut confirmed, mut refused) = (0, 0);
    for seed in 0..histories_wanted(2_000) as u64 {
        let mut random = Random::new(seed ^ 0x0ddb);
        let kind = ModelKind::ALL[random.below(ModelKind::ALL.len())];
        let spec = initial(kind, &mut random);
        let mut events = linearizable(&spec, shape(kind, &mut random), &mut random);
        for _ in 0..random.below(6) {
            mutate(&mut events, &mut random);
        }
        let history = build(&events);
        let operations = history.operations();
        if operations.is_empty() {
            continue;
        }
        let key = match kind {
            ModelKind::MultiRegister => None,
            _ => operations[random.below(operations.len())].key.clone(),
        };
        let keep = [60, 90, 100][random.below(3)];
        let shown: Vec<Operation> = operations
            .iter()
            .filter(|op| op.outcome != Outcome::Failed(None) && random.chance(keep))
            .filter(|op| kind == ModelKind::MultiRegister || op.key == key)
            .cloned()
            .collect();
        let position = random.below(2 * operations.len() + 1) as u64;
        let anchors: Vec<Point> = shown.iter().map(|op| op.invoked).collect();
        let since = random.chance(40).then(|| anchors.get(random.below(anchors.len().max(1))));
        let violation = Violation {
            key,
            since: since.flatten().copied(),
            operations: shown,
            cut: Point { position, line: 0 },
            why: String::new(),
            implies: String::new(),
            method: Method::Search,
            forgotten: false,
            failed_write: None,
            stats: Stats { operations: 0, keys: 0, methods: std::collections::BTreeMap::new() },
        };
        let found = verify_violation(&history, &spec, &violation);
        let nothing = oracle::counterexample_flaw(operations, &spec, &violation);
        let about = || format!("seed {seed}, {kind} from {:?}\n{}", spec.init, show(&events));
        match (&found, &nothing) {
            (Ok(Verification::Confirmed), None) => {
                let valid = oracle::linearizable(operations, &spec);
                assert!(!valid, "a valid history has a counterexample: {violation:#?}{}", about());
                confirmed += 1;
            }
            (Err(_), Some(_)) => refused += 1,
            _ => panic!("{found:?} against {nothing:?}: {violation:#?}{}", about()),
        }
    }
    println!("{confirmed} confirmed, {refused} refused");
    assert!(confirmed > 0 && refused > confirmed);
}

/// A violation at the end of a long history with repeated values has a short counterexample.
#[test]
#[ignore = "second tier"]
fn counterexamples_of_long_histories_are_short() {
    // Skip the models without an anchor, an operation that determines the whole state.
    let told = |kind: &ModelKind| !matches!(kind, ModelKind::MultiRegister | ModelKind::Queue);
    for kind in ModelKind::ALL.into_iter().filter(told) {
        for seed in 0..6 {
            let mut random = Random::new(seed ^ 0x10_46);
            let spec = ModelSpec::natural(kind);
            let long = Shape {
                operations: 600,
                processes: 5,
                values: 5,
                keys: 0,
                unknown: 0,
                ..shape(kind, &mut random)
            };
            let correct = linearizable(&spec, long, &mut random);
            let violation = loop {
                let mut events = correct.clone();
                let mut end = events.split_off(events.len() - 200);
                mutate(&mut end, &mut random);
                events.extend(end);
                let Some(history) = try_build(&events) else { continue };
                let verdict = checker::check(&history, &spec, &Budget::unlimited()).unwrap();
                if let Verdict::Violation(violation) = verdict {
                    let verification = verify_violation(&history, &spec, &violation);
                    assert!(
                        verification.is_ok(),
                        "{kind} {seed}: {verification:?}: {violation:#?}"
                    );
                    break violation;
                }
            };
            let shown = violation.operations.len();
            println!("{kind} {seed}: {shown} operations: {}", violation.why);
            // The bound is loose because of the lock model, whose counterexample reaches back to an
            // operation that overlaps no other operation.
            assert!(shown <= 40, "{kind} {seed}: {violation:#?}");
        }
    }
}

/// In at least 95% of counterexamples, no single operation can be removed.
#[test]
fn most_counterexamples_are_minimal() {
    let (mut seen, mut brief) = (0, 0);
    for seed in 0..histories_wanted(2_000) as u64 / 2 {
        let mut random = Random::new(seed ^ 0xb21e);
        let kind = ModelKind::ALL[random.below(ModelKind::ALL.len())];
        let spec = initial(kind, &mut random);
        let mut events = linearizable(&spec, shape(kind, &mut random), &mut random);
        for _ in 0..random.below(6) {
            mutate(&mut events, &mut random);
        }
        let history = build(&events);
        let verdict = checker::check(&history, &spec, &Budget::unlimited()).unwrap();
        let Verdict::Violation(violation) = verdict else { continue };
        seen += 1;
        let spared = (0..violation.operations.len()).find(|&place| {
            let mut less = violation.clone();
            less.operations.remove(place);
            oracle::counterexample_flaw(history.operations(), &spec, &less).is_none()
        });
        brief += usize::from(spared.is_none());
        if let Some(place) = spared {
            println!(
                "{kind} {}: {} can be spared of {violation:#?}",
                seed, violation.operations[place]
            );
        }
    }
    println!("{brief} of {seen} counterexamples are as brief as can be");
    assert!(seen > 0 && brief * 100 >= seen * 95, "{brief} of {seen}");
}

/// The history repeats values, so that the queue's search decides it, and ends with a duplicate
/// dequeue. The check is interrupted at the first poll of the budget, then the second, and so on,
/// until it finishes uninterrupted.
#[test]
fn interrupted_minimisation_keeps_a_queue_counterexample_sound() {
    let pair =
        |value: Value| [("enqueue", value.clone(), Value::Null), ("dequeue", Value::Null, value)];
    let operations = (0..1_500).flat_map(|round| pair((round % 8).into()));
    let mut events = Vec::new();
    for (f, input, result) in operations.chain([("dequeue", Value::Null, 0.into())]) {
        for (kind, value) in [(EventKind::Invoke, input), (EventKind::Ok, result)] {
            let (line, f) = (events.len() as u64 + 1, f.into());
            events.push(Event { line, process: 0, kind, f, key: None, value, failure: None });
        }
    }
    let (history, spec) = (build(&events), ModelSpec::natural(ModelKind::Queue));
    for polls_max in 1.. {
        let polls = AtomicUsize::new(0);
        let stop = || polls.fetch_add(1, Ordering::Relaxed) >= polls_max;
        let budget = Budget { should_stop: &stop, bytes_max: u64::MAX };
        let verdict = checker::check(&history, &spec, &budget).unwrap();
        let Verdict::Violation(violation) = verdict else { panic!("{verdict:?}") };
        // Skip a counterexample that is the entire history: it was not minimised, and is slow to
        // verify.
        if violation.operations.len() < history.operations().len() {
            let verification = verify_violation(&history, &spec, &violation);
            assert_eq!(verification, Ok(Verification::Confirmed), "after {polls_max} polls");
        }
        if polls.into_inner() <= polls_max {
            break;
        }
    }
}

/// A sequential history whose last operation is impossible, and its counterexample.
fn refuted(spec: &ModelSpec, operations: &[(&str, Value, Value)]) -> (History, Violation) {
    let mut events = Vec::new();
    for (f, input, result) in operations.iter().cloned() {
        for (kind, value) in [(EventKind::Invoke, input), (EventKind::Ok, result)] {
            let (line, f) = (events.len() as u64 + 1, f.into());
            events.push(Event { line, process: 0, kind, f, key: None, value, failure: None });
        }
    }
    let history = build(&events);
    let verdict = checker::check(&history, spec, &Budget::unlimited()).unwrap();
    let Verdict::Violation(violation) = verdict else { panic!("{verdict:?}") };
    (history, Violation::clone(&violation))
}

/// Cuts a violation down to the history's operations at `places`, which are linearizable.
fn forge(history: &History, violation: &mut Violation, places: &[usize]) {
    violation.operations = places.iter().map(|&at| history.operations()[at].clone()).collect();
    violation.cut = violation.operations.last().unwrap().completed.unwrap();
}

#[test]
fn an_anchor_that_read_an_absent_counter_starts_from_zero() {
    let spec = ModelSpec::natural(ModelKind::Counter);
    let read = |value| ("read", Value::Null, value);
    let operations =
        [read(Value::Null), ("add", 1.into(), Value::Null), read(1.into()), read(5.into())];
    let (history, mut violation) = refuted(&spec, &operations);
    forge(&history, &mut violation, &[0, 1, 2]);
    violation.since = Some(history.operations()[0].invoked);
    assert!(verify_violation(&history, &spec, &violation).is_err());
}

#[test]
fn a_transaction_that_writes_by_keyword_cannot_be_omitted() {
    let spec = ModelSpec::natural(ModelKind::MultiRegister);
    let txn = |f: &str, value: i64| {
        let step = Value::List([Value::Other(f.into()), "x".into(), value.into()].into());
        let steps = Value::List([step].into());
        ("txn", steps.clone(), steps)
    };
    let (history, mut violation) = refuted(&spec, &[txn(":w", 1), txn(":r", 1), txn(":r", 2)]);
    forge(&history, &mut violation, &[1]);
    violation.since = None;
    assert!(verify_violation(&history, &spec, &violation).is_err());
}
