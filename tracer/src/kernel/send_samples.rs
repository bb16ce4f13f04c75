//! Samples of the stacks from which hosts send.

use std::collections::BTreeMap;

use crate::hang::Frame;

/// The distinct places that are kept of each host. Each costs a read of the program's symbols.
const PLACES_MAX: usize = 6;

#[derive(Default)]
pub(crate) struct SendSamples {
    /// The sampled hosts.
    hosts: BTreeMap<usize, Vec<Place>>,
    /// Whether the standard output carries messages.
    pub(crate) includes_stdout: bool,
    pub(crate) count: u64,
}

struct Place {
    /// The instruction pointer and the stack pointer.
    key: (u64, u64),
    frames: Vec<Frame>,
    count: u64,
}

impl SendSamples {
    pub(crate) fn watch(&mut self, host: usize) {
        self.hosts.entry(host).or_default();
    }

    pub(crate) fn watches(&self, host: usize) -> bool {
        self.hosts.contains_key(&host)
    }

    /// Counts a send. `unwind` is called only for a new place.
    pub(crate) fn add(
        &mut self,
        host: usize,
        key: (u64, u64),
        unwind: impl FnOnce() -> Vec<Frame>,
    ) {
        let Some(places) = self.hosts.get_mut(&host) else { return };
        self.count += 1;
        if let Some(place) = places.iter_mut().find(|it| it.key == key) {
            place.count += 1;
        } else if places.len() < PLACES_MAX {
            places.push(Place { key, frames: unwind(), count: 1 });
        }
    }

    /// The most frequent stack of a host.
    pub(crate) fn most_frequent(&self, host: usize) -> Vec<Frame> {
        let mut counts = BTreeMap::<&[Frame], u64>::new();
        for place in self.hosts.get(&host).into_iter().flatten() {
            *counts.entry(&place.frames).or_default() += place.count;
        }
        let most = counts.into_iter().max_by_key(|(_, count)| *count);
        most.map_or_default(|(frames, _)| frames.to_vec())
    }
}
