//! Configurations as bit sets, and antichains of them under dominance.

use std::hash::Hash;

use rustc_hash::FxHashMap;

use super::bits::Bits;
use super::trail::Trail;

/// A configuration whose open calls are identified by their window slots.
///
/// Each open call is *done* (placed), *free*, or else still to be placed. A free call may be placed
/// later but need not be: it is indeterminate, or it could already have been placed with its effect
/// hidden.
#[derive(Clone)]
pub(crate) struct PackedConfig<S, B> {
    pub(crate) state: S,
    pub(crate) done: B,
    pub(crate) free: B,
    pub(crate) trail: Trail,
}

impl<S, B: Bits> PackedConfig<S, B> {
    /// Whether this configuration allows every continuation of `other`, which has the same state.
    /// Slot by slot, free dominates the other two statuses, and a placed observer dominates an
    /// unplaced one.
    fn covers(&self, other: &PackedConfig<S, B>, observers: &B) -> bool {
        let sets = self.done.words().iter().zip(other.done.words());
        let frees = self.free.words().iter().zip(other.free.words());
        for (((done, other_done), (free, other_free)), observer) in
            sets.zip(frees).zip(observers.words())
        {
            let differ = (done ^ other_done) | (free ^ other_free);
            if differ & !free & !(observer & done) != 0 {
                return false;
            }
        }
        true
    }
}

/// Larger sets are indexed by state instead of scanned.
const SCAN_MAX: usize = 12;

/// A set of configurations in which none covers another.
#[derive(Clone)]
pub(crate) struct Antichain<S, B> {
    /// A removed configuration leaves `None`, so that indexes are stable.
    configs: Vec<Option<PackedConfig<S, B>>>,
    live: usize,
    by_state: FxHashMap<S, Vec<u32>>,
}

impl<S: Clone + Eq + Hash, B: Bits> Antichain<S, B> {
    pub(crate) fn new() -> Self {
        Antichain { configs: Vec::new(), live: 0, by_state: FxHashMap::default() }
    }

    /// Takes the configurations as given, even if some cover others.
    pub(crate) fn of(configs: impl Iterator<Item = PackedConfig<S, B>>) -> Self {
        let configs: Vec<Option<PackedConfig<S, B>>> = configs.map(Some).collect();
        Antichain { live: configs.len(), configs, by_state: FxHashMap::default() }
    }

    /// The number of configurations.
    pub(crate) fn live(&self) -> usize {
        self.live
    }

    /// The exclusive bound on indexes for [`Antichain::at`].
    pub(crate) fn places(&self) -> usize {
        self.configs.len()
    }

    pub(crate) fn at(&self, place: usize) -> Option<&PackedConfig<S, B>> {
        self.configs[place].as_ref()
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &PackedConfig<S, B>> {
        self.configs.iter().flatten()
    }

    pub(crate) fn iter_mut(&mut self) -> impl Iterator<Item = &mut PackedConfig<S, B>> {
        self.configs.iter_mut().flatten()
    }

    pub(crate) fn clear(&mut self) {
        self.configs.clear();
        self.by_state.clear();
        self.live = 0;
    }

    /// Empties the set into an iterator.
    pub(crate) fn drain(&mut self) -> impl Iterator<Item = PackedConfig<S, B>> + '_ {
        self.by_state.clear();
        self.live = 0;
        self.configs.drain(..).flatten()
    }

    /// Adds a configuration unless it is covered, and removes the ones that it covers.
    pub(crate) fn insert(&mut self, config: PackedConfig<S, B>, observers: &B) {
        let place = self.configs.len();
        if place < SCAN_MAX {
            // Comparing states is the main cost, so one loop tests covering in both directions. If
            // `config` turns out to be covered, earlier removals stay valid, because covering is
            // transitive.
            for hole in &mut self.configs {
                let Some(known) = hole.as_ref().filter(|known| known.state == config.state) else {
                    continue;
                };
                if known.covers(&config, observers) {
                    return;
                }
                if config.covers(known, observers) {
                    *hole = None;
                    self.live -= 1;
                }
            }
        } else {
            if place == SCAN_MAX && self.by_state.is_empty() {
                for (place, known) in self.configs.iter().enumerate() {
                    if let Some(known) = known {
                        self.by_state.entry(known.state.clone()).or_default().push(place as u32);
                    }
                }
            }

            let peers = self.by_state.entry(config.state.clone()).or_default();
            let configs = &mut self.configs;
            let known = |place: &u32| configs[*place as usize].as_ref();
            if peers.iter().filter_map(known).any(|known| known.covers(&config, observers)) {
                return;
            }

            let live = &mut self.live;
            peers.retain(|&peer| {
                let hole = &mut configs[peer as usize];
                let covered = hole.as_ref().is_some_and(|known| config.covers(known, observers));
                if covered {
                    *hole = None;
                    *live -= 1;
                }
                !covered
            });
            peers.push(place as u32);
        }

        self.configs.push(Some(config));
        self.live += 1;
    }
}
