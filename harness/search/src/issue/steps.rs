//! The section "Steps" of a bug report: the requests, faults and restarts up to the finding, and in
//! parentheses what the product did by itself.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;

use cluster::manifest::{DifferingField, Divergence, Manifest, Start};
use cluster::nemesis::HALT_KEYS;
use cluster::programs::api::Completion;
use cluster::system::api;
use cluster::words::markdown::{code, escaped};
use cluster::words::{plural, truncate};
use results::calls::{ApiCall, ApiCalls};
use results::fault_group::Group;
use results::fault_log::{Cause, FaultParams, MatchedEvent};
use results::marks::RunTimes;
use results::ops::Op;
use results::power_loss::PowerLoss;
use results::timeline::{self, Subject};
use results::{Check, FaultEvent, FaultOp, RunDir};

use super::shell::Client;
use super::sql::{self, Scope};
use super::step::{Act, Step, Steps};
use super::{LINE_CHARS, seconds, setup};

/// A run with more random operations shows only the latest on the finding's objects.
const OPERATIONS_MAX: usize = 50;
const OWN_STEPS_PER_KIND: usize = 10;
const STEPS_MAX: usize = 200;
const REQUEST_CHARS: usize = 2_000;
const TRIGGERS_MAX: usize = 3;
pub const OF_ALL_NODES: &str = " of all nodes";
const THEN: &str = ", then ";

/// The steps up to the finding, with at most `limit` operations.
pub(super) fn gather(
    run: &RunDir,
    manifest: &Manifest,
    subject: &Subject,
    check: &Check,
    limit: usize,
) -> Steps {
    let probe = probe(run, manifest, subject, check);
    let mut subject = subject.clone();
    if let Some(probe) = &probe {
        subject.time = subject.time.max(probe.invoked);
        subject.cited.push(probe.clone());
    }
    let is_of_probe = |call: &ApiCall| probe.as_ref().is_some_and(|it| is_part(call, it));

    let (scope, has_sql) = (Scope::of(run, manifest, &subject), manifest.internal.has_sql);
    let (subject, reason) = (&scope.subject, &check.reason);
    let Operations { shown: ops, omitted } = operations(run, manifest, &scope, limit);
    let mut tool = ApiCalls::read(run, |call| match call.is_operator {
        true => !call.is_read_only && call.time <= as_read(subject.time),
        false if has_sql => false,
        false if is_of_probe(call) => true,
        // A write's own lookups explain nothing, unless that write shows the failure.
        false => ops.iter().any(|op| {
            is_part(call, op)
                && (!call.is_read_only || !op.writes || op.completed == Some(subject.time))
        }),
    });
    let mut calls = std::mem::take(&mut tool.calls);

    // A refused request is repeated, often at every node.
    let mut refusals = BTreeSet::new();
    calls.retain(|it| match it.results.first() {
        Some((_, Err(error))) if !is_of_probe(it) => {
            refusals.insert(format!("{} {} {error}", it.name, it.request))
                || !it.is_operator && it.time < manifest.times.healed_at.unwrap_or(u64::MAX)
        }
        _ => true,
    });

    let faults = timeline::fault_steps(run);
    let mut steps = events(run, manifest, &faults, !calls.is_empty());
    steps.retain(|it| it.time <= subject.time);
    for step in timeline::own_steps(run, subject.time, OWN_STEPS_PER_KIND) {
        steps.push(Step::new(step.time, escaped(&format!("({}.)", step.text)), Act::Nothing));
    }
    steps.extend(calls.iter().map(|it| of_call(it, as_read(subject.time))));
    let client = Client::of(run, manifest);
    if let Some(states) = &manifest.internal.states {
        steps.extend(ops.iter().map(|it| of_command(it, client.as_ref())));
        let reads = states.divergence.iter().flat_map(|it| of_reads(it, reason, client.as_ref()));
        steps.extend(reads.filter(|it| it.time <= subject.time));
    } else if has_sql {
        steps.extend(scope.steps(run, &ops, check));
    } else if calls.iter().all(|it| it.is_operator) {
        let setup = client
            .as_ref()
            .and_then(|it| it.line_of(api::SETUP, &().into(), manifest.nodes.first()?.as_str()));
        let is_http = client.as_ref().is_some_and(|it| it.get(&["client", "http"]).is_some());
        let repeats = is_http && manifest.nodes.len() > 1;
        let others = if repeats { ", and likewise for the other servers" } else { "" };
        steps.extend(setup.map(|it| {
            Step::new(
                0,
                format!("Once the servers are up, run {}{others}.", code(&it)),
                Act::Setup(it),
            )
        }));
        steps.extend(ops.iter().map(|it| of_operation(it, client.as_ref())));
    }
    steps.sort_by_key(|it| it.time);
    Steps { all: steps, ops, omitted, tool }
}

/// If the finding is an outage that cites no request after the last heal: the first of the requests
/// that then kept failing until the end. The workload `api` and SQL have probes of their own.
fn probe(run: &RunDir, manifest: &Manifest, subject: &Subject, check: &Check) -> Option<Op> {
    let healed = manifest.times.healed_at?;
    let has_own = manifest.internal.states.is_some() || manifest.internal.has_sql;
    if check.name != judge::LIVENESS
        || has_own
        || subject.cited.iter().any(|it| it.invoked >= healed)
    {
        return None;
    }

    // By type and node. An answer ends the series.
    let (mut series, mut answered) = (BTreeMap::new(), BTreeSet::new());
    for op in Op::as_clients_saw(run) {
        let error = op.error();
        let kind = (op.f.clone(), op.node.clone());

        // A node may always refuse some requests, as a replica refuses writes.
        let is_telling = answered.contains(&kind) || error == "timeout";
        if op.is_ok() || cluster::manifest::is_observation(error) {
            series.remove(&kind);
            answered.insert(kind);
        } else if is_telling && op.invoked >= healed {
            series.entry(kind).or_insert(op);
        }
    }

    let is_elsewhere = |op: &Op| op.node.as_ref().is_none_or(|it| !subject.nodes.contains(it));
    series.into_values().min_by_key(|it| (is_elsewhere(it), it.invoked))
}

pub(super) fn section(
    run: &RunDir,
    manifest: &Manifest,
    subject: &Subject,
    check: &Check,
) -> String {
    let limit = if manifest.scenario.op.is_empty() { OPERATIONS_MAX } else { STEPS_MAX };
    let Steps { all: mut steps, omitted, tool, .. } = gather(run, manifest, subject, check, limit);

    let mut text = "\n## Steps\n\n".to_owned();
    text += if manifest.internal.has_sql {
        "Run these statements in this order."
    } else {
        "Times count from the start of the servers."
    };
    if steps.iter().any(|it| matches!(it.act, Act::Operation(_))) {
        text += " A result is the value that the client decoded from the reply.";
    }
    text.extend(tool.about.map(|it| format!(" {}", escaped(&it))));
    if steps.iter().any(|it| matches!(&it.act, Act::Fault(event) if !lost_writes(event).is_empty()))
    {
        text += " A loss of unsynced writes simulates a power loss: undo those writes before the \
                 restart. Runs in real time have no power loss.";
    }

    let omitted = omitted + if steps.len() > STEPS_MAX { sql::keep_cited(&mut steps) } else { 0 };
    let setup = steps.partition_point(|it| Some(it.time) < manifest.times.ready);
    let early = steps.drain(setup..steps.len().saturating_sub(STEPS_MAX).max(setup)).count();
    if omitted + early > 0 {
        let _ = write!(
            text,
            "\n\n**This list is incomplete:** it omits {}. `whitewater shrink` finds those that matter.",
            plural((omitted + early) as u64, "step"),
        );
    }

    text += "\n\n";
    if manifest.internal.has_sql {
        return text + &sql::listing(run, manifest, &steps);
    }
    for (number, Step { time, text: step, below, .. }) in (1..).zip(&steps) {
        let _ = writeln!(text, "{number}. {}: {step}", seconds(*time));
        below.iter().for_each(|line| _ = writeln!(text, "     - {line}"));
    }
    text
}

/// `action-update, then kill of all nodes`: the faults up to a time, unless there are many.
pub(super) fn trigger(run: &RunDir, manifest: &Manifest, until: u64) -> Option<String> {
    let faults = timeline::fault_steps(run).into_iter().map(|(event, _)| event);
    let faults = faults.filter(|it| it.op == FaultOp::Inject && it.time <= until);
    let mut names = Vec::from_iter(faults.map(|it| fault_name(&it, manifest)));
    names.dedup();
    names.extend(names.is_empty().then(|| super::NO_FAULT.to_owned()));
    (names.len() <= TRIGGERS_MAX).then(|| names.join(THEN))
}

/// A fault's kind, and whether it stopped the whole cluster.
pub fn fault_name(event: &FaultEvent, manifest: &Manifest) -> String {
    let stops = matches!(Group::of_fault(&event.fault), Some(Group::Kill | Group::Pause));
    let is_total = stops && event.targets.len() >= manifest.nodes.len().max(2);
    let is_implied = event.fault.ends_with("-all");
    event.fault.clone() + if is_total && !is_implied { OF_ALL_NODES } else { "" }
}

/// The operations before the finding.
struct Operations {
    shown: Vec<Op>,
    omitted: usize,
}

/// Reads after the last heal only look for the failure, so they are shown if the finding cites them,
/// or cites nothing.
fn operations(run: &RunDir, manifest: &Manifest, scope: &Scope, limit: usize) -> Operations {
    let subject = &scope.subject;
    let healed = manifest.times.healed_at.unwrap_or(u64::MAX);
    let is_scripted = |op: &Op| {
        let key = Some(&op.key).filter(|it| !it.is_null());
        manifest.scenario.op.iter().any(|it| op.f == it.f && key == it.key.as_ref())
    };
    let is_step = |it: &Op| {
        it.invoked < healed
            || it.writes
            || subject.cites(it)
            || subject.cited.is_empty() && is_scripted(it)
    };
    let mut all = Vec::from_iter(
        Op::all(run).filter(|it| it.invoked <= subject.time && is_step(it) && scope.has(it)),
    );
    // Any write may count towards a crash or a hang, so a shell script keeps the fences.
    let keeps_fences =
        |it: &cluster::manifest::StateResults| limit > STEPS_MAX && it.divergence.is_none();
    if manifest.internal.states.as_deref().is_some_and(|it| !keeps_fences(it)) {
        // Unless a script has it, a fence matters only as the write that the healed cluster does not accept.
        all.retain(|it| {
            let is_unaccepted = it.invoked >= healed && !it.is_ok();
            it.f != api::FENCE || is_unaccepted || api::is_scripted_fence(api::FENCE, &it.argument)
        });
    }

    // After the last heal, requests are repeated until the system recovers. The first attempt with
    // each result and the cited one suffice.
    let mut results = BTreeSet::new();
    all.retain(|it| {
        let result = match it.is_ok() {
            true => it.request() + &it.result(),
            false => it.f.clone(),
        };
        let is_retry = it.invoked >= healed && (!it.writes || !it.is_ok());
        !is_retry || subject.cites(it) || results.insert(result)
    });

    let count = all.len();
    if count > limit {
        let has_object = all.iter().any(|it| subject.is_touched_by(it));
        let matters = |it: &Op| it.writes && (!has_object || subject.is_touched_by(it));
        let latest = all.iter().rev().filter(|it| matters(it)).take(limit).map(|it| it.line);
        let latest = BTreeSet::from_iter(latest);
        let is_setup = |it: &Op| it.f == api::SETUP || it.f == "create" && matters(it);
        all.retain(|it| subject.cites(it) || is_setup(it) || latest.contains(&it.line));
    }
    let omitted = count - all.len();
    Operations { shown: all, omitted }
}

/// Whether the client program may have made the call for this operation.
pub fn is_part(call: &ApiCall, op: &Op) -> bool {
    let end = op.end();
    let is_at_node = [&op.first_node, &op.node]
        .into_iter()
        .flatten()
        .any(|it| it.as_str() == call.node.as_str());
    is_at_node
        && (op.invoked..=as_read(end)).contains(&call.time)
        && call.key.as_deref().is_none_or(|key| op.key.as_str().is_none_or(|it| it == key))
}

/// The latest time that a client may read in this instant. A traced clock runs slightly ahead.
pub fn as_read(time: u64) -> u64 {
    time.saturating_add(tracer::limits::TICK_NS)
}

fn of_call(call: &ApiCall, until: u64) -> Step {
    let request = format!("{} {}", call.name, truncate(&call.request, REQUEST_CHARS));
    let (request, node) = (code(request.trim_end()), escaped(call.node.as_str()));
    let step = match (call.shell.as_deref().map(code), call.is_operator) {
        (Some(command), true) => format!("As the operator, run {command}."),
        (Some(command), false) => format!("Run {command}."),
        (None, true) => format!("As the operator, send {request} to {node}."),
        (None, false) => format!("Send {request} to {node}."),
    };

    let mut below = Vec::new();
    for (time, result) in
        call.results.iter().filter(|(time, _)| *time <= until || call.results.len() == 1)
    {
        let is_late = time.saturating_sub(call.time) > 50_000_000;
        let when = if is_late { format!(" at {}", seconds(*time)) } else { String::new() };
        below.push(match result {
            Ok(reply) if reply.is_empty() => format!("It succeeds{when}."),
            Ok(reply) => format!("Reply{when}: {}", code(&truncate(reply, LINE_CHARS))),
            Err(error) => format!("Error{when}: {}", code(&truncate(error, LINE_CHARS))),
        });
    }
    below.extend(below.is_empty().then(|| "No reply arrives.".to_owned()));
    Step { time: call.time, text: step, below, act: Act::Call(call.clone()) }
}

fn send(command: &str, node: &str, client: Option<&Client>) -> String {
    match client.and_then(|it| it.api_line(command, node)) {
        Some(line) => format!("Run {}.", code(&line)),
        None => format!("Send {} to {}.", code(command), escaped(node)),
    }
}

/// An operation of the workload `api`.
pub struct Sent {
    pub command: String,
    pub node: String,
    pub reply: String,
}

impl Sent {
    pub(super) fn of(op: &Op, client: Option<&Client>) -> Sent {
        // A command that crashes its node goes on to the others, which may refuse it.
        let (value, node) = (&op.argument, if op.is_ok() { &op.node } else { &op.first_node });
        let completion = serde_json::from_value::<Completion>(op.value().clone());
        let Completion { sent, reply, .. } =
            completion.unwrap_or(Completion { reply: op.result(), ..Completion::default() });

        let command =
            sent.or_else(|| value.as_str().map(str::to_owned).or_else(|| client?.fence(value)));
        Sent {
            command: command.unwrap_or(op.request()),
            node: node.as_ref().map_or_default(ToString::to_string),
            reply,
        }
    }
}

fn of_command(op: &Op, client: Option<&Client>) -> Step {
    let Sent { command, node, reply } = Sent::of(op, client);
    let below = Vec::from_iter((!reply.is_empty()).then(|| format!("Reply: {}", code(&reply))));
    Step {
        time: op.invoked,
        text: send(&command, &node, client),
        below,
        act: Act::Command(op.clone()),
    }
}

/// The two reads that show the field which a reason names.
fn of_reads(divergence: &Divergence, reason: &str, client: Option<&Client>) -> Vec<Step> {
    let is_named = |it: &&DifferingField| reason.contains(&it.place());
    let Some(differing @ DifferingField { nodes, read, pointer, values, .. }) =
        divergence.fields.iter().find(is_named)
    else {
        return Vec::new();
    };
    let field = if pointer.is_empty() { "Reply".to_owned() } else { code(pointer) };
    let step = |at: usize| {
        let below = vec![format!("{field}: {}", code(&values[at]))];
        Step {
            time: divergence.times[at],
            text: send(read, nodes[at].as_str(), client),
            below,
            act: Act::Read { field: differing.clone(), side: at },
        }
    };
    vec![step(0), step(1)]
}

/// The history has only the time of an operation's first attempt, and the node of its last.
fn of_operation(op: &Op, client: Option<&Client>) -> Step {
    let [first, last] = [&op.first_node, &op.node].map(|it| Some(it.as_ref()?.as_str()));
    let (request, node) = (truncate(&op.request(), REQUEST_CHARS), first.or(last));
    let mut step = format!("Do {} at {}.", code(&request), escaped(node.unwrap_or("any node")));
    if let attempts @ 2.. = op.msg_ids.len() {
        let last = escaped(last.unwrap_or("any node"));
        let _ =
            write!(step, " It takes {attempts} attempts; the result is from the last, at {last}.");
    }
    let late = if op.timeout.is_some() { ", after the client's timeout" } else { "" };
    let end = op.completed.map(|it| format!(" at {}{late}", seconds(it)));
    let result = code(&truncate(&op.result(), LINE_CHARS));
    let below =
        client.and_then(|it| it.shell_line(op, last.or(first)?)).map(|it| code(&it)).into_iter();
    let below = below.chain([format!("Result{}: {result}", end.unwrap_or_default())]).collect();
    Step { time: op.invoked, text: step, below, act: Act::Operation(op.clone()) }
}

/// The faults and restarts. Recorded calls replace the faults that request them.
fn events(
    run: &RunDir,
    manifest: &Manifest,
    faults: &[(FaultEvent, String)],
    has_calls: bool,
) -> Vec<Step> {
    let mut steps = Vec::new();
    for (event, text) in faults {
        let lost = lost_writes(event);
        let text = match (Group::of_fault(&event.fault), event.op) {
            (None | Some(Group::Membership | Group::Transfer), FaultOp::Inject | FaultOp::Heal)
                if has_calls =>
            {
                continue;
            }
            (Some(group), FaultOp::Heal) if group.restarts_nodes() => continue,
            (Some(Group::Stall), FaultOp::Inject) => stall(event, text),
            (Some(Group::Stall), FaultOp::Heal) => escaped(&format!(
                "Let the paused thread of {} continue.",
                event.targets.iter().map(ToString::to_string).collect::<String>()
            )),
            (Some(Group::Kill), FaultOp::Inject) => escaped(&match event.parameters() {
                FaultParams::Kill { halt_after: Some(_), .. } => {
                    let mut plain = event.clone();
                    plain.params.retain(|key, _| !HALT_KEYS.contains(&key.as_str()));
                    let killed = timeline::describe_fault(&plain);
                    format!("{killed} (SIGKILL), just before a file operation.")
                }

                _ => format!("{text} (SIGKILL)."),
            }),
            _ if !lost.is_empty()
                && let Some(node) = event.observed().signalled_node() =>
            {
                escaped(&format!("{node} loses unsynced writes")) + ":"
            }
            (Some(Group::Pause), FaultOp::Inject) => escaped(&format!("{text} (SIGSTOP).")),
            _ => escaped(&format!("{text}.")),
        };
        steps.push(Step {
            time: event.time,
            text,
            below: lost.iter().map(|it| code(it)).collect(),
            act: Act::Fault(event.clone()),
        });
    }

    let (clock, starts) = (RunTimes::read(run), Start::all(run).unwrap_or_default());
    for node in &manifest.nodes {
        let start = |number| starts.iter().find(|it| it.node == *node && it.incarnation == number);
        let name = escaped(&manifest.label(node));
        let mut previous_exit = None;
        for (number, time, exit) in clock.lifetimes(node) {
            let Some(exited) = std::mem::replace(&mut previous_exit, exit) else { continue };
            let is_fault = |it: &&FaultEvent| it.time == exited && it.targets.contains(node);
            let event = faults.iter().map(|(event, _)| event).find(is_fault);
            let cause = event.map(|it| Group::of_fault(&it.fault));
            match cause.zip(event.map(|it| it.op)) {
                None => steps.push(Step::new(
                    exited,
                    format!("({name} has stopped.)"),
                    Act::Stop(node.clone()),
                )),
                // A node whose disk has failed is restarted when the disk is healed.
                Some((Some(Group::Disk), FaultOp::Heal)) => {
                    steps.push(Step::new(
                        exited,
                        format!("Kill {name} (SIGKILL)."),
                        Act::Stop(node.clone()),
                    ));
                }
                Some(_) => {}
            }

            let changes =
                start(number).zip(start(0)).map(|(now, first)| setup::changes(now, first));
            let changes = changes.iter().flatten().map(|it| format!("With {}", code(it))).collect();
            let is_empty = start(number).is_some_and(|it| it.has_empty_data);
            let is_kept = cause == Some(Some(Group::Kill))
                || event.is_some_and(|it| it.fault == "restart-graceful");
            let data = match (is_kept, is_empty) {
                // A container may keep its data in a volume or in its writable layer.
                (true, _) if manifest.has_images() => ", with its data",
                (false, _) if manifest.has_images() => "",
                (_, false) => ", with its data",
                (true, true) => ", with its data directory, in which it has saved nothing",
                (false, true) => ", with an empty data directory",
            };

            let is_wiped = is_empty && !is_kept && !manifest.has_images();
            let act = Act::Start { node: node.clone(), incarnation: number, is_wiped };
            steps.push(Step {
                time,
                text: format!("Start {name} again{data}."),
                below: changes,
                act,
            });
        }
    }

    steps
}

fn lost_writes(event: &FaultEvent) -> Vec<String> {
    PowerLoss::of(event).map_or_default(|it| it.lost)
}

fn stall(event: &FaultEvent, text: &str) -> String {
    let Cause::Fired { event: MatchedEvent::Site { node, function, file, line, .. }, .. } =
        event.cause()
    else {
        return escaped(text);
    };
    if file.is_empty() {
        return escaped(text);
    }

    let is_go = std::path::Path::new(&file).extension().is_some_and(|it| it == "go");
    format!(
        "In {}, pause the {} that reaches {} in {}. The rest of the process keeps running.",
        escaped(node.as_str()),
        if is_go { "goroutine" } else { "thread" },
        code(&format!("{file}:{line}")),
        code(&function),
    )
}
