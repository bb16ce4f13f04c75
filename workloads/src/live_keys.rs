//! Keys that are in use: a fixed number at a time, each replaced by a fresh one when it retires.
//!
//! A key retires after a number of operations, or of operations of unknown outcome: what is pending never
//! piles up on one key.

use std::collections::HashMap;

use serde_json::Value as Json;

use crate::random::Draw;
use crate::{Keys, Settings};

/// What the keys of a workload are called.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Names {
    /// Text or integers.
    pub keys: Keys,
    /// What a text begins with.
    pub prefix: &'static str,
    /// The first number.
    pub first: u64,
}

impl Names {
    /// The name of the key with this number.
    pub(crate) fn name(self, number: u64) -> Json {
        match self.keys {
            Keys::Integers => (self.first + number).into(),
            Keys::Text => format!("{}{}", self.prefix, self.first + number).into(),
        }
    }

    /// The number of the key with this name.
    pub(crate) fn number(self, name: &Json) -> Option<u64> {
        let number: u64 = match self.keys {
            Keys::Integers => name.as_u64()?,
            Keys::Text => name.as_str()?.strip_prefix(self.prefix)?.parse().ok()?,
        };
        number.checked_sub(self.first)
    }

    /// A key that no operation is about: to ask for it changes nothing that counts.
    pub(crate) fn spare(self) -> Json {
        match self.keys {
            Keys::Integers => (self.first + SPARE).into(),
            // These are numbers in text, and nothing else.
            Keys::Text if self.prefix.is_empty() => (self.first + SPARE).to_string().into(),
            Keys::Text => format!("{}-spare", self.prefix).into(),
        }
    }
}

/// The number of a key that is never reached.
const SPARE: u64 = 999_999;

/// The keys in use, each with what is known of it.
pub(crate) struct LiveKeys<T> {
    names: Names,
    ops_per_key: u64,
    unknowns_per_key: u64,
    /// The key that lives in each slot.
    live: Vec<u64>,
    known: HashMap<u64, Known<T>>,
    next: u64,
}

#[derive(Default)]
struct Known<T> {
    operations: u64,
    unknowns: u64,
    what: T,
}

impl<T: Default> LiveKeys<T> {
    pub fn new(settings: &Settings, names: Names) -> LiveKeys<T> {
        let mut keys = LiveKeys {
            names,
            ops_per_key: settings.ops_per_key,
            unknowns_per_key: settings.unknowns_per_key,
            live: Vec::new(),
            known: HashMap::new(),
            next: 0,
        };
        for _ in 0..settings.keys {
            let key = keys.fresh();
            keys.live.push(key);
        }
        keys
    }

    fn fresh(&mut self) -> u64 {
        let key = self.next;
        self.next += 1;
        self.known.insert(key, Known::default());
        key
    }

    /// The keys in use, by their slots.
    pub fn live(&self) -> &[u64] {
        &self.live
    }

    /// All keys so far, including retired ones.
    pub fn all(&self) -> std::ops::Range<u64> {
        0..self.next
    }

    /// A key in use, each equally likely.
    pub fn draw(&self, draw: &mut Draw) -> u64 {
        self.live[draw.below(self.live.len() as u64) as usize]
    }

    /// What is known of a key; `None` once it has retired.
    pub fn get(&mut self, key: u64) -> Option<&mut T> {
        self.known.get_mut(&key).map(|known| &mut known.what)
    }

    /// One more operation is about it.
    pub fn used(&mut self, key: u64) {
        if let Some(known) = self.known.get_mut(&key) {
            known.operations += 1;
            self.retire_if_due(key);
        }
    }

    /// One of them ended with an unknown outcome.
    pub fn unknown(&mut self, key: u64) {
        if let Some(known) = self.known.get_mut(&key) {
            known.unknowns += 1;
            self.retire_if_due(key);
        }
    }

    fn retire_if_due(&mut self, key: u64) {
        let is_due = |known: &Known<T>| {
            known.operations >= self.ops_per_key || known.unknowns >= self.unknowns_per_key
        };
        if self.known.get(&key).is_some_and(is_due) {
            self.retire(key);
        }
    }

    /// A fresh key takes its place.
    pub fn retire(&mut self, key: u64) {
        if self.known.remove(&key).is_none() {
            return;
        }
        let fresh = self.fresh();
        for slot in self.live.iter_mut().filter(|slot| **slot == key) {
            *slot = fresh;
        }
    }

    pub fn name(&self, key: u64) -> Json {
        self.names.name(key)
    }

    pub fn number(&self, name: &Json) -> Option<u64> {
        self.names.number(name)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_known_again_by_their_names() {
        for (keys, name) in [(Keys::Text, Json::from("set2003")), (Keys::Integers, 2_003.into())] {
            let names = Names { keys, prefix: "set", first: 2_000 };
            assert_eq!(names.name(3), name);
            assert_eq!(names.number(&name), Some(3));
            assert_eq!(names.number(&"k3".into()), None);
            assert_ne!(names.number(&names.spare()), Some(0));
        }
    }
}
