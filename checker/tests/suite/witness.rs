//! Claimed linearization orders: a correct claim proves a key linearizable, and a wrong claim does
//! not change the verdict.

use crate::support::generate::{Shape, initial, linearizable, mutate};
use crate::support::random::Random;
use crate::support::{build, histories_wanted, show};

use checker::budget::Budget;
use checker::model::ModelKind;
use checker::verdict::{Method, Verdict};

#[test]
fn agree_with_claimed_orders() {
    let (mut witnessed, mut refused) = (0, 0);
    for seed in 0..histories_wanted(2_000) as u64 {
        let mut random = Random::new(seed ^ 0xc1a1);
        let kind = ModelKind::ALL[random.below(ModelKind::ALL.len())];
        let spec = initial(kind, &mut random);
        let shape = Shape {
            kind,
            operations: 2 + random.below(10),
            processes: 1 + random.below(6),
            values: random.below(4),
            keys: random.below(3),
            unknown: [0, 15, 50][random.below(3)],
            failed: [0, 20][random.below(2)],
            overlap: [20, 40, 70][random.below(3)],
            crash: [0, 5][random.below(2)],
        };
        let mut events = linearizable(&spec, shape, &mut random);
        for _ in 0..random.below(4) {
            mutate(&mut events, &mut random);
        }
        let history = build(&events);
        let mut orders = Vec::new();
        let mut sink = |linearization| orders.push(linearization);
        let budget = Budget::unlimited();
        let plain = checker::linearize(&history, &spec, &Method::ALL, &budget, &mut sink).unwrap();
        // Claims are correct, or have swapped, missing, duplicate or out-of-range entries. An
        // invalid history gets an arbitrary claim.
        let mut claimed: Vec<u32> = orders.iter().flat_map(|found| found.order.clone()).collect();
        if orders.is_empty() {
            claimed = (0..history.operations().len() as u32).collect();
        }
        let right = matches!(plain, Verdict::Valid(_)) && random.chance(40);
        if !right && !claimed.is_empty() {
            for _ in 0..random.below(4) {
                let (one, two) = (random.below(claimed.len()), random.below(claimed.len()));
                claimed.swap(one, two);
            }
            match random.below(4) {
                0 => drop(claimed.remove(random.below(claimed.len()))),
                1 => claimed.push(claimed[random.below(claimed.len())]),
                2 => claimed.extend([0, u32::MAX, history.operations().len() as u32]),
                _ => {}
            }
        }
        // Many invalid histories have a legal order that contradicts real time; it must be
        // rejected.
        let forbidden = if orders.is_empty() { 12 } else { 0 };
        for _ in 0..forbidden {
            for place in (1..claimed.len()).rev() {
                claimed.swap(place, random.below(place + 1));
            }
            let found = checker::check_witnessed(&history, &spec, &claimed, &budget).unwrap();
            assert!(!matches!(found, Verdict::Valid(_)), "{claimed:?} taken: {}", show(&events));
        }
        let found = checker::check_witnessed(&history, &spec, &claimed, &budget).unwrap();
        let about = || format!("seed {seed}, {kind} from {:?}\n{}", spec.init, show(&events));
        match (&plain, &found) {
            (Verdict::Valid(one), Verdict::Valid(two)) => {
                let by_witness = two.methods.get(&Method::Witness).copied().unwrap_or(0);
                assert!(
                    !right || by_witness == one.keys,
                    "a right claim is not taken: {}",
                    about()
                );
                witnessed += by_witness;
            }
            (Verdict::Violation(_), Verdict::Violation(_)) => refused += 1,
            _ => panic!("{plain:?} against {found:?}, claimed {claimed:?}: {}", about()),
        }
    }
    println!("{witnessed} keys by a claimed order, {refused} violations whatever was claimed");
    assert!(witnessed > 0 && refused > 0);
}
