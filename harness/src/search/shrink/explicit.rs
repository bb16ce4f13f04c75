//! Converts a recorded run into an explicit scenario: one that scripts its faults and operations.

use std::time::Duration;

use protocol::NodeId;
use results::scenario::Mode;
use results::script::{Roles, ScriptedOp, scripted_faults};
use results::{Error, FaultEvent, RunDir, Settings, Span};
use serde::Deserialize;
use serde_json::Value as Json;

use crate::manifest::Manifest;

/// The run's scenario with its seed, and with all its faults and operations scripted.
///
/// # Errors
/// A file of the run cannot be read.
pub fn of_run(run: &RunDir, manifest: &Manifest) -> Result<Settings, Error> {
    let scenario = with_faults(run, manifest)?;
    let op = operations(run, manifest)?.into_iter().map(|(_, op)| op).collect();
    Ok(update!(Settings { op, ..scenario }))
}

/// Like [`of_run`], but returns two scenarios with fewer operations. The first has only the
/// counterexample in the evidence of `check`, and the second has all operations on the
/// counterexample's keys. Empty if the evidence names no operation before the final heal.
///
/// # Errors
/// A file of the run cannot be read.
pub fn of_evidence(
    run: &RunDir,
    manifest: &Manifest,
    check: &results::Check,
) -> Result<Vec<Settings>, Error> {
    let lines = results::evidence::Evidence::of(check).lines;
    let named: Vec<usize> =
        lines.iter().filter_map(|lines| lines.first()).map(|line| *line as usize).collect();
    if named.is_empty() {
        return Ok(Vec::new());
    }
    let scenario = with_faults(run, manifest)?;
    let all = operations(run, manifest)?;
    let is_named = |line: &usize| named.contains(line);
    let keys: Vec<Option<Json>> =
        all.iter().filter(|(line, _)| is_named(line)).map(|(_, op)| op.key.clone()).collect();
    let mut subsets: Vec<Vec<ScriptedOp>> = vec![
        all.iter().filter(|(line, _)| is_named(line)).map(|(_, op)| op.clone()).collect(),
        all.iter().filter(|(_, op)| keys.contains(&op.key)).map(|(_, op)| op.clone()).collect(),
    ];
    subsets.retain(|op| !op.is_empty());
    Ok(subsets.into_iter().map(|op| update!(Settings { op, ..scenario.clone() })).collect())
}

/// The run's scenario with its seed and scripted faults. The workload is unchanged.
///
/// # Errors
/// The fault log cannot be read.
pub fn with_faults(run: &RunDir, manifest: &Manifest) -> Result<Settings, Error> {
    let ready_ns = manifest.times.ready.unwrap_or(0);
    let events: Vec<FaultEvent> = results::fault_log::read_fault_log(&run.faults())?.records;
    let mut fault = scripted_faults(&events, ready_ns);
    if manifest.scenario.mode == Mode::Lockstep {
        // A deterministic run fires the same triggers on the same nodes, so it needs neither
        // trigger timeouts nor roles.
        for fault in &mut fault {
            (fault.patience, fault.roles) = (None, Roles::default());
        }
    }
    Ok(update!(Settings {
        seed: Some(manifest.seed),
        faults: vec!["none".into()],
        fault,
        episode: None,
        ..manifest.scenario.clone()
    }))
}

/// The fields of a history event that an [`ScriptedOp`] needs.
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

/// The operations invoked before the final heal, with their 1-based lines in the history. The final
/// reads are omitted: the harness adds them to every run.
fn operations(run: &RunDir, manifest: &Manifest) -> Result<Vec<(usize, ScriptedOp)>, Error> {
    let ready_ns = manifest.times.ready.unwrap_or(0);
    if manifest.internal.commands.is_some() {
        // Test commands cannot be scripted.
        return Ok(Vec::new());
    }
    let healed_ns = manifest.times.healed_at.unwrap_or(u64::MAX);
    let path = run.history();
    let text = std::fs::read_to_string(&path).map_err(|source| Error::Io {
        doing: "read",
        path,
        source,
    })?;
    let mut list = Vec::new();
    // The last line may be torn; lines that do not parse are skipped.
    let lines = (1..).zip(text.lines());
    for (at, line) in lines.filter_map(|(at, text)| Some((at, serde_json::from_str(text).ok()?))) {
        let line: Line = line;
        let number = |name: String| name.strip_prefix('c').and_then(|n| n.parse().ok());
        let Some(client) = line.client.and_then(number) else { continue };
        if line.kind != "invoke" || line.time < ready_ns || line.time >= healed_ns {
            continue;
        }
        let op = update!(ScriptedOp {
            client,
            at: Span(Duration::from_nanos(line.time - ready_ns)),
            f: line.f,
            key: line.key,
            value: line.value,
            node: line.node,
            ..ScriptedOp::default()
        });
        list.push((at, op));
    }
    Ok(list)
}
