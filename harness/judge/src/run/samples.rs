//! Raft's invariants, judged on the nodes' periodic replies to `status` (samples).
//!
//! Samples give some evidence even for a system without traces. They miss whatever happens between
//! them, so they can show a violation, but never its absence.

use std::collections::BTreeMap;

use checker::invariants::{Extent, Invariant, LogSamples, SampledResult, Samples, Violation};
use cluster::manifest::Manifest;
use cluster::words::plural;
use results::evidence::{Basis, Evidence};
use results::status_log::{self, StatusLine};
use results::{CheckVerdict, Error, RunDir, trace_file};

use super::integrity::FileDamage;
use super::violations::{examined, finding};
use crate::finding::{Checked, Finding, Findings};

/// Adds the findings of the samples to the checks of the traces.
pub fn add(run: &RunDir, manifest: &Manifest, damage: &FileDamage, checks: &mut [Checked]) {
    if !manifest.status_is_a_hint {
        add_roles(run, manifest, damage, checks);
    }
    let is_plain_raft = manifest.byzantine.is_empty() && !manifest.several_leaders_a_term;
    if manifest.internal.samples_logs && is_plain_raft {
        add_logs(run, manifest, damage, checks);
    }
}

/// Checks the `raft` field of the samples.
fn add_logs(run: &RunDir, manifest: &Manifest, damage: &FileDamage, checks: &mut [Checked]) {
    // An incomplete file cannot be judged: a lost sample may have been marked `fresh`, which means
    // that the node restarted without its log.
    let results = match damage.of_file(&run.statuses()) {
        Some(why) => Err(why.to_owned()),
        None => judge_logs(run, manifest).map_err(|error| error.to_string()),
    };
    let rules = [(Invariant::LeaderCompleteness, "election"), (Invariant::Monotonicity, "restart")];
    for (at, (invariant, unit)) in rules.into_iter().enumerate() {
        let Some(check) = checks.iter_mut().find(|it| it.name == invariant.name()) else {
            continue;
        };
        match (check.verdict, results.as_ref().map(|it| &it[at])) {
            (_, Ok(SampledResult { first: Some(found), .. })) => {
                merge(run, check, vec![of_samples(run, invariant, found)], Extent::Whole);
            }
            (CheckVerdict::Violation, Err(_)) => merge(run, check, Vec::new(), Extent::Partial),
            (CheckVerdict::Skipped, Ok(SampledResult { compared, .. })) => {
                let found = match *compared {
                    0 => format!("cover no {unit}"),
                    count => format!("show no violation in {}", plural(count, unit)),
                };
                check.reason = format!("{}; samples of `raft` {found}", check.reason);
                check.add_evidence(|it| it.basis = Some(Basis::Sampled));
            }
            (CheckVerdict::Skipped, Err(why)) => {
                check.doubt(why);
            }
            _ => {}
        }
    }
}

fn judge_logs(run: &RunDir, manifest: &Manifest) -> Result<[SampledResult; 2], Error> {
    let lines = status_log::read_status_lines(&run.statuses())?;
    let mut samples = LogSamples::default();
    let mut won = |node, incarnation, term| samples.won(node, incarnation, term);
    trace_file::read_leaders(run, &manifest.nodes, &mut won)?;
    // As in the Election Safety check, a node counts as leader only after it has reported that role
    // twice in the same term.
    let mut claims = BTreeMap::new();
    for it in lines.iter().map(|line| &line.record).filter(|it| it.role == "leader") {
        let claim = (it.incarnation, it.term);
        if !manifest.status_is_a_hint && claims.insert(&it.node, claim) == Some(claim) {
            won(it.node.clone(), it.incarnation, it.term);
        }
    }
    let mut counts = BTreeMap::new();
    for StatusLine { record, raft, .. } in lines {
        let seq = *counts.entry(record.node.clone()).and_modify(|it| *it += 1).or_insert(0);
        if let Some(raft) = raft {
            samples.push(record.node, record.incarnation, seq, raft);
        }
    }
    Ok(samples.finish())
}

/// Checks the role, term and indexes that every sample has.
fn add_roles(run: &RunDir, manifest: &Manifest, damage: &FileDamage, checks: &mut [Checked]) {
    for check in checks.iter_mut().filter(|check| check.verdict == CheckVerdict::Skipped) {
        if Samples::JUDGED.iter().any(|it| it.name() == check.name) {
            damage.require(&run.statuses(), check);
        }
    }
    // Read errors are ignored: an unreadable fault log or sample file can only remove evidence.
    let faults = results::fault_log::read_fault_log(&run.faults());
    let faults = faults.map_or_default(|log| log.records);
    let Ok(samples) = status_log::read_samples(&run.statuses(), &faults) else { return };
    let samples = samples.with_several_leaders_a_term(manifest.several_leaders_a_term);
    for check in checks.iter_mut().filter(|check| check.verdict == CheckVerdict::Skipped) {
        if samples.count() > 0 && Samples::JUDGED.iter().any(|it| it.name() == check.name) {
            let count = samples.count();
            check.reason =
                format!("{}; {count} samples of `status` show no violation", check.reason);
            check.add_evidence(|it| (it.basis, it.samples) = (Some(Basis::Sampled), Some(count)));
        }
    }

    for invariant in Samples::JUDGED {
        let violations = samples.violations(invariant);
        let sampled = Vec::from_iter(violations.iter().map(|it| of_samples(run, invariant, it)));
        if let Some(check) = checks.iter_mut().find(|check| check.name == invariant.name()) {
            merge(run, check, sampled, Extent::Whole);
        }
    }
}

/// Adds the findings of the rules that the check does not list yet.
fn merge(run: &RunDir, check: &mut Checked, mut sampled: Vec<Finding>, extent: Extent) {
    let is_undecided = check.verdict == CheckVerdict::Unknown;
    let before = examined(if is_undecided { Extent::Partial } else { Extent::Whole });
    let known = match check {
        Checked::Violated(found) => found.clone(),
        Checked::Unviolated(_) => Findings { all: Vec::new(), examined: before },
    };

    sampled.retain(|it| known.all.iter().all(|known| known.signature != it.signature));
    if sampled.is_empty() && extent == Extent::Whole {
        return;
    }

    let mut found = known.and(Findings { all: sampled, examined: examined(extent) });
    found.all.sort_by_cached_key(|it| {
        it.origin_ns().or_else(|| it.evidence.last_time(run)).unwrap_or(u64::MAX)
    });
    if let Some(violated) = found.violated() {
        *check = violated;
    }
}

/// The finding of a violation whose witnesses are `status` samples.
fn of_samples(run: &RunDir, invariant: Invariant, violation: &Violation) -> Finding {
    let events = &violation.events;
    let headline = match invariant {
        Invariant::ElectionSafety => "Several leaders of one term in `status` samples.",
        Invariant::LeaderCompleteness => "A leader lacks a committed entry in `status` samples.",
        _ => "A term or an index decreased in `status` samples.",
    };

    let samples = status_log::read_status_log(&run.statuses()).unwrap_or_default();
    let cited = events.iter().filter_map(|witness| {
        samples.iter().filter(|it| it.node == witness.node).nth(witness.seq as usize)
    });
    let seen_ns = cited.map(|it| it.time).max();
    let evidence = Evidence { seen_ns, ..Evidence::of_samples(events) };

    let mut found = finding(invariant.name(), violation, evidence);
    let caveat = "The only evidence is these replies (status.jsonl), so the bug may also be in how \
                  the status is reported";
    found.check.reason += &format!(". {caveat}");
    found.wording.iter_mut().for_each(|it| it.add(caveat));
    found.with_headline(headline)
}

#[cfg(test)]
mod tests {
    use checker::invariants::Sample;
    use serde_json::json;

    use super::*;

    #[test]
    fn a_sampled_finding_is_labelled_and_cites_no_trace_event() {
        let mut samples = Samples::default();
        for (node, commit) in [("n1", 9), ("n3", 9), ("n1", 9), ("n3", 8), ("n3", 8)] {
            let node = node.into();
            samples.push(&Sample {
                node,
                incarnation: 0,
                leads: true,
                term: 2,
                commit,
                applied: 0,
            });
        }
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let checks =
            Samples::JUDGED.map(|it| of_samples(&run, it, &samples.violations(it)[0]).store());
        let nodes = Vec::from_iter(checks.iter().map(|it| Evidence::of(it).nodes));
        assert_eq!(json!(nodes), json!([["n1", "n3"], ["n3"]]));
        assert!(checks[0].reason.contains("n1 and n3 each say that they lead term 2"));
        assert!(checks[0].reason.contains(". See Figure 3 of the Raft paper (Election Safety). "));
        for check in checks {
            assert!(check.headline().unwrap().contains("`status` samples"), "{check:?}");
            assert_eq!(Evidence::of(&check).places, []);
        }
    }

    #[test]
    fn samples_add_new_rules_and_keep_the_doubt_of_the_traces() {
        let mut samples = Samples::default();
        for value in [9, 8, 8] {
            let (node, term, commit, applied) = ("n1".into(), value, value, value);
            samples.push(&Sample { node, incarnation: 0, leads: false, term, commit, applied });
        }
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create_unlinked(out.path(), 0, || 0).unwrap();
        let invariant = Invariant::Monotonicity;
        let violations = samples.violations(invariant);
        let all = Vec::from_iter(violations.iter().map(|it| of_samples(&run, invariant, it)));

        let mut check =
            results::Check::new(invariant.name(), CheckVerdict::Unknown, "a gap").into();
        merge(&run, &mut check, all[..1].to_vec(), Extent::Whole);
        merge(&run, &mut check, all, Extent::Whole);

        let found = Findings::of(&check.store()).unwrap();
        let causes = Vec::from_iter(found.all.iter().map(|it| it.signature.cause()));
        assert_eq!(
            causes,
            ["term (while running)", "commit-index (while running)", "applied-index"]
        );
        assert_eq!(found.examined, examined(Extent::Partial));
    }
}
