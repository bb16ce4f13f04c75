//! The check `replicas` in the workload `api`: nodes that applied the same commands have equal
//! states.
//!
//! That workload sends arbitrary commands, for which there is no model. After each burst it writes
//! a new number, the fence, as a barrier. A node that returns this number should have applied the
//! whole burst, so all states that show the same fence must be equal.

use std::collections::{BTreeMap, BTreeSet};

use cluster::manifest::{DifferingField, Divergence, FinalState, Manifest, StateResults};
use cluster::words::{plural, truncate};
use results::evidence::Evidence;
use results::{Check, CheckVerdict};

use super::progress::wait::is_settled;
use super::replicas::REPLICAS;
use crate::finding::{Checked, Examined, Finding, Findings};

/// The paths that a sentence lists, and the length of a read in a signature.
const LISTED_MAX: usize = 3;
const READ_CHARS: usize = 100;

/// Whether the states that could be read agree.
pub fn check(manifest: &Manifest, results: &StateResults) -> Checked {
    let Some(divergence) = &results.divergence else { return undiverged(results).into() };
    let mut check = diverged(divergence)
        .violated()
        .unwrap_or(unknown("a divergence has no fields".into()).into());

    let was_slow = manifest.recovery.is_some()
        && manifest.outcome == results::manifest::RunOutcome::Completed
        && !is_settled(manifest);
    if was_slow {
        check.doubt(format!("{}; but the machine was too busy", check.reason));
    }
    check
}

fn unknown(reason: String) -> Check {
    Check::new(REPLICAS, CheckVerdict::Unknown, reason)
}

fn undiverged(results: &StateResults) -> Check {
    if let Some(field) = &results.unexplained {
        let (place, [before, after]) = (field.place(), &field.values);
        let reason = format!(
            "{place}{before} became {after} across a restart or an action; but it may have expired, because other keys of `{}` changed on an idle cluster",
            field.path
        );
        return unknown(reason).with_advice(
            "List the keys that change by themselves in `ignore`, or choose expiry times below `settle` or beyond the run.",
        );
    }

    let StateResults { across_nodes, across_recoveries, .. } = *results;
    let failed_read = results.reads.iter().find_map(|(read, error)| Some((read, error.as_ref()?)));
    match &results.end {
        _ if !results.unconfirmed.is_empty() => {
            unknown(format!("the nodes differed in {}, and could not be read again", listed(&results.unconfirmed)))
        }
        None | Some(FinalState::Lagging { .. }) => unknown("the run ended before the last comparison".into()),
        Some(FinalState::Unread(why)) => unknown(why.clone()),
        Some(FinalState::NotLocal(why)) => unknown(format!("the comparison proves nothing: {why}")).with_advice(
            "The reads seem to be forwarded to a leader. Give `fence.read` and `state` the server's option for stale or local reads.",
        ),
        _ if results.accepted == 0 => unknown("the comparison proves nothing: no command succeeded".into())
            .with_advice("The history has the reply to each command."),
        _ if !results.has_changed => unknown("the comparison proves nothing: the state never changed".into())
            .with_advice("`state` must read what `commands` write. The history has the reply to each command."),
        _ if across_nodes + across_recoveries == 0 => unknown("the comparison proves nothing: no state had a counterpart".into())
            .with_advice("It needs two nodes that take requests, or a restart of a `durable` system."),
        // The next barrier write has replaced it, so a loss cannot be told from a late replay.
        _ if results.lost_fences > 0 => unknown("no node showed an acknowledged barrier write after a restart or an action".into())
            .with_advice("The server lost its last write, or shows its log only after the next one. The workload `write-verify` tells which."),
        Some(FinalState::Compared) => {
            if let Some((read, error)) = failed_read {
                let (read, error) = (truncate(read, READ_CHARS), truncate(error, 2 * READ_CHARS));
                return unknown(format!("the read `{read}` of `state` never succeeded ({error})"))
                    .with_advice("Correct the read, or add a command that creates what it reads.");
            }

            let reason = format!(
                "the nodes agreed at {}, and the state was the same after a restart or an action {}",
                plural(across_nodes, "fence"),
                plural(across_recoveries, "time")
            );
            Check::new(REPLICAS, CheckVerdict::Valid, reason)
        }
    }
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
    let evidence = |field: &DifferingField| Evidence {
        anomaly: Some(field.group.clone()),
        circumstance: Some(circumstance(&field.path)),
        seen_ns: times.iter().max().copied(),
        nodes: Vec::from_iter(BTreeSet::from(field.nodes.clone())),
        events: fields.iter().map(describe).collect(),
        ..Evidence::default()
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
    let templates = manifest
        .internal
        .states
        .iter()
        .flat_map(|it| it.templates.clone().into_iter().chain(it.reads.clone()));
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
    all
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn agreement_excuses_neither_a_lost_barrier_write_nor_a_read_that_always_fails() {
        let agreed = StateResults {
            across_nodes: 1,
            accepted: 1,
            has_changed: true,
            end: Some(FinalState::Compared),
            reads: [("GET /a".to_owned(), None)].into(),
            ..StateResults::default()
        };
        assert_eq!(undiverged(&agreed).verdict, CheckVerdict::Valid);

        let lost = StateResults { lost_fences: 1, ..agreed.clone() };
        assert_eq!(undiverged(&lost).verdict, CheckVerdict::Unknown);

        let mut unread = agreed;
        unread.reads.insert("GET /b".to_owned(), Some("404".to_owned()));
        assert_eq!(undiverged(&unread).verdict, CheckVerdict::Unknown);
    }
}
