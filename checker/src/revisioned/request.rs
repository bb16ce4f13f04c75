//! Requests and responses.

use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::rc::Rc;

pub(super) type Key = Rc<str>;

/// A stored value, as canonical text.
pub(super) type Data = Rc<str>;

/// A decoded history.
#[derive(Default)]
pub(super) struct Requests {
    /// In invocation order.
    pub calls: Vec<Call>,
    pub watches: Vec<Watch>,
}

/// A request other than a watch.
pub(super) struct Call {
    /// Its index in the history.
    pub operation: usize,
    pub invoked: u64,
    pub request: Request,
    /// `None` if the outcome is indeterminate.
    pub response: Option<Response>,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Request {
    /// A transaction, or a single put, delete or range request.
    Txn(Txn),
    Compact(i64),
    Grant(i64),
    Revoke(i64),
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Txn {
    pub compare: Vec<Compare>,
    pub success: Vec<Step>,
    pub failure: Vec<Step>,
    /// For a single range request: the past revision to read at.
    pub at: Option<i64>,
    /// For a single range request: whether the read is serializable, and so may be stale.
    pub is_serializable: bool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Compare {
    pub key: Key,
    pub target: Target,
    pub ordering: Ordering,
    pub is_negated: bool,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Target {
    Value(Data),
    Modified(i64),
    Created(i64),
    Version(i64),
    Lease(i64),
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Step {
    Put {
        key: Key,
        value: Data,
        lease: i64,
    },
    Delete(Span),
    /// A range read. `at` is the explicit revision to read at, if a transaction's step names one.
    Range {
        span: Span,
        limit: Option<usize>,
        at: Option<i64>,
    },
}

/// A range of keys.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Span {
    pub key: Key,
    pub end: End,
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum End {
    Single,
    Prefix,
    Before(Key),
    Unbounded,
}

pub(super) struct Response {
    pub completed: u64,
    /// The revision in the response header.
    pub revision: Option<i64>,
    pub refusal: Option<Refusal>,
    pub succeeded: bool,
    pub results: Vec<StepResult>,
}

/// An error response that reveals something about the store's state.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Refusal {
    Compacted,
    FutureRevision,
}

#[derive(Default)]
pub(super) struct StepResult {
    pub kvs: Vec<(Key, Kv)>,
    pub count: Option<i64>,
    pub deleted: i64,
}

/// The attributes of an existing key; `None` where unknown.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Kv {
    pub value: Option<Data>,
    pub modified: Option<i64>,
    pub created: Option<i64>,
    pub version: Option<i64>,
    pub lease: Option<i64>,
}

impl Span {
    pub fn contains(&self, key: &Key) -> bool {
        match &self.end {
            End::Single => *key == self.key,
            End::Prefix => key.starts_with(&*self.key),
            End::Before(end) => self.key <= *key && key < end,
            End::Unbounded => self.key <= *key,
        }
    }

    /// The entries of a map within the span.
    pub fn of<'a, T>(&self, map: &'a BTreeMap<Key, T>) -> impl Iterator<Item = (&'a Key, &'a T)> {
        let from = map.range::<str, _>((Bound::Included(&*self.key), Bound::Unbounded));
        from.take_while(|(key, _)| self.contains(key))
    }
}

impl Step {
    pub fn key(&self) -> &Key {
        match self {
            Step::Put { key, .. } => key,
            Step::Delete(span) | Step::Range { span, .. } => &span.key,
        }
    }

    pub fn covers(&self, key: &Key) -> bool {
        match self {
            Step::Put { key: own, .. } => own == key,
            Step::Delete(span) | Step::Range { span, .. } => span.contains(key),
        }
    }

    pub fn may_write(&self) -> bool {
        !matches!(self, Step::Range { .. })
    }
}

impl StepResult {
    /// Whether the result would contain `key` if that key existed. `key` must be in the requested
    /// span.
    pub fn covers(&self, key: &Key, limit: Option<usize>) -> bool {
        !self.may_be_truncated(limit) || self.kvs.last().is_some_and(|(last, _)| key <= last)
    }

    pub(crate) fn may_be_truncated(&self, limit: Option<usize>) -> bool {
        limit == Some(self.kvs.len()) && self.count != Some(self.kvs.len() as i64)
    }

    /// The first key that the range cannot return in any state, and the reason.
    pub(crate) fn malformation(
        &self,
        span: &Span,
        limit: Option<usize>,
    ) -> Option<(&Key, &'static str)> {
        let mut previous = None;
        for (at, (key, _)) in self.kvs.iter().enumerate() {
            if !span.contains(key) || limit == Some(at) {
                return Some((key, "the key is beyond the requested range or limit"));
            }
            if previous.replace(key) >= Some(key) {
                return Some((key, "the returned keys are not in ascending order"));
            }
        }
        None
    }

    pub fn has(&self, key: &Key) -> bool {
        self.kvs.binary_search_by(|(other, _)| other.cmp(key)).is_ok()
    }
}

impl Txn {
    pub fn branch(&self, succeeded: bool) -> &[Step] {
        if succeeded { &self.success } else { &self.failure }
    }
}

impl Request {
    /// The keys that either branch puts.
    pub(crate) fn keys_put(&self) -> impl Iterator<Item = &Key> {
        self.steps()
            .filter_map(|step| if let Step::Put { key, .. } = step { Some(key) } else { None })
    }

    /// The steps of both branches.
    pub fn steps(&self) -> impl Iterator<Item = &Step> {
        self.txn().into_iter().flat_map(|txn| txn.success.iter().chain(&txn.failure))
    }

    pub fn compares(&self) -> &[Compare] {
        self.txn().map_or(&[], |txn| &txn.compare)
    }

    pub fn txn(&self) -> Option<&Txn> {
        match self {
            Request::Txn(txn) => Some(txn),
            _ => None,
        }
    }

    pub fn may_write(&self) -> bool {
        matches!(self, Request::Revoke(_)) || self.steps().any(Step::may_write)
    }

    /// The revision that a range or a compaction names.
    pub fn at(&self) -> Option<i64> {
        match self {
            Request::Compact(revision) => Some(*revision),
            other => other.txn()?.at,
        }
    }

    pub(crate) fn is_serializable(&self) -> bool {
        self.txn().is_some_and(|txn| txn.is_serializable)
    }
}

impl Call {
    /// The response, unless it is a refusal.
    pub fn success(&self) -> Option<&Response> {
        self.response.as_ref().filter(|response| response.refusal.is_none())
    }

    /// The position of the response, or `u64::MAX` without one.
    pub fn completed(&self) -> u64 {
        self.response.as_ref().map_or(u64::MAX, |response| response.completed)
    }

    /// The revision at the linearization point. `None` for a compaction, whose response header may
    /// carry a later revision.
    pub fn revision(&self) -> Option<i64> {
        self.success()?.revision.filter(|_| !matches!(self.request, Request::Compact(_)))
    }

    /// A revision that existed when the call completed.
    pub fn reached(&self) -> Option<i64> {
        self.success()?.revision.max(self.request.at())
    }

    /// The executed steps with their results.
    pub fn results(&self) -> impl Iterator<Item = (&Step, &StepResult)> {
        let both = self.request.txn().zip(self.success()).into_iter();
        both.flat_map(|(txn, response)| {
            txn.branch(response.succeeded).iter().zip(&response.results)
        })
    }

    /// Whether the response proves that the call created a revision.
    pub fn wrote(&self) -> bool {
        self.results().any(|(step, result)| matches!(step, Step::Put { .. }) || result.deleted > 0)
    }

    /// Whether the call may have created a revision although no response proves it. This holds for
    /// indeterminate writes, and for revocations, whose response does not say whether keys were
    /// deleted.
    pub(crate) fn may_fill_gap(&self) -> bool {
        matches!(self.request, Request::Revoke(_))
            || self.response.is_none() && self.request.may_write()
    }
}

#[derive(Clone)]
pub(super) struct Watch {
    /// The first operation that polled the watch.
    pub operation: usize,
    pub polls: Vec<Poll>,
    /// The store's revision when it confirmed the watch.
    pub created: Option<i64>,
    pub span: Span,
    /// The requested start revision, unless the reply to an earlier poll was lost.
    pub from: Option<i64>,
    /// The watch owes no event below this revision, even if it reports earlier progress.
    pub floor: i64,
    /// Whether events may have arrived after the recorded completion of their operation.
    pub is_untimed: bool,
    pub no_put: bool,
    pub no_delete: bool,
    /// The revision of the first event that the watch delivered, even if it was withdrawn since.
    pub first_event: Option<i64>,
    /// The keys on which the watch was found faulty. Their events are no longer checked.
    pub excused: Vec<Key>,
    pub events: Vec<WatchEvent>,
    pub deliveries: Vec<Delivery>,
}

/// The part of a watch that one operation delivered.
#[derive(Clone)]
pub(super) struct Poll {
    pub operation: usize,
    /// A range of [`Watch::events`].
    pub events: Range<usize>,
    /// The value of [`Watch::last`] after this poll.
    pub reached: i64,
}

#[derive(Clone)]
pub(super) enum Delivery {
    /// One response: a non-empty range of [`Watch::events`].
    Events(Range<usize>),
    Progress(i64),
}

#[derive(Clone)]
pub(super) struct WatchEvent {
    pub key: Key,
    pub revision: i64,
    /// `None` for a delete.
    pub kv: Option<Kv>,
    pub is_create: Option<bool>,
    pub previous: Option<Kv>,
}

impl Watch {
    /// Appends the deliveries of a later poll.
    pub fn extend(&mut self, later: Watch) {
        let offset = self.events.len();
        self.events.extend(later.events);
        self.deliveries.extend(later.deliveries.into_iter().map(|delivery| match delivery {
            Delivery::Events(range) => Delivery::Events(range.start + offset..range.end + offset),
            progress @ Delivery::Progress(_) => progress,
        }));
    }

    /// The first revision that the watch must report.
    pub fn first(&self) -> i64 {
        let delivered = match self.deliveries.first() {
            Some(Delivery::Events(_)) => self.events[0].revision,
            Some(Delivery::Progress(revision)) => revision.saturating_add(1).max(self.floor),
            None => i64::MAX,
        };
        let promised = self.created.map_or(i64::MAX, |created| created.saturating_add(1));
        self.from.unwrap_or(delivered.min(promised))
    }

    pub fn events_of(&self, revision: i64) -> &[WatchEvent] {
        let later = &self.events[self.events.partition_point(|it| it.revision < revision)..];
        &later[..later.partition_point(|it| it.revision == revision)]
    }

    /// The events of a revision, without those of excused keys.
    pub(crate) fn checked_events(&self, revision: i64) -> impl Iterator<Item = &WatchEvent> {
        self.events_of(revision).iter().filter(|it| !self.excused.contains(&it.key))
    }

    /// Keeps only the events of revisions `first..=last`, and owes exactly those. The events must be
    /// sorted. Afterwards, the ranges in `polls` are meaningless.
    pub fn restrict(&mut self, first: i64, last: i64) {
        self.events.retain(|it| (first..=last).contains(&it.revision));
        self.deliveries =
            vec![Delivery::Progress(first.saturating_sub(1)), Delivery::Progress(last)];
    }

    /// The first poll that reached `revision`, and the last poll that delivered an event with that
    /// revision, as operation indices.
    pub(crate) fn polls_showing(&self, revision: i64) -> impl Iterator<Item = usize> {
        let reached = self.polls.iter().find(|poll| poll.reached >= revision);
        let delivered = self.polls.iter().rfind(|poll| {
            self.events[poll.events.clone()].iter().any(|event| event.revision == revision)
        });
        reached.into_iter().chain(delivered).map(|poll| poll.operation)
    }

    /// The last revision that the watch must report.
    pub fn last(&self) -> i64 {
        match self.deliveries.last() {
            Some(Delivery::Events(range)) => self.events[range.end - 1].revision,
            Some(Delivery::Progress(revision)) => *revision,
            None => 1,
        }
    }

    pub fn selects(&self, key: &Key, is_put: bool) -> bool {
        let is_filtered = if is_put { self.no_put } else { self.no_delete };
        !is_filtered && self.span.contains(key) && !self.excused.contains(key)
    }
}
