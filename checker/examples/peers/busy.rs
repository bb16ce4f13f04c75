//! Times the offline checker on a history of saturated clients, for any model.

use std::time::Duration;

use checker::budget::Budget;
use checker::history::HistoryBuilder;
use checker::model::{ModelKind, ModelSpec};
use checker::verdict::Verdict;

use crate::generate::{Shape, linearizable, mutate};
use crate::random::Random;
use crate::stopwatch::Stopwatch;

/// How long the checker may take.
const TIME_MAX: Duration = Duration::from_secs(10);

/// Checks one key. Each client invokes its next operation at once, and 1% of the operations are
/// indeterminate. There are `values` distinct values (0: all unique) and `changes` random
/// mutations.
pub fn judge(
    kind: ModelKind,
    operations: usize,
    clients: usize,
    values: usize,
    changes: usize,
    seed: u64,
) -> Result<(), Box<dyn std::error::Error>> {
    let spec = ModelSpec::natural(kind);
    let shape = Shape {
        kind,
        operations,
        processes: clients,
        values,
        keys: 0,
        unknown: 1,
        failed: 0,
        overlap: 100,
        crash: 0,
    };

    let mut random = Random::new(seed);
    let mut events = linearizable(&spec, shape, &mut random);
    for _ in 0..changes {
        mutate(&mut events, &mut random);
    }

    let mut builder = HistoryBuilder::new();
    for event in events {
        builder.push(event)?;
    }
    let history = builder.finish();

    let stopwatch = Stopwatch::start();
    let stop = || stopwatch.elapsed() > TIME_MAX;
    let budget = Budget { should_stop: &stop, bytes_max: 4 << 30 };
    let verdict = checker::check(&history, &spec, &budget)?;
    let seconds = stopwatch.elapsed().as_secs_f64();

    let told = match &verdict {
        Verdict::Valid(stats) => format!("valid\t{:?}", stats.methods),
        Verdict::Violation(violation) => {
            format!("invalid\t{} operations by {}", violation.operations.len(), violation.method)
        }
        Verdict::Unknown(unknown) => format!("unknown\t{:?}", unknown.exhausted),
    };
    println!("{kind}\t{operations}\t{clients}\t{values}\t{changes}\t{seed}\t{seconds:.4}\t{told}");
    Ok(())
}
