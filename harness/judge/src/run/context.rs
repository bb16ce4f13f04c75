//! Adds to a violation the events that preceded it, and the known bugs that match it.
//!
//! A counterexample shows what went wrong, but not what led to it. So the verdict's `stats` also
//! list steps such as the nodes' last restarts and the writes that a power loss discarded, as a
//! starting point for debugging. The known bugs are those of the system file.

use cluster::manifest::{Manifest, OpenBug};
use cluster::system::api::FENCE;
use protocol::NodeId;
use results::fault_log::Cause;
use results::marks::RunTimes;
use results::ops::Op;
use results::timeline::{Step, Subject, describe_fault, own_steps};
use results::{FaultEvent, FaultOp, RunDir, RunVerdict};

use super::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use crate::DURABILITY;
use crate::causes::{BEFORE_EXIT, causes, findings};
use crate::signature::Signature;

/// The stat with the steps that touched the object of the earliest finding.
pub const LEAD_UP: &str = "lead_up";
/// The stats with the known bugs that a finding identifies, and with those that it may show.
pub const KNOWN_BUGS: [&str; 2] = ["known_bugs", "candidate_bugs"];

/// The maximum number of faults at sites that a verdict names.
const LISTED_MAX: usize = 8;
/// The commands of the workload `api` that it names: the longest burst without faults.
const COMMANDS_MAX: usize = 20;
const OWN_STEPS_PER_KIND: usize = 2;
const FAULTS_AFTER_WRITE: usize = 4;

pub fn explain(run: &RunDir, manifest: &Manifest, faults: &[FaultEvent], verdict: &mut RunVerdict) {
    let causes = causes(verdict);
    let Some(first) = causes.first() else { return };
    let subject = Subject::of(run, &first.check);
    let until = causes.iter().filter_map(|it| it.time_ns).min().unwrap_or(u64::MAX);
    super::power_loss::explain(faults, until, verdict);
    let timed = |time: u64, text: &str| format!("{:.3}s {text}", time as f64 / 1e9);

    let mut steps = subject.lead_up(run);
    if manifest.internal.states.is_some() {
        steps.retain(|it| it.at.is_empty());
        steps.extend(last_commands(run, subject.time));
    }
    steps.extend(last_restarts(run, manifest, subject.onset));
    if first.check.name == DURABILITY {
        steps.extend(faults_after_write(&subject, faults));
    }
    if manifest.observed {
        let own = own_steps(run, subject.onset, OWN_STEPS_PER_KIND).into_iter();
        steps.extend(own.filter(|it| Some(it.time) > manifest.times.ready));
    }
    steps.sort_by_key(|it| it.time);
    let lead_up = steps.iter().map(|it| timed(it.time, &it.text)).collect();

    let is_at_site = |event: &&FaultEvent| {
        let Cause::Fired { when, .. } = event.cause() else { return false };
        event.op == FaultOp::Inject && when.site.is_some() && when.after.is_none()
    };
    let sites = faults.iter().filter(is_at_site).filter(|it| it.time <= until);
    let mut sites = Vec::from_iter(sites.map(|it| timed(it.time, &describe_fault(it))));
    sites.drain(..sites.len().saturating_sub(LISTED_MAX));

    let [known, candidates] = known_bugs(&manifest.internal.known_bugs, verdict);
    // A crash logs its alarm just before its exit.
    if causes.iter().any(|it| it.check.name == UNEXPECTED_EXIT)
        && ![UNEXPECTED_EXIT, LOG_ALARMS].contains(&&*first.check.name)
    {
        verdict.stats.insert(BEFORE_EXIT.to_owned(), first.check.name.clone().into());
    }

    let names = [LEAD_UP, RunVerdict::SITES].into_iter().chain(KNOWN_BUGS);
    for (name, lines) in names.zip([lead_up, sites, known, candidates]) {
        if !lines.is_empty() {
            verdict.stats.insert(name.to_owned(), lines.into());
        }
    }
}

/// The latest restart of each node before a time.
fn last_restarts(run: &RunDir, manifest: &Manifest, until: u64) -> Vec<Step> {
    let clock = RunTimes::read(run);
    let restart = |node: &NodeId| {
        let starts = clock.lifetimes(node).skip(1).map(|(_, start, _)| start);
        let time = starts.filter(|it| *it <= until).last()?;
        Some(Step { time, at: node.to_string(), text: format!("{node} restarts") })
    };
    manifest.nodes.iter().filter_map(restart).collect()
}

/// A missing write and the first faults during or after it. Final reads reveal the loss much later.
fn faults_after_write(subject: &Subject, faults: &[FaultEvent]) -> Vec<Step> {
    let Some(write) = subject.cited.iter().find(|it| it.writes) else { return Vec::new() };
    let step = |time, text| Step { time, at: String::new(), text };

    let healed = faults.iter().filter(|it| it.op == FaultOp::Heal && it.time < write.invoked);
    let healed = std::collections::HashSet::<_>::from_iter(healed.map(|it| it.id));
    let later = faults.iter().filter(|it| it.op == FaultOp::Inject && !healed.contains(&it.id));
    let mut steps = vec![step(write.invoked, format!("a client invokes {:.300}", write.request()))];
    steps.extend(later.take(FAULTS_AFTER_WRITE).map(|it| step(it.time, describe_fault(it))));
    steps
}

/// The end of the last burst before a time.
fn last_commands(run: &RunDir, until: u64) -> Vec<Step> {
    let (mut burst, mut is_over) = (Vec::new(), false);
    for op in Op::all(run).filter(|it| it.invoked <= until) {
        let Some(command) = op.argument.as_str().filter(|_| op.f != FENCE) else {
            is_over = true;
            continue;
        };
        if std::mem::take(&mut is_over) {
            burst.clear();
        }

        let reply = op.value()["reply"].as_str().map_or_else(|| op.result(), str::to_owned);
        burst.push(Step {
            time: op.invoked,
            at: String::new(),
            text: format!("{command:.300} -> {reply:.120}"),
        });
    }
    burst.split_off(burst.len().saturating_sub(COMMANDS_MAX))
}

/// The names of the bugs that a finding identifies, and of the candidates for the other findings.
fn known_bugs(bugs: &[OpenBug], verdict: &RunVerdict) -> [Vec<String>; 2] {
    let mut names = [Vec::new(), Vec::new()];
    for finding in findings(verdict) {
        let matching = bugs.iter().filter(|it| {
            finding.matches(&Signature::from(it.signature.as_str()))
                && finding.check.reason.contains(&it.contains)
        });
        let is_open = matching.clone().all(|it| it.is_candidate);
        for bug in matching.filter(|it| it.is_candidate == is_open) {
            if !names.iter().any(|it| it.contains(&bug.name)) {
                names[usize::from(is_open)].push(bug.name.clone());
            }
        }
    }
    names
}
