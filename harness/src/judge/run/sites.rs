//! Relates the stalls in the fault log to a verdict.

use results::timeline::describe_fault;
use results::{FaultEvent, FaultOp, RunDir, RunVerdict};

/// The maximum number of faults that a verdict names.
const LISTED_MAX: usize = 8;

/// Adds to `stats` the last stalls and other site-triggered faults that preceded the first
/// violation.
pub fn explain(run: &RunDir, faults: &[FaultEvent], verdict: &mut RunVerdict) {
    let is_at_site = |event: &&FaultEvent| {
        let when = &event.trigger["when"];
        let has_fired = event.op == FaultOp::Inject && event.trigger.get("event").is_some();
        has_fired && when.get("site").is_some() && when.get("after").is_none()
    };
    let mut faults: Vec<&FaultEvent> = faults.iter().filter(is_at_site).collect();
    if faults.is_empty() {
        return;
    }
    let until = super::power_loss::first_violation(run, verdict);
    faults.retain(|event| Some(event.time) <= until);
    let line = |it: &&FaultEvent| format!("{:.3}s {}", it.time as f64 / 1e9, describe_fault(it));
    if !faults.is_empty() {
        let latest = faults[faults.len().saturating_sub(LISTED_MAX)..].iter().map(line);
        verdict.stats.insert(RunVerdict::SITES.to_owned(), latest.collect());
    }
}
