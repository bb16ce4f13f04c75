//! A cluster that the user's own action left broken is no finding.

use results::evidence::Evidence;
use results::{Check, CheckVerdict, RunDir};

use super::assertions::ASSERTIONS;
use super::run_checks::{LOG_ALARMS, UNEXPECTED_EXIT};
use crate::manifest::{Manifest, Unrestored};

fn unrestored(manifest: &Manifest) -> Option<&Unrestored> {
    manifest.internal.actions.as_ref()?.unrestored.as_ref()
}

/// Makes the violations that follow such an action undecided. No action excuses a crash, or a failed
/// assertion of the product.
pub fn excuse(run: &RunDir, manifest: &Manifest, checks: &mut [Check]) {
    let Some(Unrestored { since, why }) = unrestored(manifest) else { return };
    for check in checks.iter_mut().filter(|it| it.verdict == CheckVerdict::Violation) {
        let is_products_own =
            [UNEXPECTED_EXIT, LOG_ALARMS, ASSERTIONS].contains(&check.name.as_str());
        let is_earlier = Evidence::of(check).last_time(run).is_some_and(|time| time < *since);
        if !is_products_own && !is_earlier {
            let reason = format!("{why}, which may explain this: {}", check.reason);
            *check = Check::new(&check.name, CheckVerdict::Unknown, reason)
                .with_advice("Check the action's commands. The run's `antithesis/0/calls.jsonl` has the output of each.");
        }
    }
}

pub fn not_covered(manifest: &Manifest) -> Option<String> {
    unrestored(manifest).map(|it| format!("a restored cluster, because {}", it.why))
}
