//! Runs a workload-specific checker, and converts its result to a check.

use std::sync::Arc;

use checker::history::{Event, HistoryError, Operation};
use checker::workload_checkers::{
    Anomaly, CheckOutcome, CheckerKind, Conclusion, Opening, WorkloadChecker,
};
use results::evidence::Evidence;
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict};

use super::events::{self, EventSink};
use super::findings::{self, Extent};
use super::quiescence::QuiescentReads;
use super::tally::Origin;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::signature::OTHER;
use crate::watch::{Ended, Watch};
use crate::{HistoryJudged, Init, JudgeError};

impl EventSink for WorkloadChecker {
    type Error = HistoryError;

    fn event(&mut self, event: Event) -> Result<(), HistoryError> {
        self.push(event)
    }
}

/// Reads a history and runs the checker on it.
///
/// # Errors
/// A line is malformed, or the history is ill-formed.
pub fn judge(
    source: &HistorySource,
    question: CheckerKind,
    init: Option<&Init>,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let mut asking = WorkloadChecker::new(question);
    if let Some(init) = init {
        let opening =
            opening(question, init).map_err(|problem| events::refused(source, &problem))?;
        asking = asking.with_opening(opening);
    }

    let reader = HistoryReader::open_source(source, &watch.for_reader());
    let (tally, extent) = events::each(source, reader, origin, watch, &mut asking)?;

    let check = |verdict, reason| Check::new(question.name(), verdict, reason);
    let is_cut = extent != Extent::Whole || tally.is_truncated || tally.torn_line.is_some();
    let is_settled = !matches!(origin, Origin::Run { is_settled: false, .. });
    let quiescent_reads = QuiescentReads::new(source, watch);
    let has_settled = |read: &Operation| match origin {
        _ if is_cut => false,
        Origin::Run { is_settled: false, .. } => false,
        _ => quiescent_reads.contains(read),
    };
    let mut conclusion = asking.conclude(&has_settled);

    // The operations that are missing could refute a loss, but no other anomaly.
    let is_open = question.needs_complete_history() && (is_cut || !is_settled);
    if is_open && conclusion.violations.extract_if(.., |it| it.name == "lost-element").count() > 0 {
        let why = match is_settled {
            true => "the file is truncated and may have contained it",
            false => {
                "the run ended before convergence was due, or the machine was too busy to tell"
            }
        };
        conclusion.doubt = Some(format!("data is missing, but {why}"));
    }

    let violated = findings_of(question, &conclusion, extent).violated();
    let unviolated = match (conclusion.answer, extent) {
        _ if tally.invoked == 0 && tally.skipped > 0 => findings::of_other_processes(tally.skipped),
        // The unread events could change the result.
        (_, Extent::UpTo { line }) => {
            let ended = watch.ended().unwrap_or(Ended::Time);
            ended.explain(check(CheckVerdict::Unknown, format!("after line {line}")))
        }
        (CheckOutcome::Holds(what), _) => check(CheckVerdict::Valid, what),
        _ => check(CheckVerdict::Unknown, conclusion.doubt.unwrap_or_default()),
    };

    let mut stats = tally.stats();
    stats.insert("model".to_owned(), question.name().into());
    let check = violated.unwrap_or(unviolated.into());
    let checks = [check]
        .into_iter()
        .chain(Check::not_covered(&conclusion.not_covered).map(Checked::from))
        .collect();
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
}

fn findings_of(kind: CheckerKind, conclusion: &Conclusion, extent: Extent) -> Findings {
    let examined = match (extent, &conclusion.doubt) {
        (Extent::UpTo { line }, _) => {
            Examined::Partial { rest: format!("the history after line {line}") }
        }
        (_, Some(why)) => Examined::Partial { rest: format!("further anomalies ({why})") },
        _ if conclusion.has_diverged => {
            Examined::UpTo { unexamined: 0, rest: "the rest of each diverged log".to_owned() }
        }
        // Each key was examined to its end, but lists only the first anomaly of each kind.
        _ => Examined::EachKey { unexamined: 0 },
    };
    Findings {
        all: conclusion.violations.iter().map(|it| finding_of(kind, it)).collect(),
        examined,
    }
}

fn finding_of(kind: CheckerKind, anomaly: &Anomaly) -> Finding {
    // The signatures of these anomalies are documented as `kafka: other (NAME)`.
    let (name, refinement) = match anomaly.name {
        name @ ("future-read" | "precommitted-read") => (OTHER, Some(name)),
        name => (name, anomaly.refinement),
    };
    let mut evidence = Evidence::of_operations(&anomaly.operations);
    evidence.anomaly = (!name.is_empty()).then(|| name.to_owned());
    evidence.circumstance = refinement.map(str::to_owned);

    let mut finding = Finding::of_anomaly(kind.name(), &anomaly.why, evidence);
    finding.keys = anomaly.key.iter().map(ToString::to_string).collect();
    finding.onset_line = anomaly.onset().map(|it| it.line);
    finding
}

/// The opening balances that `--init` gives.
pub(super) fn opening(question: CheckerKind, init: &Init) -> Result<Opening, String> {
    if !matches!(question, CheckerKind::Bank | CheckerKind::Ledger) {
        return Err(format!(
            "--init is for objects, transactions, bank and ledger, not for {question}"
        ));
    }
    match init {
        Init::Unknown => Ok(Opening::UNKNOWN),
        Init::Same(value) | Init::Object { as_value: value, .. } => {
            Opening::of(value).ok_or_else(|| {
                format!("--init {value} is neither a balance nor a map from accounts to balances")
            })
        }
    }
}
