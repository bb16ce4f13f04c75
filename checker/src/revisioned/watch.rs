//! The watch guarantees.
//!
//! A watch may lag arbitrarily, so it is checked only up to its last event or progress
//! notification. A missing previous value is legal, because compaction may have removed it.

use rustc_hash::{FxHashMap, FxHashSet};

use super::request::{Delivery, Key, Watch, WatchEvent};
use super::store::{Cell, Change, Store};
use super::{Guarantee, Violation};

/// Checks the guarantees that need no knowledge of the store.
pub(super) fn check_stream(watch: &Watch) -> Result<(), Violation> {
    let (mut last, mut progress) = (0, 0);
    let mut seen = FxHashSet::default();
    for delivery in &watch.deliveries {
        let events = match delivery {
            Delivery::Events(range) => &watch.events[range.clone()],
            Delivery::Progress(revision) if *revision < last.max(progress) => {
                let why = format!("progress was reported after revision {}", last.max(progress));
                return Err(Guarantee::WatchBookmarkable
                    .broken(*revision, why)
                    .by([watch.operation]));
            }
            Delivery::Progress(revision) => {
                progress = *revision;
                continue;
            }
        };

        for (at, event) in events.iter().enumerate() {
            let revision = event.revision;
            let (guarantee, why) = if !watch.selects(&event.key, event.kv.is_some()) {
                (Guarantee::WatchFilter, "the event does not match the watch".to_owned())
            } else if !seen.insert((revision, &event.key)) {
                (Guarantee::WatchUnique, "the event was delivered twice".to_owned())
            } else if revision < last {
                (Guarantee::WatchOrdered, format!("the event followed revision {last}"))
            } else if revision <= 1 {
                (Guarantee::WatchReliable, "no write has a revision below 2".to_owned())
            } else if revision == last && at == 0 {
                (Guarantee::WatchAtomic, "the revision was split across responses".to_owned())
            } else if revision <= progress {
                let why = format!("the event followed a progress notification for {progress}");
                (Guarantee::WatchBookmarkable, why)
            } else if let Some(from) = watch.from.filter(|from| revision < *from) {
                (Guarantee::WatchResumable, format!("the event precedes start revision {from}"))
            } else {
                last = revision;
                continue;
            };
            return Err(guarantee.broken(revision, why).on(&event.key).by([watch.operation]));
        }
    }

    Ok(())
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
    for event in watch.events_of(revision) {
        let key = &event.key;
        let Some((at, change)) = due.remove(key).filter(|it| it.1.is_put == event.kv.is_some())
        else {
            let why = "the event matches no change of this revision";
            return Err(broken(Guarantee::WatchReliable, key, why));
        };
        if at < last {
            let why = "the revision's events are not in the order of its changes";
            return Err(broken(Guarantee::WatchOrdered, key, why));
        }
        last = at;
        check_event(event, change, store)
            .map_err(|(guarantee, why)| broken(guarantee, key, &why))?;
    }
    let skipped = due.into_values().filter(|it| it.1.is_certain).min_by_key(|it| it.0);
    let Some((_, skipped)) = skipped else { return Ok(()) };
    let starts_late = watch.events.first().is_some_and(|event| event.revision > revision);
    let guarantee = match watch.from {
        Some(_) if starts_late => Guarantee::WatchResumable,
        _ => Guarantee::WatchReliable,
    };
    let kind = if skipped.is_put { "put" } else { "delete" };
    let why = format!("the watch skipped this {kind}, but reached revision {}", watch.last());
    Err(broken(guarantee, &skipped.key, &why))
}

fn check_event(
    event: &WatchEvent,
    change: &Change,
    store: &mut Store,
) -> Result<(), (Guarantee, String)> {
    match &event.kv {
        Some(kv) => store.observe(&event.key, kv).map_err(|why| (Guarantee::WatchReliable, why))?,
        None => store.set(&event.key, None),
    }
    let creates = match &change.before {
        None => Some(true),
        Some(cell) => (cell.is_certain || !change.is_put).then_some(false),
    };
    if let Some((seen, expected)) = event.is_create.zip(creates).filter(|it| it.0 != it.1) {
        let why = format!("observed is_create {seen}, expected {expected}");
        return Err((Guarantee::WatchIsCreate, why));
    }
    if let Some(previous) = &event.previous {
        Cell::unify(change.before.as_ref(), previous)
            .map_err(|why| (Guarantee::WatchPrevKv, format!("in prev_kv: {why}")))?;
    }
    Ok(())
}
