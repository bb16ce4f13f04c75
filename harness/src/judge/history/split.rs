//! Splits the bare history of a run into its workloads, which it recognises by their keys.
//!
//! The parts share neither a key nor a process, so each can be judged alone, whoever wrote the file.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

use checker::history::{Event, EventKind};
use results::ShouldStop;
use results::history::{HistoryReader, HistorySource};
use workloads::catalogue::key_space;

use super::checker_choice::CheckerChoice;

/// Concurrent workloads all appear within this many invocations.
const SAMPLE: usize = 256;

type Space = (&'static str, u64);

/// The only workload whose reads name no key.
const BANK: Space = ("account", 0);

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

    let mut owners: HashMap<i64, Space> = HashMap::new();
    let (mut spaces, mut verified, mut may_verify) = (BTreeSet::new(), BTreeSet::new(), false);
    let reader = HistoryReader::open_source(source, should_stop).ok()?;
    let invocations = reader.filter(|it| !it.as_ref().is_ok_and(|it| it.kind != EventKind::Invoke));
    for (count, event) in invocations.enumerate() {
        let event = event.ok()?;
        let keys = keys(&event);
        let mut is_owner = |space| *owners.entry(event.process).or_insert(space) == space;
        if keys.is_empty() && (&*event.f != "read" || !is_owner(BANK)) {
            return None;
        }

        for key in keys {
            let (space, number) = key_space(&key).filter(|it| is_owner(it.0))?;
            spaces.insert(space);

            // `write-verify` numbers a key by its value, and a final read names its node.
            may_verify |= space.0 == "w"
                || space.0.is_empty() && number > 50 && event.value.as_int() == Some(number as i64);
            let is_final =
                &*event.f == "read" && event.value.as_text().is_some_and(|it| !it.is_empty());
            verified.extend((is_final && ["w", ""].contains(&space.0)).then_some(space));
        }
        if count == SAMPLE && spaces.len() < 2 && !may_verify {
            return None;
        }
    }

    let mut parts: BTreeMap<Space, HashSet<i64>> = BTreeMap::new();
    for (process, space) in owners {
        parts.entry(*spaces.get(&space)?).or_default().insert(process);
    }

    let workload = |(space @ (prefix, offset), processes): (Space, _)| Workload {
        name: if prefix.is_empty() {
            format!("workload {}", offset + 1)
        } else {
            format!("keys {prefix}*")
        },
        source: source.of_processes(processes),
        model: verified.contains(&space).then_some(CheckerChoice::WriteVerify),
    };
    let is_split = (2..=workloads::catalogue::CATALOGUE.len()).contains(&parts.len());
    (is_split || parts.len() == 1 && !verified.is_empty())
        .then(|| parts.into_iter().map(workload).collect())
}

fn keys(event: &Event) -> Vec<checker::value::Value> {
    let steps = event.value.as_list().into_iter().flatten();
    match (&event.key, &*event.f) {
        (Some(key), _) => vec![key.clone()],
        (None, "transfer") => {
            ["from", "to"].iter().filter_map(|it| event.value.field(it)).collect()
        }
        (None, _) => steps.filter_map(|step| step.as_list()?.get(1).cloned()).collect(),
    }
}
