//! Pairs the nemesis events of a standalone history into faults.
//!
//! Jepsen records each action of its nemesis twice, when it begins and when it has ended, and only
//! a convention of names says which action heals which fault. An action with any other name is
//! shown for as long as it took.

use serde_json::Value as Json;

use crate::activity::{FAULTS_MAX, Fault};
use crate::shown::truncate;

const NAME_CHARS: usize = 60;
const DESCRIPTION_CHARS: usize = 200;

/// The faults of the nemesis's records, which have times in microseconds. One that is never healed
/// lasts until `end`.
pub fn faults(records: &[(u64, &Json)], end: u64) -> Vec<Fault> {
    let mut faults: Vec<Fault> = Vec::new();
    // The indexes of the faults that await their heal.
    let mut open: Vec<usize> = Vec::new();
    let mut records = records.iter().copied().peekable();

    while let Some((from, record)) = records.next() {
        let name = name_of(record);
        // Whitewater's own histories say which fault an event belongs to.
        let (own_id, own_op) = (record["value"]["id"].as_u64(), record["value"]["op"].as_str());
        if let Some((id, op)) = own_id.zip(own_op) {
            let injected = faults.iter_mut().rfind(|it| it.id == id);
            match (op, injected) {
                ("inject", _) => {
                    faults.push(fault(id, name, &record["value"]["targets"], from, end))
                }
                ("heal", Some(injected)) => injected.to = from,
                _ => {}
            }
            continue;
        }

        let completion = records.next_if(|(_, next)| name_of(next) == name);
        let (to, result) = completion.unwrap_or((from, record));
        let awaiting = open.len();
        open.retain(|&at| {
            let is_healed = heals(name, &faults[at].name);
            if is_healed {
                faults[at].to = to.max(faults[at].from);
            }
            !is_healed
        });
        if open.len() < awaiting || is_heal(name) {
            continue;
        }

        let value = if result["value"].is_null() { &record["value"] } else { &result["value"] };
        let until = if is_lasting(name) { end } else { to };
        open.extend(is_lasting(name).then_some(faults.len()));
        let effective = result["type"] != "fail";
        faults.push(Fault { effective, ..fault(faults.len() as u64, name, value, from, until) });
    }
    faults.truncate(FAULTS_MAX);
    faults
}

fn name_of(record: &Json) -> &str {
    record["f"].as_str().or(record["op"].as_str()).unwrap_or("nemesis").trim_start_matches(':')
}

fn fault(id: u64, name: &str, value: &Json, from: u64, to: u64) -> Fault {
    let description = match value {
        Json::Null => name.to_owned(),
        _ => format!("{name} {}", value.to_string().replace('"', "")),
    };
    Fault {
        id,
        name: truncate(name, NAME_CHARS).into_owned(),
        targets: Vec::new(),
        description: truncate(&description, DESCRIPTION_CHARS).into_owned(),
        from,
        to: to.max(from),
        effective: true,
        has_lost_writes: false,
        evidence: Vec::new(),
    }
}

/// Splits a name such as `start-partition` into its verb and its object.
fn parts(name: &str) -> (&str, &str) {
    name.split_once(['-', '_']).unwrap_or((name, ""))
}

fn is_lasting(name: &str) -> bool {
    matches!(parts(name), ("start" | "kill" | "pause" | "partition", _))
}

fn is_heal(name: &str) -> bool {
    matches!(parts(name), ("stop" | "heal" | "resume", _))
}

fn heals(action: &str, fault: &str) -> bool {
    match (parts(action), parts(fault)) {
        (("heal", ""), (verb, _)) => matches!(verb, "start" | "partition"),
        (("stop" | "heal", "partition"), ("partition", _)) => true,
        (("stop" | "heal", healed), ("start", object))
        | (("start" | "restart", healed), ("kill", object))
        | (("resume", healed), ("pause", object)) => healed == object,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    /// The faults of records that are one microsecond apart.
    fn spans(records: &[Json]) -> Vec<String> {
        let faults = faults(&Vec::from_iter((0..).zip(records)), 99);
        faults.iter().map(|it| format!("{} {}..{}", it.description, it.from, it.to)).collect()
    }

    #[test]
    fn a_fault_lasts_until_the_action_that_heals_it() {
        let twice = |names: &str| -> Vec<Json> {
            names.split(' ').flat_map(|f| [json!({ "f": f }), json!({ "f": f })]).collect()
        };
        assert_eq!(spans(&twice("stop start stop start")), ["start 2..5", "start 6..99"]);
        assert_eq!(
            spans(&twice("start-partition kill bump-clock start stop-partition pause resume")),
            ["start-partition 0..9", "kill 2..7", "bump-clock 4..5", "pause 10..13"]
        );
    }

    #[test]
    fn the_events_of_a_run_are_paired_by_their_ids() {
        let event = |id, op| json!({"f": "kill", "value": {"id": id, "op": op, "targets": ["n1"]}});
        let events =
            [event(0, "inject"), event(1, "inject"), event(1, "evidence"), event(0, "heal")];
        assert_eq!(spans(&events), ["kill [n1] 0..3", "kill [n1] 1..99"]);
    }
}
