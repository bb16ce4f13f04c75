//! Determines when a message may have been removed from its stream, and when it must have been
//! removed.

use rustc_hash::FxHashMap;

use super::call::{self, Call, Config, Policy, Request, Time};
use super::circumstance::{Circumstance, Sightings};
use super::consumers::Consumers;
use super::log::{Log, Message, Scope};
use super::{Anomalies, Problem};

/// A sequence number that grows over time, with the call that caused each increase.
#[derive(Default)]
struct Watermark<'a>(Vec<(Time, i64, &'a Call<'a>)>);

impl<'a> Watermark<'a> {
    /// Raises the watermark to `sequence`. `time` must not decrease between calls.
    fn raise(&mut self, time: Time, sequence: i64, call: &'a Call<'a>) {
        if self.0.last().is_none_or(|last| last.1 < sequence) {
            self.0.push((time, sequence, call));
        }
    }

    fn before(&self, time: Time) -> Option<(i64, &'a Call<'a>)> {
        self.0[..self.0.partition_point(|step| step.0 < time)].last().map(|it| (it.1, it.2))
    }
}

/// Deletes, purges and rollups, each with the time from which it applies.
#[derive(Default)]
struct Removals<'a> {
    deleted: FxHashMap<i64, (Time, &'a Call<'a>)>,
    purged_up_to: FxHashMap<Scope<'a>, Watermark<'a>>,
}

impl<'a> Removals<'a> {
    /// Records the removal that `call` performs, if any, taking `last` as the stream's last
    /// sequence number. `time` must not decrease between calls.
    fn add(&mut self, time: Time, call: &'a Call<'a>, last: i64) {
        let (scope, up_to) = match &call.request {
            Request::Delete { sequence } => {
                self.deleted.entry(*sequence).or_insert((time, call));
                return;
            }
            Request::Purge { subject, before, .. } => (subject.as_deref(), last.min(before - 1)),
            Request::Publish(it) if it.rollup => {
                (Some(&*it.subject), call.reply.messages.first().map_or(last, |it| it.sequence - 1))
            }
            _ => return,
        };
        self.purged_up_to.entry(scope).or_default().raise(time, up_to, call);
    }

    fn of(&self, message: &Message<'a>, time: Time) -> Option<&'a Call<'a>> {
        let purge = |scope| self.purged_up_to.get(&scope)?.before(time);
        let mut purges = [None, Some(&*message.publish.subject)].into_iter().filter_map(purge);
        let delete = self.deleted.get(&message.sequence).filter(|it| it.0 < time).map(|it| it.1);
        delete.or_else(|| purges.find(|it| message.sequence <= it.0).map(|it| it.1))
    }
}

pub(super) struct Retention<'a> {
    pub config: Config,
    log: &'a Log<'a>,
    consumers: &'a Consumers<'a>,
    /// The send time and sequence number of each message that was sent later than all messages with
    /// lower sequence numbers. Both components ascend.
    sent: Vec<(Time, i64)>,
    possible: Removals<'a>,
    certain: Removals<'a>,
}

impl<'a> Retention<'a> {
    pub fn of(
        calls: &'a [Call<'a>],
        log: &'a Log<'a>,
        consumers: &'a Consumers<'a>,
    ) -> Result<Retention<'a>, Problem> {
        let may_be_stray = |it: &Call| log.has_strays && matches!(it.request, Request::Publish(_));
        let effective = || calls.iter().filter(|it| !it.has_failed || may_be_stray(it));
        let mut configs = effective().filter_map(|it| {
            if let Request::Create(config) = it.request { Some(config) } else { None }
        });
        let config = configs.next().unwrap_or_default();
        if configs.any(|other| other != config) {
            return Err(Problem::Doubt("it is created with different settings".to_owned()));
        }
        let mut sent: Vec<_> =
            log.messages.values().map(|it| (it.sent.start, it.sequence)).collect();
        sent.dedup_by(|next, kept| next.0 <= kept.0);
        let (possible, certain) = Default::default();
        let mut this = Retention { config, log, consumers, sent, possible, certain };
        for call in effective() {
            let last = this.highest_possible(call.end.unwrap_or(Time::MAX));
            this.possible.add(call.start, call, last);
        }
        let mut acknowledged = Watermark::default();
        for (end, call) in call::by_end(calls) {
            if let (Request::Publish(_), [own]) = (&call.request, &call.reply.messages[..]) {
                acknowledged.raise(end, own.sequence, call);
            }
            if !matches!(call.request, Request::Purge { keeps: true, .. }) {
                this.certain.add(end, call, acknowledged.before(call.start).map_or(0, |it| it.0));
            }
        }
        Ok(this)
    }

    /// An upper bound on the sequence numbers that were assigned before `time`.
    fn highest_possible(&self, time: Time) -> i64 {
        let later = self.sent.get(self.sent.partition_point(|it| it.0 < time));
        later.map_or(i64::MAX, |it| it.1 - 1)
    }

    /// Whether a message may have been removed by `time`. `last` is the stream's last sequence
    /// number, if known.
    pub(crate) fn may_remove(&self, message: &Message<'a>, time: Time, last: Option<i64>) -> bool {
        let last = last.unwrap_or(i64::MAX).min(self.highest_possible(time));
        self.may_discard(message, time) || self.may_evict(message, last)
    }

    /// Whether the later messages, up to `last`, may have evicted this message by filling a count
    /// limit.
    fn may_evict(&self, &Message { sequence, publish, .. }: &Message<'a>, last: i64) -> bool {
        let exceeds = |scope, limit: Option<i64>| {
            let later = self.log.between(scope, sequence, last).len() as i64;
            limit.is_some_and(|it| later + self.log.unseen_between(scope, sequence, last) >= it)
        };
        exceeds(None, self.config.max_messages)
            || exceeds(Some(&publish.subject), self.config.max_per_subject)
    }

    fn may_discard(&self, message: &Message<'a>, time: Time) -> bool {
        self.possible.of(message, time).is_some() || self.may_remove_alone(message, time)
    }

    /// Whether a message may have been removed while an older message of its subject remains.
    /// Purges and limits cannot cause this, because they remove the oldest messages first.
    pub(crate) fn may_remove_alone(&self, message: &Message<'a>, time: Time) -> bool {
        self.config.expires
            || message.publish.expires
            || self.possible.deleted.get(&message.sequence).is_some_and(|it| it.0 < time)
            || match self.config.policy {
                Policy::Limits => false,
                Policy::WorkQueue => self.consumers.may_have_acknowledged(message, time),
                Policy::Interest => !self.consumers.need(message, time),
            }
    }

    /// Whether an interest stream may have discarded a message because of a removed filter.
    pub(crate) fn filter_removed(
        &self,
        message: &Message<'a>,
        time: Time,
    ) -> Option<Circumstance<'a>> {
        let has_interest = self.config.policy == Policy::Interest;
        has_interest
            .then(|| self.consumers.filter_removal(message, time))?
            .map(Circumstance::filter_removed)
    }

    /// Whether a purge of another subject explains why no consumer has kept a message in the stream.
    pub(crate) fn subject_purged(
        &self,
        sightings: &Sightings<'a>,
        message: &Message<'a>,
        time: Time,
    ) -> Option<Circumstance<'a>> {
        let names =
            self.consumers.awaiting(message, time).filter(|_| self.config.policy != Policy::Limits);
        names
            .map(|it| sightings.subject_purged(it, message, time))
            .collect::<Option<Vec<_>>>()?
            .pop()
    }

    /// An acknowledged removal of `message` that completed before some message up to `last` was
    /// sent. A replica whose stream ends at `last` must have applied that removal.
    pub fn removal(&self, message: &Message<'a>, last: i64) -> Option<&'a Call<'a>> {
        let sent = self.sent[..self.sent.partition_point(|it| it.1 <= last)].last()?;
        self.certain.of(message, sent.0)
    }

    /// Checks that the precondition of each stored publish held, and that retries were
    /// deduplicated.
    pub(crate) fn check_publishes(&self, found: &mut Anomalies) {
        for it in self.log.messages.values() {
            let (sequence, publish) = (it.sequence, it.publish);
            if let Some(copy) = it.copy.map(|copy| &self.log.messages[&copy]) {
                let (first, second) =
                    if copy.sequence < sequence { (copy, it) } else { (it, copy) };
                // A duplicate is allowed if the first copy may have been removed, because a server
                // may rebuild its deduplication ids from the messages that it still has.
                if !self.may_remove(first, second.known, None) {
                    let removed = self.filter_removed(first, second.known);
                    let (value, first, second) = (&publish.value, first.sequence, second.sequence);
                    let why =
                        format!("a retry stored {value} of sequence {first} again, at {second}");
                    let calls = [it.sent, copy.witness, it.witness];
                    found.add_with("not-deduplicated", why, &calls, removed);
                }
            }
            if let Some(after) = publish.after.filter(|after| *after != sequence - 1) {
                let why = format!("a publish that expected last sequence {after} got {sequence}");
                found.add("ignored-condition", why, &[it.sent, it.witness]);
            }
            let Some(after) = publish.subject_after else { continue };
            let subject = &*publish.subject;
            let between = self.log.between(Some(subject), after, sequence - 1).last();
            let between = between.map(|it| &self.log.messages[it]).filter(|other| {
                !self.may_discard(other, it.known) && !self.may_evict(other, sequence - 1)
            });
            let foreign = self.log.messages.get(&after).filter(|it| it.publish.subject != subject);
            if let Some(other) = between.or(foreign).or((after >= sequence).then_some(it)) {
                let why = format!(
                    "a publish got sequence {sequence}, although {after} was not the last of {subject:?}"
                );
                let removed = between.and_then(|other| self.filter_removed(other, it.known));
                let calls = [other.witness, it.sent, it.witness];
                found.add_with("ignored-condition", why, &calls, removed);
            }
        }
    }
}
