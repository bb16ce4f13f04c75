//! The watch guarantees.
//!
//! A watch may lag arbitrarily, so it is checked only up to its last event or progress
//! notification. A missing previous value is legal, because compaction may have removed it.

use rustc_hash::{FxHashMap, FxHashSet};

use super::request::{Delivery, Key, Watch, WatchEvent};
use super::store::{Cell, Change, Store};
use super::{Guarantee, Mistake, Violation};

/// Checks the guarantees that need no knowledge of the store, and returns the first violation of each.
pub(super) fn check_stream(watch: &Watch) -> Vec<Violation> {
    let mut found: Vec<Violation> = Vec::new();
    let mut add = |violation: Violation, follows_fault: &mut bool| {
        // Consecutive faults have one cause, such as a stream that was rewound.
        if !*follows_fault && found.iter().all(|it| it.guarantee != violation.guarantee) {
            found.push(violation.by([watch.operation]));
        }
        *follows_fault = true;
    };

    let (mut last, mut progress, mut follows_fault) = (0, 0, false);
    let mut seen = FxHashSet::default();
    for delivery in &watch.deliveries {
        let events = match delivery {
            Delivery::Events(range) => &watch.events[range.clone()],
            Delivery::Progress(revision) if *revision < last.max(progress) => {
                let why = format!("progress was reported after revision {}", last.max(progress));
                add(Guarantee::WatchBookmarkable.broken(*revision, why), &mut follows_fault);
                continue;
            }
            Delivery::Progress(revision) => {
                progress = *revision;
                continue;
            }
        };

        for (at, event) in events.iter().enumerate() {
            let revision = event.revision;
            let violation = if !watch.selects(&event.key, event.kv.is_some()) {
                Guarantee::WatchFilter.broken(revision, "the event does not match the watch")
            } else if !seen.insert((revision, &event.key)) {
                Guarantee::WatchUnique.broken(revision, "the event was delivered twice")
            } else if revision < last {
                let why = format!("the event followed revision {last}");
                Guarantee::WatchOrdered.broken(revision, why).through(Mistake::AcrossRevisions)
            } else if revision <= 1 {
                let why = "no write has a revision below 2";
                Guarantee::WatchReliable.broken(revision, why).through(Mistake::WrongEvent)
            } else if revision == last && at == 0 {
                Guarantee::WatchAtomic.broken(revision, "the revision was split across responses")
            } else if revision <= progress {
                let why = format!("the event followed a progress notification for {progress}");
                Guarantee::WatchBookmarkable.broken(revision, why)
            } else if let Some(from) = watch.from.filter(|from| revision < *from) {
                let why = format!("the event precedes start revision {from}");
                Guarantee::WatchResumable.broken(revision, why).through(Mistake::EarlyEvent)
            } else {
                (last, follows_fault) = (revision, false);
                continue;
            };
            add(violation.on(&event.key), &mut follows_fault);
        }
    }

    found
}

/// Removes the faults that [`check_stream`] finds, so that the events can be compared with the store.
pub(super) fn repair(watch: &mut Watch, faults: &[Violation]) {
    let first = watch.first().max(2);
    let mut seen = FxHashSet::default();
    let mut events = std::mem::take(&mut watch.events);
    events.retain(|it| {
        watch.selects(&it.key, it.kv.is_some()) && seen.insert((it.revision, it.key.clone()))
    });
    events.sort_by_key(|it| it.revision);

    // After a wrong progress notification, the events that it promised may only be late.
    let trusts_progress = faults.iter().all(|it| it.guarantee != Guarantee::WatchBookmarkable);
    let progress = watch.deliveries.iter().filter_map(|delivery| match delivery {
        Delivery::Progress(revision) if trusts_progress => Some(*revision),
        _ => None,
    });
    let last = progress.fold(events.last().map_or(1, |it| it.revision), i64::max);
    watch.events = events;
    watch.restrict(first, last);
}

/// Compares a watch's events for one revision with the changes just applied to the store.
pub(super) fn check_revision(
    watch: &Watch,
    revision: i64,
    changes: &[Change],
    store: &mut Store,
) -> Result<(), Violation> {
    let broken = |guarantee: Guarantee, key: &Key, why: &str| {
        guarantee.broken(revision, why).on(key).by([watch.operation])
    };
    let selected = changes.iter().filter(|it| watch.selects(&it.key, it.is_put));
    let mut due: FxHashMap<_, _> = selected.enumerate().map(|it| (&it.1.key, it)).collect();
    let mut last = 0;
    for event in watch.checked_events(revision) {
        let key = &event.key;
        let Some((at, change)) = due.remove(key).filter(|it| it.1.is_put == event.kv.is_some())
        else {
            let why = "the event matches no change of this revision";
            return Err(broken(Guarantee::WatchReliable, key, why).through(Mistake::WrongEvent));
        };
        if at < last {
            let why = "the revision's events are not in the order of its changes";
            return Err(broken(Guarantee::WatchOrdered, key, why).through(Mistake::WithinRevision));
        }
        last = at;
        check_event(event, change, store).map_err(|it| it.on(key).by([watch.operation]))?;
    }

    let skipped = due.into_values().filter(|it| it.1.is_certain).min_by_key(|it| it.0);
    let Some((_, skipped)) = skipped else { return Ok(()) };
    let starts_late = watch.first_event > Some(revision);
    let guarantee = match watch.from {
        Some(_) if starts_late => Guarantee::WatchResumable,
        _ => Guarantee::WatchReliable,
    };
    let kind = if skipped.is_put { "put" } else { "delete" };
    let why = format!("the watch skipped this {kind}, but reached revision {}", watch.last());
    Err(broken(guarantee, &skipped.key, &why).through(Mistake::SkippedEvent))
}

fn check_event(event: &WatchEvent, change: &Change, store: &mut Store) -> Result<(), Violation> {
    match &event.kv {
        Some(kv) => store.observe(&event.key, kv).map_err(|it| {
            Guarantee::WatchReliable.broken(event.revision, it.why).through(Mistake::WrongEvent)
        })?,
        None => store.set(&event.key, None),
    }
    let creates = match &change.before {
        None => Some(true),
        Some(cell) => (cell.is_certain || !change.is_put).then_some(false),
    };
    if let Some((seen, expected)) = event.is_create.zip(creates).filter(|it| it.0 != it.1) {
        let why = format!("observed is_create {seen}, expected {expected}");
        return Err(Guarantee::WatchIsCreate.broken(event.revision, why));
    }
    if let Some(previous) = &event.previous {
        Cell::unify(change.before.as_ref(), previous).map_err(|it| {
            Guarantee::WatchPrevKv.broken(event.revision, format!("in prev_kv: {}", it.why))
        })?;
    }
    Ok(())
}
