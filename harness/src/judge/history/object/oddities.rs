//! What a reader notices in a history that decides how it has to be judged.

use std::collections::HashMap;

use checker::history::{Event, EventKind};
use checker::value::Value;
use results::history::is_transaction;

use super::names::Role;

/// What was seen that only the whole history explains.
#[derive(Debug, Default)]
pub struct Oddities {
    pub has_key: bool,
    pub has_none: bool,
    pub has_drain: bool,
    /// A read was invoked with something.
    pub has_given_read: bool,
    /// Something was written that is no collection, and something that is.
    pub puts_scalar: bool,
    pub puts_collection: bool,
    /// The line of the first read that answers a collection.
    pub collection_read: Option<u64>,
    /// An answer may say in a word that nothing was there.
    pub has_word_for_nothing: bool,
    /// The first observation that an object model may ignore: the result of an update, such as a
    /// fencing token, or a dequeue that failed because the queue was empty.
    pub ignored: Option<Event>,
    /// The arguments of such updates in flight, by process.
    arguments: HashMap<i64, Value>,
}

impl Oddities {
    /// Looks at an event whose name says this.
    pub fn see(&mut self, event: &Event, role: Role) {
        if role.may_drop_result && self.ignored.is_none() {
            self.see_update(event);
        }
        let is_collection = || event.value.items().is_some();
        match event.kind {
            EventKind::Invoke => {
                *(if event.key.is_some() { &mut self.has_key } else { &mut self.has_none }) = true;
                self.has_drain |= role.drains;
                self.has_given_read |=
                    role.reads && event.value != Value::Null && !is_transaction(&event.value);
                if role.writes {
                    let puts_collection = is_collection();
                    self.puts_collection |= puts_collection;
                    self.puts_scalar |= !puts_collection;
                }
            }
            // Most answers are numbers or nothing.
            EventKind::Ok if !matches!(event.value, Value::Int(_) | Value::Null) => {
                if role.finds && !self.has_word_for_nothing {
                    self.has_word_for_nothing = event.value.may_be_nothing();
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

    fn see_update(&mut self, event: &Event) {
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

    pub fn need_whole(&self) -> bool {
        self.has_drain || self.has_given_read
    }
}
