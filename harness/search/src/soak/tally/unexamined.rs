//! Counts the operations that checks left unexamined after a failure that a soak may excuse.
//!
//! A check may stop at its first violation. If that is a known failure, the soak can pass although
//! the rest of the history was not checked. The summary therefore says how much was left, and a run
//! in which nearly all was left counts as cut short.

use std::collections::BTreeMap;

use cluster::words::plural;
use results::RunVerdict;
use results::evidence::{Examined, FindingRecord};
use serde::Serialize;

use crate::soak::store::log::Record;

/// A run is untested if a divergence leaves this share of its operations unexamined, and at least
/// this many.
const UNTESTED_SHARE: f64 = 0.9;
const UNTESTED_MIN: u64 = 100;

/// By check.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub struct Unexamined(BTreeMap<String, Rest>);

#[derive(Clone, Debug, Default, PartialEq, Serialize)]
struct Rest {
    runs: u64,
    operations: u64,
    /// The first of these runs, and what was left of it.
    first_run: u64,
    example: String,
}

impl Unexamined {
    pub fn add(&mut self, record: &Record) {
        let causes = record.causes.iter();
        let by_check = causes.filter_map(|it| Some((it.signature.check(), it.examined.as_ref()?)));
        for (check, examined) in BTreeMap::from_iter(by_check) {
            let Some(example) = examined.rest() else { continue };
            let rest = self.0.entry(check.to_owned()).or_default();
            if rest.runs == 0 || record.run < rest.first_run {
                (rest.first_run, rest.example) = (record.run, example);
            }
            rest.runs += 1;
            rest.operations = rest.operations.saturating_add(examined.unexamined());
        }
    }

    /// A clause for each check.
    pub fn clauses(&self) -> impl Iterator<Item = String> {
        self.0.iter().map(|(check, Rest { runs, operations, example, .. })| {
            let amount = match (runs, operations) {
                (1, _) => example.clone(),
                (_, 0) => format!("a part of each, such as {example}"),
                _ => plural(*operations, "operation"),
            };
            format!(
                "after the failures of {}, {check} left unexamined {amount}",
                plural(*runs, "run")
            )
        })
    }
}

/// Whether a check of the run's history diverged so early that it examined nearly nothing.
pub fn is_most(verdict: &RunVerdict) -> bool {
    let all = verdict.stats.get("operations").and_then(|it| it.as_u64()).unwrap_or(u64::MAX);
    verdict.checks.iter().any(|check| {
        let Some(Examined::UpTo { unexamined, .. }) = Examined::of(check) else { return false };
        // The history of test commands has other operations than the run.
        let is_of_run = FindingRecord::of(check).is_some_and(|it| !it.operations.is_empty());
        is_of_run && unexamined >= UNTESTED_MIN && unexamined as f64 >= UNTESTED_SHARE * all as f64
    })
}

#[cfg(test)]
mod tests {
    use judge::finding::Finding;
    use serde_json::json;

    use super::*;
    use crate::soak::testing::failed;

    fn up_to(unexamined: u64) -> Examined {
        Examined::UpTo { unexamined, rest: "the later revisions".to_owned() }
    }

    #[test]
    fn the_rest_of_a_run_counts_once_however_many_findings_it_has() {
        let mut all = Unexamined::default();
        for (run, examined) in (0..).zip([up_to(30), Examined::Whole, up_to(12)]) {
            let mut record = failed(run, &["revisioned-kv: txn-atomic", "revisioned-kv: range"]);
            record.causes.iter_mut().for_each(|it| it.examined = Some(examined.clone()));
            all.add(&record);
        }

        let expected = "after the failures of 2 runs, revisioned-kv left unexamined 42 operations";
        assert_eq!(Vec::from_iter(all.clauses()), [expected]);
    }

    #[test]
    fn only_an_early_divergence_of_a_long_history_leaves_a_run_untested() {
        for (unexamined, operations, expected) in
            [(900, 1_000, true), (899, 1_000, false), (19, 20, false)]
        {
            let found = Finding::of_json("x", "x".into(), "", json!({ "lines": [[1, 2]] }));
            let mut verdict =
                RunVerdict::new("run", vec![found.alone(up_to(unexamined)).store()], Vec::new());
            verdict.stats.insert("operations".to_owned(), operations.into());
            assert_eq!(is_most(&verdict), expected, "{unexamined} of {operations}");
        }
    }
}
