//! The time of a finding. Later events cannot have caused it, so shrinking truncates the run there.

use std::time::Duration;

use cluster::manifest::Manifest;
use cluster::nemesis::episode::{Log, Played};
use judge::finding::Finding;
use results::{RunDir, Settings};

use super::passes::time::truncated;

/// Workload time kept after the finding. The heal and the final reads follow it.
const MARGIN: Duration = Duration::from_millis(500);

/// The scenario up to shortly after `found_at`, a time since the start of the workload. `None` if
/// it cannot be shortened.
pub fn truncate_after(scenario: &Settings, found_at: Duration) -> Option<Settings> {
    let limit = found_at + MARGIN;
    if limit >= scenario.time_limit.0 {
        return None;
    }
    truncated(scenario, Duration::from_millis(limit.as_millis() as u64 + 1))
}

/// The scenario without the episodes that the run began after `found_at`, or never.
pub fn episodes_until(
    run: &RunDir,
    scenario: &Settings,
    found_at: Option<Duration>,
) -> Option<Settings> {
    let is_early = |it: &Played| found_at.is_none_or(|at| u128::from(it.time) <= at.as_nanos());
    let last = Log::read(run).ok()??.played.into_iter().rfind(is_early)?.episode;
    let end = scenario.episodes().iter().rposition(|it| *it == last)?;
    let episode = Some(scenario.episodes()[..=end].to_vec());
    Some(Settings { episode, ..scenario.clone() })
}

/// The time at which the workload, which continues through the recovery phase, gave way to the
/// final operations.
pub fn workload_end(manifest: &Manifest) -> u64 {
    let waited = manifest.recovery.as_ref().map_or(0, |it| it.waited_ns);
    manifest.times.healed_at.map_or(u64::MAX, |healed| healed.saturating_add(waited))
}

/// The time, since the start of the workload, of the last event in the finding's evidence before the
/// [`workload_end`]. `None` if there is none, in which case the finding may depend on the whole run.
pub fn finding_time(run: &RunDir, manifest: &Manifest, finding: &Finding) -> Option<Duration> {
    let ready_ns = manifest.times.ready?;
    let is_in_workload = |time: &u64| *time < workload_end(manifest);
    let last_cited = || finding.evidence.times(run).into_iter().filter(is_in_workload).max();
    let last = finding.time_ns.filter(is_in_workload).or_else(last_cited)?;
    Some(Duration::from_nanos(last.saturating_sub(ready_ns)))
}

#[cfg(test)]
mod tests {
    use results::evidence::EventPlace;
    use results::manifest::TimeMarks;
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn the_finding_time_is_the_last_evidence_before_the_heal() {
        let out = tempfile::tempdir().unwrap();
        let run = RunDir::create(out.path(), 0, || 7).unwrap();
        let history: String = (1..=9).map(|at| format!("{{\"time\":{}}}\n", at * 1_000)).collect();
        std::fs::write(run.history(), history).unwrap();
        run.create_node_dir(&"n2".into()).unwrap();
        let trace: String = (0..9).map(|seq| format!("{{\"t_ns\":{}}}\n", seq * 700)).collect();
        std::fs::write(run.node_trace(&"n2".into(), 1), trace).unwrap();
        let times = TimeMarks { ready: Some(500), healed_at: Some(8_500), ..TimeMarks::default() };
        let manifest = Manifest::new(results::RunManifest {
            times,
            ..(*cluster::testing::manifest()).clone()
        });
        let at = |evidence: Json| {
            let finding = Finding::of_json("x", "x".into(), "", evidence);
            finding_time(&run, &manifest, &finding).map(|at| at.as_nanos())
        };
        let operations = |lines: &[Vec<u64>]| json!({ "lines": lines });
        assert_eq!(at(operations(&[vec![2, 6], vec![3, 5]])), Some(5_500));
        // Line 9 is a final read, after the heal.
        assert_eq!(at(operations(&[vec![2, 4], vec![9]])), Some(3_500));
        let place = |seq| EventPlace { node: "n2".into(), incarnation: 1, seq };
        assert_eq!(at(json!({ "places": [place(1), place(5)] })), Some(3_000));
        assert_eq!(at(json!([{ "node": "n1", "time": 2_500 }])), Some(2_000));
        assert_eq!(at(operations(&[vec![9]])), None);
        assert_eq!(at(Json::Null), None);
    }
}
