//! The finding for a revision that no request explains. It states only what was observed.

use std::collections::BTreeMap;

use super::log::{Log, Slot};
use super::request::{Data, Key, WatchEvent};
use super::violation::last_line;
use super::{Guarantee, Mistake, Violation};
use crate::history::Operation;
use crate::value::Value;

/// The maximum number of events, of differing watches and of requests that a finding lists.
const LISTED_MAX: usize = 3;

/// The bare violation, which [`describe`] completes. A search meets many and reports one at most.
pub(super) fn at(gap: &Slot<'_>) -> Violation {
    Guarantee::RevisionOrder.broken(gap.revision, "").through(Mistake::UnexplainedRevision)
}

/// Blames the observer of a put that the gap does not contain.
pub(super) fn put(
    log: &Log<'_>,
    gap: &Slot<'_>,
    (key, value): (&Key, Option<&Data>),
    observer: usize,
) -> Violation {
    let (guarantee, mistake) = match log.watches.iter().any(|it| it.operation == observer) {
        true => (Guarantee::WatchReliable, Mistake::WrongEvent),
        false => (Guarantee::Linearizable, Mistake::WrongMetadata),
    };
    let value = value.map_or("the key", |value| &**value);
    let why = format!("observed {value}, which no request can have put at this revision");
    guarantee.broken(gap.revision, why).through(mistake).on(key).by([observer])
}

/// Adds what the watches saw at the revision, and which requests returned it.
pub(super) fn describe(violation: &mut Violation, log: &Log<'_>, operations: &[Operation]) {
    let Some(gap) = log.slot(violation.revision) else { return };
    let named =
        |at: usize| format!("the {} of line {}", operations[at].f, operations[at].invoked.line);
    let mut clauses =
        vec!["the store reached this revision, but no request can have created it".to_owned()];

    // A request that may write is the likeliest culprit, so it leads.
    let mut returned =
        Vec::from_iter(log.calls.iter().filter(|it| it.revision() == Some(gap.revision)));
    returned.retain(|it| Some(it.operation) != log.writer_of(gap.revision.saturating_add(1)));
    returned.sort_by_key(|it| (!it.request.may_write(), it.completed()));
    returned.dedup_by_key(|it| it.operation);
    let mut observers = Vec::from_iter(returned.iter().take(LISTED_MAX).map(|it| it.operation));

    let mut sightings: BTreeMap<String, Vec<usize>> = BTreeMap::new();
    for watch in &gap.watches {
        let events = watch.events_of(gap.revision);
        violation.key = violation.key.take().or(events.first().map(|it| it.key.to_string()));
        let is_relevant =
            violation.key.as_deref().is_none_or(|key| watch.span.contains(&key.into()));
        if is_relevant || !events.is_empty() {
            let seen = listed(events.iter().map(event), "no event");
            sightings.entry(seen).or_default().push(watch.operation);
        }
    }
    for (seen, watches) in sightings.iter().take(LISTED_MAX) {
        observers.push(watches[0]);
        clauses.push(match watches.len() {
            1 => format!("a watch saw {seen}"),
            count => format!("{count} watches saw {seen}"),
        });
    }

    if let Some((observed, observer)) = gap.puts.first_key_value() {
        let Violation { key, why, .. } = put(log, gap, *observed, *observer);
        clauses.push(format!("{} {why}", named(*observer)));
        observers.push(*observer);
        violation.key = key;
    }
    let requests = listed(returned.iter().map(|it| named(it.operation)), "no request");
    clauses.push(format!("{requests} returned this revision"));

    // Without an observation of the revision itself, its neighbours prove it.
    let (_, first_proof) = log.deadlines.of(gap.revision);
    if observers.is_empty() {
        let watch = log.watches.iter().find(|it| it.last() >= gap.revision);
        observers.extend(first_proof.or(watch.map(|it| it.operation)));
        violation.operations.extend(log.writer_of(gap.revision - 1));
    }

    violation.line = first_proof.map_or(0, |at| last_line(&operations[at]));
    violation.why.insert_str(0, &clauses.join("; "));
    violation.operations.extend(&observers);
    violation.observers = observers;
}

fn event(event: &WatchEvent) -> String {
    let kind = if event.kv.is_some() { "put" } else { "delete" };
    format!("a {kind} of {}", Value::text(&event.key))
}

fn listed(items: impl ExactSizeIterator<Item = String>, none: &str) -> String {
    let more = items.len().saturating_sub(LISTED_MAX);
    let items = items.take(LISTED_MAX).chain((more > 0).then(|| format!("{more} more")));
    match Vec::from_iter(items).split_last() {
        None => none.to_owned(),
        Some((only, [])) => only.clone(),
        Some((last, others)) => format!("{} and {last}", others.join(", ")),
    }
}
