//! Maps what an ordinary run records to the rules of the node contract: the protocol errors of
//! nodes (breaches), their unexpected exits, and the results of checks.
//!
//! The user then sees a numbered rule with its usual fix, in place of a failed run.

use std::collections::BTreeMap;

use anyhow::Result;
use cluster::host::crash_log;
use cluster::manifest::{BreachKind, Traffic};
use results::CheckVerdict::{Unknown, Valid, Violation};
use results::FaultEvent;
use results::manifest::{RunOutcome, UnexpectedExit};
use results::observers::Observed;
use results::status_log::read_status_log;

use super::recorded::Run;
use super::{Findings, Rule, Subject};
use crate::conform::Status;

fn rule_of(kind: BreachKind) -> Rule {
    match kind {
        BreachKind::Malformed => Rule::Lines,
        BreachKind::Addressing => Rule::Addressing,
        BreachKind::InReplyTo => Rule::InReplyTo,
        BreachKind::Framing => Rule::Framing,
        BreachKind::Init => Rule::Starts,
        BreachKind::Hello => Rule::Hello,
        BreachKind::Status => Rule::Status,
        BreachKind::Idle => Rule::Idle,
        BreachKind::Wake => Rule::Wakes,
        BreachKind::Halt => Rule::Halts,
        BreachKind::Nondeterministic => Rule::Deterministic,
    }
}

pub fn breaches(run: &Run, found: &mut Findings) {
    for (breach, kind) in run.manifest.breaches.iter().zip(&run.manifest.internal.breach_kinds) {
        found.fail(rule_of(*kind), &breach.what);
    }

    if let Some(storm) = &run.manifest.internal.storm
        && let Some(why) = run.reason_if("liveness", Violation)
    {
        let is_of_timers = storm.flows.iter().all(|it| it.traffic == Traffic::WakeUps);
        found.fail(if is_of_timers { Rule::Wakes } else { Rule::Recovers }, why);
    }
}

pub fn exit_text(exit: &UnexpectedExit) -> String {
    let cause = crash_log::cause(&exit.log_tail).map_or_default(|it| format!(": {it}"));
    let node = checker::invariants::with_restart(&exit.node, exit.incarnation);
    format!("{node} ended with {}{cause}", exit.status)
}

pub fn startup(run: &Run, found: &mut Findings) {
    match &run.manifest.outcome {
        RunOutcome::NeverServed { reason } if run.manifest.breaches.is_empty() => {
            let suspect = run.manifest.internal.unready.as_ref().and_then(|it| it.suspect);
            let otherwise = if run.is_unsupported { Rule::ReadWrite } else { Rule::Starts };
            found.fail(suspect.map_or(otherwise, rule_of), reason)
        }
        RunOutcome::Failed { reason } => found.fail(Rule::ClientRuns, reason),
        _ if run.manifest.times.ready.is_some() => found.pass(Rule::Starts),
        _ => {}
    }
}

/// Whether a fault of this group had an effect.
pub fn took_effect(faults: &[FaultEvent], group: &str) -> bool {
    faults.iter().any(|it| it.fault.starts_with(group) && it.shows_effect())
}

pub fn under_faults(
    subject: &Subject,
    run: &Run,
    faults: &[FaultEvent],
    found: &mut Findings,
) -> Result<()> {
    let manifest = &run.manifest;
    for exit in &manifest.exits {
        let is_restart = manifest.exits[0].incarnation > 0;
        found.fail(if is_restart { Rule::Restarts } else { Rule::Stays }, exit_text(exit));
    }

    let statuses = read_status_log(&run.dir.statuses())?;
    let mut latest = BTreeMap::new();
    for it in statuses.iter().filter(|_| !manifest.status_is_a_hint) {
        let now = [it.term, it.commit, it.applied];
        if let Some(before) = latest.insert((&it.node, it.incarnation), now)
            && before.iter().zip(now).any(|(before, now)| now < *before)
        {
            found.fail(
                Rule::Status,
                format!("[term, commit, applied] of {} went from {before:?} to {now:?}", it.node),
            );
        }
    }

    if manifest.outcome != RunOutcome::Completed {
        return Ok(());
    }

    let mut held =
        vec![Rule::Stays, Rule::Lines, Rule::InReplyTo, Rule::Idle, Rule::Wakes, Rule::ClientRuns];
    if run.reason_if("liveness", Valid).is_some() {
        held.push(Rule::Recovers);
        held.extend(took_effect(faults, "kill").then_some(Rule::Restarts));
    } else if let Some(why) =
        run.reason_if("liveness", Violation).filter(|_| manifest.exits.is_empty())
    {
        found.fail(Rule::Recovers, why);
    } else if let Some(why) = run.reason_if("liveness", Unknown) {
        found.add(Rule::Recovers, Status::NotReached, why);
    }

    held.extend(subject.backend().capabilities().routes_messages.then_some(Rule::Addressing));
    if took_effect(faults, "partition") {
        held.extend([Rule::PeerAddresses, Rule::Framing]);
    } else if subject.applies(Rule::PeerAddresses)
        && faults
            .iter()
            .any(|it| it.fault.starts_with("partition") && it.op == results::FaultOp::Inject)
        && statuses.iter().any(|it| it.role == "follower" && it.commit > 0)
    {
        found.fail(Rule::PeerAddresses, "followers commit entries, but partitions met no traffic");
    }
    held.into_iter().filter(|rule| subject.applies(*rule)).for_each(|rule| found.pass(rule));

    if let Some(observed) =
        Observed::read(&run.dir, manifest)?.filter(|it| it.complete || it.failure.is_some())
    {
        match (&observed.failure, observed.gap()) {
            (Some(why), _) if subject.applies(Rule::Decoder) => found.fail(Rule::Decoder, why),
            (Some(why), _) if observed.from_states => found.fail(Rule::StateLines, why),
            (_, Some(why)) => found.fail(Rule::Patterns, why),
            (_, None) => {
                found.pass(if observed.from_states { Rule::StateLines } else { Rule::Decoder });
                if observed.patterns.iter().any(|it| it.matches > 0) {
                    found.pass(Rule::Patterns);
                }
            }
        }
    }
    Ok(())
}
