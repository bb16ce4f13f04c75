//! The CPU time of every model and isolation level at two history lengths, and the ratio: 10 is
//! linear, and 100 is quadratic. Each history is checked as generated, and with a late violation.

mod clients;
mod revisioned;
mod transactions;
mod workloads;

use std::time::{Duration, Instant};

use checker::budget::Budget;
use checker::history::Event;
use checker::model::{ModelKind, ModelSpec};
use checker::value::Value;
use checker::verdict::Verdict;
use checker::{JudgedBy, UnorderedQueue};
use rustix::time::{ClockId, clock_gettime};

use super::crowd::{Crowd, corrupt_last_read};
use super::generate::Shape;
use super::random::Random;
use super::{CROWDS, PLAIN, build, events, is_selected};
use clients::{INDETERMINATE, append};

const LENGTHS: [usize; 2] = [10_000, 100_000];
/// The CPU time after which a check is stopped. Workload checkers and `stream` take no budget, so
/// they cannot be stopped; exceeding the limit only skips their run on the longer history.
const TIME_MAX: Duration = Duration::from_secs(10);
/// A check that finishes sooner than this is repeated until this much time has passed.
const TIME_MIN: Duration = Duration::from_millis(50);
const BYTES_MAX: u64 = 1 << 30;

fn cpu_time() -> Duration {
    let time = clock_gettime(ClockId::ProcessCPUTime);
    Duration::new(time.tv_sec as u64, time.tv_nsec as u32)
}

/// Returns whether a history is valid; `None` if it is undecided.
type Check<'a> = &'a dyn Fn(&[Event], &Budget<'_>) -> Option<bool>;

/// The mean CPU time of a check, and its result.
fn time(events: &[Event], check: Check<'_>) -> (Duration, Option<bool>) {
    let (wall, start, mut runs) = (Instant::now(), cpu_time(), 0);
    // The CPU clock costs a system call, so the wall clock is read first.
    let should_stop = || wall.elapsed() > TIME_MAX && cpu_time() - start > TIME_MAX;
    loop {
        let found = check(events, &Budget { should_stop: &should_stop, bytes_max: BYTES_MAX });
        runs += 1;
        let spent = cpu_time() - start;
        if spent >= TIME_MIN {
            return (spent / runs, found);
        }
    }
}

/// Prints two rows. `generate` takes the length, and whether the history is to be valid.
fn compare(name: &str, generate: &dyn Fn(usize, bool) -> Vec<Event>, check: Check<'_>) {
    for (expected, is_valid) in [("valid", true), ("violation", false)] {
        let name = format!("scaling/{name}/{expected}");
        if !is_selected(&name) {
            continue;
        }
        print!("{name:68}");
        let (mut times, mut note) = (Vec::new(), "");
        for length in LENGTHS {
            let (time, found) = time(&generate(length, is_valid), check);
            assert_ne!(found, Some(!is_valid), "{name}: wrong verdict at {length} operations");
            print!("  {length}: {time:>7.1?}");
            times.push(time);
            if time > TIME_MAX {
                note = "  time limit";
                break;
            } else if found.is_none() {
                note = "  unknown";
            }
        }
        if let [short, long] = times[..] {
            print!("  ratio {:>3.0}", long.div_duration_f64(short));
        }
        println!("{note}");
    }
}

fn linearizable(model: &impl JudgedBy, events: &[Event], budget: &Budget<'_>) -> Option<bool> {
    match checker::check(&build(events), model, budget).expect("the model fits") {
        Verdict::Valid(_) => Some(true),
        Verdict::Violation(_) => Some(false),
        Verdict::Unknown(_) => None,
    }
}

fn object(kind: ModelKind, values: usize, operations: usize, is_valid: bool) -> Vec<Event> {
    let mut events = events(Shape { kind, values, operations, unknown: INDETERMINATE, ..PLAIN });
    let read = |value| Value::list([Value::list(["read".into(), "x".into(), value])]);
    let (call, count) = match kind {
        ModelKind::MultiRegister => (("txn", read(Value::Null), read((-1).into())), 1),
        // Append more successful acquires than the indeterminate releases can explain.
        ModelKind::Mutex => (("acquire", Value::Null, Value::Null), operations / 50),
        ModelKind::Queue => (("dequeue", Value::Null, (-1).into()), 1),
        _ => (("read", Value::Null, (-1).into()), 1),
    };
    if !is_valid {
        append(&mut events, vec![call; count]);
    }
    events
}

fn objects() {
    for (name, kind, values) in [
        ("cas-register", ModelKind::CasRegister, 0),
        ("cas-register-five-values", ModelKind::CasRegister, 5),
        ("multi-register", ModelKind::MultiRegister, 0),
        ("mutex", ModelKind::Mutex, 0),
        ("queue", ModelKind::Queue, 0),
    ] {
        compare(
            &format!("object/{name}"),
            &|length, is_valid| object(kind, values, length, is_valid),
            &|events, budget| linearizable(&ModelSpec::natural(kind), events, budget),
        );
    }

    compare(
        "object/unordered-queue",
        &|length, is_valid| object(ModelKind::Queue, 0, length, is_valid),
        &|events, budget| linearizable(&UnorderedQueue::default(), events, budget),
    );

    for (name, load, read_every) in CROWDS {
        let crowd = |operations: usize| Crowd {
            load,
            operations,
            clients: 10,
            // A fixed number of reads of a growing collection keeps the history's size linear.
            read_every: if read_every == super::RARELY { operations / 50 } else { read_every },
            timeouts: INDETERMINATE,
        };
        let generate = |length, is_valid: bool| {
            let mut events = crowd(length).events(&mut Random::new(1));
            if !is_valid {
                corrupt_last_read(&mut events);
            }
            events
        };

        let spec = ModelSpec::natural(crowd(0).kind());
        compare(&format!("object/{name}"), &generate, &|events, budget| {
            linearizable(&spec, events, budget)
        });
    }
}

pub fn run() {
    objects();
    workloads::run();
    revisioned::run();
    transactions::run();
}
