//! Relates the power losses in the fault log to a verdict.
//!
//! A simulated power loss discards unsynced writes when a node is killed. The verdict lists the
//! writes that were lost before the first violation, as its possible cause, and the files that the
//! simulation did not cover.

use std::collections::BTreeSet;

use results::RunVerdict;
use results::fault_log::FaultEvent;
use results::power_loss::{self, PowerLoss};
use serde_json::{Value as Json, json};

/// The maximum number of files or kills that a verdict names.
const LISTED_MAX: usize = 5;

/// Names the files that the simulated power loss did not cover.
pub fn not_covered(faults: &[FaultEvent]) -> Option<String> {
    let losses = faults.iter().filter_map(PowerLoss::of);
    let files: BTreeSet<String> = losses.flat_map(|loss| loss.not_covered).collect();
    let named: Vec<&str> = files.iter().take(LISTED_MAX).map(String::as_str).collect();
    let more = if files.len() > LISTED_MAX { ", and others in faults.jsonl" } else { "" };
    (!named.is_empty()).then(|| format!("power loss for {}{more}", named.join(", ")))
}

/// Adds the writes that were lost before the first violation to the verdict's `stats`.
pub fn explain(faults: &[FaultEvent], first_violation: u64, verdict: &mut RunVerdict) {
    if let Some(summary) = summary(faults, first_violation) {
        verdict.stats.insert(power_loss::KEY.to_owned(), summary);
    }
}

fn summary(faults: &[FaultEvent], until: u64) -> Option<Json> {
    let earlier = faults.iter().filter(|event| event.time <= until);
    let losses = earlier.filter_map(|event| Some((event, PowerLoss::of(event)?)));
    let losses: Vec<_> = losses.filter(|(_, loss)| !loss.lost.is_empty()).collect();
    let model = losses.iter().map(|(_, loss)| loss.model).max()?;
    let mut lost = Vec::new();
    for (event, loss) in &losses[losses.len().saturating_sub(LISTED_MAX)..] {
        let node = event.observed().signalled_node()?.clone();
        let seconds = event.time as f64 / 1e9;
        lost.extend(loss.lost.iter().map(|what| format!("{seconds:.3}s {node} {what}")));
    }
    Some(json!({ "model": model, "kills": losses.len(), "lost": lost }))
}

#[cfg(test)]
mod tests {
    use results::fault_log::FaultOp;

    use super::*;

    #[test]
    fn only_earlier_losses_decide_the_model() {
        let kill = |time, loss: Json| FaultEvent {
            evidence: json!({ "node": "n1", "exit": "SIGKILL", "power_loss": loss }),
            ..FaultEvent::new(0, time, FaultOp::Evidence, "kill-one")
        };
        let faults = [
            kill(1, json!({ "not_covered": ["db (why)"] })),
            kill(2, json!({ "model": "ext4-xfs", "lost": ["create a"] })),
            kill(3, json!({ "model": "posix", "lost": ["create b"] })),
        ];
        assert_eq!(summary(&faults, 1), None);
        let expected = json!({ "model": "ext4-xfs", "kills": 1, "lost": ["0.000s n1 create a"] });
        assert_eq!(summary(&faults, 2), Some(expected));
        assert_eq!(summary(&faults, 3).unwrap()["model"], "posix");
        assert_eq!(not_covered(&faults).unwrap(), "power loss for db (why)");
    }
}
