//! Random histories for differential testing against another checker.

use std::io::{BufWriter, Write};
use std::sync::atomic::{AtomicUsize, Ordering};

use checker::budget::Budget;
use checker::history::{Event, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::Verdict;

use crate::generate::{Shape, initial, linearizable, mutate};
use crate::random::Random;

/// The number of budget polls after which a history counts as undecided.
const POLLS_MAX: usize = 400;

/// Writes histories of 10 to 200 operations to standard output. Each has a header line with its
/// number, model, initial state and this checker's verdict.
pub fn write_histories(
    kind: ModelKind,
    histories: u64,
    seed: u64,
) -> Result<(), Box<dyn std::error::Error>> {
    let mut out = BufWriter::new(std::io::stdout().lock());
    for number in 0..histories {
        let mut random = Random::new(seed.wrapping_mul(0x9e37_79b9).wrapping_add(number));
        let (spec, events) = history(kind, &mut random);
        let mut builder = HistoryBuilder::new();
        for event in &events {
            builder.push(event.clone())?;
        }
        let polls = AtomicUsize::new(0);
        let stop = || polls.fetch_add(1, Ordering::Relaxed) > POLLS_MAX;
        let budget = Budget { should_stop: &stop, bytes_max: 1 << 30 };
        let verdict = match checker::check(&builder.finish(), &spec, &budget)? {
            Verdict::Valid(_) => "valid",
            Verdict::Violation(_) => "invalid",
            Verdict::Unknown(_) => "unknown",
        };
        let init = spec.init.unwrap_or(Value::Null);
        writeln!(
            out,
            "{{\"history\":{number},\"model\":\"{kind}\",\"init\":{init},\"verdict\":\"{verdict}\"}}"
        )?;
        for (index, event) in events.iter().enumerate() {
            write_event(&mut out, index, event)?;
        }
    }
    out.flush()?;
    Ok(())
}

fn history(kind: ModelKind, random: &mut Random) -> (ModelSpec, Vec<Event>) {
    let spec = initial(kind, random);
    let shape = Shape {
        kind,
        operations: 10 + random.below(191),
        processes: 1 + random.below(8),
        values: [0, 0, 2, 5, 20][random.below(5)],
        keys: [0, 1, 3][random.below(3)],
        unknown: [0, 2, 8][random.below(3)],
        failed: [0, 10][random.below(2)],
        overlap: [20, 40, 60][random.below(3)],
        crash: [0, 1][random.below(2)],
    };
    let mut events = linearizable(&spec, shape, random);
    for _ in 0..[0, 1, 3][random.below(3)] {
        mutate(&mut events, random);
    }
    (spec, events)
}

fn write_event(out: &mut impl Write, index: usize, event: &Event) -> std::io::Result<()> {
    let (process, kind, f) = (event.process, event.kind.name(), &event.f);
    // Events of one line share their time.
    let time = event.line;
    write!(
        out,
        "{{\"index\":{index},\"time\":{time},\"process\":{process},\"type\":\"{kind}\",\"f\":\"{f}\""
    )?;
    if let Some(key) = &event.key {
        write!(out, ",\"key\":{key}")?;
    }
    write!(out, ",\"value\":{}", event.value)?;
    if let Some(failure) = event.failure {
        write!(out, ",\"error\":\"{}\"", failure.name())?;
    }
    writeln!(out, "}}")
}
