//! `availability`: the majority makes progress while a tolerated minority is down or partitioned.

mod outages;
mod windows;

use std::collections::BTreeSet;

use cluster::manifest::{Manifest, is_observation};
use cluster::nemesis::impact::{NodeSet, members};
use cluster::nemesis::schedule::availability::{OP_TIMEOUT_MIN, Terms};
use cluster::time::{Nanos, nanos};
use cluster::words::plural;
use protocol::NodeId;
use results::json_log::read_json_log;
use results::ops::Op;
use results::scenario::heuristics::Heuristic;
use results::scenario::{Mode, NODES_MAX};
use results::{Check, CheckVerdict, FaultEvent, RunDir, Span};
use serde::Serialize;
use serde_json::json;

use super::wait::LATE_PERCENT_MAX;
use super::{Report, Scope, Symptom};
use crate::finding::Finding;
use crate::run::integrity::FileDamage;
use outages::{Attempt, CLASSES, Outage, Progress};
use windows::{Statuses, Window};

/// Names this check for a run with the heuristic `long-outage` that did not request it. Such a run
/// is valid even if the nodes served nothing during the outage.
pub fn not_covered(manifest: &Manifest) -> Option<String> {
    let heuristics = manifest.internal.heuristics;
    (heuristics.has(Heuristic::LongOutage) && manifest.scenario.availability != Some(true))
        .then(|| "whether a majority serves while other nodes are away (--availability)".to_owned())
}

/// The name of the check.
pub const AVAILABILITY: &str = "availability";

/// The outages, if the scenario asks for the check.
pub fn report(
    run: &RunDir,
    manifest: &Manifest,
    faults: &[FaultEvent],
    damage: &FileDamage,
) -> Option<Report> {
    manifest.scenario.availability.filter(|is_on| *is_on)?;
    let terms =
        manifest.internal.availability.filter(|_| manifest.nodes.len() <= NODES_MAX as usize);
    // An incomplete file leaves the check undecided: a missing line may be the one that shows
    // progress.
    let files = [run.history(), run.faults(), run.statuses()];
    let judged = match (files.iter().find_map(|file| damage.of_file(file)), terms) {
        (Some(why), _) => Err(why.to_owned()),
        (None, None) => Err("run.json has no valid `availability`".to_owned()),
        (None, Some(terms)) => judge(run, manifest, faults, terms).map_err(|it| it.to_string()),
    };
    Some(judged.unwrap_or_else(|why| Check::new(AVAILABILITY, CheckVerdict::Unknown, why).into()))
}

fn judge(
    run: &RunDir,
    manifest: &Manifest,
    faults: &[FaultEvent],
    terms: Terms,
) -> anyhow::Result<Report> {
    let limit = nanos(terms.outage_limit.0);
    let (mut windows, ended_by) = windows::of(faults, &manifest.nodes, terms);
    narrow(&mut windows, run, manifest, limit)?;
    let outages = outages(run, manifest, &windows, limit);

    let effective: BTreeSet<u64> =
        faults.iter().filter(|event| event.shows_effect()).map(|event| event.id).collect();
    let (mut passed, mut longest, mut symptoms) = (0, 0, Vec::new());
    for (window, outages) in windows.iter().zip(outages) {
        // The classes share a window's outage, so the first proven one stands for all.
        let suspects = CLASSES.iter().zip(outages).filter(|it| it.1.is_suspect(limit));
        let own = suspects.map(|((class, _), it)| symptom(manifest, terms, window, class, it));
        symptoms.extend(own.min_by_key(|it| !it.is_proven));

        if outages[0].length() < limit && window.faults.iter().any(|it| effective.contains(&it.id))
        {
            (passed, longest) = (passed + 1, outages[0].length().max(longest));
        }
    }

    let ended = ended_by.map_or_else(String::new, |event| {
        format!("; not required after {} at {}", event.fault, seconds(event.time))
    });
    let limit = terms.outage_limit;
    let otherwise = if passed > 0 {
        let (windows, longest) = (plural(passed, "window"), seconds(longest));
        let reason =
            format!("progress in {windows}; longest outage {longest}, limit {limit}{ended}");
        Check::new(AVAILABILITY, CheckVerdict::Valid, reason)
    } else {
        let reason = format!(
            "no window of {limit} had a tolerated crash or stable partition, and client requests \
             to the majority{ended}"
        );
        let to_do = "Raise --time-limit, and use kills, pauses or partitions within `tolerates`.";
        Check::new(AVAILABILITY, CheckVerdict::Unknown, reason).with_advice(to_do)
    };
    Ok(Report { symptoms, ..otherwise.into() })
}

/// Starts each window once its majority has caught up, and drops it if less than `limit` remains.
fn narrow(
    windows: &mut Vec<Window<'_>>,
    run: &RunDir,
    manifest: &Manifest,
    limit: Nanos,
) -> Result<(), results::Error> {
    let statuses = match run.statuses().exists() {
        true => Statuses::new(read_json_log(&run.statuses(), "a status sample")?.records),
        false => None,
    };
    windows.retain_mut(|window| {
        let ready = |window: &Window<'_>, at: usize, returned: Nanos| {
            // A node that caught up over one link may still be cut off on another.
            let earlier = manifest.internal.backoffs.iter().filter(|it| it.start < window.to);
            let connected = earlier.map(|it| it.end).fold(returned, Nanos::max);
            match &statuses {
                Some(it) => it
                    .caught_up(&manifest.nodes[at], returned, window)
                    .map_or(Nanos::MAX, |time| time.max(connected)),
                None => connected.saturating_add(nanos(manifest.scenario.recovery_limit.0)),
            }
        };
        window.await_members(limit, ready);
        window.to.saturating_sub(window.from) >= limit
    });
    Ok(())
}

/// Whether an operation completed with a result.
pub fn is_served(op: &Op) -> bool {
    op.is_ok() || is_observation(op.error())
}

/// The worst outage of each class in each window.
fn outages(
    run: &RunDir,
    manifest: &Manifest,
    windows: &[Window<'_>],
    limit: Nanos,
) -> Vec<[Outage; CLASSES.len()]> {
    let begin = |it: &Window<'_>| CLASSES.map(|_| Progress::new(it.from, it.majority, limit));
    let mut progress: Vec<_> = windows.iter().map(begin).collect();
    let mut ever_served = [false; CLASSES.len()];
    let as_set = |node: &Option<NodeId>| -> NodeSet {
        manifest.nodes.iter().position(|id| Some(id) == node.as_ref()).map_or(0, |at| 1 << at)
    };

    for op in Op::as_clients_saw(run) {
        let (invoked, Some(completed)) = (op.invoked, op.completed) else { continue };
        let (first, last) = (as_set(&op.first_node), as_set(&op.node));

        let is_served = is_served(&op);
        // Clients retry refused requests until the operation times out. A `fail` well before the
        // timeout, such as a conflict, is neither progress nor proof of an outage.
        let is_early =
            completed.saturating_sub(invoked) < nanos(manifest.scenario.op_timeout.0) / 2;
        let is_rejected = !is_served && op.has_failed() && is_early;

        let nodes = if is_served { last } else { first | last };
        let at = windows.partition_point(|window| window.to < completed);
        let counts = windows.get(at).is_some_and(|window| {
            let counts_any_node = window.is_partial || window.blocks_disk;
            window.from <= completed && (counts_any_node || nodes & window.majority != 0)
        });

        for (class, (_, types)) in CLASSES.iter().enumerate() {
            if types.is_empty() || types.contains(&op.f.as_str()) {
                ever_served[class] |= is_served;
                if counts && is_rejected {
                    progress[at][class].reject();
                } else if counts {
                    let attempt = Attempt { invoked, completed, nodes, is_served };
                    progress[at][class].push(attempt);
                }
            }
        }
    }

    let close = |(window, mut progress): (&Window<'_>, [Progress; CLASSES.len()])| {
        std::array::from_fn(|class| {
            let outage = progress[class].close(window.to);
            // An outage proves nothing for a class that was never served, because the system may
            // not support that class.
            Outage { is_proven: outage.is_proven && ever_served[class], ..outage }
        })
    };
    windows.iter().zip(progress).map(close).collect()
}

/// The evidence of an outage.
#[derive(Serialize)]
struct Details<'a> {
    window_ns: [Nanos; 2],
    #[serde(rename = "stall_ns")]
    outage_ns: [Nanos; 2],
    faults: Vec<String>,
    majority: Vec<&'a str>,
    attempts: u64,
}

fn symptom(
    manifest: &Manifest,
    terms: Terms,
    window: &Window<'_>,
    class: &str,
    outage: Outage,
) -> Symptom {
    let majority: Vec<&str> =
        members(window.majority).map(|at| manifest.nodes[at].as_str()).collect();
    let describe = |event: &&FaultEvent| {
        let targets: Vec<&str> = event.targets.iter().map(NodeId::as_str).collect();
        format!("{} of {} (fault {})", event.fault, targets.join(", "), event.id)
    };
    let faults: Vec<String> = window.faults.iter().map(describe).collect();

    let what = format!(
        "the majority {} served no {class} from {} to {} ({} attempts, limit {}) during {}",
        majority.join(", "),
        seconds(outage.from),
        seconds(outage.to),
        outage.attempts,
        terms.outage_limit,
        faults.join(" and "),
    );

    let lagging = window.lagging.map(|at| {
        format!("{} may not have caught up from an earlier fault", manifest.nodes[at].as_str())
    });
    let details = json!(Details {
        window_ns: [window.from, window.to],
        outage_ns: [outage.from, outage.to],
        faults,
        majority,
        attempts: outage.attempts,
    });
    let nodes = Vec::from_iter(members(window.majority).map(|at| manifest.nodes[at].clone()));
    let mut found = Finding::of_record(AVAILABILITY, AVAILABILITY.into(), what, details);
    (found.evidence.onset_ns, found.evidence.seen_ns) = (Some(outage.from), Some(outage.to));
    found.nodes.extend(nodes.clone());

    let mut symptom = Symptom::new(manifest, Scope::Majority(nodes), found);
    (symptom.period, symptom.needs_quorum) = (outage.from..=outage.to, false);
    let Some(why) = lagging.or_else(|| why_undecided(manifest, outage)) else { return symptom };

    symptom.is_proven = false;
    symptom.found.check.reason += &format!(", but {why}");
    if window.lagging.is_some() {
        symptom.with_advice("Raise --fault-interval.")
    } else if !outage.is_proven {
        symptom.with_advice("Raise --clients, --rate or --fault-duration.")
    } else if manifest.breaches.is_empty() {
        let timeout = Span(OP_TIMEOUT_MIN);
        symptom
            .with_advice(&format!("Rerun on an idle machine, with --op-timeout {timeout} or more."))
    } else {
        symptom
    }
}

/// The reason, if any, why an outage may not be the system's fault.
fn why_undecided(manifest: &Manifest, outage: Outage) -> Option<String> {
    if !outage.is_proven {
        return Some("too few requests timed out at each node, or none ever succeeded".to_owned());
    }
    if let Some(exit) = manifest.exits.iter().find(|it| it.excuse.is_some() && it.time <= outage.to)
    {
        return Some(format!("node {} was down because of the harness or the host", exit.node));
    }
    if !manifest.breaches.is_empty() {
        return Some("some replies could not be parsed: see node-contract".to_owned());
    }
    if manifest.scenario.op_timeout.0 < OP_TIMEOUT_MIN {
        return Some(format!("`op_timeout` is below {}", Span(OP_TIMEOUT_MIN)));
    }
    if manifest.scenario.mode == Mode::Lockstep {
        return None;
    }
    let Some(intervals) = manifest.internal.host_overloaded.clone() else {
        return Some("the run ended before the probes of the host were recorded".to_owned());
    };
    let overlap =
        |(from, to): (Nanos, Nanos)| to.min(outage.to).saturating_sub(from.max(outage.from));
    let overloaded = intervals.into_iter().map(overlap).fold(0, Nanos::saturating_add);
    (overloaded > outage.length() / 100 * LATE_PERCENT_MAX)
        .then(|| format!("the machine was busy for {} of that time", seconds(overloaded)))
}

fn seconds(time: Nanos) -> String {
    format!("{:.2} s", time as f64 / 1e9)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn in_real_time_an_outage_needs_a_responsive_host() {
        let outage = Outage { from: 1_000, to: 2_000, attempts: 50, is_proven: true };
        let mut manifest = cluster::testing::manifest();
        assert!(why_undecided(&manifest, outage).unwrap().contains("probes"));
        manifest.internal.host_overloaded = Some(vec![(0, 1_050), (3_000, 9_000)]);
        assert_eq!(why_undecided(&manifest, outage), None);
        manifest.internal.host_overloaded = Some(vec![(0, 1_050), (1_999, 9_000)]);
        assert!(why_undecided(&manifest, outage).unwrap().contains("busy"));
    }
}
