//! The total order of a stream's messages, reconstructed from all replies.

use std::collections::BTreeMap;

use rustc_hash::FxHashMap;

use super::call::{self, Call, Publish, Request, Seen, Time};
use super::{Checked, Problem, violation};

/// A message whose sequence number some reply has shown.
pub(super) struct Message<'a> {
    pub sequence: i64,
    pub publish: &'a Publish,
    /// The message's first publish that did not fail. The message was stored after this call was
    /// invoked.
    pub sent: &'a Call<'a>,
    /// The first call whose reply shows the message. `known` is the time of that reply.
    pub witness: &'a Call<'a>,
    pub known: Time,
    /// The sequence number of another copy, which only a repeated publish can create.
    pub copy: Option<i64>,
}

/// The publishes of one value.
struct Attempts<'a> {
    publish: &'a Publish,
    /// The first publish that did not fail, or a failed publish if all failed.
    first: &'a Call<'a>,
    /// The number of publishes that may have stored a message that no reply has shown.
    unseen: i64,
    sequence: Option<i64>,
}

/// A subject, or `None` for all.
pub(super) type Scope<'a> = Option<&'a str>;

#[derive(Default)]
pub(super) struct Log<'a> {
    pub messages: BTreeMap<i64, Message<'a>>,
    /// The sequence numbers of the messages in each scope, ascending.
    sequences: FxHashMap<Scope<'a>, Vec<i64>>,
    /// The number of indeterminate publishes whose message was never seen.
    unseen: FxHashMap<Scope<'a>, i64>,
    /// Whether a later anomaly shows that the stream stores messages that no publish accounts for.
    pub has_strays: bool,
}

impl<'a> Log<'a> {
    pub fn of(calls: &'a [Call<'a>], has_strays: bool) -> Result<Log<'a>, Problem> {
        let mut values: FxHashMap<&str, Attempts<'a>> = FxHashMap::default();
        for call in calls {
            let Request::Publish(publish) = &call.request else { continue };
            let new = Attempts { publish, first: call, unseen: 0, sequence: None };
            let it = values.entry(&publish.value).or_insert(new);
            if it.first.has_failed {
                (it.first, it.publish) = (call, publish);
            } else if it.first.start != call.start
                && !(publish.deduplicate && publish == it.publish)
            {
                let (line, value) = (call.operation.invoked.line, &publish.value);
                return Err(Problem::Doubt(format!(
                    "line {line}: {value} is published again, and not as a retry with `deduplicate`"
                )));
            }
            it.unseen += i64::from(!call.has_failed && !call.reply.is_duplicate);
        }
        let mut log = Log { has_strays, ..Log::default() };
        for (end, call) in call::by_end(calls) {
            for seen in &call.reply.messages {
                log.observe(seen, call, end, values.get_mut(&*seen.value))?;
            }
        }
        for it in values.values() {
            for scope in [None, Some(&*it.publish.subject)] {
                *log.unseen.entry(scope).or_default() += it.unseen;
            }
        }
        for it in log.messages.values() {
            for scope in [None, Some(&*it.publish.subject)] {
                log.sequences.entry(scope).or_default().push(it.sequence);
            }
        }
        Ok(log)
    }

    fn observe(
        &mut self,
        Seen { sequence, subject, value }: &Seen,
        witness: &'a Call<'a>,
        known: Time,
        attempts: Option<&mut Attempts<'a>>,
    ) -> Checked {
        let is_source =
            |it: &&mut Attempts| it.publish.subject == *subject && it.first.start < known;
        let Some(it) = attempts.filter(is_source) else {
            let why = format!("sequence {sequence} holds {value}, not published to {subject:?}");
            return violation("garbage-read", why, &[witness]);
        };
        if it.first.has_failed {
            let why = format!("sequence {sequence} holds {value}, whose publish was rejected");
            return violation("aborted-read", why, &[it.first, witness]);
        }
        if let Some(other) = self.messages.get(sequence) {
            if other.publish.value == *value {
                return Ok(());
            }
            let why = format!("sequence {sequence} holds both {} and {value}", other.publish.value);
            return violation("inconsistent-sequence", why, &[other.witness, witness]);
        }
        let copy = it.sequence.replace(*sequence);
        it.unseen -= 1;
        if let Some(copy) = copy.filter(|_| it.unseen < 0) {
            let why = format!("one publish stored {value} at sequences {copy} and {sequence}");
            return violation("duplicate", why, &[it.first, self.messages[&copy].witness, witness]);
        }
        it.unseen = it.unseen.max(0);
        let (sequence, publish, sent) = (*sequence, it.publish, it.first);
        self.messages.insert(sequence, Message { sequence, publish, sent, witness, known, copy });
        Ok(())
    }

    /// Checks that the order of sequence numbers is consistent with real time.
    pub(crate) fn check_order(&self) -> Checked {
        let mut earliest: Option<&Message> = None;
        let mut inversions = Vec::new();
        for it in self.messages.values().rev() {
            inversions.extend(earliest.filter(|higher| higher.known < it.sent.start).zip(Some(it)));
            earliest = earliest.filter(|higher| higher.known < it.known).or(Some(it));
        }

        let Some((higher, it)) = inversions.into_iter().min_by_key(|(_, it)| it.known) else {
            return Ok(());
        };
        let (low, high) = (it.sequence, higher.sequence);
        let why = format!("a publish got sequence {low} after {high} was assigned");
        violation("nonmonotonic-sequence", why, &[higher.witness, it.sent, it.witness])
    }

    /// The known sequence numbers of a scope in `(after, up_to]`.
    pub fn between(&self, scope: Scope<'a>, after: i64, up_to: i64) -> &[i64] {
        let all = self.sequences.get(&scope).map_or(&[][..], Vec::as_slice);
        let all = &all[..all.partition_point(|it| *it <= up_to)];
        &all[all.partition_point(|it| *it <= after)..]
    }

    /// An upper bound on the unseen messages of a scope in `(after, up_to]`.
    pub(crate) fn unseen_between(&self, scope: Scope<'a>, after: i64, up_to: i64) -> i64 {
        let gaps =
            up_to.saturating_sub(after).max(0) - self.between(None, after, up_to).len() as i64;
        match self.has_strays {
            true => gaps,
            false => gaps.min(self.unseen.get(&scope).copied().unwrap_or(0)),
        }
    }
}
