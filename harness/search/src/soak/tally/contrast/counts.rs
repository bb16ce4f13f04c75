//! The counters of a contrast. A soak has one for each feature, so they are stored as arrays.

use std::collections::BTreeMap;

use crate::files::stored::serde_as_array;

pub trait Counter: Default {
    /// Adds the counts of other runs. The sums saturate.
    fn add(&mut self, other: Self);
}

pub fn add_counts<K: Ord, C: Counter>(
    sums: &mut BTreeMap<K, C>,
    more: impl IntoIterator<Item = (K, C)>,
) {
    for (key, counts) in more {
        sums.entry(key).or_default().add(counts);
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct RunCount {
    pub runs: u32,
}

serde_as_array!(RunCount { runs });

impl Counter for RunCount {
    fn add(&mut self, other: Self) {
        self.runs = self.runs.saturating_add(other.runs);
    }
}

/// The occurrences of a feature in the runs of one failure.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Occurrences {
    /// The runs that had it at any time.
    pub any: u32,
    /// The runs that had it before the symptom.
    pub before: u32,
    /// The sum of its times in the runs that `before` counts.
    pub total_ms: u32,
}

serde_as_array!(Occurrences { any, before, total_ms });

impl Counter for Occurrences {
    fn add(&mut self, other: Self) {
        self.any = self.any.saturating_add(other.any);
        self.before = self.before.saturating_add(other.before);
        self.total_ms = self.total_ms.saturating_add(other.total_ms);
    }
}
