//! A fixed number of live keys, each replaced by a fresh key when it retires.
//!
//! A key retires when it reaches its limit of operations, or its limit of indeterminate operations.
//! This bounds the concurrency that the checker faces on one key.

use std::collections::HashMap;
use std::iter::zip;

use serde_json::Value as Json;

use crate::random::Draw;
use crate::{Keys, Settings};

/// Maps key numbers to names and back.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyNames {
    /// Text or integers.
    pub keys: Keys,
    /// The prefix of text keys.
    pub prefix: &'static str,
    /// The offset of key numbers.
    pub first: u64,
}

impl KeyNames {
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

    /// A key that no operation uses, for health checks.
    pub(crate) fn spare(self) -> Json {
        match self.keys {
            Keys::Integers => (self.first + SPARE).into(),
            // Without a prefix, keys must be decimal numbers.
            Keys::Text if self.prefix.is_empty() => (self.first + SPARE).to_string().into(),
            Keys::Text => format!("{}-spare", self.prefix).into(),
        }
    }
}

/// A key number that runs do not reach.
const SPARE: u64 = 999_999;
/// The final phase reads at most this many retired keys, so that it stays short after a long run.
const RETIRED_READ_MAX: usize = 16;

/// The live keys, each with the workload's state for it.
pub(crate) struct LiveKeys<T> {
    names: KeyNames,
    ops_per_key: u64,
    unknowns_per_key: u64,
    /// The key that lives in each slot.
    live: Vec<u64>,
    states: HashMap<u64, KeyState<T>>,
    next: u64,
}

#[derive(Default)]
struct KeyState<T> {
    operations: u64,
    unknowns: u64,
    state: T,
}

impl<T: Default> LiveKeys<T> {
    pub fn new(settings: &Settings, names: KeyNames) -> LiveKeys<T> {
        let mut keys = LiveKeys {
            names,
            ops_per_key: settings.ops_per_key,
            unknowns_per_key: settings.unknowns_per_key,
            live: Vec::new(),
            states: HashMap::new(),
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
        self.states.insert(key, KeyState::default());
        key
    }

    /// The name of a new key that never becomes live.
    pub fn unused(&mut self) -> Json {
        self.next += 1;
        self.name(self.next - 1)
    }

    /// The live keys, by slot.
    pub fn live(&self) -> &[u64] {
        &self.live
    }

    /// All keys so far, including retired ones.
    pub fn all(&self) -> std::ops::Range<u64> {
        0..self.next
    }

    /// For each of the first clients, a stack of keys for its final reads. Below the live keys are retired
    /// ones from all of the run, which alone show that old data was lost. Their state begins anew.
    pub fn revive(&mut self, clients: usize) -> Vec<Vec<u64>> {
        let retired = Vec::from_iter(self.all().filter(|key| !self.live.contains(key)));
        let stride = retired.len().div_ceil(RETIRED_READ_MAX).max(1);
        let chosen = Vec::from_iter(retired.into_iter().step_by(stride));

        self.states.extend(chosen.iter().map(|&key| (key, KeyState::default())));

        // Final reads are not paced, so a client for each retired key could overload a slow system.
        let readers = clients.min(self.live.len());
        let shares = zip(round_robin(chosen, readers), round_robin(self.live.clone(), readers));
        shares.map(|(retired, live)| [retired, live].concat()).collect()
    }

    /// A uniformly chosen live key.
    pub fn draw(&self, draw: &mut Draw) -> u64 {
        self.live[draw.below(self.live.len() as u64) as usize]
    }

    /// The state of a key; `None` once it has retired.
    pub fn get(&mut self, key: u64) -> Option<&mut T> {
        self.states.get_mut(&key).map(|entry| &mut entry.state)
    }

    /// Counts an operation on the key.
    pub fn used(&mut self, key: u64) {
        if let Some(entry) = self.states.get_mut(&key) {
            entry.operations += 1;
            self.retire_if_due(key);
        }
    }

    /// Counts an indeterminate operation on the key.
    pub fn unknown(&mut self, key: u64) {
        if let Some(entry) = self.states.get_mut(&key) {
            entry.unknowns += 1;
            self.retire_if_due(key);
        }
    }

    fn retire_if_due(&mut self, key: u64) {
        let is_due = |entry: &KeyState<T>| {
            entry.operations >= self.ops_per_key || entry.unknowns >= self.unknowns_per_key
        };
        if self.states.get(&key).is_some_and(is_due) {
            self.retire(key);
        }
    }

    /// Replaces the key with a fresh one.
    pub fn retire(&mut self, key: u64) {
        if self.states.remove(&key).is_none() {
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

/// Distributes keys among clients.
pub(crate) fn round_robin<T>(all: Vec<T>, clients: usize) -> Vec<Vec<T>> {
    let mut shares: Vec<Vec<T>> = (0..clients).map(|_| Vec::new()).collect();
    for (at, one) in all.into_iter().enumerate() {
        shares[at % clients].push(one);
    }
    shares
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_final_reads_have_the_live_keys_the_oldest_and_a_bounded_number_of_others() {
        let settings =
            Settings { seed: 1, clients: 1, keys: 2, ops_per_key: 1, unknowns_per_key: 1 };
        for retired in 0..100 {
            let names = KeyNames { keys: Keys::Text, prefix: "k", first: 0 };
            let mut keys = LiveKeys::<()>::new(&settings, names);
            (0..retired).for_each(|_| keys.used(keys.live()[0]));

            let stacks = keys.revive(9);
            assert_eq!(Vec::from_iter(stacks.iter().map(|it| it[it.len() - 1])), keys.live());
            let read = stacks.concat();
            assert_eq!(read[0], 0);
            assert!(read.iter().all(|&key| keys.get(key).is_some()), "{read:?}");
            let old = read.len() - keys.live().len();
            assert!(old == retired || (RETIRED_READ_MAX / 2..=RETIRED_READ_MAX).contains(&old));
        }
    }

    #[test]
    fn key_names_round_trip() {
        for (keys, name) in [(Keys::Text, Json::from("set2003")), (Keys::Integers, 2_003.into())] {
            let names = KeyNames { keys, prefix: "set", first: 2_000 };
            assert_eq!(names.name(3), name);
            assert_eq!(names.number(&name), Some(3));
            assert_eq!(names.number(&"k3".into()), None);
            assert_ne!(names.number(&names.spare()), Some(0));
        }
    }
}
