//! The unordered queue agrees with an oracle that tries every order.

use crate::support::generate::{Shape, initial, linearizable, mutate};
use crate::support::random::Random;
use crate::support::unsimulated::unknown_dequeues;
use crate::support::{build, histories_wanted, show};

use checker::UnorderedQueue;
use checker::budget::Budget;
use checker::history::{Event, Operation, Outcome};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::Verdict;

/// Whether the remaining operations have a legal order on a multiset.
fn explains(operations: &[&Operation], left: &mut [bool], held: &[Value]) -> bool {
    let must = |op: &Operation| matches!(op.outcome, Outcome::Ok(_));
    if operations.iter().zip(&*left).all(|(op, left)| !left || !must(op)) {
        return true;
    }
    for next in 0..operations.len() {
        let operation = operations[next];
        let comes_later = |other: &Operation| {
            must(other) && other.completed.is_some_and(|done| done < operation.invoked)
        };
        if !left[next] || operations.iter().zip(&*left).any(|(op, left)| *left && comes_later(op)) {
            continue;
        }
        let without = |place: usize| [&held[..place], &held[place + 1..]].concat();
        let after: Vec<Vec<Value>> = match (&*operation.f, &operation.outcome) {
            (_, Outcome::Failed(_)) => vec![],
            ("enqueue", _) => vec![[held, std::slice::from_ref(&operation.input)].concat()],
            (_, Outcome::Ok(Value::Null)) if held.is_empty() => vec![vec![]],
            (_, Outcome::Ok(value)) => {
                held.iter().position(|item| item == value).map(without).into_iter().collect()
            }
            (_, Outcome::Unknown) => (0..held.len()).map(without).collect(),
        };
        left[next] = false;
        let is_found = after.iter().any(|held| explains(operations, left, held));
        left[next] = true;
        if is_found {
            return true;
        }
    }
    false
}

fn oracle(operations: &[Operation], spec: &ModelSpec) -> bool {
    let mut keys: Vec<&Option<Value>> = operations.iter().map(|op| &op.key).collect();
    keys.sort();
    keys.dedup();
    let held = spec.init.as_ref().and_then(Value::as_list).unwrap_or_default();
    keys.into_iter().all(|key| {
        let of_key: Vec<&Operation> = operations.iter().filter(|op| op.key == *key).collect();
        explains(&of_key, &mut vec![true; of_key.len()], held)
    })
}

fn agree(make: impl Fn(&mut Random) -> (ModelSpec, Vec<Event>)) {
    let (mut valid, mut invalid, mut open) = (0, 0, 0);
    for seed in 0..histories_wanted(4_000) as u64 {
        let mut random = Random::new(seed);
        let (spec, events) = make(&mut random);
        let history = build(&events);
        let expected = oracle(history.operations(), &spec);
        let model = UnorderedQueue { init: spec.init.clone() };
        let verdict = checker::check(&history, &model, &Budget::unlimited()).unwrap();
        let about =
            || format!("seed {seed}, from {:?}: {verdict:#?}\n{}", spec.init, show(&events));
        match &verdict {
            Verdict::Valid(_) => assert!(expected, "a violation is missed: {}", about()),
            Verdict::Violation(_) => assert!(!expected, "a false violation: {}", about()),
            Verdict::Unknown(_) => {
                let is_unknown_dequeue =
                    |op: &Operation| &*op.f == "dequeue" && op.outcome == Outcome::Unknown;
                assert!(
                    history.operations().iter().any(is_unknown_dequeue),
                    "left open: {}",
                    about()
                );
                open += 1;
            }
        }
        *if expected { &mut valid } else { &mut invalid } += 1;
    }
    println!("{valid} valid, {invalid} not, {open} of them open");
    let all = valid + invalid;
    assert!(valid > all / 25 && invalid > all / 25 && open < all / 3, "too one-sided");
}

#[test]
fn an_unordered_queue_agrees_with_the_oracle() {
    agree(|random| {
        let spec = initial(ModelKind::Queue, random);
        let shape = Shape {
            kind: ModelKind::Queue,
            operations: 2 + random.below(6),
            processes: 1 + random.below(5),
            values: [0, 0, 2, 3][random.below(4)],
            keys: random.below(3),
            unknown: [0, 15, 40][random.below(3)],
            failed: [0, 20][random.below(2)],
            overlap: [20, 40, 70][random.below(3)],
            crash: [0, 0, 5][random.below(3)],
        };
        let mut events = linearizable(&spec, shape, random);
        for _ in 0..random.below(6) {
            mutate(&mut events, random);
        }
        (spec, events)
    });
}

#[test]
fn indeterminate_dequeues_of_an_unordered_queue_agree_with_the_oracle() {
    agree(|random| unknown_dequeues(6, random));
}
