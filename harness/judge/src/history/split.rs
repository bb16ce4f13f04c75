//! Splits the bare history of a run into its workloads, which it recognises by their keys.
//!
//! The parts share neither a key nor a process, so each can be judged alone, whoever wrote the file.

use std::collections::{BTreeMap, HashMap, HashSet};

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::ShouldStop;
use results::history::{HistoryReader, HistorySource};
use workloads::catalogue::{CATALOGUE, key_space};

use super::checker_choice::CheckerChoice;

/// Concurrent workloads all appear within this many invocations.
const SAMPLE: usize = 256;

type Space = (&'static str, u64);

/// The space of a workload whose operations name no key, and its operations besides `read`.
const KEYLESS: Space = ("-", 0);
const KEYLESS_WRITES: [&str; 5] = ["transfer", "echo", "generate", "broadcast", "add"];

/// The evidence that a space is that of `write-verify`.
#[derive(Default)]
struct Shape {
    is_foreign: bool,
    has_final_reads: bool,
}

impl Shape {
    /// The workload writes integers, by which it numbers its keys. Its final reads name their node.
    fn observe(&mut self, event: &Event, (prefix, _): Space, number: u64) {
        let is_own = |value| prefix == "w" || number == 0 || value == number as i64;
        let fits = match (&*event.f, &event.value) {
            ("write", Value::Int(value)) => is_own(*value) && !self.has_final_reads,
            ("read", Value::Text(node)) => {
                self.has_final_reads = true;
                node.starts_with(char::is_alphanumeric)
            }
            (f, value) => f == "read" && *value == Value::Null,
        };
        self.is_foreign |= !fits || !["w", ""].contains(&prefix);
    }
}

/// The events of one workload.
pub struct Workload {
    pub name: String,
    pub source: HistorySource,
    /// Its model, if the operations do not imply it.
    pub model: Option<CheckerChoice>,
}

/// The workloads of a history; `None` if it has only one, whose model can be inferred.
pub fn workloads(source: &HistorySource, should_stop: &ShouldStop) -> Option<Vec<Workload>> {
    if !source.is_lasting() || source.is_sorted_by_time(should_stop) {
        return None;
    }

    let (mut owners, mut shapes) = (HashMap::new(), BTreeMap::<Space, Shape>::new());
    let reader = HistoryReader::open_source(source, should_stop).ok()?;
    let invocations = reader.filter(|it| !it.as_ref().is_ok_and(|it| it.kind != EventKind::Invoke));
    for (count, event) in invocations.enumerate() {
        let event = event.ok()?;
        for (space, number) in keys(&event)? {
            if *owners.entry(event.process).or_insert(space) != space {
                return None;
            }
            // Keyless reads alone may be reads of the other keys.
            if space != KEYLESS || &*event.f != "read" {
                shapes.entry(space).or_default().observe(&event, space, number);
            }
        }
        if count >= SAMPLE && shapes.len() < 2 && shapes.values().all(|it| it.is_foreign) {
            return None;
        }
    }

    let mut parts: BTreeMap<Space, HashSet<i64>> = BTreeMap::new();
    for (process, space) in owners {
        parts.entry(space).or_default().insert(process);
    }

    let workload = |(space, processes): (Space, _)| {
        let shape = shapes.get(&space).filter(|_| space.1 < CATALOGUE.len() as u64)?;
        let name = match space {
            KEYLESS => "without keys".to_owned(),
            ("", offset) => format!("workload {}", offset + 1),
            (prefix, _) => format!("keys {prefix}*"),
        };
        let model =
            (shape.has_final_reads && !shape.is_foreign).then_some(CheckerChoice::WriteVerify);
        Some(Workload { name, source: source.of_processes(processes), model })
    };
    let all: Vec<Workload> = parts.into_iter().map(workload).collect::<Option<_>>()?;
    (all.len() > 1 || all.first()?.model.is_some()).then_some(all)
}

/// The space and number of each key; `None` if no built-in workload has such an operation.
fn keys(event: &Event) -> Option<Vec<(Space, u64)>> {
    match (&event.key, &*event.f) {
        (Some(key), _) => Some(vec![key_space(key)?]),
        (None, "txn") => event
            .value
            .as_list()
            .filter(|it| !it.is_empty())?
            .iter()
            .map(|step| key_space(step.as_list()?.get(1)?))
            .collect(),
        (None, f) => (f == "read" || KEYLESS_WRITES.contains(&f)).then(|| vec![(KEYLESS, 0)]),
    }
}
