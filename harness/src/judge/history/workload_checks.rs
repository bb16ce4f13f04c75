//! Runs a workload-specific checker, and converts its result to a check.

use std::sync::Arc;

use checker::history::{Event, HistoryError, Operation};
use checker::workload_checkers::{CheckOutcome, CheckerKind, Opening, WorkloadChecker};
use results::evidence::Evidence;
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict};

use super::events::{self, EventSink};
use super::findings::{self, Extent};
use super::quiescence::QuiescentReads;
use super::tally::Origin;
use crate::judge::compat::released_name;
use crate::judge::signature::anomaly;
use crate::judge::watch::{Ended, Watch};
use crate::judge::{HistoryJudged, Init, JudgeError};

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
    let conclusion = asking.conclude(&has_settled);

    let check = match (conclusion.answer, extent) {
        (CheckOutcome::Violated { .. }, _) if !is_settled && question.needs_complete_history() => {
            let why = "data is missing, but the run ended before convergence was due, or the \
                       machine was too busy to tell";
            check(CheckVerdict::Unknown, why.to_owned())
        }
        (CheckOutcome::Violated { why, operations }, _)
            if !is_cut || !question.needs_complete_history() =>
        {
            let mut names = conclusion.anomalies.into_iter();
            let mut violation = |why, operations: &[Operation]| {
                let mut evidence = Evidence::of_operations(operations);
                evidence.anomaly = names.next().flatten().map(|it| released_name(it).to_owned());
                check(CheckVerdict::Violation, why).with_evidence(evidence.into())
            };
            let mut first = violation(why, &operations);
            for other in conclusion.others {
                if let CheckOutcome::Violated { why, operations } = other {
                    anomaly::add(&mut first, [violation(why, &operations)]);
                }
            }
            first
        }
        _ if tally.invoked == 0 && tally.skipped > 0 => findings::of_other_processes(tally.skipped),
        // The unread events could change the result.
        (_, Extent::UpTo { line }) => {
            let ended = watch.ended().unwrap_or(Ended::Time);
            ended.explain(check(CheckVerdict::Unknown, format!("after line {line}")))
        }
        (CheckOutcome::Violated { .. }, _) => {
            let why = "data is missing, but the file is truncated and may have contained it";
            check(CheckVerdict::Unknown, why.to_owned())
        }
        (CheckOutcome::Unknown(why), _) => check(CheckVerdict::Unknown, why),
        (CheckOutcome::Holds(what), _) => check(CheckVerdict::Valid, what),
    };

    let mut stats = tally.stats();
    stats.insert("model".to_owned(), question.name().into());
    let checks = [check].into_iter().chain(Check::not_covered(&conclusion.not_covered)).collect();
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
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
