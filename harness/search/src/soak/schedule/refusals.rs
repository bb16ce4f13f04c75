//! Finds the command templates of the workload `api` without which others stop succeeding.
//!
//! A soak omits a template from most runs if it seems to cause a frequent failure (`stages`). If
//! other templates depend on that one, they would go untested too. So this module compares how
//! often each template is refused in runs with and without the omitted one.

use std::collections::BTreeMap;

use crate::soak::store::log::Record;

/// A template depends on another if it failed in this many runs without that one, and this many
/// times as often as in the other runs.
const REFUSALS_MIN: u64 = 3;
const FACTOR: u64 = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Refusals {
    all: Runs,
    /// By the name of a template: the runs that omitted it.
    without: BTreeMap<String, Runs>,
}

#[derive(Clone, Debug, Default, PartialEq)]
struct Runs {
    count: u64,
    /// By the source of a template: the runs that tried it without success.
    refused: BTreeMap<String, u64>,
}

impl Runs {
    fn add(&mut self, record: &Record) {
        self.count += 1;
        for source in &record.refused {
            *self.refused.entry(source.clone()).or_default() += 1;
        }
    }
}

impl Refusals {
    pub fn add(&mut self, record: &Record) {
        self.all.add(record);
        for name in record.omitted.values() {
            self.without.entry(name.clone()).or_default().add(record);
        }
    }

    /// The number of runs that tried this template without success.
    pub fn of(&self, source: &str) -> u64 {
        self.all.refused.get(source).copied().unwrap_or(0)
    }

    pub fn is_needed(&self, name: &str) -> bool {
        let Some(without) = self.without.get(name) else { return false };
        let other_runs = self.all.count.saturating_sub(without.count);
        without.refused.iter().any(|(source, &refused)| {
            let elsewhere = self.of(source).saturating_sub(refused);
            refused >= REFUSALS_MIN && refused * other_runs > FACTOR * elsewhere * without.count
        })
    }
}
