//! Converts a recorded run into an explicit scenario: one that scripts its faults and operations.
//!
//! Shrinking needs this form, so that removing one fault or operation does not change the random
//! choice of the others.

use std::collections::BTreeSet;
use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::system::api;
use engine::coordinator::position_in;
use results::fault_group::Group;
use results::ops::Op;
use results::scenario::Mode;
use results::script::{Roles, ScriptedFault, ScriptedOp, scripted_faults};
use results::{Error, FaultEvent, RunDir, Settings, Span};

/// An operation of the history, and the entry of a script that repeats it.
pub(super) struct Operation {
    pub recorded: Op,
    pub scripted: ScriptedOp,
}

/// The run's scenario with its seed, and with all its faults and operations scripted.
///
/// # Errors
/// A file of the run cannot be read.
pub fn of_run(run: &RunDir, manifest: &Manifest) -> Result<Settings, Error> {
    let mut scenario = with_operations(run, manifest)?;
    scenario.op.iter_mut().for_each(|it| it.position = None);
    Ok(scenario)
}

/// Like [`of_run`], with the positions that keep later operations valid if earlier ones are removed.
///
/// # Errors
/// A file of the run cannot be read.
pub(crate) fn with_operations(run: &RunDir, manifest: &Manifest) -> Result<Settings, Error> {
    let scenario = with_faults(run, manifest)?;
    Ok(Settings { op: recorded_script(run, manifest), ..scenario })
}

fn recorded_script(run: &RunDir, manifest: &Manifest) -> Vec<ScriptedOp> {
    let healed = manifest.times.healed_at.unwrap_or(u64::MAX);
    let all = operations(run, manifest).into_iter().filter(|it| it.recorded.invoked < healed);
    all.map(|it| it.scripted).collect()
}

/// The faults other than stalls, at the times at which they were injected. With fewer operations,
/// their triggers would fire at other times, or never.
pub(super) fn timed_faults(run: &RunDir, manifest: &Manifest) -> Result<Vec<ScriptedFault>, Error> {
    let mut events = results::fault_log::read_fault_log(&run.faults())?.records;
    events.retain(|it| Group::of_fault(&it.fault) != Some(Group::Stall));
    events.iter_mut().for_each(|it| it.trigger = "schedule".into());
    Ok(pinned(&events, manifest))
}

/// The faults on their recorded nodes. Each is injected even if its trigger no longer fires.
///
/// # Errors
/// The fault log cannot be read.
pub(crate) fn faults_with_timeouts(
    run: &RunDir,
    manifest: &Manifest,
) -> Result<Vec<ScriptedFault>, Error> {
    Ok(pinned(&results::fault_log::read_fault_log(&run.faults())?.records, manifest))
}

fn pinned(events: &[FaultEvent], manifest: &Manifest) -> Vec<ScriptedFault> {
    let faults = scripted_faults(events, manifest.times.ready.unwrap_or(0)).into_iter();
    faults.map(|it| ScriptedFault { roles: Roles::default(), ..it }).collect()
}

/// The run's scenario with its seed and scripted faults. The workload is unchanged.
///
/// # Errors
/// The fault log cannot be read.
pub(crate) fn with_faults(run: &RunDir, manifest: &Manifest) -> Result<Settings, Error> {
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

    // The recorded faults name the run's nodes, so the operations must not keep the script's names.
    let Settings { keep_roles, op, mode, .. } = &manifest.scenario;
    let was_renamed = *keep_roles == Some(true) && !op.is_empty();
    let op = if was_renamed { recorded_script(run, manifest) } else { op.clone() };

    // Episodes end the workload themselves, long before their time limit.
    let healed = manifest.times.healed_at.filter(|_| !manifest.scenario.episodes().is_empty());
    let length =
        healed.map(|it| Span(Duration::from_millis(it.saturating_sub(ready_ns) / 1_000_000 + 1)));
    Ok(Settings {
        time_limit: length.unwrap_or(manifest.scenario.time_limit),
        seed: Some(manifest.seed),
        faults: vec!["none".into()],
        fault,
        op,
        keep_roles: keep_roles.filter(|_| *mode != Mode::Lockstep),
        episode: None,
        case: None,
        ..manifest.scenario.clone()
    })
}

/// The operations of the workload, in the order of their invocations. Each write has the position
/// that it was the first to return.
pub(super) fn operations(run: &RunDir, manifest: &Manifest) -> Vec<Operation> {
    let (ready, mut positions) = (manifest.times.ready.unwrap_or(0), BTreeSet::new());
    let scripted = |op: Op| {
        let is_write = op.writes && *op.value() != op.argument;
        let position = position_in(op.value()).filter(|_| is_write);
        // A refusal at its first node would make a transaction miss its turns.
        let was_served = manifest.internal.has_sql && op.is_ok();
        let scripted = ScriptedOp {
            client: op.client.strip_prefix('c')?.parse().ok()?,
            at: Span(Duration::from_nanos(op.invoked.checked_sub(ready)?)),
            f: op.f.clone(),
            position: position.filter(|it| positions.insert((op.key.to_string(), *it))),
            key: Some(op.key.clone()).filter(|it| !it.is_null()),
            value: op.argument.clone(),
            node: if was_served { op.node.clone() } else { op.first_node.clone() },
            statements: op.statements.clone(),
            ..ScriptedOp::default()
        };
        Some(Operation { recorded: op, scripted })
    };

    // Test commands cannot be scripted.
    let all = Op::all(run).take_while(|_| manifest.internal.commands.is_none());
    let all = all.filter(|it| !is_fence(manifest, it) || it.is_ok());
    let mut all = Vec::from_iter(all.filter_map(scripted));
    all.sort_by_key(|it| it.recorded.line);

    for fence in all.iter_mut().filter(|it| is_fence(manifest, &it.recorded)) {
        fence.scripted.value = fence.scripted.value.as_u64().map(|it| it % api::FIRST_FENCE).into();
    }
    all
}

/// The harness adds its own fences to a script. The recorded ones matter only as writes, such as
/// those that advance a revision.
pub(super) fn is_fence(manifest: &Manifest, op: &Op) -> bool {
    manifest.internal.states.is_some() && op.f == api::FENCE
}
