//! Merges the findings of a history's workloads.

use std::collections::BTreeMap;

use results::{Check, CheckVerdict};
use serde_json::Map;

use super::findings::Extent;
use super::tally::Tally;
use crate::judge::HistoryJudged;
use crate::judge::signature::anomaly;

/// Merges the parts. Checks with the same name become one check with the worst verdict, whose
/// reason names the workloads with that verdict.
pub fn merge(parts: Vec<(String, HistoryJudged)>) -> HistoryJudged {
    let mut parts = parts;
    if parts.len() == 1 {
        return parts.remove(0).1;
    }
    let mut checks: Vec<Check> = Vec::new();
    let mut reasons: BTreeMap<String, Vec<(u8, String)>> = BTreeMap::new();
    let (mut failures, mut stats) = (Vec::new(), Map::new());
    let (mut tally, mut extent) = (Tally::default(), Extent::Whole);
    for (workload, part) in parts {
        for check in part.checks {
            let reason = (severity(check.verdict), format!("{workload}: {}", check.reason));
            reasons.entry(check.name.clone()).or_default().push(reason);
            match checks.iter_mut().find(|other| other.name == check.name) {
                Some(other) if severity(check.verdict) > severity(other.verdict) => *other = check,
                Some(other) if check.verdict == CheckVerdict::Violation => {
                    anomaly::add(other, [check])
                }
                Some(_) => {}
                None => checks.push(check),
            }
        }
        failures.extend(part.failures);
        tally = tally.and(part.tally);
        if part.extent != Extent::Whole {
            extent = part.extent;
        }
        stats.insert(workload, part.stats.into());
    }
    for check in &mut checks {
        // The reason omits workloads with a better verdict.
        let decisive = |(one, reason)| (one == severity(check.verdict)).then_some(reason);
        let all = reasons.remove(&check.name).unwrap_or_default().into_iter();
        check.reason = all.filter_map(decisive).collect::<Vec<String>>().join("; ");
    }
    let mut all = tally.stats();
    all.insert("workloads".to_owned(), stats.into());
    HistoryJudged { checks, failures, stats: all, tally, extent }
}

pub fn severity(verdict: CheckVerdict) -> u8 {
    match verdict {
        CheckVerdict::Skipped => 0,
        CheckVerdict::Valid => 1,
        CheckVerdict::Unknown => 2,
        CheckVerdict::Violation => 3,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(verdict: CheckVerdict, reason: &str) -> HistoryJudged {
        HistoryJudged {
            checks: vec![Check::new("linearizable", verdict, reason)],
            failures: Vec::new(),
            stats: Map::new(),
            tally: Tally { invoked: 3, ok: 2, ..Tally::default() },
            extent: Extent::Whole,
        }
    }

    #[test]
    fn the_worst_verdict_of_a_check_wins() {
        use CheckVerdict::{Unknown, Valid, Violation};
        for (verdicts, expected, reason) in [
            ([Valid, Violation, Unknown], Violation, "b: 1"),
            ([Valid, Valid, Unknown], Unknown, "c: 2"),
            ([Valid, Valid, Valid], Valid, "a: 0; b: 1; c: 2"),
        ] {
            let parts = (0..).zip(["a", "b", "c"]).zip(verdicts);
            let parts = parts.map(|((at, name), verdict): ((i32, _), _)| {
                (name.to_owned(), part(verdict, &at.to_string()))
            });
            let all = merge(parts.collect());
            assert_eq!((all.checks[0].verdict, &*all.checks[0].reason), (expected, reason));
            assert_eq!((all.checks.len(), all.tally.ok), (1, 6));
        }
    }

    #[test]
    fn the_anomaly_of_one_workload_hides_none_of_another() {
        let parts = ["Lost write", "Stale read", "Lost write"];
        let all = merge(parts.map(|it| ("w".to_owned(), part(CheckVerdict::Violation, it))).into());
        let checks = [all.checks[0].clone()].into_iter().chain(anomaly::others(&all.checks[0]));
        let names = Vec::from_iter(checks.map(|it| anomaly::name(&it)));
        assert_eq!(names, ["lost-write", "stale-read", "lost-write"]);
    }
}
