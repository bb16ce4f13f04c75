//! The check `revisioned-kv`: a key-value store with revisions and watches, such as etcd.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;
use std::sync::Arc;

use checker::budget::Budget;
use checker::history::{Event, History, HistoryBuilder, HistoryError, Operation, Outcome};
use checker::model::ModelKind;
use checker::revisioned::{self, Judgement, NAME, OPERATIONS, Violation};
use checker::value::Value;
use cluster::words::truncate;
use protocol::NodeId;
use results::evidence::{Evidence, Wording};
use results::history::{HistoryReader, HistorySource, read_messages};
use results::{Check, CheckVerdict, shown};

use super::events::{self, EventSink};
use super::findings::{self, Extent};
use super::model::Model;
use super::tally::Origin;
use crate::finding::{Checked, Examined, Finding, Findings};
use crate::watch::{Ended, Watch};
use crate::{CheckerChoice, HistoryJudged, HistoryRules, Init, JudgeError};

/// Events examined to recognise the model.
const EVENTS_SAMPLED: usize = 1_000;

/// Characters of one operation or explanation in a finding. A watch can be megabytes long.
const CHARS_SHOWN: usize = 500;

/// Unchecked items that a verdict lists.
const NOT_COVERED_SHOWN: usize = 40;

/// Selects `revisioned-kv` if the history looks like that of a revisioned store. For compatibility,
/// an etcd report gets it even with `--model cas-register`, whose guarantees it includes.
pub fn select(source: &HistorySource, rules: &HistoryRules, watch: &Arc<Watch>) -> HistoryRules {
    let applies = match rules.model {
        None => recognises(source, watch),
        Some(CheckerChoice::Object(Model::Standard(ModelKind::CasRegister))) => {
            source.is_etcd_report(&watch.for_reader())
        }
        Some(_) => false,
    };
    HistoryRules {
        model: applies.then_some(CheckerChoice::Revisioned).or(rules.model),
        ..rules.clone()
    }
}

fn recognises(source: &HistorySource, watch: &Arc<Watch>) -> bool {
    let should_stop = watch.for_reader();
    if source.is_etcd_report(&should_stop) {
        return true;
    }
    if !source.is_lasting() || source.is_sorted_by_time(&should_stop) {
        return false;
    }
    let Ok(reader) = HistoryReader::open_source(source, &should_stop) else { return false };
    let mut is_characteristic = false;
    for event in reader.map_while(Result::ok).take(EVENTS_SAMPLED) {
        if !OPERATIONS.contains(&&*event.f) {
            return false;
        }
        is_characteristic |= revisioned::is_characteristic(&event);
    }
    is_characteristic
}

impl EventSink for HistoryBuilder {
    type Error = HistoryError;

    fn event(&mut self, event: Event) -> Result<(), HistoryError> {
        self.push(event)
    }
}

/// Reads a history and judges it.
///
/// # Errors
/// A line is malformed, or the history is ill-formed.
pub fn judge(
    source: &HistorySource,
    init: Option<&Init>,
    verify: bool,
    origin: Origin,
    watch: &Arc<Watch>,
) -> Result<HistoryJudged, JudgeError> {
    let mut builder = HistoryBuilder::new();
    let reader = HistoryReader::open_source(source, &watch.for_reader());
    let is_in_line_order = reader.as_ref().is_ok_and(HistoryReader::is_in_line_order);
    let (tally, extent) = events::each(source, reader, origin, watch, &mut builder)
        .map_err(|error| located(error, source))?;

    let mut stats = tally.stats();
    stats.insert("model".to_owned(), NAME.into());
    let mut not_covered = Vec::new();
    let check = if let Extent::UpTo { line } = extent {
        watch.ended().unwrap_or(Ended::Time).explain(unknown(format!("after line {line}"))).into()
    } else if tally.invoked == 0 && tally.skipped > 0 {
        findings::of_other_processes(tally.skipped).into()
    } else {
        let history = builder.finish();
        let budget = Budget { should_stop: &|| watch.should_stop(), bytes_max: watch.bytes_max() };
        let mut judgement = revisioned::judge(&history, &budget);
        judgement.not_covered.extend(source.unread().iter().cloned());

        // A truncated event log is still a prefix of the history. A truncated etcd report is not in
        // time order, so it may lack any write.
        let lacks_writes = !is_in_line_order && (tally.is_truncated || tally.torn_line.is_some());
        let check = match all_findings(&judgement, &history, source, origin).violated() {
            Some(_) if lacks_writes => unknown(
                "responses contradict each other, but a file is truncated: the missing \
                 operations may explain them"
                    .to_owned(),
            )
            .into(),
            Some(check) => check,
            None => without_violation(&judgement, tally.invoked, watch).into(),
        };

        not_covered = listed(&judgement);
        stats.insert("keys".to_owned(), judgement.keys.into());
        stats.insert("revision".to_owned(), judgement.revision.into());
        stats.insert("watches".to_owned(), judgement.watches.into());
        stats.insert("watch_events".to_owned(), judgement.watch_events.into());
        check
    };

    let mut checks = vec![check];
    not_covered.extend(init.map(|_| "--init (the revisions define the initial state)".to_owned()));
    checks.extend(Check::not_covered(&not_covered).map(Checked::from));
    if verify {
        let reason = format!("{NAME} has no independent verifier");
        checks.push(Check::new("verified", CheckVerdict::Skipped, reason).into());
    }
    Ok(HistoryJudged { checks, failures: Vec::new(), tally, extent, stats })
}

/// If the history consists of several files, makes a parse error name the file and line in which it
/// occurred.
fn located(mut error: JudgeError, source: &HistorySource) -> JudgeError {
    if let JudgeError::Results(results::Error::Line { path, line, .. }) = &mut error
        && let Some((file, own_line)) = source.locate(*line)
    {
        (*path, *line) = (source.name().join(file), own_line);
    }
    error
}

fn listed(judgement: &Judgement) -> Vec<String> {
    let items = judgement.not_covered.iter().take(NOT_COVERED_SHOWN).map(|item| abridged(item));
    let more = judgement.not_covered.len().saturating_sub(NOT_COVERED_SHOWN);
    items.chain((more > 0).then(|| format!("and {more} more"))).collect()
}

fn unknown(reason: String) -> Check {
    Check::new(NAME, CheckVerdict::Unknown, reason)
}

fn without_violation(judgement: &Judgement, operations: u64, watch: &Watch) -> Check {
    if judgement.exhausted.is_some() {
        let ended = watch.ended().unwrap_or(Ended::Memory);
        return ended.explain(unknown("while matching requests to revisions".to_owned()));
    }
    if let Some(doubt) = &judgement.doubt {
        return unknown(abridged(doubt));
    }
    let Judgement { revision, watch_events, .. } = judgement;
    let reason =
        format!("{operations} operations up to revision {revision}, {watch_events} watch events");
    Check::new(NAME, CheckVerdict::Valid, reason)
}

fn all_findings(
    judgement: &Judgement,
    history: &History,
    source: &HistorySource,
    origin: Origin,
) -> Findings {
    let violations = || judgement.violation.iter().chain(&judgement.others);
    let cited = violations().flat_map(|it| &it.operations).map(|at| &history.operations()[*at]);
    let lines: BTreeSet<u64> = cited.flat_map(findings::lines).collect();
    let nodes = match origin {
        Origin::Run { .. } if !lines.is_empty() => nodes(source, &lines),
        _ => BTreeMap::new(),
    };

    let all = violations().map(|it| finding(it, history, source, &nodes)).collect();
    Findings { all, examined: examined(judgement) }
}

fn examined(judgement: &Judgement) -> Examined {
    if let Some(doubt) = &judgement.doubt {
        return Examined::Partial { rest: format!("undecided operations ({})", abridged(doubt)) };
    }
    if judgement.is_partial {
        return Examined::Partial {
            rest: "the revisions beyond the limits of the search".to_owned(),
        };
    }

    let unexamined = judgement.unexamined as u64;
    match judgement.divergence {
        Some(first) => {
            Examined::UpTo { unexamined, rest: format!("the revisions from {first} on") }
        }
        // Some rules, such as those of compactions and counts, are reported once for all keys.
        None => Examined::EachKind.and(Examined::EachKey { unexamined }),
    }
}

fn finding(
    violation: &Violation,
    history: &History,
    source: &HistorySource,
    nodes: &BTreeMap<u64, NodeId>,
) -> Finding {
    let Violation { guarantee, revision, key, .. } = violation;
    let operations = violation.operations.iter().map(|at| &history.operations()[*at]);
    let node_of = |it: &Operation| nodes.get(&it.completed.unwrap_or(it.invoked).line);
    let observers = violation.observers.iter().map(|at| &history.operations()[*at]);
    let observers: BTreeSet<&NodeId> = observers.filter_map(node_of).collect();
    let replies = operations.clone().filter(|it| matches!(it.outcome, Outcome::Ok(_)));
    let others = replies.filter_map(node_of).filter(|it| !observers.contains(it)).collect();
    let name = guarantee.name();
    let wording = super::damage::of(name)
        .map(|damage| Wording::new(describe(damage, violation, &observers, &others)));
    let reason = describe(&format!("{name} violated"), violation, &observers, &others);

    let mut evidence = Evidence::of_operations(operations.clone());
    evidence.operations = operations.clone().map(|it| sentence(it, source)).collect();
    evidence.add_notes(operations.map(|it| node_of(it).map(|node| format!("at {node}"))));
    evidence.guarantee = Some(guarantee.name().to_owned());
    evidence.circumstance = violation.refinement().map(str::to_owned);
    evidence.revision = Some(*revision);
    evidence.key.clone_from(key);
    evidence.nodes = observers.into_iter().cloned().collect();

    Finding {
        keys: key.iter().map(|key| Value::text(key).to_string()).collect(),
        onset_line: Some(violation.line),
        wording,
        ..Finding::of_anomaly(NAME, reason, evidence)
    }
}

/// `others` served the replies that the `observers` contradict. Either side may be the faulty one.
fn describe(
    what: &str,
    violation: &Violation,
    observers: &BTreeSet<&NodeId>,
    others: &BTreeSet<&NodeId>,
) -> String {
    let named = |lead: &str, nodes: &BTreeSet<&NodeId>| match nodes.is_empty() {
        true => String::new(),
        false => {
            format!("{lead} {}", Vec::from_iter(nodes.iter().map(|it| it.as_str())).join(" and "))
        }
    };

    let Violation { revision, key, why, .. } = violation;
    let on_nodes = named(" on", observers);
    let on_key = key.as_ref().map_or_else(String::new, |key| format!(", key {}", Value::text(key)));
    abridged(&format!("{what}{on_nodes} at revision {revision}{on_key}: {why}"))
        + &named("; this contradicts a reply of", others)
}

/// The nodes that these lines of a run's history name. They only annotate a finding, so errors are
/// ignored.
fn nodes(source: &HistorySource, lines: &BTreeSet<u64>) -> BTreeMap<u64, NodeId> {
    let mut nodes = BTreeMap::new();
    let read = read_messages(source.name(), &mut |line, messages| {
        nodes.extend(messages.node.filter(|_| lines.contains(&line)).map(|node| (line, node)));
        ControlFlow::Continue(())
    });
    read.map_or_default(|()| nodes)
}

/// Describes an operation. If the history consists of several files, names the operation's file and
/// line.
fn sentence(operation: &Operation, source: &HistorySource) -> String {
    let text = abridged(&operation.to_string());
    match (source.locate(operation.invoked.line), text.split_once(": ")) {
        (Some((file, line)), Some((_, rest))) => format!("{}:{line}: {rest}", shown(file)),
        _ => text,
    }
}

pub(super) fn abridged(text: &str) -> String {
    truncate(text, CHARS_SHOWN)
}
