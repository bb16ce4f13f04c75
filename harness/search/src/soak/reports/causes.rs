//! The data for a summary's table of causes: this soak's failures, and those of earlier soaks that
//! it did not see.
//!
//! One bug can produce several signatures. A signature that only follows another can therefore be
//! listed as its consequence, instead of getting a row of its own.

use std::collections::BTreeMap;
use std::path::PathBuf;

use cluster::words::truncate;
use judge::signature::Signature;
use judge::triage::comparison::{Absence, Comparison, Status};
use judge::triage::known::Day;
use judge::triage::memory::{Sighting, Track};
use judge::triage::recurrence::Recurrence;
use judge::triage::statistics::Rate;
use serde::Serialize;

use crate::soak::store::log::Record;
use crate::soak::tally::groups::{Group, GroupKey};
use crate::soak::tally::{Rates, Tally};

const DAMAGE_CHARS: usize = 160;

#[derive(Clone, Debug, Default, Serialize)]
pub struct CauseSummary {
    pub signature: Signature,
    /// The finding of its first run; empty if this soak did not see it.
    pub damage: String,
    /// The planned runs that had it.
    pub count: u64,
    #[serde(skip_serializing_if = "Rates::is_empty")]
    pub rates: Rates,
    /// Its rates in the last soaks before this one, the oldest first.
    pub recent: Vec<Rate>,
    /// Whether some runs omitted a fault that it needs, which lowers the count.
    pub is_damped: bool,
    pub is_known: bool,
    /// Whether it keeps the soak from passing.
    pub is_counting: bool,
    /// Whether only experiments had it.
    pub is_of_experiment: bool,
    /// Null without an earlier soak.
    pub status: Option<Status>,
    /// The signatures that only follow it.
    pub consequences: Vec<Signature>,
    /// For a failure that this soak did not see: whether it is gone.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recurrence: Option<Recurrence>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub last_seen: Option<Sighting>,
}

/// A cause, or all accepted ones, as text without secrets.
#[derive(Clone, Debug, Default, Serialize)]
pub struct Row {
    pub cause: String,
    pub damage: String,
    pub runs: String,
    pub status: String,
    /// One line of rates for each failure.
    pub recent: Vec<String>,
    /// Relative to the soak's directory, except in a merge.
    pub bug_report: Option<PathBuf>,
    /// A kept run with a `report.html`; likewise.
    pub run: Option<PathBuf>,
    /// The fragment that opens that page on this failure.
    #[serde(skip)]
    pub anchor: Option<String>,
}

/// For each group that is presented under another: that one.
pub type Origins<'a> = BTreeMap<&'a GroupKey, &'a GroupKey>;

/// A group is only presented under one of the same standing, so that a red night shows a red row.
pub fn origins(tally: &Tally, today: Day) -> Origins<'_> {
    let signatures = tally.contrast.origins();
    let counts = |key: &GroupKey| tally.counting(&tally.groups[key], today) > 0;
    let origin = |later: &GroupKey| {
        let signature = (*signatures.get(&later.signature)?).clone();
        let (cause, _) = tally.groups.get_key_value(&GroupKey { signature, ..later.clone() })?;
        (!counts(later) || counts(cause) && !later.is_known).then_some(cause)
    };
    tally.groups.keys().filter_map(|later| Some((later, origin(later)?))).collect()
}

pub fn all(
    tally: &Tally,
    comparison: &Comparison<'_>,
    origins: &Origins<'_>,
    today: Day,
) -> Vec<CauseSummary> {
    let recent =
        |track: Option<&Track>| tally.night.earlier.as_ref().map_or_default(|it| it.recent(track));
    let row = |(key, group): (&GroupKey, &Group)| {
        let (signature, first) = (&key.signature, &group.all.first);
        let consequences = origins.iter().filter(|(_, cause)| **cause == key);
        let precedent = comparison.precedent(signature, key.is_known);
        CauseSummary {
            signature: signature.clone(),
            damage: truncate(first.wording.summary.trim_end_matches('.'), DAMAGE_CHARS),
            count: group.failures.range(..Record::FIRST_RETRY).count() as u64,
            rates: tally.rates(group),
            recent: recent(precedent),
            is_damped: !tally.omitted_for(key).is_empty(),
            is_known: key.is_known,
            is_counting: tally.counting(group, today) > 0,
            is_of_experiment: first.experiment.is_some(),
            status: comparison.status(signature, key.is_known, tally.objection(group)),
            consequences: consequences.map(|(later, _)| later.signature.clone()).collect(),
            recurrence: None,
            last_seen: precedent
                .filter(|_| first.run >= Record::FIRST_RETRY)
                .map(|it| it.seen.clone()),
        }
    };

    let firsts = tally.groups.iter().filter(|(key, _)| !origins.contains_key(key));
    let mut rows = Vec::from_iter(firsts.map(row));
    rows.sort_by_key(|it| (!it.is_counting, it.is_known, it.status, u64::MAX - it.count));

    rows.extend(comparison.absent.iter().map(|it @ Absence { failure, track, recurrence }| {
        CauseSummary {
            signature: failure.signature.clone(),
            is_known: failure.is_known(),
            status: Some(it.status()),
            recurrence: *recurrence,
            recent: recent(Some(track)),
            last_seen: Some(track.seen.clone()),
            ..CauseSummary::default()
        }
    }));
    rows
}

#[cfg(test)]
mod tests {
    use judge::testing::entries;

    use super::*;
    use crate::soak::schedule::features::{Features, Predecessor, Symptom};
    use crate::soak::testing::failed;

    #[test]
    fn a_failure_that_follows_a_known_one_has_a_row_of_its_own() {
        let [first, later] = ["stream: lost", "stream: skipped"];
        let rows = |accepted: &[&str]| {
            let mut tally = Tally::new(1, entries(accepted));
            tally.add(&failed(0, &[first, later]), "");
            let symptom = |(name, follows): (&str, _)| Symptom {
                signature: name.into(),
                time: 0,
                onset: 0,
                follows,
            };
            let symptoms = [
                (first, vec![]),
                (later, vec![Predecessor { signature: first.into(), shares_key: true }]),
            ]
            .map(symptom)
            .into();
            tally.contrast.merge(Features { symptoms, ..Features::default() }.into());

            let today = Day::of(0);
            let rows = all(&tally, &tally.night.compare(), &origins(&tally, today), today);
            Vec::from_iter(rows.iter().map(|it| it.signature.to_string()))
        };

        assert_eq!(rows(&[]), [first]);
        assert_eq!(rows(&["signature = 'stream: lost'"]), [later, first]);
    }
}
