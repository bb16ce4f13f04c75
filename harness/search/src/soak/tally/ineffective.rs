//! Runs that are undecided only because a group of faults had no effect in them.
//!
//! Random faults overlap, so a few runs draw one that cannot act: a reset during a partition, or a
//! transfer without a quorum. The soak has still tested that group if it took effect in most runs.
//! Likewise, the drawn faults can leave the cluster no time to serve, and a drawn profile no fault
//! that applies.

use std::collections::{BTreeMap, BTreeSet};

use results::Overall;
use results::fault_group::Group;
use results::vacuity::kind_of;

use crate::soak::store::log::Record;

/// At most one run in ten is exempt. More would suggest a defect of the system or the scenario.
const RUNS_PER_EXEMPTION: u64 = 10;
/// The same for starved runs, of which a correct system with slow elections has one in ten.
const RUNS_PER_STARVED_RUN: u64 = 4;

/// Counts how often each fault group took effect, for one cell and one version of the system.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Ineffective {
    /// Runs from a fresh seed. A steered run does not draw all faults, so it is not counted.
    runs: u64,
    starved: u64,
    /// The vacuous runs of the base; `None` without `--base`.
    of_base: Option<u64>,
    /// By group: the decided runs in which it took effect, minus the runs that it left undecided.
    balance: BTreeMap<String, i64>,
    /// The number of undecided runs for each set of ineffective groups.
    missed: BTreeMap<BTreeSet<String>, u64>,
}

impl Ineffective {
    pub fn add(&mut self, record: &Record) {
        if record.origin.is_some() {
            return;
        }
        self.runs += 1;
        if let Some(base) = &record.base {
            *self.of_base.get_or_insert(0) += u64::from(base.is_vacuous);
        }
        let faults = record.faults.iter().flatten().filter(|(_, counts)| counts.effective > 0);
        let effective: BTreeSet<String> = faults.map(|(it, _)| kind_of(it).to_owned()).collect();
        if matches!(record.verdict, Overall::Valid | Overall::Violation) {
            self.vote(&effective, 1);
        } else if record.is_starved && record.undecided == ["vacuity"] {
            self.starved += 1;
        } else if let Some(groups) = missed_groups(record).filter(|_| !effective.is_empty()) {
            self.vote(&groups, -1);
            *self.missed.entry(groups).or_default() += 1;
        }
    }

    fn vote(&mut self, groups: &BTreeSet<String>, vote: i64) {
        for group in groups {
            *self.balance.entry(group.clone()).or_default() += vote;
        }
    }

    /// The number of undecided runs that were starved, or whose ineffective groups all took effect in
    /// most runs.
    pub fn exempt(&self) -> u64 {
        let is_tested = |group: &String| self.balance[group] > 0;
        let tested = self.missed.iter().filter(|(groups, _)| groups.iter().all(is_tested));
        let few = self.runs.div_ceil(RUNS_PER_EXEMPTION);

        // Many more than the base has would be a loss of availability.
        let starved = self.starved.min(self.of_base.map_or(u64::MAX, |it| it + few));
        tested.map(|(_, runs)| runs).sum::<u64>().min(few)
            + starved.min(self.runs.div_ceil(RUNS_PER_STARVED_RUN))
    }
}

/// The ineffective groups, if they are the only reason why the run is undecided. Every run must
/// perform a requested upgrade, so an ineffective upgrade is never exempt.
fn missed_groups(record: &Record) -> Option<BTreeSet<String>> {
    if record.verdict != Overall::Unknown || record.undecided != ["vacuity"] {
        return None;
    }
    let groups = record.ineffective_groups.clone()?;
    (!groups.is_empty() && !groups.contains(Group::Upgrade.name())).then_some(groups)
}

#[cfg(test)]
mod tests {
    use results::Overall::{Unknown, Valid};

    use super::*;
    use crate::guide::Origin;
    use crate::soak::criteria::{Criteria, Extent};
    use crate::soak::plan::{Shard, tests::plan};
    use crate::soak::store::log::FaultTally;
    use crate::soak::tally::Tally;
    use crate::soak::testing::{DEFAULTS, record};

    /// A run that injects each fault once. It is vacuous if one had no effect.
    fn run(faults: &[(&str, u64)]) -> Record {
        let tallies = (faults.iter())
            .map(|&(fault, effective)| (fault.to_owned(), FaultTally { injected: 1, effective }));
        let mut run = Record { faults: Some(tallies.collect()), ..record(0, Valid, &[]) };
        let ineffective = faults.iter().filter(|(_, effective)| *effective == 0);
        let groups = BTreeSet::from_iter(ineffective.map(|(fault, _)| kind_of(fault).to_owned()));
        if !groups.is_empty() {
            (run.verdict, run.undecided) = (Unknown, vec!["vacuity".to_owned()]);
            run.ineffective_groups = Some(groups);
        }
        run
    }

    fn tested() -> Record {
        run(&[("kill-one", 1), ("transfer-leader", 1)])
    }

    fn missed() -> Record {
        run(&[("kill-one", 1), ("transfer-leader", 0)])
    }

    fn passes_in(mut tally: Tally, criteria: Criteria, runs: &[(Record, usize)]) -> bool {
        for (record, times) in runs {
            (0..*times).for_each(|_| tally.add(record, ""));
        }
        criteria.unmet(&tally, Extent::Part, judge::triage::known::Day::of(0)).is_none()
    }

    fn passes(runs: &[(Record, usize)]) -> bool {
        passes_in(Tally::new(2, Default::default()), DEFAULTS, runs)
    }

    #[test]
    fn an_exempt_run_is_not_the_reason_of_an_undecided_soak() {
        let mut tally = Tally::new(2, Default::default());
        let stopped = Record { undecided: vec!["completed".into()], ..record(0, Unknown, &[]) };
        [missed(), stopped].into_iter().chain(vec![tested(); 18]).for_each(|it| tally.add(&it, ""));
        assert!(
            DEFAULTS
                .unmet(&tally, Extent::Part, judge::triage::known::Day::of(0))
                .unwrap()
                .contains("most often completed")
        );
    }

    #[test]
    fn a_few_runs_may_miss_a_group_that_most_runs_tested() {
        assert!(passes(&[(missed(), 1), (tested(), 2)]));
        assert!(!passes(&[(missed(), 1), (tested(), 1)]));
        assert!(passes(&[(missed(), 2), (tested(), 18)]));
        assert!(!passes(&[(missed(), 3), (tested(), 17)]));
    }

    #[test]
    fn a_few_runs_may_be_starved_by_their_faults() {
        let starved = |is_starved| Record {
            is_starved,
            ineffective_groups: Some(BTreeSet::new()),
            ..missed()
        };
        assert!(passes(&[(starved(true), 5), (tested(), 15)]));
        assert!(!passes(&[(starved(true), 6), (tested(), 14)]));
        assert!(!passes(&[(starved(false), 2), (tested(), 18)]));
    }

    #[test]
    fn only_decided_fresh_runs_of_the_same_cell_and_version_are_evidence() {
        let branch = Record { origin: Some(Origin::fresh(1)), ..tested() };
        let others = [
            Record { cell: 1, ..tested() },
            Record { system: "another".to_owned(), ..tested() },
            run(&[("kill-one", 1)]),
            Record { verdict: Unknown, undecided: vec!["vacuity".to_owned()], ..branch.clone() },
            branch,
        ];
        for other in others {
            let decided = run(&[("kill-one", 1)]);
            assert!(!passes(&[(missed(), 1), (other.clone(), 5), (decided, 1)]), "{other:?}");
        }
    }

    #[test]
    fn a_run_with_another_deficit_counts() {
        let deficient = [
            Record { ineffective_groups: Some(BTreeSet::new()), ..missed() },
            Record { undecided: vec!["vacuity".to_owned(), "liveness".to_owned()], ..missed() },
            run(&[("transfer-leader", 0)]),
            run(&[("kill-one", 1), ("upgrade", 0)]),
        ];
        for open in deficient {
            let others = run(&[("transfer-leader", 1), ("upgrade", 1)]);
            assert!(!passes(&[(open.clone(), 1), (others, 5)]), "{open:?}");
        }
    }

    #[test]
    fn a_script_or_a_limit_of_zero_allows_no_exemption() {
        let runs = [(missed(), 1), (tested(), 5)];
        let mut plan = plan(1, None, Shard::WHOLE);
        let tally = |plan: &_| Tally::of(plan, Default::default());
        assert!(passes_in(tally(&plan), DEFAULTS, &runs));
        assert!(!passes_in(tally(&plan), Criteria { undecided_max: 0.0, ..DEFAULTS }, &runs));
        plan.cells[0].scenario.fault = vec![toml::from_str("kind = 'transfer-leader'").unwrap()];
        assert!(!passes_in(tally(&plan), DEFAULTS, &runs));
    }
}
