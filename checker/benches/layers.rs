//! Regression benchmarks of each algorithm, on histories that take seconds:
//! `cargo bench -p whitewater-checker [-- PART-OF-A-NAME...]`. The rows of [`scaling`] take minutes.
//!
//! `peers/porcupine/compare.sh` compares the checker with Porcupine.

#[path = "../tests/suite/support/crowd.rs"]
mod crowd;
#[path = "../tests/suite/support/generate.rs"]
mod generate;
#[path = "../tests/suite/support/random.rs"]
mod random;
mod scaling;

use std::hint::black_box;
use std::time::{Duration, Instant};

use checker::budget::Budget;
use checker::history::{Event, History, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::verdict::{Method, Verdict};
use checker::verify::{verify_linearization, verify_violation};

use crowd::{Crowd, Load, corrupt_last_read};
use generate::{Shape, initial, linearizable, mutate};
use random::Random;

const PLAIN: Shape = Shape {
    kind: ModelKind::CasRegister,
    operations: 10_000,
    processes: 5,
    values: 0,
    keys: 0,
    unknown: 0,
    failed: 0,
    overlap: 40,
    crash: 0,
};

fn events(shape: Shape) -> Vec<Event> {
    linearizable(&ModelSpec::natural(shape.kind), shape, &mut Random::new(1))
}

fn build(events: &[Event]) -> History {
    let mut builder = HistoryBuilder::new();
    for event in events {
        builder.push(event.clone()).expect("the simulation makes histories");
    }
    builder.finish()
}

fn is_valid(history: &History, spec: &ModelSpec, methods: &[Method]) -> bool {
    let verdict = checker::check_with(history, spec, methods, &Budget::unlimited());
    matches!(verdict, Ok(Verdict::Valid(_)))
}

/// Each benchmark is repeated for this long, and at least [`SAMPLES_MIN`] times.
const DURATION: Duration = Duration::from_secs(1);
const SAMPLES_MIN: usize = 5;

fn is_selected(name: &str) -> bool {
    let mut parts = std::env::args().skip(1).filter(|it| !it.starts_with('-')).peekable();
    parts.peek().is_none() || parts.any(|part| name.contains(&part))
}

/// Times `run`, if the command line selects it. `prepare` builds its input and is not timed.
fn measure<I, O>(name: &str, mut prepare: impl FnMut() -> I, mut run: impl FnMut(I) -> O) {
    if !is_selected(name) {
        return;
    }
    let mut samples: Vec<Duration> = Vec::new();
    let started = Instant::now();
    while samples.len() < SAMPLES_MIN || started.elapsed() < DURATION {
        let input = prepare();
        let start = Instant::now();
        let output = black_box(run(input));
        samples.push(start.elapsed());
        drop(output);
    }
    samples.sort_unstable();
    let (median, best) = (samples[samples.len() / 2], samples[0]);
    println!("{name:36} median {median:>9.2?}  best {best:>9.2?}  {} runs", samples.len());
}

/// Times each algorithm on a history that it can decide.
fn layers() {
    let every = &Method::ALL[..];
    let search = &[Method::Search][..];
    let cases: [(&str, &[Method], Shape); 9] = [
        ("unique", every, PLAIN),
        ("unique-50-clients", every, Shape { processes: 50, ..PLAIN }),
        ("cas-unknown", every, Shape { unknown: 1, failed: 1, ..PLAIN }),
        ("many-keys", every, Shape { keys: 100, ..PLAIN }),
        ("search-window", search, Shape { operations: 2_000, ..PLAIN }),
        ("search-few-values", search, Shape { operations: 2_000, values: 5, ..PLAIN }),
        ("queue", every, Shape { kind: ModelKind::Queue, operations: 300, ..PLAIN }),
        ("set", every, Shape { kind: ModelKind::Set, operations: 500, values: 20, ..PLAIN }),
        ("kv-append", every, Shape { kind: ModelKind::KvAppend, operations: 300, ..PLAIN }),
    ];
    for (name, methods, shape) in cases {
        let (spec, history) = (ModelSpec::natural(shape.kind), build(&events(shape)));
        assert!(is_valid(&history, &spec, methods), "{name}");
        measure(&format!("layer/{name}"), || &history, |history| is_valid(history, &spec, methods));
    }
}

/// Times the stream checker.
fn stream() {
    let shapes = [
        ("unique", PLAIN),
        ("cas-unknown", Shape { unknown: 1, ..PLAIN }),
        ("many-keys", Shape { keys: 100, ..PLAIN }),
    ];
    for (name, shape) in shapes {
        let (spec, events) = (ModelSpec::natural(shape.kind), events(shape));
        measure(
            &format!("stream/{name}"),
            || events.clone(),
            |events| {
                let mut stream = StreamChecker::new(spec.clone(), Budget::unlimited());
                for event in events {
                    stream.push(event).expect("the simulation makes histories");
                }
                stream.finish()
            },
        );
    }
}

/// The interval between reads of a growing collection.
const RARELY: usize = 2_000;
/// The name, the load and the interval between reads of each benchmark in `crowds`.
const CROWDS: [(&str, Load, usize); 7] = [
    ("counter-unit", Load::Counter(1, 1), 3),
    ("counter-1-to-5", Load::Counter(1, 5), 3),
    ("counter-signed", Load::Counter(-5, 5), 3),
    ("set-grow-only", Load::GrowOnly, RARELY),
    ("set-elements", Load::Set(&["add", "remove", "contains"], 1_000), usize::MAX),
    ("log", Load::Log, RARELY),
    ("kv-append", Load::KvAppend, 3),
];

/// Times the stream checker on 100,000 operations of 50 busy clients, with 2% timeouts.
fn crowds() {
    for (name, load, read_every) in CROWDS {
        let crowd = Crowd { load, operations: 100_000, clients: 50, read_every, timeouts: 2 };
        let mut events = crowd.events(&mut Random::new(1));
        for expected in ["valid", "violation"] {
            measure(
                &format!("crowd/{name}/{expected}"),
                || events.clone(),
                |events| {
                    let mut stream =
                        StreamChecker::new(ModelSpec::natural(crowd.kind()), Budget::unlimited());
                    for event in events {
                        stream.push(event).expect("the simulation makes histories");
                    }
                    let found = (stream.finish(), expected);
                    std::assert_matches!(
                        found,
                        (Ok(Verdict::Valid(_)), "valid") | (Ok(Verdict::Violation(_)), "violation")
                    );
                },
            );
            corrupt_last_read(&mut events);
        }
    }
}

/// Times counterexample minimisation and the verifier.
fn answers() {
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let wrong = |values: usize| {
        let shape = Shape { operations: 2_000, values, ..PLAIN };
        (1..100).find_map(|seed| {
            let mut random = Random::new(seed);
            let mut events = linearizable(&spec, shape, &mut random);
            mutate(&mut events, &mut random);
            let history = build(&events);
            match checker::check(&history, &spec, &Budget::unlimited()) {
                Ok(Verdict::Violation(violation)) => Some((history, violation)),
                _ => None,
            }
        })
    };

    for (name, values) in [("violation-unique", 0), ("violation-search", 5)] {
        let (history, violation) = wrong(values).expect("most changes break a history");
        measure(
            &format!("answer/{name}"),
            || &history,
            |history| checker::check(history, &spec, &Budget::unlimited()),
        );
        measure(
            &format!("answer/verify-{name}"),
            || &history,
            |history| verify_violation(history, &spec, &violation),
        );
    }

    let history = build(&events(PLAIN));
    let mut orders = Vec::new();
    let mut sink = |order| orders.push(order);
    let budget = Budget::unlimited();
    let valid = checker::linearize(&history, &spec, &Method::ALL, &budget, &mut sink);
    std::assert_matches!(valid, Ok(Verdict::Valid(_)));
    measure(
        "answer/verify-linearization",
        || &history,
        |history| verify_linearization(history, &spec, &orders),
    );
}

/// Times the history generator, to show that it does not dominate other measurements.
fn generation() {
    measure(
        "generate",
        || Random::new(1),
        |mut random| {
            let spec = initial(ModelKind::CasRegister, &mut random);
            linearizable(&spec, Shape { operations: 1_000, ..PLAIN }, &mut random)
        },
    );
}

fn main() {
    layers();
    stream();
    crowds();
    answers();
    generation();
    scaling::run();
}
