//! A recorded run as a scenario that spells out its faults and operations.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::NodeId;
use results::scenario::Mode;
use results::script::{OpScript, Roles, fault_scripts};
use results::{Error, FaultEvent, Resolved, RunDir, Span};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::manifest::Manifest;

/// The run's scenario with its seed, its faults and its operations spelt out, and nothing drawn.
///
/// # Errors
/// A file of the run cannot be read.
pub fn of_run(run: &RunDir, manifest: &Manifest) -> Result<Resolved, Error> {
    let ready_ns = manifest.times.ready.unwrap_or(0);
    let healed_ns = manifest.times.healed_at.unwrap_or(u64::MAX);
    let scenario = with_faults(run, manifest)?;
    let op = operations(run, ready_ns, healed_ns)?.into_iter().map(|(_, op)| op).collect();
    Ok(Resolved { op, ..scenario })
}

/// The same with fewer operations, fewest first: those that the evidence of the violated check names, and
/// those on their keys. Nothing if it names none.
///
/// # Errors
/// A file of the run cannot be read.
pub fn of_evidence(
    run: &RunDir,
    manifest: &Manifest,
    check: &results::Check,
) -> Result<Vec<Resolved>, Error> {
    let lines = results::evidence::Evidence::of(check).lines;
    let named: Vec<usize> =
        lines.iter().filter_map(|lines| lines.first()).map(|line| *line as usize).collect();
    if named.is_empty() {
        return Ok(Vec::new());
    }
    let ready_ns = manifest.times.ready.unwrap_or(0);
    let scenario = with_faults(run, manifest)?;
    // What the last reads saw is evidence, too, and nothing that a scenario can hold.
    let all = operations(run, ready_ns, manifest.times.healed_at.unwrap_or(u64::MAX))?;
    let is_named = |line: &usize| named.contains(line);
    let keys: Vec<Option<Json>> =
        all.iter().filter(|(line, _)| is_named(line)).map(|(_, op)| op.key.clone()).collect();
    let mut parts: Vec<Vec<OpScript>> = vec![
        all.iter().filter(|(line, _)| is_named(line)).map(|(_, op)| op.clone()).collect(),
        all.iter().filter(|(_, op)| keys.contains(&op.key)).map(|(_, op)| op.clone()).collect(),
    ];
    parts.retain(|op| !op.is_empty());
    Ok(parts.into_iter().map(|op| Resolved { op, ..scenario.clone() }).collect())
}

/// The run's scenario with its seed and its faults spelt out; clients do what the seed says.
///
/// # Errors
/// The fault log cannot be read.
pub fn with_faults(run: &RunDir, manifest: &Manifest) -> Result<Resolved, Error> {
    let ready_ns = manifest.times.ready.unwrap_or(0);
    let events: Vec<FaultEvent> = results::fault_log::read_fault_log(&run.faults())?.records;
    let mut fault = fault_scripts(&events, ready_ns);
    if manifest.scenario.mode == Mode::Lockstep {
        // What they wait for comes again, to the same nodes.
        for fault in &mut fault {
            (fault.patience, fault.roles) = (None, Roles::default());
        }
    }
    Ok(Resolved {
        seed: Some(manifest.seed),
        faults: vec!["none".into()],
        fault,
        ..manifest.scenario.clone()
    })
}

/// As much of a history's line as an operation takes.
#[derive(Deserialize)]
struct Line {
    time: u64,
    #[serde(rename = "type")]
    kind: String,
    f: String,
    #[serde(default)]
    key: Option<Json>,
    #[serde(default)]
    value: Json,
    #[serde(default)]
    client: Option<String>,
    #[serde(default)]
    node: Option<NodeId>,
}

/// The operations that clients began before the last heal, each with its line in the history, from 1.
fn operations(
    run: &RunDir,
    ready_ns: u64,
    healed_ns: u64,
) -> Result<Vec<(usize, OpScript)>, Error> {
    let path = run.history();
    let text = std::fs::read_to_string(&path).map_err(|source| Error::Io {
        doing: "read",
        path,
        source,
    })?;
    let mut list = Vec::new();
    // A torn last line is no operation.
    let lines = (1..).zip(text.lines());
    for (at, line) in lines.filter_map(|(at, text)| Some((at, serde_json::from_str(text).ok()?))) {
        let line: Line = line;
        let number = |name: String| name.strip_prefix('c').and_then(|n| n.parse().ok());
        let Some(client) = line.client.and_then(number) else { continue };
        if line.kind != "invoke" || line.time < ready_ns || line.time >= healed_ns {
            continue;
        }
        let op = OpScript {
            client,
            at: Span(Duration::from_nanos(line.time - ready_ns)),
            f: line.f,
            key: line.key,
            value: line.value,
            node: line.node,
        };
        list.push((at, op));
    }
    Ok(list)
}

/// Clients that have something to do, each with how much.
pub fn clients(scenario: &Resolved) -> BTreeMap<u32, usize> {
    let mut clients = BTreeMap::new();
    for op in &scenario.op {
        *clients.entry(op.client).or_default() += 1;
    }
    clients
}
