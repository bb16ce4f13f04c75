//! Differential tests: against the brute-force oracle on small random histories, and between
//! methods on longer ones.
//!
//! `WHITEWATER_HISTORIES` sets the number of histories per model:
//! `WHITEWATER_HISTORIES=1000000 cargo test --release -p whitewater-checker --test suite agree_ -- --include-ignored`.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering};

use crate::support::crowd::{Crowd, Load};
use crate::support::generate::{Shape, initial, linearizable, mutate};
use crate::support::random::Random;
use crate::support::unsimulated::{failed_cas, unknown_dequeues};
use crate::support::{build, histories_wanted, oracle, plain, show};

use checker::budget::{Budget, Exhausted};
use checker::history::{Event, EventKind, History};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::{Linearization, Method, Verdict};
use checker::verify::{Verification, verify_linearization, verify_violation};

/// The method sets to test: all methods, and each one alone. Each is tested with and without
/// requesting linearizations, since a check without them takes different fast paths.
fn choices() -> Vec<(Vec<Method>, bool)> {
    let alone = Method::ALL.iter().map(|&method| vec![method]);
    let choices = std::iter::once(Method::ALL.to_vec()).chain(alone);
    choices.flat_map(|methods| [(methods.clone(), true), (methods, false)]).collect()
}

/// A small random history, its model, and whether it was mutated.
fn small(kind: ModelKind, random: &mut Random) -> (ModelSpec, Vec<Event>, bool) {
    let spec = initial(kind, random);
    let shape = Shape {
        kind,
        operations: 2 + random.below(6),
        processes: 1 + random.below(6),
        values: [0, 0, 1, 2, 3][random.below(5)],
        keys: random.below(3),
        unknown: [0, 15, 50][random.below(3)],
        failed: [0, 20][random.below(2)],
        overlap: [20, 40, 70][random.below(3)],
        crash: [0, 0, 5][random.below(3)],
    };
    let mut events = linearizable(&spec, shape, random);
    let mutations = [0, 1, 3, random.below(12)][random.below(4)];
    for _ in 0..mutations {
        mutate(&mut events, random);
    }
    (spec, events, mutations > 0)
}

/// Checks a history, and returns the linearizations if the choice asks for them.
fn judge(
    history: &History,
    spec: &ModelSpec,
    (methods, ordered): &(Vec<Method>, bool),
    budget: &Budget<'_>,
) -> (Verdict, Option<Vec<Linearization>>) {
    if !ordered {
        return (checker::check_with(history, spec, methods, budget).unwrap(), None);
    }
    let mut orders = Vec::new();
    let mut sink = |linearization| orders.push(linearization);
    let verdict = checker::linearize(history, spec, methods, budget, &mut sink).unwrap();
    (verdict, Some(orders))
}

/// Describes the error in a verdict, if there is one.
fn wrong(
    history: &History,
    spec: &ModelSpec,
    methods: &[Method],
    verdict: &Verdict,
    orders: Option<&[Linearization]>,
    expected: bool,
) -> Option<String> {
    let operations = history.operations();
    match (verdict, expected) {
        (Verdict::Valid(_), true) => {
            let orders = orders?;
            let error = verify_linearization(history, spec, orders).err();
            error
                .map(|error| format!("the verifier: {error}; {orders:?}"))
                .or_else(|| oracle::linearization_flaw(operations, spec, orders))
        }
        // A history may be left undecided only if `Method::Search` is disabled.
        (Verdict::Unknown(unknown), _) => (unknown.exhausted != Exhausted::Methods
            || methods.contains(&Method::Search))
        .then(|| format!("it was left open: {unknown:?}")),
        (Verdict::Violation(violation), false) => {
            let verification = verify_violation(history, spec, violation);
            let error = (verification != Ok(Verification::Confirmed))
                .then(|| format!("the verifier: {verification:?}; {violation:#?}"));
            error.or_else(|| {
                let nothing = oracle::counterexample_flaw(operations, spec, violation)?;
                Some(format!("the counterexample: {nothing}; {violation:#?}"))
            })
        }
        _ => Some(format!("{verdict:#?}")),
    }
}

/// Compares every choice of methods with the oracle. Both verdicts must be frequent, or the test
/// would be vacuous.
fn agree(kind: ModelKind) {
    agree_on(kind, |random| small(kind, random));
}

fn agree_on(kind: ModelKind, make: impl Fn(&mut Random) -> (ModelSpec, Vec<Event>, bool)) {
    let choices = choices();
    let (mut valid, mut invalid) = (0, 0);
    let mut decided: BTreeMap<Method, usize> = BTreeMap::new();
    for seed in 0..histories_wanted(2_000) as u64 {
        let mut random = Random::new(seed.wrapping_mul(8).wrapping_add(kind as u64));
        let (spec, events, changed) = make(&mut random);
        let history = build(&events);
        let expected = oracle::linearizable(history.operations(), &spec);
        let about = || format!("{kind} seed {seed}, from {:?}\n{}", spec.init, show(&events));
        assert!(expected || changed, "the simulation is wrong: {}", about());
        *if expected { &mut valid } else { &mut invalid } += 1;
        for choice in &choices {
            let (methods, ordered) = choice;
            let (verdict, orders) = judge(&history, &spec, choice, &Budget::unlimited());
            let wrong = wrong(&history, &spec, methods, &verdict, orders.as_deref(), expected);
            if let Some(wrong) = wrong {
                panic!(
                    "linearizable is {expected}, by {methods:?}, ordered {ordered}: {wrong}\n{}",
                    about()
                );
            }
            if let ([method], false) = (&methods[..], matches!(verdict, Verdict::Unknown(_))) {
                *decided.entry(*method).or_default() += 1;
            }
        }
    }
    println!("{kind}: {valid} valid, {invalid} not; decided alone by {decided:?}");
    let least = (valid + invalid) / 25;
    assert!(valid > least && invalid > least, "{valid} valid, {invalid} not: too one-sided");
}

#[test]
fn agree_cas_register() {
    agree(ModelKind::CasRegister);
}

#[test]
fn agree_cas_register_with_failed_cas() {
    agree_on(ModelKind::CasRegister, |random| {
        let (spec, events) = failed_cas(7, random);
        (spec, events, true)
    });
}

#[test]
#[ignore = "second tier"]
fn agree_multi_register() {
    agree(ModelKind::MultiRegister);
}

#[test]
fn agree_kv_append() {
    agree(ModelKind::KvAppend);
}

#[test]
fn agree_mutex() {
    agree(ModelKind::Mutex);
}

#[test]
fn agree_set() {
    agree(ModelKind::Set);
}

#[test]
fn agree_counter() {
    agree(ModelKind::Counter);
}

/// Compares with the oracle on histories of saturated clients, in which some reads are off by one
/// unit or element. If `is_complete`, each history must be decided without the general search.
fn agree_on_load(load: Load, is_complete: bool) {
    // Appends do not commute, so the oracle is slower on them.
    let operations = if matches!(load, Load::Log | Load::KvAppend) { 6 } else { 8 };
    let crowd = Crowd { load, operations, clients: 0, read_every: 3, timeouts: 15 };
    agree_on(crowd.kind(), |random| {
        let mut events = Crowd { clients: 2 + random.below(4), ..crowd }.events(random);
        for event in events.iter_mut().filter(|event| &*event.f == "read") {
            match &event.value {
                _ if random.chance(80) => {}
                Value::Int(sum) => event.value = (sum + [-1, 1][random.below(2)]).into(),
                Value::List(items) => {
                    let toggled = Value::Int(random.below(4) as i64);
                    let others = items.iter().filter(|item| **item != toggled).cloned();
                    let added = (!items.contains(&toggled)).then(|| toggled.clone());
                    event.value = Value::list(others.chain(added));
                }
                _ => {}
            }
        }
        (0..random.below(4)).for_each(|_| mutate(&mut events, random));
        let spec = ModelSpec::natural(crowd.kind());
        let alone = (vec![Method::UniqueValues], false);
        let (verdict, _) = judge(&build(&events), &spec, &alone, &Budget::unlimited());
        assert!(!is_complete || !matches!(verdict, Verdict::Unknown(_)), "{}", show(&events));
        (spec, events, true)
    });
}

#[test]
#[ignore = "second tier"]
fn agree_counters_of_busy_clients() {
    agree_on_load(Load::Counter(1, 1), true);
    agree_on_load(Load::Counter(-3, 3), false);
}

#[test]
#[ignore = "second tier"]
fn agree_sets_of_busy_clients() {
    agree_on_load(Load::GrowOnly, true);
    agree_on_load(Load::Set(&["add", "add", "contains"], 3), true);
    agree_on_load(Load::Set(&["add", "remove"], 2), false);
}

#[test]
#[ignore = "second tier"]
fn agree_appends_of_busy_clients() {
    agree_on_load(Load::Log, true);
    agree_on_load(Load::KvAppend, true);
}

#[test]
fn agree_queue() {
    agree(ModelKind::Queue);
}

#[test]
fn agree_queue_with_indeterminate_dequeues() {
    agree_on(ModelKind::Queue, |random| {
        let (spec, events) = unknown_dequeues(7, random);
        (spec, events, true)
    });
}

#[test]
#[ignore = "second tier"]
fn agree_log() {
    agree(ModelKind::Log);
}

/// On histories too long for the oracle, the methods must agree and their evidence must verify.
/// Results that exhaust the budget are skipped.
#[test]
fn agree_on_longer_histories() {
    let (mut compared, mut violations) = (0, 0);
    let wanted = histories_wanted(2_000) as u64 / 20;
    for seed in 0..wanted {
        let mut random = Random::new(seed ^ 0x10_96e5);
        let kind = ModelKind::ALL[random.below(ModelKind::ALL.len())];
        let spec = initial(kind, &mut random);
        let shape = Shape {
            kind,
            operations: 10 + random.below(190),
            processes: 2 + random.below(6),
            values: [0, 0, 3, 10][random.below(4)],
            keys: random.below(3),
            unknown: [0, 2, 10][random.below(3)],
            failed: [0, 10][random.below(2)],
            overlap: [20, 40, 60][random.below(3)],
            crash: [0, 1][random.below(2)],
        };
        let mut events = linearizable(&spec, shape, &mut random);
        let mutations = random.below(3);
        for _ in 0..mutations {
            mutate(&mut events, &mut random);
        }
        let history = build(&events);
        let mut first: Option<(bool, (Vec<Method>, bool))> = None;
        for methods in choices() {
            let polls = AtomicUsize::new(0);
            let stop = || polls.fetch_add(1, Ordering::Relaxed) > 4;
            let budget = Budget { should_stop: &stop, bytes_max: 64 << 20 };
            let (verdict, orders) = judge(&history, &spec, &methods, &budget);
            let about = || format!("seed {seed}, {kind} from {:?}\n{}", spec.init, show(&events));
            let valid = match &verdict {
                Verdict::Unknown(_) => continue,
                Verdict::Valid(_) => {
                    let wrong = orders.and_then(|orders| {
                        oracle::linearization_flaw(history.operations(), &spec, &orders)
                    });
                    assert_eq!(wrong, None, "{methods:?}: {}", about());
                    true
                }
                Verdict::Violation(violation) => {
                    let verification = verify_violation(&history, &spec, violation);
                    assert!(
                        verification.is_ok(),
                        "{methods:?}: {verification:?}{violation:#?} {}",
                        about()
                    );
                    violations += 1;
                    false
                }
            };
            assert!(valid || mutations > 0, "{methods:?} rejects a valid history: {}", about());
            match &first {
                Some((known, by)) => {
                    assert_eq!(valid, *known, "{methods:?} against {by:?}: {}", about());
                    compared += 1;
                }
                None => first = Some((valid, methods)),
            }
        }
    }
    println!("{compared} verdicts compared, {violations} violations");
    assert!(compared > wanted / 2 && violations > 0, "too few comparisons");
}

/// A hard history for the search: many concurrent adds, so that each read is a subset-sum problem.
fn hard(keys: usize) -> Vec<Event> {
    plain(ModelKind::Counter, 4_000, 30, keys, 400)
}

#[test]
fn an_exhausted_budget_gives_unknown_with_its_cause() {
    let history = build(&hard(2));
    let spec = ModelSpec::natural(ModelKind::Counter);
    let polls = AtomicUsize::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > 20;
    let by_time = Budget { should_stop: &stop, bytes_max: u64::MAX };
    let by_bytes = Budget { should_stop: &|| false, bytes_max: 1 << 18 };
    for (budget, expected) in [(by_time, Exhausted::Stopped), (by_bytes, Exhausted::Bytes)] {
        match checker::check_with(&history, &spec, &[Method::Search], &budget).unwrap() {
            Verdict::Unknown(unknown) => {
                assert_eq!(unknown.exhausted, expected);
                assert_eq!(unknown.undecided_keys + unknown.decided.keys, 2);
                assert_eq!(unknown.undecided.len() as u64, unknown.undecided_keys);
                let open: u64 = unknown.undecided.iter().map(|key| key.operations).sum();
                assert_eq!(unknown.decided.operations + open, 4_000);
            }
            other => panic!("{other:?} within {expected:?}"),
        }
    }
}

#[test]
fn violation_outranks_unknown() {
    let mut events = hard(1);
    // This key comes first, so that a single thread checks it before the budget runs out.
    for (place, kind, value) in [(0, EventKind::Invoke, Value::Null), (1, EventKind::Ok, 5.into())]
    {
        let event = Event {
            line: 1,
            process: 1_000_000,
            kind,
            f: "read".into(),
            key: Some("other".into()),
            value,
            failure: None,
        };
        events.insert(place, event);
    }
    let polls = AtomicUsize::new(0);
    let stop = || polls.fetch_add(1, Ordering::Relaxed) > 50;
    let budget = Budget { should_stop: &stop, bytes_max: u64::MAX };
    let spec = ModelSpec::natural(ModelKind::Counter);
    match checker::check(&build(&events), &spec, &budget).unwrap() {
        Verdict::Violation(violation) => assert_eq!(violation.key, Some("other".into())),
        other => panic!("{other:?}"),
    }
}
