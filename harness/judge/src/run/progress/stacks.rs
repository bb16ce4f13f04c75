//! Gives each symptom (a lack of progress) its node, its onset, and the stack that refines its
//! signature.
//!
//! Different hangs look alike to clients. Adding the function in which a thread is stuck to the
//! signature keeps them apart, so that a user who accepts one as known still sees the others.

use std::cmp::Reverse;
use std::collections::BTreeSet;

use cluster::manifest::{LivenessFailure, Manifest, Stack};
use cluster::words::{plural, truncate};
use protocol::NodeId;
use results::Check;
use tracer::hang::{Frame, Obstacle};

use super::liveness::LIVENESS;
use super::{Crashes, Scope, Symptom};
use crate::finding::Finding;
use crate::signature::Signature;

const STACKS_SHOWN: usize = 8;
const FUNCTION_CHARS: usize = 120;
/// The refinement of a hang without a stack. The anomaly alone would match every refinement.
const NO_STACK: &str = "no stack";
const LOCK_WAIT: &str = "waiting for a lock";
const AWAITED: &str = "that others wait for";

pub(super) fn refine(manifest: &Manifest, crashes: &Crashes<'_>, symptoms: &mut [&mut Symptom]) {
    let suspects = Vec::from_iter(symptoms.iter().filter_map(|it| it.node().cloned()));
    let mut silent = Vec::from_iter(manifest.silences().filter(|it| it.kind.is_none()));
    silent.sort_by_key(|it| it.since_ns);

    // The stacks are from the end of the run.
    for symptom in symptoms.iter_mut().filter(|it| !matches!(it.scope, Scope::Majority(_))) {
        let own = symptom.node().cloned();
        let is_outage = own.is_none() && !symptom.is_refusal() && !manifest.is_refusing();

        // The cause may be on another node, but not on one whose stack has a symptom of its own.
        let mut stacks = relevant(manifest, if is_outage { &suspects } else { own.as_slice() });
        stacks.retain(|it| {
            let is_unclaimed = symptom.needs_quorum && !suspects.contains(&it.node);
            is_outage || is_unclaimed || Some(&it.node) == own.as_ref()
        });
        let cause = add_stacks(&mut symptom.found, &stacks);
        if !symptom.is_proven {
            continue;
        }

        // Without a stack, the node that fell silent first is the best guess.
        let node = cause.map(|it| &it.node).or(own.as_ref());
        let silence = silent.iter().find(|it| node.map_or(is_outage, |node| it.node == *node));
        let found = &mut symptom.found;
        if let Some(silence) = silence {
            found.evidence.onset_ns = Some(silence.noticed_ns);
            if !found.check.reason.contains(&silence.to_string()) {
                found.add_note(&silence.to_string());
            }
        }
        // `debug` stops on the first node, at the onset.
        if let Some(node) = node {
            found.evidence.nodes.retain(|it| it != node);
            found.evidence.nodes.insert(0, node.clone());
            found.nodes.insert(node.clone());
        }

        if let Some(stack) = cause.filter(|it| !it.frames.is_empty()) {
            name_function(manifest, symptom, stack, is_outage);
        } else {
            let is_hang = silence.is_some_and(|it| it.local_ns.is_some());
            let culprit = node.or(silence.filter(|_| is_hang).map(|it| &it.node));
            symptom.culprits.extend(culprit.cloned());
            name_circumstance(manifest, symptom, !crashes.during(&symptom.period).is_empty());
        }
    }
}

/// Threads that wait for one lock are one hang, whichever request noticed it. So the signature does
/// not depend on their order, and a pattern may name any of them. Where the holders of the locks are
/// known, they name the hang, because two deadlocks may have the same waiters.
fn name_function(manifest: &Manifest, symptom: &mut Symptom, cause: &Stack, is_outage: bool) {
    let all = manifest.internal.stacks.iter().filter(|it| !it.frames.is_empty());
    let shares_lock =
        |it: &&Stack| it.node == cause.node && it.lock.is_some() && it.lock == cause.lock;
    let mut waiters = Vec::from_iter(all.clone().filter(shares_lock).chain([cause]));
    // A thread that holds a lock and waits for another tends to be deeper in the product.
    waiters.sort_by_cached_key(|it| (Reverse(it.frames.len()), place(it)));
    let places = BTreeSet::from_iter(waiters.iter().map(|it| place(it)));

    // A holder that waits for no lock is also named by where it has stopped.
    let mut holders = BTreeSet::new();
    for stack in all.clone().filter(|it| it.node == cause.node && it.holder.is_some()) {
        let stop = stack.frames.first().filter(|_| stack.lock.is_none());
        holders.extend(stack.holder.iter().chain(stop).map(short_name));
    }
    let name = match holders.is_empty() {
        true => place(waiters[0]),
        false => format!("in {}", Vec::from_iter(holders).join(" and ")),
    };

    let found = &mut symptom.found;
    if is_outage {
        let alike = all.filter(|it| it.obstacle == cause.obstacle && places.contains(&place(it)));
        symptom.culprits.extend(alike.map(|it| it.node.clone()));
        if cause.obstacle == Obstacle::Lock {
            found.evidence.anomaly = LivenessFailure::anomaly(&[LivenessFailure::NoProgress]);
        }
    }

    let names = places.iter().cloned().chain(places.iter().filter_map(|it| without_method(it)));
    let aliases = BTreeSet::from_iter(names.map(|it| refined(found, &it)));
    set_refinement(found, &name);
    found.aliases = aliases.into_iter().filter(|it| *it != found.signature).collect();
}

/// `T[...]` for `T[...].Get[...]`. Known failures may have that form, which Go printed before 1.27.
fn without_method(place: &str) -> Option<String> {
    let (start, rest) = place.split_once("[...]")?;
    let (_, end) = rest.rsplit_once("[...]")?;
    Some(format!("{start}[...]{end}"))
}

/// Keeps the failures without a stack apart from each other, and from those with one.
fn name_circumstance(manifest: &Manifest, symptom: &mut Symptom, is_node_down: bool) {
    let is_outage = symptom.scope == Scope::Cluster;
    let is_traced = manifest.virtual_unix_ns.is_some();
    let found = &mut symptom.found;

    let refinement = if is_outage && !symptom.culprits.is_empty() {
        "unresponsive node"
    } else if is_outage && is_node_down {
        found.evidence.to_do.get_or_insert_with(|| {
            "A crashed node was down. If the system needs that node, lower `model.tolerates`."
                .into()
        });
        "node down"
    } else if is_traced || found.check.name == LIVENESS && !symptom.needs_quorum {
        NO_STACK
    } else {
        // The same failure has this signature under the tracer.
        return found.aliases.push(refined(found, NO_STACK));
    };
    found.aliases.push(found.signature.clone());
    set_refinement(found, refinement);
}

fn refined(found: &Finding, refinement: &str) -> Signature {
    let anomaly = found.evidence.anomaly.as_deref().unwrap_or(found.signature.anomaly());
    Signature::of_anomaly(&found.check.name, anomaly, Some(refinement))
}

fn set_refinement(found: &mut Finding, refinement: &str) {
    found.signature = refined(found, refinement);
    found.evidence.circumstance = Some(refinement.to_owned());
}

fn place(stack: &Stack) -> String {
    format!("in {}", stack.frames.first().map_or_default(short_name))
}

/// Whether a finding is a hang that is named by a wait for a lock. A thread may spin by design.
pub fn is_located_hang(finding: &Finding) -> bool {
    let is_named = finding.check.name == LIVENESS && finding.signature.cause().contains("(in ");
    is_named && [LOCK_WAIT, AWAITED].iter().any(|it| finding.check.reason.contains(it))
}

/// Whether a run ended with a thread that is stuck where one of this hang was, whatever its verdict.
pub fn is_stuck_alike(hang: &Finding, manifest: &Manifest) -> bool {
    let stacks = manifest.internal.stacks.iter().filter(|it| it.obstacle == Obstacle::Lock);
    stacks.map(|it| format!("({})", place(it))).any(|place| {
        [&hang.signature].into_iter().chain(&hang.aliases).any(|it| it.cause().ends_with(&place))
    })
}

/// Whether a thread was looping when the run was stopped.
pub fn was_stopped_in_a_loop(manifest: &Manifest) -> bool {
    manifest.internal.stacks.iter().any(|it| it.obstacle <= Obstacle::Spin)
}

/// Says where a run that was stopped had been computing. In its single sample, a wait proves nothing.
pub fn explain_stop(manifest: &Manifest, completed: &mut Check) {
    let mut stacks = relevant(manifest, &[]);
    stacks.retain(|it| it.obstacle <= Obstacle::Spin);
    let Some(first) = stacks.first() else { return };

    completed.reason += &format!("; {}", describe(first, 1));
    completed.add_evidence(|it| {
        it.events = stacks.iter().take(STACKS_SHOWN).map(|it| describe(it, usize::MAX)).collect();
        it.circumstance = (!first.frames.is_empty()).then(|| place(first));
    });
}

/// The stacks in the order in which they may explain the silence of these nodes.
fn relevant<'a>(manifest: &'a Manifest, nodes: &[NodeId]) -> Vec<&'a Stack> {
    // A thread that spins on every node may poll by design.
    let spins_everywhere = |own: &Stack| {
        let function = |it: &Stack| it.frames.first().map(short_name);
        let alike = manifest
            .internal
            .stacks
            .iter()
            .filter(|it| it.obstacle == Obstacle::Spin && function(it) == function(own));
        own.obstacle == Obstacle::Spin && alike.count() >= manifest.nodes.len().max(2)
    };

    let mut all = Vec::from_iter(&manifest.internal.stacks);
    all.sort_by_key(|it| {
        let (is_endless, is_send) =
            (it.obstacle == Obstacle::EndlessLoop, it.obstacle == Obstacle::Send);
        (
            !is_endless,
            is_send,
            spins_everywhere(it),
            !nodes.contains(&it.node),
            it.frames.is_empty(),
            it.obstacle,
        )
    });
    all
}

/// Returns the likeliest cause. A goroutine may wait to send by design, so it is only listed.
fn add_stacks<'a>(found: &mut Finding, stacks: &[&'a Stack]) -> Option<&'a Stack> {
    let first = *stacks.first()?;
    let shown = stacks.iter().take(STACKS_SHOWN);
    found.evidence.events = shown.map(|stack| describe(stack, usize::MAX)).collect();
    let others = stacks[1..].iter().filter(|it| it.node == first.node && it.holder.is_some());
    for stack in [&first].into_iter().chain(others.take(STACKS_SHOWN)) {
        found.add_note(&describe(stack, 1));
    }
    (first.obstacle != Obstacle::Send).then_some(first)
}

fn describe(stack: &Stack, frames_max: usize) -> String {
    let tasks = plural(stack.count, if stack.are_goroutines { "goroutine" } else { "thread" });
    let state = match stack.obstacle {
        Obstacle::EndlessLoop => "computing",
        Obstacle::Spin => "spinning",
        Obstacle::Lock if stack.holder.is_some() && stack.lock.is_none() => "stopped",
        Obstacle::Lock if stack.is_in_cycle() => &format!("in a deadlock, {LOCK_WAIT}"),
        Obstacle::Lock => LOCK_WAIT,
        Obstacle::Send => "waiting to send on a channel",
    };

    let places = Vec::from_iter(stack.frames.iter().take(frames_max).map(located)).join(", from ");
    let places = if places.is_empty() { "code without the server's symbols" } else { &places };
    // A dump does not show where a thread took a `java.util.concurrent` lock.
    let held = match &stack.holder {
        None => String::new(),
        Some(it) if Some(it) == stack.frames.first() => format!(", while holding a lock {AWAITED}"),
        Some(it) => format!(", while holding a lock from {} {AWAITED}", located(it)),
    };
    format!("{} has {tasks} {state} in {places}{held}", stack.node)
}

/// A function, with its file and line if they are known.
pub(super) fn located(frame: &Frame) -> String {
    match frame.file.rsplit('/').next().unwrap_or_default() {
        "" => short_name(frame),
        file => format!("{} ({}:{})", short_name(frame), results::shown(file.as_ref()), frame.line),
    }
}

/// A name without Go's import path and pointer receiver. In a signature, `*` would be a wildcard.
pub(super) fn short_name(frame: &Frame) -> String {
    let name = frame.function.rsplit('/').next().unwrap_or_default();
    truncate(&name.replace(|it| "(*)".contains(it) || results::is_control(it), ""), FUNCTION_CHARS)
}
