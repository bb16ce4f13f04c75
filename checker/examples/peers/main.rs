//! Generates histories and times this checker, for comparisons with other checkers. Output is
//! tab-separated.
//!
//! - `peers generate SHAPE OPERATIONS CLIENTS FILE [SEED]` writes a history as JSON Lines. The
//!   module `shapes` lists the shapes.
//! - `peers judge FILE [MODEL [INIT]]` prints the number of operations, the verdict, the duration
//!   of the check in seconds, the peak RSS and the RSS before the check in KiB, and the deciding
//!   methods.
//! - `peers stream FILE` runs the stream checker, and prints the number of operations, the verdict,
//!   the duration, and the peak memory that the checker accounted for.
//! - `peers agree MODEL HISTORIES SEED` writes random histories, each after a line with this
//!   checker's verdict.
//! - `peers busy MODEL OPERATIONS CLIENTS VALUES CHANGES SEED` checks one history of saturated
//!   clients, and prints its parameters, the seconds, the verdict and the method.

mod agree;
mod busy;
mod shapes;
mod stopwatch;

// Reuse the tests' generator, so that other checkers get the same kinds of histories as the tests'
// brute-force oracle.
#[path = "../../tests/suite/support/generate.rs"]
mod generate;
#[path = "../../tests/suite/support/random.rs"]
mod random;

use std::fs::File;
use std::io::{BufRead, BufReader};

use checker::budget::Budget;
use checker::history::{Event, EventKind, Failure, HistoryBuilder};
use checker::model::{ModelKind, ModelSpec};
use checker::stream::StreamChecker;
use checker::value::Value;
use checker::verdict::Verdict;

use stopwatch::Stopwatch;

fn main() -> Result<(), Box<dyn std::error::Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
    match arguments[..] {
        ["generate", shape, operations, clients, file] => {
            shapes::generate(shape, operations.parse()?, clients.parse()?, file, 1)
        }
        ["generate", shape, operations, clients, file, seed] => {
            shapes::generate(shape, operations.parse()?, clients.parse()?, file, seed.parse()?)
        }
        ["judge", file] => judge(file, &ModelSpec::natural(ModelKind::CasRegister)),
        ["judge", file, model] => judge(file, &ModelSpec::natural(model.parse()?)),
        ["judge", file, model, init] => judge(file, &spec(model.parse()?, init)?),
        ["stream", file] => stream(file),
        ["agree", model, histories, seed] => {
            agree::write_histories(model.parse()?, histories.parse()?, seed.parse()?)
        }
        ["busy", model, operations, clients, values, changes, seed] => busy::judge(
            model.parse()?,
            operations.parse()?,
            clients.parse()?,
            values.parse()?,
            changes.parse()?,
            seed.parse()?,
        ),
        _ => Err("usage: peers generate SHAPE OPERATIONS CLIENTS FILE [SEED] | judge FILE [MODEL \
                  [INIT]] | stream FILE | agree MODEL HISTORIES SEED | busy MODEL OPERATIONS CLIENTS \
                  VALUES CHANGES SEED"
            .into()),
    }
}

/// Parses an initial state from an `INDEX.tsv`: `nil`, `empty` or `free` for the default, `x=0,y=0`
/// for registers, and otherwise JSON.
fn spec(kind: ModelKind, init: &str) -> Result<ModelSpec, Box<dyn std::error::Error>> {
    let init = match (kind, init) {
        (_, "nil" | "empty" | "free") => None,
        (ModelKind::MultiRegister, pairs) => {
            let pair = |pair: &str| -> Result<Value, Box<dyn std::error::Error>> {
                let (register, value) = pair.split_once('=').ok_or("registers are x=0,y=0")?;
                Ok(Value::list([register.into(), value.parse::<i64>()?.into()]))
            };
            Some(Value::list(pairs.split(',').map(pair).collect::<Result<Vec<_>, _>>()?))
        }
        (_, json) => Some(value(&serde_json::from_str(json)?)),
    };
    Ok(ModelSpec { kind, init })
}

fn judge(file: &str, spec: &ModelSpec) -> Result<(), Box<dyn std::error::Error>> {
    let mut builder = HistoryBuilder::new();
    read(file, |event| Ok(builder.push(event)?))?;
    let history = builder.finish();
    let before_kib = memory_kib("VmRSS:")?;
    let stopwatch = Stopwatch::start();
    let verdict = checker::check(&history, spec, &Budget::unlimited())?;
    let seconds = stopwatch.elapsed().as_secs_f64();
    let (word, more) = match &verdict {
        Verdict::Valid(stats) => ("valid", format!("{:?}", stats.methods)),
        Verdict::Violation(violation) => {
            ("invalid", format!("{} operations, {}", violation.operations.len(), violation.why))
        }
        Verdict::Unknown(unknown) => ("unknown", format!("{:?}", unknown.exhausted)),
    };
    println!(
        "{}\t{word}\t{seconds:.6}\t{}\t{before_kib}\t{more}",
        history.operations().len(),
        memory_kib("VmHWM:")?
    );
    Ok(())
}

fn stream(file: &str) -> Result<(), Box<dyn std::error::Error>> {
    let mut events = Vec::new();
    read(file, |event| {
        events.push(event);
        Ok(())
    })?;
    let spec = ModelSpec::natural(ModelKind::CasRegister);
    let mut held_max = 0;
    let stopwatch = Stopwatch::start();
    let mut stream = StreamChecker::new(spec, Budget::unlimited());
    for event in events {
        stream.push(event)?;
        held_max = stream.bytes_held().max(held_max);
    }
    let verdict = stream.finish()?;
    let seconds = stopwatch.elapsed().as_secs_f64();
    let (word, operations) = match &verdict {
        Verdict::Valid(stats) => ("valid", stats.operations),
        Verdict::Violation(violation) => ("invalid", violation.stats.operations),
        Verdict::Unknown(unknown) => ("unknown", unknown.decided.operations),
    };
    println!("{operations}\t{word}\t{seconds:.6}\t{held_max} bytes held at most");
    Ok(())
}

fn memory_kib(field: &str) -> Result<u64, Box<dyn std::error::Error>> {
    let status = std::fs::read_to_string("/proc/self/status")?;
    let line = status.lines().find(|line| line.starts_with(field)).ok_or("no such field")?;
    Ok(line.split_whitespace().nth(1).ok_or("no number")?.parse()?)
}

fn read(
    file: &str,
    mut sink: impl FnMut(Event) -> Result<(), Box<dyn std::error::Error>>,
) -> Result<(), Box<dyn std::error::Error>> {
    for (line, text) in BufReader::new(File::open(file)?).lines().enumerate() {
        let json: serde_json::Value = serde_json::from_str(&text?)?;
        let kind = match json["type"].as_str() {
            Some("invoke") => EventKind::Invoke,
            Some("ok") => EventKind::Ok,
            Some("fail") => EventKind::Fail,
            _ => EventKind::Info,
        };
        let name = json["f"].as_str().ok_or("f is no string")?;
        let Some(process) = json["process"].as_i64() else { continue };
        let failure = match json["error"].as_str() {
            Some("precondition-failed") => Some(Failure::PreconditionFailed),
            Some("key-does-not-exist") => Some(Failure::KeyDoesNotExist),
            _ => None,
        };
        sink(Event {
            line: line as u64 + 1,
            process,
            kind,
            f: name.into(),
            key: json.get("key").filter(|key| !key.is_null()).map(value),
            value: value(&json["value"]),
            failure,
        })?;
    }
    Ok(())
}

fn value(json: &serde_json::Value) -> Value {
    match json {
        serde_json::Value::Null => Value::Null,
        serde_json::Value::Bool(truth) => Value::Bool(*truth),
        serde_json::Value::Number(number) => {
            number.as_i64().map_or_else(|| Value::Other(number.to_string().into()), Value::Int)
        }
        serde_json::Value::String(text) => Value::text(text),
        serde_json::Value::Array(items) => Value::list(items.iter().map(value)),
        serde_json::Value::Object(_) => Value::Other(json.to_string().into()),
    }
}
