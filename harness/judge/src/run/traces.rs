//! The protocol's invariants, such as Election Safety, judged on the nodes' traces.
//!
//! A trace is a node's record of its votes, appends and commits. It can show a bug that no client
//! happened to observe. Protocols other than Raft are judged in `family`.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Read as _;
use std::time::Duration;

use checker::families::raft;
use checker::invariants::{Invariant, Timing, Violation, Witness};
use cluster::host::ansi::without_colours;
use cluster::manifest::Manifest;
use cluster::observe::library;
use protocol::state::StateLine;
use results::evidence::{Basis, Evidence};
use results::observers::Observed;
use results::trace_file::GroupFinding;
use results::{BudgetLimits, Check, CheckVerdict, RunDir, RunVerdict, trace_file};
use serde::{Deserialize as _, Serialize};
use serde_json::{Value as Json, json};

use super::activity::Activity;
use super::family;
use super::integrity::FileDamage;
use super::samples;
use super::violations::{examined, finding, unviolated};
use crate::finding::{Checked, Findings};
use crate::watch::Watch;

/// The invariants get this multiple of the time budget. Their cost is linear in the traces, so a
/// long run needs more time. The limit only serves to guarantee termination.
const BUDGET_FACTOR: u32 = 10;

/// This much of a log is searched for lines that no observer reads.
const LOG_START_BYTES: u64 = 256 << 10;

/// A check for each invariant of the system's family, and timing statistics (null if the traces
/// have none). `at_once` runs are judged concurrently.
pub fn check(
    run: &RunDir,
    manifest: &Manifest,
    activity: &Activity,
    damage: &FileDamage,
    limits: BudgetLimits,
    at_once: usize,
) -> (Vec<Checked>, Json) {
    let mut measured = Json::Null;
    let limits = BudgetLimits { time: limits.time.saturating_mul(BUDGET_FACTOR), ..limits };
    let watch = || {
        let watch = Watch::start(limits, at_once);
        move || watch.should_stop()
    };

    let family = trace_file::family_of(manifest);
    let is_raft = family == Some(&raft::FAMILY);
    let own = family
        .filter(|_| !is_raft)
        .and_then(|it| family::checks(run, manifest, activity, it, &watch()));
    if let Some(mut checks) = own {
        checks.extend(observers(run, manifest).map(Checked::from));
        let limits = Observed::read(run, manifest).ok().flatten().unwrap_or_default().not_covered;
        let limits = limits.iter().map(|(check, limit)| format!("{check}: {limit}"));
        checks.extend(Check::not_covered(&limits.collect::<Vec<_>>()).map(Checked::from));
        return (checks, measured);
    }

    let mut not_covered = Vec::new();
    let judged = trace_file::assess(run, manifest, &watch()).and_then(|assessed| {
        measured = assessed.timing.map_or(Json::Null, |timing| timing_stats(&timing, manifest));

        // The lab has no fsync and no membership, and `apply-order` covers what its nodes apply.
        if !manifest.internal.has_apply_lines {
            not_covered = assessed.not_covered;
        }
        not_covered.extend(activity.untraced_writes(&assessed.last_events));
        of_groups(run, manifest, &assessed.findings, assessed.others, &watch())
    });

    let mut checks: Vec<Checked> = match judged {
        Ok(checks) => checks,
        // An unreadable trace leaves every invariant undecided.
        Err(error) => Invariant::ALL
            .iter()
            .map(|invariant| {
                Check::new(invariant.name(), CheckVerdict::Unknown, error.to_string()).into()
            })
            .collect(),
    };

    samples::add(run, manifest, damage, &mut checks);
    let is_undecided = |check: &&mut Checked| check.verdict == CheckVerdict::Unknown;
    for check in checks.iter_mut().filter(is_undecided).filter(|_| !manifest.byzantine.is_empty()) {
        let to_do = "With Byzantine nodes, Raft's invariants can fail but not pass. Try more \
                     seeds, or --no-trace to check only the history.";
        check.add_evidence(|it| it.to_do = Some(to_do.to_owned()));
    }

    if Observed::read(run, manifest).ok().flatten().is_some_and(|it| it.from_states) {
        // The lab's state lines come from our adapter, so its users have none to correct.
        checks.iter_mut().filter(|_| !manifest.internal.has_apply_lines).for_each(advise_on_states);
    } else if checks.iter().all(|it| it.verdict == CheckVerdict::Skipped) {
        not_covered.extend(unobserved_lines(run, manifest));
    }

    if is_raft {
        checks.extend(family::shared_by_raft(run, manifest, &checks, &watch()));
    }
    checks.extend(observers(run, manifest).map(Checked::from));
    checks.extend(Check::not_covered(&not_covered).map(Checked::from));
    (checks, measured)
}

/// Names the mistakes of a wrapper that would give the same result, unless the finding has advice.
fn advise_on_states(check: &mut Checked) {
    if check.findings().first().is_some_and(|it| it.evidence.to_do.is_some()) {
        return;
    }

    let compares_logs = [Invariant::LogMatching, Invariant::StateMachineSafety]
        .iter()
        .any(|it| it.name() == check.name);
    let to_do = match check.verdict {
        CheckVerdict::Unknown => {
            "Compare the state lines in the nodes' logs with PROTOCOL.md, and check that each change is printed before the messages that depend on it."
        }
        CheckVerdict::Violation if compares_logs => {
            "If the state lines list only changed entries, confirm this with the whole log in each line."
        }
        _ => return,
    };
    check.add_evidence(|it| it.to_do = Some(to_do.to_owned()));
}

/// The lines at the start of a node's log that an observer could read, and its setting.
fn unobserved_lines(run: &RunDir, manifest: &Manifest) -> Option<String> {
    let mut start = Vec::new();
    let node = manifest.nodes.first().filter(|_| manifest.scenario.trace)?;
    std::fs::File::open(run.node_log(node))
        .ok()?
        .take(LOG_START_BYTES)
        .read_to_end(&mut start)
        .ok()?;

    let start = String::from_utf8_lossy(&start);
    if StateLine::is_in(&start) {
        return Some("the nodes' state lines, which need `observer.state_lines = true`".to_owned());
    }
    let library = without_colours(&start)
        .lines()
        .find_map(library::recognise)
        .filter(|_| !manifest.observed)?;
    Some(format!(
        "the elections in the nodes' logs, which need `observer.library = \"{}\"`",
        library.name()
    ))
}

/// The stat that names the properties of the system's protocol that were not checked.
pub const UNCHECKED: &str = "unchecked_properties";

/// The protocol properties among `checks` that were skipped; `None` if the system is not known to
/// run a protocol. A product of the family `none` is assumed to run Raft if any invariant was
/// judged on traces or on `status` samples.
pub fn unchecked(checks: &[Checked], manifest: &Manifest) -> Option<Vec<String>> {
    let family = trace_file::family_of(manifest);
    let is_invariant = |check: &&Checked| Invariant::ALL.iter().any(|it| it.name() == check.name);
    let is_skipped = |check: &&Checked| check.verdict == CheckVerdict::Skipped;
    let is_judged =
        |check: &Checked| !is_skipped(&check) || Evidence::of(check).basis == Some(Basis::Sampled);
    if family.is_none() && !checks.iter().filter(is_invariant).any(is_judged) {
        return None;
    }
    // The shared properties of a Raft run follow from its invariants.
    let own = family.filter(|family| **family != raft::FAMILY);
    let is_property = |check: &&Checked| {
        is_invariant(check) || own.is_some_and(|it| it.properties().any(|it| it.name == check.name))
    };
    Some(checks.iter().filter(is_property).filter(is_skipped).map(|it| it.name.clone()).collect())
}

/// The stat `UNCHECKED` of a verdict.
pub fn unchecked_in(verdict: &RunVerdict) -> Option<BTreeSet<String>> {
    BTreeSet::deserialize(verdict.stats.get(UNCHECKED)?).ok()
}

/// Intersects the properties that all earlier runs left unchecked with those of another run.
pub fn keep_unchecked(all: &mut Option<BTreeSet<String>>, run: Option<BTreeSet<String>>) {
    match (all.as_mut(), run) {
        (Some(all), Some(run)) => all.retain(|name| run.contains(name)),
        (None, run) => *all = run,
        (Some(_), None) => {}
    }
}

/// Lists unchecked properties, Raft's in the order of the paper; `None` if there are none.
pub fn unchecked_text(names: &BTreeSet<String>) -> Option<String> {
    let mut names = Vec::from_iter(names.iter().map(String::as_str));
    names.sort_by_key(|name| Invariant::ALL.iter().position(|it| it.name() == *name));
    (!names.is_empty()).then(|| names.join(", "))
}

/// The evidence of `observers`.
#[derive(Serialize)]
struct ObserverDetails {
    unmatched: Vec<String>,
    groups: Vec<String>,
}

/// `observers`: the observers covered the whole run. `None` if it had none.
fn observers(run: &RunDir, manifest: &Manifest) -> Option<Check> {
    let check = |verdict, reason: String| Check::new("observers", verdict, reason);
    let observed = match Observed::read(run, manifest) {
        Ok(observed) => observed?,
        Err(error) => return Some(check(CheckVerdict::Unknown, error.to_string())),
    };
    let unmatched = observed.patterns.iter().filter(|it| observed.complete && it.matches == 0);
    let unmatched: Vec<String> =
        unmatched.map(|it| format!("`{}` ({})", it.event, it.pattern)).collect();
    let check = match observed.gap() {
        Some(gap) => check(CheckVerdict::Unknown, gap),
        None if unmatched.is_empty() => check(CheckVerdict::Valid, String::new()),
        None => check(
            CheckVerdict::Valid,
            format!("patterns that never matched: {}", unmatched.join(", ")),
        ),
    };
    Some(check.with_evidence(json!(ObserverDetails { unmatched, groups: observed.groups })))
}

/// A check for each of `results`, with the violations of all groups.
fn of_groups(
    run: &RunDir,
    manifest: &Manifest,
    results: &[GroupFinding],
    others: Vec<GroupFinding>,
    should_stop: &dyn Fn() -> bool,
) -> Result<Vec<Checked>, results::Error> {
    // Only clocks order the violations of different groups and nodes.
    let step = |found: &GroupFinding| {
        let mut evidence = evidence(found, &[]);
        evidence.blame(run, found.violation.as_ref()?.step_events());
        evidence.wrong_step
    };
    let violated = results.iter().filter(|it| it.violation.is_some()).cloned().chain(others);
    let mut violated = Vec::from_iter(violated.map(|it| (step(&it), it)));
    violated.sort_by_key(|(step, found)| {
        let is_damage = found.violation.as_ref().is_some_and(Violation::is_damage);
        (step.as_ref().map_or(u64::MAX, |it| it.time_ns), is_damage)
    });

    // A story needs another pass over its group's traces, so each rule gets only one.
    let rule =
        |it: &GroupFinding| (it.finding.invariant, it.violation.as_ref().map(|it| it.anomaly));
    let mut rules = BTreeSet::new();
    let firsts = Vec::from_iter(
        violated.iter().map(|(_, it)| it).filter(|it| rules.insert(rule(it))).cloned(),
    );
    let stories = GroupFinding::stories(&firsts, run, manifest, should_stop)?;
    let mut stories = BTreeMap::from_iter(firsts.iter().map(rule).zip(stories));

    let mut checks = Vec::new();
    for GroupFinding { finding: result, extent, .. } in results {
        let (name, mut all) = (result.invariant.name(), Vec::new());
        for (step, found) in
            violated.iter().filter(|(_, it)| it.finding.invariant == result.invariant)
        {
            let evidence = evidence(found, &stories.remove(&rule(found)).unwrap_or_default());
            // The node at which damage shows may be innocent.
            let evidence = match found.violation.as_ref().is_some_and(Violation::is_damage) {
                true => Evidence { onset_ns: step.as_ref().map(|it| it.time_ns), ..evidence },
                false => Evidence { wrong_step: step.clone(), ..evidence },
            };
            all.extend(found.violation.as_ref().map(|it| finding(name, it, evidence)));
        }

        let check = Findings { all, examined: examined(*extent) }.violated();
        checks.push(check.unwrap_or_else(|| unviolated(name, &result.outcome).into()));
    }
    Ok(checks)
}

fn evidence(found: &GroupFinding, story: &[Witness]) -> Evidence {
    let events = found.violation.as_ref().map_or(&[][..], |it| &it.events);
    let mut evidence = Evidence::of_events(events, story);
    (evidence.group_index, evidence.group) = found.group.clone().unzip();
    evidence
}

/// Statistics for Raft's timing requirement (section 5.6 of the paper): broadcast time ≪ election
/// timeout ≪ MTBF. They are not judged.
fn timing_stats(timing: &Timing, manifest: &Manifest) -> Json {
    let millis = |duration: Duration| (duration.as_secs_f64() * 1e6).round() / 1e3;
    let requested = manifest.scenario.timing.election_timeout_ms_min;
    json!({
        "broadcasts": timing.broadcasts,
        "broadcast_ms_p50": millis(timing.broadcast_p50),
        "broadcast_ms_p99": millis(timing.broadcast_p99),
        "election_timeout_ms_min": manifest.real_election_timeout_ms_min.unwrap_or(requested),
        "election_timeout_ms_max": manifest.election_timeout_ms_max(),
        "leaderships": timing.leaderships,
        "leadership_ms_mean": millis(timing.leadership_mean),
    })
}

#[cfg(test)]
mod tests {
    use checker::invariants::{Invariants, TraceItem};
    use protocol::trace::{TRACE_FORMAT, TraceEvent};

    use super::*;
    use crate::finding::Examined;

    #[test]
    fn a_kept_suffix_cites_its_step_and_does_not_blame_the_state_lines() {
        let start = json!({
            "v": TRACE_FORMAT, "node": "n1", "inc": 0, "seq": 0, "t_ns": 0, "term": 2, "ev": "start",
            "vote": null, "first": 3, "last": 3, "last_term": 1, "snap_idx": 2, "snap_term": 2,
            "tail": [[3, 1, "cmd", "c"]], "cfg": ["n1"],
        });
        let mut invariants = Invariants::expecting(["n1".into()]);
        invariants.push(TraceItem::Event(TraceEvent::parse(start.to_string().as_bytes()).unwrap()));
        let invariant = Invariant::LogMatching;
        let violation = &invariants.judge().0[invariant as usize].violations[0];

        let found = finding(invariant.name(), violation, Evidence::default());
        assert_eq!(found.signature.cause(), "different-prefix (term falls)");
        let mut check = found.alone(Examined::EachKind);
        advise_on_states(&mut check);

        let check = check.store();
        let citation = ". See Figure 13 of the Raft paper (InstallSnapshot, steps 6 and 7)";
        assert!(check.reason.ends_with(citation), "{check:?}");
        assert!(!Evidence::of(&check).to_do.unwrap().contains("state lines"), "{check:?}");
    }

    #[test]
    fn the_timing_is_that_of_the_system_file() {
        let mut manifest = cluster::testing::manifest();
        manifest.real_election_timeout_ms_min = Some(700);
        manifest.real_election_timeout_ms_max = Some(1_000);
        let timing = Timing {
            broadcasts: 0,
            broadcast_p50: Duration::ZERO,
            broadcast_p99: Duration::ZERO,
            leaderships: 0,
            leadership_mean: Duration::ZERO,
        };

        let stats = timing_stats(&timing, &manifest);
        assert_eq!(stats["election_timeout_ms_min"], 700);
        assert_eq!(stats["election_timeout_ms_max"], 1_000);
    }
}
