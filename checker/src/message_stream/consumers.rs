//! Checks that a consumer delivers each retained message of its subjects until the message is
//! acknowledged, and never afterwards.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::call::{self, Call, Request, Time};
use super::circumstance::Sightings;
use super::log::{Log, Message};
use super::{Anomalies, Problem};

/// Maximum number of `subscribe` calls per stream. The limit bounds the cost of comparing each
/// message with each `subscribe`.
const SUBSCRIBES_MAX: usize = 2_000;

/// A consumer's subjects, and the interval in which they may be in force.
struct Filter<'a> {
    subjects: &'a [String],
    call: &'a Call<'a>,
    replaced: Time,
}

impl Filter<'_> {
    fn matches(&self, subject: &String) -> bool {
        self.subjects.is_empty() || self.subjects.contains(subject)
    }
}

#[derive(Default)]
struct Consumer<'a> {
    filters: Vec<Filter<'a>>,
    /// The earliest time at which the consumer may have been deleted.
    deleted: Option<Time>,
    /// For each sequence number, the earliest time at which it may have been acknowledged.
    acknowledged: FxHashMap<i64, Time>,
}

impl Consumer<'_> {
    fn exists_until(&self, time: Time) -> bool {
        self.deleted.is_none_or(|deleted| time < deleted)
    }

    fn may_have_acknowledged(&self, message: &Message<'_>, time: Time) -> bool {
        self.acknowledged.get(&message.sequence).is_some_and(|start| *start < time)
    }

    fn needs(&self, message: &Message<'_>, time: Time) -> bool {
        let is_earlier = |it: &Filter| it.call.end.is_some_and(|end| end < message.sent.start);
        self.filters.iter().any(is_earlier) && self.awaits(message, time)
    }

    /// Whether a message is certainly outstanding at `time`. The message must match every filter
    /// that may have been in force since it was sent, because a consumer never returns to a message
    /// that an earlier filter skipped.
    fn awaits(&self, message: &Message<'_>, time: Time) -> bool {
        let applies = |it: &&Filter| it.call.start < time && message.sent.start < it.replaced;
        self.exists_until(time)
            && !self.may_have_acknowledged(message, time)
            && self.filters.iter().filter(applies).all(|it| it.matches(&message.publish.subject))
    }
}

pub(super) struct Consumers<'a>(BTreeMap<&'a str, Consumer<'a>>);

impl<'a> Consumers<'a> {
    pub fn of(calls: &'a [Call<'a>]) -> Result<Consumers<'a>, Problem> {
        let mut all: BTreeMap<&str, Consumer> = BTreeMap::new();
        let mut subscribes = 0;
        for call in calls.iter().filter(|it| !it.has_failed) {
            let doubt =
                |why: &str| Problem::Doubt(format!("line {}: {why}", call.operation.invoked.line));
            let unknown = || doubt("the consumer has no earlier `subscribe`");
            match &call.request {
                Request::Subscribe { consumer, subjects } => {
                    subscribes += 1;
                    if subscribes > SUBSCRIBES_MAX {
                        return Err(doubt(&format!("more than {SUBSCRIBES_MAX} of `subscribe`")));
                    }
                    let filters = &mut all.entry(consumer).or_default().filters;
                    let precedes =
                        |it: &&mut Filter| it.call.end.is_some_and(|end| end < call.start);
                    for earlier in filters.iter_mut().filter(precedes) {
                        earlier.replaced = earlier.replaced.min(call.end.unwrap_or(Time::MAX));
                    }
                    filters.push(Filter { subjects, call, replaced: Time::MAX });
                }
                Request::Unsubscribe { consumer } => {
                    all.get_mut(&**consumer).ok_or_else(unknown)?.deleted.get_or_insert(call.start);
                }
                Request::Ack { consumer, sequences } => {
                    let it = all.get_mut(&**consumer).ok_or_else(unknown)?;
                    for sequence in sequences {
                        it.acknowledged.entry(*sequence).or_insert(call.start);
                    }
                }
                Request::Fetch { consumer } if !all.contains_key(&**consumer) => {
                    return Err(unknown());
                }
                _ => {}
            }
        }
        Ok(Consumers(all))
    }

    pub(crate) fn may_have_acknowledged(&self, message: &Message<'_>, time: Time) -> bool {
        self.0.values().any(|it| it.may_have_acknowledged(message, time))
    }

    /// Whether the message is still outstanding for a consumer that existed before it was sent.
    pub fn need(&self, message: &Message<'_>, time: Time) -> bool {
        self.0.values().any(|it| it.needs(message, time))
    }

    /// The consumers for which the message is certainly outstanding.
    pub(crate) fn awaiting(
        &self,
        message: &Message<'_>,
        time: Time,
    ) -> impl Iterator<Item = &'a str> {
        let exists = move |it: &Consumer| it.filters.iter().any(|it| it.call.start < time);
        self.0.iter().filter(move |it| exists(it.1) && it.1.awaits(message, time)).map(|it| *it.0)
    }

    /// If an update had removed the filter of every consumer that needs the message: one such
    /// update.
    pub(crate) fn filter_removal(&self, message: &Message<'_>, time: Time) -> Option<&'a Call<'a>> {
        let removal = |it: &Consumer<'a>| {
            let filtered = it.filters.iter().position(|it| !it.subjects.is_empty())?;
            let applies =
                |it: &&Filter| it.call.start < message.known && message.sent.start < it.replaced;
            Some(
                it.filters[filtered..]
                    .iter()
                    .filter(applies)
                    .find(|it| it.subjects.is_empty())?
                    .call,
            )
        };
        let removals = self.0.values().filter(|it| it.needs(message, time)).map(removal);
        removals.collect::<Option<Vec<_>>>()?.pop()
    }

    pub fn check(
        &self,
        calls: &'a [Call<'a>],
        log: &Log<'a>,
        may_remove: &dyn Fn(&Message<'a>, Time) -> bool,
        sightings: &Sightings<'a>,
        found: &mut Anomalies,
    ) {
        let mut confirmed: FxHashMap<(&str, i64), (Time, &Call)> = FxHashMap::default();
        let mut drained = BTreeMap::new();
        for (end, call) in call::by_end(calls) {
            if let Request::Ack { consumer, sequences } = &call.request {
                for sequence in sequences {
                    confirmed.entry((consumer, *sequence)).or_insert((end, call));
                }
            }

            let Request::Fetch { consumer: name } = &call.request else { continue };
            let Some(consumer) = self.0.get(&**name).filter(|it| it.exists_until(end)) else {
                continue;
            };

            for seen in &call.reply.messages {
                let sequence = seen.sequence;
                if let Some((_, ack)) =
                    confirmed.get(&(name, sequence)).filter(|it| it.0 < call.start)
                {
                    let why =
                        format!("{name} delivers sequence {sequence} after confirming its ack");
                    found.add("redelivery-after-ack", why, &[ack, call]);
                }

                if !consumer
                    .filters
                    .iter()
                    .any(|it| it.call.start < end && it.matches(&seen.subject))
                {
                    let why =
                        format!("{name} delivers {:?}, which it never selected", seen.subject);
                    found.add("wrong-selection", why, &[call]);
                }
            }

            if call.reply.is_drained() {
                // Keep only each consumer's first and last drained fetch, because checking a fetch
                // takes a pass over the log.
                drained.insert((name, drained.contains_key(&(name, false))), (consumer, call, end));
            }
        }

        for ((name, _), (consumer, fetch, end)) in drained {
            let earlier = log.messages.values().filter(|it| it.known < fetch.start);
            for it in earlier.filter(|msg| consumer.awaits(msg, end) && !may_remove(msg, end)) {
                let sequence = it.sequence;
                let why = format!(
                    "{name} has nothing pending, but sequence {sequence} is unacknowledged"
                );
                let purge = sightings.subject_purged(name, it, end);
                found.add_with("skipped-message", why, &[it.sent, it.witness, fetch], purge);
            }
        }
    }
}
