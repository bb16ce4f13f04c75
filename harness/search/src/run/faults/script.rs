//! Validates a scenario's scripted faults and operations against its system, before anything runs.

use cluster::nemesis::kinds::{clock, disk, stall};
use cluster::nemesis::schedule::moments::Condition;
use cluster::nemesis::{self, Assumption, FaultKind, Need};
use cluster::net::CLIENTS_HOST;
use cluster::programs::interned;
use cluster::system::System;
use judge::CheckerChoice;
use protocol::NodeId;
use protocol::describe::Describe;
use results::Settings;
use results::fault_group::Group;
use results::link::Link;
use results::script::{EventTrigger, ScriptedFault, ScriptedOp};
use results::spelling;
use workloads::Operation;

use super::{broken, check_fault, offers, refuse_stream};
use crate::run::UsageError;
use crate::run::byzantine::Quota;

/// The names that stand for the nodes of the event that fired a trigger.
const OF_EVENT: [&str; 3] = ["@node", "@src", "@dest"];

/// Validates the scripted faults, and pairs each with its kind.
pub(super) fn faults(
    scenario: &Settings,
    system: &System,
    describe: Option<&Describe>,
    quota: &Quota,
    outside: &mut Vec<String>,
) -> Result<Vec<(ScriptedFault, &'static FaultKind)>, UsageError> {
    let nodes = quota.nodes(scenario, system);
    let test_hosts = system.test_hosts(&nodes);
    let hosts = [&nodes[..], &test_hosts].concat();
    let mut ids = std::collections::BTreeSet::new();
    let mut list = Vec::new();

    for script in &scenario.fault {
        let wrong = |why: String| UsageError(format!("fault {}: {why}", script.kind));
        let kind = nemesis::by_name(&script.kind).ok_or_else(|| {
            let known = nemesis::all().into_iter().map(|kind| kind.name);
            let hint = spelling::hint(&script.kind, known, "`whitewater list faults`");
            UsageError(format!("no fault called `{}`: {hint}", script.kind))
        })?;
        check_fault(kind, scenario, system, describe)?;

        if let Some(key) = nemesis::HALT_KEYS.iter().find(|key| script.params.contains_key(**key))
            && !offers(Need::Halt, scenario, system, describe)
        {
            return Err(wrong(format!("`{key}` needs {}", Need::Halt.name())));
        }
        if script.id.is_some_and(|id| !ids.insert(id)) {
            return Err(wrong("duplicate fault `id`".into()));
        }

        nemesis::schedule::stage::check(script, &nodes).map_err(wrong)?;
        for trigger in nemesis::schedule::stage::triggers(script) {
            check_trigger(&trigger, scenario, system, &nodes).map_err(wrong)?;
        }
        if stall::is_stall(kind) {
            stall::check(script).map_err(wrong)?;
        }
        nemesis::params::check(kind, script).map_err(wrong)?;

        if !kind.reaches_test_hosts() && script.targets.iter().any(|it| test_hosts.contains(it)) {
            return Err(wrong("a test service gets only partitions and delays".into()));
        }
        let targets = script.targets.iter().filter(|it| !OF_EVENT.contains(&it.as_str()));
        let roles = [&script.roles.leader, &script.roles.node].into_iter().flatten();
        targets.chain(roles).try_for_each(|it| check_node(it, &hosts)).map_err(wrong)?;
        let ends = nemesis::params::endpoints(script);
        ends.iter().try_for_each(|it| check_endpoint(it, &hosts)).map_err(wrong)?;
        quota.check_script(script, &nodes).map_err(wrong)?;
        check_process(script, kind, system, &nodes).map_err(wrong)?;

        let bound =
            system.model.clock_bound.filter(|_| kind.assumes == Some(Assumption::ClockBound));
        let bounded = bound.and_then(|bound| {
            clock::kept_within(bound.0, &script.params, script.lasts.map(|lasts| lasts.0))
        });
        let is_slow_sync = kind.name == disk::DISK_STALL.name
            && script.lasts.is_some_and(|it| it.0 <= disk::TOLERATED_STALL)
            && system.promises.may_survive_power_loss();
        if !is_slow_sync
            && let Some(assumption) = broken(kind, bounded.is_some(), scenario, system, describe)
        {
            refuse_stream(kind, assumption, system, scenario.mode)?;
            outside.push(assumption.name().to_owned());
        }

        let params = bounded.unwrap_or_else(|| script.params.clone());
        list.push((ScriptedFault { params, ..script.clone() }, kind));
    }

    for op in &scenario.op {
        let wrong = |why: String| UsageError(format!("operation {}: {why}", op.f));
        let mut first = op.node.iter().filter(|it| it.as_str() != "@node");
        first.try_for_each(|it| check_node(it, &nodes)).map_err(wrong)?;
        match &op.when {
            Some(when) => check_trigger(when, scenario, system, &nodes).map_err(wrong)?,
            None if op.node == Some("@node".into()) => {
                return Err(wrong("`@node` needs a `when`".into()));
            }
            None => {}
        }
    }

    Ok(list)
}

fn check_node(id: &NodeId, nodes: &[NodeId]) -> Result<(), String> {
    if nodes.contains(id) {
        return Ok(());
    }
    let source = format!("the {} nodes from {}", nodes.len(), nodes[0]);
    spelling::require("node", id.as_str(), nodes.iter().map(NodeId::as_str), &source)
}

/// One end of a link is a node, a client, or one of Maelstrom's services.
fn check_endpoint(id: &NodeId, nodes: &[NodeId]) -> Result<(), String> {
    let name = id.as_str();
    let is_client = name.strip_prefix('c').is_some_and(|number| number.parse::<u32>().is_ok());
    let is_other =
        ["*", CLIENTS_HOST].contains(&name) || name.ends_with("-kv") || name == "lin-tso";
    if is_client || is_other { Ok(()) } else { check_node(id, nodes) }
}

/// Checks the names in a trigger, and that the run supports its `site`, if it has one.
fn check_trigger(
    trigger: &EventTrigger,
    scenario: &Settings,
    system: &System,
    nodes: &[NodeId],
) -> Result<(), String> {
    Condition::new(trigger)?;
    if trigger.site.is_some() && !offers(Need::Sites, scenario, system, None) {
        return Err(format!("a `site` needs {} (--mode)", Need::Sites.name()));
    }
    let mut ends =
        trigger.link.as_deref().and_then(Link::parse).into_iter().flat_map(|it| [it.from, it.to]);
    ends.try_for_each(|it| check_endpoint(&it, nodes))?;
    trigger.node.iter().try_for_each(|it| check_node(it, nodes))
}

/// Checks that the nodes of a process fault run the process that it names.
fn check_process(
    script: &ScriptedFault,
    kind: &FaultKind,
    system: &System,
    nodes: &[NodeId],
) -> Result<(), String> {
    let name = script.params.get(nemesis::kinds::process::KEY);
    if kind.group != Some(Group::Process) {
        return Ok(());
    }
    let check = |among: &[NodeId], whose: &str| {
        let known = among.iter().flat_map(|node| system.process_names(node, nodes));
        let known = Vec::from_iter(std::collections::BTreeSet::from_iter(known));
        match name {
            _ if known.is_empty() => Err(format!("{whose} has only one process")),
            Some(name) if !known.iter().any(|it| name == it) => {
                Err(format!("{whose} has no process {name}, only {}", known.join(", ")))
            }
            _ => Ok(()),
        }
    };
    check(nodes, "the system")?;
    let mut named = script.targets.iter().filter(|node| nodes.contains(node));
    named.try_for_each(|node| check(std::slice::from_ref(node), node.as_str()))
}

/// Validates the scripted operations. Those of a custom workload may have any name.
///
/// # Errors
/// An operation or a node does not exist.
pub fn operations(
    scenario: &Settings,
    has_own: bool,
) -> Result<Vec<(ScriptedOp, Operation)>, UsageError> {
    let known = Vec::from_iter(CheckerChoice::operations());
    scenario
        .op
        .iter()
        .map(|script| {
            let own = || has_own.then(|| interned(&script.f)).flatten();
            let f =
                known.iter().copied().find(|f| *f == script.f).or_else(own).ok_or_else(|| {
                    let hint = spelling::hint(&script.f, known.clone(), "docs/reference/models.md");
                    UsageError(format!("no operation `{}`: {hint}", script.f))
                })?;
            let operation = Operation { f, key: script.key.clone(), value: script.value.clone() };
            Ok((script.clone(), operation))
        })
        .collect()
}
