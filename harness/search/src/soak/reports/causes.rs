//! The data for a summary's table of causes: this soak's failures, and those of earlier soaks that
//! it did not see.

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
use crate::soak::tally::orders::Followers;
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
    /// If it was never a run's earliest failure, and so has no row: the row that it mostly followed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub follows: Option<Signature>,
    /// The signatures without a row that have followed it, the most frequent first.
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
    /// The page of its shrunk run; likewise. The bug report is then of that run.
    pub shrunk: Option<PathBuf>,
    /// The fragment that opens that page on this failure.
    #[serde(skip)]
    pub anchor: Option<String>,
}

pub fn all(
    tally: &Tally,
    comparison: &Comparison<'_>,
    followers: &Followers<'_>,
    today: Day,
) -> Vec<CauseSummary> {
    let recent =
        |track: Option<&Track>| tally.night.earlier.as_ref().map_or_default(|it| it.recent(track));
    let row = |(key, group): (&GroupKey, &Group)| {
        let (signature, first) = (&key.signature, &group.all.first);
        let later = followers.iter().filter(|(_, rows)| rows.contains(&key));
        let mut later = Vec::from_iter(later.map(|(it, _)| *it));
        later.sort_by_key(|it| u64::MAX - tally.groups[*it].all.count);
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
            follows: followers.get(key).map(|rows| rows[0].signature.clone()),
            consequences: later.iter().map(|it| it.signature.clone()).collect(),
            recurrence: None,
            last_seen: precedent
                .filter(|_| first.run >= Record::FIRST_RETRY)
                .map(|it| it.seen.clone()),
        }
    };

    let mut rows = Vec::from_iter(tally.groups.iter().map(row));
    rows.sort_by_key(|it| {
        (it.follows.is_some(), !it.is_counting, it.is_known, it.status, u64::MAX - it.count)
    });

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
    use crate::soak::testing::failed;

    #[test]
    fn a_failure_that_follows_a_known_one_has_a_row_of_its_own() {
        let [first, later] = ["stream: lost", "stream: skipped"];
        let rows = |accepted: &[&str]| {
            let mut tally = Tally::new(1, entries(accepted));
            tally.add(&failed(0, &[first, later]), "");

            let today = Day::of(0);
            let rows = all(&tally, &tally.night.compare(), &tally.followers(today), today);
            assert_eq!(rows.len(), 2);
            Vec::from_iter(
                rows.iter().filter(|it| it.follows.is_none()).map(|it| it.signature.to_string()),
            )
        };

        assert_eq!(rows(&[]), [first]);
        assert_eq!(rows(&["signature = 'stream: lost'"]), [later, first]);
    }
}
