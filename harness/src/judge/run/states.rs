//! `replicas` in the workload `api`: all states that show the same fence are equal.

use std::collections::{BTreeMap, BTreeSet};

use protocol::NodeId;
use results::evidence::Evidence;
use results::{Check, CheckVerdict};

use super::liveness::{LIVENESS, is_settled, later_wait, why_undecided};
use super::replicas::REPLICAS;
use crate::judge::finding::{Examined, Finding, Findings};
use crate::manifest::{DifferingField, Divergence, FinalState, Manifest, StateResults};
use crate::words::{plural, truncate};

/// The anomaly of a node that never shows the last fence.
pub(super) const LAGGING: &str = "lagging";
/// The paths that a sentence lists, and the length of a read in a signature.
const LISTED_MAX: usize = 3;
const READ_CHARS: usize = 100;

/// `None` for other workloads. The `earlier` checks may explain why a node could not be read.
pub fn check(manifest: &Manifest, earlier: &[Check]) -> Option<Check> {
    let results = manifest.internal.states.as_deref()?;
    let unknown = |reason: String| Check::new(REPLICAS, CheckVerdict::Unknown, reason);
    if let Some(divergence) = &results.divergence {
        let check = diverged(divergence).into_check();
        let check = check.unwrap_or_else(|| unknown("a divergence has no fields".into()));
        let was_slow = manifest.recovery.is_some()
            && manifest.outcome == results::manifest::RunOutcome::Completed
            && !is_settled(manifest);
        return Some(if was_slow {
            unknown(format!("{}; but the machine was too busy", check.reason))
        } else {
            check
        });
    }

    if let Some(field) = &results.unexplained {
        let (place, [before, after]) = (field.place(), &field.values);
        let reason = format!(
            "{place}{before} became {after} across a restart or an action; but it may have expired, because other keys of `{}` changed on an idle cluster",
            field.path
        );
        return Some(unknown(reason).with_advice(
            "List the keys that change by themselves in `ignore`, or choose expiry times below `settle` or beyond the run.",
        ));
    }

    let is_stuck =
        earlier.iter().any(|it| it.name == LIVENESS && it.verdict == CheckVerdict::Violation);
    let is_explained = is_stuck || !manifest.exits.is_empty();
    let StateResults { across_nodes, across_recoveries, .. } = *results;
    Some(match &results.end {
        _ if !results.unconfirmed.is_empty() => {
            unknown(format!("the nodes differed in {}, and could not be read again", listed(&results.unconfirmed)))
        }
        Some(FinalState::Lagging { .. } | FinalState::Unread(_)) if is_explained => {
            Check::new(REPLICAS, CheckVerdict::Skipped, "the cluster did not recover")
        }
        None => unknown("the run ended before the last comparison".into()),
        Some(FinalState::Unread(why)) => unknown(why.clone()),
        Some(FinalState::Lagging { node, waited_ns, reply }) => {
            let reason = format!(
                "{node} does not show a write {:.0} s after another node of the healed cluster did: it gives `{reply}`",
                *waited_ns as f64 / 1e9
            );
            lagging(manifest, node, *waited_ns, reason)
        }

        Some(FinalState::NotLocal(why)) => unknown(format!("the comparison is vacuous: {why}")).with_advice(
            "The reads seem to be forwarded to a leader. Give `fence.read` and `state` the product's option for stale or local reads.",
        ),
        _ if results.accepted == 0 => unknown("the comparison is vacuous: no command succeeded".into())
            .with_advice("The history has the reply to each command."),
        _ if !results.has_changed => unknown("the comparison is vacuous: the state never changed".into())
            .with_advice("`state` must read what `commands` write. The history has the reply to each command."),
        _ if across_nodes + across_recoveries == 0 => unknown("the comparison is vacuous: no state had a counterpart".into())
            .with_advice("It needs two nodes that take requests, or a restart of a `durable` system."),
        Some(FinalState::Compared) => {
            let reason = format!(
                "the nodes agreed at {}, and the state was the same after a restart or an action {}",
                plural(across_nodes, "fence"),
                plural(across_recoveries, "time")
            );
            Check::new(REPLICAS, CheckVerdict::Valid, reason)
        }
    })
}

/// It takes the wait that would decide `liveness`.
fn lagging(manifest: &Manifest, node: &NodeId, waited_ns: u64, reason: String) -> Check {
    let wait = manifest.recovery.as_ref().map(|it| later_wait(manifest, it, waited_ns));
    if let Some(why) = wait.and_then(|it| why_undecided(manifest, &it)) {
        return Check::new(REPLICAS, CheckVerdict::Unknown, format!("{reason}; but {why}"));
    }

    let (anomaly, nodes) = (Some(LAGGING.to_owned()), vec![node.clone()]);
    Finding::of_anomaly(
        REPLICAS,
        reason,
        update!(Evidence { anomaly, nodes, ..Evidence::default() }),
    )
    .with_headline("Lagging replica: a node no longer applies writes.")
    .into_check(Examined::UpTo { unexamined: 0, rest: format!("the last state of {node}") })
}

/// Each differing field is a finding, so that a known one hides no other. They share their time, by
/// which a soak shows them as one row.
fn diverged(Divergence { times, is_across_recovery, fields }: &Divergence) -> Findings {
    let describe = |field: &DifferingField| {
        let (place, [one, other]) = (field.place(), &field.values);
        let [first, second] = &field.nodes;
        let [before, after] = times.map(|it| it as f64 / 1e9);
        match is_across_recovery {
            true => format!(
                "{place}{first} had {one} at {before:.3} s, {second} has {other} at {after:.3} s"
            ),
            false => format!("{place}{first} has {one}, {second} has {other}"),
        }
    };
    let evidence = |field: &DifferingField| {
        update!(Evidence {
            anomaly: Some(field.group.clone()),
            circumstance: Some(circumstance(&field.path)),
            seen_ns: times.iter().max().copied(),
            nodes: Vec::from_iter(BTreeSet::from(field.nodes.clone())),
            events: fields.iter().map(describe).collect(),
            ..Evidence::default()
        })
    };

    let headline = match is_across_recovery {
        true => {
            "Changed state: a restart or an action changed the state, with no command in between."
        }
        false => "Replica divergence: nodes hold different states after the same commands.",
    };
    let mut all = fields.iter().map(|it| Finding::of_anomaly(REPLICAS, describe(it), evidence(it)));
    let first = all.next().map(|it| it.with_headline(headline));

    let rest = "the rest of the run, which sends no commands after a divergence".to_owned();
    Findings {
        all: first.into_iter().chain(all).collect(),
        examined: Examined::UpTo { unexamined: 0, rest },
    }
}

/// In a signature, `*` would be a wildcard.
fn circumstance(path: &str) -> String {
    let (read, path) = path.rsplit_once(": /").unwrap_or((path, ""));
    let separator = if path.is_empty() { "" } else { ": /" };
    [&truncate(read, READ_CHARS), separator, path]
        .concat()
        .replace('*', "#")
        .replace(results::is_control, " ")
}

/// The lines for `[api]` that would exclude the differing paths.
pub fn exclusions(manifest: &Manifest) -> Vec<String> {
    let fields =
        manifest.internal.states.iter().flat_map(|it| &it.divergence).flat_map(|it| &it.fields);
    let line = |(key, is_of_order): (&str, bool)| {
        // A read that differs as a whole is better removed than ignored.
        let own = fields.clone().filter(|it| {
            it.is_of_order == is_of_order && (is_of_order || !it.selector.ends_with(": /"))
        });
        let entries = Vec::from_iter(own.map(|it| it.selector.as_str()));
        (!entries.is_empty()).then(|| format!("{key} = {}", toml::Value::from(entries)))
    };
    [("ignore", false), ("unordered", true)].into_iter().filter_map(line).collect()
}

fn listed(paths: &BTreeSet<String>) -> String {
    let shown = Vec::from_iter(paths.iter().take(LISTED_MAX).map(|it| format!("`{it}`")));
    shown.join(", ") + if paths.len() > LISTED_MAX { " and others" } else { "" }
}

/// Each template and action that was tried, with the reason if it never succeeded.
pub fn attempts(manifest: &Manifest) -> BTreeMap<String, Option<String>> {
    let templates = manifest.internal.states.iter().flat_map(|it| it.templates.clone());
    let actions = manifest.internal.actions.iter().flat_map(|it| it.tried.clone());
    templates.chain(actions.map(|(name, error)| (format!("action-{name}"), error))).collect()
}

pub fn not_covered(manifest: &Manifest) -> Vec<String> {
    let never = |(name, error): (String, Option<String>)| {
        Some(format!(
            "`{}`, which never succeeded ({})",
            truncate(&name, READ_CHARS),
            truncate(&error?, 2 * READ_CHARS)
        ))
    };
    let mut all = Vec::from_iter(attempts(manifest).into_iter().filter_map(never));
    let Some(results) = &manifest.internal.states else { return all };

    if !results.transient.is_empty() {
        all.push(format!("differences that did not last, in {}", listed(&results.transient)));
    }
    if !results.volatile.is_empty() {
        all.push(format!(
            "the effect of restarts on {}, which changed on an idle cluster",
            listed(&results.volatile)
        ));
    }
    if results.had_recovery && results.across_recoveries == 0 {
        all.push(
            "a change of all nodes alike, because no restart or action met a settled state".into(),
        );
    }
    if results.lost_fences > 0 {
        all.push("the durability of a fence that no node showed after a recovery".into());
    }
    all
}
