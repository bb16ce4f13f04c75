//! The circumstances of a lost or skipped message. They tell defects with the same symptom apart,
//! and never decide whether there is a violation.
//!
//! A soak may accept a circumstance as a known bug, so each applies only if it explains the whole
//! loss.

use std::cell::Cell;
use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::call::{Call, Request, Source, Time};
use super::log::Message;

/// The limit on searches for a purge, each of which takes a pass over the calls.
const SEARCHES_MAX: usize = 500;

pub(super) struct Circumstance<'a> {
    pub name: &'static str,
    /// Continues the sentence of the anomaly.
    pub clause: String,
    /// The call that shows it.
    pub call: Option<&'a Call<'a>>,
}

impl<'a> Circumstance<'a> {
    /// `update` removed the filter of each consumer that needed the message.
    pub(crate) fn filter_removed(update: &'a Call<'a>) -> Self {
        let clause = "; an update had removed the filter of its consumer".to_owned();
        Circumstance { name: "filter removed", clause, call: Some(update) }
    }

    pub(crate) fn no_copy() -> Self {
        Circumstance { name: "no copy", clause: String::new(), call: None }
    }
}

/// The calls of one stream, indexed by what they returned.
pub(super) struct Sightings<'a> {
    calls: &'a [Call<'a>],
    /// The latest read or delivery of each message.
    latest: FxHashMap<i64, &'a Call<'a>>,
    /// The last complete scan of each node.
    scans: BTreeMap<&'a str, &'a Call<'a>>,
    searches: Cell<usize>,
}

fn shows(call: &Call<'_>, message: &Message<'_>) -> bool {
    call.reply.messages.binary_search_by_key(&message.sequence, |it| it.sequence).is_ok()
}

impl<'a> Sightings<'a> {
    pub fn of(calls: &'a [Call<'a>]) -> Self {
        let (mut latest, mut scans) = (FxHashMap::default(), BTreeMap::new());
        for call in calls {
            match &call.request {
                Request::Scan { node, source: Source::Origin, .. } => {
                    scans.extend(call.reply.last.map(|_| (node.as_str(), call)));
                }
                Request::Read { source: Source::Origin, .. } | Request::Fetch { .. } => {}
                _ => continue,
            }
            latest.extend(call.reply.messages.iter().map(|it| (it.sequence, call)));
        }
        Sightings { calls, latest, scans, searches: Cell::new(0) }
    }

    /// Whether a replica still had the message after `read`, or in its last scan.
    pub fn copy(&self, message: &Message<'a>, read: &Call<'a>) -> Option<Circumstance<'a>> {
        let (nodes, scans): (Vec<&str>, Vec<_>) =
            self.scans.iter().filter(|it| shows(it.1, message)).map(|it| (*it.0, *it.1)).unzip();
        let later = self.latest.get(&message.sequence).filter(|it| it.start > read.start);
        let clause = match nodes.is_empty() {
            true => "; a later read has it".to_owned(),
            false => format!("; the last scan of {} has it", nodes.join(", ")),
        };
        let call = Some(*scans.first().or(later)?);
        Some(Circumstance { name: "replicas differ", clause, call })
    }

    /// Whether another subject was purged between the message's delivery to this consumer and
    /// `time`, and the consumer then acknowledged a later message.
    pub(crate) fn subject_purged(
        &self,
        name: &str,
        message: &Message<'a>,
        time: Time,
    ) -> Option<Circumstance<'a>> {
        if self.searches.replace(self.searches.get() + 1) >= SEARCHES_MAX {
            return None;
        }
        let earlier = || self.calls.iter().filter(|it| !it.has_failed && it.start < time);
        let fetch = earlier().find(|it| {
            matches!(&it.request, Request::Fetch { consumer } if consumer == name)
                && it.reply.messages.iter().any(|it| it.sequence == message.sequence)
        })?;
        let other = |subject: &String| *subject != message.publish.subject;
        let is_over_before = |it: &Call<'_>, time| it.end.is_some_and(|end| end < time);
        let purge = earlier().filter(|it| !is_over_before(it, fetch.start)).find(|it| {
            matches!(&it.request, Request::Purge { subject: Some(subject), .. } if other(subject))
                || matches!(&it.request, Request::Publish(it) if it.rollup && other(&it.subject))
        })?;
        let is_later_ack = |it: &Call<'_>| {
            matches!(&it.request, Request::Ack { consumer, sequences }
                if consumer == name && sequences.iter().any(|it| *it > message.sequence))
        };
        let clause = "; another subject was purged while it was pending".to_owned();
        (earlier().any(|it| !is_over_before(it, purge.start) && is_later_ack(it)))
            .then_some(Circumstance { name: "subject purged", clause, call: Some(purge) })
    }
}
