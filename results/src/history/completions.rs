//! Infers invocations for histories that have only completions.
//!
//! Each operation gets the earliest possible invocation: right after the previous completion of its
//! process, or at the start. The inferred intervals contain the true ones, so they add no real-time
//! order. Such a history is buffered in memory.

use std::collections::{HashMap, VecDeque};
use std::io;

use checker::history::{Event, EventKind};
use checker::value::Value;

use super::batch::{Batch, BatchReader, End, EventBuffers};
use super::event_reader::BATCH_EVENTS;
use super::fields::{ANONYMOUS, TXN, Timed, is_transaction};

/// Yields the batches that were read ahead, then the rest.
struct ReadAhead {
    held: VecDeque<io::Result<Option<Batch>>>,
    rest: Box<dyn BatchReader>,
}

impl BatchReader for ReadAhead {
    fn next(&mut self) -> io::Result<Option<Batch>> {
        self.held.pop_front().unwrap_or_else(|| self.rest.next())
    }

    fn give_back(&mut self, buffers: EventBuffers) {
        self.rest.give_back(buffers);
    }
}

/// Reads up to the first invocation. If the history has no invocations, infers them and returns
/// `true`.
pub(super) fn with_invocations(mut rest: Box<dyn BatchReader>) -> (Box<dyn BatchReader>, bool) {
    let mut held = VecDeque::new();
    let mut has_outcome = false;
    loop {
        let mut batch = match rest.next() {
            Ok(Some(batch)) => batch,
            Ok(None) => break,
            Err(error) => return (Box::new(ReadAhead { held: [Err(error)].into(), rest }), false),
        };
        let has = |kind| batch.events.iter().any(|timed| timed.event.kind == kind);
        if has(EventKind::Invoke) || !batch.plain.is_empty() {
            held.push_back(Ok(Some(batch)));
            return (Box::new(ReadAhead { held, rest }), false);
        }
        has_outcome |= has(EventKind::Ok) || has(EventKind::Fail);
        has_outcome |= batch.events.iter().any(|timed| is_transaction(&timed.event.value));
        let is_last = batch.end != End::Complete;
        batch.events.shrink_to_fit();
        held.push_back(Ok(Some(batch)));
        if is_last {
            break;
        }
    }
    if has_outcome {
        let batches = held.iter_mut().flatten().flatten();
        let completions = batches.flat_map(|batch| std::mem::take(&mut batch.events)).collect();
        let inferred =
            infer(completions).unwrap_or_else(|end| vec![Batch { end, ..Batch::default() }]);
        inferred.into_iter().rev().for_each(|batch| held.push_front(Ok(Some(batch))));
    }
    held.push_back(Ok(None));
    (Box::new(ReadAhead { held, rest }), has_outcome)
}

/// Interleaves the completions with inferred invocations, which share their line numbers.
fn infer(mut completions: Vec<Timed>) -> Result<Vec<Batch>, End> {
    split_keys(&mut completions);
    let is_word = |event: &Event| event.kind == EventKind::Ok && event.value.as_name().is_some();
    let has_words = completions.iter().any(|timed| is_word(&timed.event));
    // For each completion, the inferred invocation of the same process's next operation.
    let mut followers: Vec<Option<Timed>> = vec![None; completions.len()];
    let mut last: HashMap<i64, (usize, Option<u64>)> = HashMap::new();
    let mut first = Vec::new();
    let start_ns = completions.iter().filter_map(|timed| timed.time_ns).min();
    let mut unused = completions.iter().map(|timed| timed.event.process).fold(-1, i64::max);
    for (at, Timed { event, time_ns }) in completions.iter_mut().enumerate() {
        if event.process == ANONYMOUS {
            unused = unused.wrapping_add(1);
            event.process = unused;
        }
        let value = argument(event, has_words).ok_or_else(|| End::Malformed {
            line: event.line,
            problem: format!(
                "the history has no invocations, and the argument of this {} cannot be inferred from \
                 its completion: record the invocations, too",
                event.f
            ),
        })?;
        let event = Event { kind: EventKind::Invoke, value, failure: None, ..event.clone() };
        match last.insert(event.process, (at, *time_ns)) {
            Some((before, time_ns)) => followers[before] = Some(Timed { event, time_ns }),
            None => first.push(Timed { event, time_ns: start_ns }),
        }
    }
    let rest = completions.into_iter().zip(followers).flat_map(|(one, next)| [Some(one), next]);
    let mut all = first.into_iter().chain(rest.flatten());
    let batch = || Batch { events: all.by_ref().take(BATCH_EVENTS).collect(), ..Batch::default() };
    Ok(std::iter::repeat_with(batch).take_while(|batch| !batch.events.is_empty()).collect())
}

/// Infers the argument of the invocation from its completion. Returns `None` if the completion's
/// value may be a result or an error instead of the argument. `has_words` means that some
/// successful operation has a string or keyword as its value.
fn argument(event: &Event, has_words: bool) -> Option<Value> {
    let Event { kind, value, .. } = event;
    if is_transaction(value) {
        let unread = |step: &Value| match step.as_list() {
            Some([name, key, _]) if matches!(name.as_name(), Some("r" | "read")) => {
                Value::list([name.clone(), key.clone(), Value::Null])
            }
            _ => step.clone(),
        };
        return Some(Value::list(value.as_list()?.iter().map(unread)));
    }
    // The `key` field may be the operation's key, or part of a stored document. Without an
    // invocation, the two cases are indistinguishable.
    if event.key.is_none() && value.field("key").or_else(|| value.field("k")).is_some() {
        return None;
    }
    let is_kept = match (&*event.f, kind) {
        ("read" | "r" | "get" | "dequeue" | "drain" | "generate", _)
        | ("acquire" | "lock" | "try-lock" | "try-acquire", _) => return Some(Value::Null),
        (TXN, EventKind::Fail) if value.as_list().is_none() => return Some(Value::list([])),
        ("release" | "unlock" | "transfer" | "crash", _) | (_, EventKind::Fail) => true,
        ("contains" | "remove" | "echo" | "watch" | "committed", _) => false,
        // The completion of a Kafka `send` or `poll` repeats the invocation's arguments.
        ("send" | "poll", _) => event.key.is_none() && value.as_list().is_some(),
        // An append to a log may return an index instead of its argument, so only a text value is
        // taken to be the argument.
        ("append", EventKind::Ok) => value.as_text().is_some() && !value.is_acknowledgement(),
        (_, EventKind::Info) if value.as_name().is_some() => has_words,
        _ => *value != Value::Null && !value.is_acknowledgement(),
    };
    is_kept.then(|| value.clone())
}

/// Splits `[key value]` tuples if every successful operation has one, and at least one tuple
/// belongs to an operation other than a read.
fn split_keys(completions: &mut [Timed]) {
    let tuple = |event: &Event| match (&*event.f, event.value.as_list()?) {
        _ if event.key.is_some() || is_transaction(&event.value) => None,
        ("cas", [key, old, new]) => Some((key.clone(), Value::list([old.clone(), new.clone()]))),
        ("cas", [_, pair]) if pair.as_list().is_none() => None,
        ("send" | "poll" | "assign" | "subscribe", _) => None,
        (_, [key, value]) => Some((key.clone(), value.clone())),
        _ => None,
    };
    let events = || completions.iter().map(|timed| &timed.event);
    if events().all(|event| event.kind != EventKind::Ok || tuple(event).is_some())
        && events().any(|event| &*event.f != "read" && tuple(event).is_some())
    {
        for Timed { event, .. } in completions {
            if let Some((key, value)) = tuple(event) {
                (event.key, event.value) = (Some(key), value);
            }
        }
    }
}
