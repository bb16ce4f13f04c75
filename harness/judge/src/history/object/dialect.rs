//! Detects conventions of other tools' histories that affect how they must be checked.
//!
//! Examples are a `drain` of a queue, and a result such as `:empty` in place of null. Such a
//! history may have to be buffered and normalised (see `buffered`) before the checker's models fit
//! it.

use std::collections::HashMap;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::history::is_transaction;

use super::names::Role;

#[derive(Debug, Default)]
pub struct Dialect {
    pub has_key: bool,
    pub has_keyless: bool,
    pub has_drain: bool,
    /// A read was invoked with an argument.
    pub has_read_argument: bool,
    /// Whether any write stored a scalar, and whether any stored a collection.
    pub puts_scalar: bool,
    pub puts_collection: bool,
    /// The line of the first read that returned a collection.
    pub collection_read: Option<u64>,
    /// A result may be a sentinel for an absent value.
    pub has_sentinel: bool,
    /// The first observation that an object model may ignore: the result of an update, such as a
    /// fencing token, or a dequeue that failed because the queue was empty.
    pub ignored: Option<Event>,
    /// The arguments of pending updates whose results may be ignored, by process.
    arguments: HashMap<i64, Value>,
}

impl Dialect {
    pub fn observe(&mut self, event: &Event, role: Role) {
        if role.may_drop_result && self.ignored.is_none() {
            self.observe_update(event);
        }
        let is_collection = || event.value.items().is_some();
        match event.kind {
            EventKind::Invoke => {
                *(if event.key.is_some() { &mut self.has_key } else { &mut self.has_keyless }) =
                    true;
                self.has_drain |= role.drains;
                self.has_read_argument |=
                    role.reads && event.value != Value::Null && !is_transaction(&event.value);
                if role.writes {
                    let puts_collection = is_collection();
                    self.puts_collection |= puts_collection;
                    self.puts_scalar |= !puts_collection;
                }
            }
            // Most results are integers or null, and need no further tests.
            EventKind::Ok if !matches!(event.value, Value::Int(_) | Value::Null) => {
                if role.observes && !self.has_sentinel {
                    self.has_sentinel = event.value.may_be_nothing();
                }
                if role.reads && self.collection_read.is_none() && is_collection() {
                    self.collection_read = Some(event.line);
                }
                self.puts_collection |= role.writes && is_collection();
            }
            EventKind::Fail if self.ignored.is_none() && &*event.f == "dequeue" => {
                let says_empty = event.failure.is_some() || event.value.may_be_nothing();
                self.ignored = says_empty.then(|| event.clone());
            }
            EventKind::Ok | EventKind::Fail | EventKind::Info => {}
        }
    }

    fn observe_update(&mut self, event: &Event) {
        if event.kind == EventKind::Invoke {
            self.arguments.insert(event.process, event.value.clone());
            return;
        }
        let is_argument = self.arguments.remove(&event.process).as_ref() == Some(&event.value);
        let is_refused_lock =
            event.value == Value::Bool(false) && !matches!(&*event.f, "add" | "append");
        if event.kind == EventKind::Ok
            && !is_argument
            && !is_refused_lock
            && !event.value.is_acknowledgement()
        {
            self.ignored = Some(event.clone());
        }
    }

    pub fn need_normalising(&self) -> bool {
        self.has_drain || self.has_read_argument
    }
}
