//! Adds the node, the time and the stacks of a hang to a lack of progress. It changes no verdict.

use protocol::NodeId;
use results::evidence::Evidence;
use results::{Check, CheckVerdict};
use tracer::hang::{Frame, Obstacle};

use super::liveness::LIVENESS;
use super::replicas::REPLICAS;
use super::states::LAGGING;
use crate::judge::finding::{Finding, Findings};
use crate::judge::signature::{Signature, UNANSWERED};
use crate::manifest::{Manifest, Silence, Stack};
use crate::words::{plural, truncate};

const STACKS_SHOWN: usize = 8;
const FUNCTION_CHARS: usize = 120;

pub fn explain(manifest: &Manifest, checks: &mut [Check]) {
    for check in checks {
        if check.verdict == CheckVerdict::Unknown {
            explain_undecided(manifest, check);
        } else if [LIVENESS, REPLICAS].contains(&&*check.name)
            && let Some(mut found) = Findings::of(check)
        {
            let is_hang = |it: &&mut Finding| {
                it.check.name == LIVENESS || [LAGGING, UNANSWERED].contains(&it.signature.cause())
            };
            found.all.iter_mut().filter(is_hang).for_each(|it| explain_finding(manifest, it));
            found.into_check().into_iter().for_each(|it| *check = it);
        }
    }
}

fn explain_finding(manifest: &Manifest, finding: &mut Finding) {
    let named = Vec::from_iter(finding.nodes.iter().cloned());
    let stacks = relevant(manifest, &named);
    let cause = add_stacks(&mut finding.check, &stacks);
    if let Some(refinement) = Evidence::of(&finding.check).circumstance {
        finding.signature = Signature::of_anomaly(
            &finding.check.name,
            finding.signature.anomaly(),
            Some(&refinement),
        );
    }

    // Without a stack, the node that fell silent first is the best guess.
    let is_relevant = |it: &&Silence| match cause {
        Some(stack) => it.node == stack.node,
        None => it.kind.is_none() && (named.is_empty() || named.contains(&it.node)),
    };
    let silence = manifest.silences().filter(is_relevant).min_by_key(|it| it.since_ns);
    if let Some(silence) = silence.filter(|it| !finding.check.reason.contains(&it.to_string())) {
        finding.check.reason += &format!("; {silence}");
    }

    // `debug` stops on the first node, at the onset.
    let Some(node) = cause.map(|it| &it.node).or(silence.and(named.first())) else { return };
    finding.nodes.insert(node.clone());
    finding.check.add_evidence(|it| {
        it.nodes =
            [node].into_iter().chain(named.iter().filter(|it| *it != node)).cloned().collect();
        it.onset_ns = silence.map(|it| it.noticed_ns);
    });
}

fn explain_undecided(manifest: &Manifest, check: &mut Check) {
    let overdue = manifest.silences().filter(|it| it.overdue_ns.is_some());
    let mut stacks = relevant(manifest, &Vec::from_iter(overdue.map(|it| it.node.clone())));
    match check.name.as_str() {
        // A run that was stopped has a single sample, in which a wait proves nothing.
        "completed" => stacks.retain(|it| it.obstacle <= Obstacle::Spin),
        LIVENESS | REPLICAS if manifest.outcome == results::manifest::RunOutcome::Completed => {}
        _ => return,
    }
    add_stacks(check, &stacks);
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
    all.truncate(STACKS_SHOWN);
    all
}

/// Returns the likeliest cause. A goroutine may wait to send by design, so it is only listed.
fn add_stacks<'a>(check: &mut Check, stacks: &[&'a Stack]) -> Option<&'a Stack> {
    let cause = Some(*stacks.first()?).filter(|it| it.obstacle != Obstacle::Send);
    check.add_evidence(|it| {
        it.events = stacks.iter().map(|stack| describe(stack, usize::MAX)).collect();
        let innermost = cause.and_then(|stack| stack.frames.first());
        it.circumstance = innermost.map(|frame| format!("in {}", short_name(frame)));
    });
    check.reason += &format!("; {}", describe(stacks[0], 1));
    cause
}

fn describe(stack: &Stack, frames_max: usize) -> String {
    let tasks = plural(stack.count, if stack.are_goroutines { "goroutine" } else { "thread" });
    let state = match stack.obstacle {
        Obstacle::EndlessLoop => "computing",
        Obstacle::Spin => "spinning",
        Obstacle::Lock => "waiting for a lock",
        Obstacle::Send => "waiting to send on a channel",
    };

    let place = |frame: &Frame| match frame.file.rsplit('/').next().unwrap_or_default() {
        "" => short_name(frame),
        file => format!("{} ({}:{})", short_name(frame), results::shown(file.as_ref()), frame.line),
    };
    let places = Vec::from_iter(stack.frames.iter().take(frames_max).map(place)).join(", from ");
    let places = if places.is_empty() { "code without the product's symbols" } else { &places };
    format!("{} has {tasks} {state} in {places}", stack.node)
}

/// A name without Go's import path and pointer receiver. In a signature, `*` would be a wildcard.
fn short_name(frame: &Frame) -> String {
    let name = frame.function.rsplit('/').next().unwrap_or_default();
    truncate(&name.replace(|it| "(*)".contains(it) || results::is_control(it), ""), FUNCTION_CHARS)
}
