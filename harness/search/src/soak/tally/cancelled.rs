//! The runs that a soak's deadline cancelled, and whether one of them had run away.
//!
//! Nearly every soak with a deadline cancels a run, which says nothing about the system. But a run
//! that had cost many times as much as any other may be stuck in a bug that no check has seen yet.

use std::collections::BTreeMap;

use judge::triage::origin::RunKind;

use super::groups::FirstRun;
use crate::soak::store::log::Record;

/// A run has run away if it cost this multiple of the costliest finished run of its cell.
const FACTOR: u64 = 5;
/// The factor if the finished runs are of other cells, or of kinds that are cheaper by design.
const UNLIKE_FACTOR: u64 = 20;
/// A busy host may delay a cheap run by this much.
const WALL_MS_MIN: u64 = 5_000;

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Cancelled {
    /// By number: the runs that no resumed soak has finished since.
    runs: BTreeMap<u64, Record>,
    /// By cell and length: the highest cost of a finished run.
    costliest_ms: BTreeMap<(usize, Length), u64>,
}

/// How much a kind of run costs by design.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Length {
    Case,
    Ordinary,
    Rounds,
}

impl Cancelled {
    pub(super) fn add(&mut self, record: Record) {
        // A resumed soak does not repeat a retry or an experiment.
        if !record.is_retry() {
            self.runs.insert(record.run, record);
        }
    }

    pub(super) fn add_finished(&mut self, record: &Record) {
        self.runs.remove(&record.run);
        if let Some(cost) = record.cost() {
            let costliest = self.costliest_ms.entry((record.cell, length(record))).or_default();
            *costliest = cost.max(*costliest);
        }
    }

    /// The first run that had run away, with the evidence as its reason.
    pub fn runaway(&self) -> Option<FirstRun> {
        self.runs.values().find_map(|record| {
            let (cost, (costliest, factor)) = (record.cost()?, self.yardstick(record)?);
            let reason = format!(
                "it had cost {:.1} s, and no finished run more than {:.1} s",
                cost as f64 / 1e3,
                costliest as f64 / 1e3
            );
            let has_run_away =
                record.wall_ms >= Some(WALL_MS_MIN) && cost >= costliest.saturating_mul(factor);
            has_run_away.then(|| FirstRun { reason, ..FirstRun::of(record) })
        })
    }

    /// The first cancelled run, with its cost as its reason.
    pub fn first(&self) -> Option<FirstRun> {
        let record = self.runs.values().next()?;
        let reason = format!("it had cost {:.1} s", record.cost()? as f64 / 1e3);
        Some(FirstRun { reason, ..FirstRun::of(record) })
    }

    /// The cost with which a run is compared, and the multiple of it that the run may have.
    fn yardstick(&self, record: &Record) -> Option<(u64, u64)> {
        let of_cell = self.costliest_ms.iter().filter(|((cell, _), _)| *cell == record.cell);
        let has_peer = of_cell.clone().any(|((_, other), _)| *other >= length(record));
        let costliest = of_cell.map(|(_, cost)| cost).max().or(self.costliest_ms.values().max())?;
        Some((*costliest, if has_peer { FACTOR } else { UNLIKE_FACTOR }))
    }
}

fn length(record: &Record) -> Length {
    match &record.origin {
        Some(origin) if origin.case.is_some() => Length::Case,
        Some(origin) if origin.stage == Some(RunKind::Rounds) => Length::Rounds,
        _ => Length::Ordinary,
    }
}

#[cfg(test)]
mod tests {
    use judge::triage::known::Day;
    use results::Overall::{Unknown, Valid};

    use super::*;
    use crate::guide::Origin;
    use crate::soak::criteria::Extent;
    use crate::soak::tally::Tally;
    use crate::soak::testing::{DEFAULTS, record};

    fn costing(seconds: u64, record: Record) -> Record {
        Record { wall_ms: Some(seconds * 1_000), cpu_ms: Some(seconds * 1_000), ..record }
    }

    fn soak(finished: &[Record], cancelled_s: u64) -> Tally {
        let mut tally = Tally::new(1, Default::default());
        tally.add_cancelled(Record { seed: 77, ..costing(cancelled_s, record(9, Unknown, &[])) });
        finished.iter().for_each(|it| tally.add(it, ""));
        tally
    }

    fn unmet(tally: &Tally) -> Option<String> {
        DEFAULTS.unmet(tally, Extent::Whole, Day::of(0))
    }

    #[test]
    fn only_a_cancelled_run_that_cost_many_times_as_much_keeps_a_soak_from_passing() {
        let random = |seconds| costing(seconds, record(0, Valid, &[]));
        let origin = Some(Origin { case: Some("figure-8".into()), ..Origin::fresh(1) });
        let case = Record { origin, ..random(4) };

        for (finished, cancelled_s, passes) in [
            (&random(4), 19, true),
            (&random(4), 41, false),
            (&random(0), 4, true),
            (&case, 41, true),
            (&case, 80, false),
        ] {
            let why = unmet(&soak(std::slice::from_ref(finished), cancelled_s));
            assert_eq!(why.is_none(), passes, "{cancelled_s}: {why:?}");
        }
    }

    #[test]
    fn the_run_is_named_and_its_cpu_time_counts_until_a_resumed_soak_finishes_it() {
        let mut tally = soak(&[], 41);
        assert!(unmet(&tally).unwrap().contains("run 9, with seed 77: it had cost 41.0 s"));

        tally.add(&costing(4, record(0, Valid, &[])), "");
        assert!(unmet(&tally).unwrap().contains("run 9, with seed 77: it had cost 41.0 s"));
        assert_eq!(tally.cpu_ms, Some(45_000));

        tally.add(&costing(1, record(9, Valid, &[])), "");
        assert_eq!(unmet(&tally), None);
    }
}
