//! When a finding happened. What the run did later was not needed for it, so a scenario to shrink ends
//! there.

use std::time::Duration;

use results::evidence::Evidence;
use results::{Check, Resolved, RunDir, Span};

use crate::manifest::Manifest;

/// How much of the run is kept behind the finding. Then all faults are healed and each key is read once
/// more.
const BEHIND: Duration = Duration::from_millis(500);

/// The scenario up to just behind a finding, which happened at `found_at`, counted from the beginning of
/// the workload; `None` if that leaves nothing out.
pub fn cut(whole: &Resolved, found_at: Duration) -> Option<Resolved> {
    let limit = found_at + BEHIND;
    if limit >= whole.time_limit.0 {
        return None;
    }
    // In whole milliseconds.
    let limit = Duration::from_millis(limit.as_millis() as u64 + 1);
    let mut cut = Resolved { time_limit: Span(limit), ..whole.clone() };
    cut.fault.retain(|fault| fault.at.0 < limit);
    cut.op.retain(|op| op.at.0 < limit);
    // Without any operation clients would do what the seed says.
    (cut.op.is_empty() == whole.op.is_empty()).then_some(cut)
}

/// The time of the last event that the check's evidence names, counted from the beginning of the
/// workload. `None` if all of them happened after the last heal, as they may rest on anything before it.
pub fn finding_time(run: &RunDir, manifest: &Manifest, check: &Check) -> Option<Duration> {
    let ready_ns = manifest.times.ready?;
    let healed_ns = manifest.times.healed_at.unwrap_or(u64::MAX);
    let times = Evidence::of(check).times(run);
    let last = times.into_iter().filter(|time| *time < healed_ns).max()?;
    Some(Duration::from_nanos(last.saturating_sub(ready_ns)))
}

#[cfg(test)]
mod tests {
    use results::CheckVerdict;
    use results::evidence::EventPlace;
    use results::manifest::TimeMarks;
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn the_last_event_before_the_heal_that_the_evidence_names() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        let history: String = (1..=9).map(|at| format!("{{\"time\":{}}}\n", at * 1_000)).collect();
        std::fs::write(run.history(), history).unwrap();
        run.create_node_dir(&"n2".into()).unwrap();
        let trace: String = (0..9).map(|seq| format!("{{\"t_ns\":{}}}\n", seq * 700)).collect();
        std::fs::write(run.node_trace(&"n2".into(), 1), trace).unwrap();
        let times = TimeMarks { ready: Some(500), healed_at: Some(8_500), ..TimeMarks::default() };
        let manifest = Manifest { times, ..crate::testing::manifest() };
        let at = |evidence: Json| {
            let check = Check::new("x", CheckVerdict::Violation, "").with_evidence(evidence);
            finding_time(&run, &manifest, &check).map(|at| at.as_nanos())
        };
        let operations = |lines: &[Vec<u64>]| json!({ "lines": lines });
        assert_eq!(at(operations(&[vec![2, 6], vec![3, 5]])), Some(5_500));
        // The last reads are no part of what a scenario can hold.
        assert_eq!(at(operations(&[vec![2, 4], vec![9]])), Some(3_500));
        let place = |seq| EventPlace { node: "n2".into(), incarnation: 1, seq };
        assert_eq!(at(json!({ "places": [place(1), place(5)] })), Some(3_000));
        assert_eq!(at(json!([{ "node": "n1", "time": 2_500 }])), Some(2_000));
        assert_eq!(at(operations(&[vec![9]])), None);
        assert_eq!(at(Json::Null), None);
    }
}
