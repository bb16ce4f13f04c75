//! An index of future invocations, for lookahead.

use rustc_hash::FxHashMap;
use std::hash::Hash;

/// Sorted invocation positions, by the call's effect.
#[derive(Clone, Debug)]
pub(super) struct FutureCalls<K> {
    invocations: FxHashMap<K, Vec<u32>>,
}

impl<K: Eq + Hash> Default for FutureCalls<K> {
    fn default() -> Self {
        FutureCalls { invocations: FxHashMap::default() }
    }
}

impl<K: Eq + Hash> FutureCalls<K> {
    /// Calls must be added in the order of their invocations.
    pub(super) fn add(&mut self, effect: K, invoked: u32) {
        self.invocations.entry(effect).or_default().push(invoked);
    }

    /// Whether a call with this effect is invoked strictly between `now` and `until`.
    pub(super) fn any(&self, effect: &K, now: u32, until: u32) -> bool {
        let Some(invocations) = self.invocations.get(effect) else { return false };
        let next = invocations.partition_point(|&invoked| invoked <= now);
        invocations.get(next).is_some_and(|&invoked| invoked < until)
    }
}
