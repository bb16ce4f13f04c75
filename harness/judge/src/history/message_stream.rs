//! The check `stream`: message streams with retention rules and consumers.

use std::sync::Arc;

use checker::history::{HistoryBuilder, Operation, Outcome};
use checker::message_stream::{self, Judgement, NAME, Violation};
use cluster::words::plural;
use results::evidence::{Evidence, Wording};
use results::history::{HistoryReader, HistorySource};
use results::{Check, CheckVerdict};

use super::events;
use super::findings::Extent;
use super::quiescence::QuiescentReads;
use super::revisioned::abridged;
use super::tally::Origin;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::watch::{Ended, Watch};
use crate::{HistoryJudged, Init, JudgeError};

/// Reads a history and judges it.
///
/// # Errors
/// A line is malformed, the history is ill-formed, or there is an initial state.
pub fn judge(
    source: &HistorySource,
    init: Option<&Init>,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    if init.is_some() {
        return Err(events::refused(source, &"streams start empty, and take no --init"));
    }
    let mut builder = HistoryBuilder::new();
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    let (tally, extent) = events::each(source, reader, origin, watch, &mut builder)?;
    let mut stats = tally.stats();
    stats.insert("model".to_owned(), NAME.into());
    let checks = if let Extent::UpTo { line } = extent {
        let unread = Check::new(NAME, CheckVerdict::Unknown, format!("after line {line}"));
        vec![watch.ended().unwrap_or(Ended::Time).explain(unread).into()]
    } else {
        let is_complete = !tally.is_truncated
            && tally.torn_line.is_none()
            && !matches!(origin, Origin::Run { is_settled: false, .. });
        let quiescent = QuiescentReads::new(source, watch);
        let has_settled = |it: &Operation| is_complete && quiescent.contains(it);
        let judgement = message_stream::judge(&builder.finish(), &has_settled);
        let unscanned = (judgement.unscanned > 0).then(|| {
            let streams = plural(judgement.unscanned as u64, "stream");
            format!("losses after the last read of {streams} without a final `scan`")
        });
        [check(&judgement)]
            .into_iter()
            .chain(Check::not_covered(unscanned.as_slice()).map(Checked::from))
            .collect()
    };
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
}

fn check(judgement: &Judgement) -> Checked {
    let Judgement { violations, doubt, streams, messages, .. } = judgement;
    let examined = match &judgement.unrelated_doubt {
        Some(doubt) => {
            Examined::Partial { rest: format!("an undecided stream ({})", abridged(doubt)) }
        }
        None => Examined::EachKey { unexamined: judgement.unexamined as u64 },
    };

    let findings = Findings { all: violations.iter().map(finding).collect(), examined };
    let unviolated = match doubt {
        Some(doubt) => Check::new(NAME, CheckVerdict::Unknown, abridged(doubt)),
        _ if *messages == 0 => Check::new(NAME, CheckVerdict::Unknown, "no message was stored"),
        _ => {
            let messages = plural(*messages as u64, "message");
            let reason = format!("{messages} in {}", plural(*streams as u64, "stream"));
            Check::new(NAME, CheckVerdict::Valid, reason)
        }
    };
    findings.violated().unwrap_or(unviolated.into())
}

fn finding(violation: &Violation) -> Finding {
    let mut evidence = Evidence::of_operations(&violation.operations);
    evidence.operations.iter_mut().for_each(|it| *it = abridged(it));
    evidence.anomaly = Some(violation.anomaly.to_owned());
    evidence.circumstance = violation.circumstance.map(str::to_owned);
    let reason = abridged(&format!("{} in {}", violation.anomaly, violation.why));

    let wording = super::damage::of(violation.anomaly).map(|damage| {
        // What was unavailable is only the check's own probe.
        match violation.anomaly.starts_with("unavailable-") {
            true => Wording { detail: abridged(&violation.why), ..Wording::new(damage) },
            false => Wording::new(abridged(&format!("{damage}, in {}", violation.why))),
        }
    });

    // The onset of a series of failed attempts is its first attempt, which is looked up later.
    let has_reply = violation.operations.iter().any(|it| matches!(it.outcome, Outcome::Ok(_)));
    Finding {
        onset_line: has_reply.then_some(violation.line),
        wording,
        ..Finding::of_anomaly(NAME, reason, evidence)
    }
}
