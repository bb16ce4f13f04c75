//! Keeps a cluster that the user's own action left broken from being reported as a bug.
//!
//! An action is an administrative command of the system file, which is injected like a fault. If it
//! was not undone, may be half done, or has `keeps_state = false`, the violations that it may
//! explain become `unknown`.

use cluster::host::crash_log;
use cluster::manifest::{Manifest, Unrestored};
use results::manifest::UnexpectedExit;
use results::{Check, CheckVerdict};

use super::assertions::ASSERTIONS;
use super::progress::liveness::LIVENESS;
use super::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use crate::finding::{Checked, Examined, Finding};

const ADVICE: &str =
    "Check the action's commands. The run's `antithesis/0/calls.jsonl` has the output of each.";

fn unrestored(manifest: &Manifest) -> Option<&Unrestored> {
    manifest.internal.actions.as_ref()?.unrestored.as_ref()
}

/// Makes the violations that follow such an action undecided. No action excuses a crash, or a failed
/// assertion of the product.
pub fn excuse(manifest: &Manifest, checks: &mut [Checked]) {
    let Some(Unrestored { since, why }) = unrestored(manifest) else { return };
    let is_orderly = |it: &UnexpectedExit| {
        it.time >= *since
            && it.status.starts_with("exit code")
            && !crash_log::shows_defect(&it.log_tail)
    };
    let has_child_crashed = manifest.internal.child_crashes.iter().any(|it| it.excuse.is_none());
    let may_follow = |found: &Finding| match found.check.name.as_str() {
        LOG_ALARMS | ASSERTIONS => false,
        UNEXPECTED_EXIT if has_child_crashed => false,
        UNEXPECTED_EXIT => !manifest.exits.is_empty() && manifest.exits.iter().all(is_orderly),
        LIVENESS if !found.evidence.implied => !manifest
            .hung_before(*since)
            .any(|it| found.nodes.is_empty() || found.nodes.contains(it)),
        _ => found.time_ns.is_none_or(|time| time >= *since),
    };

    let not_undone = manifest.internal.actions.as_ref().and_then(|it| it.not_undone.as_ref());
    for check in checks {
        let reason = match (&mut *check, not_undone) {
            (Checked::Violated(found), _) if found.all.iter().all(may_follow) => {
                format!("{why}, which may explain this: {}", check.reason)
            }
            (Checked::Violated(found), _) => {
                if found.all.extract_if(.., |it| may_follow(it)).count() > 0 {
                    found.examined = Examined::Partial { rest: format!("the time after {why}") };
                }
                continue;
            }
            // The others may serve, but nothing shows that its node can return.
            (Checked::Unviolated(own), Some(why))
                if own.name == LIVENESS && own.verdict != CheckVerdict::Unknown =>
            {
                why.clone()
            }
            _ => continue,
        };
        *check = Check::new(&check.name, CheckVerdict::Unknown, reason).with_advice(ADVICE).into();
    }
}

/// If no action succeeded, a vacuous run says why.
pub fn explain_vacuity(manifest: &Manifest, checks: &mut [Checked]) {
    let tried = manifest.internal.actions.iter().flat_map(|it| &it.tried);
    let errors =
        tried.map(|(name, error)| Some(format!("; action `{name}` failed ({})", error.as_ref()?)));
    let Some(errors) = errors.collect::<Option<String>>().filter(|it| !it.is_empty()) else {
        return;
    };

    for check in
        checks.iter_mut().filter(|it| it.name == "vacuity" && it.verdict == CheckVerdict::Unknown)
    {
        check.reason += &errors;
        check.add_evidence(|it| it.to_do = Some(ADVICE.to_owned()));
    }
}

pub fn not_covered(manifest: &Manifest) -> Option<String> {
    unrestored(manifest).map(|it| format!("a restored cluster, because {}", it.why))
}
