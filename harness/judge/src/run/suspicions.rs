//! Separates the two reasons for `unknown`: a run tested too little, or it saw something suspect.
//!
//! A series of runs may allow a few of the first kind. It must not allow the second, such as an
//! endless loop in one run of a hundred. So this file lists what is harmless, and all else is suspect.

use cluster::manifest::Manifest;
use results::evidence::Evidence;
use results::{Check, CheckVerdict, RunVerdict};
use serde::{Deserialize, Serialize};

use super::progress::availability::AVAILABILITY;
use super::progress::liveness::{IS_LATE, LIVENESS};
use super::progress::{stacks, wait};
use super::regression::REGRESSION;
use super::replicas::REPLICAS;
use super::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use crate::history::durability::DURABILITY;
use crate::signature::Signature;
use crate::watch::is_out_of_budget;

/// The stat with the suspect checks of a run.
const SUSPICIONS: &str = "suspicions";

/// An undecided check that saw something suspect.
#[derive(Serialize, Deserialize)]
pub struct Suspicion {
    /// The name under which a known failure can accept it.
    pub signature: Signature,
    pub reason: String,
}

impl Suspicion {
    pub fn new(check: &str, circumstance: Option<&str>, reason: &str) -> Suspicion {
        Suspicion {
            signature: Signature::of_undecided(check, circumstance, reason),
            reason: reason.to_owned(),
        }
    }

    /// Those of a run.
    pub fn all(verdict: &RunVerdict) -> Vec<Suspicion> {
        verdict.stats.get(SUSPICIONS).and_then(|it| Vec::deserialize(it).ok()).unwrap_or_default()
    }
}

/// Records the suspect checks in a verdict.
pub(super) fn add(manifest: &Manifest, verdict: &mut RunVerdict) {
    let is_open = |it: &&Check| it.verdict == CheckVerdict::Unknown && !it.is_implied();
    let is_cut_short = verdict.checks.iter().filter(is_open).any(|it| it.name == "completed");

    let open = verdict.checks.iter().filter(is_open);
    let suspect = open.filter(|it| !has_tested_too_little(it, manifest, is_cut_short));
    let all = Vec::from_iter(suspect.map(|check| {
        Suspicion::new(&check.name, Evidence::of(check).circumstance.as_deref(), &check.reason)
    }));
    if !all.is_empty() {
        verdict.stats.insert(SUSPICIONS.to_owned(), serde_json::json!(all));
    }
}

/// Whether evidence shows that a check is undecided because of the test, and not of the system.
fn has_tested_too_little(check: &Check, manifest: &Manifest, is_cut_short: bool) -> bool {
    match check.name.as_str() {
        // These say how much was tested.
        "vacuity" | REGRESSION | AVAILABILITY | "ok-fraction" => true,
        "completed" => !stacks::was_stopped_in_a_loop(manifest),
        // These quote what they saw, however the run ended.
        "node-contract" | UNEXPECTED_EXIT => false,
        LOG_ALARMS => is_cut_short && Evidence::of(check).circumstance.is_none(),
        // The system did recover, so only the limit was too short.
        LIVENESS if check.evidence[IS_LATE] == true => true,
        LIVENESS | REPLICAS | DURABILITY | "upgrade" if wait::is_outage_excused(manifest) => true,
        _ => is_cut_short || is_out_of_budget(check),
    }
}

#[cfg(test)]
mod tests {
    use cluster::manifest::Stack;
    use results::manifest::{Recovery, RunOutcome};
    use tracer::hang::Obstacle;

    use super::*;

    fn suspect(manifest: &Manifest, undecided: &[&str]) -> Vec<String> {
        let checks =
            undecided.iter().map(|it| Check::new(it, CheckVerdict::Unknown, "n2 took 7 s; so"));
        let mut verdict = RunVerdict::new("x", checks.collect(), Vec::new());
        add(manifest, &mut verdict);
        Suspicion::all(&verdict).iter().map(|it| it.signature.check().to_owned()).collect()
    }

    fn completed(late_probes: u64) -> Manifest {
        let mut manifest = cluster::testing::manifest();
        manifest.outcome = RunOutcome::Completed;
        manifest.recovery = Some(Recovery {
            waited_ns: 1,
            limit_ns: 1,
            unmet: Vec::new(),
            probes: 100,
            late_probes,
        });
        manifest
    }

    #[test]
    fn a_slow_host_excuses_only_a_lack_of_progress() {
        let undecided = ["vacuity", LIVENESS, "log-matching", "node-contract", "own"];
        assert_eq!(suspect(&completed(0), &undecided), undecided[1..]);
        assert_eq!(suspect(&completed(50), &undecided), undecided[2..]);
    }

    #[test]
    fn an_early_stop_excuses_no_endless_loop_and_no_broken_contract() {
        let (mut manifest, undecided) = (completed(0), ["completed", "node-contract", DURABILITY]);
        assert_eq!(suspect(&manifest, &undecided), ["node-contract"]);

        manifest.internal.stacks.push(Stack {
            node: "n1".into(),
            obstacle: Obstacle::EndlessLoop,
            count: 1,
            are_goroutines: false,
            lock: None,
            holder: None,
            frames: Vec::new(),
        });
        assert_eq!(suspect(&manifest, &undecided), undecided[..2]);
    }
}
