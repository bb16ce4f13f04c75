//! The stream checker agrees with the offline checker, and its intermediate results are sound.

use std::collections::BTreeSet;

use crate::support::generate::{Shape, initial, linearizable, mutate};
use crate::support::random::Random;
use crate::support::unsimulated::{failed_cas, mixed_cas, mixed_dequeues, unknown_dequeues};
use crate::support::{build, histories_wanted, plain, show};

use checker::budget::{Budget, Exhausted};
use checker::history::{Event, EventKind};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::value::Value;
use checker::verdict::{Verdict, Violation};
use checker::verify::verify_violation;

/// The verdict of a stream with buffer size `holding` and randomly retired keys. Asserts that a
/// violation reported early follows from the events so far, and is never withdrawn.
fn stream(events: &[Event], spec: &ModelSpec, holding: usize, random: &mut Random) -> Verdict {
    let mut stream = StreamChecker::new(spec.clone(), Budget::unlimited()).holding(holding);
    let retires = [0, 50, 100][random.below(3)];
    let mut found: Option<Violation> = None;
    for (place, event) in events.iter().enumerate() {
        stream.push(event.clone()).unwrap();
        let later = &events[place + 1..];
        let ends = spec.kind != ModelKind::MultiRegister
            && !later.iter().any(|other| other.kind == EventKind::Invoke && other.key == event.key);
        if ends && random.chance(retires) {
            stream.retire(&event.key).unwrap();
        }
        let now = stream.violation().cloned();
        assert!(found.is_none() || now.is_some(), "a violation was taken back");
        if let (None, Some(violation)) = (&found, &now) {
            assert_sound(&events[..=place], spec, violation);
        }
        found = now;
    }
    let verdict = stream.finish().unwrap();
    let stands = found.is_none() || matches!(verdict, Verdict::Violation(_));
    assert!(stands, "a violation was taken back at the end");
    if let (None, Verdict::Violation(violation)) = (&found, &verdict) {
        assert_sound(events, spec, violation);
    }
    verdict
}

/// Asserts that the events contain the violation, and that it is self-contained unless operations
/// were discarded.
fn assert_sound(events: &[Event], spec: &ModelSpec, violation: &Violation) {
    let about = || format!("{:?}: {violation:#?}\n{}", spec.init, show(events));
    if !violation.forgotten {
        let verification = verify_violation(&build(events), spec, violation);
        assert!(verification.is_ok(), "{verification:?}, from {}", about());
    }
    assert!(
        prefix_is_invalid(events, spec, violation),
        "the cut comes too early, from {}",
        about()
    );
}

/// Whether the key's operations invoked up to the cut are not linearizable, so that a user can
/// obtain a full counterexample from the file. Completions after the cut are included: otherwise a
/// cas that later fails would count as indeterminate, and could explain the violation.
fn prefix_is_invalid(events: &[Event], spec: &ModelSpec, violation: &Violation) -> bool {
    let mut open: BTreeSet<i64> = BTreeSet::new();
    let mut up_to: Vec<Event> = Vec::new();
    for event in events {
        if event.kind != EventKind::Invoke {
            if open.remove(&event.process) {
                up_to.push(event.clone());
            }
            continue;
        }
        let of_key = spec.kind == ModelKind::MultiRegister || event.key == violation.key;
        if of_key && event.line <= violation.cut.line {
            open.insert(event.process);
            up_to.push(event.clone());
        }
    }
    let verdict = checker::check(&build(&up_to), spec, &Budget::unlimited()).unwrap();
    matches!(verdict, Verdict::Violation(_))
}

/// Asserts that the stream and the offline checker agree, and returns whether the history is valid;
/// `None` if the stream is undecided.
fn check_offline_and_streamed(
    seed: u64,
    events: &[Event],
    spec: &ModelSpec,
    holding: usize,
    random: &mut Random,
) -> Option<bool> {
    let whole = checker::check(&build(events), spec, &Budget::unlimited()).unwrap();
    let found = stream(events, spec, holding, random);
    let about = || format!("seed {seed}, {spec:?}, holding {holding}\n{}", show(events));
    match (&whole, &found) {
        (Verdict::Valid(one), Verdict::Valid(two)) => {
            assert_eq!((one.operations, one.keys), (two.operations, two.keys), "{}", about());
            Some(true)
        }
        (Verdict::Violation(_), Verdict::Violation(_)) => Some(false),
        (_, Verdict::Unknown(unknown)) => {
            assert_eq!(unknown.exhausted, Exhausted::Forgotten, "{}", about());
            None
        }
        _ => panic!("the whole: {whole:#?}; the stream: {found:#?}; {}", about()),
    }
}

fn agree(kind: ModelKind, operations: usize, unknown: [usize; 3]) {
    let (mut valid, mut invalid, mut undecided) = (0, 0, 0);
    // Long histories are slow, so fewer are tried.
    let share = if operations > 100 { 40 } else { 4 };
    for seed in 0..histories_wanted(2_000) as u64 / share {
        let mut random = Random::new(seed.wrapping_mul(8).wrapping_add(kind as u64) ^ 0x57_e4);
        let spec = initial(kind, &mut random);
        let shape = Shape {
            kind,
            operations: 2 + random.below(operations),
            processes: 1 + random.below(6),
            values: [0, 0, 3, 12][random.below(4)],
            keys: [0, 1, 4][random.below(3)],
            unknown: unknown[random.below(3)],
            failed: [0, 10][random.below(2)],
            overlap: [20, 40, 70][random.below(3)],
            crash: [0, 2][random.below(2)],
        };
        let mut events = linearizable(&spec, shape, &mut random);
        for _ in 0..[0, 1, 4][random.below(3)] {
            mutate(&mut events, &mut random);
        }
        match check_offline_and_streamed(
            seed,
            &events,
            &spec,
            1 + random.below(operations),
            &mut random,
        ) {
            Some(true) => valid += 1,
            Some(false) => invalid += 1,
            None => undecided += 1,
        }
    }
    println!("{kind}: {valid} valid, {invalid} not, {undecided} undecided");
    assert!(undecided * 200 <= valid + invalid, "{undecided} undecided");
    let least = (valid + invalid) / 30;
    assert!(valid > least && invalid > least, "{valid} valid, {invalid} not: too one-sided");
}

#[test]
fn agree_streams_of_registers() {
    agree(ModelKind::CasRegister, 14, [0, 10, 30]);
}

#[test]
fn agree_long_streams_of_registers() {
    agree(ModelKind::CasRegister, 60, [0, 10, 30]);
}

/// Exercises spent writes: unobserved indeterminate writes that explain a discarded failed cas.
#[test]
fn agree_streams_of_many_unknown_outcomes() {
    agree(ModelKind::CasRegister, 120, [20, 40, 60]);
}

fn agree_unsimulated(make: fn(usize, &mut Random) -> (ModelSpec, Vec<Event>)) {
    let mut counts = [0; 3];
    for seed in 0..2 * histories_wanted(2_000) as u64 {
        let mut random = Random::new(seed ^ 0xfa_11);
        let (spec, events) = make(16, &mut random);
        let holding = 1 + random.below(6);
        let found = check_offline_and_streamed(seed, &events, &spec, holding, &mut random);
        counts[found.map_or(2, usize::from)] += 1;
    }
    println!("{counts:?}");
    let [invalid, valid, undecided] = counts;
    assert!(invalid > 100 * undecided && valid > 100 * undecided, "{counts:?}");
}

#[test]
#[ignore = "second tier"]
fn agree_streams_of_registers_with_failed_cas() {
    agree_unsimulated(failed_cas);
}

#[test]
#[ignore = "second tier"]
fn agree_streams_of_mixed_cas() {
    agree_unsimulated(mixed_cas);
}

#[test]
#[ignore = "second tier"]
fn agree_streams_of_mixed_dequeues() {
    agree_unsimulated(mixed_dequeues);
}

#[test]
#[ignore = "second tier"]
fn agree_streams_of_indeterminate_dequeues() {
    agree_unsimulated(unknown_dequeues);
}

#[test]
#[ignore = "second tier"]
fn agree_streams_of_other_models() {
    for kind in ModelKind::ALL.into_iter().filter(|&kind| kind != ModelKind::CasRegister) {
        agree(kind, 10, [0, 10, 30]);
    }
}

#[test]
#[ignore = "second tier"]
fn agree_long_streams_of_other_models() {
    for kind in ModelKind::ALL.into_iter().filter(|&kind| kind != ModelKind::CasRegister) {
        agree(kind, 40, [0, 3, 10]);
    }
}

#[test]
fn a_retired_key_is_freed_and_rejects_operations() {
    let event = |line, process, kind, value: Value| Event {
        line,
        process,
        kind,
        f: "write".into(),
        key: Some("k".into()),
        value,
        failure: None,
    };
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let mut stream = StreamChecker::new(spec, Budget::unlimited());
    stream.push(event(1, 0, EventKind::Invoke, 1.into())).unwrap();
    stream.retire(&Some("k".into())).unwrap();
    assert_eq!(stream.live_keys(), 1, "an operation is open");
    stream.push(event(2, 0, EventKind::Ok, 1.into())).unwrap();
    assert_eq!(stream.live_keys(), 0);
    let error = stream.push(event(3, 0, EventKind::Invoke, 2.into())).unwrap_err();
    assert_eq!(
        error.to_string(),
        "line 3: process 0 invokes write on key \"k\", which was retired before"
    );
}

/// Streams a long valid history, and asserts that the buffer never holds more than `limit(n)`
/// operations, where `n` is the number of indeterminate operations so far.
fn assert_buffer_bounded(shape: Shape, random: &mut Random, limit: impl Fn(usize) -> usize) {
    let spec = ModelSpec::natural(shape.kind);
    let events = linearizable(&spec, shape, random);
    let mut stream = StreamChecker::new(spec, Budget::unlimited());
    let mut unknown = 0;
    for event in &events {
        stream.push(event.clone()).unwrap();
        unknown += usize::from(event.kind == EventKind::Info);
        let (held, limit) = (stream.operations_held(), limit(unknown));
        assert!(held <= limit, "{shape:?}: {held} operations, not {limit}");
    }
    std::assert_matches!(stream.finish().unwrap(), Verdict::Valid(_), "{shape:?}");
}

/// A register's buffer is independent of the history's length: at most 512 operations, plus 100 per
/// process and 3 per indeterminate operation.
#[test]
fn a_register_stream_has_a_bounded_buffer() {
    for seed in 0..histories_wanted(2_000) as u64 / 300 {
        let mut random = Random::new(seed ^ 0xb0_0d);
        let processes = [1, 5, 10, 20, 50][random.below(5)];
        let shape = Shape {
            kind: ModelKind::CasRegister,
            operations: 20_000,
            processes,
            values: 0,
            keys: 1,
            unknown: [0, 1, 5][random.below(3)],
            failed: 5,
            overlap: [20, 40, 70][random.below(3)],
            crash: 0,
        };
        assert_buffer_bounded(shape, &mut random, |unknown| 512 + 100 * processes + 3 * unknown);
    }
}

/// The other models, and a register with repeated values, buffer at most 4,096 operations.
#[test]
#[ignore = "second tier"]
fn streams_of_all_models_have_bounded_buffers() {
    for (kind, values, unknown) in [
        (ModelKind::CasRegister, 5, 0),
        (ModelKind::MultiRegister, 0, 0),
        (ModelKind::KvAppend, 0, 1),
        (ModelKind::Mutex, 0, 1),
        (ModelKind::Set, 0, 1),
        (ModelKind::Counter, 0, 1),
        (ModelKind::Queue, 0, 1),
        (ModelKind::Log, 0, 1),
    ] {
        let shape = Shape {
            kind,
            operations: 12_000,
            processes: 5,
            values,
            keys: 1,
            unknown,
            failed: 5,
            overlap: 40,
            crash: 0,
        };
        assert_buffer_bounded(shape, &mut Random::new(11), |_| 4_096);
    }
}

/// With repeated values on one long-lived key, an indeterminate write may explain any later read.
#[test]
fn indeterminate_operations_do_not_pin_a_register_with_repeated_values() {
    let mut events = plain(ModelKind::CasRegister, 12_000, 5, 0, 5);
    let ends = events.iter_mut().filter(|event| event.kind == EventKind::Ok);
    ends.step_by(1_000).for_each(|event| event.kind = EventKind::Info);
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let mut stream = StreamChecker::new(spec, Budget::unlimited());
    for event in events {
        stream.push(event).unwrap();
        assert!(stream.operations_held() <= 1_024, "{}", stream.operations_held());
    }
    std::assert_matches!(stream.finish().unwrap(), Verdict::Valid(_));
}

/// The order of equal values is ambiguous, but an empty queue has only one state.
#[test]
fn a_queue_with_duplicates_is_settled_when_empty() {
    let mut stream = StreamChecker::new(ModelSpec::natural(ModelKind::Queue), Budget::unlimited());
    let mut line = 0;
    let mut push = |process: i64, kind: EventKind, f: &str, value: Value| {
        line += 1;
        let f = f.into();
        stream.push(Event { line, process, kind, f, key: None, value, failure: None }).unwrap();
        assert!(stream.operations_held() <= 4_096, "line {line}");
    };
    for round in 0..3_000 {
        let job = Value::from(round % 3);
        // Two concurrent enqueues of one value, then two concurrent dequeues.
        for (kind, f, answer) in [
            (EventKind::Invoke, "enqueue", &job),
            (EventKind::Ok, "enqueue", &job),
            (EventKind::Invoke, "dequeue", &Value::Null),
            (EventKind::Ok, "dequeue", &job),
        ] {
            push(0, kind, f, answer.clone());
            push(1, kind, f, answer.clone());
        }
    }
    std::assert_matches!(stream.finish().unwrap(), Verdict::Valid(_));
}

/// Idle keys must be settled, because a history does not mark a key's last use and most keys never
/// fill a buffer.
#[test]
fn idle_keys_keep_only_their_last_value() {
    const KEYS: i64 = 150;
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let events = plain(ModelKind::CasRegister, 300, 5, 0, 0);
    let of_key = |key: i64| {
        let at = key as u64 * events.len() as u64;
        events.iter().map(move |event| Event {
            line: at + event.line,
            key: Some(key.into()),
            ..event.clone()
        })
    };
    let push_all = |budget: Budget<'static>, held_max: usize| {
        let mut stream = StreamChecker::new(spec.clone(), budget);
        for event in (0..KEYS).flat_map(of_key) {
            stream.push(event).unwrap();
            assert!(stream.operations_held() <= held_max, "{}", stream.operations_held());
        }
        stream.finish().unwrap()
    };
    // The limit allows for the buffers of keys that are not yet idle, plus a few operations per
    // key.
    let verdict = push_all(Budget::unlimited(), 10_000 + 5 * KEYS as usize);
    std::assert_matches!(verdict, Verdict::Valid(_), "{verdict:?}");
    // Keys whose buffer never fills also count towards the budget.
    match push_all(Budget { should_stop: &|| false, bytes_max: 100_000 }, usize::MAX) {
        Verdict::Unknown(unknown) => {
            assert_eq!(unknown.exhausted, Exhausted::Bytes);
            assert_eq!(unknown.undecided_keys + unknown.decided.keys, KEYS as u64);
            assert!(unknown.undecided.iter().all(|key| key.operations == 300));
            assert_eq!(unknown.decided.operations, 300 * unknown.decided.keys);
        }
        other => panic!("{other:?}"),
    }
}
