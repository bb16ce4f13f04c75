//! Arranges calls and watches by revision.

use std::collections::{BTreeMap, BTreeSet};

use super::excused::Excused;
use super::order::Deadlines;
use super::request::{Call, Data, Key, Kv, Request, Step, Watch};
use crate::budget::{Exhausted, Meter};

pub(super) struct Log<'a> {
    pub calls: &'a [Call],
    pub watches: &'a [Watch],
    pub deadlines: &'a Deadlines,
    pub excused: &'a Excused,
    /// In ascending order, from the start revision. Consecutive if the history is complete.
    pub slots: Vec<Slot<'a>>,
    /// Whether all requests were decoded. Otherwise a gap may hold any write.
    pub is_complete: bool,
    pub grants: BTreeMap<i64, Vec<&'a Call>>,
}

/// One revision.
#[derive(Default)]
pub(super) struct Slot<'a> {
    pub revision: i64,
    /// The acknowledged write that created the revision. If there is none, the slot is a *gap*.
    pub writer: Option<&'a Call>,
    /// Calls that observed the state at this revision.
    pub readers: Vec<&'a Call>,
    /// The watches that must report this revision. In a gap, the watches that delivered an event
    /// for it come first.
    pub watches: Vec<&'a Watch>,
    /// For a gap, the puts that it is known to contain, with an operation that observed each.
    pub puts: BTreeMap<(&'a Key, Option<&'a Data>), usize>,
}

impl<'a> Slot<'a> {
    /// The number of a gap's watches that delivered an event for it.
    pub fn delivering(&self) -> usize {
        self.watches.partition_point(|it| it.checked_events(self.revision).next().is_some())
    }

    /// One of the gap's known puts whose value was observed, as its key and value.
    pub(crate) fn observed_put(&self) -> Option<(&'a Key, &'a Data)> {
        self.puts.keys().find_map(|(key, value)| Some((*key, (*value)?)))
    }
}

/// The revision at which the history starts. Normally this is 1, the empty store. If the history
/// has too few writes to reach its lowest observed revision, it starts at that revision instead.
pub(super) fn start(calls: &[Call], deadlines: &Deadlines) -> i64 {
    let before = |call: &Call| Some(call.revision()? - i64::from(call.wrote()));
    let lowest = calls.iter().filter_map(before).min().unwrap_or(1);
    let (deadline, _) = deadlines.of(lowest);
    let writers = calls.iter().filter(|call| call.may_fill_gap() && call.invoked < deadline);
    if lowest - 1 <= writers.count() as i64 { 1 } else { lowest }
}

/// Every observed key-value pair, with the observing operation.
pub(super) fn observations<'a>(
    calls: &'a [Call],
    watches: &'a [Watch],
) -> impl Iterator<Item = (&'a Key, &'a Kv, usize)> {
    let read = calls.iter().flat_map(|call| {
        let pairs = call.results().flat_map(|(_, result)| &result.kvs);
        pairs.map(|(key, kv)| (key, kv, call.operation))
    });
    read.chain(watches.iter().flat_map(|watch| {
        watch.events.iter().filter(|event| !watch.excused.contains(&event.key)).flat_map(|event| {
            event.kv.iter().chain(&event.previous).map(|kv| (&event.key, kv, watch.operation))
        })
    }))
}

impl<'a> Log<'a> {
    /// No two writes may have returned the same revision.
    pub fn new(
        calls: &'a [Call],
        watches: &'a [Watch],
        deadlines: &'a Deadlines,
        excused: &'a Excused,
        start: i64,
        is_complete: bool,
        meter: &mut Meter<'_>,
    ) -> Result<Log<'a>, Exhausted> {
        let mut slots = BTreeMap::from([(start, Slot::default())]);
        let mut grants: BTreeMap<i64, Vec<&Call>> = BTreeMap::new();
        for call in calls {
            let revision = match &call.request {
                Request::Txn(txn) => call.success().and(txn.at.or(call.revision())),
                Request::Revoke(_) => call.revision(),
                Request::Compact(_) => None,
                Request::Grant(lease) => {
                    grants.entry(*lease).or_default().push(call);
                    None
                }
            };

            let Some(revision) = revision.filter(|revision| *revision >= start) else { continue };
            let slot = slots.entry(revision).or_default();
            match call.wrote() {
                true => slot.writer = Some(call),
                false => slot.readers.push(call),
            }
        }

        if is_complete {
            let reached = calls.iter().filter_map(Call::reached);
            let last = reached.chain(watches.iter().map(Watch::last)).fold(start, i64::max);
            // Each call creates at most one revision, so the history cannot explain more revisions
            // than it has calls. The replay would fail before it reached any further slot.
            let last = last.min(start.saturating_add(calls.len() as i64 + 1));
            slots.retain(|revision, _| *revision <= last);
            for revision in start..=last {
                slots.entry(revision).or_default();
            }
        }

        for watch in watches.iter().filter(|watch| watch.first() <= watch.last()) {
            for (_, slot) in slots.range_mut(watch.first()..=watch.last()) {
                meter.step()?;
                meter.keep(size_of::<&Watch>() as u64)?;
                slot.watches.push(watch);
            }
        }

        for (revision, gap) in slots.iter_mut().filter(|(_, slot)| slot.writer.is_none()) {
            gap.watches
                .sort_by_cached_key(|watch| watch.checked_events(*revision).next().is_none());
        }

        for (key, kv, operation) in observations(calls, watches) {
            let modified = kv.modified.filter(|revision| !excused.hides(key, *revision));
            let slot = modified.and_then(|revision| slots.get_mut(&revision));
            if let Some(gap) = slot.filter(|slot| slot.writer.is_none()) {
                gap.puts.entry((key, kv.value.as_ref())).or_insert(operation);
            }
        }

        let slots = slots.into_iter().map(|(revision, slot)| Slot { revision, ..slot }).collect();
        Ok(Log { calls, watches, deadlines, excused, slots, is_complete, grants })
    }

    pub fn gaps(&self) -> impl Iterator<Item = &Slot<'a>> {
        self.slots[1..].iter().filter(|slot| slot.writer.is_none())
    }

    /// Every key that the history names.
    pub fn keys(&self) -> BTreeSet<&'a Key> {
        let mut keys = BTreeSet::new();
        keys.extend(observations(self.calls, &[]).map(|(key, ..)| key));
        keys.extend(self.watches.iter().flat_map(|it| &it.events).map(|event| &event.key));
        for call in self.calls {
            keys.extend(call.request.steps().map(|step| step.key()));
            keys.extend(call.request.compares().iter().map(|compare| &compare.key));
        }
        keys
    }

    /// The operation that is known to have created a revision.
    pub(crate) fn writer_of(&self, revision: i64) -> Option<usize> {
        Some(self.slot(revision)?.writer?.operation)
    }

    pub fn slot(&self, revision: i64) -> Option<&Slot<'a>> {
        let at = self.slots.binary_search_by_key(&revision, |slot| slot.revision).ok()?;
        Some(&self.slots[at])
    }

    /// The revision of the first acknowledged put of `key` after `revision`, or `i64::MAX`.
    pub(crate) fn next_put(&self, key: &str, revision: i64) -> i64 {
        let is_put = |step: &Step| matches!(step, Step::Put { key: own, .. } if **own == *key);
        let puts = |call: &Call| call.results().any(|(step, _)| is_put(step));
        let mut later = self.slots.iter().skip_while(|slot| slot.revision <= revision);
        later.find(|slot| slot.writer.is_some_and(puts)).map_or(i64::MAX, |slot| slot.revision)
    }
}
