//! The checks of a run's protocol family, judged on its traces.
//!
//! A family is a consensus protocol, such as Paxos, Zab or PBFT, which the system file selects with
//! `model.family`. Each has its own invariants, and all share `agreement`, `validity` and
//! `finality`. Raft's own invariants are judged in `traces`.

use std::cell::LazyCell;

use checker::families::{Family, Property, SHARED, Traces, raft};
use checker::invariants::Judgement;
use cluster::manifest::Manifest;
use results::evidence::Evidence;
use results::{Check, CheckVerdict, RunDir, trace_file};

use super::activity::Activity;
use super::progress::wait::is_settled;
use super::violations::{examined, finding, unviolated};
use crate::finding::{Checked, Findings};

/// The checks of a family other than Raft. `None` if the traces turn out to be Raft's.
pub fn checks(
    run: &RunDir,
    manifest: &Manifest,
    activity: &Activity,
    family: &'static Family,
    should_stop: &dyn Fn() -> bool,
) -> Option<Vec<Checked>> {
    let uniform = |verdict, reason: &str| {
        family.properties().map(|it| Check::new(it.name, verdict, reason).into()).collect()
    };
    if !manifest.traces {
        return Some(uniform(CheckVerdict::Skipped, "the nodes do not trace"));
    }
    let traces = match trace_file::read_family(run, manifest, family, should_stop) {
        Ok(traces) => traces,
        Err(error) => return Some(uniform(CheckVerdict::Unknown, &error.to_string())),
    };
    let is_supplied = traces.setting().supply.events.as_ref().map(|it| it.contains("decide"));
    let has_shared = is_supplied.unwrap_or(traces.has("decide") || traces.has("propose"));
    // A system without observers or a `describe` command is not required to emit a trace.
    let is_silent = is_supplied.is_none() && manifest.versions.protocol.is_none();
    if !has_shared && traces.has("leader") && traces.setting().byzantine.is_empty() {
        return None;
    } else if !has_shared && is_silent && !traces.has("start") {
        return Some(uniform(CheckVerdict::Skipped, "the nodes left no traces"));
    }
    let checks = family.properties().map(|property| match judge(property, &traces) {
        check if check.name == "convergence" && !is_settled(manifest) => {
            let reason = "the nodes had too little time to converge: the run was cut short, or the \
                          machine was overloaded";
            match check.verdict {
                CheckVerdict::Violation => {
                    Check::new(property.name, CheckVerdict::Unknown, reason).into()
                }
                _ => check,
            }
        }
        check => check,
    });

    let heads = traces.correct().filter_map(|events| Some(&events.last()?.head));
    let last_events = Vec::from_iter(heads.map(|head| (head.node.clone(), head.t_ns)));
    let untraced = activity.untraced_writes(&last_events).filter(|_| has_shared);
    Some(checks.chain(Check::not_covered(untraced.as_slice()).map(Checked::from)).collect())
}

fn judge(property: &Property, traces: &Traces) -> Checked {
    let Judgement { outcome, violations, extent, .. } = property.examine(traces);
    let all = violations.iter().map(|violation| {
        let mut evidence =
            Evidence::of_events(&violation.events, &traces.story(&violation.outcome()));
        evidence.family = Some(traces.family().name.to_owned());
        // Raft's own invariants report the cause.
        evidence.implied = *traces.family() == raft::FAMILY;
        finding(property.name, violation, evidence)
    });

    let found = Findings { all: all.collect(), examined: examined(extent) };
    found.violated().unwrap_or_else(|| unviolated(property.name, &outcome).into())
}

/// The checks that all families share, for a Raft run. Each is implied by some of Raft's invariants
/// (its premises), whose checks tolerate faulty traces. A shared check is therefore judged directly
/// only if a premise is violated, to show the consequence of that violation.
pub fn shared_by_raft(
    run: &RunDir,
    manifest: &Manifest,
    invariants: &[Checked],
    should_stop: &dyn Fn() -> bool,
) -> Vec<Checked> {
    let traces = LazyCell::new(|| {
        let traces = trace_file::read_family(run, manifest, &raft::FAMILY, should_stop).ok();
        traces.filter(|it| manifest.traces && it.setting().supply.events.is_none())
    });
    let one = |property: &Property| {
        let is_premise =
            |it: &&Checked| raft::premises(property).iter().any(|p| p.name() == it.name);
        let mut premises = invariants.iter().filter(is_premise);
        let is_violated = premises.clone().any(|it| it.verdict == CheckVerdict::Violation);
        if is_violated && let Some(traces) = &*traces {
            return judge(property, traces);
        }
        match premises.find(|it| it.verdict != CheckVerdict::Valid) {
            None => Check::new(property.name, CheckVerdict::Valid, "").into(),
            Some(open) => {
                let why = format!("it follows from `{}`, which is not `valid`", open.name);
                Check::new(property.name, CheckVerdict::Skipped, why).into()
            }
        }
    };
    SHARED.iter().map(one).collect()
}

#[cfg(test)]
mod tests {
    use checker::invariants::Invariant;

    use super::*;

    #[test]
    fn a_shared_check_of_raft_is_valid_only_with_all_its_premises() {
        use CheckVerdict::{Skipped, Valid, Violation};
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        let manifest = Manifest::new(results::RunManifest {
            traces: false,
            ..(*cluster::testing::manifest()).clone()
        });
        for (violated, expected) in [
            (Invariant::ElectionSafety, [Valid, Valid, Valid]),
            (Invariant::LogMatching, [Valid, Skipped, Valid]),
            (Invariant::Monotonicity, [Valid, Valid, Skipped]),
        ] {
            let invariants = Invariant::ALL.map(|it| {
                Check::new(it.name(), if it == violated { Violation } else { Valid }, "").into()
            });
            let checks = shared_by_raft(&run, &manifest, &invariants, &|| false);
            assert_eq!(Vec::from_iter(checks.iter().map(|it| it.verdict)), expected);
        }
    }
}
