//! Runs that are undecided only because a group of faults had no effect in them.
//!
//! Random faults overlap, so a few runs draw one that cannot act: a reset during a partition, or a
//! transfer without a quorum. The soak has still tested that group if it took effect in most runs.

use std::collections::{BTreeMap, BTreeSet};

use results::vacuity::{Activity, kind_of, vacuous};
use results::{FaultCount, Overall};

use super::log::Record;

/// The fault groups of one cell's runs.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ineffective {
    /// By group: the runs in which it took effect, minus those in which it was injected and did not.
    balance: BTreeMap<String, i64>,
    /// The undecided runs, by the groups without effect.
    runs: BTreeMap<BTreeSet<String>, u64>,
}

impl Ineffective {
    pub fn add(&mut self, record: &Record) {
        let faults = record.faults.iter().flatten().filter(|(_, counts)| counts.injected > 0);
        let faults: Vec<FaultCount> = faults
            .map(|(fault, counts)| FaultCount {
                fault: fault.clone(),
                injected: counts.injected,
                effective: counts.effective,
                ..FaultCount::default()
            })
            .collect();
        let mut has_effect: BTreeMap<String, bool> = BTreeMap::new();
        for count in &faults {
            *has_effect.entry(kind_of(&count.fault).to_owned()).or_default() |= count.effective > 0;
        }
        for (group, has_effect) in &has_effect {
            *self.balance.entry(group.clone()).or_default() += if *has_effect { 1 } else { -1 };
        }
        // Vacuous branches are counted separately.
        let is_vacuous = record.verdict == Overall::Unknown
            && record.undecided == ["vacuity"]
            && record.origin.is_none();
        let reasons = vacuous(&Activity { ok: 1, ok_invoked_after_first_effect: 1, faults }, 1);
        if is_vacuous && !reasons.is_empty() && record.reason == reasons.join("; ") {
            has_effect.retain(|_, has_effect| !*has_effect);
            *self.runs.entry(has_effect.into_keys().collect()).or_default() += 1;
        }
    }

    /// The number of these runs whose groups each took effect in most runs that injected them.
    pub fn exempt(&self) -> u64 {
        let is_tested = |group: &String| self.balance[group] > 0;
        self.runs.iter().filter(|(groups, _)| groups.iter().all(is_tested)).map(|(_, n)| n).sum()
    }
}
