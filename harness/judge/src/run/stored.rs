//! Opens a run's `verdict.json`, and migrates a verdict of an earlier version.
//!
//! Such a verdict describes its violations only in sentences. The run's other files have the
//! facts, so the run is judged again. The file is not rewritten.

use results::{Check, CheckVerdict, Error, RunDir, RunVerdict};

use crate::Options;
use crate::finding::Findings;

/// The stat in which a soak stores the threshold checks of a run that it keeps.
pub const THRESHOLDS_STAT: &str = "thresholds";

/// The stored verdict of a run, with a record of each finding if the run's files allow that.
///
/// # Errors
/// As for [`RunVerdict::read`].
pub fn stored_verdict(run: &RunDir) -> Result<RunVerdict, Error> {
    let mut stored = RunVerdict::read(&run.verdict())?;
    if violated(&stored).all(|check| Findings::of(check).is_some()) {
        return Ok(stored);
    }

    // A run that has lost files may no longer show a violation, which must still be reported.
    let Ok(mut judged) = super::run_dir(run, Options::default()) else { return Ok(stored) };
    let recurs = |check: &Check| violated(&judged).any(|it| it.name == check.name);
    if !violated(&stored).all(|check| check.is_implied() || recurs(check)) {
        return Ok(stored);
    }

    // Only a soak knows its thresholds.
    judged.stats.extend(stored.stats.remove_entry(THRESHOLDS_STAT));
    Ok(judged)
}

fn violated(verdict: &RunVerdict) -> impl Iterator<Item = &Check> {
    verdict.checks.iter().filter(|check| check.verdict == CheckVerdict::Violation)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::causes::{causes, examined};
    use crate::finding::Examined;

    const STALE_READ: &str = r#"{"process":0,"type":"invoke","f":"write","value":1}
{"process":0,"type":"ok","f":"write","value":1}
{"process":0,"type":"invoke","f":"write","value":2}
{"process":0,"type":"ok","f":"write","value":2}
{"process":0,"type":"invoke","f":"read","value":null}
{"process":0,"type":"ok","f":"read","value":1}
"#;

    #[test]
    fn a_violation_without_findings_is_judged_again_if_its_files_remain() {
        let temp = tempfile::tempdir().unwrap();
        let run = RunDir::create(temp.path(), 0, || 1).unwrap();
        cluster::testing::manifest().write(&run.manifest()).unwrap();
        std::fs::write(run.history(), STALE_READ).unwrap();
        let check = Check::new("linearizable", CheckVerdict::Violation, "read 1 cannot be");
        let mut old = RunVerdict::new("x", vec![check], Vec::new());
        old.stats.insert(THRESHOLDS_STAT.to_owned(), json!([{ "name": "outage" }]));
        old.write(&run.verdict()).unwrap();

        let judged = stored_verdict(&run).unwrap();
        assert_eq!(causes(&judged)[0].signature.to_string(), "linearizable: stale-read");
        assert_eq!(judged.stats[THRESHOLDS_STAT], old.stats[THRESHOLDS_STAT]);

        for lost in [run.history(), run.manifest()] {
            std::fs::remove_file(lost).unwrap();
            assert_eq!(stored_verdict(&run).unwrap(), old);
        }
        let found = causes(&old).remove(0);
        assert_eq!(found.signature.to_string(), "linearizable");
        std::assert_matches!(examined(&old, &found), Examined::Partial { .. });
    }
}
