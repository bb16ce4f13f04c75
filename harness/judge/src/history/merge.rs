//! Merges the findings of a history's workloads.
//!
//! A run may have several workloads, which are judged separately, but its verdict lists each check
//! once. That check gets the worst of their verdicts, and the findings of all.

use results::CheckVerdict;
use serde_json::Map;

use super::findings::Extent;
use super::tally::Tally;
use crate::HistoryJudged;
use crate::finding::{Checked, Examined, Findings};

/// Merges the parts. Checks with the same name become one check with the worst verdict, whose
/// reason names the workloads with that verdict.
pub fn merge(parts: Vec<(String, HistoryJudged)>) -> HistoryJudged {
    let mut parts = parts;
    if parts.len() == 1 {
        return parts.remove(0).1;
    }

    let mut by_name: Vec<Vec<Checked>> = Vec::new();
    let (mut failures, mut stats) = (Vec::new(), Map::new());
    let (mut tally, mut extent) = (Tally::default(), Extent::Whole);
    for (workload, part) in parts {
        for mut check in part.checks {
            check.reason = format!("{workload}: {}", check.reason);
            match by_name.iter_mut().find(|it| it[0].name == check.name) {
                Some(same) => same.push(check),
                None => by_name.push(vec![check]),
            }
        }
        failures.extend(part.failures);
        tally = tally.and(part.tally);
        if part.extent != Extent::Whole {
            extent = part.extent;
        }
        stats.insert(workload, part.stats.into());
    }

    let mut checks = Vec::new();
    for same in by_name {
        let Some(mut check) = worst(&same) else { continue };
        // The reason omits workloads with a better verdict.
        let decisive = same.iter().filter(|it| it.verdict == check.verdict);
        let mut reasons = Vec::from_iter(decisive.map(|it| it.reason.as_str()));
        reasons.sort_by_key(|it| *it != check.reason);
        check.reason = reasons.join("; ");
        checks.push(check);
    }

    let mut all = tally.stats();
    all.insert("workloads".to_owned(), stats.into());
    HistoryJudged { checks, failures, stats: all, tally, extent }
}

/// One check for these results of it on several histories: all their findings, or else the first
/// result with the worst verdict.
pub fn worst(same: &[Checked]) -> Option<Checked> {
    let violated = same.iter().filter_map(|it| match it {
        Checked::Violated(found) => Some(found.clone()),
        Checked::Unviolated(_) => None,
    });
    let Some(mut found) = violated.reduce(Findings::and) else {
        return same.iter().rev().max_by_key(|it| severity(it.verdict)).cloned();
    };

    // The violation takes the place of an undecided result, which must not vanish with it.
    if let Some(open) = same.iter().find(|it| it.verdict == CheckVerdict::Unknown) {
        found.examined =
            Examined::Partial { rest: format!("an undecided history ({})", open.reason) };
    }
    found.sorted_by_line().violated()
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
    use crate::finding::Finding;
    use results::Check;

    fn part(verdict: CheckVerdict, reason: &str) -> HistoryJudged {
        HistoryJudged {
            checks: vec![Check::new("linearizable", verdict, reason).into()],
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
        let violated = |anomaly: &str, line: u64| {
            let evidence = serde_json::json!({ "anomaly": anomaly, "lines": [[line]] });
            let found = Finding::of_anomaly("linearizable", anomaly, evidence.into());
            HistoryJudged {
                checks: vec![found.alone(Examined::Whole)],
                ..part(CheckVerdict::Valid, "")
            }
        };

        for third in [CheckVerdict::Valid, CheckVerdict::Unknown] {
            let parts = [violated("lost-write", 9), violated("stale-read", 4), part(third, "")];
            let all = merge(parts.map(|it| ("w".to_owned(), it)).into());
            let Findings { all, examined } = Findings::of(&all.checks[0].clone().store()).unwrap();
            assert_eq!(
                Vec::from_iter(all.iter().map(|it| it.signature.cause())),
                ["stale-read", "lost-write"]
            );
            assert_eq!(examined == Examined::Whole, third == CheckVerdict::Valid);
        }
    }
}
