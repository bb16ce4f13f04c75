//! Executes the runs of the conformance experiments, and defines the two that inject faults.
//!
//! Scripted faults provoke wrong error codes and lost state. Random faults, for nodes of the
//! lockstep protocol, reach more trace events and crash points.

use std::time::Duration;

use anyhow::Result;
use judge::ELECTIONS_MIN;
use results::scenario::Mode;
use results::script::ScriptedFault;
use results::{Settings, Span};
use search::executor::launcher::Unwatched;
use search::run::{Backend, Hooks};
use serde_json::{Value as Json, json};
use tokio::sync::mpsc;

use super::ledger::{self, Ledger};
use super::recorded::Run;
use super::subject::patience;
use super::{Findings, Rule, Subject, history, records, traces};
use crate::conform::FOLDER;

/// Bounds of the fault script's time unit. Within these bounds, the unit is the election timeout.
const UNIT_MIN: Duration = Duration::from_millis(400);
const UNIT_MAX: Duration = Duration::from_millis(1500);

/// Runs a scenario until it ends, or until its hooks send on the channel that they are given.
pub fn until_stopped(
    subject: &Subject,
    scenario: Settings,
    hooks: impl FnOnce(mpsc::Sender<()>) -> Hooks,
) -> Result<Run> {
    let (request, seed) = (subject.request, scenario.seed.unwrap_or_default());
    let (stop, stopped) = mpsc::channel(1);
    let prepared = subject.prepared.for_scenario(scenario)?.with_hooks(hooks(stop.clone()));
    let mut interrupts = request.interrupts.receiver(seed);
    let forward = request.runtime.spawn(async move {
        if interrupts.recv().await.is_some() {
            let _ = stop.try_send(());
        }
    });
    let finished = request.runtime.block_on(prepared.run(
        seed,
        &request.out.join(FOLDER),
        stopped,
        &mut Unwatched,
    ));
    forward.abort();
    Run::read(finished?)
}

/// Runs a scenario, and checks the rules that apply to every run. The scenario runs twice if it has
/// random faults or uses the tracer.
fn repeated(subject: &Subject, mut scenario: Settings, hooks: Hooks) -> Result<(Run, Findings)> {
    let (request, seed) = (subject.request, scenario.seed.unwrap_or_default());
    let is_random = !scenario.faults.is_empty();
    let conclusive = (subject.election * (ELECTIONS_MIN + 1)).max(scenario.op_timeout.0 * 3);
    let limit = conclusive.min(Duration::from_secs(45));
    let limit = if subject.mode == Mode::Lockstep { limit } else { patience(limit) };
    let declared = subject.system.defaults.as_ref().and_then(|it| it.recovery_limit);
    // After arbitrary faults, only the ordinary limit is long enough to judge liveness.
    if !is_random {
        scenario.recovery_limit = declared.unwrap_or(Span(limit));
    }

    let prepared = subject.prepared.for_scenario(scenario)?.with_hooks(hooks);
    let times = if is_random || subject.backend().is_traced() { 2 } else { 1 };
    let (out, interrupts) = (request.out.join(FOLDER), || request.interrupts.receiver(seed));
    let mut all =
        request.runtime.block_on(prepared.repeat(seed, times, &out, interrupts, &mut Unwatched))?;
    let run = Run::read(all.runs.remove(0))?;
    let mut found = run.findings();
    records::breaches(&run, &mut found);
    traces::check(subject, &run, &mut found);
    // Do not compare runs with a breach: the offending output may be read at a different moment in
    // each run.
    let is_comparable = run.manifest.breaches.is_empty();
    for again in all.runs {
        let dir = again.run_dir.clone();
        if is_comparable {
            records::breaches(&Run::read(again)?, &mut found);
        }
        let _ = std::fs::remove_dir_all(dir.path());
    }
    match all.difference {
        Some(difference) if is_comparable => found.fail(Rule::Deterministic, difference),
        None if all.is_alike && is_comparable => found.pass(Rule::Deterministic),
        _ => {}
    }
    Ok((run, found))
}

/// Random faults in protocol lockstep, which reach more trace events and crash points.
pub fn random(subject: &Subject) -> Result<Findings> {
    if subject.backend() != Backend::ProtocolLockstep {
        return Ok(Findings::default());
    }
    let scenario = Settings { faults: vec!["all".into()], ..subject.base.clone() };
    repeated(subject, scenario, Hooks::default()).map(|(_, found)| found)
}

/// Scripted faults that provoke wrong error codes and lost state.
pub fn faults(subject: &Subject) -> Result<Findings> {
    let unit = subject.election.clamp(UNIT_MIN, UNIT_MAX);
    let (fault, length) = script(subject, unit)?;
    let clients = subject.base.nodes * ledger::CLIENTS_PER_NODE;
    let scenario = Settings {
        fault,
        clients,
        rate: Some(f64::from(clients) * 4.0 / unit.as_secs_f64()),
        // The timeout outlasts each fault, so that clients receive the reply of a deposed leader.
        op_timeout: Span(unit * 6),
        time_limit: Span(length),
        ..subject.base.clone()
    };
    let (keys, nodes) = (subject.has_registers.then(|| subject.system.keys()), subject.nodes.len());
    let mut hooks = Hooks::default();
    if subject.has_registers || scenario.workload == "set" {
        hooks.workload = Some(Box::new(move |inner| Box::new(Ledger::new(inner, keys, nodes))));
    }
    let (run, mut found) = repeated(subject, scenario, hooks)?;
    records::startup(&run, &mut found);
    if run.manifest.times.ready.is_some() {
        let faults = results::fault_log::read_fault_log(&run.dir.faults())?.records;
        records::under_faults(subject, &run, &faults, &mut found)?;
        history::check(subject, &run, &faults, &mut found);
    }
    Ok(found)
}

/// The faults, and the length of the run.
fn script(subject: &Subject, unit: Duration) -> Result<(Vec<ScriptedFault>, Duration)> {
    let (nodes, mut faults) = (&subject.nodes, Vec::new());
    let mut add = |kind: &str, at: f64, lasts: f64, mut fault: Json| {
        let span = |units| json!(format!("{}ms", unit.mul_f64(units).as_millis()));
        (fault["kind"], fault["at"], fault["for"]) = (kind.into(), span(at), span(lasts));
        faults.push(fault);
    };

    let knows_leader = subject.offers("status");
    let roles = if knows_leader { json!({ "leader": nodes[0] }) } else { json!({}) };
    add("pause-one", 1.0, 1.5, json!({ "targets": [nodes.last()], "roles": roles }));

    let mut at = 3.5;
    let suspects = if knows_leader || subject.is_product() { 1 } else { 3 };
    for leader in nodes.iter().take(suspects).filter(|_| nodes.len() > 1) {
        // At first, block only the messages to the leader. The next leader then has entries that
        // the old leader still considers uncommitted.
        let peers = || nodes.iter().filter(|peer| *peer != leader);
        let block = |links: Vec<String>| json!({ "roles": roles, "params": { "effect": "block", "links": links } });
        add(
            "partition-one-way",
            at,
            3.5,
            block(peers().map(|it| format!("{it}->{leader}")).collect()),
        );
        add(
            "partition-one-way",
            at + 0.4,
            3.1,
            block(peers().map(|it| format!("{leader}->{it}")).collect()),
        );
        at += 5.0;
    }

    if let [others @ .., follower] = &nodes[..]
        && !others.is_empty()
        && suspects == 1
    {
        // A follower falls behind while the others serve.
        let links: Vec<String> = others.iter().map(|it| format!("{it}->{follower}")).collect();
        let params = json!({ "effect": "block", "links": links });
        add("partition-one-way", at, 2.0, json!({ "roles": roles, "params": params }));
        at += 3.0;
    }

    if subject.is_product() {
        let clients = 0..subject.base.nodes * ledger::CLIENTS_PER_NODE;
        let links: Vec<String> =
            clients.flat_map(|n| nodes.iter().map(move |node| format!("{node}->c{n}"))).collect();
        let params = json!({ "effect": "lose-reply", "probability": 0.5, "links": links });
        add("client-links-lose-reply", at, 2.0, json!({ "params": params }));
        at += 3.0;
    }

    if subject.system.model.durable {
        add("kill-all", at, 0.5, json!({}));
        at += 2.0;
    }

    Ok((serde_json::from_value(faults.into())?, unit.mul_f64(at)))
}
