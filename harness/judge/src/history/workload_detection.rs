//! Recognises a workload by an operation that no linearizability model has.
//!
//! A history file that is checked without `--model` may need a workload's own checker. For example,
//! `transfer` indicates the checker `bank`, and `poll` the checker `kafka`.

use std::sync::Arc;

use checker::history::Event;
use checker::workload_checkers::CheckerKind;
use results::history::{HistoryReader, HistorySource};

use super::checker_choice::CheckerChoice;
use crate::watch::Watch;

/// Only this many events are examined, since a workload uses all its operation types from the
/// start.
const EVENTS_MAX: usize = 4_096;

/// The workload-specific checker for a history, if it needs one.
pub fn detect(source: &HistorySource, watch: &Arc<Watch>) -> Option<CheckerChoice> {
    if !source.is_lasting() || source.is_sorted_by_time(&watch.for_reader()) {
        return None;
    }
    let reader = HistoryReader::open_source(source, &watch.for_reader()).ok()?;
    reader.map_while(Result::ok).take(EVENTS_MAX).find_map(|event| classify(&event))?
}

/// Whether every operation of the history belongs to the checker's workload.
pub fn fits(question: CheckerKind, source: &HistorySource, watch: &Arc<Watch>) -> bool {
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    reader.is_ok_and(|reader| reader.map_while(Result::ok).all(|event| question.knows(&event.f)))
}

/// The checker that an event indicates. `Some(None)`: the event is an object operation or a
/// transaction, which needs no workload checker. `None`: the event is inconclusive.
fn classify(event: &Event) -> Option<Option<CheckerChoice>> {
    let first_step = || event.value.as_list()?.first()?.as_list()?.first()?.as_name();
    Some(Some(CheckerChoice::Workload(match &*event.f {
        "create" | "publish" if event.value.entries().is_some() => {
            return Some(Some(CheckerChoice::Stream));
        }
        "echo" => CheckerKind::Echo,
        "broadcast" => CheckerKind::GSet,
        "generate" => CheckerKind::UniqueIds,
        "transfer" => CheckerKind::Bank,
        "watch" => CheckerKind::Watch,
        "send" | "poll" | "assign" | "subscribe" => CheckerKind::Kafka,
        "txn" if matches!(first_step(), Some("send" | "poll")) => CheckerKind::Kafka,
        "txn" | "write" | "put" | "cas" | "add" | "enqueue" | "acquire" => return Some(None),
        _ => return None,
    })))
}
