//! Converts the results of invariants and properties into findings and checks.

use checker::invariants::{Anomaly, Extent, Outcome, Violation};
use results::evidence::{Evidence, Wording};
use results::{Check, CheckVerdict};

use crate::finding::{Examined, Finding};

/// The finding of a violation, whose rule gives the signature and the citation.
pub fn finding(check: &str, violation: &Violation, mut evidence: Evidence) -> Finding {
    let (Anomaly { name, refinement, .. }, citation) = (violation.anomaly, violation.citation);
    evidence.anomaly = (!name.is_empty()).then(|| name.to_owned());
    evidence.circumstance = refinement.map(str::to_owned);
    evidence.to_do = violation.advice.map(str::to_owned).or(evidence.to_do);
    evidence.index = violation.focus.idx;

    let reference = citation.map_or(String::new(), |it| format!(". See {it}"));
    let mut finding = Finding::of_anomaly(check, format!("{}{reference}", violation.why), evidence);
    finding.wording =
        Some(Wording { citation: citation.map(str::to_owned), ..Wording::new(&violation.why) });
    finding.nodes.extend(violation.nodes.iter().cloned());
    finding
}

pub fn examined(extent: Extent) -> Examined {
    match extent {
        Extent::Whole => Examined::EachKind,
        Extent::UpToDivergence => {
            let rest = "the events that could not be judged beside the violation".to_owned();
            Examined::UpTo { unexamined: 0, rest }
        }
        _ => Examined::Partial { rest: "missing or undecided parts of the traces".to_owned() },
    }
}

/// The check of an outcome without findings.
pub fn unviolated(name: &str, outcome: &Outcome) -> Check {
    match outcome {
        Outcome::Valid => Check::new(name, CheckVerdict::Valid, ""),
        Outcome::Unknown { gaps } => {
            let reason = gaps.first().cloned().unwrap_or_default();
            let mut check = Check::new(name, CheckVerdict::Unknown, reason);
            check.add_evidence(|it| it.gaps = Some(gaps.clone()));
            check
        }
        Outcome::Skipped { why } => Check::new(name, CheckVerdict::Skipped, why.clone()),
        Outcome::Violation { .. } => unreachable!("a judgement lists the violation of its outcome"),
    }
}
